//! The records of slow storage nodes, and the condition under which writes need not wait for one.

use crate::{ClusterMember, ClusterState, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval at which insert and select nodes renew their report of a slow node.
pub const SLOW_REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The kind of call whose latency is measured.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum NodeOperation {
    Write,
    Read,
}

impl NodeOperation {
    /// Returns the name used in logs and metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
        }
    }
}

/// Records whether a member is a latency outlier.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MemberSlowness {
    /// The operations for which the node is slow.
    pub reports: BTreeSet<NodeOperation>,
    /// Present from the start of a bypass until the node is in sync again.
    pub bypass: Option<WriteBypass>,
}

/// Lets writes skip a slow node. The node is stale meanwhile, and receives its spans as *mirrored hints*: each is
/// stored on both `holders`.
///
/// A stale marker cannot be cleared while a hint holder is down. With single hints, one failed node could therefore
/// leave the slots that it shares with the slow node without an in-sync replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WriteBypass {
    /// The generation of the stale marker that the bypass has set.
    pub generation: u64,
    pub holders: [NodeId; 2],
    /// False once writes wait for the node again, and it only has to catch up.
    pub is_active: bool,
    /// The holders that store only mirrored hints, so that the other holder can deliver them all. Only visible to
    /// storage nodes.
    pub redundant_holders: BTreeSet<NodeId>,
}

/// A change to a member's [`MemberSlowness`]. Only the leader proposes changes other than `Report`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SlownessChange {
    /// An insert or select node has found the member to be an outlier.
    Report(NodeOperation),
    /// The report was not renewed.
    Expire(NodeOperation),
    /// Marks the member as stale and starts a bypass. Has no effect unless [`ClusterState::can_bypass`] holds.
    BeginBypass { holders: [NodeId; 2] },
    /// Makes writes wait for the member again.
    EndBypass,
    /// Stops waiting for the hints on a holder that is down. Has no effect unless that holder is redundant.
    DismissHolder(NodeId),
}

impl MemberSlowness {
    pub fn is_slow(&self, operation: NodeOperation) -> bool {
        self.reports.contains(&operation)
    }

    pub fn active_bypass(&self) -> Option<&WriteBypass> {
        self.bypass.as_ref().filter(|bypass| bypass.is_active)
    }

    /// True if all hints for this member on `holder` are also on another node.
    pub fn is_redundant_holder(&self, holder: NodeId) -> bool {
        let bypass = self.bypass.as_ref();
        bypass.is_some_and(|bypass| bypass.redundant_holders.contains(&holder))
    }
}

impl ClusterState {
    /// Returns the other replicas of all history entries that `node` holds, or `None` if it is the only replica of one.
    pub fn replica_partners(&self, node: NodeId) -> Option<BTreeSet<NodeId>> {
        let mut partners = BTreeSet::new();
        let entries = self.placement.slots.iter().flatten();
        for entry in entries.filter(|entry| entry.replicas.contains(&node)) {
            if entry.replicas.len() < 2 {
                return None;
            }
            partners.extend(entry.replicas.iter().copied().filter(|id| *id != node));
        }
        Some(partners)
    }

    /// True if writes may skip `node`: it is slow, and all its data has other replicas, all of which are in sync. So at
    /// most one replica of a history entry is bypassed, and never the last one.
    pub fn can_bypass(&self, node: NodeId, holders: [NodeId; 2]) -> bool {
        let is_slow = |member: &ClusterMember| member.slowness.is_slow(NodeOperation::Write) && !member.stopped;
        let serves_reads = |id: NodeId| {
            self.member(id)
                .is_some_and(|member| member.in_sync() && !member.stopped)
        };
        // A stale node delays the rebalancing and tiering that free space.
        let lacks_space = self.members.values().any(|member| member.full || member.disk_pressure);
        self.member(node).is_some_and(is_slow)
            && !lacks_space
            && holders[0] != holders[1]
            && holders.iter().all(|holder| self.can_hold_mirrored_hints(*holder))
            && self
                .replica_partners(node)
                .is_some_and(|partners| partners.into_iter().all(serves_reads))
    }

    /// True if writes can wait for this node in place of a slow one.
    pub fn can_hold_mirrored_hints(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|member| {
            member.is_active() && member.in_sync() && !member.stopped && !member.slowness.is_slow(NodeOperation::Write)
        })
    }
}
