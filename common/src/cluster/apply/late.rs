//! Which commands may take effect long after whoever gave them has been told that they failed.
//!
//! A leader that loses the majority of the voters goes on writing commands into its log. Nobody confirms them, and whoever gave
//! them is told so after some seconds; but they stay in the log and are carried out when enough voters are back, perhaps hours
//! later. So the leader makes sure of its majority right before it writes a command that could do harm then. What is left is the
//! case that the majority is lost in that very moment.

use crate::cluster::Command;

impl Command {
    /// Whether it does no harm when it takes effect late.
    pub fn may_be_late(&self) -> bool {
        match self {
            // What operators ask for. They were told that it failed, and may want something else by now.
            Self::SetSettings(_)
            | Self::SetRetention { .. }
            | Self::AcceptLimit(_)
            | Self::KeepAgainFrom(_)
            | Self::Drain { .. }
            | Self::Remove { .. }
            | Self::Rejoin { .. }
            | Self::SetAway { .. }
            | Self::PauseTransfers { .. }
            | Self::AcceptLoss => false,
            // The node may have given up, or be another one by now: a member that does not exist counts when it is decided how
            // many voters there are, and the place of a member that is back with its disk would be taken.
            Self::AddMember(_) | Self::UpdateMember { .. } | Self::Supersede { .. } => false,
            // The write that it was for has failed. A node that is back would be out of sync for nothing, and remain so as long as
            // any other node is away that may keep hints for it.
            Self::Mark { .. } => false,
            // Days may be deleted for ever, and there may be room for them again, or the node have other flags by now.
            Self::SetOldestDay(_) | Self::SetToday { .. } | Self::ReportFlags { .. } => false,
            // The same of the bin, which may hold other days by then.
            Self::AgeBin(_) | Self::EmptyBin { .. } => false,
            // An operator would be asked about flags that the node no longer has.
            Self::TellFlags { .. } | Self::AskLimit { .. } => false,
            // The node may have been restarted with longer periods by then.
            Self::ReportLifecycle { .. } => false,
            // The administrator was told that it failed.
            Self::ReopenPartitions(_) => false,
            // Whoever ordered or withdrew it was told that it failed.
            Self::Erase(_) => false,
            // The same of a retention or a quota, and the tenant may store less by now.
            Self::Tenant(_) => false,
            // It closes, hides or deletes, and a node may have begun anew with what it has said that it has made.
            Self::Keep(_) => false,
            // It has disks or the bucket delete, and whoever made sure that they may did so long ago.
            Self::Bucket(_) => false,
            // It is tried until there is a cluster.
            Self::Init { .. } => true,
            // The node could not be asked whether it keeps hints, and may be dead by then.
            Self::KeepHints { .. } => false,
            // The node may be back, and the hints with it.
            Self::ForsakeHints { .. } => false,
            // It has all again by then, and would get it once more.
            Self::Outdate { .. } | Self::SetBack { .. } => false,
            // It is taken in once.
            Self::Reunite { .. } => true,
            // It names a version that has come by then.
            Self::AdmitLoss { .. } => true,
            // Both name the mark that they are about. While it is closing no hint is taken for it, and it is only lifted after
            // nobody had one.
            Self::BeginClose { .. } | Self::Lift { .. } => true,
            // A node says this of itself, and says so again as soon as it is different. One that has started again holds no read
            // lease before it has applied all that was written before.
            Self::SetFull { .. } | Self::SetStopped { .. } => true,
            // The leader looks again at once, and spans move only after that.
            Self::SetCrowded { .. } => true,
            // They name the epoch that they follow, and are refused after any other.
            Self::Place { .. } | Self::NextEpoch { .. } => true,
            // An epoch that was over then is over now.
            Self::Seal { .. } => true,
            // They are checked against the placement, and attempts of transfers have numbers.
            Self::PlanMoves(_)
            | Self::BeginTransfer { .. }
            | Self::CompleteTransfer { .. }
            | Self::CancelTransfer { .. }
            | Self::Release { .. } => true,
            // It names the beat that it follows.
            Self::TakeDuty(_) => true,
            // It changes nothing.
            Self::Barrier => true,
            // It names the members that were asked, and is refused when there are others.
            Self::RaiseLevel { .. } => true,
            // The first key stays, and who has it once has it for ever.
            Self::ShareKey { .. } => true,
        }
    }
}
