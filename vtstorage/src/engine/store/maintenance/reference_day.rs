//! Maintains the reference date for retention. A standalone store follows its clock from day to day, persists the date
//! next to the data, and does not trust a clock jump immediately ([`common::today`]). A cluster node gets the date from
//! the cluster.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::date::Date;
use common::today::ClockEvidence;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Minimum time between two warnings about the clock.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(3_600);
const SECONDS_PER_DAY: f64 = 86_400.0;

impl StoreInner {
    /// Loads the persisted date. A store from the first release has none, so it is derived from the newest spans.
    pub(crate) fn load_reference_day(&self) -> Result<(), StorageError> {
        let persisted = u32::try_from(self.rocks.meta_number(keys::TODAY)?).unwrap_or_default();
        let clock = self.context.now().day();
        let newest = self.heads.view().newest_day();
        let today = match (persisted, newest) {
            (0, 0) => clock,
            (0, newest) => newest.min(clock),
            (persisted, _) => persisted,
        };
        self.reference_day.is_stored.store(persisted > 0, Ordering::Relaxed);
        self.reference_day.set(Some(today));
        if (persisted, newest) != (0, 0) {
            return Ok(());
        }
        // Persist the date of a new store now. If the process is killed soon, old spans that it accepted must not
        // determine the date at the next start.
        self.persist_reference_day(today)
    }

    /// Sets and persists the date. On a full disk it is persisted later; the store still opens, and partitions still
    /// age.
    fn persist_reference_day(&self, day: u32) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(
            &self.rocks.family(families::META)?,
            keys::TODAY,
            keys::sequence(day.into()),
        );
        let stored = self.rocks.write(batch);
        self.reference_day.is_stored.store(stored.is_ok(), Ordering::Relaxed);
        match stored {
            Ok(()) | Err(StorageError::DiskFull(_)) => {
                self.reference_day.set(Some(day));
                Ok(())
            }
            stored => stored,
        }
    }

    /// Advances the date if a new day has begun, and checks this machine's clock against it.
    pub(crate) fn follow_clock(&self) -> Result<(), StorageError> {
        let Some(today) = self.reference_day.today() else {
            return Ok(());
        };
        let day = self.context.now().day();
        let uptime = (self.context.environment.uptime)();
        if !self.retention_floor.is_cluster_managed() {
            let clock = ClockEvidence {
                day,
                is_confirmed: self.heads.view().has_spans_on(day),
                is_harmless: self.heads.partitions().is_empty() && self.heads.head_stats().rows == 0,
            };
            let next = self.reference_day.watch.lock().advance(today, clock, uptime);
            if next.is_some() || !self.reference_day.is_stored.load(Ordering::Relaxed) {
                return self.persist_reference_day(next.unwrap_or(today));
            }
        }
        metrics::gauge!("vt_clock_ahead_seconds").set((f64::from(day) - f64::from(today)) * SECONDS_PER_DAY);
        let mut last_warning = self.reference_day.last_warning.lock();
        if day.abs_diff(today) <= 1 {
            *last_warning = None;
        } else if last_warning.is_none_or(|warned_at| uptime.saturating_sub(warned_at) >= CLOCK_WARNING_INTERVAL) {
            *last_warning = Some(uptime);
            tracing::warn!(
                clock = %Date(day),
                today = %Date(today),
                "this machine's clock differs by days from the reference date for retention: one of them is wrong. \
                 Only the reference date decides which spans are deleted. See VtClockJumped in docs/runbooks.md"
            );
        }
        Ok(())
    }
}
