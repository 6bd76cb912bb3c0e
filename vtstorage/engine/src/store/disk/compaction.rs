//! Physically removes deleted data from RocksDB's files. It stays in SST files until they are compacted, and in
//! RocksDB's own log until all column families are flushed.

use super::directory::file_error;
use super::partition::Partition;
use super::rocks::RocksStore;
use super::{families, keys};
use crate::store::policy::compaction_plan::FileGroup;
use common_model::date::Date;
use rocksdb::{BottommostLevelCompaction, CompactOptions, WriteBatch};
use std::collections::BTreeSet;
use vtstorage_disk::error::StorageError;

/// A number of files that no column family reaches.
const UNREACHABLE_FILE_COUNT: &str = "1000000";

/// A family that belongs to no partition is compacted if it has more files than this, and they are smaller than this on
/// average.
const MAX_SMALL_FILES: usize = 4;
const SMALL_FILE_BYTES: u64 = 64 << 10;

/// Why a partition is in the compaction list. A partition has one entry per reason, because each is removed by its own
/// pass: an erasure is complete only after the catalog and RocksDB's log have been cleaned as well.
///
/// The value is the first byte of the entry's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum CompactionReason {
    /// The files may contain erased data.
    Erasure = keys::COMPACT_AFTER_ERASURE,
    /// The files may contain spans that are past their tenant's retention, or an obsolete variant.
    Expiry = keys::COMPACT_AFTER_EXPIRY,
}

impl RocksStore {
    /// Adds partitions to the compaction list, which names those whose files may still contain deleted data.
    pub(crate) fn request_compaction(&self, reason: CompactionReason, days: &[Date]) -> Result<(), StorageError> {
        let meta = self.family(families::META)?;
        let mut batch = WriteBatch::default();
        for day in days {
            batch.put_cf(&meta, keys::compaction_request(reason as u8, *day), []);
        }
        self.write(batch)
    }

    /// Removes partitions from the compaction list.
    pub(crate) fn finish_compaction(&self, reason: CompactionReason, days: &[Date]) -> Result<(), StorageError> {
        let meta = self.family(families::META)?;
        let mut batch = WriteBatch::default();
        for day in days {
            batch.delete_cf(&meta, keys::compaction_request(reason as u8, *day));
        }
        self.write(batch)
    }

    /// Returns the partitions that are in the compaction list for this reason, oldest first.
    pub(crate) fn days_to_compact(&self, reason: CompactionReason) -> Result<Vec<Date>, StorageError> {
        let mut days = Vec::new();
        self.scan(families::META, &[reason as u8], |key, _| {
            days.extend(keys::parse_compaction_request(key));
            Ok(())
        })?;
        Ok(days)
    }

    /// Compacts a column family, if it exists, into a single level, so that no deleted data remains below a tombstone.
    pub(crate) fn compact_family(&self, name: &str) -> Result<(), StorageError> {
        self.compact_range(name, None, None, &CompactOptions::default())
    }

    /// Returns the families that belong to no partition and have many small files. The keys of a queue only ascend, so
    /// RocksDB moves its files to the last level without compacting them, even if they hold nothing but tombstones. Each
    /// backup would leave one behind for good.
    pub(crate) fn families_with_small_files(&self) -> Vec<&'static str> {
        let has_small_files = |name: &&str| {
            self.family(name).is_ok_and(|family| {
                let files = self.db().get_column_family_metadata_cf(&family);
                files.file_count > MAX_SMALL_FILES && files.size < files.file_count as u64 * SMALL_FILE_BYTES
            })
        };
        families::FIXED.into_iter().filter(has_small_files).collect()
    }

    /// Like [`Self::compact_family`], but also rewrites the files that are already in the last level.
    pub(crate) fn combine_files(&self, name: &str) -> Result<(), StorageError> {
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.compact_range(name, None, None, &options)
    }

    /// Compacts some chunk files of a partition, if it exists.
    pub(crate) fn compact_chunks(&self, day: Date, files: &FileGroup) -> Result<(), StorageError> {
        let mut options = CompactOptions::default();
        if !files.is_oversized() {
            // Otherwise RocksDB only moves files that do not overlap to the last level, and does not combine them.
            options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        }
        let name = Partition::new(day).chunks;
        self.compact_range(&name, Some(&files.first_key), Some(&files.last_key), &options)
    }

    fn compact_range(
        &self,
        name: &str,
        first_key: Option<&[u8]>,
        last_key: Option<&[u8]>,
        options: &CompactOptions,
    ) -> Result<(), StorageError> {
        let Some(family) = self.db().cf_handle(name) else {
            return Ok(());
        };
        // The call does not report failures, the most likely of which is a full disk.
        let failures = self.health().background_errors;
        self.db().compact_range_cf_opt(&family, first_key, last_key, options);
        self.write_noop()?;
        if self.health().background_errors == failures {
            Ok(())
        } else {
            Err(StorageError::RocksDb(format!(
                "the files of {name} could not be rewritten"
            )))
        }
    }

    /// Keeps RocksDB from compacting a partition's index, and from stalling writes because of its number of files. This
    /// is independent of [`Self::stop_compactions`].
    pub(crate) fn defer_index_compactions(&self, day: Date) {
        let options = [
            ("level0_file_num_compaction_trigger", UNREACHABLE_FILE_COUNT),
            ("level0_slowdown_writes_trigger", UNREACHABLE_FILE_COUNT),
            ("level0_stop_writes_trigger", UNREACHABLE_FILE_COUNT),
        ];
        self.set_family_options(&Partition::new(day).index, &options);
    }

    /// Lets RocksDB compact the index again. Write stalls stay off, or the accumulated files would cause one at once.
    pub(crate) fn allow_index_compactions(&self, day: Date) {
        let trigger = families::INDEX_COMPACTION_TRIGGER.to_string();
        let options = [("level0_file_num_compaction_trigger", trigger.as_str())];
        self.set_family_options(&Partition::new(day).index, &options);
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

    /// Makes RocksDB search its directory for obsolete files, and delete them. Nothing else finds the output of a flush
    /// or a compaction whose column family was dropped while it ran.
    pub(crate) fn delete_obsolete_files(&self) -> Result<(), StorageError> {
        // There is no call for the search itself, but it runs when deletions are enabled again.
        self.db().disable_file_deletions()?;
        Ok(self.db().enable_file_deletions()?)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_have_the_keys_that_earlier_releases_wrote() {
        for (reason, key) in [
            (CompactionReason::Erasure, b"w\0\0\x01\x02"),
            (CompactionReason::Expiry, b"x\0\0\x01\x02"),
        ] {
            assert_eq!(keys::compaction_request(reason as u8, Date(258)), key);
            assert_eq!(keys::parse_compaction_request(key), Some(Date(258)));
        }
    }
}
