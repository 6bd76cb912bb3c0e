//! Pending changes: flag values that would delete spans or replicas, and therefore need an operator's confirmation.
//!
//! Flags are easy to get wrong: a node is started by hand, a file is copied, a digit is missing. Deleted data cannot be
//! recovered. A flag that would retain less data is therefore only recorded here, and takes effect only through an
//! admin command.

use crate::{ClusterState, NodeId};
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A limit on disk usage, above which the oldest partitions are deleted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum DiskLimit {
    /// `--retention.maxDiskUsagePercent`
    Percent(u8),
    /// `--retention.maxDiskSpaceUsageBytes`
    Bytes(u64),
}

/// A new disk limit that a node's disk already exceeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingDiskLimit {
    pub limit: DiskLimit,
    /// Days before this one would be deleted.
    pub first_day_kept: Date,
    /// True if an operator has confirmed the limit, but the node has not yet reported that it applies it.
    #[serde(default)]
    pub is_accepted: bool,
}

/// The changes that one node's flags request and that are not in effect yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MemberPendingChanges {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
    #[serde(default)]
    pub disk_limit: Option<PendingDiskLimit>,
}

/// A change that needs an operator's confirmation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PendingChange {
    /// A lower replication factor.
    ReplicationFactor(u8),
    /// A shorter retention
    Retention { seconds: u64 },
    /// A lower disk limit. Days before `first_day_kept` would be deleted.
    DiskLimit { limit: DiskLimit, first_day_kept: Date },
}

impl MemberPendingChanges {
    /// Returns the changes that have not been confirmed.
    pub fn unconfirmed(&self) -> impl Iterator<Item = PendingChange> + use<> {
        let replication_factor = self.replication_factor.map(PendingChange::ReplicationFactor);
        let retention = self
            .retention_seconds
            .map(|seconds| PendingChange::Retention { seconds });
        let limit = self.disk_limit.filter(|pending| !pending.is_accepted);
        let limit = limit.map(|pending| PendingChange::DiskLimit {
            limit: pending.limit,
            first_day_kept: pending.first_day_kept,
        });
        replication_factor.into_iter().chain(retention).chain(limit)
    }
}

impl ClusterState {
    /// Returns all pending changes, each with the nodes whose flags request it.
    pub fn pending_changes(&self) -> BTreeMap<PendingChange, Vec<NodeId>> {
        let mut all: BTreeMap<PendingChange, Vec<NodeId>> = BTreeMap::new();
        for member in self.members.values() {
            for change in member.pending.unconfirmed() {
                all.entry(change).or_default().push(member.id);
            }
        }
        all
    }
}
