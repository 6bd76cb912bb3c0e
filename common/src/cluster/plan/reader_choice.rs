//! Which of the nodes that hold something reads it: pure. All are to have about the same to read, and each what lies
//! together: the rows of a block are in the order of slots, and passing over many at once costs less.

use crate::cluster::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Something to be read as a whole.
pub(super) struct ReadUnit {
    /// How much it is
    pub slots: usize,
    /// The nodes that can read it, the most preferred first
    pub holders: Vec<NodeId>,
}

/// The reader of each part; `None` where nobody holds it. A node goes on with what follows until it has its share; then the one
/// takes over that has least.
pub(super) fn choose(parts: &[ReadUnit]) -> Vec<Option<NodeId>> {
    let nodes: BTreeSet<NodeId> = parts.iter().flat_map(|part| &part.holders).copied().collect();
    let all: usize = parts.iter().map(|part| part.slots).sum();
    let share = all.div_ceil(nodes.len().max(1));
    let mut loads: BTreeMap<NodeId, usize> = nodes.into_iter().map(|id| (id, 0)).collect();
    let mut last = None;
    let mut reader = |part: &ReadUnit| {
        let load = |id: &NodeId| loads.get(id).copied().unwrap_or_default();
        let goes_on = last.filter(|id| part.holders.contains(id) && load(id) < share);
        let reader = goes_on.or_else(|| part.holders.iter().copied().min_by_key(load))?;
        *loads.entry(reader).or_default() += part.slots;
        last = Some(reader);
        last
    };
    parts.iter().map(&mut reader).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Ring, Slot};

    /// Parts as a new cluster has them: runs of slots, each on the first candidates of the ring.
    fn parts(nodes: u64, copies: usize) -> Vec<ReadUnit> {
        let ring = Ring::new((1..=nodes).map(NodeId));
        let part = |run: u16| ReadUnit {
            slots: 4,
            holders: ring.candidates(Slot(run / 4 * 16)).take(copies).collect(),
        };
        (0..256).map(part).collect()
    }

    /// How often the reader changes along what a node holds, over all nodes.
    fn changes(parts: &[ReadUnit], readers: &[Option<NodeId>], nodes: u64) -> usize {
        let of = |id: NodeId| {
            let held = parts.iter().zip(readers).filter(|(part, _)| part.holders.contains(&id));
            let reads: Vec<bool> = held.map(|(_, reader)| *reader == Some(id)).collect();
            reads.windows(2).filter(|pair| pair[0] != pair[1]).count()
        };
        (1..=nodes).map(|id| of(NodeId(id))).sum()
    }

    #[test]
    fn nodes_have_about_the_same_to_read_and_it_lies_together() {
        for (nodes, copies, most) in [(3, 2, 60), (3, 3, 8), (5, 2, 80), (12, 2, 110)] {
            let parts = parts(nodes, copies);
            let readers = choose(&parts);
            for id in (1..=nodes).map(NodeId) {
                let share = readers.iter().filter(|reader| **reader == Some(id)).count() as f64 * nodes as f64 / 256.0;
                assert!(share < 1.4, "{id} of {nodes} reads {share} times the mean");
            }
            let changes = changes(&parts, &readers, nodes);
            assert!(changes <= most, "{nodes} nodes, {copies} copies: {changes}");
        }
    }

    #[test]
    fn what_nobody_holds_has_no_reader() {
        let part = |holders: &[u64]| ReadUnit {
            slots: 1,
            holders: holders.iter().copied().map(NodeId).collect(),
        };
        assert_eq!(choose(&[]), []);
        assert_eq!(choose(&[part(&[])]), [None]);
        assert_eq!(choose(&[part(&[]), part(&[7])]), [None, Some(NodeId(7))]);
    }
}
