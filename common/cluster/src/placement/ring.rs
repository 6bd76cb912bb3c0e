//! The consistent hash ring, which orders the candidate nodes for each slot. When nodes join or leave, the order
//! changes for few slots.

use crate::{NodeId, Slot};
use consistent_hash::{Node, RingHash, StaticHashRing};
use std::fmt;
use std::hash::{Hash, Hasher};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Number of virtual nodes per node. With this many, shares differ by a few percent.
const VIRTUAL_NODES: usize = 400;

/// A hash ring of storage nodes. Build it once per set of nodes, and query it once per slot.
pub struct NodeRing(StaticHashRing<'static, RingKey, (), Xxh3RingHash>);

impl NodeRing {
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let nodes = nodes
            .into_iter()
            .map(|id| Node::new(RingKey(id.0)).quantity(VIRTUAL_NODES));
        Self(StaticHashRing::new(Xxh3RingHash, nodes))
    }

    /// Returns all nodes in order of preference for the slot. This is also the order in which nodes are chosen to store
    /// hints for its owners.
    pub fn candidates(&self, slot: Slot) -> impl Iterator<Item = NodeId> + '_ {
        self.0
            .calc_candidates(&RingKey(u64::from(slot.0)))
            .map(|node| NodeId(node.key.0))
    }
}

impl fmt::Debug for NodeRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ring of {} nodes", self.0.nodes().len())
    }
}

/// A node id or a slot. `Hash` is implemented by hand, because placements must stay stable across Rust versions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RingKey(u64);

impl Hash for RingKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

struct Xxh3RingHash;

impl RingHash for Xxh3RingHash {
    fn hash_item<T: Hash>(&self, item: &T) -> u64 {
        let mut hasher = ChainedHasher(ITEM_SEED);
        item.hash(&mut hasher);
        hasher.finish()
    }

    fn hash_vnode<K: Hash>(&self, node: &K, vnode_index: usize) -> u64 {
        let mut hasher = ChainedHasher(NODE_SEED);
        node.hash(&mut hasher);
        hasher.write_u64(vnode_index as u64);
        hasher.finish()
    }
}

/// Seeds that separate the hashes of slots from those of virtual nodes.
const ITEM_SEED: u64 = 0;
const NODE_SEED: u64 = 1;

/// Hashes little-endian words with xxh3, using each hash as the seed for the next.
struct ChainedHasher(u64);

impl Hasher for ChainedHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    fn write_u64(&mut self, word: u64) {
        self.write(&word.to_le_bytes());
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_candidates(nodes: u64, slots: u16) -> Vec<u64> {
        let ring = NodeRing::new((1..=nodes).map(NodeId));
        (0..slots).map(|s| ring.candidates(Slot(s)).next().unwrap().0).collect()
    }

    #[test]
    fn candidate_order_is_stable() {
        let firsts: String = first_candidates(7, 100).iter().map(u64::to_string).collect();
        let golden = concat!(
            "42627625322555211311467343674756713127662552437362",
            "52375441446334266263735473417116212767431272652361"
        );
        assert_eq!(firsts, golden);
        let ring = NodeRing::new([1, 2, 3, 4, 5].map(NodeId));
        let order: Vec<u64> = ring.candidates(Slot(9)).map(|node| node.0).collect();
        assert_eq!(order, [2, 1, 3, 5, 4]);
    }

    #[test]
    fn every_node_is_a_candidate_once() {
        let ring = NodeRing::new((1..=30).map(NodeId));
        let mut all: Vec<u64> = ring.candidates(Slot(77)).map(|node| node.0).collect();
        all.sort_unstable();
        assert_eq!(all, (1..=30).collect::<Vec<_>>());
        assert_eq!(NodeRing::new([]).candidates(Slot(0)).count(), 0);
    }

    #[test]
    fn new_node_takes_few_slots_and_none_move_between_other_nodes() {
        let before = first_candidates(9, 1024);
        let after = first_candidates(10, 1024);
        let moved: Vec<_> = before.iter().zip(&after).filter(|(a, b)| a != b).collect();
        assert!(moved.iter().all(|(_, to)| **to == 10));
        assert!((60..150).contains(&moved.len()), "{}", moved.len());
    }
}
