//! Readiness of this node (`/-/ready`): it is serving, and lacks no data that it could still obtain.
//!
//! A rolling restart (of a StatefulSet, or of hosts drained under a disruption budget) continues with the next node as
//! soon as this one is ready. This node is therefore not ready while another node may hold the only replica of some
//! spans:
//!
//! - It is stale: it has not yet received some acknowledged writes.
//! - It is still creating replicas that were lost with other nodes' disks, or with nodes that are no longer waited for.
//! - It has not yet applied an erasure that the others have.
//! - It has corrupt blocks that were not yet repaired from a replica.
//! - It may lack data without knowing it: its disk is not responding, or it has no contact with the others. See
//!   `fault`.
//!
//! A drained node is not ready either, so that a pod that has left the cluster does not look healthy.
//!
//! A full disk does not count, because an upgrade may be what frees space.
//!
//! Nodes must not wait for each other forever:
//!
//! - No traffic is routed by readiness, and nodes discover each other, catch up and copy data while they are not ready.
//!   So all nodes become ready even if they were started at the same time.
//! - Problems that waiting cannot solve do not count: spans without any replica, and corruption that no replica can
//!   repair.
//! - Replicas created for balance or for a higher replication factor do not count either. The first start, a joining
//!   node and a changed replication factor never block a deployment.
//! - A stale marker stays while a member that holds hints for this node is down. This node then stays unready, because
//!   the next node would often be the last one with all data. This ends when the member is back, is replaced by an
//!   empty node, or is abandoned (`vtctl repair`); none of these requires this node to be ready.

use super::fault::NodeFault;
use crate::transfer::UnrepairablePartitions;
use common_cluster::{ClusterState, NodeId, replicas_to_restore};
use common_server::http::{ServerLifecycle, ServerPhase};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vtstorage_engine::store::Engine;
use vtstorage_raft::ClusterNode;

/// Interval between two checks while the cluster state does not change.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After startup, the node must lack nothing for this long. A writer that could not reach it while it was down may be
/// about to mark it as stale.
const STARTUP_STABLE_PERIOD: Duration = Duration::from_secs(2);

/// Readiness for a standalone process: it is not ready while its disk is not responding. Runs forever.
pub async fn track_disk_readiness(engine: Arc<Engine>, lifecycle: ServerLifecycle) {
    loop {
        let unresponsive = engine.unresponsive_disk();
        lifecycle.set_not_ready_reason(unresponsive.map(|disk| NodeFault::DiskUnresponsive(disk).to_string()));
        sleep(POLL_INTERVAL).await;
    }
}

/// Determines the readiness of a cluster node.
pub(crate) struct ReadinessMonitor {
    pub(crate) cluster: Arc<ClusterNode>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) unrepairable: UnrepairablePartitions,
}

impl ReadinessMonitor {
    /// Keeps `lifecycle` up to date, forever.
    pub(crate) async fn run(self, lifecycle: ServerLifecycle) {
        lifecycle.set_not_ready_reason(Some(NotReadyReason::JustStarted.to_string()));
        tokio::join!(
            serve_once_member(&self.cluster, &lifecycle),
            self.update_readiness(&lifecycle)
        );
    }

