//! Assigns each span id that both sides of a merge have to a step, and merges the records of a step.

use super::blocks::{IdRecords, SourceBlock, id_hash, read_records};
use crate::error::BucketError;
use crate::write::BucketWorker;
use common_model::ids::TenantId;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use std::collections::BTreeSet;
use std::ops::{Range, RangeBounds};
use vtstorage_format::batch::SpanBatch;

pub(super) struct MergePlan<'p> {
    worker: &'p BucketWorker,
    existing: Vec<SourceBlock<'p>>,
    /// Sorted by id. Only the first record of an id gets a step.
    added: Vec<AddedRecord>,
    steps: Vec<MergeStep>,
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
    existing_blocks: BTreeSet<usize>,
    bytes: usize,
}

/// A block with added records.
pub(super) struct AddedBlock<'b> {
    pub(super) source: SourceBlock<'b>,
    /// The steps that must read it.
    pub(super) steps: BTreeSet<u32>,
}

pub(super) fn blocks_for_steps<'a, 'b>(
    added: &'a [AddedBlock<'b>],
    steps: &(impl RangeBounds<u32> + Clone),
) -> Vec<&'a SourceBlock<'b>> {
    let needed = added
        .iter()
        .filter(|block| block.steps.range(steps.clone()).next().is_some());
    needed.map(|block| &block.source).collect()
}

/// The records of one span id, and the spans that they amount to.
pub(super) struct MergedId {
    pub(super) tenant: TenantId,
    pub(super) stored: IdRecords,
    /// The identity hashes of the added records.
    pub(super) added_hashes: Vec<u64>,
    pub(super) spans: Vec<Span>,
}

impl MergedId {
    pub(super) fn is_changed(&self) -> bool {
        // A span with a NaN does not equal itself, but its encoding does.
        let encode = |spans: &[Span]| Vec::from_iter(spans.chunks(1).map(protobuf));
        self.spans != self.stored.spans && encode(&self.spans) != encode(&self.stored.spans)
    }
}

impl<'p> MergePlan<'p> {
    /// Also returns those of the added blocks that any step must read.
    pub(super) fn new(
        worker: &'p BucketWorker,
        existing: Vec<SourceBlock<'p>>,
        added: Vec<SourceBlock<'p>>,
    ) -> Result<(Self, Vec<AddedBlock<'p>>), BucketError> {
        let mut plan = Self {
            worker,
            existing: Vec::new(),
            added: Vec::with_capacity(added.iter().map(SourceBlock::max_rows).sum()),
            steps: Vec::new(),
        };
        let mut added_row_bytes = Vec::new();
        for (number, block) in (0..).zip(&added) {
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
        for (number, block) in existing.iter().enumerate() {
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
        plan.existing = existing;
        let added = plan.with_steps(added);
        Ok((plan, added))
    }

    /// Returns the step of an id that an existing run has, or `None` if the added run lacks the id.
    fn assign_step(&mut self, id: u64, added_row_bytes: &[usize]) -> Option<&mut MergeStep> {
        let first = self.first_record(id)?;
        if self.added[first].step == NO_STEP {
            let step_bytes = self.worker.sizes.merge_step_bytes;
            if self.steps.last().is_none_or(|step| step.bytes >= step_bytes) {
                self.steps.push(MergeStep::default());
            }
            self.added[first].step = (self.steps.len() - 1) as u32;
            let step = self.steps.last_mut()?;
            for record in self.added[first..].iter().take_while(|record| record.id == id) {
                step.bytes += added_row_bytes[record.block as usize];
            }
        }
        self.steps.get_mut(self.added[first].step as usize)
    }

    fn with_steps(&self, added: Vec<SourceBlock<'p>>) -> Vec<AddedBlock<'p>> {
        let mut blocks = Vec::from_iter(added.into_iter().map(|source| AddedBlock {
            source,
            steps: BTreeSet::new(),
        }));
        for records in self.added_by_id().filter(|records| records[0].step != NO_STEP) {
            for record in records {
                blocks[record.block as usize].steps.insert(records[0].step);
            }
        }
        blocks.retain(|block| !block.steps.is_empty());
        blocks
    }

    fn added_by_id(&self) -> impl Iterator<Item = &[AddedRecord]> {
        self.added.chunk_by(|a, b| a.id == b.id)
    }

    /// True if the existing runs lack the id of an added record.
    pub(super) fn has_new_ids(&self) -> bool {
        self.added_by_id().any(|records| records[0].step == NO_STEP)
    }

    pub(super) fn steps(&self) -> Range<u32> {
        0..self.steps.len() as u32
    }

    pub(super) fn step_of(&self, id: u64) -> Option<u32> {
        let step = self.added[self.first_record(id)?].step;
        (step != NO_STEP).then_some(step)
    }

    fn first_record(&self, id: u64) -> Option<usize> {
        let first = self.added.partition_point(|record| record.id < id);
        (self.added.get(first)?.id == id).then_some(first)
    }

    /// Reads the records of a step from both sides, and merges them.
    pub(super) fn merge_step(&self, step: u32, added: &[AddedBlock<'_>]) -> Result<Vec<MergedId>, BucketError> {
        let is_in_step = |id: u64| self.step_of(id) == Some(step);
        let numbers = &self.steps[step as usize].existing_blocks;
        let existing = numbers.iter().map(|number| &self.existing[*number]);
        let mut stored_by_id = read_records(self.worker, existing, is_in_step)?;
        let added = blocks_for_steps(added, &(step..=step));
        let mut merged = Vec::new();
        for (id @ (tenant, ..), new) in read_records(self.worker, added, is_in_step)? {
            let stored = stored_by_id.remove(&id).unwrap_or_default();
            merged.push(MergedId {
                tenant,
                spans: deduplicate(stored.spans.iter().cloned().chain(new.spans).collect()),
                stored,
                added_hashes: new.identity_hashes,
            });
        }
        Ok(merged)
    }
}

fn bytes_per_row(batch: &SpanBatch) -> usize {
    batch.memory_bytes() / batch.rows.len().max(1)
}
