//! Adds a run to existing runs with the same slots. Records with the same span id are merged by the rule that applies
//! on arrival ([`deduplicate`]), so the result does not depend on whether a partition was cold.
//!
//! The records may not fit into memory, so they are merged in *steps*. The ids of a step are neighbors in the existing
//! runs, and it reads only the blocks that contain them.

use super::error::BucketError;
use super::format::{ManifestBlockEntry, RunDescriptor, RunManifest, open_block};
use super::paths::WriterIdentity;
use super::rewrite::{RemovalSpec, SPANS_PER_BATCH};
use super::write::{BucketWorker, RunUploader};
use super::{BucketStore, COLD_EPOCH};
use common_model::date::Date;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_engine::leaf::identity_hashes;
use vtstorage_format::batch::{DecodeLimits, SpanBatch, SpanReader, SpanRow};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Runs that together have each span once. Any of them can be empty.
#[derive(Debug)]
pub struct CombinedRuns {
    /// What remains of each existing run, in the same order.
    pub existing: Vec<RunDescriptor>,
    /// The new and the changed spans, in runs with the slots of the added one.
    pub added: [RunDescriptor; 2],
}

impl BucketStore {
    /// Merges the spans of `added` with those of `existing`. An existing run is rewritten only if one of its spans
    /// changes. Reads all runs in full, and needs 16 to 32 bytes of memory per span of `added`.
    ///
    /// # Errors
    /// Fails if a run cannot be read, or a new one cannot be written.
    pub async fn combine(
        &self,
        existing: &[RunDescriptor],
        added: &RunDescriptor,
        writer: &WriterIdentity,
    ) -> Result<CombinedRuns, BucketError> {
        let added_manifest = self.client.get_manifest(added).await?;
        let manifests = self.manifests_with_slots(existing, &added_manifest.slots).await?;
        let job_writer = writer.clone();
        let job = move |worker: &BucketWorker| merge_shared_ids(worker, &manifests, &added_manifest, job_writer);
        let merged = self.run_job(job).await?;
        let mut remainders = Vec::new();
        for run in existing {
            let remainder = self.rewrite(run, &merged.from_existing, writer).await?;
            remainders.push(remainder.unwrap_or_else(|| run.clone()));
        }
        let new_spans = self.rewrite(added, &merged.from_added, writer).await?;
        Ok(CombinedRuns {
            existing: remainders,
            added: [new_spans.unwrap_or_else(|| added.clone()), merged.run],
        })
    }
}

/// A run with the spans that have changed, and the records that are no longer needed.
struct MergedRecords {
    run: RunDescriptor,
    from_existing: RemovalSpec,
    from_added: RemovalSpec,
}

fn merge_shared_ids(
    worker: &BucketWorker,
    existing: &[RunManifest],
    added: &RunManifest,
    writer: WriterIdentity,
) -> Result<MergedRecords, BucketError> {
    let existing_blocks = Vec::from_iter(existing.iter().flat_map(list_blocks));
    let added_blocks = Vec::from_iter(list_blocks(added));
    let plan = MergePlan::new(worker, &existing_blocks, &added_blocks)?;
    let mut upload = RunUploader::new(worker, writer, added.day);
    let mut from_existing = RemovalSpec::default();
    let mut from_added = RemovalSpec::default();
    for (number, step) in plan.steps.iter().enumerate() {
        let is_in_step = |id: u64| plan.step_of(id) == Some(number);
        let mut stored_by_id = read_records(worker, &existing_blocks, &step.existing_blocks, is_in_step)?;
        let mut changed: BTreeMap<TenantId, Vec<Span>> = BTreeMap::new();
        for (id @ (tenant, ..), new) in read_records(worker, &added_blocks, &step.added_blocks, is_in_step)? {
            let stored = stored_by_id.remove(&id).unwrap_or_default();
            let spans = deduplicate(stored.spans.iter().cloned().chain(new.spans).collect());
            from_added.spans.extend(new.identity_hashes);
            if spans != stored.spans {
                from_existing.spans.extend(stored.identity_hashes);
                changed.entry(tenant).or_default().extend(spans);
            }
        }
        for (tenant, spans) in changed {
            for chunk in spans.chunks(SPANS_PER_BATCH) {
                let batch = SpanBatch::decode(tenant, COLD_EPOCH, protobuf(chunk), DecodeLimits::default())?;
                upload.add_rows(batch)?;
            }
        }
    }
    upload.flush_object()?;
    // These objects are about to be the only copy of their spans.
    for object in &upload.objects {
        worker.read_object(object)?;
    }
    let run = upload.finish(added.slot_count, added.slots.clone())?;
    worker.wait(worker.client.get_manifest(&run))?;
    from_existing.spans.sort_unstable();
    from_added.spans.sort_unstable();
    Ok(MergedRecords {
        run,
        from_existing,
        from_added,
    })
}

/// Assigns each id that both sides have to a step.
struct MergePlan {
    /// Sorted by id. Only the first record of an id gets a step.
    added: Vec<AddedRecord>,
    steps: Vec<MergeStep>,
    /// The size at which a step gets no further ids.
    step_bytes: usize,
}

struct AddedRecord {
    id: u64,
    block: u32,
    step: u32,
}

