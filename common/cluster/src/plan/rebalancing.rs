//! Rebalancing: decides from the state which transfers to start next. Eventually all stored spans end up on the current
//! owners of their slot.

use crate::{ClusterState, NodeId, Slot, SlotSet, TransferSpec};
use common_model::ids::Epoch;
use std::collections::BTreeMap;

/// Limits on concurrent rebalancing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RebalanceLimits {
    /// Maximum number of transfers that one node sends, and that it receives, at a time.
    pub per_node: usize,
    /// Maximum number of slots per transfer.
    pub slots: usize,
}

/// A replica that a node drops without a replacement being created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaRelease {
    pub slots: SlotSet,
    pub epochs: (Epoch, Epoch),
    pub node: NodeId,
}

/// The next rebalancing steps. [`crate::replication_status`] reports the total amount of remaining work.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RebalancePlan {
    pub begin: Vec<TransferSpec>,
    pub release: Vec<ReplicaRelease>,
    /// Number of replicas, per slot and epoch range, that are misplaced but cannot be moved or dropped yet: their
    /// epochs are not sealed, no usable node has them, or an owner is not usable.
    pub waiting: usize,
}

/// Groups slots by (is not at risk, epochs, source, target, replaced node). Under-replicated slots sort first.
type TransferGroupKey = (bool, (Epoch, Epoch), NodeId, NodeId, Option<NodeId>);

/// Plans transfers between nodes that are `usable`: in sync and believed to be alive.
pub fn plan_rebalancing(
    state: &ClusterState,
    limits: RebalanceLimits,
    usable: impl Fn(NodeId) -> bool,
) -> RebalancePlan {
    let mut plan = RebalancePlan::default();
    let mut groups: BTreeMap<TransferGroupKey, SlotSet> = BTreeMap::new();
    let mut releases: BTreeMap<((Epoch, Epoch), NodeId), SlotSet> = BTreeMap::new();
    let usable = |node: NodeId| usable(node) && state.in_sync(node);
    for slot in (0..state.settings.slots).map(Slot) {
        let owners = state.placement.owners(slot);
        for (epochs, entry) in state.placement.epoch_ranges(slot) {
            let missing = || owners.iter().filter(|owner| !entry.replicas.contains(owner)).copied();
            let surplus = || entry.replicas.iter().filter(|node| !owners.contains(node)).copied();
            let misplaced = entry.misplaced_count(owners);
            if misplaced == 0 || entry.replicas.is_empty() || is_running(state, slot, epochs) {
                continue;
            }
            if epochs.1 > state.sealed {
                plan.waiting += misplaced;
                continue;
            }
            if missing().next().is_none() {
                // While an owner is down or stale, the surplus replica may be the one that is needed.
                if !owners.iter().all(|owner| usable(*owner)) {
                    plan.waiting += misplaced;
                    continue;
                }
                for node in surplus() {
                    releases.entry((epochs, node)).or_default().insert(slot);
                }
                continue;
            }
            let to = missing().find(|node| usable(*node));
            // If there are enough replicas, the new one replaces another, preferably one that cannot be read.
            let is_under_replicated = entry.replicas.len() < owners.len();
            let replaces = surplus()
                .min_by_key(|node| usable(*node))
                .filter(|_| !is_under_replicated);
            // The node that gives up its replica sends the data. If it cannot, the slots are spread over the usable
            // replicas.
            let sources = || entry.replicas.iter().copied().filter(|node| usable(*node));
            let preferred = replaces.filter(|node| usable(*node));
            let spread = |count: usize| sources().nth(usize::from(slot.0) % count.max(1));
            match (to, preferred.or_else(|| spread(sources().count()))) {
                (Some(to), Some(from)) => {
                    let at_risk = is_under_replicated || replaces.is_some_and(|node| !usable(node));
                    let group = (!at_risk, epochs, from, to, replaces);
                    groups.entry(group).or_default().insert(slot);
                }
                _ => plan.waiting += misplaced,
            }
        }
    }
    let release = |((epochs, node), slots)| ReplicaRelease { slots, epochs, node };
    plan.release = releases.into_iter().map(release).collect();
    if !state.transfers.paused {
        plan.begin = within_limits(state, limits, groups);
    }
    plan
}

fn is_running(state: &ClusterState, slot: Slot, epochs: (Epoch, Epoch)) -> bool {
    let mut running = state.transfers.running.values();
    running.any(|transfer| transfer.spec.epochs == epochs && transfer.spec.slots.contains(slot))
}

/// Splits the groups into transfers until their nodes reach the limits.
fn within_limits(
    state: &ClusterState,
    limits: RebalanceLimits,
    groups: BTreeMap<TransferGroupKey, SlotSet>,
) -> Vec<TransferSpec> {
    let (mut sending, mut receiving): (BTreeMap<NodeId, usize>, BTreeMap<NodeId, usize>) = Default::default();
    for transfer in state.transfers.running.values() {
        *sending.entry(transfer.spec.from).or_default() += 1;
        *receiving.entry(transfer.spec.to).or_default() += 1;
    }
    let mut begin = Vec::new();
    for ((_, epochs, from, to, replaces), slots) in groups {
        let slots: Vec<Slot> = slots.iter().collect();
        for chunk in slots.chunks(limits.slots.max(1)) {
            let sends = sending.entry(from).or_default();
            let receives = receiving.entry(to).or_default();
            if *sends >= limits.per_node || *receives >= limits.per_node {
                break;
            }
            (*sends, *receives) = (*sends + 1, *receives + 1);
            let slots = chunk.iter().copied().collect();
            begin.push(TransferSpec {
                slots,
                epochs,
                from,
                to,
                replaces,
            });
        }
    }
    begin
}
