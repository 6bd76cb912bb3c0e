//! What all members of a cluster understand. During an upgrade nodes of two releases are members side by side, and the
//! consensus of a node that cannot read a command stops: so a command that an earlier release does not know is proposed only
//! once no member runs that release any more.

use serde::{Deserialize, Serialize};

/// A set of commands, and what they mean. Each contains the ones before it. A release that adds a command, or gives one another
/// meaning, adds a level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Level(pub u32);

impl Level {
    /// Of the first release, which says nothing of levels.
    pub const FIRST: Self = Self(1);
    /// Marks name the nodes that keep hints.
    pub const HINT_HOLDERS: Self = Self(2);
    /// Slots say that spans are lost which were only kept as hints.
    pub const LOST_HINTS: Self = Self(3);
    /// What shortens or deletes waits for an operator, and nodes tell how full their disks are.
    pub const GUARDED: Self = Self(4);
    /// Days that are no longer kept stay in the bin for a while.
    pub const BIN: Self = Self(5);
    /// Spans can be erased, and nodes add events to spans that come apart from them.
    pub const ERASURE: Self = Self(6);
    /// Tenants can have a retention and a quota of their own.
    pub const TENANTS: Self = Self(7);
    /// Days can be closed, and thinned by keep rules.
    pub const KEEPING: Self = Self(8);
    /// Days can be moved to a bucket.
    pub const BUCKET: Self = Self(9);
    /// Recovery: bucket ownership, cluster-wide lifecycle settings.
    pub const RECOVERY: Self = Self(10);
    /// What this program understands.
    pub const NEWEST: Self = Self::RECOVERY;
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}
