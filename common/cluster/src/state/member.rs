//! The record of a storage node in the cluster state.

use crate::{
    ExplicitFlags, Incarnation, LifecycleFlags, MemberPendingChanges, MemberSlowness, NodeId, NodeWeight, ResolvedFlags,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The lifecycle state of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberState {
    /// Owns slots and can be assigned new ones.
    Active,
    /// Keeps its data but is assigned no new slots, until it holds none.
    Draining,
    /// Unreachable for a long time. Other nodes take over its slots until it returns.
    #[serde(rename = "Away")]
    Down,
}

/// Marks a node that missed an acknowledged write. Reads go to other replicas until it has caught up.
///
/// A marker is cleared in two steps, so that no hint for the node is left behind. First `closing` is set, after which
/// no node accepts hints of this generation. The marker is removed once every possible hint holder has seen that and
/// holds no hints. A write that fails in between marks the node again, with the next generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StaleMarker {
    /// Counts the stale markers of this node, starting at 1.
    pub generation: u64,
    pub closing: bool,
}

/// A storage node that is a member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterMember {
    pub id: NodeId,
    /// `host:port` of the node's only listener.
    pub addr: String,
    /// The replicas of a slot are placed in different zones if there are enough zones. May be empty.
    pub zone: String,
    pub incarnation: Incarnation,
    pub state: MemberState,
    #[serde(rename = "mark")]
    pub stale_marker: Option<StaleMarker>,
    /// The generation of the last stale marker, whether or not it has been cleared.
    pub generation: u64,
    /// True if the disk is nearly full, so the node accepts no spans.
    pub full: bool,
    /// True if the disk has no space for the node's share of the slots, so other nodes with free space own them. Only
    /// visible to storage nodes.
    #[serde(default)]
    #[serde(rename = "crowded")]
    pub disk_pressure: bool,
    /// True if the node has announced that it is stopping. It then holds no read lease and acquires none until it has
    /// announced its return, so a write that it missed can be acknowledged without waiting for a lease to expire.
    #[serde(default)]
    pub stopped: bool,
    #[serde(default)]
    pub slowness: MemberSlowness,
    /// The values of its flags when they were last set; `None` until it has reported them. This and all following
    /// fields are only visible to storage nodes.
    #[serde(default)]
    pub flags: Option<ResolvedFlags>,
    /// The explicit flags that it reported at its last start.
    #[serde(default)]
    #[serde(rename = "given")]
    pub explicit_flags: Option<ExplicitFlags>,
    /// Changes that these flags request and that an operator has not confirmed.
    #[serde(default)]
    #[serde(rename = "asked")]
    pub pending: MemberPendingChanges,
    /// The nodes that may store hints for this one while it is stale. `None` means any node, because the marker was set
    /// at feature level 1.
    #[serde(default)]
    pub hint_holders: Option<BTreeSet<NodeId>>,
    /// Number of disk rollbacks that the node has detected. Only visible to storage nodes.
    #[serde(default)]
    #[serde(rename = "life")]
    pub rollback_count: u64,
    /// `None` until the node has reported them. Only visible to storage nodes.
    #[serde(default)]
    pub lifecycle: Option<LifecycleFlags>,
    /// Determines its share of the slots. Only visible to storage nodes.
    #[serde(default)]
    pub weight: NodeWeight,
}

/// A node that is joining the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewMember {
    pub id: NodeId,
    /// `host:port` of the node's only listener.
    pub addr: String,
    /// May be empty.
    pub zone: String,
    pub incarnation: Incarnation,
}

impl From<NewMember> for ClusterMember {
    /// A new member starts out in sync.
    fn from(new: NewMember) -> Self {
        Self {
            id: new.id,
            addr: new.addr,
            zone: new.zone,
            incarnation: new.incarnation,
            state: MemberState::Active,
            stale_marker: None,
            generation: 0,
            full: false,
            disk_pressure: false,
            stopped: false,
            slowness: MemberSlowness::default(),
            flags: None,
            explicit_flags: None,
            pending: MemberPendingChanges::default(),
            hint_holders: None,
            rollback_count: 0,
            lifecycle: None,
            weight: NodeWeight::default(),
        }
    }
}

impl ClusterMember {
    pub fn is_active(&self) -> bool {
        self.state == MemberState::Active
    }

    /// True if the member should own its share of the slots.
    pub fn can_own_slots(&self) -> bool {
        self.is_active() && !self.disk_pressure
    }

    /// True if the member has not missed any acknowledged write.
    pub fn in_sync(&self) -> bool {
        self.stale_marker.is_none()
    }

    /// True if `other` may store hints for this member.
    pub fn may_have_hints_on(&self, other: NodeId) -> bool {
        self.hint_holders
            .as_ref()
            .is_none_or(|holders| holders.contains(&other))
    }
}
