//! Getting what was deleted out of RocksDB's files. It stays there until they are compacted, and in RocksDB's own log until all
//! families are flushed.

use super::directory::io_failed;
use super::rocks::Rocks;
use super::{families, keys};
use crate::engine::error::StorageError;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;

impl Rocks {
    /// Notes that files of these days may hold what was erased.
    pub(crate) fn note_unscoured(&self, days: &[u32]) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.family(families::META)?, WriteBatch::default());
        days.iter()
            .for_each(|day| batch.put_cf(&meta, keys::unscoured(*day), []));
        self.write(batch)
    }

    pub(crate) fn note_scoured(&self, days: &[u32]) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.family(families::META)?, WriteBatch::default());
        days.iter()
            .for_each(|day| batch.delete_cf(&meta, keys::unscoured(*day)));
        self.write(batch)
    }

    /// The days that are noted.
    pub(crate) fn unscoured(&self) -> Result<Vec<u32>, StorageError> {
        let mut days = Vec::new();
        self.scan(families::META, &[keys::UNSCOURED], |key, _| {
            days.extend(keys::unscoured_day(key));
            Ok(())
        })?;
        Ok(days)
    }

    /// Notes whether files of a day may hold spans that their tenant no longer keeps.
    pub(crate) fn note_unreclaimed(&self, day: u32, may_hold: bool) -> Result<(), StorageError> {
        let (meta, mut batch) = (self.family(families::META)?, WriteBatch::default());
        match may_hold {
            true => batch.put_cf(&meta, keys::unreclaimed(day), []),
            false => batch.delete_cf(&meta, keys::unreclaimed(day)),
        }
        self.write(batch)
    }

    /// The days that are noted so.
    pub(crate) fn unreclaimed(&self) -> Result<Vec<u32>, StorageError> {
        let mut days = Vec::new();
        self.scan(families::META, &[keys::UNRECLAIMED], |key, _| {
            days.extend(keys::unreclaimed_day(key));
            Ok(())
        })?;
        Ok(days)
    }

    /// Compacts a family, if there is one, into one level: there nothing lies below a deletion.
    pub(crate) fn scour(&self, name: &str) -> Result<(), StorageError> {
        let Some(family) = self.db().cf_handle(name) else {
            return Ok(());
        };
        // The call itself does not say when it fails, for want of room above all.
        let failures = self.condition().background_errors;
        self.db().compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
        self.write_nothing()?;
        match self.condition().background_errors == failures {
            true => Ok(()),
            false => Err(StorageError::Rocks(format!(
                "the files of {name} could not be rewritten"
            ))),
        }
    }

    /// Writes all memtables to files, so that the log as it is now is needed no more.
    pub(crate) fn begin_another_log(&self) -> Result<(), StorageError> {
        // Where all memtables are empty, RocksDB goes on with the same one.
        self.write_nothing()?;
        self.flush_all()
    }

    /// Fails where RocksDB takes no writes.
    fn write_nothing(&self) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.delete_cf(&self.family(families::META)?, keys::NOTHING);
        self.write(batch)
    }

    /// The names of the files of RocksDB's log.
    pub(crate) fn log_files(&self) -> Result<BTreeSet<String>, StorageError> {
        self.files(".log")
    }

    /// The names of the tables that are no part of the database: not any more, or not yet.
    pub(crate) fn unused_tables(&self) -> Result<BTreeSet<String>, StorageError> {
        let mut tables = self.files(".sst")?;
        for live in self.db().live_files()? {
            tables.remove(live.name.trim_start_matches('/'));
        }
        Ok(tables)
    }

    fn files(&self, ending: &str) -> Result<BTreeSet<String>, StorageError> {
        let path = &self.directory().data;
        let entries = std::fs::read_dir(path).map_err(|e| io_failed(path, &e))?;
        let names = entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter(|name| name.ends_with(ending)).collect())
    }
}
