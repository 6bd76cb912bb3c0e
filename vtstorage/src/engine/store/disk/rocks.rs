//! RocksDB as the store uses it: column families, writes, the flush to files. It knows keys and values as bytes only.

use super::directory::Directory;
use super::families::{FIXED, META, MIB, WAL, WRITE_BUFFERS, block_cache, database_options, family_options};
use super::keys;
use super::log_open::{self, LogFound};
use super::partition::Partition;
use crate::engine::error::StorageError;
use crate::engine::store::setup::disk_space::DiskSpace;
use parking_lot::{Mutex, RwLock};
use rocksdb::{
    BoundColumnFamily, Cache, ColumnFamilyDescriptor, DB, ErrorKind, FlushOptions, WriteBatch, WriteOptions,
};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Memtable of the WAL family from which on [`Rocks::trim_wal`] may flush it, and at which it does.
const WAL_MEMTABLE: (u64, u64) = (8 * MIB as u64, 32 * MIB as u64);

/// How long RocksDB may refuse writes while so much is free. It asks for a write buffer's size itself.
const PATIENCE: Duration = Duration::from_secs(30);
pub(crate) const ROOM: u64 = 2 * WRITE_BUFFERS as u64;

/// What RocksDB says where it did what it was told to, but could not write down the options of its families then. It reads them
/// nowhere.
const OPTIONS_NOT_WRITTEN: &str = "Unable to persist options";

/// An open RocksDB.
pub(crate) struct Rocks {
    db: DB,
    cache: Cache,
    directory: Directory,
    /// Families of partitions
    partitions: RwLock<BTreeSet<String>>,
    /// Why it takes no writes any more until it is opened anew
    stopped: OnceLock<StorageError>,
    /// It takes no writes until there is room on the disk
    full: AtomicBool,
    /// Since when it refuses writes though there is room
    refusing: Mutex<Option<Instant>>,
}

/// How RocksDB itself is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition {
    /// Flushes and compactions that failed since it was opened
    pub(crate) background_errors: u64,
    /// It lets writers wait until flushes or compactions have caught up
    pub(crate) writes_stopped: bool,
    /// To so many bytes per second it slows writers down; 0: it does not
    pub(crate) delayed_write_rate: u64,
}

