//! Periodic maintenance: free space and read-only mode, retention, expiry of request ids, deletion of data that no
//! query references, and gauges.

use crate::store::inner::StoreInner;
use crate::store::policy::cache_budget::CacheBudget;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Time between disk checks while the free space is close to the minimum.
const LOW_SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Tracks when maintenance rounds are due. They are less frequent than disk checks.
#[derive(Debug)]
struct MaintenanceSchedule {
    retention_interval: Duration,
    last_round: Instant,
    last_retention: Instant,
}

impl MaintenanceSchedule {
    fn new(now: Instant, retention_interval: Duration) -> Self {
        Self {
            retention_interval,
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
        let apply_retention = is_urgent || now.duration_since(self.last_retention) >= self.retention_interval;
        if apply_retention {
            self.last_retention = now;
        }
        Some(apply_retention)
    }
}

impl StoreInner {
    /// Main loop of the maintenance thread.
    pub(crate) fn run_maintenance(&self) {
        let retention_interval = self.context.config.debug_retention_interval.as_duration();
        let mut schedule = MaintenanceSchedule::new(Instant::now(), retention_interval);
        while self.maintenance_signal.wait(self.disk_check_interval()) {
            let outcome = match schedule.start_round(Instant::now(), self.is_retention_urgent()) {
                Some(apply_retention) => self.maintain(apply_retention),
                None => self.disk.check_space().map(|_| ()),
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
        if self.disk.is_near_floor() {
            LOW_SPACE_CHECK_INTERVAL
        } else {
            ROUND_INTERVAL
        }
    }

    /// Runs one maintenance round.
    pub(crate) fn maintain(&self, apply_retention: bool) -> Result<(), StorageError> {
        self.disk.check_rocks();
        let space = self.disk.check_space()?;
        if !self.retention_floor.is_cluster_managed() {
            self.advance_standalone_state()?;
        }
        self.check_clock();
        self.disk.set_thresholds(self.deletion_thresholds());
        if !self.rocks.is_full() {
            self.writer.expire_requests()?;
            self.writer.events().expire_events(&self.retained_days.stored_from())?;
            if apply_retention {
                self.writer.events().reclaim_events()?;
            }
        }
        // This runs on a full disk too, where nothing else may free space.
        if apply_retention {
            self.apply_retention(space)?;
            if !self.rocks.is_full() {
                self.expiry.forget_expired_variants()?;
            }
        }
        match self.blocks.purge() {
            // The rest is deleted once there is free space.
            Err(StorageError::DiskFull(_)) => {}
            purged => purged?,
        }
        let cache_sizes = CacheBudget::beside_metadata(&self.context.config, self.metadata_bytes());
        self.blocks.chunks().resize_caches(cache_sizes);
        self.publish_metrics();
        // Not in every round, because it lists all files.
        if apply_retention {
            metrics::gauge!("vt_disk_full_forecast_seconds").set(self.time_until_full()?.as_secs_f64());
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
        let mut schedule = MaintenanceSchedule::new(start, Duration::from_secs(30));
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
