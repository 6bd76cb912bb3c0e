//! Lets those who ask for the newest state at the same time share an entry of the log. All nodes ask after each change of the placement,
//! and each entry goes to all nodes: an entry for each would grow with the square of their number.

use super::raft::Reply;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// The [barriers](common::cluster::Command::Barrier) that this node writes while it leads: one at a time.
#[derive(Default)]
pub(super) struct Barriers {
    /// How many were begun
    begun: AtomicU64,
    /// The last one that was applied: how many were begun before it, and its reply. Held while the next one is written
    last: Mutex<Option<(u64, Reply)>>,
}

impl Barriers {
    /// The reply of a barrier that was begun after this call: another caller's, or that of `write`. One that is under way already will
    /// not do, as a command may have been written after it.
    ///
    /// # Errors
    /// Those of `write`. They are not shared: the next caller tries by himself.
    pub(super) async fn pass<E>(&self, write: impl Future<Output = Result<Reply, E>>) -> Result<Reply, E> {
        let too_early = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, reply)) = last.as_ref().filter(|(before, _)| *before >= too_early) {
            return Ok(reply.clone());
        }
        let before = self.begun.fetch_add(1, Ordering::SeqCst);
        let reply = write.await?;
        *last = Some((before, reply.clone()));
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tokio::task::yield_now;

    /// Each of `callers` comes while the barrier of the first is written. The number of the one that each has passed; `None` for that
    /// which `fails`.
    async fn passed(barriers: &Barriers, callers: u64, fails: Option<u64>) -> Vec<Option<u64>> {
        let write = async || {
            let number = barriers.begun.load(Ordering::SeqCst);
            yield_now().await;
            let (outcome, generation) = (None, Some(number));
            (fails != generation).then_some(Reply { outcome, generation }).ok_or(())
        };
        let replies = join_all((0..callers).map(|_| barriers.pass(write()))).await;
        replies.into_iter().map(|reply| reply.ok()?.generation).collect()
    }

    #[tokio::test]
    async fn callers_share_the_next_barrier_and_never_one_that_was_begun_before_they_came() {
        let barriers = Barriers::default();
        assert_eq!(passed(&barriers, 4, None).await, [1, 2, 2, 2].map(Some));
        assert_eq!(passed(&barriers, 1, None).await, [Some(3)]);
    }

    #[tokio::test]
    async fn after_a_failure_the_next_caller_writes_another() {
        let passed = passed(&Barriers::default(), 4, Some(2)).await;
        assert_eq!(passed, [Some(1), None, Some(3), Some(3)]);
    }
}
