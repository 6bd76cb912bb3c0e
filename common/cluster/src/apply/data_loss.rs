//! Handles the loss of a node's data: its spans, and the hints that it stored for other nodes.

use super::slowness::dismiss_redundant_holder;
use super::stale_markers::mark_next_generation;
use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, member_mut, require_member};
use crate::{ClusterState, FeatureLevel, NodeId, PlacementEntry, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::collections::BTreeSet;

/// Removes a node that has lost all its data from the placement history. Its slots start a new epoch with `successor`
/// in its place, which may be the node itself. Returns true if the history referenced the node.
pub(super) fn remove_from_history(state: &mut ClusterState, node: NodeId, successor: NodeId, last_day: Date) -> bool {
    let is_referenced = state.placement.references(node);
    if is_referenced {
        remove_from_entries(state, (node, successor), last_day, |_| true);
    }
    is_referenced
}

/// Handles the loss of the hints on `holder`. Their targets would lack spans without knowing it, so they are removed
/// from every history entry that has another complete replica, and fetch the data from there. Returns true if this
/// starts a new epoch.
///
/// If no other replica is left, the target's incomplete data is the best available. The loss is still recorded; see
/// [`ClusterState::record_lost_spans`].
pub(super) fn handle_lost_hints(state: &mut ClusterState, holder: NodeId, last_day: Date) -> bool {
    if !state.tracks_hint_holders() {
        return false;
    }
    for member in state.members.values_mut() {
        dismiss_redundant_holder(member, holder);
    }
    let is_affected = |id: &NodeId| {
        let member = state.member(*id);
        *id != holder && member.is_some_and(|member| !member.in_sync() && member.may_have_hints_on(holder))
    };
    let affected: BTreeSet<NodeId> = state.members.keys().copied().filter(is_affected).collect();
    let incomplete = incomplete_slots(state, holder, &affected);
    let mut epoch_changed = false;
    for node in &affected {
        let has_complete_replica =
            |entry: &PlacementEntry| entry.replicas.iter().any(|id| *id != holder && !affected.contains(id));
        let mut entries = state.placement.slots.iter().flatten();
        if entries.any(|entry| entry.replicas.contains(node) && has_complete_replica(entry)) {
            remove_from_entries(state, (*node, *node), last_day, has_complete_replica);
            epoch_changed = true;
        }
        if let Some(holders) = state
            .members
            .get_mut(node)
            .and_then(|member| member.hint_holders.as_mut())
        {
            holders.remove(&holder);
        }
    }
    let loss_recorded = state.level >= FeatureLevel::LOST_HINTS && state.record_lost_spans(&incomplete, last_day);
    epoch_changed || loss_recorded
}

/// Returns the slots with epochs that only `affected` nodes hold and for which `holder` may have stored hints. A
/// replica of a slot stores no hints for it, except for mirrored ones.
fn incomplete_slots(state: &ClusterState, holder: NodeId, affected: &BTreeSet<NodeId>) -> SlotSet {
    let loses_mirrored_hints = |id: &NodeId| {
        state.member(*id).is_some_and(|member| {
            let is_gone = |other: &NodeId| *other == holder || !member.may_have_hints_on(*other);
            let bypass = member.slowness.bypass.as_ref();
            bypass.is_some_and(|bypass| bypass.holders.contains(&holder) && bypass.holders.iter().all(is_gone))
        })
    };
    let is_incomplete = |entry: &PlacementEntry| {
        let replicas = &entry.replicas;
        let may_have_hints = !replicas.contains(&holder) || replicas.iter().any(loses_mirrored_hints);
        !replicas.is_empty() && may_have_hints && replicas.iter().all(|id| *id == holder || affected.contains(id))
    };
    let slots = (0..state.settings.slots).map(Slot);
    slots
        .filter(|slot| state.placement.history(*slot).iter().any(is_incomplete))
        .collect()
}

impl ClusterState {
    /// Records that some spans of `slots` are on no node any more, although the replicas still have the rest. The loss
    /// is represented as an extra epoch without replicas. Slots that already have such an entry are skipped. Returns
    /// true if this starts a new epoch.
    pub fn record_lost_spans(&mut self, slots: &SlotSet, last_day: Date) -> bool {
        let lost = Epoch(self.epoch.0 + 1);
        let next = Epoch(self.epoch.0 + 2);
        let mut changed = false;
        for (slot, history) in (0..).map(Slot).zip(&mut self.placement.slots) {
            let owners = history.last().map(|entry| entry.replicas.clone());
            let has_recorded_loss = history.iter().any(|entry| entry.replicas.is_empty());
            let Some(owners) = owners.filter(|_| slots.contains(slot) && !has_recorded_loss) else {
                continue;
            };
            history.extend(
                [(lost, Vec::new()), (next, owners)].map(|(from, replicas)| PlacementEntry {
                    from,
                    replicas,
                    last_day_of_earlier_epochs: last_day,
                    lost: 0,
                }),
            );
            changed = true;
        }
        if changed {
            self.epoch = next;
            self.transfers.loss_acceptance = None;
        }
        changed
    }
}

/// An operator stops waiting for a hint holder that is down.
pub(super) fn abandon_hints(
    state: &mut ClusterState,
    holder: NodeId,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    require_member(state, holder)?;
    let before = state.members.clone();
    let epoch_changed = handle_lost_hints(state, holder, last_day);
    let mut events = event_if(state.members != before, ClusterEvent::HintsAbandoned(holder));
    events.extend(event_if(epoch_changed, ClusterEvent::Placed(state.epoch)));
    Ok(events)
}

/// Handles a node that lacks an unknown set of spans. Where another replica is complete, the node fetches everything
/// from it again. Otherwise the node keeps what it has, and the rest is recorded as lost.
pub(super) fn mark_rolled_back(
    state: &mut ClusterState,
    node: NodeId,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let marked = mark_next_generation(state, node)?;
    let members = state.members.values();
    let in_sync_nodes: BTreeSet<NodeId> = members
        .filter(|member| member.in_sync())
        .map(|member| member.id)
        .collect();
    let has_complete_replica = |entry: &PlacementEntry| entry.replicas.iter().any(|id| in_sync_nodes.contains(id));
    let is_only_replica = |entry: &PlacementEntry| entry.replicas.contains(&node) && !has_complete_replica(entry);
    let slots = (0..state.settings.slots).map(Slot);
    let unrepairable = slots.filter(|slot| state.placement.history(*slot).iter().any(is_only_replica));
    let unrepairable: SlotSet = unrepairable.collect();
    remove_from_entries(state, (node, node), last_day, has_complete_replica);
    state.record_lost_spans(&unrepairable, last_day);
    Ok(vec![marked, ClusterEvent::Placed(state.epoch)])
}

/// Handles a disk rollback that the node detected itself. `rollback_count` is its total number of rollbacks.
pub(super) fn report_rollback(
    state: &mut ClusterState,
    node: NodeId,
    rollback_count: u64,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if std::mem::replace(&mut member_mut(state, node)?.rollback_count, rollback_count) == rollback_count {
        return Ok(Vec::new());
    }
    // This must come first, while the history still lists the node as an owner: a node stores no hints for its own
    // slots.
    handle_lost_hints(state, node, last_day);
    mark_rolled_back(state, node, last_day)
}

/// Handles insert or select nodes knowing a later state version than the storage nodes. The version jumps ahead,
/// because those nodes only accept a state with a higher version.
pub(super) fn report_state_loss(state: &mut ClusterState, version: u64, last_day: Date) -> Vec<ClusterEvent> {
    if version <= state.version {
        return Vec::new();
    }
    state.version = version;
    let all = (0..state.settings.slots).map(Slot).collect();
    let epoch_changed = state.record_lost_spans(&all, last_day);
    let mut events = vec![ClusterEvent::StateLossReported];
    events.extend(event_if(epoch_changed, ClusterEvent::Placed(state.epoch)));
    events
}

/// Removes a node from the history entries for which `lost` returns true.
fn remove_from_entries(
    state: &mut ClusterState,
    (node, successor): (NodeId, NodeId),
    last_day: Date,
    lost: impl Fn(&PlacementEntry) -> bool,
) {
    // The data of transfers to this node has either not arrived or been lost.
    let is_target = |transfer: &crate::SlotTransfer| transfer.spec.to == node;
    state.transfers.running.retain(|_, transfer| !is_target(transfer));
    let next = Epoch(state.epoch.0 + 1);
    let is_lost = |entry: &PlacementEntry| entry.replicas.contains(&node) && lost(entry);
    for history in &mut state.placement.slots {
        let current = history.last().filter(|entry| is_lost(entry)).cloned();
        for entry in history.iter_mut().filter(|entry| is_lost(entry)) {
            entry.replicas.retain(|replica| *replica != node);
            entry.lost = entry.lost.saturating_add(1);
            if entry.replicas.is_empty() {
                state.transfers.loss_acceptance = None;
            }
        }
        history.extend(current.map(|mut entry| {
            let position = entry.replicas.iter_mut().find(|replica| **replica == node);
            position.into_iter().for_each(|replica| *replica = successor);
            PlacementEntry {
                from: next,
                last_day_of_earlier_epochs: last_day,
                lost: 0,
                ..entry
            }
        }));
    }
    state.epoch = next;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, Extent, Incarnation, NewMember, apply, plan_reads};

    const STALE: NodeId = NodeId(1);
    const HOLDER: NodeId = NodeId(2);
    const IN_SYNC: NodeId = NodeId(3);
    /// Owned by the stale node and the node that is in sync.
    const SHARED: Slot = Slot(0);
    /// Owned by the stale node and the hint holder.
    const UNREPAIRABLE: Slot = Slot(1);

    fn member(id: NodeId, incarnation: u128) -> NewMember {
        NewMember {
            id,
            addr: format!("node-{}:1", id.0 % 10),
            zone: String::new(),
            incarnation: Incarnation(incarnation),
        }
    }

    /// Returns a state with one stale node. If `has_hints` is true, another node is registered as its hint holder.
    fn state(has_hints: bool) -> Option<ClusterState> {
        state_with(
            FeatureLevel::HINT_HOLDERS,
            [vec![STALE, IN_SYNC], vec![STALE, HOLDER]],
            has_hints,
        )
    }

    /// Like `state`, with the given feature level and owners of both slots.
    fn state_with(level: FeatureLevel, owners: [Vec<NodeId>; 2], has_hints: bool) -> Option<ClusterState> {
        let members = [STALE, HOLDER, IN_SYNC];
        let init = ClusterCommand::Init {
            cluster: ClusterId(1),
            settings: ClusterSettings {
                replication_factor: 2,
                slots: 2,
                retention_seconds: 100,
            },
            members: members.map(|id| member(id, 1)).into(),
            owners: owners.into(),
            standalone: None,
            last_day: Date::MIN,
            closed_before: None,
        };
        let level = ClusterCommand::RaiseLevel {
            level,
            members: members.into(),
        };
        let hints = ClusterCommand::RegisterHintHolder {
            holder: HOLDER,
            target: STALE,
            generation: 1,
        };
        let mut state = None;
        for command in [init, level, ClusterCommand::MarkStale { node: STALE }] {
            apply(&mut state, &command).unwrap();
        }
        if has_hints {
            apply(&mut state, &hints).unwrap();
            assert!(apply(&mut state, &hints).unwrap().events.is_empty());
        }
        state
    }

    /// The commands by which hints can be lost.
    fn losses() -> [ClusterCommand; 3] {
        [
            ClusterCommand::Supersede {
                old: HOLDER,
                member: member(NodeId(12), 2),
                last_day: Date(5),
            },
            ClusterCommand::UpdateMember {
                member: member(HOLDER, 2),
                last_day: Date(5),
            },
            ClusterCommand::AbandonHints {
                holder: HOLDER,
                last_day: Date(5),
            },
        ]
    }

    #[test]
    fn target_of_lost_hints_is_not_read_if_another_replica_is_complete() {
        for loss in losses() {
            let mut state = state(true);
            apply(&mut state, &loss).unwrap();
            let state = state.unwrap();
            let replicas = |slot| state.placement.replicas(slot, Epoch(1));
            assert_eq!(replicas(SHARED), [IN_SYNC], "{loss:?}");
            assert!(
                replicas(UNREPAIRABLE).contains(&STALE),
                "no replica is more complete: {loss:?}"
            );
            assert_eq!(
                state.placement.owners(SHARED),
                [STALE, IN_SYNC],
                "the stale replica is fully repaired: {loss:?}"
            );
            assert!(!state.member(STALE).unwrap().may_have_hints_on(HOLDER));
        }
    }

    #[test]
    fn spans_only_in_lost_hints_are_reported_missing_until_the_loss_is_accepted() {
        let missing_slots = |state: &Option<ClusterState>| {
            let state = state.as_ref().unwrap();
            let missing = plan_reads(state, &Extent::all(2), |_| true).missing.slot_set();
            missing.iter().collect::<Vec<_>>()
        };
        for loss in losses() {
            // An owner that is in sync has lost nothing, and neither have nodes that share a slot with the holder.
            for (owner, expected) in [(STALE, vec![SHARED]), (IN_SYNC, vec![])] {
                let owners = [vec![owner], vec![STALE, HOLDER]];
                let mut state = state_with(FeatureLevel::LOST_HINTS, owners, true);
                apply(&mut state, &loss).unwrap();
                assert_eq!(missing_slots(&state), expected, "{loss:?}");
                let epoch = state.as_ref().unwrap().epoch;
                assert_eq!(state.as_ref().unwrap().placement.replicas(SHARED, epoch), [owner]);
                apply(&mut state, &ClusterCommand::AcceptLoss).unwrap();
                assert_eq!(missing_slots(&state), [], "{loss:?}");
            }
            let mut earlier = state_with(FeatureLevel::HINT_HOLDERS, [vec![STALE], vec![IN_SYNC]], true);
            apply(&mut earlier, &loss).unwrap();
            assert_eq!(missing_slots(&earlier), [], "a stored log leads to the same state");
        }
    }

    #[test]
    fn rolled_back_node_stays_a_replica_only_where_it_is_the_last_one() {
        let owners = [vec![IN_SYNC, HOLDER], vec![IN_SYNC]];
        let mut state = state_with(FeatureLevel::NEWEST, owners, false);
        let rolled_back = ClusterCommand::MarkRolledBack {
            node: IN_SYNC,
            last_day: Date(5),
        };
        apply(&mut state, &rolled_back).unwrap();
        let state = state.unwrap();
        assert!(!state.in_sync(IN_SYNC));
        assert_eq!(state.placement.replicas(SHARED, Epoch(1)), [HOLDER]);
        assert_eq!(state.placement.replicas(UNREPAIRABLE, Epoch(1)), [IN_SYNC]);
        let missing = plan_reads(&state, &Extent::all(2), |_| true).missing.slot_set();
        assert_eq!(missing.iter().collect::<Vec<_>>(), [UNREPAIRABLE]);
        assert_eq!(
            [SHARED, UNREPAIRABLE].map(|slot| state.placement.owners(slot).len()),
            [2, 1],
            "the stale replica is fully repaired"
        );
    }

    #[test]
    fn reported_rollback_also_loses_hints_and_is_idempotent() {
        let mut state = state_with(
            FeatureLevel::NEWEST,
            [vec![STALE, IN_SYNC], vec![HOLDER, IN_SYNC]],
            true,
        );
        let rollback = |rollback_count| ClusterCommand::ReportRollback {
            node: HOLDER,
            rollback_count,
            last_day: Date(5),
        };
        apply(&mut state, &rollback(1)).unwrap();
        let once = state.clone().unwrap();
        assert!(!once.in_sync(HOLDER) && !once.member(STALE).unwrap().may_have_hints_on(HOLDER));
        let replicas = [SHARED, UNREPAIRABLE].map(|slot| once.placement.replicas(slot, Epoch(1)));
        assert_eq!(replicas, [[IN_SYNC], [IN_SYNC]], "both replicas are fully repaired");
        assert!(apply(&mut state, &rollback(1)).unwrap().events.is_empty());
        assert_eq!(state.as_ref(), Some(&once));
        apply(&mut state, &rollback(2)).unwrap();
        assert!(state.unwrap().member(HOLDER).unwrap().generation > once.member(HOLDER).unwrap().generation);
    }

    #[test]
    fn rollback_of_all_storage_nodes_is_reported_missing_until_the_loss_is_accepted() {
        let mut state = state_with(
            FeatureLevel::NEWEST,
            [vec![STALE, IN_SYNC], vec![HOLDER, IN_SYNC]],
            false,
        );
        let state_loss = |version| ClusterCommand::ReportStateLoss {
            version,
            last_day: Date(5),
        };
        assert!(
            apply(&mut state, &state_loss(1)).unwrap().events.is_empty(),
            "that version is already known"
        );
        let applied = apply(&mut state, &state_loss(1_000)).unwrap();
        assert_eq!(applied.version, 1_001, "other nodes must see this state as newer");
        let missing = |state: &Option<ClusterState>| {
            let plan = plan_reads(state.as_ref().unwrap(), &Extent::all(2), |_| true);
            plan.missing.slot_set().len()
        };
        assert_eq!(missing(&state), 2);
        apply(&mut state, &ClusterCommand::AcceptLoss).unwrap();
        assert_eq!(missing(&state), 0);
    }

    #[test]
    fn stale_node_is_unaffected_if_the_lost_disk_had_no_hints_for_it() {
        for loss in losses() {
            let mut state = state(false);
            apply(&mut state, &loss).unwrap();
            assert_eq!(
                state.unwrap().placement.replicas(SHARED, Epoch(1)),
                [STALE, IN_SYNC],
                "{loss:?}"
            );
        }
    }
}
