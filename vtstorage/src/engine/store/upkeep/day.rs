//! The day that age is counted from. A store that is alone follows its clock from day to day, remembers the day beside the
//! data, and believes no jump at once ([`common::today`]). The store of a cluster's node is told.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::date::Date;
use common::today::Clock;
use rocksdb::WriteBatch;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two warnings about the same clock.
const WARN_AGAIN: Duration = Duration::from_secs(3_600);
const SECONDS_OF_A_DAY: f64 = 86_400.0;

impl StoreInner {
    /// Goes on with the day that was remembered. A store of the first release has remembered none: then its newest spans tell.
    pub(crate) fn recall_day(&self) -> Result<(), StorageError> {
        let remembered = u32::try_from(self.rocks.meta_number(keys::TODAY)?).unwrap_or_default();
        let clock = (self.environment.now)().day();
        let newest = self.heads.view().newest_day();
        let today = match (remembered, newest) {
            (0, 0) => clock,
            (0, newest) => newest.min(clock),
            (remembered, _) => remembered,
        };
        self.day.is_stored.store(remembered > 0, Ordering::Relaxed);
        self.day.set(Some(today));
        if (remembered, newest) != (0, 0) {
            return Ok(());
        }
        // A new store: should its process be killed soon, old spans that it took must not tell the day at the next start.
        self.remember_day(today)
    }

    /// A full disk takes it later: until then the store opens all the same, and days grow old.
    fn remember_day(&self, day: u32) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(
            &self.rocks.family(families::META)?,
            keys::TODAY,
            keys::sequence(day.into()),
        );
        let stored = self.rocks.write(batch);
        self.day.is_stored.store(stored.is_ok(), Ordering::Relaxed);
        match stored {
            Ok(()) | Err(StorageError::Full(_)) => {
                self.day.set(Some(day));
                Ok(())
            }
            stored => stored,
        }
    }

    /// Sees whether another day has begun, and whether this machine's clock is right.
    pub(crate) fn follow_clock(&self) -> Result<(), StorageError> {
        let Some(today) = self.day.today() else { return Ok(()) };
        let day = (self.environment.now)().day();
        let uptime = (self.environment.uptime)();
        if !self.retention_floor.is_agreed() {
            let clock = Clock {
                day,
                is_confirmed: self.heads.view().has_spans_of(day),
                is_harmless: self.heads.partitions().is_empty() && self.heads.head_stats().rows == 0,
            };
            let next = self.day.watch.lock().follow(today, clock, uptime);
            if next.is_some() || !self.day.is_stored.load(Ordering::Relaxed) {
                return self.remember_day(next.unwrap_or(today));
            }
        }
        metrics::gauge!("vt_clock_ahead_seconds").set((f64::from(day) - f64::from(today)) * SECONDS_OF_A_DAY);
        let mut warned = self.day.warned.lock();
        if day.abs_diff(today) <= 1 {
            *warned = None;
        } else if warned.is_none_or(|at| uptime.saturating_sub(at) >= WARN_AGAIN) {
            *warned = Some(uptime);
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
