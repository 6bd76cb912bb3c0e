//! Derives from the placement how much of a day's spans some nodes hold. Trace ids spread the spans evenly over the
//! slots, but the placement does not tell how a day is divided among a slot's entries. So the result is a range.

use common_cluster::{NodeId, Placement, PlacementEntry};
use common_model::date::Date;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of one day on a set of nodes. All numbers are averages over the slots.
#[derive(Default)]
pub(super) struct DayCoverage {
    /// The number of replicas on all these nodes together, at least and at most.
    pub(super) min_replicas: f64,
    pub(super) max_replicas: f64,
    /// The fraction of the day that each node holds at least.
    pub(super) min_shares: BTreeMap<NodeId, f64>,
}

impl DayCoverage {
    /// `future_days` is the number of days by which the timestamps of accepted spans may be ahead.
    pub(super) fn new(placement: &Placement, nodes: &BTreeSet<NodeId>, day: Date, future_days: u32) -> Self {
        let slot_share = 1.0 / placement.slots.len() as f64;
        let replica_count = |entry: &PlacementEntry| entry.replicas.iter().filter(|node| nodes.contains(node)).count();
        let mut coverage = Self::default();
        for history in &placement.slots {
            let entries = entries_in_force(history, day, future_days);
            let counts = entries.iter().map(replica_count);
            coverage.min_replicas += slot_share * counts.clone().min().unwrap_or(0) as f64;
            coverage.max_replicas += slot_share * counts.max().unwrap_or(0) as f64;
            let Some((first, later)) = entries.split_first() else {
                continue;
            };
            for node in first.replicas.iter().filter(|node| nodes.contains(node)) {
                if later.iter().all(|entry| entry.replicas.contains(node)) {
                    *coverage.min_shares.entry(*node).or_default() += slot_share;
                }
            }
        }
        coverage
    }
}

/// Returns the entries that accepted writes on `day`. They hold its spans, except those that arrived on another day.
fn entries_in_force(history: &[PlacementEntry], day: Date, future_days: u32) -> &[PlacementEntry] {
    let began_on = |entry: &PlacementEntry| entry.last_day_of_earlier_epochs.saturating_sub(future_days);
    let first = history.iter().rposition(|entry| began_on(entry) < day).unwrap_or(0);
    let last = history.iter().rposition(|entry| began_on(entry) <= day).unwrap_or(0);
    history.get(first..=last).unwrap_or_default()
}
