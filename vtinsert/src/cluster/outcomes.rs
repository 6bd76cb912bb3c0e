//! Evaluates the replica writes of one request: which nodes stored which slots, which replicas are missing, and which
//! nodes can hold hints for them. Pure decision logic without I/O.

use common_cluster::{NodeId, Slot, SlotSet};
use common_plan::contract::WriteError;
use std::collections::BTreeMap;

/// The result of writing some slots of a request to one node.
#[derive(Clone, Debug)]
pub(super) struct ReplicaOutcome {
    pub node: NodeId,
    pub slots: SlotSet,
    pub result: Result<(), WriteError>,
}

/// The combined result of all replica writes of a request.
#[derive(Debug)]
pub(super) enum ReplicationVerdict {
    /// Every owner stored its spans.
    Stored,
    /// The error is returned to the client. If it retries, spans that are already stored are not stored twice.
    Rejected(WriteError),
    /// Some owners did not store their spans.
    Incomplete(IncompleteWrite),
}

/// State of a write that some owners did not store.
#[derive(Debug)]
pub(super) struct IncompleteWrite {
    pub tracker: ReplicaTracker,
    /// Slots that each owner is missing and that other owners may have stored. These must be completed under the same
    /// epoch.
    pub missing: BTreeMap<NodeId, SlotSet>,
    /// Slots that all owners rejected because the epoch is closed or their disks are full. No node has them, so they
    /// must be routed again.
    pub unplaced: SlotSet,
    /// The error from an owner of the unplaced slots whose disk is full. It is returned to the client unless the slots
    /// move to other nodes.
    pub disk_full_error: Option<WriteError>,
}

/// Evaluates the replica writes of one request under one epoch.
///
/// A slot that one owner may have stored cannot be routed again, even if another owner reports that the epoch is
/// closed, because a span must not be stored under two epochs. The owner that rejected it is treated as having missed
/// the write.
///
/// The same applies to an owner whose disk is full, so one full disk does not block writes while other owners have the
/// spans. If no owner has them, the full node is not marked as stale: with a replication factor of 1 it is the only
/// source for its slots, and a stale node serves no reads.
pub(super) fn evaluate_outcomes(outcomes: &[ReplicaOutcome]) -> ReplicationVerdict {
    if outcomes.iter().all(|replica| replica.result.is_ok()) {
        return ReplicationVerdict::Stored;
    }
    // Check this before treating any node as having missed the write. Otherwise a node that is merely busy would be
    // marked as stale, and its load would shift to the other nodes as hints.
    if let Some(error) = client_error(outcomes) {
        return ReplicationVerdict::Rejected(error);
    }
    let mut tracker = ReplicaTracker::default();
    let mut rejected = SlotSet::new();
    let mut maybe_stored = SlotSet::new();
    for replica in outcomes {
        match &replica.result {
            Ok(()) => tracker.add_replica(replica.node, &replica.slots),
            Err(WriteError::StaleEpoch(_) | WriteError::ReadOnly { .. }) => {
                rejected.extend(&replica.slots);
                continue;
            }
            // After a timeout or a broken connection, the node may still have stored the spans.
            Err(_) => {}
        }
        maybe_stored.extend(&replica.slots);
    }
    let unplaced = rejected.without(&maybe_stored);
    let mut missing: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for replica in outcomes.iter().filter(|replica| replica.result.is_err()) {
        let slots = replica.slots.without(&unplaced);
        if !slots.is_empty() {
            missing.entry(replica.node).or_default().extend(&slots);
        }
    }
    let is_full = |replica: &&ReplicaOutcome| {
        let is_read_only = matches!(replica.result, Err(WriteError::ReadOnly { .. }));
        is_read_only && !replica.slots.intersection(&unplaced).is_empty()
    };
    let disk_full_error = outcomes
        .iter()
        .find(is_full)
        .and_then(|replica| replica.result.clone().err());
    ReplicationVerdict::Incomplete(IncompleteWrite {
        tracker,
        missing,
        unplaced,
        disk_full_error,
    })
}

/// Returns the slots that all their owners have stored.
pub(super) fn fully_stored_slots(outcomes: &[ReplicaOutcome]) -> SlotSet {
    let mut stored = SlotSet::new();
    let mut failed = SlotSet::new();
    for replica in outcomes {
        match replica.result {
            Ok(()) => stored.extend(&replica.slots),
            Err(_) => failed.extend(&replica.slots),
        }
    }
    stored.without(&failed)
}

