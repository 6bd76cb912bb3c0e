//! Merges a split-brain branch back into the cluster. A split brain occurs when an operator forces the recovery of a
//! node (`vtctl unsafe-force-recovery`) while the other nodes are only partitioned off, so both sides accept spans.
//!
//! The returning branch wrote under epochs that the other side never used; see [`ClusterState::recovery_epoch`]. Its
//! history therefore fits into theirs, and its spans are rebalanced like any others.

use crate::state::event::ClusterEvent;
use crate::state::rejection::{CommandRejection, require_member};
use crate::{ClusterState, PlacementEntry, SplitBrainBranch};
use common_model::date::Date;
use common_model::ids::Epoch;

pub(super) fn rejoin_branch(
    state: &mut ClusterState,
    branch: &SplitBrainBranch,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if state.rejoined_branches.contains(&branch.consensus) {
        return Ok(Vec::new());
    }
    check(state, branch)?;
    let next = Epoch(branch.epochs.1.0.saturating_add(1));
    for (history, branch_history) in state.placement.slots.iter_mut().zip(&branch.slots) {
        let later = history.split_off(history.partition_point(|entry| entry.from < branch.epochs.0));
        // After the branch's epochs, the slot returns to the owners that it had before them.
        let resumed = history
            .last()
            .filter(|_| later.first().is_none_or(|entry| entry.from > next));
        let resumed = resumed.map(|resumed| PlacementEntry {
            from: next,
            last_day_of_earlier_epochs: last_day,
            lost: 0,
            ..resumed.clone()
        });
        history.extend(branch_history.iter().cloned().chain(resumed).chain(later));
    }
    state.rejoined_branches.insert(branch.consensus);
    state.epoch = state.epoch.max(next);
    // Nodes that know the branch's state must accept this one as newer.
    state.version = state.version.max(branch.version);
    state.record_lost_spans(&branch.incomplete, last_day);
    Ok(vec![
        ClusterEvent::BranchRejoined(branch.consensus),
        ClusterEvent::Placed(state.epoch),
    ])
}

/// Maximum distance by which the branch's version and epoch may be ahead. Both sides diverged only recently, and much
/// higher numbers would soon overflow.
const MAX_BRANCH_LEAD: u64 = 1 << 30;

