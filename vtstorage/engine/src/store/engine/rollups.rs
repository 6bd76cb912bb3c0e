//! Engine methods for rollups. `leaf` builds and reads them.

use super::Engine;
use crate::store::control::background::blocking;
use crate::store::rollups::RollupStore;
use common_cluster::TieringState;
use common_model::ids::Epoch;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation};

impl Engine {
    pub(crate) fn rollups(&self) -> &Arc<RollupStore> {
        &self.inner.rollups
    }

    /// Sets the epoch that new spans are written under. Merges in earlier epochs preserve the rollups.
    pub fn set_current_epoch(&self, epoch: Epoch) {
        self.inner.rollups.current_epoch.store(epoch.0, Ordering::Relaxed);
    }

    /// Returns the last generation of the cluster's readers for which no rollups are left to build.
    pub fn prepared_readers(&self) -> u64 {
        self.inner.rollups.prepared_readers.load(Ordering::Relaxed)
    }

    /// Sets the result of [`Self::prepared_readers`].
    pub fn set_prepared_readers(&self, generation: u64) {
        self.inner.rollups.prepared_readers.store(generation, Ordering::Relaxed);
    }

    /// Returns the lowest id of a block that is not visible yet. Blocks become visible in the order of their ids.
    pub(crate) fn first_unseen_block(&self) -> BlockId {
        let partitions = self.inner.heads.partitions();
        let newest = partitions.values().filter_map(|partition| partition.blocks.last());
        BlockId(newest.map(|block| block.id.0 + 1).max().unwrap_or_default())
    }

    /// Durably deletes the rollups with data from runs that are no longer in `tiering`. An erasure replaces runs, so
    /// it is not complete before this.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn purge_cold_rollups(&self, tiering: &TieringState) -> Result<(), StorageError> {
        let runs = tiering.days.values().flat_map(|partition| partition.all_runs());
        let run_keys = runs.map(|run| BlockLocation::run_key(&run.manifest)).collect();
        let rollups = self.inner.rollups.clone();
        blocking(move || rollups.purge_cold(&run_keys)).await
    }
}
