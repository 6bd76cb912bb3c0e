//! The store's reference date for retention: the day from which the age of spans is counted.

use common::today::DayTracker;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// The reference date, and the state of clock jump detection.
#[derive(Debug, Default)]
pub(crate) struct StoreReferenceDay {
    /// In days since 1970-01-01, UTC; 0 if unknown.
    today: AtomicU32,
    /// True if the date has been persisted.
    pub(crate) is_stored: AtomicBool,
    pub(crate) watch: Mutex<DayTracker>,
    /// Process uptime at the last warning about the clock.
    pub(crate) last_warning: Mutex<Option<Duration>>,
}

impl StoreReferenceDay {
    pub(crate) fn today(&self) -> Option<u32> {
        Some(self.today.load(Ordering::Acquire)).filter(|day| *day > 0)
    }

    /// Sets the date that the store has determined or received from its cluster; `None` if the cluster has not agreed
    /// on one yet.
    pub(crate) fn set(&self, today: Option<u32>) {
        self.today.store(today.unwrap_or_default(), Ordering::Release);
    }
}
