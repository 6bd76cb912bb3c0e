//! Chooses the placement to write under shortly after the placement has changed.
//!
//! A node that does not know the new placement yet may still hold a read lease, and would serve reads for slots whose
//! new spans go to other nodes. Writes under a new placement are therefore not acknowledged until those leases have
//! expired. Normally no request waits for this: the old placement accepts writes for much longer and is used in the
//! meantime.

use common_cluster::{ClusterState, READ_LEASE_EXPIRY_WAIT};
use common_model::ids::Epoch;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

/// The placement chosen for a write.
#[derive(Clone, Debug)]
pub(super) struct WritePlacement {
    pub state: Arc<ClusterState>,
    /// Earliest time at which the write may be acknowledged.
    pub ack_after: Instant,
}

/// Tracks the most recent placements.
#[derive(Debug, Default)]
pub(super) struct EpochSwitch(Mutex<EpochSwitchState>);

#[derive(Debug, Default)]
struct EpochSwitchState {
    newest: Option<Arc<ClusterState>>,
    /// Time at which the newest epoch was first seen.
    newest_seen_at: Option<Instant>,
    /// Last state of the most recent earlier epoch that all possible read lease holders knew.
    previous: Option<Arc<ClusterState>>,
}

impl EpochSwitch {
    /// Chooses the placement for a write. `newest` is the newest known state, and `epoch_rejected` means that the epoch
    /// before it is closed. If an earlier attempt of the request was written under the older state `first_attempt`, the
    /// request is completed under that placement if possible.
    pub(super) fn choose(
        &self,
        newest: Arc<ClusterState>,
        first_attempt: Option<Arc<ClusterState>>,
        epoch_rejected: bool,
        now: Instant,
    ) -> WritePlacement {
        let mut tracked = self.0.lock();
        tracked.observe(&newest, now);
        let ack_after = tracked.leases_expire_at(now);
        let leases_expired = tracked.leases_expired(now);
        let first_attempt = first_attempt
            .filter(|first_attempt| first_attempt.cluster == newest.cluster && first_attempt.epoch < newest.epoch);
        if let Some(state) = first_attempt.filter(|first_attempt| !epoch_rejected && is_usable(first_attempt, &newest))
        {
            let previous = tracked.previous.as_ref();
            let is_known = leases_expired || previous.is_some_and(|previous| state.epoch <= previous.epoch);
            let ack_after = if is_known { now } else { ack_after };
            return WritePlacement { state, ack_after };
        }
        let previous = tracked.previous.clone().filter(|previous| is_usable(previous, &newest));
        match previous {
            Some(state) if !leases_expired && !epoch_rejected => WritePlacement { state, ack_after: now },
            _ if leases_expired => WritePlacement {
                state: newest,
                ack_after: now,
            },
            _ => WritePlacement {
                state: newest,
                ack_after,
            },
        }
    }
}

impl EpochSwitchState {
    fn observe(&mut self, newest: &Arc<ClusterState>, now: Instant) {
        let epoch = |state: &Arc<ClusterState>| (state.cluster, state.epoch);
        if self.newest.as_ref().map(epoch) != Some(epoch(newest)) {
            // If several changes follow in quick succession, a node may know none of them, so the placement from before
            // the first one stays in use.
            let leases_expired = self.leases_expired(now);
            let last = self.newest.take().filter(|_| leases_expired);
            let previous = last.or_else(|| self.previous.take());
            self.previous = previous.filter(|previous| previous.cluster == newest.cluster);
            self.newest_seen_at = Some(now);
        }
        self.newest = Some(newest.clone());
    }

    /// Returns the time by which the read leases of all nodes that do not know the newest epoch have expired.
    fn leases_expire_at(&self, now: Instant) -> Instant {
        self.newest_seen_at
            .map_or(now, |seen_at| seen_at + READ_LEASE_EXPIRY_WAIT)
    }

    fn leases_expired(&self, now: Instant) -> bool {
        self.leases_expire_at(now) <= now || self.newest.as_deref().is_some_and(earlier_epochs_are_sealed)
    }
}

/// True if all earlier epochs are sealed, which means that the current one started long ago.
fn earlier_epochs_are_sealed(state: &ClusterState) -> bool {
    state.sealed >= Epoch(state.epoch.0.saturating_sub(1))
}

