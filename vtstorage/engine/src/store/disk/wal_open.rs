//! Opens RocksDB even if its log is corrupt. One unreadable record must neither prevent the store from opening nor
//! cause the loss of later records.

use super::directory::file_error;
use super::keys;
use super::sync_marker::WalSyncMarker;
use common_model::time::UnixNanos;
use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, Options};
use std::fs::{DirEntry, File};
use std::io;
use std::path::Path;
use vtstorage_disk::error::StorageError;

/// The state in which RocksDB's log was found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WalIntegrity {
    /// All records were read, except possibly a partially written last one.
    Intact,
    /// Unreadable records were skipped, or the log is truncated. All records up to `since` are present; 0 if that time
    /// is unknown.
    Corrupt { since: UnixNanos },
}

/// Opens the database in `path`. `synced_marker` is the last sync marker that is known to have been in its log.
pub(crate) fn open(
    options: &Options,
    path: &Path,
    families: impl Fn() -> Vec<ColumnFamilyDescriptor>,
    synced_marker: Option<u64>,
) -> Result<(DB, WalIntegrity), StorageError> {
    let open_with_mode = |mode| {
        let mut options = options.clone();
        options.set_wal_recovery_mode(mode);
        DB::open_cf_descriptors(&options, path, families()).map_err(StorageError::from)
    };
    let reaches_synced_marker =
        |last: &Option<WalSyncMarker>| last.map_or(0, |marker| marker.number) >= synced_marker.unwrap_or_default();
    // RocksDB's default mode would work for nearly all logs. But at an unreadable record it silently drops all later
    // ones and deletes the log. This mode changes nothing in that case.
    match open_with_mode(DBRecoveryMode::AbsoluteConsistency) {
        Ok(db) => {
            // A log that is truncated between two records, or is empty, looks intact.
            let last = read_marker(&db)?;
            let since = last.map_or(UnixNanos(0), |marker| marker.time);
            let found = if reaches_synced_marker(&last) {
                WalIntegrity::Intact
            } else {
                WalIntegrity::Corrupt { since }
            };
            return Ok((db, found));
        }
        Err(error) if error.is_corruption() => {
            tracing::info!(%error, "the WAL was not closed cleanly: the previous process was killed, or its host stopped");
        }
        Err(error) => return Err(error),
    }
    let last = last_readable_marker(options, path);
    if last.as_ref().is_ok_and(reaches_synced_marker) {
        // The unreadable record was being written when the process or the host stopped.
        return Ok((open_with_mode(DBRecoveryMode::PointInTime)?, WalIntegrity::Intact));
    }
    let since = match last {
        Ok(Some(marker)) => marker.time,
        Err(error) if !error.is_corruption() => return Err(error),
        // Must be determined before RocksDB deletes the logs that it has replayed.
        _ => oldest_log_time(path),
    };
    // This mode also skips the rest of a log after an I/O error, and then deletes it. The earlier attempts have not read
    // past the corrupt record. Reading the logs now detects such errors, and leaves them in the page cache.
    read_logs(path).map_err(|error| file_error(path, &error))?;
    let db = open_with_mode(DBRecoveryMode::SkipAnyCorruptedRecord)?;
    Ok((db, WalIntegrity::Corrupt { since }))
}

/// Returns the last sync marker before the first unreadable record. Does not modify the database.
fn last_readable_marker(options: &Options, path: &Path) -> Result<Option<WalSyncMarker>, StorageError> {
    let mut options = options.clone();
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    read_marker(&DB::open_for_read_only(&options, path, false)?)
}

fn read_marker(db: &DB) -> Result<Option<WalSyncMarker>, StorageError> {
    Ok(db
        .get(keys::SYNC_MARKER)?
        .as_deref()
        .and_then(WalSyncMarker::from_bytes))
}

/// Lists RocksDB's log files.
fn list_log_files(path: &Path) -> io::Result<impl Iterator<Item = DirEntry>> {
    let files = std::fs::read_dir(path)?.flatten();
    Ok(files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log")))
}

fn read_logs(path: &Path) -> io::Result<()> {
    for log in list_log_files(path)? {
        io::copy(&mut File::open(log.path())?, &mut io::sink())?;
    }
    Ok(())
}

/// Syncs the log files directly. This works without RocksDB, because it passes each write to the operating system
/// immediately.
pub(crate) fn sync_logs(path: &Path) -> io::Result<()> {
    for log in list_log_files(path)? {
        match File::open(log.path()) {
            // The file was deleted, so its contents are in other files by now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => file?.sync_data()?,
        }
    }
    File::open(path)?.sync_all()
}

/// Returns the creation time of the oldest log file. No record in any log is older.
fn oldest_log_time(path: &Path) -> UnixNanos {
    let logs = list_log_files(path).into_iter().flatten();
    let creation_times = logs.map(|log| log.metadata().and_then(|log| log.created()).ok());
    let creation_times: Option<Vec<_>> = creation_times.collect();
    let oldest = creation_times.and_then(|creation_times| creation_times.into_iter().min());
    oldest.map_or(UnixNanos(0), UnixNanos::from)
}