impl std::fmt::Debug for Rocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rocks")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Rocks {
    /// Opens or makes the database in `directory`, with all families that are in it. The files of days that `spares`
    /// holds for are not compacted; `None` are those of no day. `witnessed` is the last mark that was in its log.
    pub(crate) fn open(
        directory: Directory,
        cache_bytes: usize,
        spares: impl Fn(Option<u32>) -> bool,
        witnessed: Option<u64>,
    ) -> Result<(Self, LogFound), StorageError> {
        let cache = block_cache(cache_bytes);
        let free = DiskSpace::of(&directory.data).map_or(u64::MAX, |space| space.free);
        let options = database_options(free)?;
        let mut names: BTreeSet<String> = FIXED.map(String::from).into();
        if directory.data.join("CURRENT").exists() {
            names.extend(DB::list_cf(&options, &directory.data)?);
        }
        let family = |name: &String| {
            let mut options = family_options(name, &cache);
            options.set_disable_auto_compactions(spares(Partition::day_of_family(name)));
            ColumnFamilyDescriptor::new(name, options)
        };
        let families = || names.iter().map(family).collect();
        let (db, log) = log_open::open(&options, &directory.data, families, witnessed)?;
        names.retain(|name| Partition::day_of_family(name).is_some());
        let rocks = Self {
            db,
            cache,
            directory,
            partitions: RwLock::new(names),
            stopped: OnceLock::new(),
            full: AtomicBool::default(),
            refusing: Mutex::default(),
        };
        Ok((rocks, log))
    }

    pub(crate) fn db(&self) -> &DB {
        &self.db
    }

    pub(crate) fn directory(&self) -> &Directory {
        &self.directory
    }

    pub(crate) fn family(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>, StorageError> {
        self.db
            .cf_handle(name)
            .ok_or_else(|| StorageError::Rocks(format!("no column family {name}")))
    }

    pub(crate) fn has_family(&self, name: &str) -> bool {
        self.db.cf_handle(name).is_some()
    }

    /// Makes a family unless there is one.
    pub(crate) fn create_family(&self, name: &str) -> Result<(), StorageError> {
        if !self.has_family(name) {
            let created = self.written(self.db.create_cf(name, &family_options(name, &self.cache)));
            if let Err(why @ StorageError::Rocks(_)) = &created {
                // It may have been made on a full disk, though RocksDB said that it was not: that can be cleared up
                // only when it is opened anew.
                self.stopped.get_or_init(|| why.clone());
            }
            created?;
            if Partition::day_of_family(name).is_some() {
                self.partitions.write().insert(name.to_owned());
            }
        }
        Ok(())
    }

    /// Makes a family empty, also where its files cannot be read.
    pub(crate) fn renew_family(&self, name: &str) -> Result<(), StorageError> {
        self.drop_family(name)?;
        self.create_family(name)
    }

    /// Drops a family if there is one.
    pub(crate) fn drop_family(&self, name: &str) -> Result<(), StorageError> {
        if !self.has_family(name) {
            return Ok(());
        }
        match self.db.drop_cf(name) {
            // It is out of reach now, and may still be there: that can be cleared up only when RocksDB is opened anew.
            Err(error) if !error.to_string().contains(OPTIONS_NOT_WRITTEN) => {
                let why = StorageError::from(error);
                self.stopped.get_or_init(|| why.clone());
                Err(why)
            }
            // On a full disk it is dropped, too, and its space is free.
            _ => {
                self.partitions.write().remove(name);
                Ok(())
            }
        }
    }

    /// Writes a batch: after this a killed process does not lose it.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.set_memtable_insert_hint_per_batch(true);
        self.put(batch, &options)
    }

    fn put(&self, batch: WriteBatch, options: &WriteOptions) -> Result<(), StorageError> {
        self.written(self.db.write_opt(batch, options))
    }

    /// What a write came to. After an I/O error RocksDB refuses all further writes for ever, though nothing else seems
    /// wrong: files can be opened again, or a quota was raised. It goes on by itself only where there was no room.
    fn written<T>(&self, outcome: Result<T, rocksdb::Error>) -> Result<T, StorageError> {
        let error = match outcome {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        let is_final = matches!(error.kind(), ErrorKind::IOError | ErrorKind::Corruption);
        let why = StorageError::from(error);
        if matches!(why, StorageError::Full(_)) {
            self.full.store(true, Ordering::Relaxed);
        } else if is_final {
            self.stopped.get_or_init(|| why.clone());
        }
        Err(why)
    }

    /// Why it takes no writes any more, if it does not. Only opening it anew helps.
    pub(crate) fn stopped(&self) -> Option<&StorageError> {
        self.stopped.get()
    }

    /// Whether it refused a write because the disk was full, and has taken none since.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Tries whether it takes writes again after the disk was full, as RocksDB does not tell when it goes on. By itself
    /// it mostly does so some seconds after there is room; where it does not, it has to be opened anew.
    pub(crate) fn try_again(&self, free: u64) -> Result<(), StorageError> {
        let mut probe = WriteBatch::default();
        probe.delete_cf(&self.family(META)?, keys::NOTHING);
        let tried = self.write(probe);
        let mut refusing = self.refusing.lock();
        match &tried {
            Ok(()) => self.full.store(false, Ordering::Relaxed),
            Err(why) if free >= ROOM && refusing.get_or_insert_with(Instant::now).elapsed() >= PATIENCE => {
                self.stopped.get_or_init(|| why.clone());
            }
            Err(_) => {}
        }
        if tried.is_ok() || free < ROOM {
            *refusing = None;
        }
        tried
    }

    /// Leaves the files of a day as they are from now on: RocksDB stops where it cannot read what it compacts.
    pub(crate) fn stop_compactions(&self, day: u32) {
        self.set_day_compactions(day, false);
    }

    /// Has RocksDB compact the files of a day again, which were left as they are.
    pub(crate) fn resume_compactions(&self, day: u32) {
        self.set_day_compactions(day, true);
    }

    fn set_day_compactions(&self, day: u32, are_on: bool) {
        let partition = Partition::new(day);
        self.set_compactions(&partition.chunks, are_on);
        self.set_compactions(&partition.index, are_on);
    }

    /// Whether the files of a family are compacted from now on.
    pub(crate) fn set_compactions(&self, name: &str, are_on: bool) {
        let Some(family) = self.db.cf_handle(name) else { return };
        let are_off = if are_on { "false" } else { "true" };
        if let Err(error) = self
            .db
            .set_options_cf(&family, &[("disable_auto_compactions", are_off)])
        {
            tracing::error!(%error, name, are_on, "cannot enable or disable compactions");
        }
    }

    /// Writes a batch that is lost when the process ends before its families are flushed.
    pub(crate) fn write_unlogged(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.put(batch, &options)
    }

    /// Writes a batch and syncs: for rare records that families being made and dropped depend on.
    pub(crate) fn write_synced(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        self.put(batch, &options)
    }

    /// Syncs everything written so far.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        // RocksDB gets over a write to its log that found no room. If it is then asked to sync that log, it has to be opened anew.
        if self.is_full() {
            return log_open::sync_logs(&self.directory.data).map_err(|e| StorageError::Full(e.to_string()));
        }
        self.written(self.db.flush_wal(true))
    }

    /// All families of partitions, by name.
    pub(crate) fn partition_families(&self) -> Vec<String> {
        self.partitions.read().iter().cloned().collect()
    }

    /// Writes the memtables of these families to files, of those that are left.
    pub(crate) fn flush(&self, names: &[&str]) -> Result<(), StorageError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        loop {
            let families = names.iter().filter_map(|name| self.db.cf_handle(name));
            let families = families.collect::<Vec<_>>();
            let flushed = self.db.flush_cfs_opt(&families.iter().collect::<Vec<_>>(), &options);
            // A day was dropped in the meantime, and RocksDB has flushed none. The day is not found any more.
            if !matches!(&flushed, Err(error) if error.kind() == ErrorKind::ColumnFamilyDropped) {
                return self.written(flushed);
            }
        }
    }

    /// Writes all memtables to files and gives up the space of log records that are flushed.
    pub(crate) fn flush_all(&self) -> Result<(), StorageError> {
        let partitions = self.partition_families();
        let names = FIXED
            .into_iter()
            .chain(partitions.iter().map(String::as_str))
            .collect::<Vec<_>>();
        self.flush(&names)?;
        self.reclaim(WAL)
    }

    /// Gives up the space of what is deleted in a family.
    pub(crate) fn reclaim(&self, name: &str) -> Result<(), StorageError> {
        let family = self.family(name)?;
        self.db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }

    /// Flushes the WAL family when its memtable is large and has few records, `live` bytes of them, that are not
    /// deleted: deleted ones are not written to the file.
    pub(crate) fn trim_wal(&self, live: u64) -> Result<(), StorageError> {
        let wal = self.family(WAL)?;
        let size = self
            .db
            .property_int_value_cf(&wal, rocksdb::properties::CUR_SIZE_ACTIVE_MEM_TABLE)?
            .unwrap_or_default();
        let (may, must) = WAL_MEMTABLE;
        if size > must || (size > may && live < size / 4) {
            let mut options = FlushOptions::default();
            options.set_wait(false);
            self.written(self.db.flush_cf_opt(&wal, &options))?;
        }
        Ok(())
    }

    /// Bytes of the files of a family.
    pub(crate) fn family_size(&self, name: &str) -> u64 {
        let family = self.db.cf_handle(name);
        let size = family.map(|family| {
            self.db
                .property_int_value_cf(&family, rocksdb::properties::LIVE_SST_FILES_SIZE)
        });
        size.and_then(|size| size.ok().flatten()).unwrap_or_default()
    }

    /// How RocksDB itself is.
    pub(crate) fn condition(&self) -> Condition {
        let number = |name| self.db.property_int_value(name).ok().flatten().unwrap_or_default();
        Condition {
            background_errors: number(rocksdb::properties::BACKGROUND_ERRORS),
            writes_stopped: number(rocksdb::properties::IS_WRITE_STOPPED) > 0,
            delayed_write_rate: number(rocksdb::properties::ACTUAL_DELAYED_WRITE_RATE),
        }
    }

    /// Bytes of all memtables.
    pub(crate) fn memtable_size(&self) -> u64 {
        let of = |name: &str| {
            let family = self.db.cf_handle(name)?;
            self.db
                .property_int_value_cf(&family, rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES)
                .ok()
                .flatten()
        };
        let partitions = self.partition_families();
        FIXED
            .into_iter()
            .chain(partitions.iter().map(String::as_str))
            .filter_map(of)
            .sum()
    }

    /// Stops compactions; to be called before the last handle is dropped.
    pub(crate) fn stop_background_work(&self) {
        self.db.cancel_all_background_work(true);
    }
}
