//! Exponential backoff. It only computes delays, and has no jitter, so that simulations are deterministic.

use std::time::Duration;

/// A delay between retries that doubles after each failure, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self {
            initial,
            max,
            failures: 0,
        }
    }

    /// Records a failure, and returns how long to wait after it.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay();
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Returns what [`Self::next_delay`] would, without recording a failure.
    pub fn delay(&self) -> Duration {
        self.delay_after(self.failures)
    }

    /// Returns the delay for a failure that follows this many others.
    pub fn delay_after(&self, failures: u32) -> Duration {
        self.initial.saturating_mul(2u32.saturating_pow(failures)).min(self.max)
    }

    /// Starts again from the initial delay.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

    #[test]
    fn delay_doubles_up_to_the_maximum_until_it_is_reset() {
        let mut backoff = BACKOFF;
        let delays = [(); 6].map(|()| backoff.next_delay().as_millis());
        assert_eq!(delays, [100, 200, 400, 800, 1_000, 1_000]);
        backoff.reset();
        assert_eq!(backoff.delay().as_millis(), 100);
        assert_eq!(backoff.next_delay().as_millis(), 100);
        assert_eq!(backoff.delay().as_millis(), 200);
    }

    #[test]
    fn many_failures_do_not_overflow() {
        for failures in [31, 32, 64, u32::MAX] {
            assert_eq!(BACKOFF.delay_after(failures), Duration::from_secs(1));
        }
        let huge = Backoff::new(Duration::MAX / 2, Duration::MAX);
        assert_eq!(huge.delay_after(2), Duration::MAX);
    }
}
