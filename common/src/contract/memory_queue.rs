//! The queries that have grown while memory was short. The oldest of them goes on, and the others wait until there is room: if all
//! grew together, none would get what it needs.
//!
//! One that does nothing for a while holds nobody up. It may wait for a slow client, or for another node where it stands behind one
//! of those that wait here. So queries never wait for each other in a circle.

use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Who has neither worked nor waited here for so long is passed over.
const STALLED: Duration = Duration::from_secs(1);

/// How often who waits looks whether there is room. Memory is given back too often to tell of it each time.
const LOOK: Duration = Duration::from_millis(20);

/// What others see of a query.
#[derive(Debug)]
pub(super) struct Holder {
    /// Lower for older queries
    number: u64,
    pub(super) used: AtomicUsize,
    /// Milliseconds since the queue was made
    active_at: AtomicU64,
}

impl Holder {
    pub(super) fn new(number: u64) -> Arc<Self> {
        Arc::new(Self {
            number,
            used: AtomicUsize::new(0),
            active_at: AtomicU64::new(0),
        })
    }
}

/// Where a query stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Position {
    First,
    Behind { first_holds: usize },
}

#[derive(Debug)]
pub(super) struct MemoryQueue {
    made: Instant,
    next_number: AtomicU64,
    queued: Mutex<BTreeMap<u64, Arc<Holder>>>,
    left: Condvar,
}

impl MemoryQueue {
    pub(super) fn new() -> Self {
        Self {
            made: Instant::now(),
            next_number: AtomicU64::new(0),
            queued: Mutex::default(),
            left: Condvar::new(),
        }
    }

    /// For a query that comes now. It is not in the queue yet.
    pub(super) fn holder(&self) -> Arc<Holder> {
        Holder::new(self.next_number.fetch_add(1, Ordering::Relaxed))
    }

    /// It stays until it [leaves](Self::leave).
    pub(super) fn join(&self, holder: &Arc<Holder>) {
        self.note_activity(holder);
        self.queued.lock().insert(holder.number, holder.clone());
    }

    pub(super) fn leave(&self, holder: &Holder) {
        self.queued.lock().remove(&holder.number);
        self.left.notify_all();
    }

    pub(super) fn note_activity(&self, holder: &Holder) {
        holder.active_at.store(self.now(), Ordering::Relaxed);
    }

    pub(super) fn position(&self, holder: &Holder) -> Position {
        let since = self.now().saturating_sub(millis(STALLED));
        let is_first =
            |other: &&Arc<Holder>| other.number == holder.number || other.active_at.load(Ordering::Relaxed) >= since;
        match self.queued.lock().values().find(is_first) {
            Some(first) if first.number == holder.number => Position::First,
            first => Position::Behind {
                first_holds: first.map_or(0, |first| first.used.load(Ordering::Relaxed)),
            },
        }
    }

    /// Blocks until it is worth while to look again.
    pub(super) fn pause(&self) {
        self.left.wait_for(&mut self.queued.lock(), LOOK);
    }

    fn now(&self) -> u64 {
        millis(self.made.elapsed())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
