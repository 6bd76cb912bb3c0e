//! What follows when what a node held is gone: its spans, and the hints that it kept for others. Pure, as all of
//! [`crate::cluster::apply`].

use super::marks::mark_anew;
use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::{Refused, known, member_mut};
use crate::cluster::{ClusterState, Level, NodeId, PlacementEntry, Slot, SlotSet};
use crate::ids::Epoch;
use std::collections::BTreeSet;

/// Takes a node that has lost everything out of the history. The slots that it owns begin a new epoch, with `heir` in
/// its place, which may be the node itself.
pub(super) fn forget(state: &mut ClusterState, node: NodeId, heir: NodeId, last_day: u32) -> bool {
    let is_named = state.placement.names(node);
    if is_named {
        forget_where(state, (node, heir), last_day, |_| true);
    }
    is_named
}

/// The hints that `holder` kept are gone. Nodes that they were for would lack spans and not know it: they are taken out of the
/// history wherever another replica has everything, and get it from there. Whether there is a new epoch for that.
///
/// Where no other replica is left, what such a node has is the best that there is. That something is lost stays known: see
/// [`ClusterState::lose_spans`].
pub(super) fn lose_hints(state: &mut ClusterState, holder: NodeId, last_day: u32) -> bool {
    if !state.names_hint_holders() {
        return false;
    }
    let is_short = |id: &NodeId| {
        let member = state.member(*id);
        *id != holder && member.is_some_and(|member| !member.in_sync() && member.may_have_hints_on(holder))
    };
    let short: BTreeSet<NodeId> = state.members.keys().copied().filter(is_short).collect();
    let incomplete = incomplete(state, holder, &short);
    let mut is_placed = false;
    for node in &short {
        let has_other = |entry: &PlacementEntry| entry.replicas.iter().any(|id| *id != holder && !short.contains(id));
        let mut entries = state.placement.slots.iter().flatten();
        if entries.any(|entry| entry.replicas.contains(node) && has_other(entry)) {
            forget_where(state, (*node, *node), last_day, has_other);
            is_placed = true;
        }
        if let Some(holders) = state
            .members
            .get_mut(node)
            .and_then(|member| member.hint_holders.as_mut())
        {
            holders.remove(&holder);
        }
    }
    let is_known = state.level >= Level::LOST_HINTS && state.lose_spans(&incomplete, last_day);
    is_placed || is_known
}

/// Slots that have epochs which only `short` nodes hold, and whose hints `holder` may have kept: a replica keeps none.
fn incomplete(state: &ClusterState, holder: NodeId, short: &BTreeSet<NodeId>) -> SlotSet {
    let is_incomplete = |entry: &PlacementEntry| {
        let replicas = &entry.replicas;
        !replicas.is_empty() && !replicas.contains(&holder) && replicas.iter().all(|id| short.contains(id))
    };
    let slots = (0..state.settings.slots).map(Slot);
    slots
        .filter(|slot| state.placement.history(*slot).iter().any(is_incomplete))
        .collect()
}

impl ClusterState {
    /// Has some slots say that spans of them are on no node any more, though their replicas have the others: as if they had been
    /// written under an epoch of their own, which nobody holds. Those that say so already are left out. Whether there is a new
    /// epoch for that.
    pub fn lose_spans(&mut self, slots: &SlotSet, last_day: u32) -> bool {
        let (lost, next) = (Epoch(self.epoch.0 + 1), Epoch(self.epoch.0 + 2));
        let mut is_new = false;
        for (slot, history) in (0..).map(Slot).zip(&mut self.placement.slots) {
            let owners = history.last().map(|entry| entry.replicas.clone());
            let says_so = history.iter().any(|entry| entry.replicas.is_empty());
            let Some(owners) = owners.filter(|_| slots.contains(slot) && !says_so) else {
                continue;
            };
            history.extend(
                [(lost, Vec::new()), (next, owners)].map(|(from, replicas)| PlacementEntry {
                    from,
                    replicas,
                    after_day: last_day,
                    lost: 0,
                }),
            );
            is_new = true;
        }
        if is_new {
            self.epoch = next;
        }
        is_new
    }
}

