//! Persists each tenant's query CPU time per hour, so that it survives a restart. The filter values of the queries are
//! not persisted.

use super::UsageMeter;
use crate::store::control::query_cpu::NANOS_PER_HOUR;
use crate::store::disk::{families, keys};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use rocksdb::WriteBatch;
use vtstorage_disk::error::StorageError;

/// The first byte of a record, followed by the tenants and their nanoseconds. Records of other versions are ignored.
const VERSION: u8 = 1;

/// Number of hours for which records are kept.
const RETENTION_HOURS: u64 = 400 * 24;

impl UsageMeter {
    /// Adds the persisted records to the accounts, and deletes expired ones.
    pub(super) fn restore_query_cpu(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let meta = rocks.family(families::META)?;
        let mut old = WriteBatch::default();
        let mut hours = Vec::new();
        rocks.scan(families::META, &[keys::QUERY_CPU], |key, value| {
            hours.extend(keys::parse_query_cpu(key).zip(parse_record(value)));
            Ok(())
        })?;
        // Counted from the newest record, because the clock may be wrong.
        let first_hour = hours.last().map_or(0, |(hour, _)| hour.saturating_sub(RETENTION_HOURS));
        for (hour, tenants) in hours {
            if hour < first_hour {
                old.delete_cf(&meta, keys::query_cpu(hour))
            } else {
                self.query_cpu
                    .restore(UnixNanos(hour.saturating_mul(NANOS_PER_HOUR)), &tenants)
            }
        }
        self.write_if_possible(old)
    }

    /// Persists the hours that have changed.
    pub(super) fn save_query_cpu(&self) -> Result<(), StorageError> {
        let meta = self.context.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        for (hour, tenants) in self.query_cpu.take_changed() {
            if let Ok(record) = postcard::to_extend(&tenants, vec![VERSION]) {
                batch.put_cf(&meta, keys::query_cpu(hour.0 / NANOS_PER_HOUR), record);
            }
        }
        self.write_if_possible(batch)
    }

    /// Skips the write on a nearly full disk, whose remaining space is needed for more important data.
    fn write_if_possible(&self, batch: WriteBatch) -> Result<(), StorageError> {
        if batch.is_empty() || self.disk.is_read_only() {
            Ok(())
        } else {
            self.context.rocks.write(batch)
        }
    }
}

fn parse_record(record: &[u8]) -> Option<Vec<(TenantId, u64)>> {
    postcard::from_bytes(record.strip_prefix(&[VERSION])?).ok()
}
