//! Engine methods for read-only partitions and their variants (full or downsampled).

use super::Engine;
use crate::store::control::background;
use crate::store::memory::view::StoreView;
use crate::store::policy::variants::VariantSelector;
use crate::store::setup::failpoint::Failpoint;
use common_cluster::{DownsamplingState, Extent, PartitionVariantSizes};
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// Blocks that will never be visible again, unless the store's state is outdated.
#[derive(Debug)]
pub struct ObsoleteBlocks(Vec<Arc<StoredBlock>>);

impl Engine {
    /// Returns the store's view of which partitions are read-only and downsampled.
    pub fn downsampling(&self) -> Arc<DownsamplingState> {
        self.inner.variants.get().downsampling.clone()
    }

    /// Applies the downsampling state of a cluster. A state older than one that was already applied is ignored.
    pub fn apply_downsampling_state(&self, version: u64, downsampling: &Arc<DownsamplingState>) {
        self.inner.variants.follow(version, downsampling);
    }

    /// Returns a view of all days that must be on disk, with the variants that `selector` chooses. The flag is true if
    /// spans that start in `range` and belong to the extent are missing from it.
    pub fn view_for(&self, selector: VariantSelector, range: TimeRange, extent: Option<&Extent>) -> (StoreView, bool) {
        let corruption = self.inner.blocks.corruption();
        let generation = corruption.generation();
        let was_incomplete = self.has_corruption_in(range, extent);
        let view = self.stored_view_for(selector);
        // Data that was quarantined or repaired in the meantime may be missing from just this view.
        (view, was_incomplete || corruption.generation() != generation)
    }

    /// Returns the span count and size of each variant, for each partition that must be on disk.
    pub fn variant_sizes_by_day(&self) -> BTreeMap<Date, PartitionVariantSizes> {
        let mut days = BTreeMap::<Date, PartitionVariantSizes>::new();
        let partitions = self.inner.heads.partitions();
        let first_day = self.first_day_stored();
        for block in partitions.range(first_day..).flat_map(|(_, day)| &day.blocks) {
            let day = days.entry(block.day).or_default();
            let size = if block.epoch().is_downsampled() {
                &mut day.downsampled
            } else {
                &mut day.full
            };
            size.spans += u64::from(block.summary.rows).saturating_sub(block.superseded.len() as u64);
            size.bytes += block.summary.bytes;
        }
        days
    }

    /// Returns a day after `day` such that no day in between has spans here.
    pub fn next_day_after(&self, day: Date) -> Date {
        let view = self.inner.heads.view();
        let in_blocks = view.partitions().map(|partition| partition.day);
        let in_heads = view.batches().filter(|head| UnixNanos(head.max_start).day() > day);
        let in_heads = in_heads.map(|head| UnixNanos(head.min_start).day().max(day + 1));
        in_blocks
            .filter(|block_day| *block_day > day)
            .chain(in_heads)
            .min()
            .unwrap_or(Date::MAX)
    }

    /// Returns once all previously acknowledged spans are in blocks.
    pub(crate) async fn flush(&self) -> Result<(), StorageError> {
        self.inner.flusher.flush_heads().await
    }

    /// Flushes the heads, then deletes what an earlier attempt left of a partition's downsampled variant. That variant
    /// must not be visible.
    pub async fn clear_downsampled_variant(&self, day: Date) -> Result<(), StorageError> {
        self.flush().await?;
        let inner = self.inner.clone();
        background::run(move || inner.expiry.delete_downsampled_blocks(day)).await
    }

    /// Returns the obsolete blocks, or `None` if there is nothing to delete.
    pub fn obsolete_blocks(&self) -> Option<ObsoleteBlocks> {
        Some(ObsoleteBlocks(self.inner.expiry.obsolete_blocks())).filter(|obsolete| !obsolete.0.is_empty())
    }

    /// Deletes the blocks that are still obsolete. Since they were listed, the store must have applied the latest
    /// cluster state: with an older one, it could mistake the visible variant for the obsolete one.
    ///
    /// # Errors
    /// On a disk error, or if a block is unreadable. Blocks deleted before the error stay deleted.
    pub async fn delete_obsolete(&self, obsolete: ObsoleteBlocks) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::run(move || inner.expiry.delete_obsolete(obsolete.0)).await
    }

    pub fn hit_failpoint(&self, point: Failpoint) -> Result<(), StorageError> {
        self.inner.context.hit_failpoint(point)
    }
}
