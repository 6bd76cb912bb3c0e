//! Work on the bucket leaves the CPUs to queries of recent days. A lower priority is not enough: such a thread still has its turns, and
//! shares caches and memory with the others. So it also rests, for as long as these queries keep coming.

use crate::engine::store::background;
use common::schedule::Restraint;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Under pressure a thread rests so many times as long as it has worked, as the pass of an erasure does.
const REST: u32 = 6;
const LONGEST_REST: Duration = Duration::from_millis(1_500);

/// For how long after a recent query another one is expected.
const PRESSURE: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Pace(Mutex<PaceState>);

#[derive(Debug, Default)]
struct PaceState {
    /// Queries of the bucket, and jobs that write it
    at_work: usize,
    pressed_until: Option<Instant>,
}

/// Work on the bucket goes on for as long as this is held.
#[derive(Debug)]
pub(super) struct ColdWork(Arc<Pace>);

impl Pace {
    pub(super) fn begin(self: &Arc<Self>) -> ColdWork {
        self.0.lock().at_work += 1;
        ColdWork(self.clone())
    }

    /// One that meets no work on the bucket does not count: who asks one thing after the other is not slowed down.
    pub(super) fn note_recent_query(&self, now: Instant) {
        let mut state = self.0.lock();
        if state.at_work > 0 {
            state.pressed_until = Some(now + PRESSURE);
        }
    }

    pub(super) fn is_pressed(&self, now: Instant) -> bool {
        self.0.lock().pressed_until.is_some_and(|until| now < until)
    }
}

impl Restraint for Pace {
    fn begin_thread(&self) {
        background::can_wait();
    }

    fn rest(&self, worked: Duration) {
        if self.is_pressed(Instant::now()) {
            std::thread::sleep((worked * REST).min(LONGEST_REST));
        }
    }
}

impl Drop for ColdWork {
    fn drop(&mut self) {
        self.0.0.lock().at_work -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_queries_that_meet_work_press_and_not_for_long() {
        let (pace, now) = (Arc::<Pace>::default(), Instant::now());
        drop(pace.begin());
        pace.note_recent_query(now);
        let work = pace.begin();
        assert!(!pace.is_pressed(now));
        pace.note_recent_query(now);
        drop(work);
        assert!(pace.is_pressed(now + PRESSURE / 2), "the next work rests, too");
        assert!(!pace.is_pressed(now + PRESSURE));
    }
}