/// True if all nodes of the previous placement are still members and its epoch may still be open.
fn is_usable(previous: &ClusterState, newest: &ClusterState) -> bool {
    let mut owners = previous.placement.slots.iter().filter_map(|history| history.last());
    // Once partitions have been reopened, the old epoch would still reject their spans.
    let was_reopened = newest.downsampling.closed_before() < previous.downsampling.closed_before();
    !was_reopened
        && previous.epoch > newest.sealed
        && owners.all(|entry| entry.replicas.iter().all(|id| newest.member(*id).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::memory;
    use common_model::date::Date;
    use std::time::Duration;

    fn state_at_epoch(epoch: u32, sealed: u32, nodes: u64) -> Arc<ClusterState> {
        let mut state = memory::state(nodes, 2);
        (state.epoch, state.sealed) = (Epoch(epoch), Epoch(sealed));
        Arc::new(state)
    }

    fn choose(switch: &EpochSwitch, state: &Arc<ClusterState>, epoch_rejected: bool, now: Instant) -> (u32, Duration) {
        let placement = switch.choose(state.clone(), None, epoch_rejected, now);
        (placement.state.epoch.0, placement.ack_after - now)
    }

    #[test]
    fn previous_placement_is_used_until_leases_expire() {
        let switch = EpochSwitch::default();
        let now = Instant::now();
        let one = state_at_epoch(1, 0, 3);
        let two = state_at_epoch(2, 0, 3);
        assert_eq!(choose(&switch, &one, false, now), (1, Duration::ZERO));
        assert_eq!(choose(&switch, &two, false, now), (1, Duration::ZERO));
        let soon = now + READ_LEASE_EXPIRY_WAIT / 2;
        assert_eq!(choose(&switch, &two, false, soon), (1, Duration::ZERO));
        assert_eq!(choose(&switch, &two, true, soon), (2, READ_LEASE_EXPIRY_WAIT / 2));
        assert_eq!(
            choose(&switch, &two, false, now + READ_LEASE_EXPIRY_WAIT),
            (2, Duration::ZERO)
        );
    }

    #[test]
    fn an_epoch_that_rejects_reopened_partitions_is_not_used() {
        let switch = EpochSwitch::default();
        let now = Instant::now();
        let mut closed = state_at_epoch(1, 0, 3);
        Arc::make_mut(&mut closed).downsampling =
            common_cluster::DownsamplingState::with_closed_before(Date(20_000)).into();
        assert_eq!(choose(&switch, &closed, false, now), (1, Duration::ZERO));
        assert_eq!(
            choose(&switch, &state_at_epoch(2, 0, 3), false, now),
            (2, READ_LEASE_EXPIRY_WAIT)
        );
    }

    #[test]
    fn consecutive_changes_are_not_used_until_leases_expire() {
        let switch = EpochSwitch::default();
        let now = Instant::now();
        let [one, two, three] = [1, 2, 3].map(|epoch| state_at_epoch(epoch, 0, 3));
        assert_eq!(choose(&switch, &one, false, now), (1, Duration::ZERO));
        assert_eq!(choose(&switch, &two, false, now), (1, Duration::ZERO));
        let soon = now + READ_LEASE_EXPIRY_WAIT / 2;
        assert_eq!(choose(&switch, &three, false, soon), (1, Duration::ZERO));
        let later = now + READ_LEASE_EXPIRY_WAIT;
        assert_eq!(choose(&switch, &three, false, later), (1, Duration::ZERO));
        // A request first written under the second epoch is completed under it, and also waits for the leases.
        let placement = switch.choose(three.clone(), Some(two), false, later);
        assert_eq!(
            (placement.state.epoch.0, placement.ack_after),
            (2, soon + READ_LEASE_EXPIRY_WAIT)
        );
        let expired = soon + READ_LEASE_EXPIRY_WAIT;
        assert_eq!(choose(&switch, &three, false, expired), (3, Duration::ZERO));
    }

    #[test]
    fn retry_uses_the_original_placement_while_it_accepts_writes() {
        let switch = EpochSwitch::default();
        let now = Instant::now();
        let epoch = |first_attempt: &Arc<ClusterState>, newest: Arc<ClusterState>, epoch_rejected| {
            let placement = switch.choose(newest, Some(first_attempt.clone()), epoch_rejected, now);
            placement.state.epoch.0
        };
        let first_attempt = state_at_epoch(1, 0, 3);
        assert_eq!(epoch(&first_attempt, state_at_epoch(3, 0, 3), false), 1);
        assert_eq!(
            epoch(&first_attempt, state_at_epoch(3, 0, 3), true),
            3,
            "the epoch is closed"
        );
        assert_eq!(
            epoch(&first_attempt, state_at_epoch(3, 1, 3), false),
            3,
            "the epoch is sealed"
        );
        assert_eq!(
            epoch(&first_attempt, state_at_epoch(3, 0, 2), false),
            3,
            "an owner was removed"
        );
    }

    #[test]
    fn acknowledgment_is_delayed_without_a_usable_previous_placement() {
        let switch = EpochSwitch::default();
        let now = Instant::now();
        assert_eq!(
            choose(&switch, &state_at_epoch(5, 3, 3), false, now),
            (5, READ_LEASE_EXPIRY_WAIT)
        );
        assert_eq!(
            choose(&switch, &state_at_epoch(5, 4, 3), false, now),
            (5, Duration::ZERO)
        );
        // One node of the previous placement is no longer a member.
        assert_eq!(
            choose(&switch, &state_at_epoch(6, 4, 2), false, now),
            (6, READ_LEASE_EXPIRY_WAIT)
        );
    }
}
