//! Which commands the leader takes from other nodes: those that a member or an operator has a reason for. What the leader
//! concludes by itself nobody else needs to ask for, and somebody who reaches the port could do great damage with it.

use common::cluster::Command;

/// Whether a member may ask the leader for this. `today` in days since 1970-01-01, UTC.
pub(crate) fn may_come_from_members(command: &Command, today: u32) -> bool {
    match command {
        // A node tells of itself, or of one that comes to it.
        Command::Init { .. }
        | Command::AddMember(_)
        | Command::UpdateMember { .. }
        | Command::Supersede { .. }
        | Command::SetFull { .. }
        | Command::SetStopped { .. }
        | Command::ReportFlags { .. }
        | Command::TellFlags { .. }
        | Command::ReportLifecycle { .. }
        | Command::AskLimit { .. }
        // A write has missed a node, and another one keeps it.
        | Command::Mark { .. }
        | Command::KeepHints { .. }
        // It fetches spans.
        | Command::BeginTransfer { .. }
        | Command::CompleteTransfer { .. }
        | Command::NextEpoch { .. }
        // A select node tells any storage node.
        | Command::TakeDuty(_)
        | Command::Erase(_)
        | Command::Keep(_)
        // It tells what it has written to the bucket.
        | Command::Bucket(_)
        | Command::Barrier
        // An operator asks any node.
        | Command::SetSettings(_)
        | Command::SetRetention { .. }
        | Command::Tenant(_)
        | Command::AcceptLimit(_)
        | Command::KeepAgainFrom(_)
        | Command::EmptyBin { .. }
        | Command::ReopenPartitions(_)
        | Command::Drain { .. }
        | Command::Remove { .. }
        | Command::Rejoin { .. }
        | Command::SetAway { .. }
        | Command::ForsakeHints { .. }
        // A node tells of itself.
        | Command::SetBack { .. }
        | Command::Reunite { .. }
        | Command::PauseTransfers { .. }
        | Command::AcceptLoss => true,
        // A node without room gives up old days. No node ever gives up today.
        Command::SetOldestDay(day) => *day < today,
        // Age is counted from this day, and one far ahead would have all spans deleted.
        Command::SetToday { day, is_jump } => *is_jump && *day <= today.saturating_add(1),
        Command::BeginClose { .. }
        | Command::Lift { .. }
        | Command::Place { .. }
        | Command::Seal { .. }
        | Command::PlanMoves(_)
        | Command::CancelTransfer { .. }
        | Command::Release { .. }
        | Command::Outdate { .. }
        | Command::SetCrowded { .. }
        | Command::AgeBin(_)
        | Command::AdmitLoss { .. }
        | Command::RaiseLevel { .. }
        | Command::ShareKey { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Epoch;

    #[test]
    fn nobody_has_the_leader_drop_all_days_or_place_all_slots() {
        let may = |command| may_come_from_members(&command, 20_000);
        assert!(may(Command::SetOldestDay(19_999)) && may(Command::Barrier));
        assert!(!may(Command::SetOldestDay(20_000)) && !may(Command::SetOldestDay(u32::MAX)));
        let today = |day, is_jump| may(Command::SetToday { day, is_jump });
        assert!(today(20_001, true) && !today(20_002, true) && !today(20_000, false));
        assert!(!may(Command::Place {
            epoch: Epoch(1),
            owners: Vec::new(),
            last_day: 0
        }));
    }
}
