//! The times of evaluations, which are the same on every select node and in a preview.

use common_model::time::UnixNanos;
use std::time::Duration;

/// Time for the last spans of a range to arrive. SDKs export every five seconds by default.
const ARRIVAL_DELAY: Duration = Duration::from_secs(10);

/// Rounds `time` down to a multiple of `interval`.
pub(super) fn round_down(time: UnixNanos, interval: Duration) -> UnixNanos {
    let interval = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX).max(1);
    UnixNanos(time.0 - time.0 % interval)
}

/// Returns the exclusive end of the spans to evaluate at `now`.
pub(super) fn latest_boundary(now: UnixNanos, interval: Duration) -> UnixNanos {
    round_down(now.saturating_sub(ARRIVAL_DELAY), interval)
}

/// Returns the time until [`latest_boundary`] changes.
pub(super) fn until_next_boundary(now: UnixNanos, interval: Duration) -> Duration {
    let due = latest_boundary(now, interval).saturating_add(interval + ARRIVAL_DELAY);
    Duration::from_nanos(due.0.saturating_sub(now.0))
}
