//! Events that [`crate::apply()`] returns to describe the effect of a command.

use crate::{ClusterId, FeatureLevel, NodeId};
use common_model::date::Date;
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};

/// A state change caused by a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClusterEvent {
    Initialised,
    /// A restored cluster got its final id.
    ClusterIdAssigned(ClusterId),
    MemberAdded(NodeId),
    /// The member's address, zone, weight or incarnation changed.
    MemberUpdated(NodeId),
    #[serde(rename = "Marked")]
    MarkedStale {
        node: NodeId,
        generation: u64,
    },
    /// `holder` may store hints for `target` from now on.
    #[serde(rename = "HintsKept")]
    HintHolderRegistered {
        holder: NodeId,
        target: NodeId,
    },
    /// The hints stored on this node were abandoned.
    #[serde(rename = "HintsForsaken")]
    HintsAbandoned(NodeId),
    #[serde(rename = "Closing")]
    StaleMarkerClosing {
        node: NodeId,
        generation: u64,
    },
    #[serde(rename = "Lifted")]
    StaleMarkerCleared {
        node: NodeId,
        generation: u64,
    },
    /// The reports or the bypass of a slow node changed.
    SlownessChanged(NodeId),
    /// The node's disk became full, or is no longer full.
    Full {
        node: NodeId,
        full: bool,
    },
    /// The node gave up its slots for lack of disk space, or gets its share back.
    #[serde(rename = "Crowded")]
    DiskPressure {
        node: NodeId,
        #[serde(rename = "crowded")]
        disk_pressure: bool,
    },
    /// The node announced that it is stopping, or that it is running again.
    Stopped {
        node: NodeId,
        stopped: bool,
    },
    SettingsChanged,
    /// The node reported its flags.
    FlagsReported(NodeId),
    OldestDay(Date),
    /// The trash was aged or emptied. No day before this one is stored any more.
    #[serde(rename = "GoneBefore")]
    FirstStoredDay(Date),
    /// The age of partitions is now measured from this day.
    Today(Date),
    /// New spans are now written under this epoch.
    Placed(Epoch),
    Draining(NodeId),
    MemberRemoved(NodeId),
    /// The member is active again and can own slots.
    Rejoined(NodeId),
    /// The member was declared down, and other nodes take over its slots.
    #[serde(rename = "Away")]
    Down(NodeId),
    /// A member was replaced by a new node without its data.
    Superseded {
        old: NodeId,
        new: NodeId,
    },
    /// No more writes are accepted under this or earlier epochs.
    Sealed(Epoch),
    TransferPlanned(u64),
    TransferBegun {
        id: u64,
        attempt: u64,
    },
    TransferCompleted(u64),
    TransferCancelled(u64),
    /// The node dropped replicas that other nodes also hold.
    Released(NodeId),
    /// The current or the announced readers of the slots changed.
    ReadersChanged,
    TransfersPaused(bool),
    HistoryKept(bool),
    LossAccepted,
    LevelRaised(FeatureLevel),
    /// The members have a shared key, and may require it from each other.
    KeyShared {
        #[serde(rename = "demanded")]
        enforced: bool,
    },
    /// This process holds the remote write lease.
    #[serde(rename = "DutyTaken")]
    RemoteWriteLeaseAcquired(u64),
    /// A split-brain branch rejoined the cluster.
    #[serde(rename = "Reunited")]
    BranchRejoined(ClusterId),
    /// The storage nodes have lost part of the cluster's history.
    #[serde(rename = "LossAdmitted")]
    StateLossReported,
    /// An erasure request was added or advanced.
    ErasuresChanged,
    /// A tenant's retention, quota or visible days changed.
    TenantsChanged,
    /// A tenant has received its first spans under a name.
    TenantNameBound,
    /// The retention rules changed, or a partition advanced toward being read-only, downsampled or final.
    #[serde(rename = "KeepingChanged")]
    DownsamplingChanged,
    /// A partition advanced on its way into or out of object storage.
    #[serde(rename = "BucketChanged")]
    TieringChanged,
    /// The deployment has a new job or a new id in its backup location.
    BackupOwnerChanged,
    /// A verification was requested, begun or advanced.
    VerificationChanged,
    /// The acceptance of a loss was requested, or a node has done its part.
    LossAcceptanceChanged,
    /// Reclaiming space was requested, or a node has finished it.
    ReclaimChanged,
    /// The record of losses has grown.
    LossesRecorded,
    /// Browser sessions have ended.
    SessionsRevoked,
    /// An event from a leader of a later release that this release does not know.
    #[serde(untagged)]
    Newer(serde_json::Value),
}

impl ClusterEvent {
    /// True for the first event of a command that may start a new epoch, but moves no data. That happens every day, so
    /// it must not abort downsampling or an upload, which may take longer.
    pub(crate) fn keeps_placement(&self) -> bool {
        matches!(self, Self::DownsamplingChanged | Self::VerificationChanged)
    }

    /// True if the event may change which spans of a read-only partition a node holds. That invalidates the replicas'
    /// reports on the partition.
    pub(crate) fn may_change_replica_data(&self) -> bool {
        matches!(
            self,
            Self::Placed(_)
                | Self::TransferPlanned(_)
                | Self::Released(_)
                | Self::LossAccepted
                | Self::StateLossReported
                | Self::BranchRejoined(_)
                | Self::ErasuresChanged
        )
    }
}

/// The outcome of an accepted command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommandOutcome {
    /// The state version after the command.
    pub version: u64,
    /// The events in order. Empty if the command changed nothing, in which case the version is unchanged.
    pub events: Vec<ClusterEvent>,
}

/// Returns `event` if the command changed the state, and no events otherwise.
pub(crate) fn event_if(changed: bool, event: ClusterEvent) -> Vec<ClusterEvent> {
    if changed { vec![event] } else { Vec::new() }
}
