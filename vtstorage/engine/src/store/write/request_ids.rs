//! Restores and expires the stored ids of accepted requests.

use super::SpanWriter;
use crate::store::disk::{families, keys};
use crate::store::wal::slots::RequestSlots;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use vtstorage_disk::error::StorageError;
use vtstorage_disk::retry::retry_after_io_errors;

impl SpanWriter {
    /// Restores the ids of recently accepted requests. If they stay unreadable, the store continues without them,
    /// because that loses no span: retries are then deduplicated span by span.
    pub(crate) fn restore_request_ids(&self) -> Result<(), StorageError> {
        let restore = |key: &[u8], slots: &[u8]| {
            if let (Some((bucket, id, epoch)), Some(slots)) =
                (keys::parse_request(key), RequestSlots::from_bytes(slots))
            {
                self.requests.restore(bucket, id, epoch, &slots);
            }
            Ok(())
        };
        match retry_after_io_errors(StorageError::is_io, || {
            self.context.rocks.scan(families::SEEN, &[], restore)
        }) {
            Err(error) if error.is_damage() => {
                tracing::error!(
                    error = %error,
                    "cannot read the request ids of the last hour: retries of those requests are deduplicated span by span"
                );
                self.context.rocks.recreate_family(families::SEEN)
            }
            scanned => scanned,
        }
    }

    /// Forgets all accepted requests. Their retries are then deduplicated span by span.
    pub(crate) fn clear_request_ids(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        self.requests.clear();
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(
            &rocks.family(families::SEEN)?,
            keys::sequence(0),
            keys::sequence(u64::MAX),
        );
        rocks.write_synced(batch)
    }

    /// Expires the request ids that are too old or exceed the limit.
    pub(crate) fn expire_requests(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let Some(first_bucket) = self.requests.expire(self.context.now()) else {
            return Ok(());
        };
        if self.first_request_bucket.swap(first_bucket, Ordering::Relaxed) < first_bucket {
            let mut batch = WriteBatch::default();
            batch.delete_range_cf(
                &rocks.family(families::SEEN)?,
                keys::sequence(0),
                keys::sequence(first_bucket),
            );
            rocks.write(batch)?;
        }
        Ok(())
    }
}
