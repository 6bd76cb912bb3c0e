//! What may be asked of the replicated state: each change of it is one command.

use crate::cluster::{
    AskedLimit, BinTime, BucketChange, ClusterId, DiskLimit, Duty, ErasureChange, GivenFlags, KeepChange, Level,
    LifecycleFlags, MembersKey, Move, NewMember, NodeId, Owners, Part, Reopening, Settings, SettingsOfFlags, SlotSet,
    TenantChange,
};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A change of the cluster. Whatever depends on a clock, a disk or a hash library is in the command, so that every node
/// that applies it comes to the same state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Makes the cluster, at version 1 and epoch 1.
    Init {
        cluster: ClusterId,
        settings: Settings,
        members: Vec<NewMember>,
        /// Of each slot ([`crate::cluster::place`] over no owners)
        owners: Owners,
        /// The member that was a node of its own before: all that was written under epoch 0 lies on it
        standalone: Option<NodeId>,
        /// The latest day that a span written so far may be of; of meaning with `standalone` only
        last_day: u32,
    },
    /// Adds a member, in sync and without slots.
    AddMember(NewMember),
    /// A member says who it is: after a start, or on another address. Another incarnation means that what it held is
    /// gone: it is taken out of the history, its slots begin a new epoch, and it is marked.
    UpdateMember {
        member: NewMember,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// The node missed a write that is being acknowledged.
    Mark { node: NodeId },
    /// A node is about to keep hints for another one under this mark. To be done before the first: nobody else is asked
    /// whether hints are left.
    KeepHints {
        holder: NodeId,
        target: NodeId,
        generation: u64,
    },
    /// Hints that a node keeps, which is away, are not waited for any longer: the nodes that they are for get what they miss from
    /// other replicas.
    ForsakeHints {
        holder: NodeId,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// The disk of a node was put back to an earlier state: it lacks spans that it had, and does not know it.
    Outdate {
        node: NodeId,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// As [`Self::Outdate`], which the node has noticed by itself; the hints that it kept are gone as well.
    SetBack {
        node: NodeId,
        /// How often it has noticed that. The same one does nothing again
        life: u64,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// Insert or select nodes know a later state of the cluster than all storage nodes, whose disks were put back to an earlier one:
    /// spans of any slot may be missing, and nobody knows which.
    AdmitLoss {
        /// Of the state that the others know
        version: u64,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// A part of the cluster that had gone on without the others is back, with the spans that it took meanwhile.
    Reunite {
        part: Part,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// No hints of this mark are taken any more.
    BeginClose { node: NodeId, generation: u64 },
    /// Nobody holds hints of this mark.
    Lift { node: NodeId, generation: u64 },
    /// The node's disk is nearly full, or no longer.
    SetFull { node: NodeId, full: bool },
    /// The node gives its slots to the others for want of room on its disk, or gets its share again.
    SetCrowded { node: NodeId, crowded: bool },
    /// The node has given up its read lease and is about to stop, or it is back.
    SetStopped { node: NodeId, stopped: bool },
    /// Changes settings. A new replication factor has its effect with the next [`Self::Place`].
    SetSettings(Settings),
    /// How long spans are kept, as an operator decides.
    SetRetention { seconds: u64 },
    /// As [`Self::TellFlags`] by a member of an earlier release, which does not tell defaults from what is given. While there is
    /// such a member, what is new in them holds for the whole cluster.
    ReportFlags {
        node: NodeId,
        flags: SettingsOfFlags,
        /// It was a member when its process began: what differs is no mistake of somebody who adds a node
        restarted: bool,
    },
    /// A member says which flags it was started with. More copies and a longer retention hold from then on for the whole
    /// cluster, fewer and a shorter one wait for an operator.
    TellFlags {
        node: NodeId,
        given: GivenFlags,
        /// As in [`Self::ReportFlags`]
        restarted: bool,
    },
    /// A member reports the flags from which the trash period and the tiering schedule are derived.
    ReportLifecycle { node: NodeId, flags: LifecycleFlags },
    /// An administrator makes read-only partitions writable again, and pauses the closing of partitions.
    ReopenPartitions(Reopening),
    /// A member's disk exceeds a limit of its flags that it has not lived with so far: it waits for an operator. Or that is over.
    AskLimit { node: NodeId, asked: Option<AskedLimit> },
    /// An operator accepts that days are deleted for this limit, on all nodes that ask for it.
    AcceptLimit(DiskLimit),
    /// A disk has no room for days before this one, so that all nodes drop them. The first release also has age say so.
    SetOldestDay(u32),
    /// Days from this one on are kept again, as far as they are young enough: a disk was too full for them.
    KeepAgainFrom(u32),
    /// Time has passed for the days in the bin: those whose time is over are deleted.
    AgeBin(BinTime),
    /// Days in the bins before this one are deleted before their time: a disk needs their space, or an operator says so.
    EmptyBin { before: u32 },
    /// Age is counted from this day.
    SetToday {
        day: u32,
        /// It is not the day after the last one: spans of it were found, or an operator says so
        is_jump: bool,
    },
    /// Gives slots to other owners, under the next epoch.
    Place {
        /// The epoch that `owners` was computed from
        epoch: Epoch,
        /// Of each slot
        owners: Owners,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// The node shall hold nothing in the end.
    Drain { node: NodeId },
    /// A node that holds nothing leaves.
    Remove { node: NodeId },
    /// A member that drains or was away takes slots again.
    Rejoin { node: NodeId },
    /// A member has not been heard of for long.
    SetAway { node: NodeId },
    /// A node without data has come to the address of a member whose disk is lost, and takes its place.
    Supersede {
        old: NodeId,
        member: NewMember,
        /// The latest day that a span written so far may be of
        last_day: u32,
    },
    /// Nothing is written under this epoch and earlier ones any more.
    Seal { epoch: Epoch },
    /// Moves to be made: all of them, or none.
    PlanMoves(Vec<Move>),
    /// The target of a transfer begins it, or begins it again.
    BeginTransfer { id: u64 },
    /// The target of a transfer has all that its source has.
    CompleteTransfer { id: u64, attempt: u64 },
    /// A transfer is given up.
    CancelTransfer { id: u64 },
    /// A node that no longer owns slots gives up what was written while it did; the owners have it.
    Release {
        slots: SlotSet,
        epochs: (Epoch, Epoch),
        node: NodeId,
    },
    /// Whether transfers are held up.
    PauseTransfers { paused: bool },
    /// What is on no node any more is not missed any longer.
    AcceptLoss,
    /// Begins the next epoch under the same placement, so that the present one can be sealed.
    NextEpoch { epoch: Epoch },
    /// A process beside the storage nodes has its duty from now on, or still has it, if the beat is the last one.
    TakeDuty(Duty),
    /// Somebody orders an erasure, or an order comes a step further.
    Erase(ErasureChange),
    /// An operator gives a tenant a retention or a quota, or something follows from its quota.
    Tenant(TenantChange),
    /// An operator sets keep rules or undoes a day, or a day comes a step further: it is closed, thinned, or final.
    Keep(KeepChange),
    /// A day comes a step further on its way into the bucket, is written anew there, or leaves it.
    Bucket(BucketChange),
    /// Changes nothing: whoever gets its answer knows the version that all before it have come to.
    Barrier,
    /// Commands up to this level may be proposed from now on: all of these members understand them, and there are no others.
    RaiseLevel { level: Level, members: BTreeSet<NodeId> },
    /// Gives the members a key in common, or has them demand it of each other.
    ShareKey { key: MembersKey, demanded: bool },
}

impl Command {
    /// The level that the cluster must have come to before this may be proposed. A new command gets the next level, and so
    /// does a new field of a command: an earlier release would leave it out and come to another state.
    pub fn level(&self) -> Level {
        match self {
            // The leader proposes it when all members have said that they know it.
            Self::RaiseLevel { level, .. } => *level,
            Self::KeepHints { .. } | Self::ForsakeHints { .. } => Level::HINT_HOLDERS,
            Self::SetRetention { .. }
            | Self::ReportFlags { .. }
            | Self::KeepAgainFrom(_)
            | Self::SetToday { .. }
            | Self::TakeDuty(_) => Level(2),
            Self::Outdate { .. } => Level(3),
            Self::SetBack { .. }
            | Self::ShareKey { .. }
            | Self::AdmitLoss { .. }
            | Self::Reunite { .. }
            | Self::TellFlags { .. }
            | Self::AskLimit { .. }
            | Self::AcceptLimit(_)
            | Self::SetCrowded { .. } => Level::GUARDED,
            Self::AgeBin(_) | Self::EmptyBin { .. } => Level::BIN,
            Self::Erase(_) => Level::ERASURE,
            Self::Tenant(_) => Level::TENANTS,
            Self::Keep(_) => Level::KEEPING,
            Self::Bucket(change) => change.level(),
            Self::ReportLifecycle { .. } | Self::ReopenPartitions(_) => Level::RECOVERY,
            Self::Init { .. }
            | Self::AddMember(_)
            | Self::UpdateMember { .. }
            | Self::Mark { .. }
            | Self::BeginClose { .. }
            | Self::Lift { .. }
            | Self::SetFull { .. }
            | Self::SetStopped { .. }
            | Self::SetSettings(_)
            | Self::SetOldestDay(_)
            | Self::Place { .. }
            | Self::Drain { .. }
            | Self::Remove { .. }
            | Self::Rejoin { .. }
            | Self::SetAway { .. }
            | Self::Supersede { .. }
            | Self::Seal { .. }
            | Self::PlanMoves(_)
            | Self::BeginTransfer { .. }
            | Self::CompleteTransfer { .. }
            | Self::CancelTransfer { .. }
            | Self::Release { .. }
            | Self::PauseTransfers { .. }
            | Self::AcceptLoss
            | Self::NextEpoch { .. }
            | Self::Barrier => Level::FIRST,
        }
    }
}
