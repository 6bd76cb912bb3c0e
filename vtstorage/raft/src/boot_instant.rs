//! A monotonic clock that includes the time during which the machine was suspended. [`Instant`] stops during suspension
//! while the other nodes keep running. A lease measured with it would still look valid long after it expired, although
//! this node has missed writes in the meantime.

use std::time::Duration;
use tokio::time::Instant;

/// A point in time on a clock that keeps running while the machine is suspended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BootInstant {
    awake: Instant,
    /// Total time that the machine had been suspended at this point.
    suspended: Duration,
}

/// The two clocks are read one after the other, so smaller differences between them are measurement noise.
const CLOCK_READ_TOLERANCE: Duration = Duration::from_millis(50);

impl BootInstant {
    pub(crate) fn now() -> Self {
        Self {
            awake: Instant::now(),
            suspended: suspended(),
        }
    }

    /// Returns the time since `earlier`, including time spent suspended.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let suspended = self.suspended.saturating_sub(earlier.suspended);
        let suspended = if suspended < CLOCK_READ_TOLERANCE {
            Duration::ZERO
        } else {
            suspended
        };
        self.awake.saturating_duration_since(earlier.awake) + suspended
    }

    pub(crate) fn elapsed(self) -> Duration {
        Self::now().since(self)
    }

    #[cfg(test)]
    pub(crate) fn before(self, awake: Duration) -> Option<Self> {
        let awake = self.awake.checked_sub(awake)?;
        Some(Self { awake, ..self })
    }

    #[cfg(test)]
    pub(crate) fn after(self, awake: Duration, suspended: Duration) -> Self {
        Self {
            awake: self.awake + awake,
            suspended: self.suspended + suspended,
        }
    }
}

/// Returns the total time that the machine has been suspended since boot.
#[cfg(target_os = "linux")]
fn suspended() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    let [awake, since_boot] = [ClockId::Monotonic, ClockId::Boottime].map(|clock| {
        let time = clock_gettime(clock);
        Duration::new(
            u64::try_from(time.tv_sec).unwrap_or_default(),
            u32::try_from(time.tv_nsec).unwrap_or_default(),
        )
    });
    since_boot.saturating_sub(awake)
}

/// Other operating systems do not report the suspended time.
#[cfg(not(target_os = "linux"))]
fn suspended() -> Duration {
    Duration::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_includes_suspension() {
        let then = BootInstant::now();
        let second = Duration::from_secs(1);
        assert_eq!(then.after(second, Duration::ZERO).since(then), second);
        assert_eq!(then.after(second, CLOCK_READ_TOLERANCE / 2).since(then), second);
        assert_eq!(then.after(second, second * 5).since(then), second * 6);
        assert_eq!(then.since(then.after(second, second)), Duration::ZERO);
    }
}
