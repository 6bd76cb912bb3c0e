//! Warns when this machine's clock disagrees with the reference date for retention ([`common_model::today`]).

use crate::store::inner::StoreInner;
use std::time::Duration;

/// Minimum time between two warnings about the clock.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(3_600);
const SECONDS_PER_DAY: f64 = 86_400.0;

impl StoreInner {
    pub(super) fn check_clock(&self) {
        let Some(today) = self.retention_floor.today() else {
            return;
        };
        let day = self.context.now().day();
        let uptime = (self.context.environment.uptime)();
        metrics::gauge!("vt_clock_ahead_seconds").set((f64::from(day.0) - f64::from(today.0)) * SECONDS_PER_DAY);
        let mut last_warning = self.retention_floor.last_clock_warning.lock();
        if day.abs_diff(today) <= 1 {
            *last_warning = None;
        } else if last_warning.is_none_or(|warned_at| uptime.saturating_sub(warned_at) >= CLOCK_WARNING_INTERVAL) {
            *last_warning = Some(uptime);
            tracing::warn!(
                clock = %day,
                %today,
                "this machine's clock differs by days from the reference date for retention: one of them is wrong. \
                 Only the reference date decides which spans are deleted. See VtClockJumped in docs/runbooks.md"
            );
        }
    }
}
