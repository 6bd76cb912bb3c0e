//! Persists the [`EpochGroups`]. The WAL is replayed before the cluster state is known, and the replay must find the
//! same duplicates that were found when the batches arrived.

use super::SpanDeduplicator;
use crate::store::disk::{families, keys};
use crate::store::policy::epoch_groups::EpochGroups;
use common_cluster::ClusterState;
use vtstorage_disk::error::StorageError;

impl SpanDeduplicator {
    /// Loads the epoch groups. Call this before the WAL is replayed. The record is derived from the cluster state, so
    /// the store can open if it is corrupt.
    pub(crate) fn recover_epoch_groups(&self) -> Result<(), StorageError> {
        match self.read_epoch_groups() {
            Ok(groups) => self.epoch_groups.recover(groups),
            Err(error) if error.is_corruption() => {
                tracing::warn!(%error, "spans in the WAL that were repeated across an epoch change may count twice")
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn read_epoch_groups(&self) -> Result<EpochGroups, StorageError> {
        let Some(record) = self.context.rocks.meta_record(keys::EPOCH_GROUPS)? else {
            return Ok(EpochGroups::default());
        };
        serde_json::from_slice(&record).map_err(|error| StorageError::corrupt("epoch groups", error.to_string()))
    }

    /// Persists and activates new epoch groups. Call this before a batch is logged. No sync is needed: RocksDB
    /// preserves write order, so the groups survive every crash that the batch survives.
    pub(crate) fn activate_epoch_groups(&self) -> Result<(), StorageError> {
        self.epoch_groups.activate(|groups| {
            let record = serde_json::to_vec(groups).map_err(|error| StorageError::encode("epoch groups", error))?;
            self.context.rocks.put(families::META, keys::EPOCH_GROUPS, record)
        })
    }

    /// Records the epoch groups of a cluster state. They take effect before the next batch is logged.
    pub(crate) fn follow_placement(&self, state: &ClusterState) {
        self.epoch_groups.follow(state);
    }
}
