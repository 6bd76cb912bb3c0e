//! Leader task that ages the trash. It measures time by the leader's uptime, so that a wrong clock cannot delete
//! partitions. The elapsed time is recorded in the cluster state, and a new leader continues from there. Partitions
//! stay longer by the time between the two leaders.

use crate::core::ClusterCore;
use common_cluster::{ClusterCommand, ClusterState, CountdownTick, TrashState};
use common_model::time::UnixNanos;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between updates, in seconds. At most this much time is lost when the leader changes. Each update sends a
/// new state to all nodes.
const AGING_INTERVAL_SECS: u64 = 300;

/// Ages the trash during one term as the leader.
#[derive(Default)]
pub(super) struct TrashReconciler {
    /// The trash has not been aged since at least this time.
    last_aged_at: Option<Instant>,
}

impl TrashReconciler {
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        let period = state.trash_period(core.store.trash_period()).confirmed();
        let Some(period) = period.filter(|_| !state.restore_hold) else {
            // The wait must not count for partitions that enter the trash meanwhile.
            self.last_aged_at = None;
            return;
        };
        let due = self.next_update(state.trash_states(), period, UnixNanos::now());
        if let Some(time) = due
            && let Err(error) = core.proposer.propose(ClusterCommand::AgeTrash(time)).await
        {
            tracing::info!(%error, "cannot update the time that partitions have spent in the trash; retrying");
        }
    }

    fn next_update<'b>(
        &mut self,
        trashes: impl Iterator<Item = &'b TrashState> + Clone,
        period: Duration,
        clock: UnixNanos,
    ) -> Option<CountdownTick> {
        let Some(due) = trashes.clone().filter_map(TrashState::due_in).min() else {
            self.last_aged_at = None;
            return None;
        };
        let last_aged_at = self.last_aged_at.get_or_insert_with(Instant::now);
        let time = CountdownTick::new(last_aged_at.elapsed().as_secs(), period, clock);
        // After cluster downtime, update immediately, so that operators see the new expiry times.
        let mut periods = trashes
            .flat_map(TrashState::batches)
            .filter_map(|batch| batch.countdown);
        let is_stale = periods.any(|stay| {
            time.clock.saturating_add(stay.left_seconds) > stay.until.saturating_add(2 * AGING_INTERVAL_SECS)
        });
        (time.elapsed >= due.min(AGING_INTERVAL_SECS) || is_stale).then(|| {
            // Reset the timer regardless of the outcome: a command that seems to fail may still be applied, and no time
            // may count twice.
            *last_aged_at = Instant::now();
            time
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::date::Date;

    const PERIOD: Duration = Duration::from_secs(1_000);

    /// Simulates one leader that checks every second, with its clock starting at `from`. Returns the number of seconds
    /// until the trash is empty, or `None` if that takes longer than `seconds`.
    async fn run_leader(trash: &mut TrashState, from: u64, seconds: u64) -> Option<u64> {
        let mut leader = TrashReconciler::default();
        for second in 0..seconds {
            if let Some(time) = leader.next_update([&*trash].into_iter(), PERIOD, UnixNanos::from_secs(from + second)) {
                trash.age(time);
            }
            if trash.batches().is_empty() {
                return Some(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        None
    }

    fn filled_trash() -> TrashState {
        let mut trash = TrashState::default();
        trash.update_first_day(Date(10), Date(20), false);
        trash
    }

    #[tokio::test(start_paused = true)]
    async fn partitions_stay_in_the_trash_for_the_period() {
        assert_eq!(run_leader(&mut filled_trash(), 0, 2_000).await, Some(1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn uptime_of_leaders_adds_up_regardless_of_their_clocks() {
        let mut trash = filled_trash();
        assert_eq!(run_leader(&mut trash, 0, 700).await, None);
        assert_eq!(run_leader(&mut trash, 9_000_000, 1).await, None);
        assert_eq!(trash.batches()[0].countdown.unwrap().until, 9_000_400);
        assert_eq!(run_leader(&mut trash, 5, 2_000).await, Some(400));
    }
}