/// An operator does not wait for a node any longer that is away and keeps hints.
pub(super) fn forsake_hints(state: &mut ClusterState, holder: NodeId, last_day: u32) -> Result<Vec<Event>, Refused> {
    known(state, holder)?;
    let before = state.members.clone();
    let placed = lose_hints(state, holder, last_day);
    let mut events = when(state.members != before, Event::HintsForsaken(holder));
    events.extend(when(placed, Event::Placed(state.epoch)));
    Ok(events)
}

/// A node lacks spans and does not know which. Where another replica has everything, it gets all anew from there. Where there is none,
/// it keeps what it has, and the rest is lost.
pub(super) fn outdate(state: &mut ClusterState, node: NodeId, last_day: u32) -> Result<Vec<Event>, Refused> {
    let marked = mark_anew(state, node)?;
    let members = state.members.values();
    let whole: BTreeSet<NodeId> = members
        .filter(|member| member.in_sync())
        .map(|member| member.id)
        .collect();
    let has_other = |entry: &PlacementEntry| entry.replicas.iter().any(|id| whole.contains(id));
    let is_alone = |entry: &PlacementEntry| entry.replicas.contains(&node) && !has_other(entry);
    let slots = (0..state.settings.slots).map(Slot);
    let alone = slots.filter(|slot| state.placement.history(*slot).iter().any(is_alone));
    let alone: SlotSet = alone.collect();
    forget_where(state, (node, node), last_day, has_other);
    state.lose_spans(&alone, last_day);
    Ok(vec![marked, Event::Placed(state.epoch)])
}

/// A node has noticed that its disk was put back to an earlier state, and says how often it has by now.
pub(super) fn set_back(
    state: &mut ClusterState,
    node: NodeId,
    life: u64,
    last_day: u32,
) -> Result<Vec<Event>, Refused> {
    if std::mem::replace(&mut member_mut(state, node)?.life, life) == life {
        return Ok(Vec::new());
    }
    // First, while the history still names the node as an owner: it has kept no hints for its own slots.
    lose_hints(state, node, last_day);
    outdate(state, node, last_day)
}

/// Others know a later version of the state than those who keep it. They take no state for newer that has not passed it.
pub(super) fn admit_loss(state: &mut ClusterState, version: u64, last_day: u32) -> Vec<Event> {
    if version <= state.version {
        return Vec::new();
    }
    state.version = version;
    let all = (0..state.settings.slots).map(Slot).collect();
    let is_placed = state.lose_spans(&all, last_day);
    let mut events = vec![Event::LossAdmitted];
    events.extend(when(is_placed, Event::Placed(state.epoch)));
    events
}

