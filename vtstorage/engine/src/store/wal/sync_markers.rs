//! Sync markers: numbered records that are written to the WAL once per second while spans arrive. A separate file
//! records the last one that was synced. At the next start, comparing the two shows whether acknowledged writes are
//! missing from the WAL, and from what time at the earliest.
//!
//! A marker is an ordinary record. If it is in the WAL, so is everything that was written before it.

use crate::store::disk::directory::file_error;
use crate::store::disk::rocks::RocksStore;
use crate::store::disk::sync_marker::WalSyncMarker;
use crate::store::disk::wal_open::{WalIntegrity, sync_logs};
use crate::store::disk::{families, keys};
use crate::store::setup::config::WalSync;
use crate::store::setup::environment::StoreEnvironment;
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use vtstorage_disk::error::StorageError;
use vtstorage_disk::sync_marker_file::{SyncMarkerFile, SyncMarkerRecord};

/// Returns the time from which acknowledged writes may be missing from the WAL, or `None` if it is complete.
pub(crate) fn possible_loss_since(
    integrity: WalIntegrity,
    last: Option<WalSyncMarker>,
    record: Option<&SyncMarkerRecord>,
    boot: &str,
) -> Option<UnixNanos> {
    if let WalIntegrity::Corrupt { since } = integrity {
        return Some(since);
    }
    let record = record?;
    let last = last.unwrap_or(WalSyncMarker {
        number: 0,
        time: UnixNanos(0),
    });
    // If a process is killed, the operating system still has all its writes. If the host stops, unsynced writes are
    // lost.
    let has_host_stopped = record.boot != boot && !record.ended;
    (last.number < record.mark || (has_host_stopped && record.unsynced)).then_some(last.time)
}

/// Writes the sync markers of one process.
#[derive(Debug)]
pub(crate) struct SyncMarkerWriter {
    marker_file: SyncMarkerFile,
    record: Mutex<SyncMarkerRecord>,
    /// True if the previous process recorded no clean shutdown.
    pub(crate) follows_crash: bool,
}

impl SyncMarkerWriter {
    /// Continues numbering after both the markers in the WAL and the `previous` record, so that no number is reused. The
    /// first new marker is durable when this returns.
    pub(crate) fn start(
        rocks: &RocksStore,
        (marker_file, previous): (SyncMarkerFile, Option<&SyncMarkerRecord>),
        sync: WalSync,
        environment: &StoreEnvironment,
    ) -> Result<Self, StorageError> {
        // A killed process may have left writes unsynced. Their retries will be acknowledged as duplicates, and with
        // little free space RocksDB keeps their logs without syncing them.
        let data = &rocks.directory().data;
        sync_logs(data).map_err(|error| file_error(data, &error))?;
        let last = rocks.last_sync_marker()?.map(|last| last.number);
        let writer = Self {
            follows_crash: previous.is_some_and(|record| !record.ended),
            marker_file,
            record: Mutex::new(SyncMarkerRecord {
                mark: last.max(previous.map(|record| record.mark)).unwrap_or(0),
                boot: environment.boot_id.clone(),
                unsynced: sync != WalSync::Always,
                ended: false,
            }),
        };
        let first = writer.write_marker(rocks, (environment.now)())?;
        rocks.sync()?;
        writer.record_synced(first)?;
        // Otherwise the file on disk could still say that the last process shut down cleanly, and hide a loss from a
        // power failure now.
        writer.marker_file.sync().map_err(marker_file_error)?;
        Ok(writer)
    }

    /// Writes the next marker to the WAL and returns its number.
    pub(crate) fn write_marker(&self, rocks: &RocksStore, now: UnixNanos) -> Result<u64, StorageError> {
        let number = self.record.lock().mark + 1;
        let marker = WalSyncMarker { number, time: now };
        rocks.put(families::META, keys::SYNC_MARKER, marker.to_bytes())?;
        Ok(number)
    }

    /// Records that the WAL is durable up to this marker. The file need not be synced: an outdated file only requires
    /// an earlier marker.
    pub(crate) fn record_synced(&self, marker: u64) -> Result<(), StorageError> {
        self.update_file(|record| record.mark = marker)
    }

    /// Returns the last durable marker.
    pub(crate) fn last_synced(&self) -> u64 {
        self.record.lock().mark
    }

    /// Records a clean shutdown. When this returns, all writes are durable and followed by a marker; without one, a
    /// loss of the last writes could not be detected.
    pub(crate) fn shutdown(&self, rocks: &RocksStore, now: UnixNanos) -> Result<(), StorageError> {
        let last = self.write_marker(rocks, now);
        rocks.sync()?;
        self.update_file(|record| {
            // Writing the marker may fail on a full disk.
            record.mark = last.unwrap_or(record.mark);
            record.ended = true;
        })?;
        self.marker_file.sync().map_err(marker_file_error)
    }

    fn update_file(&self, change: impl FnOnce(&mut SyncMarkerRecord)) -> Result<(), StorageError> {
        let mut record = self.record.lock();
        change(&mut record);
        self.marker_file.write(&record).map_err(marker_file_error)
    }
}

fn marker_file_error(e: std::io::Error) -> StorageError {
    StorageError::Directory(format!("WAL sync marker: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker(number: u64) -> Option<WalSyncMarker> {
        let at = UnixNanos(number * 10);
        Some(WalSyncMarker { number, time: at })
    }

    #[test]
    fn wal_counts_as_complete_without_evidence_of_a_loss() {
        let record = |boot: &str, unsynced, ended| SyncMarkerRecord {
            mark: 5,
            boot: boot.into(),
            unsynced,
            ended,
        };
        let since = |last, record: &SyncMarkerRecord| {
            possible_loss_since(WalIntegrity::Intact, last, Some(record), "now").map(|time| time.0)
        };
        assert_eq!(
            since(marker(5), &record("now", true, false)),
            None,
            "the process was killed"
        );
        assert_eq!(
            since(marker(6), &record("before", true, true)),
            None,
            "the host was restarted cleanly"
        );
        assert_eq!(
            since(marker(5), &record("before", false, false)),
            None,
            "every write was synced before it was acknowledged"
        );
        assert_eq!(
            since(marker(6), &record("before", true, false)),
            Some(60),
            "the host stopped"
        );
        assert_eq!(
            since(marker(4), &record("now", true, false)),
            Some(40),
            "the WAL is truncated"
        );
        assert_eq!(
            since(marker(4), &record("now", false, true)),
            Some(40),
            "the WAL is truncated"
        );
        assert_eq!(
            possible_loss_since(WalIntegrity::Intact, None, None, "now"),
            None,
            "there is no sync marker"
        );
        let corrupt = WalIntegrity::Corrupt { since: UnixNanos(3) };
        assert_eq!(possible_loss_since(corrupt, marker(5), None, "now"), Some(UnixNanos(3)));
    }
}
