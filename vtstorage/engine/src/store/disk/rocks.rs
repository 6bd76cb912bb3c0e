//! The store's wrapper around RocksDB: column families, writes and memtable flushes. It treats keys and values as
//! opaque bytes.

use super::directory::{DataDirectory, exists};
use super::families::{FIXED, META, MIB, WAL, WRITE_BUFFER_BYTES, block_cache, database_options, family_options};
use super::keys;
use super::partition::Partition;
use super::wal_open::{self, WalIntegrity};
use crate::store::setup::disk_space::DiskSpace;
use common_model::date::Date;
use parking_lot::{Mutex, RwLock};
use rocksdb::properties::PropName;
use rocksdb::{
    BoundColumnFamily, Cache, ColumnFamilyDescriptor, DB, ErrorKind, FlushOptions, WriteBatch, WriteOptions,
};
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;

/// Memtable sizes of the WAL family above which [`RocksStore::trim_wal`] may flush it, and must flush it.
const WAL_MEMTABLE_FLUSH_THRESHOLDS: (u64, u64) = (8 * MIB as u64, 32 * MIB as u64);

/// With this much free space, RocksDB can resume by itself. It waits for the size of one write buffer, and then flushes.
pub(crate) const RESUME_FREE_BYTES: u64 = 2 * WRITE_BUFFER_BYTES as u64;

/// An open RocksDB.
pub(crate) struct RocksStore {
    db: DB,
    cache: Cache,
    directory: DataDirectory,
    /// Names of the column families of partitions.
    partitions: RwLock<BTreeSet<String>>,
    /// The partitions that must not be compacted, because they may have corrupt files.
    stopped_days: Mutex<BTreeSet<Date>>,
    /// The error after which RocksDB rejects all writes until it is reopened.
    fatal_error: OnceLock<StorageError>,
    /// The error of the first sync that failed. Held during a sync, because only one of two concurrent ones gets it.
    sync_error: Mutex<Option<StorageError>>,
    /// True while RocksDB rejects writes because the disk is full.
    full: AtomicBool,
    /// When RocksDB must be reopened if it still rejects writes.
    resume_deadline: Mutex<Option<Instant>>,
}

/// RocksDB's background error and write stall statistics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RocksHealth {
    /// Number of flushes and compactions that failed since it was opened.
    pub(crate) background_errors: u64,
    /// True while writes are stalled until flushes or compactions catch up.
    pub(crate) writes_stopped: bool,
    /// The rate in bytes per second to which writes are throttled; 0 if they are not.
    pub(crate) delayed_write_rate: u64,
}

