//! The queue of queries that have grown under memory pressure. The oldest one continues while the others wait for free
//! memory: if all of them grew at once, none would get enough.
//!
//! A query that is inactive for a while does not block the others. It may be waiting for a slow client, or for another
//! node on which it is queued behind a query that waits here. Skipping it prevents deadlocks between queries.

use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A query that has neither worked nor waited in this queue for this long is skipped.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a waiting query checks for free memory. Memory is released too often to send a notification each time.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The part of a query's memory state that other queries can see.
#[derive(Debug)]
pub(super) struct MemoryAccount {
    /// Arrival order: lower for older queries.
    sequence: u64,
    pub(super) used: AtomicUsize,
    /// Time of the last activity, in milliseconds since the queue was created.
    active_at: AtomicU64,
}

impl MemoryAccount {
    pub(super) fn new(sequence: u64) -> Arc<Self> {
        Arc::new(Self {
            sequence,
            used: AtomicUsize::new(0),
            active_at: AtomicU64::new(0),
        })
    }
}

/// A query's position in the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MemoryQueuePosition {
    First,
    Behind { first_query_bytes: usize },
}

/// Queries under memory pressure, ordered by arrival.
#[derive(Debug)]
pub(super) struct MemoryQueue {
    created_at: Instant,
    next_sequence: AtomicU64,
    queued: Mutex<BTreeMap<u64, Arc<MemoryAccount>>>,
    on_leave: Condvar,
}

impl MemoryQueue {
    pub(super) fn new() -> Self {
        Self {
            created_at: Instant::now(),
            next_sequence: AtomicU64::new(0),
            queued: Mutex::default(),
            on_leave: Condvar::new(),
        }
    }

    /// Creates the account of a newly arrived query. It is not queued yet.
    pub(super) fn new_account(&self) -> Arc<MemoryAccount> {
        MemoryAccount::new(self.next_sequence.fetch_add(1, Ordering::Relaxed))
    }

    /// Adds a query to the queue, where it stays until it [leaves](Self::leave).
    pub(super) fn join(&self, account: &Arc<MemoryAccount>) {
        self.record_activity(account);
        self.queued.lock().insert(account.sequence, account.clone());
    }

    pub(super) fn leave(&self, account: &MemoryAccount) {
        self.queued.lock().remove(&account.sequence);
        self.on_leave.notify_all();
    }

    pub(super) fn record_activity(&self, account: &MemoryAccount) {
        account.active_at.store(self.now_millis(), Ordering::Relaxed);
    }

    pub(super) fn position(&self, account: &MemoryAccount) -> MemoryQueuePosition {
        let active_since = self.now_millis().saturating_sub(millis(STALL_TIMEOUT));
        let is_first = |other: &&Arc<MemoryAccount>| {
            other.sequence == account.sequence || other.active_at.load(Ordering::Relaxed) >= active_since
        };
        match self.queued.lock().values().find(is_first) {
            Some(first) if first.sequence == account.sequence => MemoryQueuePosition::First,
            first => MemoryQueuePosition::Behind {
                first_query_bytes: first.map_or(0, |first| first.used.load(Ordering::Relaxed)),
            },
        }
    }

    /// Blocks until a query leaves the queue or the poll interval elapses.
    pub(super) fn pause(&self) {
        self.on_leave.wait_for(&mut self.queued.lock(), POLL_INTERVAL);
    }

    fn now_millis(&self) -> u64 {
        millis(self.created_at.elapsed())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
