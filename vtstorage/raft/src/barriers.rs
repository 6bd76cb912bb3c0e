//! Lets concurrent requests for the newest cluster state share one Raft log entry. All nodes make such a request after
//! each placement change, and each entry is replicated to all nodes, so one entry per request would cause traffic
//! quadratic in the number of nodes.

use super::raft::CommandReply;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// Writes [barriers](common_cluster::ClusterCommand::Barrier) while this node is the leader, one at a time.
#[derive(Default)]
pub(super) struct BarrierCoalescer {
    /// Number of barriers started so far.
    started: AtomicU64,
    /// Zero-based sequence number and reply of the last applied barrier. The lock is held while the next one is
    /// written.
    last: Mutex<Option<(u64, CommandReply)>>,
}

impl BarrierCoalescer {
    /// Returns the reply of a barrier that started after this call: either another caller's, or the one written by
    /// `write`. A barrier that is already in flight cannot be shared, because a command may have been written after it.
    ///
    /// # Errors
    /// Returns the error of `write`. Errors are not shared: the next caller makes its own attempt.
    pub(super) async fn join_or_write<E>(
        &self,
        write: impl Future<Output = Result<CommandReply, E>>,
    ) -> Result<CommandReply, E> {
        let min_sequence = self.started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, reply)) = last.as_ref().filter(|(sequence, _)| *sequence >= min_sequence) {
            return Ok(reply.clone());
        }
        let sequence = self.started.fetch_add(1, Ordering::SeqCst);
        let reply = write.await?;
        *last = Some((sequence, reply.clone()));
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tokio::task::yield_now;

    /// Runs `callers` concurrent calls, which all arrive while the first barrier is being written. Returns the number
    /// of the barrier that each caller got, or `None` for the caller that wrote `failing_barrier`.
    async fn run_callers(barriers: &BarrierCoalescer, callers: u64, failing_barrier: Option<u64>) -> Vec<Option<u64>> {
        let write = async || {
            let number = barriers.started.load(Ordering::SeqCst);
            yield_now().await;
            let outcome = None;
            let generation = Some(number);
            (failing_barrier != generation)
                .then_some(CommandReply { outcome, generation })
                .ok_or(())
        };
        let replies = join_all((0..callers).map(|_| barriers.join_or_write(write()))).await;
        replies.into_iter().map(|reply| reply.ok()?.generation).collect()
    }

    #[tokio::test]
    async fn callers_share_the_next_barrier_but_not_one_already_in_flight() {
        let barriers = BarrierCoalescer::default();
        assert_eq!(run_callers(&barriers, 4, None).await, [1, 2, 2, 2].map(Some));
        assert_eq!(run_callers(&barriers, 1, None).await, [Some(3)]);
    }

    #[tokio::test]
    async fn next_caller_writes_a_new_barrier_after_a_failure() {
        let barrier_numbers = run_callers(&BarrierCoalescer::default(), 4, Some(2)).await;
        assert_eq!(barrier_numbers, [Some(1), None, Some(3), Some(3)]);
    }
}
