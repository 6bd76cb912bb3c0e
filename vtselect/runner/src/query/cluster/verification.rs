//! Tells when replicas may give different results: after unresolved findings of verification, and while it merges records.

use common_cluster::{ClusterState, Extent, NodeId, SlotSet, VerificationRound, VerificationState};
use common_model::ids::Epoch;
use common_plan::contract::{CaveatReason, QueryCaveats};
use common_plan::query::QueryPlan;
use parking_lot::Mutex;
use std::collections::BTreeMap;

pub(super) fn add_caveats(verification: &VerificationState, plan: &QueryPlan, caveats: &QueryCaveats) {
    let mut differing = verification
        .last
        .iter()
        .flat_map(|round| &round.findings.differing_days);
    if let Some(day) = differing.find(|day| plan.range.overlaps(day.start(), day.end())) {
        let message = format!("the replicas of partition {day} differ, so spans may be missing (see `vtctl verify`)");
        caveats.add(CaveatReason::OmittedData, &message);
    }
}

/// True if nodes may have merged the records of spans between these two states. Each node does so at its own time.
pub(super) fn may_have_merged(before: &ClusterState, after: &ClusterState) -> bool {
    let is_merging = |state: &ClusterState| {
        state.verification.running.as_ref().is_some_and(|round| {
            round.pass == VerificationRound::MERGE_PASS
                && round.duplicates_from.is_some()
                && round.epoch <= state.sealed
        })
    };
    let has_ended = before.verification.unverified_merges_from() != after.verification.unverified_merges_from();
    is_merging(before) || is_merging(after) || has_ended
}

/// The slots that a query has read, by node, first epoch and last epoch.
#[derive(Default)]
pub(super) struct ReplicaReads(Mutex<BTreeMap<(NodeId, Epoch, Epoch), SlotSet>>);

impl ReplicaReads {
    pub(super) fn record(&self, node: NodeId, extent: &Extent) {
        let mut reads = self.0.lock();
        for range in &extent.ranges {
            let (first, last) = range.epochs;
            reads.entry((node, first, last)).or_default().extend(&range.slots);
        }
    }

    /// True if an epoch of a slot was read from more than one node.
    pub(super) fn has_switched_replicas(&self) -> bool {
        let reads = self.0.lock();
        reads.iter().any(|((node, first, last), slots)| {
            reads.iter().any(|((other, other_first, other_last), other_slots)| {
                let shares_epochs = first <= other_last && other_first <= last;
                node != other && shares_epochs && !slots.intersection(other_slots).is_empty()
            })
        })
    }
}
