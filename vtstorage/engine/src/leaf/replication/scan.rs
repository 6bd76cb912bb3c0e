//! Reads the rows of a step from heads and blocks, for the digests and comparisons of replicas.

use super::identity::{SpanIdentityFields, SpanIdentityVisitor};
use crate::leaf::Leaf;
use crate::store::{BlockFinder, HeadBatch, StepFilter, StoreView};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockRows, CachePolicy, StoredBlock};
use vtstorage_format::rows::RowSet;

/// A head batch or a block.
#[derive(Clone, Copy)]
pub(super) enum ScanSource<'a> {
    Head(&'a HeadBatch),
    Block(&'a StoredBlock),
}

/// A snapshot of the partitions of a step.
pub(super) struct StepScanner {
    pub(super) view: StoreView,
    pub(super) finder: BlockFinder,
}

impl StepScanner {
    /// Fails if some spans of the step may be missing.
    pub(super) fn complete(leaf: Leaf<'_>, step: &StepFilter) -> Result<Self, StorageError> {
        let (view, is_incomplete) = leaf.0.checked_stored_view(step.starts, Some(&step.extent));
        if is_incomplete {
            return Err(StorageError::corrupt("store", "some data cannot be read"));
        }
        Ok(Self::new(leaf, view, step))
    }

    /// Leaves out the blocks that are known to be corrupt.
    pub(super) fn readable(leaf: Leaf<'_>, step: &StepFilter) -> Self {
        Self::new(leaf, leaf.0.stored_view(), step)
    }

    fn new(leaf: Leaf<'_>, view: StoreView, step: &StepFilter) -> Self {
        let mut in_range = view.blocks_in_range(step.starts);
        // Sealed epochs are rarely in heads, and a view keeps its heads in memory after their flush.
        if view.batches().any(|head| step.may_match_head(head)) {
            in_range.heads = view.heads;
        }
        Self {
            view: in_range,
            finder: leaf.0.block_finder(),
        }
    }

    /// Returns the heads and blocks that may have rows of the step. Blocks are sorted by their latest start.
    pub(super) fn sources(&self, step: &StepFilter) -> Vec<ScanSource<'_>> {
        let mut blocks = step.blocks(&self.view);
        blocks.sort_by_key(|block| block.summary.max_start);
        let heads = self.view.batches().filter(|head| step.may_match_head(head));
        let blocks = blocks.into_iter().map(|block| ScanSource::Block(block));
        heads.map(ScanSource::Head).chain(blocks).collect()
    }

    /// Calls `visit` with the fields and the identity of each row of the step in `source`.
    pub(super) fn visit(
        &self,
        step: &StepFilter,
        source: ScanSource<'_>,
        visit: impl FnMut(&SpanIdentityFields<'_>, &[u8]),
    ) -> Result<(), StorageError> {
        let mut identities = SpanIdentityVisitor::new(visit);
        match source {
            ScanSource::Head(head) => {
                for row in step.current_head_rows(&self.view, head).iter() {
                    identities.visit_row(&head.batch, row as usize);
                }
                Ok(())
            }
            ScanSource::Block(block) => self.read_block(step, block, |reader, tenant, rows| {
                identities.visit_rows(reader, (tenant, block.epoch()), rows)
            }),
        }
    }

    /// Calls `read` with each tenant's rows of the step in a block. Reports the block if it cannot be read.
    pub(super) fn read_block(
        &self,
        step: &StepFilter,
        block: &StoredBlock,
        mut read: impl FnMut(&mut BlockRows<'_>, TenantId, &RowSet) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let outcome = block.open().and_then(|open| {
            let mut reader = open.rows(CachePolicy::NoFill);
            let by_tenant = step.current_block_rows(&self.view, block, &mut reader)?;
            by_tenant
                .iter()
                .try_for_each(|(tenant, rows)| read(&mut reader, *tenant, rows))
        });
        outcome.inspect_err(|error| self.finder.report_unreadable(block, error))
    }

    /// Collects the values that `read` adds for the rows of a step, each with its start time. If there are more than
    /// `max_values`, moves the end of the step to an earlier time.
    pub(super) fn collect_earliest<T>(
        &self,
        step: &mut StepFilter,
        max_values: usize,
        mut read: impl FnMut(&StepFilter, ScanSource<'_>, &mut Vec<(u64, T)>) -> Result<(), StorageError>,
    ) -> Result<Vec<(u64, T)>, StorageError> {
        let mut values = Vec::new();
        let mut shorten_above = max_values;
        // In this order the step is full early, and the remaining blocks are beyond its end.
        for source in self.sources(step) {
            if matches!(source, ScanSource::Block(block) if !step.may_match(block)) {
                continue;
            }
            read(step, source, &mut values)?;
            if values.len() > shorten_above {
                shorten(step, &mut values, max_values);
                shorten_above = values.len() + values.len() / 4;
            }
        }
        shorten(step, &mut values, max_values);
        Ok(values)
    }
}

/// Keeps the earliest `max_values` values, and those that start at the same time as the last of them.
fn shorten<T>(step: &mut StepFilter, values: &mut Vec<(u64, T)>, max_values: usize) {
    if values.len() > max_values {
        let (_, last, _) = values.select_nth_unstable_by_key(max_values - 1, |(start, _)| *start);
        let end = last.0;
        values.retain(|(start, _)| *start <= end);
        step.starts.end = UnixNanos(end);
    }
}
