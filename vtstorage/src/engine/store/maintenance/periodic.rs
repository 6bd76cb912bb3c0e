//! Periodic maintenance: free space and read-only mode, retention, expiry of request ids, deletion of data that no
//! query references, and gauges. This file contains the schedule and the disk check.

use crate::engine::error::StorageError;
use crate::engine::store::disk::rocks::RESUME_FREE_BYTES;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::disk_floor::is_read_only;
use crate::engine::store::setup::disk_space::DiskSpace;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Time between disk checks while the free space is close to the minimum.
const LOW_SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The margin that counts as close. A disk cannot write more than this within a [`ROUND_INTERVAL`].
const LOW_SPACE_MARGIN_BYTES: u64 = 1 << 30;
/// Time between two applications of retention.
const RETENTION_INTERVAL: Duration = Duration::from_secs(30);
/// Spans take at most their memory in heads, divided by this, once they are in blocks.
const MIN_COMPRESSION_RATIO: u64 = 2;

/// Tracks when maintenance rounds are due. They are less frequent than disk checks.
#[derive(Debug)]
struct MaintenanceSchedule {
    last_round: Instant,
    last_retention: Instant,
}

impl MaintenanceSchedule {
    fn new(now: Instant) -> Self {
        Self {
            last_round: now,
            last_retention: now,
        }
    }

    /// Returns whether the round that starts now applies retention, which may be urgent, or `None` if only a disk check
    /// is due. Retention that becomes due during such a check waits for the next round, and must not count as done.
    fn start_round(&mut self, now: Instant, is_urgent: bool) -> Option<bool> {
        if now.duration_since(self.last_round) < ROUND_INTERVAL {
            return None;
        }
        self.last_round = now;
        let apply_retention = is_urgent || now.duration_since(self.last_retention) >= RETENTION_INTERVAL;
        if apply_retention {
            self.last_retention = now;
        }
        Some(apply_retention)
    }
}

impl StoreInner {
    /// Main loop of the maintenance thread.
    pub(crate) fn run_maintenance(&self) {
        let mut schedule = MaintenanceSchedule::new(Instant::now());
        while self.maintenance_signal.wait(self.disk_check_interval()) {
            let outcome = match schedule.start_round(Instant::now(), self.is_retention_urgent()) {
                Some(apply_retention) => self.maintain(apply_retention),
                None => self.check_disk().map(|_| ()),
            };
            if let Err(e) = outcome {
                tracing::error!(error = %e, "periodic maintenance (retention, free disk space) failed; retrying");
                if matches!(e, StorageError::Failpoint(_)) {
                    return;
                }
            }
        }
    }

    fn disk_check_interval(&self) -> Duration {
        let free = self.disk.lock().free;
        match free.saturating_sub(self.disk_floor()) {
            ..LOW_SPACE_MARGIN_BYTES => LOW_SPACE_CHECK_INTERVAL,
            LOW_SPACE_MARGIN_BYTES.. => ROUND_INTERVAL,
        }
    }

    /// Returns the free bytes below which writes are rejected: the configured minimum, plus space for in-memory data
    /// that has yet to be written.
    pub(super) fn disk_floor(&self) -> u64 {
        let floor = self.config.storage_min_free_disk_space_bytes.bytes();
        let unwritten = self.rocks.memtable_size() + self.heads.memory_bytes() as u64 / MIN_COMPRESSION_RATIO;
        floor.saturating_add(unwritten)
    }

    /// Runs one maintenance round.
    pub(crate) fn maintain(&self, apply_retention: bool) -> Result<(), StorageError> {
        self.check_rocks();
        let space = self.check_disk()?;
        self.follow_clock()?;
        self.update_trash(|_| {})?;
        if !self.rocks.is_full() {
            self.expire_requests()?;
            self.drop_excess_events()?;
            if apply_retention {
                self.reclaim_events()?;
            }
        }
        // This runs on a full disk too, where nothing else may free space.
        if apply_retention {
            self.apply_retention(space)?;
        }
        match self.purge() {
            // The rest is deleted once there is free space.
            Err(StorageError::DiskFull(_)) => {}
            purged => purged?,
        }
        self.publish_metrics();
        Ok(())
    }

