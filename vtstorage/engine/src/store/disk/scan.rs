//! RocksDB reads: prefix scans, and lookups of single metadata records.

use super::families::META;
use super::keys;
use super::rocks::RocksStore;
use super::sync_marker::WalSyncMarker;
use rocksdb::{Direction, IteratorMode, PrefixRange, ReadOptions};
use vtstorage_disk::error::StorageError;

impl RocksStore {
    /// Calls `visit` for each entry of a column family whose key starts with `prefix`. An empty prefix matches all
    /// entries.
    pub(crate) fn scan(
        &self,
        family: &str,
        prefix: &[u8],
        visit: impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        self.scan_with(family, prefix, options, visit)
    }

    /// Like [`Self::scan`], which bypasses the block cache, but with these options.
    pub(super) fn scan_with(
        &self,
        family: &str,
        prefix: &[u8],
        mut options: ReadOptions,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        options.set_total_order_seek(true);
        // Without a bound, RocksDB would read through all deleted entries that follow the prefix.
        options.set_iterate_range(PrefixRange(prefix));
        let mode = IteratorMode::From(prefix, Direction::Forward);
        for entry in self.db().iterator_cf_opt(&self.family(family)?, options, mode) {
            let (key, value) = entry?;
            visit(&key, &value)?;
        }
        Ok(())
    }

    /// Reads a number from the metadata family; 0 if it was never written.
    pub(crate) fn meta_number(&self, key: &[u8]) -> Result<u64, StorageError> {
        let value = self.db().get_cf(&self.family(META)?, key)?;
        value.map_or(Ok(0), |value| keys::parse_u64(&value))
    }

    /// Reads a record from the metadata family.
    pub(crate) fn meta_record(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.db().get_cf(&self.family(META)?, key)?)
    }

    /// Reads the last sync marker.
    pub(crate) fn last_sync_marker(&self) -> Result<Option<WalSyncMarker>, StorageError> {
        let marker = self.db().get_cf(&self.family(META)?, keys::SYNC_MARKER)?;
        Ok(marker.as_deref().and_then(WalSyncMarker::from_bytes))
    }
}