/// The step of a record whose id the existing runs do not have. An `Option` would need 8 more bytes per record.
const NO_STEP: u32 = u32::MAX;

#[derive(Default)]
struct MergeStep {
    existing_blocks: BTreeSet<u32>,
    added_blocks: BTreeSet<u32>,
    bytes: usize,
}

impl MergePlan {
    fn new(worker: &BucketWorker, existing: &[RunBlock<'_>], added: &[RunBlock<'_>]) -> Result<Self, BucketError> {
        let added_rows = added.iter().map(|block| block.entry.rows() as usize).sum();
        let mut plan = Self {
            added: Vec::with_capacity(added_rows),
            steps: Vec::new(),
            step_bytes: worker.sizes.merge_step_bytes,
        };
        let mut added_row_bytes = Vec::new();
        for (number, block) in (0..).zip(added) {
            let batches = block.read(worker)?;
            added_row_bytes.push(batches.iter().map(bytes_per_row).max().unwrap_or(0));
            for batch in &batches {
                plan.added.extend(batch.rows.iter().map(|row| AddedRecord {
                    id: id_hash(batch.tenant, row),
                    block: number,
                    step: NO_STEP,
                }));
            }
        }
        plan.added.sort_unstable_by_key(|record| record.id);
        for (number, block) in (0..).zip(existing) {
            for batch in block.read(worker)? {
                let row_bytes = bytes_per_row(&batch);
                for row in &batch.rows {
                    if let Some(step) = plan.assign_step(id_hash(batch.tenant, row), &added_row_bytes) {
                        step.existing_blocks.insert(number);
                        step.bytes += row_bytes;
                    }
                }
            }
        }
        Ok(plan)
    }

    /// Returns the step of an id that an existing run has, or `None` if the added run lacks the id.
    fn assign_step(&mut self, id: u64, added_row_bytes: &[usize]) -> Option<&mut MergeStep> {
        let first = self.first_record(id)?;
        if self.added[first].step == NO_STEP {
            if self.steps.last().is_none_or(|step| step.bytes >= self.step_bytes) {
                self.steps.push(MergeStep::default());
            }
            self.added[first].step = (self.steps.len() - 1) as u32;
            let step = self.steps.last_mut()?;
            for record in self.added[first..].iter().take_while(|record| record.id == id) {
                step.added_blocks.insert(record.block);
                step.bytes += added_row_bytes[record.block as usize];
            }
        }
        self.steps.get_mut(self.added[first].step as usize)
    }

    fn step_of(&self, id: u64) -> Option<usize> {
        let step = self.added[self.first_record(id)?].step;
        (step != NO_STEP).then_some(step as usize)
    }

    fn first_record(&self, id: u64) -> Option<usize> {
        let first = self.added.partition_point(|record| record.id < id);
        (self.added.get(first)?.id == id).then_some(first)
    }
}

/// A collision only causes a record to be read, because the merge compares the ids themselves.
fn id_hash(tenant: TenantId, row: &SpanRow) -> u64 {
    xxh3_64_with_seed(&row.span_id.0, row.hash ^ tenant.0)
}

fn bytes_per_row(batch: &SpanBatch) -> usize {
    batch.memory_bytes() / batch.rows.len().max(1)
}

/// The records of one side that have the same span id.
#[derive(Default)]
struct IdRecords {
    spans: Vec<Span>,
    identity_hashes: Vec<u64>,
}

/// Reads the blocks with these numbers, and returns the records whose [`id_hash`] is wanted.
fn read_records(
    worker: &BucketWorker,
    blocks: &[RunBlock<'_>],
    numbers: &BTreeSet<u32>,
    is_wanted: impl Fn(u64) -> bool,
) -> Result<BTreeMap<(TenantId, TraceId, SpanId), IdRecords>, BucketError> {
    let mut by_id: BTreeMap<_, IdRecords> = BTreeMap::new();
    for number in numbers {
        for batch in blocks[*number as usize].read(worker)? {
            let mut reader = SpanReader::new(&batch);
            for (index, (row, hash)) in batch.rows.iter().zip(identity_hashes(&batch)).enumerate() {
                if is_wanted(id_hash(batch.tenant, row)) {
                    let records = by_id.entry((batch.tenant, row.trace_id, row.span_id)).or_default();
                    records.spans.push(reader.span(index)?);
                    records.identity_hashes.push(hash);
                }
            }
        }
    }
    Ok(by_id)
}

/// A block that can be downloaded without the rest of its object.
struct RunBlock<'m> {
    day: Date,
    object: &'m str,
    entry: &'m ManifestBlockEntry,
}

fn list_blocks(run: &RunManifest) -> impl Iterator<Item = RunBlock<'_>> {
    let day = run.day;
    run.objects.iter().flat_map(move |object| {
        object.blocks.iter().map(move |entry| RunBlock {
            day,
            object: &object.name,
            entry,
        })
    })
}

impl RunBlock<'_> {
    fn read(&self, worker: &BucketWorker) -> Result<Vec<SpanBatch>, BucketError> {
        let download = |piece| worker.wait(worker.client.get_piece(self.object, piece));
        let header = download(self.entry.header)?;
        let streams = download(self.entry.streams)?;
        let chunks = download(self.entry.chunks)?;
        Ok(open_block(self.day, &header, &streams, &chunks)?.to_batches()?)
    }
}