fn check(state: &ClusterState, branch: &SplitBrainBranch) -> Result<(), CommandRejection> {
    let reject = |reason: &str| Err(CommandRejection::BadPlacement(reason.to_owned()));
    let (first, last) = branch.epochs;
    if branch.slots.len() != state.placement.slots.len() {
        return reject("the number of slots differs");
    }
    let is_too_far_ahead = |remote: u64, local: u64| remote > local.saturating_add(MAX_BRANCH_LEAD);
    if is_too_far_ahead(branch.version, state.version) || is_too_far_ahead(last.0.into(), state.epoch.0.into()) {
        return reject("the state version or epoch of the rejoining side is too far ahead of this cluster's");
    }
    let is_branch_epoch = |epoch: Epoch| first <= epoch && epoch <= last;
    let mut local_entries = state.placement.slots.iter().flatten();
    if first > last || is_branch_epoch(state.epoch) || local_entries.any(|entry| is_branch_epoch(entry.from)) {
        return reject("both sides of the split brain have written in the same epochs");
    }
    for entry in branch.slots.iter().flatten() {
        if !is_branch_epoch(entry.from) {
            return reject("an epoch does not belong to the rejoining side");
        }
        entry
            .replicas
            .iter()
            .try_for_each(|node| require_member(state, *node).map(drop))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::new_member;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, Extent, NodeId, Slot, apply, plan_reads};

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);
    const THREE: NodeId = NodeId(3);

    fn initial_state() -> ClusterState {
        let mut state = None;
        let init = ClusterCommand::Init {
            cluster: ClusterId(1),
            settings: ClusterSettings {
                replication_factor: 2,
                slots: 2,
                retention_seconds: 100,
            },
            members: (1..=3).map(|id| new_member(id, 1)).collect(),
            owners: vec![vec![ONE, TWO], vec![TWO, THREE]],
            standalone: None,
            last_day: Date::MIN,
            closed_before: None,
        };
        apply(&mut state, &init).unwrap();
        state.unwrap()
    }

    /// Simulates a forced recovery of the first node, which continues on its own.
    fn force_recovered(mut state: ClusterState) -> ClusterState {
        state.recovery_epoch = Epoch(100);
        state.epoch = Epoch(100);
        state.version += 1_000;
        for history in &mut state.placement.slots {
            history.push(PlacementEntry {
                from: Epoch(100),
                replicas: vec![ONE],
                last_day_of_earlier_epochs: Date::MIN,
                lost: 0,
            });
        }
        state
    }

    #[test]
    fn data_of_both_sides_is_readable_after_rejoin() {
        let branch = SplitBrainBranch::from_state(&force_recovered(initial_state()), ClusterId(9)).unwrap();
        let mut state = Some(initial_state());
        let command = ClusterCommand::RejoinBranch {
            branch: branch.clone(),
            last_day: Date(5),
        };
        let applied = apply(&mut state, &command).unwrap();
        let merged = state.clone().unwrap();
        assert!(
            merged.version > branch.version && merged.epoch == Epoch(101),
            "{merged:?}"
        );
        let replicas = |slot, epoch| merged.placement.replicas(Slot(slot), Epoch(epoch)).to_vec();
        assert_eq!(
            [1, 99, 100, 101].map(|epoch| replicas(1, epoch)),
            [vec![TWO, THREE], vec![TWO, THREE], vec![ONE], vec![TWO, THREE]]
        );
        assert!(plan_reads(&merged, &Extent::all(2), |_| true).missing.is_empty());
        assert!(matches!(
            applied.events[..],
            [ClusterEvent::BranchRejoined(_), ClusterEvent::Placed(_), ..]
        ));
        assert!(apply(&mut state, &command).unwrap().events.is_empty(), "once");
    }

    #[test]
    fn branch_epochs_can_be_inserted_between_existing_entries() {
        let branch = SplitBrainBranch::from_state(&force_recovered(initial_state()), ClusterId(9)).unwrap();
        let mut state = Some(ClusterState {
            epoch: Epoch(300),
            ..initial_state()
        });
        let later = PlacementEntry {
            from: Epoch(300),
            replicas: vec![THREE],
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        };
        state.as_mut().unwrap().placement.slots[0].push(later);
        apply(
            &mut state,
            &ClusterCommand::RejoinBranch {
                branch: branch.clone(),
                last_day: Date(5),
            },
        )
        .unwrap();
        let merged = state.as_ref().unwrap();
        let replicas = |epoch| merged.placement.replicas(Slot(0), Epoch(epoch)).to_vec();
        assert_eq!(
            [99, 100, 101, 300].map(replicas),
            [vec![ONE, TWO], vec![ONE], vec![ONE, TWO], vec![THREE]]
        );
        assert_eq!(merged.epoch, Epoch(300));

        let mut overlapping = Some(ClusterState {
            epoch: Epoch(100),
            ..initial_state()
        });
        let rejoined = apply(
            &mut overlapping,
            &ClusterCommand::RejoinBranch {
                branch,
                last_day: Date(5),
            },
        );
        assert!(
            matches!(rejoined, Err(CommandRejection::BadPlacement(_))),
            "{rejoined:?}"
        );
    }

    #[test]
    fn slots_without_an_in_sync_replica_in_the_branch_count_as_lost() {
        let mut other = force_recovered(initial_state());
        let marker = crate::StaleMarker {
            generation: 1,
            closing: false,
        };
        other.members.get_mut(&ONE).unwrap().stale_marker = Some(marker);
        let branch = SplitBrainBranch::from_state(&other, ClusterId(9)).unwrap();
        let mut state = Some(initial_state());
        apply(
            &mut state,
            &ClusterCommand::RejoinBranch {
                branch,
                last_day: Date(5),
            },
        )
        .unwrap();
        let missing = plan_reads(state.as_ref().unwrap(), &Extent::all(2), |_| true).missing;
        assert_eq!(missing.slot_set().len(), 2);
        assert_eq!(
            SplitBrainBranch::from_state(&initial_state(), ClusterId(9)),
            None,
            "there was no forced recovery"
        );
    }
}
