//! Throttles work on cold partitions to leave the CPUs to queries of recent data. A lower thread priority is not
//! enough: such a thread still gets time slices, and shares CPU caches and memory with the others. So it also sleeps
//! for as long as recent queries keep arriving.

use common_plan::schedule::PoolThrottle;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_engine::store::background;

/// While throttled, a thread sleeps this many times as long as it has worked, the same as an erasure pass.
const SLEEP_FACTOR: u32 = 6;
const MAX_SLEEP: Duration = Duration::from_millis(1_500);

/// How long throttling lasts after a query of recent data, in expectation of another one.
const THROTTLE_PERIOD: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct ColdWorkThrottle(Mutex<ColdThrottleState>);

#[derive(Debug, Default)]
struct ColdThrottleState {
    /// Number of running cold queries and jobs that write to the bucket.
    active: usize,
    throttled_until: Option<Instant>,
}

/// Marks work on cold partitions as active for as long as it is held.
#[derive(Debug)]
pub(super) struct ColdWorkGuard(Arc<ColdWorkThrottle>);

impl ColdWorkThrottle {
    pub(super) fn begin(self: &Arc<Self>) -> ColdWorkGuard {
        self.0.lock().active += 1;
        ColdWorkGuard(self.clone())
    }

    /// Records a query of recent data. It counts only if cold work is active, so that a client that sends queries one
    /// after the other does not slow itself down.
    pub(super) fn record_recent_query(&self, now: Instant) {
        let mut state = self.0.lock();
        if state.active > 0 {
            state.throttled_until = Some(now + THROTTLE_PERIOD);
        }
    }

    pub(super) fn is_throttled(&self, now: Instant) -> bool {
        self.0.lock().throttled_until.is_some_and(|until| now < until)
    }
}

impl PoolThrottle for ColdWorkThrottle {
    fn on_thread_start(&self) {
        background::lower_thread_priority();
    }

    fn after_time_slice(&self, worked: Duration) {
        if self.is_throttled(Instant::now()) {
            std::thread::sleep((worked * SLEEP_FACTOR).min(MAX_SLEEP));
        }
    }
}

impl Drop for ColdWorkGuard {
    fn drop(&mut self) {
        self.0.0.lock().active -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_queries_throttle_briefly_and_only_during_cold_work() {
        let throttle = Arc::<ColdWorkThrottle>::default();
        let now = Instant::now();
        drop(throttle.begin());
        throttle.record_recent_query(now);
        let work = throttle.begin();
        assert!(!throttle.is_throttled(now));
        throttle.record_recent_query(now);
        drop(work);
        assert!(
            throttle.is_throttled(now + THROTTLE_PERIOD / 2),
            "cold work that starts next is also throttled"
        );
        assert!(!throttle.is_throttled(now + THROTTLE_PERIOD));
    }
}
