//! The effect of cold partitions on local data, and the record of them that a standalone store persists.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::TieringState;
use rocksdb::WriteBatch;
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;
const RECORD_NAME: &str = "the record of partitions in the bucket";

#[derive(Serialize, Deserialize)]
struct ColdPartitionsRecord<D> {
    format: u8,
    days: D,
}

impl StoreInner {
    /// Loads the cold partitions of a standalone store. Must be called before the trash is loaded, which may contain
    /// some of them.
    pub(crate) fn load_cold_partitions(&self) -> Result<(), StorageError> {
        *self.tiering.cold_partitions.lock() = self.read_standalone_cold_partitions()?.unwrap_or_default().into();
        Ok(())
    }

    fn read_standalone_cold_partitions(&self) -> Result<Option<TieringState>, StorageError> {
        let meta = self.rocks.family(families::META)?;
        let Some(bytes) = self.rocks.db().get_cf(&meta, keys::COLD_PARTITIONS)? else {
            return Ok(None);
        };
        let corrupt = |error: serde_json::Error| StorageError::corrupt(RECORD_NAME, error.to_string());
        let record: ColdPartitionsRecord<serde_json::Value> = serde_json::from_slice(&bytes).map_err(corrupt)?;
        match record.format {
            FORMAT => serde_json::from_value(record.days).map_err(corrupt),
            found => Err(StorageError::newer_format(RECORD_NAME, found, FORMAT)),
        }
    }

    /// Persists the record with a sync, because partitions are evicted from disk based on it.
    pub(crate) fn write_standalone_cold_partitions(&self, days: Option<&TieringState>) -> Result<(), StorageError> {
        let meta = self.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        match days {
            Some(days) => {
                if days.on_disks_from > 0 {
                    // An earlier release would mistake the data that remains on disk for all data.
                    self.rocks.directory().enable_variants()?;
                }
                let record = serde_json::to_vec(&ColdPartitionsRecord { format: FORMAT, days });
                let record = record.map_err(|error| StorageError::Directory(error.to_string()))?;
                batch.put_cf(&meta, keys::COLD_PARTITIONS, record);
            }
            None => batch.delete_cf(&meta, keys::COLD_PARTITIONS),
        }
        self.rocks.write_synced(batch)
    }

    /// Returns the oldest day that has spans, on disk or in object storage.
    pub(crate) fn oldest_day_anywhere(&self) -> Option<u32> {
        let oldest_cold = self.tiering.cold_partitions().days.keys().next().copied();
        oldest_cold.into_iter().chain(self.heads.view().oldest_day()).min()
    }
}
