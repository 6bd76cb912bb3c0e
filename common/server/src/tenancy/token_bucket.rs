//! A token bucket for rate limiting. It can go into debt, in which case the next caller waits until the debt is paid
//! off.

use std::time::{Duration, Instant};

/// Capacity of a bucket, in seconds of its rate.
const BURST_SECONDS: f64 = 1.0;

/// The remaining budget of a rate limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenBucket {
    tokens: f64,
    refilled_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            tokens: f64::INFINITY,
            refilled_at: now,
        }
    }

    fn refill(&mut self, rate: u64, now: Instant) {
        let rate = rate as f64;
        let elapsed = now.saturating_duration_since(self.refilled_at).as_secs_f64();
        self.tokens = (self.tokens + elapsed * rate).min(rate * BURST_SECONDS);
        self.refilled_at = now;
    }

    /// Returns the time until tokens are available; zero if there are some now. `rate` is per second and must not be 0.
    pub(super) fn wait_time(&mut self, rate: u64, now: Instant) -> Duration {
        self.refill(rate, now);
        if self.tokens > 0.0 {
            Duration::ZERO
        } else {
            // Add a millisecond, so that the balance is positive by then.
            Duration::from_secs_f64((-self.tokens / rate as f64).min(3_600.0)) + Duration::from_millis(1)
        }
    }

    pub(super) fn consume(&mut self, amount: u64, rate: u64, now: Instant) {
        self.refill(rate, now);
        self.tokens -= amount as f64;
    }

    /// True if the bucket is at its capacity.
    pub(super) fn is_full(&mut self, rate: u64, now: Instant) -> bool {
        self.refill(rate, now);
        self.tokens >= rate as f64 * BURST_SECONDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdraft_must_be_waited_off() {
        let start = Instant::now();
        let at = |seconds: f64| start + Duration::from_secs_f64(seconds);
        let mut bucket = TokenBucket::new(start);
        assert_eq!(bucket.wait_time(10, start), Duration::ZERO);
        bucket.consume(40, 10, start);
        let wait = bucket.wait_time(10, start).as_secs_f64();
        assert!((wait - 3.0).abs() < 0.01, "{wait}");
        assert!(bucket.wait_time(10, at(2.9)) > Duration::ZERO);
        assert_eq!(bucket.wait_time(10, at(3.1)), Duration::ZERO);
        assert!(!bucket.is_full(10, at(3.1)) && bucket.is_full(10, at(4.1)));
    }

    #[test]
    fn burst_is_limited_to_one_second() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(start);
        let later = start + Duration::from_secs(100);
        bucket.consume(10, 10, later);
        assert!(bucket.wait_time(10, later) > Duration::ZERO);
    }
}
