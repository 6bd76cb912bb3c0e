//! Adds a run to existing runs with the same slots. Records with the same span id are merged by the rule that applies
//! on arrival ([`deduplicate`](common_model::span::dedup::deduplicate)), so the result does not depend on whether a
//! partition was cold.
//!
//! The records may not fit into memory, so they are merged in *steps* (`plan`). The ids of a step are neighbors in the
//! existing runs, and it reads only the blocks that contain them (`blocks`). If the added run has another order, each
//! step would read most of its blocks. Its records are then sorted first, by copying them to temporary objects.

mod blocks;
mod plan;

use super::error::BucketError;
use super::format::{ObjectEntry, RunDescriptor, RunManifest};
use super::paths::WriterIdentity;
use super::rewrite::{RemovalSpec, SPANS_PER_BATCH};
use super::write::{BucketWorker, RunUploader, flushed_view};
use super::{BucketStore, COLD_EPOCH};
use blocks::{SourceBlock, list_blocks, list_run_blocks, read_records};
use common_cluster::{Extent, SlotSet};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use plan::{AddedBlock, MergePlan, MergedId, blocks_for_steps};
use std::collections::BTreeMap;
use std::ops::Range;
use vtstorage_engine::store::Engine;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};

/// If steps would read each added block more often than this, they are split into this many parts, and the records of
/// each part are copied. So the number of reads per record grows only with the logarithm of the number of steps.
const MAX_READS_PER_BLOCK: usize = 8;

