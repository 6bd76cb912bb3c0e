//! By which placement spans are written for the moment after another one was decided on.
//!
//! A node that does not know the new placement yet may hold a read lease for a while, and answer for slots whose new
//! spans go elsewhere. So nothing that is written by a new placement is acknowledged before these leases have run out.
//! Nobody waits for that: the old placement takes writes for much longer, and is used until then.

use common::cluster::{ClusterState, READ_LEASE_OVER};
use common::ids::Epoch;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

/// How a batch is placed.
#[derive(Clone, Debug)]
pub(super) struct Placing {
    pub state: Arc<ClusterState>,
    /// When it may be acknowledged at the earliest
    pub settled: Instant,
}

/// The last placements that came up.
#[derive(Debug, Default)]
pub(super) struct EpochSwitch(Mutex<SwitchState>);

#[derive(Debug, Default)]
struct SwitchState {
    newest: Option<Arc<ClusterState>>,
    /// When the newest epoch was first seen
    since: Option<Instant>,
    /// The last state of the last epoch before that was known to all who may hold a read lease
    before: Option<Arc<ClusterState>>,
}

impl EpochSwitch {
    /// Chooses by what placement to write, `newest` being the newest state that is known. `refused`: the epoch before it is
    /// closed. A request that was `begun` by an older placement is finished by it, if that can be.
    pub(super) fn choose(
        &self,
        newest: Arc<ClusterState>,
        begun: Option<Arc<ClusterState>>,
        refused: bool,
        now: Instant,
    ) -> Placing {
        let mut known = self.0.lock();
        known.look(&newest, now);
        let (settled, is_settled) = (known.settled(now), known.is_settled(now));
        let begun = begun.filter(|begun| begun.cluster == newest.cluster && begun.epoch < newest.epoch);
        if let Some(state) = begun.filter(|begun| !refused && is_usable(begun, &newest)) {
            let before = known.before.as_ref();
            let is_known = is_settled || before.is_some_and(|before| state.epoch <= before.epoch);
            let settled = if is_known { now } else { settled };
            return Placing { state, settled };
        }
        let before = known.before.clone().filter(|before| is_usable(before, &newest));
        match before {
            Some(state) if !is_settled && !refused => Placing { state, settled: now },
            _ if is_settled => Placing {
                state: newest,
                settled: now,
            },
            _ => Placing { state: newest, settled },
        }
    }
}

impl SwitchState {
    fn look(&mut self, newest: &Arc<ClusterState>, now: Instant) {
        let epoch = |state: &Arc<ClusterState>| (state.cluster, state.epoch);
        if self.newest.as_ref().map(epoch) != Some(epoch(newest)) {
            // Of changes that follow each other at once, a node may know none: what was before all of them goes on.
            let is_settled = self.is_settled(now);
            let last = self.newest.take().filter(|_| is_settled);
            let before = last.or_else(|| self.before.take());
            self.before = before.filter(|before| before.cluster == newest.cluster);
            self.since = Some(now);
        }
        self.newest = Some(newest.clone());
    }

    /// When nobody holds a read lease any more who does not know the newest epoch, at the latest.
    fn settled(&self, now: Instant) -> Instant {
        self.since.map_or(now, |since| since + READ_LEASE_OVER)
    }

    fn is_settled(&self, now: Instant) -> bool {
        self.settled(now) <= now || self.newest.as_deref().is_some_and(is_old)
    }
}

/// Whether the epoch has begun long ago: those before it are sealed by now.
fn is_old(state: &ClusterState) -> bool {
    state.sealed >= Epoch(state.epoch.0.saturating_sub(1))
}

