//! Commands of the replicated state machine. Every state change is exactly one command.

use crate::{
    BackupOwnerChange, ClusterId, ClusterSettings, CountdownTick, DiskLimit, DownsamplingChange, DownsamplingRequest,
    ErasureChange, ExplicitFlags, FeatureLevel, LifecycleFlags, LossRegistry, MembersKey, NewMember, NodeId,
    NodeWeight, PartitionReopening, PendingDiskLimit, ReaderAssignment, RemoteWriteLease, ResolvedFlags,
    SessionRevocations, SlotOwners, SlotSet, SlownessChange, SplitBrainBranch, TenantChange, TieringChange,
    TransferSpec, VerificationChange,
};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A change to the cluster state. Any input that depends on a clock, a disk or a hash library is part of the command,
/// so every node that applies it reaches the same state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClusterCommand {
    /// Creates the cluster, at version 1 and epoch 1.
    Init {
        cluster: ClusterId,
        settings: ClusterSettings,
        members: Vec<NewMember>,
        /// The owners of each slot, as computed by [`crate::compute_placement`] from an empty placement.
        owners: SlotOwners,
        /// The member that previously ran standalone. It holds all data written under epoch 0.
        standalone: Option<NodeId>,
        /// The latest day that any span written so far can belong to. Only meaningful with `standalone`.
        last_day: Date,
        /// See [`crate::DownsamplingState::standalone_closed_before`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        closed_before: Option<Date>,
    },
    /// Adds a member, in sync and without slots.
    AddMember(NewMember),
    /// Updates a member's details after a start or an address change. A new incarnation means that its data is gone:
    /// the member is removed from the placement history, its slots start a new epoch, and it is marked as stale.
    UpdateMember {
        member: NewMember,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Marks a node as stale because it missed a write that is being acknowledged.
    #[serde(rename = "Mark")]
    MarkStale { node: NodeId },
    /// Registers a node that is about to store hints for `target` under this stale marker. Must precede the first hint,
    /// because only registered holders are checked for remaining hints.
    #[serde(rename = "KeepHints")]
    RegisterHintHolder {
        holder: NodeId,
        target: NodeId,
        generation: u64,
    },
    /// Stops waiting for the hints on a node that is down. Their targets fetch the missed spans from other replicas
    /// instead.
    #[serde(rename = "ForsakeHints")]
    AbandonHints {
        holder: NodeId,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Records that a node's disk was rolled back: the node lacks spans that it once had, and has not detected this
    /// itself.
    #[serde(rename = "Outdate")]
    MarkRolledBack {
        node: NodeId,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Like [`Self::MarkRolledBack`], for a rollback that the node detected itself. The hints that it stored are lost
    /// too.
    #[serde(rename = "SetBack")]
    ReportRollback {
        node: NodeId,
        /// Number of rollbacks that the node has detected. Repeating the same count has no effect.
        #[serde(rename = "life")]
        rollback_count: u64,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Records that insert or select nodes know a later cluster state than any storage node, so all storage disks were
    /// rolled back. Any slot may be missing spans, and it is unknown which.
    #[serde(rename = "AdmitLoss")]
    ReportStateLoss {
        /// The state version that the insert or select nodes know.
        version: u64,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Merges a split-brain branch back into the cluster, with the spans that it accepted in the meantime.
    #[serde(rename = "Reunite")]
    RejoinBranch {
        #[serde(rename = "part")]
        branch: SplitBrainBranch,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// First step of clearing a stale marker: no more hints are accepted for it.
    #[serde(rename = "BeginClose")]
    BeginClearStale { node: NodeId, generation: u64 },
    /// Second step of clearing a stale marker, once no node holds hints for it.
    #[serde(rename = "Lift")]
    ClearStale { node: NodeId, generation: u64 },
    /// Sets whether the node's disk is nearly full.
    SetFull { node: NodeId, full: bool },
    /// Sets whether the node is under disk pressure. If so, its slots go to the other nodes; otherwise it gets its
    /// share back.
    #[serde(rename = "SetCrowded")]
    SetDiskPressure {
        node: NodeId,
        #[serde(rename = "crowded")]
        disk_pressure: bool,
    },
    /// Records that the node has released its read lease and is about to stop, or that it is running again.
    SetStopped { node: NodeId, stopped: bool },
    /// Sets the weights of these members. They take effect with the next [`Self::Place`].
    SetWeights(BTreeMap<NodeId, NodeWeight>),
    /// Changes the settings. A new replication factor takes effect with the next [`Self::Place`].
    SetSettings(ClusterSettings),
    /// Sets the retention period at an operator's request.
    SetRetention { seconds: u64 },
    /// Occurs only in stored logs: the form of [`Self::ReportExplicitFlags`] that does not distinguish defaults from
    /// explicit flags.
    ReportFlags {
        node: NodeId,
        flags: ResolvedFlags,
        /// True if the node was already a member when its process started, so a differing value is not a mistake made
        /// while adding a node.
        restarted: bool,
    },
    /// Reports the flags that a member was started with. A higher replication factor or a longer retention applies to
    /// the whole cluster immediately; a lower value needs an operator's confirmation.
    #[serde(rename = "TellFlags")]
    ReportExplicitFlags {
        node: NodeId,
        given: ExplicitFlags,
        /// As in [`Self::ReportFlags`].
        restarted: bool,
    },
    /// A member reports the flags from which the trash period and the tiering schedule are derived.
    ReportLifecycle { node: NodeId, flags: LifecycleFlags },
    /// An administrator makes read-only partitions writable again, and pauses making others read-only.
    ReopenPartitions(PartitionReopening),
    /// Like `ReopenPartitions`, but includes partitions that are cold or permanently downsampled.
    ReopenFinalPartitions(PartitionReopening),
    /// Sets or clears a pending disk limit: a new limit in a member's flags that its disk already exceeds, and that
    /// needs an operator's confirmation.
    #[serde(rename = "AskLimit")]
    SetPendingDiskLimit {
        node: NodeId,
        #[serde(rename = "asked")]
        pending: Option<PendingDiskLimit>,
    },
    /// An operator confirms that partitions may be deleted to meet this limit, on all nodes where it is pending.
    #[serde(rename = "AcceptLimit")]
    ConfirmDiskLimit(DiskLimit),
    /// A disk has no space for the days before this one, so all nodes drop them. In stored logs of level 1, it also
    /// stands for age-based retention.
    SetOldestDay(Date),
    /// Restores days that were dropped for lack of disk space, from this day on, unless they are past their retention.
    #[serde(rename = "KeepAgainFrom")]
    RestoreDaysFrom(Date),
    /// Advances the trash countdowns and deletes the days whose countdown has ended.
    #[serde(rename = "AgeBin")]
    AgeTrash(CountdownTick),
    /// Deletes the days before `before` from every trash early, because a disk needs the space or an operator requested
    /// it.
    #[serde(rename = "EmptyBin")]
    EmptyTrash { before: Date },
    /// Ends [`crate::ClusterState::restore_hold`]. The days in the trash get the full trash period.
    ReleaseRestoreHold,
    /// Sets the day that the age of partitions is measured from.
    SetToday {
        day: Date,
        /// True if the day does not directly follow the previous one. Spans of that day were found, or an operator
        /// confirmed it.
        is_jump: bool,
    },
    /// Assigns slots to new owners under the next epoch.
    Place {
        /// The epoch that `owners` was computed from.
        epoch: Epoch,
        /// The new owners of each slot.
        owners: SlotOwners,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Starts moving all data off the node.
    Drain { node: NodeId },
    /// Drains all of `nodes`, provided that the `remaining` ones, on which their data was found to fit, are still active.
    DrainOnto {
        nodes: Vec<NodeId>,
        remaining: BTreeSet<NodeId>,
    },
    /// Removes a node that holds no data from the cluster.
    Remove { node: NodeId },
    /// Makes a draining or down member active again.
    Rejoin { node: NodeId },
    /// Declares a member down because it has been unreachable for a long time.
    #[serde(rename = "SetAway")]
    SetDown { node: NodeId },
    /// Replaces a member whose disk is lost with an empty node that has started at the same address.
    Supersede {
        old: NodeId,
        member: NewMember,
        /// The latest day that any span written so far can belong to.
        last_day: Date,
    },
    /// Rejects all further writes under this and earlier epochs.
    Seal { epoch: Epoch },
    /// Schedules transfers atomically: either all are accepted or none.
    #[serde(rename = "PlanMoves")]
    PlanTransfers(Vec<TransferSpec>),
    /// The target of a transfer starts or restarts it.
    BeginTransfer { id: u64 },
    /// The target of a transfer has fetched all data from its source.
    CompleteTransfer { id: u64, attempt: u64 },
    /// Cancels a transfer.
    CancelTransfer { id: u64 },
    /// A former owner of the slots drops its replica of these epochs. The current owners already have the data.
    Release {
        slots: SlotSet,
        epochs: (Epoch, Epoch),
        node: NodeId,
    },
    /// Announces the next readers of the slots, or switches to them.
    SetReaders(ReaderAssignment),
    /// Changes the deployment's identity in its backup location.
    BackupOwner(BackupOwnerChange),
    /// Pauses or resumes rebalancing.
    PauseTransfers { paused: bool },
    /// Sets whether stored spans stay on their nodes when slots are reassigned for balance.
    KeepHistory { keep: bool },
    /// Sets [`crate::RebalancingState::bytes_per_second`].
    SetTransferRate { bytes_per_second: Option<u64> },
    /// Requests, begins or advances a comparison of all replicas.
    Verification(VerificationChange),
    /// Accepts a loss at once, whatever copies exist. Members of release 0.7.0 send this.
    AcceptLoss,
    /// Gives a restored cluster its final id. Does nothing unless the cluster still has the `provisional` one.
    AssignClusterId { provisional: ClusterId, cluster: ClusterId },
    /// Starts the next epoch with the same placement, so that the current epoch can be sealed.
    NextEpoch { epoch: Epoch },
    /// Acquires or renews the remote write lease for a process outside the storage nodes, provided that its heartbeat
    /// counter (`beat`) is current.
    #[serde(rename = "TakeDuty")]
    AcquireRemoteWriteLease(RemoteWriteLease),
    /// Submits an erasure request or advances one.
    Erase(ErasureChange),
    /// Sets a tenant's retention or quota, or records the result of a quota check.
    Tenant(TenantChange),
    /// Sets retention rules, undoes downsampling, or advances a partition to read-only, downsampled or final.
    #[serde(rename = "Keep")]
    Downsampling(DownsamplingChange),
    /// Advances the upload of a partition to object storage, or its rewrite or removal there.
    #[serde(rename = "Bucket")]
    Tiering(TieringChange),
    /// Records that a node is slow, or changes how writes treat it.
    Slowness { node: NodeId, change: SlownessChange },
    /// A no-op. Its response carries the state version after all preceding commands.
    Barrier,
    /// Allows commands up to this feature level. `members` must be the complete membership, and all of them support the
    /// level.
    RaiseLevel {
        level: FeatureLevel,
        members: BTreeSet<NodeId>,
    },
    /// Distributes the members' shared key, or starts requiring it between members.
    ShareKey {
        key: MembersKey,
        #[serde(rename = "demanded")]
        enforced: bool,
    },
    /// Begins a [`crate::LossAcceptance`], if spans are lost.
    RequestLossAcceptance,
    /// The node has done its part of the [`crate::LossAcceptance`], according to the state of this version.
    ReportCopiesFetched { node: NodeId, version: u64 },
    /// Makes all members free the space of the spans that have moved away, or are still moving.
    RequestReclaim,
    /// The node has no such spans left, according to the state of this version.
    ReportReclaimed { node: NodeId, version: u64 },
    /// Merges these records into [`crate::ClusterState::losses`].
    RecordLosses(LossRegistry),
    /// Merges these revocations into [`crate::ClusterState::revoked_sessions`].
    RevokeSessions(SessionRevocations),
    /// Adds the name to [`crate::ClusterState::tenant_names`], unless the tenant already has one.
    BindTenantName { tenant: TenantId, name: String },
}

impl ClusterCommand {
    /// Returns the feature level that the cluster must have reached before this command may be proposed. A new command
    /// gets the next level. So does a new field of a command, because a member that lacks the field would ignore it
    /// and reach a different state.
    pub fn level(&self) -> FeatureLevel {
        match self {
            Self::RequestLossAcceptance
            | Self::ReportCopiesFetched { .. }
            | Self::RequestReclaim
            | Self::ReportReclaimed { .. }
            | Self::RecordLosses(_) => FeatureLevel::DURABILITY,
            Self::BindTenantName { .. } | Self::RevokeSessions(_) => FeatureLevel::ACCESS,
            // An earlier release cannot decode such a rule.
            Self::Downsampling(DownsamplingChange::Request(DownsamplingRequest::SetRules(Some(rules))))
                if rules.search_fields() =>
            {
                FeatureLevel::ACCESS
            }
            Self::Init { .. }
            | Self::AddMember(_)
            | Self::UpdateMember { .. }
            | Self::MarkStale { .. }
            | Self::RegisterHintHolder { .. }
            | Self::AbandonHints { .. }
            | Self::MarkRolledBack { .. }
            | Self::ReportRollback { .. }
            | Self::ReportStateLoss { .. }
            | Self::RejoinBranch { .. }
            | Self::BeginClearStale { .. }
            | Self::ClearStale { .. }
            | Self::SetFull { .. }
            | Self::SetDiskPressure { .. }
            | Self::SetStopped { .. }
            | Self::SetWeights(_)
            | Self::SetSettings(_)
            | Self::SetRetention { .. }
            | Self::ReportFlags { .. }
            | Self::ReportExplicitFlags { .. }
            | Self::ReportLifecycle { .. }
            | Self::ReopenPartitions(_)
            | Self::ReopenFinalPartitions(_)
            | Self::SetPendingDiskLimit { .. }
            | Self::ConfirmDiskLimit(_)
            | Self::SetOldestDay(_)
            | Self::RestoreDaysFrom(_)
            | Self::AgeTrash(_)
            | Self::EmptyTrash { .. }
            | Self::ReleaseRestoreHold
            | Self::SetToday { .. }
            | Self::Place { .. }
            | Self::Drain { .. }
            | Self::DrainOnto { .. }
            | Self::Remove { .. }
            | Self::Rejoin { .. }
            | Self::SetDown { .. }
            | Self::Supersede { .. }
            | Self::Seal { .. }
            | Self::PlanTransfers(_)
            | Self::BeginTransfer { .. }
            | Self::CompleteTransfer { .. }
            | Self::CancelTransfer { .. }
            | Self::Release { .. }
            | Self::SetReaders(_)
            | Self::BackupOwner(_)
            | Self::PauseTransfers { .. }
            | Self::KeepHistory { .. }
            | Self::SetTransferRate { .. }
            | Self::Verification(_)
            | Self::AcceptLoss
            | Self::AssignClusterId { .. }
            | Self::NextEpoch { .. }
            | Self::AcquireRemoteWriteLease(_)
            | Self::Erase(_)
            | Self::Tenant(_)
            | Self::Downsampling(_)
            | Self::Tiering(_)
            | Self::Slowness { .. }
            | Self::Barrier
            | Self::RaiseLevel { .. }
            | Self::ShareKey { .. } => FeatureLevel::BASELINE,
        }
    }
}
