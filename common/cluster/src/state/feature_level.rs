//! Feature levels: the commands that all members of a cluster support. During a rolling upgrade, members run two
//! different releases, and a node's Raft state machine halts on a command that it cannot decode. A new command is
//! therefore only proposed once no member runs a release that lacks it.
//!
//! The levels below [`FeatureLevel::BASELINE`] matter only to the state machine, which must replay stored Raft logs
//! with the result that they had when they were written.

use serde::{Deserialize, Serialize};

/// A set of commands and their semantics. Each level includes all earlier ones. A release that adds a command or
/// changes the semantics of one adds a level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a state before its first raise.
    pub const FIRST: Self = Self(1);
    /// Stale markers record the nodes that store hints.
    pub const HINT_HOLDERS: Self = Self(2);
    /// The placement records the loss of spans that were only stored as hints.
    pub const LOST_HINTS: Self = Self(3);
    /// Changes that shorten retention or delete data need an operator's confirmation, and nodes report their disk
    /// usage.
    pub const CONFIRMATIONS: Self = Self(4);
    /// Expired partitions stay in the trash for a while.
    pub const TRASH: Self = Self(5);
    /// Partitions can be moved to object storage.
    pub const TIERING: Self = Self(9);
    /// Recovery: bucket ownership, cluster-wide lifecycle settings.
    pub const RECOVERY: Self = Self(10);
    /// Slots have assigned readers, nodes have weights, and history can stay where it was written.
    pub const SCALE_OUT: Self = Self(11);
    /// Replicas are verified, and the rate of transfers is a cluster setting.
    pub const VERIFICATION: Self = Self(13);
    /// Copies of lost spans are fetched before the loss is accepted. The state records losses, evictions and requests to
    /// reclaim space.
    pub const DURABILITY: Self = Self(14);
    /// The state records ended sessions and the names of tenants. Retention rules may search several fields.
    pub const ACCESS: Self = Self(15);
    /// The lowest level that a member must support. The leader raises a cluster to it before any other command, and
    /// a node uses no state below it, so only the later levels need checks.
    pub const BASELINE: Self = Self::VERIFICATION;
    /// The highest level that this binary supports.
    pub const NEWEST: Self = Self::ACCESS;
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}
