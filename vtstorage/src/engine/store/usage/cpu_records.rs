//! Writes down the CPU time of each tenant's queries by the hour, so that it outlives a restart. What they asked for is not written.

use crate::engine::error::StorageError;
use crate::engine::store::control::query_cpu::NANOS_PER_HOUR;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::ids::TenantId;
use common::time::UnixNanos;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;

/// The first byte of a record, before its tenants and their nanoseconds. Those of other versions are left aside.
const VERSION: u8 = 1;

/// Records are kept for so many hours.
const KEPT: u64 = 400 * 24;

impl StoreInner {
    /// Adds what was written down to the accounts, and deletes what is too old.
    pub(super) fn restore_query_cpu(&self) -> Result<(), StorageError> {
        let (meta, mut old) = (self.rocks.family(families::META)?, WriteBatch::default());
        let mut hours = Vec::new();
        self.rocks.scan(families::META, &[keys::QUERY_CPU], |key, value| {
            hours.extend(keys::query_cpu_hour(key).zip(tenants_of(value)));
            Ok(())
        })?;
        // Counted from the newest, and not by the clock: that may be wrong.
        let first = hours.last().map_or(0, |(hour, _)| hour.saturating_sub(KEPT));
        for (hour, tenants) in hours {
            match hour < first {
                true => old.delete_cf(&meta, keys::query_cpu(hour)),
                false => self
                    .query_cpu
                    .restore(UnixNanos(hour.saturating_mul(NANOS_PER_HOUR)), &tenants),
            }
        }
        self.write_if_possible(old)
    }

    /// Writes down the hours that have changed.
    pub(super) fn save_query_cpu(&self) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        for (hour, tenants) in self.query_cpu.take_changed() {
            if let Ok(record) = postcard::to_extend(&tenants, vec![VERSION]) {
                batch.put_cf(&meta, keys::query_cpu(hour.0 / NANOS_PER_HOUR), record);
            }
        }
        self.write_if_possible(batch)
    }

    /// The last room of a disk is for more important things.
    fn write_if_possible(&self, batch: WriteBatch) -> Result<(), StorageError> {
        match batch.is_empty() || self.read_only.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.rocks.write(batch),
        }
    }
}

fn tenants_of(record: &[u8]) -> Option<Vec<(TenantId, u64)>> {
    postcard::from_bytes(record.strip_prefix(&[VERSION])?).ok()
}
