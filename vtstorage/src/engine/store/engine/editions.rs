//! What is asked of the store about closed days and their editions.

use super::Engine;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::{self, blocking};
use crate::engine::store::memory::view::View;
use crate::engine::store::policy::editions::Sight;
use crate::engine::store::setup::failpoint::Failpoint;
use common::cluster::{DayEditions, Extent, Keeping};
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Blocks that nobody will see again, unless the store is behind.
#[derive(Debug)]
pub struct Surplus(Vec<Arc<StoredBlock>>);

impl Engine {
    /// Which days are closed and thinned, as far as the store knows.
    pub fn keeping(&self) -> Arc<Keeping> {
        self.inner.editions.get().keeping.clone()
    }

    /// The node of a cluster tells its store. A state that is older than one that was told before does nothing.
    pub fn follow_keeping(&self, version: u64, keeping: &Arc<Keeping>) {
        self.inner.editions.follow(version, keeping);
    }

    /// What this store goes by while it is alone, or went by before it became a node of a cluster.
    pub fn own_keeping(&self) -> Option<Arc<Keeping>> {
        self.inner.editions.own()
    }

    /// Changes it, if `change` says that it has. The inner error is its own.
    ///
    /// # Errors
    /// When it cannot be written down: then all stays as it was.
    pub async fn change_own_keeping(
        &self,
        change: impl FnOnce(&mut Keeping) -> Result<bool, String> + Send + 'static,
    ) -> Result<Result<(), String>, StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.change_own_keeping(change)).await
    }

    /// A cluster has taken it over.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn forget_own_keeping(&self) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.forget_own_keeping()).await
    }

    /// The days that have to be on the disk, with the editions that somebody sees; and whether something is missing in it of the spans
    /// that start in `range` and lie in the extent.
    pub fn view_for(&self, sight: Sight, range: TimeRange, extent: Option<&Extent>) -> (View, bool) {
        let damages = &self.inner.damages;
        let (generation, before) = (damages.generation(), self.lacks_damaged(range, extent));
        let view = self.stored_view_for(sight);
        // What was put aside or brought back meanwhile may be missing in this view only.
        (view, before || damages.generation() != generation)
    }

    /// What the blocks of each day that has to be on the disk take.
    pub fn editions_by_day(&self) -> BTreeMap<u32, DayEditions> {
        let mut days = BTreeMap::<u32, DayEditions>::new();
        let (partitions, first_day) = (self.inner.heads.partitions(), self.first_day_stored());
        for block in partitions.range(first_day..).flat_map(|(_, day)| &day.blocks) {
            let day = days.entry(block.day).or_default();
            let size = match block.epoch().is_thinned() {
                true => &mut day.thinned,
                false => &mut day.whole,
            };
            size.spans += u64::from(block.summary.rows).saturating_sub(block.superseded.len() as u64);
            size.bytes += block.summary.bytes;
        }
        days
    }

    /// No day between this one and the one that is given has spans here.
    pub(crate) fn next_day_after(&self, day: u32) -> u32 {
        let view = self.inner.heads.view();
        let in_blocks = view.partitions().map(|partition| partition.day);
        let in_heads = view.batches().filter(|head| UnixNanos(head.max_start).day() > day);
        let in_heads = in_heads.map(|head| UnixNanos(head.min_start).day().max(day + 1));
        in_blocks
            .filter(|of| *of > day)
            .chain(in_heads)
            .min()
            .unwrap_or(u32::MAX)
    }

    /// Returns when all that was acknowledged before is in blocks.
    pub(crate) async fn flush(&self) -> Result<(), StorageError> {
        self.inner.flush_heads().await
    }

    /// Has all of a day in blocks, and deletes what an earlier attempt has left of its thinned edition. That must not be shown.
    pub(crate) async fn clear_edition(&self, day: u32) -> Result<(), StorageError> {
        self.flush().await?;
        let inner = self.inner.clone();
        background::done(move || inner.delete_thinned(day)).await
    }

    /// `None` where there is nothing to delete.
    pub fn surplus(&self) -> Option<Surplus> {
        Some(Surplus(self.inner.surplus_blocks())).filter(|surplus| !surplus.0.is_empty())
    }

    /// Deletes what is still surplus. In between the store must have been told of a state that is as new as any: by an older one, the
    /// edition that is shown now could be taken for it.
    ///
    /// # Errors
    /// When the disk fails, or a block cannot be read. What was deleted until then stays so.
    pub async fn delete_surplus(&self, surplus: Surplus) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        background::done(move || inner.delete_surplus(surplus.0)).await
    }

    pub(crate) fn hit(&self, point: Failpoint) -> Result<(), StorageError> {
        self.inner.hit(point)
    }
}