/// Takes a node out of the entries that are `lost` to it.
fn forget_where(
    state: &mut ClusterState,
    (node, heir): (NodeId, NodeId),
    last_day: u32,
    lost: impl Fn(&PlacementEntry) -> bool,
) {
    // What it was about to get it has not got, or lost.
    let is_target = |transfer: &crate::cluster::Transfer| transfer.of.to == node;
    state.transfers.running.retain(|_, transfer| !is_target(transfer));
    let next = Epoch(state.epoch.0 + 1);
    let is_lost = |entry: &PlacementEntry| entry.replicas.contains(&node) && lost(entry);
    for history in &mut state.placement.slots {
        let now = history.last().filter(|entry| is_lost(entry)).cloned();
        for entry in history.iter_mut().filter(|entry| is_lost(entry)) {
            entry.replicas.retain(|replica| *replica != node);
            entry.lost = entry.lost.saturating_add(1);
        }
        history.extend(now.map(|mut entry| {
            let place = entry.replicas.iter_mut().find(|replica| **replica == node);
            place.into_iter().for_each(|replica| *replica = heir);
            PlacementEntry {
                from: next,
                after_day: last_day,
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
    use crate::cluster::{ClusterId, Command, Extent, Incarnation, NewMember, Settings, apply, plan_reads};

    const AWAY: NodeId = NodeId(1);
    const HOLDER: NodeId = NodeId(2);
    const WHOLE: NodeId = NodeId(3);
    /// Its owners are the node that was away and the one that has everything.
    const SHARED: Slot = Slot(0);
    /// Its owners are the node that was away and the one that kept hints.
    const ALONE: Slot = Slot(1);

    fn member(id: NodeId, incarnation: u128) -> NewMember {
        NewMember {
            id,
            addr: format!("node-{}:1", id.0 % 10),
            zone: String::new(),
            incarnation: Incarnation(incarnation),
        }
    }

    /// A node is marked. What it missed may be kept by another one.
    fn state(is_kept: bool) -> Option<ClusterState> {
        state_of(Level::HINT_HOLDERS, [vec![AWAY, WHOLE], vec![AWAY, HOLDER]], is_kept)
    }

    /// The same with these owners of both slots.
    fn state_of(level: Level, owners: [Vec<NodeId>; 2], is_kept: bool) -> Option<ClusterState> {
        let members = [AWAY, HOLDER, WHOLE];
        let init = Command::Init {
            cluster: ClusterId(1),
            settings: Settings {
                replication_factor: 2,
                slots: 2,
                retention_seconds: 100,
            },
            members: members.map(|id| member(id, 1)).into(),
            owners: owners.into(),
            standalone: None,
            last_day: 0,
        };
        let level = Command::RaiseLevel {
            level,
            members: members.into(),
        };
        let hints = Command::KeepHints {
            holder: HOLDER,
            target: AWAY,
            generation: 1,
        };
        let mut state = None;
        for command in [init, level, Command::Mark { node: AWAY }] {
            apply(&mut state, &command).unwrap();
        }
        if is_kept {
            apply(&mut state, &hints).unwrap();
            assert!(apply(&mut state, &hints).unwrap().events.is_empty());
        }
        state
    }

    /// The ways in which hints are lost.
    fn losses() -> [Command; 3] {
        [
            Command::Supersede {
                old: HOLDER,
                member: member(NodeId(12), 2),
                last_day: 5,
            },
            Command::UpdateMember {
                member: member(HOLDER, 2),
                last_day: 5,
            },
            Command::ForsakeHints {
                holder: HOLDER,
                last_day: 5,
            },
        ]
    }

    #[test]
    fn whoever_misses_lost_hints_is_not_read_where_another_has_everything() {
        for loss in losses() {
            let mut state = state(true);
            apply(&mut state, &loss).unwrap();
            let state = state.unwrap();
            let replicas = |slot| state.placement.replicas(slot, Epoch(1));
            assert_eq!(replicas(SHARED), [WHOLE], "{loss:?}");
            assert!(replicas(ALONE).contains(&AWAY), "nobody has more: {loss:?}");
            assert_eq!(
                state.placement.owners(SHARED),
                [AWAY, WHOLE],
                "it gets all again: {loss:?}"
            );
            assert!(!state.member(AWAY).unwrap().may_have_hints_on(HOLDER));
        }
    }

    #[test]
    fn what_only_lost_hints_had_is_missed_until_the_loss_is_accepted() {
        let missed = |state: &Option<ClusterState>| {
            let state = state.as_ref().unwrap();
            let missing = plan_reads(state, &Extent::all(2), |_| true).missing.slot_set();
            missing.iter().collect::<Vec<_>>()
        };
        for loss in losses() {
            // Who holds the other slot has not lost anything, and neither have the nodes that share one with the holder.
            for (owner, expected) in [(AWAY, vec![SHARED]), (WHOLE, vec![])] {
                let owners = [vec![owner], vec![AWAY, HOLDER]];
                let mut state = state_of(Level::LOST_HINTS, owners, true);
                apply(&mut state, &loss).unwrap();
                assert_eq!(missed(&state), expected, "{loss:?}");
                let epoch = state.as_ref().unwrap().epoch;
                assert_eq!(state.as_ref().unwrap().placement.replicas(SHARED, epoch), [owner]);
                apply(&mut state, &Command::AcceptLoss).unwrap();
                assert_eq!(missed(&state), [], "{loss:?}");
            }
            let mut earlier = state_of(Level::HINT_HOLDERS, [vec![AWAY], vec![WHOLE]], true);
            apply(&mut earlier, &loss).unwrap();
            assert_eq!(
                missed(&earlier),
                [],
                "nodes of an earlier release come to the same state"
            );
        }
    }

    #[test]
    fn an_outdated_node_keeps_only_what_nobody_else_has() {
        let owners = [vec![WHOLE, HOLDER], vec![WHOLE]];
        let mut state = state_of(Level::NEWEST, owners, false);
        let outdated = Command::Outdate {
            node: WHOLE,
            last_day: 5,
        };
        apply(&mut state, &outdated).unwrap();
        let state = state.unwrap();
        assert!(!state.in_sync(WHOLE));
        assert_eq!(state.placement.replicas(SHARED, Epoch(1)), [HOLDER]);
        assert_eq!(state.placement.replicas(ALONE, Epoch(1)), [WHOLE]);
        let missing = plan_reads(&state, &Extent::all(2), |_| true).missing.slot_set();
        assert_eq!(missing.iter().collect::<Vec<_>>(), [ALONE]);
        assert_eq!(
            [SHARED, ALONE].map(|slot| state.placement.owners(slot).len()),
            [2, 1],
            "it gets all again"
        );
    }

    #[test]
    fn whose_disk_was_put_back_lacks_its_hints_as_well_and_says_so_once() {
        let mut state = state_of(Level::NEWEST, [vec![AWAY, WHOLE], vec![HOLDER, WHOLE]], true);
        let set_back = |life| Command::SetBack {
            node: HOLDER,
            life,
            last_day: 5,
        };
        apply(&mut state, &set_back(1)).unwrap();
        let once = state.clone().unwrap();
        assert!(!once.in_sync(HOLDER) && !once.member(AWAY).unwrap().may_have_hints_on(HOLDER));
        let replicas = [SHARED, ALONE].map(|slot| once.placement.replicas(slot, Epoch(1)));
        assert_eq!(replicas, [[WHOLE], [WHOLE]], "both get all again");
        assert!(apply(&mut state, &set_back(1)).unwrap().events.is_empty());
        assert_eq!(state.as_ref(), Some(&once));
        apply(&mut state, &set_back(2)).unwrap();
        assert!(state.unwrap().member(HOLDER).unwrap().generation > once.member(HOLDER).unwrap().generation);
    }

    #[test]
    fn what_all_storage_nodes_have_forgotten_is_missed_until_the_loss_is_accepted() {
        let mut state = state_of(Level::NEWEST, [vec![AWAY, WHOLE], vec![HOLDER, WHOLE]], false);
        let admitted = |version| Command::AdmitLoss { version, last_day: 5 };
        assert!(
            apply(&mut state, &admitted(1)).unwrap().events.is_empty(),
            "it is known here"
        );
        let applied = apply(&mut state, &admitted(1_000)).unwrap();
        assert_eq!(applied.version, 1_001, "others take it for newer");
        let missing = |state: &Option<ClusterState>| {
            let plan = plan_reads(state.as_ref().unwrap(), &Extent::all(2), |_| true);
            plan.missing.slot_set().len()
        };
        assert_eq!(missing(&state), 2);
        apply(&mut state, &Command::AcceptLoss).unwrap();
        assert_eq!(missing(&state), 0);
    }

    #[test]
    fn a_node_without_hints_on_a_lost_disk_misses_nothing() {
        for loss in losses() {
            let mut state = state(false);
            apply(&mut state, &loss).unwrap();
            assert_eq!(
                state.unwrap().placement.replicas(SHARED, Epoch(1)),
                [AWAY, WHOLE],
                "{loss:?}"
            );
        }
    }
}
