//! The leader lets time pass for the bin, by its own uptime: no clock deletes days. What it has said stays in the state, so that a
//! new leader goes on from there, and days stay longer by the time between the two.

use crate::cluster::core::Core;
use common::cluster::{Bin, BinTime, ClusterState, Command};
use common::time::UnixNanos;
use std::time::Duration;
use tokio::time::Instant;

/// In seconds: so much is lost with a leader at most. Each time, all nodes are sent another state.
const ROUND: u64 = 300;

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct BinReconciler {
    /// Since when nobody has aged the bin, at least
    aged: Option<Instant>,
}

impl BinReconciler {
    pub(super) async fn step(&mut self, core: &Core, state: &ClusterState) {
        let Some(period) = state.trash_period(core.store.bin_period()).confirmed() else {
            // The wait must not count for partitions that enter the trash meanwhile.
            self.aged = None;
            return;
        };
        let due = self.next(state.bins(), period, UnixNanos::now());
        if let Some(time) = due
            && let Err(error) = core.proposer.propose(Command::AgeBin(time)).await
        {
            tracing::info!(%error, "cannot update the time that partitions have spent in the trash; retrying");
        }
    }

    fn next<'b>(
        &mut self,
        bins: impl Iterator<Item = &'b Bin> + Clone,
        period: Duration,
        clock: UnixNanos,
    ) -> Option<BinTime> {
        let Some(due) = bins.clone().filter_map(Bin::due_in).min() else {
            self.aged = None;
            return None;
        };
        let aged = self.aged.get_or_insert_with(Instant::now);
        let time = BinTime::new(aged.elapsed().as_secs(), period, clock);
        // The cluster was off: people are to see at once until when the days stay now.
        let mut stays = bins.flat_map(Bin::lots).filter_map(|lot| lot.stay);
        let is_stale =
            stays.any(|stay| time.clock.saturating_add(stay.left_seconds) > stay.until.saturating_add(2 * ROUND));
        (time.passed >= due.min(ROUND) || is_stale).then(|| {
            // Whatever comes of the command: one that seems to fail may be carried out, and no time must count twice.
            *aged = Instant::now();
            time
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1_000);

    /// Has one leader look each second, from this time on. After how many seconds the bin is empty, if it is within so many.
    async fn lead(bin: &mut Bin, from: u64, seconds: u64) -> Option<u64> {
        let mut leader = BinReconciler::default();
        for second in 0..seconds {
            if let Some(time) = leader.next([&*bin].into_iter(), PERIOD, UnixNanos::from_secs(from + second)) {
                bin.age(time);
            }
            if bin.lots().is_empty() {
                return Some(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        None
    }

    fn filled() -> Bin {
        let mut bin = Bin::default();
        bin.follow(10, 20, false);
        bin
    }

    #[tokio::test(start_paused = true)]
    async fn days_stay_for_the_period() {
        assert_eq!(lead(&mut filled(), 0, 2_000).await, Some(1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_of_leaders_adds_up_whatever_their_clocks_say() {
        let mut bin = filled();
        assert_eq!(lead(&mut bin, 0, 700).await, None);
        assert_eq!(lead(&mut bin, 9_000_000, 1).await, None);
        assert_eq!(bin.lots()[0].stay.unwrap().until, 9_000_400);
        assert_eq!(lead(&mut bin, 5, 2_000).await, Some(400));
    }
}
