//! Determines which commands may safely take effect long after their proposer was told that they failed.
//!
//! A leader that has lost its quorum keeps appending commands to its Raft log. They are not committed, and the proposer
//! gets an error after a few seconds. But they stay in the log and are applied once enough voters are back, possibly
//! hours later. The leader therefore confirms its quorum right before it appends a command that could be harmful by
//! then. The only remaining risk is losing the quorum at that very moment.

use crate::ClusterCommand;

impl ClusterCommand {
    /// True if the command is harmless when it takes effect late.
    pub fn is_safe_to_commit_late(&self) -> bool {
        match self {
            // Admin requests. The operator was told that the request failed, and may want something else by now.
            Self::SetSettings(_)
            | Self::SetRetention { .. }
            | Self::ConfirmDiskLimit(_)
            | Self::RestoreDaysFrom(_)
            | Self::Drain { .. }
            | Self::DrainOnto { .. }
            | Self::Remove { .. }
            | Self::Rejoin { .. }
            | Self::SetDown { .. }
            | Self::PauseTransfers { .. }
            | Self::KeepHistory { .. }
            | Self::SetTransferRate { .. }
            | Self::AcceptLoss
            | Self::RequestLossAcceptance
            | Self::RequestReclaim => false,
            // The node may have given up or been replaced by now. A member that does not exist would affect the number
            // of voters, and a member that has returned with its disk would be superseded.
            Self::AddMember(_) | Self::UpdateMember { .. } | Self::Supersede { .. } => false,
            // The write that needed the marker has failed. A node that is back would become stale for no reason, and
            // stay stale as long as any possible hint holder is down.
            Self::MarkStale { .. } => false,
            // The node may be fast again, or the nodes that would stand in for it may be down.
            Self::Slowness { .. } => false,
            // These can delete partitions permanently, although there may be enough space again or the node's flags may
            // have changed.
            Self::SetOldestDay(_) | Self::SetToday { .. } | Self::ReportFlags { .. } => false,
            // The same applies to the trash, which may contain different days by then.
            Self::AgeTrash(_) | Self::EmptyTrash { .. } | Self::ReleaseRestoreHold => false,
            // An operator would be asked to confirm flags that the node no longer has.
            Self::ReportExplicitFlags { .. } | Self::SetPendingDiskLimit { .. } => false,
            // The node may have been restarted with longer periods by then.
            Self::ReportLifecycle { .. } => false,
            // The operator was told that the request failed.
            Self::ReopenPartitions(_) | Self::ReopenFinalPartitions(_) => false,
            // The user who submitted or withdrew the request was told that it failed.
            Self::Erase(_) => false,
            // The same applies to a retention or a quota, and the tenant may store less by now.
            Self::Tenant(_) => false,
            // The write that needed the name has failed, and its sender may be gone.
            Self::BindTenantName { .. } => false,
            // These close, hide or delete data, and a node may have restarted the work that it reported as finished.
            Self::Downsampling(_) => false,
            // These delete data from disks or object storage, based on a safety check that would be long outdated.
            Self::Tiering(_) => false,
            // The marker that the node has read is outdated by then.
            Self::BackupOwner(_) => false,
            // It is retried until the cluster exists.
            Self::Init { .. } | Self::AssignClusterId { .. } => true,
            // The holder may be dead by then, and could not be asked whether it has hints.
            Self::RegisterHintHolder { .. } => false,
            // The node may be back, together with its hints.
            Self::AbandonHints { .. } => false,
            // The node has been repaired by then, and would fetch everything again.
            Self::MarkRolledBack { .. } | Self::ReportRollback { .. } => false,
            // A branch is merged only once.
            Self::RejoinBranch { .. } => true,
            // The state has reached the given version by then.
            Self::ReportStateLoss { .. } => true,
            // Both identify their stale marker by generation. No hints are accepted for a closing marker, and it is
            // only cleared after no node had any.
            Self::BeginClearStale { .. } | Self::ClearStale { .. } => true,
            // A node reports these about itself, and reports again as soon as the value changes. A restarted node holds
            // no read lease until it has applied all earlier commands.
            Self::SetFull { .. } | Self::SetStopped { .. } => true,
            // The leader reevaluates these immediately, before any spans are moved.
            Self::SetDiskPressure { .. } | Self::SetWeights(_) => true,
            // They carry the epoch that they follow, and are rejected in any other epoch.
            Self::Place { .. } | Self::NextEpoch { .. } => true,
            // An epoch that has ended stays ended.
            Self::Seal { .. } => true,
            // They are validated against the placement, and transfer attempts are numbered.
            Self::PlanTransfers(_)
            | Self::BeginTransfer { .. }
            | Self::CompleteTransfer { .. }
            | Self::CancelTransfer { .. }
            | Self::Release { .. } => true,
            // It carries the heartbeat counter that it follows.
            Self::AcquireRemoteWriteLease(_) => true,
            // It is ignored unless it follows the current generation.
            Self::SetReaders(_) => true,
            // Rounds and passes are numbered, and a needless round changes no spans.
            Self::Verification(_) => true,
            // They carry the version of the state that they refer to.
            Self::ReportCopiesFetched { .. } | Self::ReportReclaimed { .. } => true,
            // It changes nothing.
            Self::Barrier => true,
            // It lists the members that were polled, and is rejected if the membership differs.
            Self::RaiseLevel { .. } => true,
            // The first key is never replaced, and a node that has received it keeps it.
            Self::ShareKey { .. } => true,
            // What it records has already happened.
            Self::RecordLosses(_) | Self::RevokeSessions(_) => true,
        }
    }
}
