//! A storage node as the cluster knows it.

use crate::cluster::{Asked, GivenFlags, Incarnation, LifecycleFlags, NodeId, SettingsOfFlags};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Where a node is in its life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberState {
    /// Holds slots and takes new ones.
    Active,
    /// Keeps what it has and takes no new slots, until it holds none.
    Draining,
    /// It has not been heard of for long: others take its place, until it is back.
    Away,
}

/// The node misses something that was acknowledged: reads go to others until it has caught up.
///
/// A mark is lifted in two steps, so that no hint for the node is left behind. First `closing` is set: from then on no
/// node takes a hint of this generation. When each node that may hold hints has seen that and holds none, the mark goes.
/// A write that fails in between marks the node anew, with the next generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// Counts the marks of this node, from 1
    pub generation: u64,
    pub closing: bool,
}

/// One storage node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// `host:port` of its one listener
    pub addr: String,
    /// Replicas of a slot lie in different zones where there are enough. May be empty.
    pub zone: String,
    pub incarnation: Incarnation,
    pub state: MemberState,
    pub mark: Option<Mark>,
    /// The generation of its last mark, lifted or not
    pub generation: u64,
    /// Its disk is nearly full: it takes no spans
    pub full: bool,
    /// Its disk has no room for its share of the slots, and the others have: they own them. A matter of the storage nodes:
    /// others see nothing of it
    #[serde(default)]
    pub crowded: bool,
    /// It has said that it stops. It holds no read lease then, and takes none before it has said that it is back: who has a
    /// write acknowledged that it missed need not wait for the end of one.
    #[serde(default)]
    pub stopped: bool,
    /// What its flags said when they were last given; unknown until it has told. A matter of the storage nodes, as all that
    /// follows: others see nothing of it
    #[serde(default)]
    pub flags: Option<SettingsOfFlags>,
    /// The flags that it was started with, as it has told them
    #[serde(default)]
    pub given: Option<GivenFlags>,
    /// What these ask for and an operator has not accepted
    #[serde(default)]
    pub asked: Asked,
    /// The nodes that may keep hints for it while it is marked. `None`: any, as that was marked under an earlier release
    #[serde(default)]
    pub hint_holders: Option<BTreeSet<NodeId>>,
    /// How often it has noticed that its disk was put back to an earlier state. A matter of the storage nodes: others see none
    #[serde(default)]
    pub life: u64,
    /// `None` until it has reported them. Only storage nodes see them
    #[serde(default)]
    pub lifecycle: Option<LifecycleFlags>,
}

/// A node that becomes a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewMember {
    pub id: NodeId,
    /// `host:port` of its one listener
    pub addr: String,
    /// May be empty
    pub zone: String,
    pub incarnation: Incarnation,
}

impl From<NewMember> for Member {
    /// A member as it is added: in sync.
    fn from(new: NewMember) -> Self {
        Self {
            id: new.id,
            addr: new.addr,
            zone: new.zone,
            incarnation: new.incarnation,
            state: MemberState::Active,
            mark: None,
            generation: 0,
            full: false,
            crowded: false,
            stopped: false,
            flags: None,
            given: None,
            asked: Asked::default(),
            hint_holders: None,
            life: 0,
            lifecycle: None,
        }
    }
}

impl Member {
    pub fn is_active(&self) -> bool {
        self.state == MemberState::Active
    }

    /// Whether it shall own its share of the slots.
    pub fn takes_share(&self) -> bool {
        self.is_active() && !self.crowded
    }

    /// Whether nothing that was acknowledged is missing on it.
    pub fn in_sync(&self) -> bool {
        self.mark.is_none()
    }

    /// Whether another node may keep hints for this one.
    pub fn may_have_hints_on(&self, other: NodeId) -> bool {
        self.hint_holders
            .as_ref()
            .is_none_or(|holders| holders.contains(&other))
    }
}
