//! Limits the rate at which messages are sent.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Limits the total bytes per second of all callers.
#[derive(Debug)]
pub(crate) struct ByteRateLimiter {
    bytes_per_second: u64,
    /// The earliest time at which the next message may be sent, and the rate from which that follows.
    next_send_at: Mutex<Option<(Instant, f64)>>,
}

impl ByteRateLimiter {
    /// A rate of 0 means unlimited.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second,
            next_send_at: Mutex::default(),
        }
    }

    /// Waits until a message of `bytes` may be sent.
    pub(crate) async fn wait(&self, bytes: usize) {
        if self.bytes_per_second > 0 {
            self.wait_at_rate(bytes, self.bytes_per_second as f64).await;
        }
    }

    /// Like [`Self::wait`], but at the given rate, which must be above 0.
    pub(crate) async fn wait_at_rate(&self, bytes: usize, bytes_per_second: f64) {
        let send_at = self.reserve(Instant::now(), bytes, bytes_per_second);
        tokio::time::sleep_until(send_at).await;
    }

    fn reserve(&self, now: Instant, bytes: usize, bytes_per_second: f64) -> Instant {
        let send_duration = Duration::from_secs_f64(bytes as f64 / bytes_per_second);
        let mut next = self.next_send_at.lock();
        // A higher rate also applies to the bytes that are still being waited for.
        let send_at = next.map_or(now, |(next, rate)| {
            now + (next - now).mul_f64(f64::min(rate / bytes_per_second, 1.0))
        });
        *next = Some((send_at + send_duration, bytes_per_second));
        send_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_spaced_according_to_the_rate() {
        let limiter = ByteRateLimiter::new(0);
        let now = Instant::now();
        let seconds = |send_at: Instant| (send_at - now).as_secs();
        assert_eq!(seconds(limiter.reserve(now, 2_000, 1e3)), 0);
        assert_eq!(seconds(limiter.reserve(now, 3_000, 1e3)), 2);
        assert_eq!(seconds(limiter.reserve(now, 1, 1e3)), 5);
        let later = now + Duration::from_secs(60);
        assert_eq!(
            seconds(limiter.reserve(later, 1_000, 1e3)),
            60,
            "idle time does not allow a burst"
        );
        assert_eq!(seconds(limiter.reserve(later, 1, 1e3)), 61);
        limiter.reserve(later, 1_000, 1.0);
        assert_eq!(
            seconds(limiter.reserve(later, 1, 100.0)),
            70,
            "a higher rate applies at once"
        );
    }
}
