//! Physically removes deleted data from RocksDB's files. It stays in SST files until they are compacted, and in
//! RocksDB's own log until all column families are flushed.

use super::directory::file_error;
use super::rocks::RocksStore;
use super::{families, keys};
use crate::engine::error::StorageError;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;

impl RocksStore {
    /// Records that the files of these partitions may contain erased data.
    pub(crate) fn mark_erased_data(&self, days: &[u32]) -> Result<(), StorageError> {
        let meta = self.family(families::META)?;
        let mut batch = WriteBatch::default();
        days.iter()
            .for_each(|day| batch.put_cf(&meta, keys::erased_data_marker(*day), []));
        self.write(batch)
    }

    pub(crate) fn clear_erased_data_markers(&self, days: &[u32]) -> Result<(), StorageError> {
        let meta = self.family(families::META)?;
        let mut batch = WriteBatch::default();
        days.iter()
            .for_each(|day| batch.delete_cf(&meta, keys::erased_data_marker(*day)));
        self.write(batch)
    }

    /// Returns the partitions whose files may contain erased data.
    pub(crate) fn days_with_erased_data(&self) -> Result<Vec<u32>, StorageError> {
        let mut days = Vec::new();
        self.scan(families::META, &[keys::ERASED_DATA_MARKER], |key, _| {
            days.extend(keys::parse_erased_data_marker(key));
            Ok(())
        })?;
        Ok(days)
    }

    /// Records whether the files of a partition may contain spans that are past their tenant's retention.
    pub(crate) fn set_unreclaimed(&self, day: u32, is_unreclaimed: bool) -> Result<(), StorageError> {
        let meta = self.family(families::META)?;
        let mut batch = WriteBatch::default();
        if is_unreclaimed {
            batch.put_cf(&meta, keys::unreclaimed_marker(day), [])
        } else {
            batch.delete_cf(&meta, keys::unreclaimed_marker(day))
        }
        self.write(batch)
    }

    /// Returns the partitions whose files may contain such spans.
    pub(crate) fn unreclaimed_days(&self) -> Result<Vec<u32>, StorageError> {
        let mut days = Vec::new();
        self.scan(families::META, &[keys::UNRECLAIMED_MARKER], |key, _| {
            days.extend(keys::parse_unreclaimed_marker(key));
            Ok(())
        })?;
        Ok(days)
    }

    /// Compacts a column family, if it exists, into a single level, so that no deleted data remains below a tombstone.
    pub(crate) fn compact_family(&self, name: &str) -> Result<(), StorageError> {
        let Some(family) = self.db().cf_handle(name) else {
            return Ok(());
        };
        // The call does not report failures, the most likely of which is a full disk.
        let failures = self.health().background_errors;
        self.db().compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
        self.write_noop()?;
        if self.health().background_errors == failures {
            Ok(())
        } else {
            Err(StorageError::RocksDb(format!(
                "the files of {name} could not be rewritten"
            )))
        }
    }

    /// Flushes all memtables, so that RocksDB's current log is no longer needed.
    pub(crate) fn rotate_log(&self) -> Result<(), StorageError> {
        // If all memtables were empty, RocksDB would keep using the same log.
        self.write_noop()?;
        self.flush_all()
    }

    /// Issues a write without effect, which fails if RocksDB rejects writes.
    fn write_noop(&self) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.delete_cf(&self.family(families::META)?, keys::WRITE_PROBE);
        self.write(batch)
    }

    /// Returns the names of RocksDB's log files.
    pub(crate) fn log_files(&self) -> Result<BTreeSet<String>, StorageError> {
        self.files_with_suffix(".log")
    }

    /// Returns the names of the SST files that are no longer, or not yet, part of the database.
    pub(crate) fn unused_sst_files(&self) -> Result<BTreeSet<String>, StorageError> {
        let mut tables = self.files_with_suffix(".sst")?;
        for live in self.db().live_files()? {
            tables.remove(live.name.trim_start_matches('/'));
        }
        Ok(tables)
    }

    fn files_with_suffix(&self, suffix: &str) -> Result<BTreeSet<String>, StorageError> {
        let path = &self.directory().data;
        let entries = std::fs::read_dir(path).map_err(|e| file_error(path, &e))?;
        let names = entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter(|name| name.ends_with(suffix)).collect())
    }
}