/// Whether all nodes that the old placement has are still members, and its epoch may be open.
fn is_usable(before: &ClusterState, newest: &ClusterState) -> bool {
    let mut owners = before.placement.slots.iter().filter_map(|history| history.last());
    // After partitions were reopened, storage nodes would silently drop their spans if these came under the old epoch.
    let was_reopened = newest.keeping.closed_before() < before.keeping.closed_before();
    !was_reopened
        && before.epoch > newest.sealed
        && owners.all(|entry| entry.replicas.iter().all(|id| newest.member(*id).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::memory;
    use std::time::Duration;

    fn at(epoch: u32, sealed: u32, nodes: u64) -> Arc<ClusterState> {
        let mut state = memory::state(nodes, 2);
        (state.epoch, state.sealed) = (Epoch(epoch), Epoch(sealed));
        Arc::new(state)
    }

    fn chosen(placings: &EpochSwitch, state: &Arc<ClusterState>, refused: bool, now: Instant) -> (u32, Duration) {
        let placing = placings.choose(state.clone(), None, refused, now);
        (placing.state.epoch.0, placing.settled - now)
    }

    #[test]
    fn the_placement_before_is_used_until_leases_have_run_out() {
        let (placings, now) = (EpochSwitch::default(), Instant::now());
        let (one, two) = (at(1, 0, 3), at(2, 0, 3));
        assert_eq!(chosen(&placings, &one, false, now), (1, Duration::ZERO));
        assert_eq!(chosen(&placings, &two, false, now), (1, Duration::ZERO));
        let soon = now + READ_LEASE_OVER / 2;
        assert_eq!(chosen(&placings, &two, false, soon), (1, Duration::ZERO));
        assert_eq!(chosen(&placings, &two, true, soon), (2, READ_LEASE_OVER / 2));
        assert_eq!(
            chosen(&placings, &two, false, now + READ_LEASE_OVER),
            (2, Duration::ZERO)
        );
    }

    #[test]
    fn an_epoch_that_rejects_reopened_partitions_is_not_used() {
        let (placings, now) = (EpochSwitch::default(), Instant::now());
        let mut closed = at(1, 0, 3);
        Arc::make_mut(&mut closed).keeping = common::cluster::Keeping::closed(20_000).into();
        assert_eq!(chosen(&placings, &closed, false, now), (1, Duration::ZERO));
        assert_eq!(chosen(&placings, &at(2, 0, 3), false, now), (2, READ_LEASE_OVER));
    }

    #[test]
    fn of_changes_that_follow_each_other_none_is_used_before_leases_have_run_out() {
        let (placings, now) = (EpochSwitch::default(), Instant::now());
        let [one, two, three] = [1, 2, 3].map(|epoch| at(epoch, 0, 3));
        assert_eq!(chosen(&placings, &one, false, now), (1, Duration::ZERO));
        assert_eq!(chosen(&placings, &two, false, now), (1, Duration::ZERO));
        let soon = now + READ_LEASE_OVER / 2;
        assert_eq!(chosen(&placings, &three, false, soon), (1, Duration::ZERO));
        let later = now + READ_LEASE_OVER;
        assert_eq!(chosen(&placings, &three, false, later), (1, Duration::ZERO));
        // What was begun by the second one is finished by it, and waits as well.
        let placing = placings.choose(three.clone(), Some(two), false, later);
        assert_eq!((placing.state.epoch.0, placing.settled), (2, soon + READ_LEASE_OVER));
        let settled = soon + READ_LEASE_OVER;
        assert_eq!(chosen(&placings, &three, false, settled), (3, Duration::ZERO));
    }

    #[test]
    fn what_was_begun_is_finished_by_the_same_placement_while_it_takes_writes() {
        let (placings, now) = (EpochSwitch::default(), Instant::now());
        let epoch = |begun: &Arc<ClusterState>, newest: Arc<ClusterState>, refused| {
            let placing = placings.choose(newest, Some(begun.clone()), refused, now);
            placing.state.epoch.0
        };
        let begun = at(1, 0, 3);
        assert_eq!(epoch(&begun, at(3, 0, 3), false), 1);
        assert_eq!(epoch(&begun, at(3, 0, 3), true), 3, "it is closed");
        assert_eq!(epoch(&begun, at(3, 1, 3), false), 3, "it is sealed");
        assert_eq!(epoch(&begun, at(3, 0, 2), false), 3, "an owner has gone");
    }

    #[test]
    fn without_one_the_acknowledgement_waits() {
        let (placings, now) = (EpochSwitch::default(), Instant::now());
        assert_eq!(chosen(&placings, &at(5, 3, 3), false, now), (5, READ_LEASE_OVER));
        assert_eq!(chosen(&placings, &at(5, 4, 3), false, now), (5, Duration::ZERO));
        // Of the nodes before, one is no member any more.
        assert_eq!(chosen(&placings, &at(6, 4, 2), false, now), (6, READ_LEASE_OVER));
    }
}
