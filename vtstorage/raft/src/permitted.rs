//! Defines which commands the leader accepts from other nodes: only those that a member or an operator has a reason to
//! send. No other node needs the commands that the leader derives itself, and anyone who can reach the port could do
//! serious harm with them.

use common_cluster::{ClusterCommand, SlownessChange, VerificationChange};
use common_model::date::Date;

/// True if a member may forward `command` to the leader.
pub(crate) fn is_allowed_from_members(command: &ClusterCommand, today: Date) -> bool {
    match command {
        // A node reports on itself, or on a node that joins through it.
        ClusterCommand::Init { .. }
        | ClusterCommand::AddMember(_)
        | ClusterCommand::UpdateMember { .. }
        | ClusterCommand::Supersede { .. }
        | ClusterCommand::SetFull { .. }
        | ClusterCommand::SetStopped { .. }
        | ClusterCommand::ReportExplicitFlags { .. }
        | ClusterCommand::ReportLifecycle { .. }
        | ClusterCommand::SetPendingDiskLimit { .. }
        | ClusterCommand::RecordLosses(_)
        // A node has missed a write, and another node stores a hint for it.
        | ClusterCommand::MarkStale { .. }
        | ClusterCommand::RegisterHintHolder { .. }
        // An insert node has received the first spans under a name.
        | ClusterCommand::BindTenantName { .. }
        // A node fetches spans.
        | ClusterCommand::BeginTransfer { .. }
        | ClusterCommand::CompleteTransfer { .. }
        | ClusterCommand::NextEpoch { .. }
        | ClusterCommand::ReportCopiesFetched { .. }
        | ClusterCommand::ReportReclaimed { .. }
        // A select node sends these through any storage node.
        | ClusterCommand::AcquireRemoteWriteLease(_)
        | ClusterCommand::RevokeSessions(_)
        | ClusterCommand::Erase(_)
        | ClusterCommand::Downsampling(_)
        // A node reports what it has written to object storage.
        | ClusterCommand::Tiering(_)
        | ClusterCommand::BackupOwner(_)
        | ClusterCommand::Barrier
        // An operator sends these through any node.
        | ClusterCommand::SetSettings(_)
        | ClusterCommand::SetRetention { .. }
        | ClusterCommand::Tenant(_)
        | ClusterCommand::ConfirmDiskLimit(_)
        | ClusterCommand::RestoreDaysFrom(_)
        | ClusterCommand::EmptyTrash { .. }
        | ClusterCommand::ReleaseRestoreHold
        | ClusterCommand::ReopenPartitions(_) | ClusterCommand::ReopenFinalPartitions(_)
        | ClusterCommand::Drain { .. }
        | ClusterCommand::DrainOnto { .. }
        | ClusterCommand::Remove { .. }
        | ClusterCommand::Rejoin { .. }
        | ClusterCommand::SetDown { .. }
        | ClusterCommand::AbandonHints { .. }
        // A node reports on itself.
        | ClusterCommand::ReportRollback { .. }
        | ClusterCommand::RejoinBranch { .. }
        | ClusterCommand::PauseTransfers { .. }
        | ClusterCommand::SetTransferRate { .. }
        | ClusterCommand::KeepHistory { .. }
        | ClusterCommand::RequestReclaim
        | ClusterCommand::RequestLossAcceptance
        | ClusterCommand::AcceptLoss => true,
        // Insert and select nodes report a slow node. The leader decides how to handle it.
        ClusterCommand::Slowness { change, .. } => matches!(change, SlownessChange::Report(_)),
        // Nodes request a round and report on it. The leader decides when it begins.
        ClusterCommand::Verification(change) => !matches!(change, VerificationChange::Begin { .. }),
        // A node that is out of space drops old partitions, but never today's.
        ClusterCommand::SetOldestDay(day) => *day < today,
        // Retention is counted from this day, so a day far in the future would delete all spans.
        ClusterCommand::SetToday { day, is_jump } => *is_jump && *day <= today.saturating_add(1),
        ClusterCommand::BeginClearStale { .. }
        | ClusterCommand::AssignClusterId { .. }
        | ClusterCommand::ClearStale { .. }
        | ClusterCommand::Place { .. }
        | ClusterCommand::Seal { .. }
        | ClusterCommand::PlanTransfers(_)
        | ClusterCommand::CancelTransfer { .. }
        | ClusterCommand::Release { .. }
        | ClusterCommand::SetReaders(_)
        | ClusterCommand::MarkRolledBack { .. }
        | ClusterCommand::SetDiskPressure { .. }
        | ClusterCommand::SetWeights(_)
        | ClusterCommand::AgeTrash(_)
        | ClusterCommand::ReportStateLoss { .. }
        | ClusterCommand::ReportFlags { .. }
        | ClusterCommand::RaiseLevel { .. }
        | ClusterCommand::ShareKey { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::Epoch;

    #[test]
    fn members_cannot_drop_all_partitions_or_change_the_placement() {
        let is_allowed = |command| is_allowed_from_members(&command, Date(20_000));
        assert!(is_allowed(ClusterCommand::SetOldestDay(Date(19_999))) && is_allowed(ClusterCommand::Barrier));
        assert!(
            !is_allowed(ClusterCommand::SetOldestDay(Date(20_000)))
                && !is_allowed(ClusterCommand::SetOldestDay(Date::MAX))
        );
        let today = |day, is_jump| is_allowed(ClusterCommand::SetToday { day, is_jump });
        assert!(today(Date(20_001), true) && !today(Date(20_002), true) && !today(Date(20_000), false));
        assert!(!is_allowed(ClusterCommand::Place {
            epoch: Epoch(1),
            owners: Vec::new(),
            last_day: Date::MIN
        }));
    }
}
