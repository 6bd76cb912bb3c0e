//! Recognizes a store that was started but never used, so that a restore can replace it without any loss.

use super::migration::SEPARATE_RECORDS;
use super::record::LifecycleRecord;
use crate::store::disk::directory::{DataDirectory, exists, file_error, lock_directory};
use crate::store::disk::partition::Partition;
use crate::store::disk::read_only::ReadOnlyRocks;
use crate::store::disk::{families, keys};
use rocksdb::{DB, Options};
use std::fs::{self, File};
use std::path::Path;
use vtstorage_disk::error::StorageError;

/// A closed store that has never accepted a span, and has no tenant settings, erasure requests, retention rules or cold
/// partitions. No process can open it while this value exists.
#[derive(Debug)]
pub struct UnusedStore {
    lock: File,
}

impl UnusedStore {
    /// Returns the store whose `--storageDataPath` is `path`, if it is unused. Blocks, and does not modify the store.
    ///
    /// # Errors
    /// Fails if the store is open or unreadable.
    pub fn find(path: &Path) -> Result<Option<Self>, StorageError> {
        let lock = lock_directory(path)?;
        Ok(is_unused(&path.join("data"))?.then_some(Self { lock }))
    }

    /// Returns the lock of the directory. The store stays unused for as long as it is held.
    pub fn into_lock(self) -> File {
        self.lock
    }
}

fn is_unused(data: &Path) -> Result<bool, StorageError> {
    let mut files = fs::read_dir(data).map_err(|error| file_error(data, &error))?;
    if files.next().is_none() {
        return Ok(true);
    }
    let names = DB::list_cf(&Options::default(), data)?;
    let has_partitions = names.iter().any(|name| Partition::day_of_family(name).is_some());
    if has_partitions || exists(&data.join(DataDirectory::CORRUPTION_FILE))? {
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
        // The separate records are not interpreted here.
        return Ok(SEPARATE_RECORDS.iter().any(|key| !matches!(db.get(key), Ok(None))));
    };
    let record = LifecycleRecord::parse(&bytes)?;
    Ok(!record.tenants.is_empty()
        || !record.erasures.is_empty()
        || record.downsampling.rules.is_some()
        || !record.tiering.days.is_empty()
        || !record.tiering.predecessors.is_empty())
}
