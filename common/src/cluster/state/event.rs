//! What commands have changed, as [`crate::cluster::apply`] tells it.

use crate::cluster::{ClusterId, Level, NodeId};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};

/// What a command has changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Event {
    Initialised,
    MemberAdded(NodeId),
    /// Its address, zone or incarnation
    MemberUpdated(NodeId),
    Marked {
        node: NodeId,
        generation: u64,
    },
    /// Another node may keep hints for it from now on
    HintsKept {
        holder: NodeId,
        target: NodeId,
    },
    /// The hints that a node keeps are given up
    HintsForsaken(NodeId),
    Closing {
        node: NodeId,
        generation: u64,
    },
    Lifted {
        node: NodeId,
        generation: u64,
    },
    /// Whether the node is full
    Full {
        node: NodeId,
        full: bool,
    },
    /// Whether the node owns no slots for want of room
    Crowded {
        node: NodeId,
        crowded: bool,
    },
    /// Whether the node has said that it stops
    Stopped {
        node: NodeId,
        stopped: bool,
    },
    SettingsChanged,
    /// The node has said what its flags are
    FlagsReported(NodeId),
    OldestDay(u32),
    /// Time has passed for the bin, or days have left it: none before this one is on the disks any more
    GoneBefore(u32),
    /// Age is counted from this day
    Today(u32),
    /// Spans are written under this epoch from now on
    Placed(Epoch),
    Draining(NodeId),
    MemberRemoved(NodeId),
    /// It takes slots again
    Rejoined(NodeId),
    /// Others take its place
    Away(NodeId),
    /// Another node, without its data, has taken the place of one
    Superseded {
        old: NodeId,
        new: NodeId,
    },
    /// Nothing is written under this epoch and earlier ones any more
    Sealed(Epoch),
    TransferPlanned(u64),
    TransferBegun {
        id: u64,
        attempt: u64,
    },
    TransferCompleted(u64),
    TransferCancelled(u64),
    /// The node gave up what others have
    Released(NodeId),
    TransfersPaused(bool),
    LossAccepted,
    LevelRaised(Level),
    /// The members have a key in common, and may demand it
    KeyShared {
        demanded: bool,
    },
    /// This process has the duty that one has at a time
    DutyTaken(u64),
    /// A part of the cluster that had gone on without the others is back
    Reunited(ClusterId),
    /// The storage nodes have forgotten a part of the cluster's history
    LossAdmitted,
    /// There is another order to erase, or one has come a step further
    ErasuresChanged,
    /// A tenant has another retention or quota, or sees other days
    TenantsChanged,
    /// There are other keep rules, or a day has come a step further
    KeepingChanged,
    /// A day has come a step further on its way into the bucket, or out of it
    BucketChanged,
    /// What only a leader of a later release knows
    #[serde(untagged)]
    Newer(serde_json::Value),
}

impl Event {
    /// Whether a node may now hold other spans of a closed day than before. Then what replicas have told of it no longer counts.
    pub(in crate::cluster) fn may_change_holdings(&self) -> bool {
        matches!(
            self,
            Self::Placed(_)
                | Self::TransferPlanned(_)
                | Self::Released(_)
                | Self::LossAccepted
                | Self::LossAdmitted
                | Self::Reunited(_)
                | Self::ErasuresChanged
        )
    }
}

/// An accepted command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Applied {
    /// Of the state afterwards
    pub version: u64,
    /// In order; none where the state was already as asked, and then the version has not grown
    pub events: Vec<Event>,
}

/// The one event of a command that may have found the state as it was asked.
pub(crate) fn when(changed: bool, event: Event) -> Vec<Event> {
    if changed { vec![event] } else { Vec::new() }
}
