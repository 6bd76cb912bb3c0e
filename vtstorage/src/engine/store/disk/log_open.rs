//! Opens RocksDB whatever its log went through. One record that cannot be read must neither keep the store from opening
//! nor take those behind it along.

use super::keys;
use super::log_mark::Mark;
use crate::engine::error::StorageError;
use common::time::UnixNanos;
use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, ErrorKind, Options};
use std::fs::{DirEntry, File};
use std::io;
use std::path::Path;

/// What became of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogFound {
    /// All that is in it was read, but perhaps for a last record that was being written
    Whole,
    /// Records within it cannot be read, and were left out, or it has lost its end. Those until this time are all there; 0
    /// where it is not known
    Damaged { since: UnixNanos },
}

/// Opens the database in `path`. `witnessed` is the last mark that was in its log.
pub(crate) fn open(
    options: &Options,
    path: &Path,
    families: impl Fn() -> Vec<ColumnFamilyDescriptor>,
    witnessed: Option<u64>,
) -> Result<(DB, LogFound), StorageError> {
    let opened = |mode| {
        let mut options = options.clone();
        options.set_wal_recovery_mode(mode);
        DB::open_cf_descriptors(&options, path, families())
    };
    let reaches = |last: &Option<Mark>| last.map_or(0, |mark| mark.number) >= witnessed.unwrap_or_default();
    // RocksDB's default would do for nearly all logs. But where it meets a record that it cannot read, it drops all
    // behind it without a word, and deletes the log. This mode changes nothing then.
    match opened(DBRecoveryMode::AbsoluteConsistency) {
        Ok(db) => {
            // A log that ends between two records, or is empty, looks whole.
            let last = mark_in(&db)?;
            let since = last.map_or(UnixNanos(0), |mark| mark.at);
            let found = match reaches(&last) {
                true => LogFound::Whole,
                false => LogFound::Damaged { since },
            };
            return Ok((db, found));
        }
        Err(error) if error.kind() == ErrorKind::Corruption => {
            tracing::info!(%error, "the WAL was not closed cleanly: the previous process was killed, or its host stopped");
        }
        Err(error) => return Err(error.into()),
    }
    let last = last_mark(options, path);
    if last.as_ref().is_ok_and(reaches) {
        // What cannot be read was being written when the process or the host stopped.
        return Ok((opened(DBRecoveryMode::PointInTime)?, LogFound::Whole));
    }
    let since = match last {
        Ok(Some(mark)) => mark.at,
        // Asked before RocksDB deletes the logs that it has read.
        _ => oldest_log(path),
    };
    let db = opened(DBRecoveryMode::SkipAnyCorruptedRecord)?;
    Ok((db, LogFound::Damaged { since }))
}

/// The last mark before the first record that cannot be read. Changes nothing.
fn last_mark(options: &Options, path: &Path) -> Result<Option<Mark>, StorageError> {
    let mut options = options.clone();
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    mark_in(&DB::open_for_read_only(&options, path, false)?)
}

fn mark_in(db: &DB) -> Result<Option<Mark>, StorageError> {
    Ok(db.get(keys::LOG_MARK)?.as_deref().and_then(Mark::from_bytes))
}

/// The files of RocksDB's log.
fn logs(path: &Path) -> io::Result<impl Iterator<Item = DirEntry>> {
    let files = std::fs::read_dir(path)?.flatten();
    Ok(files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log")))
}

/// Syncs the files of the log without RocksDB, which hands each write to the system at once.
pub(super) fn sync_logs(path: &Path) -> io::Result<()> {
    for log in logs(path)? {
        match File::open(log.path()) {
            // What it held is in other files by now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => file?.sync_data()?,
        }
    }
    File::open(path)?.sync_all()
}

/// When the oldest log was begun: nothing in any of them is older.
fn oldest_log(path: &Path) -> UnixNanos {
    let logs = logs(path).into_iter().flatten();
    let begun = logs.map(|log| log.metadata().and_then(|log| log.created()).ok());
    let begun: Option<Vec<_>> = begun.collect();
    let oldest = begun.and_then(|begun| begun.into_iter().min());
    oldest.map_or(UnixNanos(0), UnixNanos::from)
}
