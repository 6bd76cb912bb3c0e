//! What flags ask for that would delete spans, or copies of them. It waits until an operator accepts it.
//!
//! A flag is easily wrong: a node is started by hand, a file is copied, a digit is missing. What it would delete does not come
//! back. So a flag that keeps less than before is only written down here, and an operator's command alone makes it hold.

use crate::cluster::{ClusterState, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How much disk space may be used before the oldest days are deleted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum DiskLimit {
    /// `--retention.maxDiskUsagePercent`
    Percent(u8),
    /// `--retention.maxDiskSpaceUsageBytes`
    Bytes(u64),
}

/// A limit that a node's disk exceeds already, and that it has not lived with so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AskedLimit {
    pub limit: DiskLimit,
    /// Days before this one would be deleted, in days since 1970-01-01, UTC
    pub first_day_kept: u32,
    /// An operator has accepted it, and the node has not said yet that it lives with it
    #[serde(default)]
    pub is_accepted: bool,
}

/// What the flags of one node ask for and does not hold yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Asked {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
    #[serde(default)]
    pub disk_limit: Option<AskedLimit>,
}

/// One thing that waits for an operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Waiting {
    /// Fewer copies of each span
    Copies(u8),
    /// A shorter retention
    Retention { seconds: u64 },
    /// A lower limit of the disk; days before the first one kept would be deleted
    DiskLimit { limit: DiskLimit, first_day_kept: u32 },
}

impl Asked {
    /// What of it waits.
    pub fn waiting(&self) -> impl Iterator<Item = Waiting> + use<> {
        let copies = self.replication_factor.map(Waiting::Copies);
        let retention = self.retention_seconds.map(|seconds| Waiting::Retention { seconds });
        let limit = self.disk_limit.filter(|asked| !asked.is_accepted);
        let limit = limit.map(|asked| Waiting::DiskLimit {
            limit: asked.limit,
            first_day_kept: asked.first_day_kept,
        });
        copies.into_iter().chain(retention).chain(limit)
    }
}

impl ClusterState {
    /// All that waits, with the nodes whose flags ask for it.
    pub fn waiting(&self) -> BTreeMap<Waiting, Vec<NodeId>> {
        let mut all: BTreeMap<Waiting, Vec<NodeId>> = BTreeMap::new();
        for member in self.members.values() {
            for waiting in member.asked.waiting() {
                all.entry(waiting).or_default().push(member.id);
            }
        }
        all
    }
}