/// Returns the error to pass on to the client, if any: the message is invalid, or a node is overloaded. Among overload
/// errors, the one with the longest retry delay is chosen.
fn client_error(outcomes: &[ReplicaOutcome]) -> Option<WriteError> {
    let errors = || outcomes.iter().filter_map(|replica| replica.result.as_ref().err());
    let invalid = errors().find(|error| matches!(error, WriteError::Invalid(_)));
    let delayed = || errors().filter_map(|error| retry_after(error).map(|delay| (delay, error)));
    let busy = || delayed().max_by_key(|(delay, _)| *delay).map(|(_, error)| error);
    // Invalid input takes precedence, because a client that is told to wait would retry in vain.
    invalid.or_else(busy).cloned()
}

fn retry_after(error: &WriteError) -> Option<std::time::Duration> {
    match error {
        WriteError::Overloaded { retry_after, .. } => Some(*retry_after),
        _ => None,
    }
}

/// True if the error means that a node is overloaded and the client should back off.
pub(super) fn is_back_pressure(error: &WriteError) -> bool {
    retry_after(error).is_some()
}

/// Tracks which nodes have durably stored which slots of a request, as replicas or as hints.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ReplicaTracker {
    slots_by_node: BTreeMap<NodeId, SlotSet>,
}

/// The nodes chosen to hold hints for the spans that one node missed.
#[derive(Debug, Default, PartialEq)]
pub(super) struct HintAssignment {
    pub holders: BTreeMap<NodeId, SlotSet>,
    /// Slots with too few replicas and no node available to store another one.
    pub unassigned: SlotSet,
}

impl ReplicaTracker {
    /// Records that the node has durably stored these slots.
    pub(super) fn add_replica(&mut self, node: NodeId, slots: &SlotSet) {
        self.slots_by_node.entry(node).or_default().extend(slots);
    }

    /// Returns the number of nodes that have the slot.
    pub(super) fn replica_count(&self, slot: Slot) -> usize {
        self.slots_by_node.values().filter(|slots| slots.contains(slot)).count()
    }

    fn has_replica(&self, node: NodeId, slot: Slot) -> bool {
        self.slots_by_node.get(&node).is_some_and(|slots| slots.contains(slot))
    }

    /// Assigns each slot to the first of `candidates` that does not have it yet. If all of them have it and there are
    /// already `required` replicas, the first candidate also holds the hint.
    pub(super) fn assign_hints(&self, slots: &SlotSet, candidates: &[NodeId], required: usize) -> HintAssignment {
        let mut assignment = HintAssignment::default();
        for slot in slots.iter() {
            let new_holder = candidates.iter().find(|node| !self.has_replica(**node, slot));
            let existing_holder = || candidates.first().filter(|_| self.replica_count(slot) >= required);
            match new_holder.or_else(existing_holder) {
                Some(holder) => assignment.holders.entry(*holder).or_default().insert(slot),
                None => assignment.unassigned.insert(slot),
            }
        }
        assignment
    }
}

