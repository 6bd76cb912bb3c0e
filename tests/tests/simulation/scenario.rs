//! The cluster of a seed, and what happens to it besides the faults.

use super::rng::SimRng;
use super::space::SimSpace;

/// Number of nodes that bootstrap the cluster. Any others join later.
pub const INITIAL_NODES: usize = 3;
pub const ZONES: usize = 3;

/// Holds all spans of a run several times.
pub const LARGE_DISK_SPANS: u64 = 100_000;

#[derive(Clone, Copy)]
pub struct Scenario {
    pub seed: u64,
}

impl Scenario {
    /// True if the cluster has zones, starts on small disks, and gets a node with a large disk in each zone.
    pub fn doubles(self) -> bool {
        self.seed.is_multiple_of(5)
    }

    /// Includes the nodes that join.
    pub fn storage_nodes(self) -> usize {
        if self.doubles() {
            INITIAL_NODES + ZONES
        } else {
            INITIAL_NODES + usize::from(self.seed % 2 == 1)
        }
    }

    /// True if an operator pauses transfers, and starts to drain nodes.
    pub fn has_operator(self) -> bool {
        self.seed % 4 == 3
    }

    /// True if the other nodes soon replace one that is down.
    pub fn repairs(self) -> bool {
        self.seed % 4 == 2
    }

    /// True if disks are replaced by empty ones as soon as the cluster reports that all spans are fully replicated.
    pub fn replaces_disks(self) -> bool {
        self.seed % 3 == 1
    }

    pub fn zone(self, node: usize) -> String {
        if self.doubles() {
            format!("zone-{}", node % ZONES)
        } else {
            String::new()
        }
    }

    /// Depending on the seed, the small disks fill up before the joins, after them, or never.
    pub fn disk(self, node: usize) -> SimSpace {
        if self.doubles() && node < INITIAL_NODES {
            SimSpace::for_spans(1_000 + SimRng::new(self.seed, 500).below(3_000))
        } else {
            SimSpace::for_spans(LARGE_DISK_SPANS)
        }
    }
}
