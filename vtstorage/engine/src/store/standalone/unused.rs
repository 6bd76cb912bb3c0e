//! Recognizes a store that was started but never used, so that a restore can replace it without any loss.

use super::migration::SEPARATE_RECORDS;
use super::record::LifecycleRecord;
use crate::store::disk::directory::{self, DataDirectory, file_error};
use crate::store::disk::partition::Partition;
use crate::store::disk::read_only::ReadOnlyRocks;
use crate::store::disk::{families, keys};
use rocksdb::{DB, Options};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use vtstorage_disk::error::StorageError;

/// A closed store that has never accepted a span, and has no tenant settings, erasure requests, retention rules or cold
/// partitions. No process can open it while this value exists.
#[derive(Debug)]
pub struct UnusedStore {
    data: PathBuf,
    _lock: File,
}

impl UnusedStore {
    /// Returns the store whose `--storageDataPath` is `path`, if it is unused. Blocks, and does not modify the store.
    ///
    /// # Errors
    /// Fails if the store is open or unreadable.
    pub fn find(path: &Path) -> Result<Option<Self>, StorageError> {
        let lock = directory::lock(&path.join("lock"))?;
        let data = path.join("data");
        Ok(is_unused(&data)?.then_some(Self { data, _lock: lock }))
    }

    /// Atomically moves the store's files to the directory `target`, which must not exist.
    ///
    /// # Errors
    /// On a disk error.
    pub fn move_to(self, target: &Path) -> Result<(), StorageError> {
        fs::rename(&self.data, target).map_err(|error| file_error(target, &error))
    }
}

fn is_unused(data: &Path) -> Result<bool, StorageError> {
    let mut files = fs::read_dir(data).map_err(|error| file_error(data, &error))?;
    if files.next().is_none() {
        return Ok(true);
    }
    let names = DB::list_cf(&Options::default(), data)?;
    let has_partitions = names.iter().any(|name| Partition::day_of_family(name).is_some());
    if has_partitions || data.join(DataDirectory::CORRUPTION_FILE).exists() {
        return Ok(false);
    }
    let rocks = ReadOnlyRocks::open(data)?;
    for name in &names {
        if name != families::META && rocks.has_entries(name)? {
            return Ok(false);
        }
    }
    Ok(rocks.flushed_sequence()? == 0 && !has_lifecycle_state(&rocks.db)?)
}

fn has_lifecycle_state(db: &DB) -> Result<bool, StorageError> {
    let Some(bytes) = db.get(keys::LIFECYCLE)? else {
        // The records of earlier releases are not interpreted here.
        return Ok(SEPARATE_RECORDS.iter().any(|key| !matches!(db.get(key), Ok(None))));
    };
    let record = LifecycleRecord::parse(&bytes)?;
    Ok(!record.tenants.is_empty()
        || !record.erasures.is_empty()
        || record.downsampling.rules.is_some()
        || !record.tiering.days.is_empty()
        || !record.tiering.predecessors.is_empty())
}