    async fn update_readiness(&self, lifecycle: &ServerLifecycle) {
        let mut states = self.cluster.states();
        let mut stable_since = Some(Instant::now());
        let mut last_logged = None;
        let mut debouncer = FaultDebouncer::default();
        loop {
            let state = states.borrow_and_update().clone();
            let fault = debouncer.observe(NodeFault::detect(&self.cluster, &self.engine), Instant::now());
            let mut reason = fault
                .map(NotReadyReason::Fault)
                .or_else(|| self.not_ready_reason(state.as_deref()));
            if let Some(since) = &mut stable_since {
                if reason.is_some() {
                    *since = Instant::now();
                }
                let is_only_member = state.is_some_and(|state| state.members.len() < 2);
                if is_only_member || since.elapsed() >= STARTUP_STABLE_PERIOD {
                    stable_since = None
                } else {
                    reason = reason.or(Some(NotReadyReason::JustStarted))
                }
            }
            // The counts change all the time, so log only when the kind of reason changes.
            let kind = reason.as_ref().map(NotReadyReason::kind);
            if last_logged.replace(kind) != Some(kind) {
                match &reason {
                    // Disk faults are logged as warnings elsewhere.
                    Some(reason @ NotReadyReason::Fault(fault)) if !matches!(fault, NodeFault::DiskUnresponsive(_)) => {
                        tracing::warn!("not ready: {reason}");
                    }
                    Some(reason) => tracing::info!("not ready: {reason}"),
                    None => tracing::info!("ready: this node is in sync"),
                }
            }
            lifecycle.set_not_ready_reason(reason.map(|reason| reason.to_string()));
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Returns what this node lacks and could still obtain, if anything.
    fn not_ready_reason(&self, state: Option<&ClusterState>) -> Option<NotReadyReason> {
        let Some(state) = state.filter(|_| self.cluster.has_caught_up()) else {
            return Some(NotReadyReason::NotCaughtUp);
        };
        if let Some(number) = self.engine.overdue_erasure(&state.erasures) {
            return Some(NotReadyReason::OverdueErasure(number));
        }
        let count_repairable = || {
            let corrupt = self.engine.corrupt_parts().into_iter();
            corrupt.filter(|part| !self.unrepairable.contains(part.day)).count()
        };
        missing_data(state, self.cluster.id(), count_repairable)
    }
}

/// Suppresses faults that have not lasted long enough.
#[derive(Default)]
struct FaultDebouncer(Option<(Discriminant<NodeFault>, Instant)>);

impl FaultDebouncer {
    /// Returns the current fault if it has lasted long enough not to be transient.
    fn observe(&mut self, fault: Option<NodeFault>, now: Instant) -> Option<NodeFault> {
        let kind = fault.as_ref().map(discriminant);
        self.0 = kind.map(|kind| match self.0 {
            Some((previous, since)) if previous == kind => (kind, since),
            _ => (kind, now),
        });
        let since = self.0.map_or(Duration::ZERO, |(_, since)| now.duration_since(since));
        fault.filter(|fault| since >= fault.grace_period())
    }
}

/// The reason why a node is not ready.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
enum NotReadyReason {
    #[error("it has just started")]
    JustStarted,
    #[error("it has not yet learned from the cluster which writes it missed")]
    NotCaughtUp,
    #[error("it has not yet received all the writes that it missed")]
    MissedWrites,
    #[error("it still has to create {0} slot replicas that other nodes lost")]
    MissingReplicas(usize),
    #[error("{0} damaged parts of its data still have to be repaired from replicas")]
    CorruptParts(usize),
    #[error("it serves no reads until it has applied erasure {0}")]
    OverdueErasure(u64),
    /// The node may lack data without knowing it.
    #[error(transparent)]
    Fault(NodeFault),
}

impl NotReadyReason {
    fn kind(&self) -> (Discriminant<Self>, Option<Discriminant<NodeFault>>) {
        let fault = match self {
            Self::Fault(fault) => Some(discriminant(fault)),
            _ => None,
        };
        (discriminant(self), fault)
    }
}

/// Returns which data `node` lacks, if any. A node that is not a member has no data to hold.
fn missing_data(
    state: &ClusterState,
    node: NodeId,
    count_repairable: impl FnOnce() -> usize,
) -> Option<NotReadyReason> {
    let member = state.member(node)?;
    if !member.in_sync() {
        return Some(NotReadyReason::MissedWrites);
    }
    let replicas = replicas_to_restore(state, node);
    if replicas > 0 {
        return Some(NotReadyReason::MissingReplicas(replicas));
    }
    Some(count_repairable())
        .filter(|parts| *parts > 0)
        .map(NotReadyReason::CorruptParts)
}

/// Reports the node as healthy once others can use it, that is, once the cluster knows its current address.
async fn serve_once_member(cluster: &ClusterNode, lifecycle: &ServerLifecycle) {
    let local = cluster.introduction().member;
    cluster.wait_for_verified_addr().await;
    let mut states = cluster.states();
    let is_known = |state: &ClusterState| state.member(local.id).is_some_and(|member| member.addr == local.addr);
    let known = states.wait_for(|state| state.as_deref().is_some_and(is_known));
    if known.await.is_ok() {
        lifecycle.enter(ServerPhase::Serving);
        tracing::info!(node = %local.id, "ready to serve");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ClusterCommand, Incarnation, NewMember, SlotOwners, apply};
    use common_model::date::Date;
    use common_model::ids::Epoch;
    use vtstorage_raft::testing::state_with_members;

    const NODE: NodeId = NodeId(2);

    /// Returns a state in which all slots are on nodes 1 and 2.
    fn state() -> ClusterState {
        let mut state = state_with_members(1..=2);
        let owners: SlotOwners = vec![vec![NodeId(1), NODE]; usize::from(state.settings.slots)];
        state.placement = common_cluster::Placement::new(owners);
        state
    }

    fn with_command(state: ClusterState, command: &ClusterCommand) -> ClusterState {
        let mut state = Some(state);
        apply(&mut state, command).unwrap();
        state.unwrap()
    }

    #[test]
    fn node_is_not_ready_while_it_lacks_recoverable_data() {
        assert_eq!(missing_data(&state(), NODE, || 0), None);
        assert_eq!(
            missing_data(&state(), NODE, || 1),
            Some(NotReadyReason::CorruptParts(1))
        );
        let stale = with_command(state(), &ClusterCommand::MarkStale { node: NODE });
        assert_eq!(missing_data(&stale, NODE, || 0), Some(NotReadyReason::MissedWrites));
        let lost = NewMember {
            incarnation: Incarnation(99),
            ..new_member(&state())
        };
        let lost = ClusterCommand::UpdateMember {
            member: lost,
            last_day: Date(1),
        };
        let mut empty_disk = with_command(state(), &lost);
        empty_disk.members.get_mut(&NODE).unwrap().stale_marker = None;
        assert_eq!(
            missing_data(&empty_disk, NODE, || 0),
            Some(NotReadyReason::MissingReplicas(16)),
            "the node's disk is empty"
        );
        assert_eq!(
            missing_data(&empty_disk, NodeId(1), || 0),
            None,
            "the other nodes have all their data"
        );
    }

    fn new_member(state: &ClusterState) -> NewMember {
        let member = &state.members[&NODE];
        NewMember {
            id: NODE,
            addr: member.addr.clone(),
            zone: member.zone.clone(),
            incarnation: member.incarnation,
        }
    }

    #[test]
    fn election_is_ignored_but_a_network_partition_is_a_fault() {
        let cut_off = || {
            Some(NodeFault::NoQuorum {
                own: "n1:1".to_owned(),
                voters: Vec::new(),
            })
        };
        let mut debouncer = FaultDebouncer::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(debouncer.observe(cut_off(), at(0)), None);
        assert_eq!(debouncer.observe(cut_off(), at(9)), None);
        assert_eq!(debouncer.observe(None, at(10)), None);
        assert_eq!(debouncer.observe(cut_off(), at(11)), None);
        assert_eq!(debouncer.observe(cut_off(), at(21)), cut_off());
        let behind = Some(NodeFault::Behind("n1:1".to_owned()));
        assert_eq!(
            debouncer.observe(behind, at(22)),
            None,
            "a different fault restarts the delay"
        );
    }

    #[test]
    fn a_node_that_joins_or_has_left_is_ready() {
        let mut joined = state_with_members(1..=3);
        joined.placement = state().placement;
        let joined = with_command(
            joined,
            &ClusterCommand::Place {
                epoch: Epoch(1),
                owners: vec![vec![NodeId(1), NodeId(3)]; 16],
                last_day: Date(1),
            },
        );
        assert_eq!(missing_data(&joined, NodeId(3), || 0), None);
        assert_eq!(missing_data(&joined, NodeId(4), || 7), None, "the node is not a member");
    }
}
