//! Applies the commands for replica verification.

use crate::state::event::event_if;
use crate::{ClusterEvent, ClusterState, FeatureLevel, VerificationChange, VerificationFindings, VerificationRound};
use common_model::ids::Epoch;

pub(super) fn apply_change(state: &mut ClusterState, change: &VerificationChange) -> Vec<ClusterEvent> {
    match change {
        VerificationChange::Request => {
            let was_requested = std::mem::replace(&mut state.verification.is_requested, true);
            event_if(!was_requested, ClusterEvent::VerificationChanged)
        }
        VerificationChange::Begin { number, started_at } => begin(state, *number, *started_at),
        VerificationChange::Report {
            node,
            number,
            pass,
            findings,
        } => {
            let Some(round) = &mut state.verification.running else {
                return Vec::new();
            };
            let is_awaited = round.number == *number && round.pass == *pass && round.awaited.remove(node);
            if is_awaited {
                round.findings.add(findings);
                state.verification.split_duplicates.extend(&findings.split_duplicates);
            }
            event_if(is_awaited, ClusterEvent::VerificationChanged)
        }
    }
}

fn begin(state: &mut ClusterState, number: u64, started_at: u64) -> Vec<ClusterEvent> {
    let unmerged_from = state.unmerged_from();
    let verification = &mut state.verification;
    if verification.running.is_some() || number != verification.next_number() {
        return Vec::new();
    }
    let has_split_history = state.placement.slots.iter().any(|history| history.len() > 1);
    let last = verification.last.as_ref().filter(|_| has_split_history);
    let split_from = last.map(|last| Epoch(last.epoch.0 + 1));
    verification.running = Some(VerificationRound {
        number,
        started_at,
        epoch: state.epoch,
        duplicates_from: unmerged_from.into_iter().chain(split_from).min(),
        pass: VerificationRound::MERGE_PASS,
        awaited: state.placement.replica_nodes(),
        findings: VerificationFindings::default(),
    });
    verification.merged_from = None;
    verification.is_requested = false;
    verification.has_new_replicas = false;
    // Replicas can be compared only under epochs that accept no more writes.
    state.epoch = Epoch(state.epoch.0 + 1);
    vec![ClusterEvent::VerificationChanged, ClusterEvent::Placed(state.epoch)]
}

/// Runs after every state change.
pub(super) fn reconcile(state: &mut ClusterState, events: &[ClusterEvent]) {
    if state.level < FeatureLevel::VERIFICATION {
        return;
    }
    // A restored cluster gets a new id. Its nodes took their snapshots at slightly different times.
    let creates_replicas = |event: &ClusterEvent| {
        matches!(
            event,
            ClusterEvent::TransferCompleted(_) | ClusterEvent::ClusterIdAssigned(_) | ClusterEvent::LossAccepted
        )
    };
    state.verification.has_new_replicas |= events.iter().any(creates_replicas);
    let split = state.verification.split_duplicates.iter();
    state.verification.split_duplicates = split.filter(|slot| state.placement.is_misplaced(*slot)).collect();
    advance_round(state);
}

/// Starts the next pass or ends the round, if no report is outstanding.
fn advance_round(state: &mut ClusterState) {
    let Some(round) = &mut state.verification.running else {
        return;
    };
    let holders = state.placement.replica_nodes();
    round.awaited.retain(|node| holders.contains(node));
    if !round.awaited.is_empty() {
        return;
    }
    let is_equal = round.pass != VerificationRound::MERGE_PASS && round.findings.differing_days.is_empty();
    if is_equal || round.pass == VerificationRound::LAST_PASS {
        state.verification.last = state.verification.running.take();
    } else {
        round.pass += 1;
        round.awaited = holders;
        round.findings.differing_days.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_after_join;
    use crate::{ClusterCommand, HeartbeatReports, Slot, pending_replica_changes};
    use common_model::date::Date;

    fn change(state: &mut ClusterState, change: VerificationChange) -> bool {
        let outcome = state.apply(&ClusterCommand::Verification(change)).unwrap();
        !outcome.events.is_empty()
    }

    fn begin_round(state: &mut ClusterState) {
        state.level = FeatureLevel::NEWEST;
        let number = state.verification.next_number();
        let begin = VerificationChange::Begin { number, started_at: 7 };
        assert!(change(state, begin.clone()));
        assert!(!change(state, begin), "a command may be resent");
    }

    fn finish_pass(state: &mut ClusterState, findings: &VerificationFindings) {
        let round = state.verification.running.clone().unwrap();
        for node in round.awaited {
            let report = VerificationChange::Report {
                node,
                number: round.number,
                pass: round.pass,
                findings: findings.clone(),
            };
            assert!(change(state, report.clone()));
            assert!(!change(state, report), "a command may be resent");
        }
    }

    fn difference() -> VerificationFindings {
        VerificationFindings {
            added_spans: 2,
            differing_days: [Date(5)].into(),
            ..VerificationFindings::default()
        }
    }

    #[test]
    fn round_ends_with_a_comparison_that_finds_no_difference() {
        let mut state = state_after_join(3, 3);
        begin_round(&mut state);
        change(&mut state, VerificationChange::Request);
        finish_pass(&mut state, &VerificationFindings::default());
        finish_pass(&mut state, &difference());
        assert_eq!(state.verification.last, None);
        finish_pass(&mut state, &VerificationFindings::default());

        let last = state.verification.last.clone().unwrap();
        assert_eq!((last.findings.added_spans, last.findings.differing_days.len()), (6, 0));
        assert!(last.epoch < state.epoch);
        assert!(
            state.verification.is_requested,
            "the request came after the round began"
        );
        begin_round(&mut state);
        assert_eq!(state.verification.running.unwrap().duplicates_from, None);
    }

    #[test]
    fn differences_that_remain_are_recorded() {
        let mut state = state_after_join(3, 3);
        begin_round(&mut state);
        for _ in VerificationRound::MERGE_PASS..=VerificationRound::LAST_PASS {
            finish_pass(&mut state, &difference());
        }
        assert_eq!(
            state.verification.last.unwrap().findings.differing_days,
            [Date(5)].into()
        );
    }

    #[test]
    fn history_with_duplicates_is_not_kept_in_place() {
        let mut state = state_after_join(3, 4);
        state.transfers.keeps_history = true;
        let slot = (0..)
            .map(Slot)
            .find(|slot| state.placement.is_misplaced(*slot))
            .unwrap();
        let pending = |state: &ClusterState| {
            pending_replica_changes(state, &HeartbeatReports::new(), slot, &state.placement.history(slot)[0])
        };
        begin_round(&mut state);
        assert_eq!(pending(&state), 0);
        let mut findings = VerificationFindings::default();
        findings.split_duplicates.insert(slot);
        finish_pass(&mut state, &findings);
        assert_eq!(pending(&state), 1);
    }
}
