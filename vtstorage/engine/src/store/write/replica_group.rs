//! Group commit of small replica writes. With many tenants or nodes a write has only a few spans, and handing it to a
//! blocking thread costs more than storing it. So concurrent writes share the thread, the CPU permit and the WAL sync.
//! Each keeps its own WAL record and its own result.
//!
//! A group never waits for more writes: insert nodes have done that. It has those that arrive until its thread runs.

use super::SpanWriter;
use super::append::HeadMemoryWait;
use super::replica::ClaimedWrite;
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::oneshot;
use vtstorage_disk::error::StorageError;

/// Writes up to this size are committed in groups. That is about 30 spans.
pub(super) const MAX_GROUPED_BYTES: usize = 16 << 10;

/// Limits how long a group holds its CPU permit, and by how much it can overfill the heads.
const MAX_GROUP_WRITES: usize = 64;

type Response = oneshot::Sender<Result<(), WriteError>>;

/// The writes that wait for a commit.
#[derive(Debug)]
pub(super) struct GroupQueue<W>(Mutex<VecDeque<W>>);

pub(super) type ReplicaQueue = GroupQueue<(ClaimedWrite, Response)>;

impl<W> GroupQueue<W> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Adds a write. Returns true if it opens a group: the caller must then ensure that [`Self::take_group`] is called
    /// once.
    fn push(&self, write: W) -> bool {
        let mut queue = self.0.lock();
        queue.push_back(write);
        queue.len() % MAX_GROUP_WRITES == 1
    }

    fn take_group(&self) -> Vec<W> {
        let mut queue = self.0.lock();
        let size = queue.len().min(MAX_GROUP_WRITES);
        queue.drain(..size).collect()
    }
}

impl SpanWriter {
    /// Stores a small write together with those that arrive at about the same time.
    pub(super) async fn write_replica_in_group(
        self: &Arc<Self>,
        write: ClaimedWrite,
        wait: HeadMemoryWait,
    ) -> Result<(), WriteError> {
        let (response, result) = oneshot::channel();
        if self.replica_queue.push((write, response)) {
            // Spawned, so that the other writes of the group do not depend on this caller.
            tokio::spawn(self.clone().commit_replica_group(wait));
        }
        result.await.map_err(|_| StorageError::Closed)?
    }

    async fn commit_replica_group(self: Arc<Self>, wait: HeadMemoryWait) {
        let permit = self.ingest_permits.acquire(None).await;
        // The writes ahead of this group may have filled the heads.
        let admitted = self.continue_wait(wait).await;
        let writer = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            let mut logged = Vec::new();
            for (write, response) in writer.replica_queue.take_group() {
                let receipt = admitted.clone().and_then(|()| writer.log_replica(&write));
                logged.push((receipt, write.ticket, response));
            }
            drop(permit);
            logged
        });
        let mut results = Vec::new();
        // If the thread fails, the responses are dropped, which fails their writes.
        for (receipt, ticket, response) in work.await.unwrap_or_default() {
            results.push((response, self.acknowledge(receipt, ticket).await));
        }
        // A caller that has its response may close the store and expect the directory to be unlocked.
        drop(self);
        for (response, result) in results {
            // The caller may be gone.
            let _ = response.send(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_write_is_taken_by_one_of_the_opened_groups() {
        let queue = GroupQueue::new();
        let open = |writes: std::ops::Range<usize>| writes.filter(|write| queue.push(*write)).count();
        assert_eq!(open(0..70), 2);
        assert_eq!(queue.take_group(), Vec::from_iter(0..64));
        assert_eq!(open(70..129), 1);
        assert_eq!(queue.take_group(), Vec::from_iter(64..128));
        assert_eq!(queue.take_group(), [128]);
        assert_eq!(open(0..1), 1);
    }
}
