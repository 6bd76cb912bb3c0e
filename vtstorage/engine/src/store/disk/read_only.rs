//! Inspects the RocksDB of a closed store without modifying it.

use super::families::{MIB, block_cache, database_options, family_options};
use super::keys;
use rocksdb::{DB, DBRawIterator, DBRecoveryMode, ReadOptions};
use std::path::Path;
use vtstorage_disk::error::StorageError;

/// A RocksDB that is open for reading, with all its column families.
pub(crate) struct ReadOnlyRocks {
    pub(crate) db: DB,
}

impl ReadOnlyRocks {
    pub(crate) fn open(data: &Path) -> Result<Self, StorageError> {
        Self::open_with_checks(data, true)
    }

    /// Also succeeds if table files are unreadable.
    pub(super) fn open_damaged(data: &Path) -> Result<Self, StorageError> {
        Self::open_with_checks(data, false)
    }

    fn open_with_checks(data: &Path, checks_files: bool) -> Result<Self, StorageError> {
        let mut options = database_options(u64::MAX, usize::MAX)?;
        options.create_if_missing(false);
        options.set_paranoid_checks(checks_files);
        // The default mode would silently ignore all records after a corrupt one.
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        let cache = block_cache(8 * MIB);
        let names = DB::list_cf(&options, data)?;
        let families = names.iter().map(|name| (name, family_options(name, &cache)));
        let db = DB::open_cf_with_opts_for_read_only(&options, data, families, false)?;
        Ok(Self { db })
    }

    /// Calls `visit` for each entry of a column family whose key starts with `prefix`.
    pub(super) fn scan(
        &self,
        family: &str,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let Some(mut entries) = self.seek(family, prefix) else {
            return Ok(());
        };
        while let Some((key, value)) = entries.item().filter(|(key, _)| key.starts_with(prefix)) {
            visit(key, value)?;
            entries.next();
        }
        Ok(entries.status()?)
    }

    pub(crate) fn has_entries(&self, family: &str) -> Result<bool, StorageError> {
        let Some(entries) = self.seek(family, &[]) else {
            return Ok(false);
        };
        entries.status()?;
        Ok(entries.valid())
    }

    /// Returns the last WAL sequence number whose spans are in blocks; 0 if there is none.
    pub(crate) fn flushed_sequence(&self) -> Result<u64, StorageError> {
        let value = self.db.get(keys::FLUSHED)?;
        value.map_or(Ok(0), |value| keys::parse_u64(&value))
    }

    /// Returns `None` if the column family does not exist.
    fn seek(&self, family: &str, key: &[u8]) -> Option<DBRawIterator<'_>> {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        let mut entries = self.db.raw_iterator_cf_opt(&self.db.cf_handle(family)?, options);
        entries.seek(key);
        Some(entries)
    }
}
