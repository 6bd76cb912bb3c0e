//! Collects small writes for a group commit, and decides how long a group stays open.
//!
//! A group closes when it has as many writes as were in flight at the end of the last commit, when it is large, or
//! after a delay. A single client therefore never waits, and clients that each wait for their response wait only for
//! each other.

use crate::store::wal::dedup::DedupTicket;
use common_plan::contract::{BatchWrite, WriteError};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The longest time that a group waits for more writes.
const MAX_DELAY: Duration = Duration::from_millis(5);

/// No group waits for more writes than this. It is half of the default of `--maxConcurrentInserts`, so that the next
/// group can fill while one is being committed.
const MAX_TARGET: usize = 32;

/// A group of this size waits for no more writes. One thread commits it, so larger groups would leave CPUs idle.
const FULL_GROUP_BYTES: usize = 512 << 10;

/// A small request that waits for its group to be committed.
#[derive(Debug)]
pub(crate) struct QueuedWrite {
    pub(crate) batch: BatchWrite,
    pub(crate) ticket: DedupTicket,
    pub(crate) response: oneshot::Sender<Result<(), WriteError>>,
}

/// The open group of writes.
#[derive(Debug)]
pub(crate) struct CommitQueue<W> {
    state: Mutex<QueueState<W>>,
    filled: Notify,
}

#[derive(Debug)]
struct QueueState<W> {
    open: Vec<W>,
    open_bytes: usize,
    /// Writes in the open group and in groups that are being committed
    in_flight: usize,
    /// The size at which the open group closes
    target: usize,
}

impl<W> QueueState<W> {
    fn is_full(&self) -> bool {
        self.open.len() >= self.target || self.open_bytes >= FULL_GROUP_BYTES
    }
}

impl<W> Default for CommitQueue<W> {
    fn default() -> Self {
        let state = QueueState {
            open: Vec::new(),
            open_bytes: 0,
            in_flight: 0,
            target: 1,
        };
        Self {
            state: Mutex::new(state),
            filled: Notify::new(),
        }
    }
}

impl<W> CommitQueue<W> {
    /// Adds a write. Returns true if it opens a group: the caller must then ensure that [`Self::close_group`] is called
    /// once.
    #[must_use]
    pub(crate) fn push(&self, write: W, bytes: usize) -> bool {
        let mut state = self.state.lock();
        state.open.push(write);
        state.open_bytes += bytes;
        state.in_flight += 1;
        let size = state.open.len();
        let is_full = state.is_full();
        drop(state);
        if is_full {
            self.filled.notify_waiters();
        }
        size == 1
    }

    /// Waits until the open group is full or its delay has passed, and takes its writes.
    pub(crate) async fn close_group(&self) -> Vec<W> {
        // Created before the check, so that a write that arrives in between is not missed.
        let filled = self.filled.notified();
        if !self.state.lock().is_full() {
            // After a timeout the group is committed as it is.
            let _ = tokio::time::timeout(MAX_DELAY, filled).await;
        }
        let mut state = self.state.lock();
        state.open_bytes = 0;
        std::mem::take(&mut state.open)
    }

    /// Records the end of a commit of `writes` writes. Call it before their clients get a response and can send again.
    pub(crate) fn finish_group(&self, writes: usize) {
        let mut state = self.state.lock();
        state.target = state.in_flight.min(MAX_TARGET);
        state.in_flight -= writes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::pin::pin;

    /// A queue whose last commit had this many writes.
    async fn queue_after_group(writes: usize) -> CommitQueue<usize> {
        let queue = CommitQueue::default();
        for write in 0..writes {
            assert_eq!(queue.push(write, 1), write == 0);
        }
        assert_eq!(queue.close_group().await.len(), writes);
        queue.finish_group(writes);
        queue
    }

    #[tokio::test]
    async fn a_single_client_does_not_wait() {
        let queue = queue_after_group(1).await;
        assert!(queue.push(7, 1));
        assert_eq!(queue.close_group().now_or_never(), Some(vec![7]));
    }

    #[tokio::test]
    async fn a_group_waits_for_as_many_writes_as_were_in_flight() {
        for (in_flight, target) in [(3, 3), (100, MAX_TARGET)] {
            let queue = queue_after_group(in_flight).await;
            assert!(queue.push(0, 1));
            let mut group = pin!(queue.close_group());
            for write in 1..target {
                assert_eq!(group.as_mut().now_or_never(), None);
                assert!(!queue.push(write, 1));
            }
            assert_eq!(group.now_or_never(), Some((0..target).collect()));
        }
    }

    #[tokio::test]
    async fn a_large_group_waits_for_no_more_writes() {
        let queue = queue_after_group(10).await;
        for _ in 0..2 {
            assert!(queue.push(0, FULL_GROUP_BYTES - 1));
            let mut group = pin!(queue.close_group());
            assert_eq!(group.as_mut().now_or_never(), None);
            assert!(!queue.push(1, 1));
            assert_eq!(group.now_or_never(), Some(vec![0, 1]));
        }
    }

    #[tokio::test]
    async fn the_last_remaining_client_waits_only_once() {
        let queue = queue_after_group(3).await;
        assert!(queue.push(1, 1));
        assert_eq!(queue.close_group().await, [1]);
        queue.finish_group(1);
        assert!(queue.push(2, 1));
        assert_eq!(queue.close_group().now_or_never(), Some(vec![2]));
    }
}