impl std::fmt::Debug for RocksStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RocksStore")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl RocksStore {
    /// Opens or creates the database in `directory`, with all its column families. Compactions are disabled for the
    /// days for which `is_compaction_blocked` returns true; it gets `None` for families that belong to no partition.
    /// `synced_marker` is the last sync marker that is known to have been in the log.
    pub(crate) fn open(
        directory: DataDirectory,
        cache_bytes: usize,
        write_buffer_bytes: usize,
        is_compaction_blocked: impl Fn(Option<Date>) -> bool,
        synced_marker: Option<u64>,
    ) -> Result<(Self, WalIntegrity), StorageError> {
        let cache = block_cache(cache_bytes);
        let free = DiskSpace::for_path(&directory.data).map_or(u64::MAX, |space| space.free);
        let mut options = database_options(free, cache_bytes)?;
        options.set_db_write_buffer_size(write_buffer_bytes);
        let mut names: BTreeSet<String> = FIXED.map(String::from).into();
        if exists(&directory.data.join("CURRENT"))? {
            names.extend(DB::list_cf(&options, &directory.data)?);
        }
        let family = |name: &String| {
            let mut options = family_options(name, &cache);
            if is_compaction_blocked(Partition::day_of_family(name)) {
                options.set_disable_auto_compactions(true);
            }
            ColumnFamilyDescriptor::new(name, options)
        };
        let families = || names.iter().map(family).collect();
        vtstorage_options_file::install_file_system(&mut options);
        let (mut db, wal_integrity) = wal_open::open(&options, &directory.data, families, synced_marker)?;
        vtstorage_options_file::stop_updates(&mut db);
        names.retain(|name| Partition::day_of_family(name).is_some());
        let days = names.iter().filter_map(|name| Partition::day_of_family(name));
        let stopped_days = days.filter(|day| is_compaction_blocked(Some(*day))).collect();
        let rocks = Self {
            db,
            cache,
            directory,
            partitions: RwLock::new(names),
            stopped_days: Mutex::new(stopped_days),
            fatal_error: OnceLock::new(),
            sync_error: Mutex::default(),
            full: AtomicBool::default(),
            resume_deadline: Mutex::default(),
        };
        Ok((rocks, wal_integrity))
    }

    pub(crate) fn db(&self) -> &DB {
        &self.db
    }

    /// Returns the memory in use by the block cache.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cache.get_usage() as u64
    }

    pub(crate) fn directory(&self) -> &DataDirectory {
        &self.directory
    }

    pub(crate) fn family(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>, StorageError> {
        self.db
            .cf_handle(name)
            .ok_or_else(|| StorageError::RocksDb(format!("no column family {name}")))
    }

    pub(crate) fn has_family(&self, name: &str) -> bool {
        self.db.cf_handle(name).is_some()
    }

    /// Creates a column family unless it exists.
    pub(crate) fn create_family(&self, name: &str) -> Result<(), StorageError> {
        if !self.has_family(name) {
            let created = self.check_write(self.db.create_cf(name, &family_options(name, &self.cache)));
            if let Err(error @ StorageError::RocksDb(_)) = &created {
                // On a full disk the family may have been created although RocksDB reported an error. Only reopening
                // can resolve that.
                self.fatal_error.get_or_init(|| error.clone());
            }
            created?;
            if Partition::day_of_family(name).is_some() {
                self.partitions.write().insert(name.to_owned());
            }
        }
        Ok(())
    }

    /// Empties a column family, even if its files are unreadable.
    pub(crate) fn recreate_family(&self, name: &str) -> Result<(), StorageError> {
        self.drop_family(name)?;
        self.create_family(name)
    }

    /// Drops a column family if it exists.
    pub(crate) fn drop_family(&self, name: &str) -> Result<(), StorageError> {
        if !self.has_family(name) {
            return Ok(());
        }
        if let Err(error) = self.db.drop_cf(name) {
            // The family is now inaccessible, but may still exist. Only reopening RocksDB can resolve that.
            let storage_error = StorageError::from(error);
            self.fatal_error.get_or_init(|| storage_error.clone());
            return Err(storage_error);
        }
        self.partitions.write().remove(name);
        if let Some(day) = Partition::day_of_family(name) {
            self.stopped_days.lock().remove(&day);
        }
        Ok(())
    }

    /// Writes a batch. Once this returns, the batch survives a killed process.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.set_memtable_insert_hint_per_batch(true);
        self.write_with_options(batch, &options)
    }

    /// Like [`Self::write`], for a single record.
    pub(crate) fn put(&self, family: &str, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(family)?, key, value);
        self.write(batch)
    }

    fn write_with_options(&self, batch: WriteBatch, options: &WriteOptions) -> Result<(), StorageError> {
        self.check_write(self.db.write_opt(batch, options))
    }

    /// Converts the result of a write, and records fatal errors. After an I/O error, RocksDB rejects all further writes
    /// until it is reopened, even if the cause is gone, for example because files can be opened again or a quota was
    /// raised. It recovers by itself only from a full disk.
    fn check_write<T>(&self, outcome: Result<T, rocksdb::Error>) -> Result<T, StorageError> {
        let error = match outcome {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let is_fatal = matches!(error.kind(), ErrorKind::IOError | ErrorKind::Corruption);
        let storage_error = StorageError::from(error);
        if matches!(storage_error, StorageError::DiskFull(_)) {
            self.full.store(true, Ordering::Relaxed);
        } else if is_fatal {
            self.fatal_error.get_or_init(|| storage_error.clone());
        }
        Err(storage_error)
    }

    /// Returns the error after which RocksDB rejects all writes, if there was one. Only reopening it helps.
    pub(crate) fn fatal_error(&self) -> Option<&StorageError> {
        self.fatal_error.get()
    }

    /// True if RocksDB rejected a write because the disk was full, and has accepted none since.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Probes whether RocksDB accepts writes again after the disk was full, because it does not report when it resumes.
    /// It usually resumes a few seconds after space is freed; otherwise it must be reopened after `timeout`. The
    /// earliest deadline of consecutive probes applies, and a probe without a timeout cancels it.
    pub(crate) fn probe_write(&self, timeout: Option<Duration>) -> Result<(), StorageError> {
        let mut probe = WriteBatch::default();
        probe.delete_cf(&self.family(META)?, keys::WRITE_PROBE);
        let result = self.write(probe);
        let now = Instant::now();
        let mut deadline = self.resume_deadline.lock();
        let previous = *deadline;
        let latest = timeout.filter(|_| result.is_err()).map(|timeout| now + timeout);
        *deadline = latest.map(|latest| previous.unwrap_or(latest).min(latest));
        match &result {
            Ok(()) => self.full.store(false, Ordering::Relaxed),
            Err(error) if deadline.is_some_and(|deadline| now >= deadline) => {
                self.fatal_error.get_or_init(|| error.clone());
            }
            Err(_) => {}
        }
        result
    }

    /// Lets the deadline of [`Self::probe_write`] pass. Returns false if there is none.
    #[cfg(test)]
    pub(crate) fn expire_resume_deadline(&self) -> bool {
        let mut deadline = self.resume_deadline.lock();
        *deadline = deadline.and(Some(Instant::now()));
        deadline.is_some()
    }

    /// Disables compactions of a partition, because RocksDB stops if a compaction reads a corrupt file.
    pub(crate) fn stop_compactions(&self, day: Date) {
        self.stopped_days.lock().insert(day);
        self.set_compactions(&Partition::new(day).index, false);
    }

    /// Re-enables compactions of a partition.
    pub(crate) fn resume_compactions(&self, day: Date) {
        self.stopped_days.lock().remove(&day);
        self.set_compactions(&Partition::new(day).index, true);
    }

    pub(crate) fn are_compactions_stopped(&self, day: Date) -> bool {
        self.stopped_days.lock().contains(&day)
    }

    /// Enables or disables automatic compactions of a column family.
    pub(crate) fn set_compactions(&self, name: &str, are_on: bool) {
        let disabled = if are_on { "false" } else { "true" };
        self.set_family_options(name, &[("disable_auto_compactions", disabled)]);
    }

    /// Changes options of a column family, if it exists, until the next start.
    pub(super) fn set_family_options(&self, name: &str, options: &[(&str, &str)]) {
        let Some(family) = self.db.cf_handle(name) else { return };
        if let Err(error) = self.db.set_options_cf(&family, options) {
            tracing::error!(%error, name, ?options, "cannot enable or disable compactions");
        }
    }

    /// Writes a batch that bypasses RocksDB's log. It is lost if the process exits before its families are flushed.
    pub(crate) fn write_unlogged(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.write_with_options(batch, &options)
    }

    /// Writes a batch and syncs it. Used for rare records, such as those that creating and dropping column families
    /// depends on.
    pub(crate) fn write_synced(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.write(batch)?;
        self.sync()
    }

    /// Syncs everything written so far. A failure lasts until the store is reopened: the kernel may have dropped the
    /// pages that it could not write, and a later sync would succeed without them.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        let mut sync_error = self.sync_error.lock();
        if let Some(error) = &*sync_error {
            return Err(error.clone());
        }
        self.sync_log().inspect_err(|error| {
            *sync_error = Some(error.clone());
            self.fatal_error.get_or_init(|| error.clone());
        })
    }

    fn sync_log(&self) -> Result<(), StorageError> {
        // RocksDB recovers from a log write that failed on a full disk. But if it is then asked to sync that log, it
        // must be reopened.
        if self.is_full() {
            return wal_open::sync_logs(&self.directory.data).map_err(|e| StorageError::DiskFull(e.to_string()));
        }
        self.check_write(self.db.flush_wal(true))
    }

    /// Returns the names of all column families of partitions.
    pub(crate) fn partition_families(&self) -> Vec<String> {
        self.partitions.read().iter().cloned().collect()
    }

    /// Flushes the memtables of these column families, skipping those that no longer exist.
    pub(crate) fn flush(&self, names: &[&str]) -> Result<(), StorageError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        loop {
            let families = names.iter().filter_map(|name| self.db.cf_handle(name));
            let families = families.collect::<Vec<_>>();
            let flushed = self.db.flush_cfs_opt(&families.iter().collect::<Vec<_>>(), &options);
            // If a partition was dropped in the meantime, RocksDB flushed nothing. The retry no longer finds that
            // partition.
            if !matches!(&flushed, Err(error) if error.kind() == ErrorKind::ColumnFamilyDropped) {
                return self.check_write(flushed);
            }
        }
    }

    /// Flushes all memtables and reclaims the space of flushed WAL records.
    pub(crate) fn flush_all(&self) -> Result<(), StorageError> {
        let partitions = self.partition_families();
        let names = FIXED
            .into_iter()
            .chain(partitions.iter().map(String::as_str))
            .collect::<Vec<_>>();
        self.flush(&names)?;
        self.reclaim(WAL)
    }

    /// Reclaims the space of deleted entries in a column family.
    pub(crate) fn reclaim(&self, name: &str) -> Result<(), StorageError> {
        let family = self.family(name)?;
        self.db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }

    /// Flushes the WAL family if its memtable is large and its undeleted records, `live_bytes` in total, are few.
    /// Deleted records are not written to the file.
    pub(crate) fn trim_wal(&self, live_bytes: u64) -> Result<(), StorageError> {
        let wal = self.family(WAL)?;
        let size = self
            .db
            .property_int_value_cf(&wal, rocksdb::properties::CUR_SIZE_ACTIVE_MEM_TABLE)?
            .unwrap_or_default();
        let (soft_limit, hard_limit) = WAL_MEMTABLE_FLUSH_THRESHOLDS;
        if size > hard_limit || (size > soft_limit && live_bytes < size / 4) {
            let mut options = FlushOptions::default();
            options.set_wait(false);
            self.check_write(self.db.flush_cf_opt(&wal, &options))?;
        }
        Ok(())
    }

    /// Returns the size of a column family's files.
    pub(crate) fn family_size(&self, name: &str) -> u64 {
        self.family_property(name, rocksdb::properties::LIVE_SST_FILES_SIZE)
    }

    /// Returns a numeric property of a column family, or 0 if the family does not exist.
    pub(super) fn family_property(&self, name: &str, property: &PropName) -> u64 {
        let value = |family| self.db.property_int_value_cf(&family, property).ok()?;
        self.db.cf_handle(name).and_then(value).unwrap_or_default()
    }

    /// Returns RocksDB's background error and write stall statistics.
    pub(crate) fn health(&self) -> RocksHealth {
        let property = |name| self.db.property_int_value(name).ok().flatten().unwrap_or_default();
        RocksHealth {
            background_errors: property(rocksdb::properties::BACKGROUND_ERRORS),
            writes_stopped: property(rocksdb::properties::IS_WRITE_STOPPED) > 0,
            delayed_write_rate: property(rocksdb::properties::ACTUAL_DELAYED_WRITE_RATE),
        }
    }

    /// Returns the total size of all memtables.
    pub(crate) fn memtable_size(&self) -> u64 {
        let partitions = self.partition_families();
        FIXED
            .into_iter()
            .chain(partitions.iter().map(String::as_str))
            .map(|name| self.family_memtable_size(name))
            .sum()
    }

    /// Returns the size of a column family's memtables.
    pub(crate) fn family_memtable_size(&self, name: &str) -> u64 {
        self.family_property(name, rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES)
    }

    /// Stops compactions; to be called before the last handle is dropped.
    pub(crate) fn stop_background_work(&self) {
        self.db.cancel_all_background_work(true);
    }

    /// Writes a record to the metadata family as JSON, and syncs it.
    pub(crate) fn write_json_synced(&self, key: &[u8], value: &impl Serialize) -> Result<(), StorageError> {
        let bytes = serde_json::to_vec(value).map_err(|e| StorageError::encode("a metadata record", e))?;
        self.put(META, key, bytes)?;
        self.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_sync_succeeds_after_one_has_failed() {
        let folder = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(folder.path()).unwrap();
        let (rocks, _) = RocksStore::open(directory, MIB, WRITE_BUFFER_BYTES, |_| false, None).unwrap();
        // On a full disk, the log is synced by its path.
        rocks.full.store(true, Ordering::Relaxed);
        rocks.sync().unwrap();
        let moved = folder.path().join("moved");
        std::fs::rename(&rocks.directory.data, &moved).unwrap();
        assert!(rocks.sync().is_err());
        std::fs::rename(&moved, &rocks.directory.data).unwrap();
        assert!(rocks.sync().is_err() && rocks.fatal_error().is_some());
    }
}
