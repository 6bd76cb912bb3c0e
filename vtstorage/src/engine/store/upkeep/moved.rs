//! What days in a bucket mean for those on the disk, and the record of them that a store keeps while it is alone.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::BucketDays;
use rocksdb::WriteBatch;
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;
const WHAT: &str = "the record of partitions in the bucket";

#[derive(Serialize, Deserialize)]
struct Record<D> {
    format: u8,
    days: D,
}

impl StoreInner {
    /// To be called before the bin is recalled, which may hold such days.
    pub(crate) fn recall_bucket(&self) -> Result<(), StorageError> {
        *self.moved.agreed.lock() = self.own_bucket_days()?.unwrap_or_default().into();
        Ok(())
    }

    fn own_bucket_days(&self) -> Result<Option<BucketDays>, StorageError> {
        let meta = self.rocks.family(families::META)?;
        let Some(bytes) = self.rocks.db().get_cf(&meta, keys::BUCKET)? else {
            return Ok(None);
        };
        let corrupt = |error: serde_json::Error| StorageError::corrupt(WHAT, error.to_string());
        let record: Record<serde_json::Value> = serde_json::from_slice(&bytes).map_err(corrupt)?;
        match record.format {
            FORMAT => serde_json::from_value(record.days).map_err(corrupt),
            found => Err(StorageError::newer(WHAT, found, FORMAT)),
        }
    }

    /// Synced: the disk lets go of days by it.
    pub(crate) fn write_own_bucket_days(&self, days: Option<&BucketDays>) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        match days {
            Some(days) => {
                if days.on_disks_from > 0 {
                    // An earlier program would take what is left on the disk for all.
                    self.rocks.directory().allow_editions()?;
                }
                let record = serde_json::to_vec(&Record { format: FORMAT, days });
                let record = record.map_err(|error| StorageError::Directory(error.to_string()))?;
                batch.put_cf(&meta, keys::BUCKET, record);
            }
            None => batch.delete_cf(&meta, keys::BUCKET),
        }
        self.rocks.write_synced(batch)
    }

    /// Earlier days are no longer kept, or lie in the bucket alone.
    pub(crate) fn first_day_on_disk(&self) -> u32 {
        self.retention_floor.gone_before().max(self.moved.days().on_disks_from)
    }

    /// The oldest day that there are spans of, on the disk or in the bucket.
    pub(crate) fn oldest_day_anywhere(&self) -> Option<u32> {
        let in_bucket = self.moved.days().days.keys().next().copied();
        in_bucket.into_iter().chain(self.heads.view().oldest_day()).min()
    }
}