/// Returns the number of replicas a slot needs before the write is acknowledged: the replication factor, reduced to the
/// number of `in_sync` nodes, but at least `min_replicas`.
pub(super) fn required_replicas(replication_factor: u8, in_sync: usize, min_replicas: u8) -> usize {
    let achievable = usize::from(replication_factor).min(in_sync);
    achievable.max(usize::from(min_replicas)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const X: NodeId = NodeId(1);
    const Y: NodeId = NodeId(2);
    const Z: NodeId = NodeId(3);

    fn set(slots: &[u16]) -> SlotSet {
        slots.iter().copied().map(Slot).collect()
    }

    fn outcome(node: NodeId, slots: &[u16], result: Result<(), WriteError>) -> ReplicaOutcome {
        ReplicaOutcome {
            node,
            slots: set(slots),
            result,
        }
    }

    fn down() -> Result<(), WriteError> {
        Err(WriteError::Unavailable("down".into()))
    }

    fn stale() -> Result<(), WriteError> {
        Err(WriteError::StaleEpoch(1))
    }

    fn busy(seconds: u64) -> Result<(), WriteError> {
        Err(WriteError::Overloaded {
            reason: "busy".into(),
            retry_after: Duration::from_secs(seconds),
        })
    }

    fn expect_incomplete(outcomes: &[ReplicaOutcome]) -> IncompleteWrite {
        match evaluate_outcomes(outcomes) {
            ReplicationVerdict::Incomplete(incomplete) => incomplete,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn all_owners_must_have_their_slots() {
        assert!(matches!(
            evaluate_outcomes(&[outcome(X, &[1], Ok(())), outcome(Y, &[1], Ok(()))]),
            ReplicationVerdict::Stored
        ));
        let incomplete = expect_incomplete(&[
            outcome(X, &[1, 2], down()),
            outcome(Y, &[1], Ok(())),
            outcome(X, &[3], down()),
        ]);
        assert_eq!(incomplete.missing, BTreeMap::from([(X, set(&[1, 2, 3]))]));
        assert!(incomplete.unplaced.is_empty());
        assert_eq!(
            (
                incomplete.tracker.replica_count(Slot(1)),
                incomplete.tracker.replica_count(Slot(2))
            ),
            (1, 0)
        );
    }

    #[test]
    fn longest_back_pressure_delay_is_returned_despite_other_failures() {
        let verdict = evaluate_outcomes(&[
            outcome(X, &[1], down()),
            outcome(Y, &[1], busy(2)),
            outcome(Z, &[2], busy(3)),
        ]);
        let ReplicationVerdict::Rejected(WriteError::Overloaded { retry_after, .. }) = verdict else {
            panic!("{verdict:?}")
        };
        assert_eq!(retry_after, Duration::from_secs(3));
        let invalid = Err(WriteError::Invalid("bytes".into()));
        let verdict = evaluate_outcomes(&[outcome(X, &[1], busy(1)), outcome(Y, &[1], invalid)]);
        assert!(matches!(verdict, ReplicationVerdict::Rejected(WriteError::Invalid(_))));
    }

    #[test]
    fn only_slots_stored_nowhere_are_rerouted() {
        // Slot 1: one owner stored it. Slot 2: one owner may have stored it. Slot 3: both owners rejected it.
        let incomplete = expect_incomplete(&[
            outcome(X, &[1, 2, 3], stale()),
            outcome(Y, &[1], Ok(())),
            outcome(Z, &[2], down()),
            outcome(Y, &[3], stale()),
        ]);
        assert!(incomplete.unplaced == set(&[3]) && incomplete.disk_full_error.is_none());
        assert_eq!(incomplete.missing, BTreeMap::from([(X, set(&[1, 2])), (Z, set(&[2]))]));
    }

    #[test]
    fn full_disk_is_reported_only_if_no_owner_has_free_space() {
        let full = || {
            Err(WriteError::ReadOnly {
                reason: "full".into(),
                retry_after: Duration::from_secs(30),
            })
        };
        // Slot 1: the other owner stored it. Slot 2: the other owner may have stored it. Slot 3: both owners are full.
        // Slot 4: the other owner reports that the epoch is closed.
        let incomplete = expect_incomplete(&[
            outcome(X, &[1, 2, 3, 4], full()),
            outcome(Y, &[1], Ok(())),
            outcome(Y, &[2], down()),
            outcome(Z, &[3], full()),
            outcome(Z, &[4], stale()),
        ]);
        assert_eq!(incomplete.unplaced, set(&[3, 4]));
        assert!(matches!(incomplete.disk_full_error, Some(WriteError::ReadOnly { .. })));
        assert_eq!(incomplete.missing, BTreeMap::from([(X, set(&[1, 2])), (Y, set(&[2]))]));
    }

    #[test]
    fn hints_go_to_nodes_without_a_replica() {
        let mut tracker = ReplicaTracker::default();
        tracker.add_replica(Y, &set(&[1]));
        tracker.add_replica(Z, &set(&[2]));
        let assignment = tracker.assign_hints(&set(&[1, 2]), &[Y, Z], 2);
        assert_eq!(assignment.holders, BTreeMap::from([(Y, set(&[2])), (Z, set(&[1]))]));
        assert!(assignment.unassigned.is_empty());
    }

    #[test]
    fn owner_holds_the_hint_if_there_are_enough_replicas() {
        let mut tracker = ReplicaTracker::default();
        tracker.add_replica(Y, &set(&[1]));
        assert_eq!(tracker.assign_hints(&set(&[1]), &[Y], 2).unassigned, set(&[1]));
        assert_eq!(
            tracker.assign_hints(&set(&[1]), &[Y], 1).holders,
            BTreeMap::from([(Y, set(&[1]))])
        );
        assert_eq!(tracker.assign_hints(&set(&[1]), &[], 1).unassigned, set(&[1]));
    }

    #[test]
    fn required_replicas_follow_in_sync_nodes_down_to_the_minimum() {
        assert_eq!(required_replicas(2, 3, 1), 2);
        assert_eq!(required_replicas(2, 1, 1), 1);
        assert_eq!(required_replicas(2, 0, 1), 1);
        assert_eq!(required_replicas(3, 1, 2), 2);
        assert_eq!(required_replicas(1, 5, 1), 1);
    }
}