    /// Reports a fatal RocksDB error. RocksDB accepts writes again only after it is reopened, so the process exits and
    /// is restarted instead of appearing healthy.
    fn check_rocks(&self) {
        let Some(error) = self.rocks.fatal_error().filter(|_| self.failure.borrow().is_none()) else {
            return;
        };
        if error.is_corruption() {
            // A compaction hit a corrupt file. The next start disables compactions and searches for it.
            self.corruption.set_suspect(true);
        }
        tracing::error!(
            error = %error,
            "RocksDB accepts no more writes until it is reopened: this process must exit and be restarted"
        );
        self.failure.send_replace(Some(error.clone()));
    }

    /// Checks the free space, and enters or leaves read-only mode.
    pub(crate) fn check_disk(&self) -> Result<DiskSpace, StorageError> {
        let path = &self.rocks.directory().data;
        let mut space = (self.environment.disk)(path).map_err(|e| StorageError::Directory(e.to_string()))?;
        let was_full = self.rocks.is_full();
        if was_full
            && space.free >= RESUME_FREE_BYTES
            && !self.rocks.directory().reserve.can_allocate(RESUME_FREE_BYTES)
        {
            // A quota is exhausted: the reported free space is not available to this process.
            space.free = 0;
        }
        *self.disk.lock() = space;
        let floor = self.disk_floor();
        let was_read_only = self.read_only.load(Ordering::Relaxed);
        let is_rejecting = was_full && self.rocks.probe_write(space.free).is_err();
        let read_only = is_rejecting || is_read_only(space, floor, was_read_only);
        self.read_only.store(read_only, Ordering::Relaxed);
        self.rocks.directory().reserve.fill(space.free.saturating_sub(floor));
        match (was_read_only, read_only) {
            (false, true) => tracing::warn!(
                free_bytes = space.free,
                floor_bytes = floor,
                "the disk is nearly full: this node rejects writes"
            ),
            (true, false) => {
                tracing::info!(
                    free_bytes = space.free,
                    "the disk has free space again: this node accepts writes"
                );
            }
            _ => {}
        }
        if (was_read_only || was_full) && !read_only {
            // This includes the merges that failed for lack of space.
            self.merges.plan_all(&self.heads);
        }
        Ok(space)
    }

    /// Expires the request ids that are too old or exceed the limit.
    pub(crate) fn expire_requests(&self) -> Result<(), StorageError> {
        let Some(first_bucket) = self.dedup.expire((self.environment.now)()) else {
            return Ok(());
        };
        if self.first_request_bucket.swap(first_bucket, Ordering::Relaxed) < first_bucket {
            let mut batch = WriteBatch::default();
            batch.delete_range_cf(
                &self.rocks.family(families::SEEN)?,
                keys::sequence(0),
                keys::sequence(first_bucket),
            );
            self.rocks.write(batch)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_still_runs_when_disk_checks_are_frequent() {
        let start = Instant::now();
        let mut schedule = MaintenanceSchedule::new(start);
        // Simulates a late check, so that retention becomes due between two rounds.
        let checks = (1..=1_000).map(|check| start + LOW_SPACE_CHECK_INTERVAL * check + LOW_SPACE_CHECK_INTERVAL / 2);
        let rounds: Vec<bool> = checks.filter_map(|now| schedule.start_round(now, false)).collect();
        assert_eq!(rounds.len(), 100);
        assert_eq!(rounds.iter().filter(|apply_retention| **apply_retention).count(), 3);
        assert_eq!(
            schedule.start_round(start + LOW_SPACE_CHECK_INTERVAL * 1_011, true),
            Some(true)
        );
    }
}
