//! Leader task that clears the stale markers of nodes that have caught up, in two steps: see
//! [`common_cluster::StaleMarker`].

use super::{is_healthy, other_members};
use crate::core::ClusterCore;
use crate::peer::{Peer, PeerError};
use common_cluster::{ClusterCommand, ClusterMember, ClusterState, NodeId, StaleMarker};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for asking a node for its hint count.
const HINT_COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Minimum lifetime of a stale marker that has no hint holder. After marking a node, a writer asks another node to
/// store a hint, and that node first registers as a holder in the state. If the marker were already cleared by then,
/// the writer would have to start over, and would give up after a few attempts.
const FIRST_HINT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Clears stale markers during one term as the leader.
#[derive(Default)]
pub(super) struct StaleMarkerReconciler {
    /// The generation of each node's stale marker, and when the leader first saw it.
    first_seen: BTreeMap<NodeId, (u64, Instant)>,
}

impl StaleMarkerReconciler {
    /// Advances each stale marker by one step where possible. A marker stays as long as a node holds hints for it or
    /// does not respond.
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        let marked = state
            .members
            .values()
            .filter_map(|member| Some((member, member.stale_marker?)));
        for (member, marker) in marked.filter(|(member, _)| is_healthy(core, member.id)) {
            if member.slowness.active_bypass().is_some() || self.may_get_hints(member, marker) {
                continue;
            }
            if nobody_holds_hints(core, state, member.id, marker).await {
                advance_marker(core, member.id, marker).await;
            }
        }
    }

    /// True if the first hint for this marker may be about to arrive.
    fn may_get_hints(&mut self, member: &ClusterMember, marker: StaleMarker) -> bool {
        let first_seen = self
            .first_seen
            .entry(member.id)
            .or_insert((marker.generation, Instant::now()));
        if first_seen.0 != marker.generation {
            *first_seen = (marker.generation, Instant::now());
        }
        let has_no_holder = member.hint_holders.as_ref().is_some_and(BTreeSet::is_empty);
        !marker.closing && has_no_holder && first_seen.1.elapsed() < FIRST_HINT_GRACE_PERIOD
    }
}

/// True if no member holds hints for `target`. Asks only the members that may hold some, so the others need not be
/// reachable. Once the marker is closing, a member's response counts only if it has applied that state.
async fn nobody_holds_hints(core: &ClusterCore, state: &ClusterState, target: NodeId, marker: StaleMarker) -> bool {
    let may_hold = |id| state.member(target).is_some_and(|member| member.may_have_hints_on(id));
    let counts = other_members(state, target)
        .filter(|(id, _)| may_hold(*id))
        .map(|(id, addr)| async move {
            let counted = if id == core.id() {
                timeout(HINT_COUNT_TIMEOUT, holds_none(core, state, target, marker)).await
            } else {
                timeout(
                    HINT_COUNT_TIMEOUT,
                    holds_none(&*core.peers.peer_at(addr), state, target, marker),
                )
                .await
            };
            matches!(counted, Ok(Ok(true)))
        });
    join_all(counts).await.into_iter().all(|none| none)
}

async fn holds_none(
    peer: &dyn Peer,
    state: &ClusterState,
    target: NodeId,
    marker: StaleMarker,
) -> Result<bool, PeerError> {
    if marker.closing {
        peer.confirm_no_hints(target, marker.generation, state.version).await
    } else {
        peer.hints_for(target).await.map(|hints| hints == 0)
    }
}

async fn advance_marker(core: &ClusterCore, node: NodeId, marker: StaleMarker) {
    let generation = marker.generation;
    let command = if marker.closing {
        ClusterCommand::ClearStale { node, generation }
    } else {
        ClusterCommand::BeginClearStale { node, generation }
    };
    match core.proposer.propose(command).await {
        Ok(_) if marker.closing => tracing::info!(%node, generation, "the node is in sync again"),
        Ok(_) => {}
        Err(error) => tracing::info!(%error, %node, "cannot clear the node's stale mark; retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;

    #[test]
    fn stale_marker_waits_for_its_first_hint() {
        let mut member = state_with_members(1..=1).members[&NodeId(1)].clone();
        let marker = |generation, closing| StaleMarker { generation, closing };
        let mut reconciler = StaleMarkerReconciler::default();
        member.hint_holders = Some(BTreeSet::new());
        assert!(reconciler.may_get_hints(&member, marker(1, false)));
        assert!(
            !reconciler.may_get_hints(&member, marker(1, true)),
            "a closing marker admits no hints"
        );
        reconciler
            .first_seen
            .insert(member.id, (1, Instant::now() - FIRST_HINT_GRACE_PERIOD));
        assert!(
            !reconciler.may_get_hints(&member, marker(1, false)),
            "no hint arrived within the grace period"
        );
        assert!(
            reconciler.may_get_hints(&member, marker(2, false)),
            "another write was missed"
        );
        member.hint_holders = Some([NodeId(2)].into());
        assert!(
            !reconciler.may_get_hints(&member, marker(2, false)),
            "a hint holder is already registered"
        );
    }
}