/// Runs that together have each span once.
#[derive(Debug)]
pub struct CombinedRuns {
    /// What remains of each existing run, in the same order. It can be empty.
    pub existing: Vec<RunDescriptor>,
    /// The new and the changed spans, in runs with the slots of the added one.
    pub added: Vec<RunDescriptor>,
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
        let (changed_spans, replaced) = self.run_job(job).await?;
        let mut combined = CombinedRuns {
            existing: Vec::new(),
            added: Vec::new(),
        };
        for run in existing {
            let remainder = self.rewrite(run, &replaced.existing, writer).await?;
            combined.existing.push(remainder.unwrap_or_else(|| run.clone()));
        }
        if (replaced.added.spans.len() as u64) < added.spans {
            let new_spans = self.rewrite(added, &replaced.added, writer).await?;
            combined.added.push(new_spans.unwrap_or_else(|| added.clone()));
        }
        combined.added.extend(changed_spans);
        Ok(combined)
    }

    /// True if the spans that [`Self::write`] would upload add nothing to `runs`. Writes nothing, so it cannot sort
    /// them. A restored partition is in about the order of the runs that were uploaded from it.
    ///
    /// # Errors
    /// Fails if the local partition or a run cannot be read.
    pub async fn has_local_spans(
        &self,
        engine: &Engine,
        day: Date,
        extent: Extent,
        runs: &[RunDescriptor],
    ) -> Result<bool, BucketError> {
        let manifests = self.manifests_with_slots(runs, &extent.slot_set()).await?;
        let view = flushed_view(engine, day, &extent).await?;
        self.run_job(move |worker| {
            let local = view.blocks().filter(|block| block.day == day);
            let local = local.map(|block| SourceBlock::Local {
                view: &view,
                block,
                extent: &extent,
            });
            let (plan, local) = MergePlan::new(worker, list_run_blocks(&manifests), local.collect())?;
            if plan.has_new_ids() {
                return Ok(false);
            }
            for step in plan.steps() {
                if plan.merge_step(step, &local)?.iter().any(MergedId::is_changed) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    async fn manifests_with_slots(
        &self,
        runs: &[RunDescriptor],
        slots: &SlotSet,
    ) -> Result<Vec<RunManifest>, BucketError> {
        let mut manifests = Vec::new();
        for run in runs {
            let manifest = self.client.get_manifest(run).await?;
            if !manifest.slots.intersection(slots).is_empty() {
                manifests.push(manifest);
            }
        }
        Ok(manifests)
    }
}

/// The records of each side that are no longer needed.
#[derive(Default)]
struct ReplacedRecords {
    existing: RemovalSpec,
    added: RemovalSpec,
}

/// Returns a run with the spans that have changed, if any have, and the records to remove.
fn merge_shared_ids(
    worker: &BucketWorker,
    existing: &[RunManifest],
    added: &RunManifest,
    writer: WriterIdentity,
) -> Result<(Option<RunDescriptor>, ReplacedRecords), BucketError> {
    let added_blocks = list_blocks(added.day, &added.objects).collect();
    let (plan, added_blocks) = MergePlan::new(worker, list_run_blocks(existing), added_blocks)?;
    let mut merge = RecordMerge {
        worker,
        plan: &plan,
        day: added.day,
        changed_spans: RunUploader::new(worker, writer.clone(), added.day),
        writer,
        replaced: ReplacedRecords::default(),
    };
    merge.run_steps(plan.steps(), &added_blocks)?;
    let mut replaced = merge.replaced;
    replaced.existing.spans.sort_unstable();
    replaced.added.spans.sort_unstable();

    let mut upload = merge.changed_spans;
    upload.flush_object()?;
    if upload.objects.is_empty() {
        return Ok((None, replaced));
    }
    // These objects are about to be the only copy of their spans.
    for object in &upload.objects {
        worker.read_object(object)?;
    }
    let run = upload.finish(added.slot_count, added.slots.clone())?;
    worker.wait(worker.client.get_manifest(&run))?;
    Ok((Some(run), replaced))
}

/// Runs the steps of a plan, and collects their results.
struct RecordMerge<'m> {
    worker: &'m BucketWorker,
    plan: &'m MergePlan<'m>,
    day: Date,
    writer: WriterIdentity,
    changed_spans: RunUploader<'m>,
    replaced: ReplacedRecords,
}

impl RecordMerge<'_> {
    /// `added` must have all added records of these steps.
    fn run_steps(&mut self, steps: Range<u32>, added: &[AddedBlock<'_>]) -> Result<(), BucketError> {
        let reads: usize = added.iter().map(|block| block.steps.len()).sum();
        if reads <= added.len() * MAX_READS_PER_BLOCK {
            for step in steps {
                self.run_step(step, added)?;
            }
            return Ok(());
        }
        let part_size = steps.len().div_ceil(MAX_READS_PER_BLOCK);
        for first in steps.clone().step_by(part_size) {
            let part = first..steps.end.min(first + part_size as u32);
            let objects = self.copy_records(&part, added)?;
            let copies = list_blocks(self.day, &objects).map(|source| AddedBlock {
                source,
                steps: part.clone().collect(),
            });
            self.run_steps(part.clone(), &Vec::from_iter(copies))?;
            // After a failure, garbage collection deletes them.
            for object in objects {
                self.worker.wait(self.worker.client.delete(object.name))?;
            }
        }
        Ok(())
    }

    fn run_step(&mut self, step: u32, added: &[AddedBlock<'_>]) -> Result<(), BucketError> {
        let mut changed = Vec::new();
        for merged in self.plan.merge_step(step, added)? {
            self.replaced.added.spans.extend(&merged.added_hashes);
            if merged.is_changed() {
                self.replaced.existing.spans.extend(merged.stored.identity_hashes);
                changed.push((merged.tenant, merged.spans));
            }
        }
        upload_spans(&mut self.changed_spans, changed)
    }

    /// Writes the added records of some steps to temporary objects.
    fn copy_records(&self, steps: &Range<u32>, added: &[AddedBlock<'_>]) -> Result<Vec<ObjectEntry>, BucketError> {
        let mut upload = RunUploader::new(self.worker, self.writer.clone(), self.day);
        let is_wanted = |id: u64| self.plan.step_of(id).is_some_and(|step| steps.contains(&step));
        for block in blocks_for_steps(added, steps) {
            let by_id = read_records(self.worker, [block], is_wanted)?.into_iter();
            upload_spans(
                &mut upload,
                by_id.map(|((tenant, ..), records)| (tenant, records.spans)),
            )?;
        }
        upload.flush_object()?;
        Ok(upload.objects)
    }
}

fn upload_spans(
    upload: &mut RunUploader<'_>,
    groups: impl IntoIterator<Item = (TenantId, Vec<Span>)>,
) -> Result<(), BucketError> {
    let mut by_tenant: BTreeMap<TenantId, Vec<Span>> = BTreeMap::new();
    for (tenant, spans) in groups {
        by_tenant.entry(tenant).or_default().extend(spans);
    }
    for (tenant, spans) in by_tenant {
        for chunk in spans.chunks(SPANS_PER_BATCH) {
            let batch = SpanBatch::decode(tenant, COLD_EPOCH, protobuf(chunk), DecodeLimits::default())?;
            upload.add_rows(batch)?;
        }
    }
    Ok(())
}
