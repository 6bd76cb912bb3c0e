//! Chooses the replica that reads each piece of data that has no usable assigned reader. Nodes should get about equal
//! amounts, and contiguous slots: the rows of a block are ordered by slot, and skipping many rows at once is cheaper.

use crate::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A piece of data that a single node reads.
pub(super) struct ReadUnit {
    /// Its size, as a number of slots.
    pub slots: usize,
    /// Its reader, if there is nothing to choose.
    pub assigned: Option<NodeId>,
    /// The nodes that can read it, most preferred first.
    pub holders: Vec<NodeId>,
}

/// Returns the reader of each unit, or `None` if no node holds it. A node keeps getting consecutive units until it has
/// its share; then the least loaded node takes over.
pub(super) fn choose_readers(units: &[ReadUnit]) -> Vec<Option<NodeId>> {
    let unassigned = || units.iter().filter(|unit| unit.assigned.is_none());
    let nodes: BTreeSet<NodeId> = unassigned().flat_map(|unit| &unit.holders).copied().collect();
    let total_slots: usize = unassigned().map(|unit| unit.slots).sum();
    let share = total_slots.div_ceil(nodes.len().max(1));
    let mut loads: BTreeMap<NodeId, usize> = nodes.into_iter().map(|id| (id, 0)).collect();
    let mut last = None;
    let mut reader = |unit: &ReadUnit| {
        let load = |id: &NodeId| loads.get(id).copied().unwrap_or_default();
        let previous_reader = last.filter(|id| unit.holders.contains(id) && load(id) < share);
        let reader = previous_reader.or_else(|| unit.holders.iter().copied().min_by_key(load))?;
        *loads.entry(reader).or_default() += unit.slots;
        last = Some(reader);
        last
    };
    units
        .iter()
        .map(|unit| unit.assigned.or_else(|| reader(unit)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeRing, Slot};

    /// Returns units as in a new cluster: runs of slots, each held by the first candidates on the ring.
    fn units(nodes: u64, replication_factor: usize) -> Vec<ReadUnit> {
        let ring = NodeRing::new((1..=nodes).map(NodeId));
        let unit = |run: u16| ReadUnit {
            slots: 4,
            assigned: None,
            holders: ring.candidates(Slot(run / 4 * 16)).take(replication_factor).collect(),
        };
        (0..256).map(unit).collect()
    }

    /// Counts how often a node switches between reading and skipping the units that it holds, summed over all nodes.
    fn changes(units: &[ReadUnit], readers: &[Option<NodeId>], nodes: u64) -> usize {
        let changes_for_node = |id: NodeId| {
            let held = units.iter().zip(readers).filter(|(unit, _)| unit.holders.contains(&id));
            let reads: Vec<bool> = held.map(|(_, reader)| *reader == Some(id)).collect();
            reads.windows(2).filter(|pair| pair[0] != pair[1]).count()
        };
        (1..=nodes).map(|id| changes_for_node(NodeId(id))).sum()
    }

    #[test]
    fn reads_are_balanced_and_contiguous() {
        for (nodes, replication_factor, max_changes) in [(3, 2, 60), (3, 3, 8), (5, 2, 80), (12, 2, 110)] {
            let units = units(nodes, replication_factor);
            let readers = choose_readers(&units);
            for id in (1..=nodes).map(NodeId) {
                let share = readers.iter().filter(|reader| **reader == Some(id)).count() as f64 * nodes as f64 / 256.0;
                assert!(share < 1.4, "{id} of {nodes} reads {share} times the mean");
            }
            let changes = changes(&units, &readers, nodes);
            assert!(
                changes <= max_changes,
                "{nodes} nodes, {replication_factor} replicas: {changes}"
            );
        }
    }

    #[test]
    fn unit_without_holders_has_no_reader() {
        let unit = |holders: &[u64]| ReadUnit {
            slots: 1,
            assigned: None,
            holders: holders.iter().copied().map(NodeId).collect(),
        };
        assert_eq!(choose_readers(&[]), []);
        assert_eq!(choose_readers(&[unit(&[])]), [None]);
        assert_eq!(choose_readers(&[unit(&[]), unit(&[7])]), [None, Some(NodeId(7))]);
    }
}
