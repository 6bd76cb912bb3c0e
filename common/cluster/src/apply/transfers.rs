//! Applies the commands for rebalancing.
//!
//! A finished transfer is complete for the following reasons. When it starts, its epochs are sealed, so no node accepts
//! writes under them, and its source is not stale. The source therefore has every span that was acknowledged under
//! those epochs. None of them is still pending as a hint, because all hints are gone before a stale marker is cleared.
//! None can become a hint later: a node only accepts hints for a marker that it knows, any later marker follows the
//! seal, and the seal makes the node reject writes under those epochs.

use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, member_mut, require_member};
use crate::{
    AwaitedNodes, ClusterState, FeatureLevel, MemberState, NodeId, PlacementEntry, Slot, SlotSet, SlotTransfer,
    TransferSpec,
};
use common_model::ids::Epoch;
use std::collections::BTreeSet;

/// First and last epoch, inclusive.
type Epochs = (Epoch, Epoch);

pub(super) fn seal(state: &mut ClusterState, epoch: Epoch) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if epoch >= state.epoch {
        return Err(CommandRejection::EpochNotEnded(epoch));
    }
    let sealed = state.sealed.max(epoch);
    let changed = std::mem::replace(&mut state.sealed, sealed) != sealed;
    Ok(event_if(changed, ClusterEvent::Sealed(sealed)))
}

pub(super) fn plan_transfers(
    state: &mut ClusterState,
    specs: &[TransferSpec],
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if state.transfers.paused {
        return Err(CommandRejection::Paused);
    }
    let mut planned = state.transfers.clone();
    let mut events = Vec::new();
    for spec in specs {
        check_spec(state, spec)?;
        if planned.running.values().any(|other| overlap(&other.spec, spec)) {
            return Err(invalid_transfer("it overlaps another transfer"));
        }
        planned.last_id += 1;
        let id = planned.last_id;
        let spec = spec.clone();
        planned.running.insert(id, SlotTransfer { id, spec, attempt: 0 });
        events.push(ClusterEvent::TransferPlanned(id));
    }
    state.transfers = planned;
    Ok(events)
}

fn invalid_transfer(reason: &str) -> CommandRejection {
    CommandRejection::BadTransfer(reason.into())
}

fn overlap(a: &TransferSpec, b: &TransferSpec) -> bool {
    let disjoint = a.epochs.1 < b.epochs.0 || b.epochs.1 < a.epochs.0;
    !disjoint && !a.slots.intersection(&b.slots).is_empty()
}

fn check_spec(state: &ClusterState, spec: &TransferSpec) -> Result<(), CommandRejection> {
    require_member(state, spec.to)?;
    if spec.slots.is_empty() {
        return Err(invalid_transfer("it has no slots"));
    }
    if spec.epochs.1 > state.sealed {
        return Err(invalid_transfer("its epochs are not sealed"));
    }
    if !state.in_sync(spec.from) {
        return Err(invalid_transfer("its source is a stale replica"));
    }
    if spec.replaces == Some(spec.to) || !spec.slots.iter().all(|slot| is_needed(state, spec, slot)) {
        return Err(invalid_transfer("it does not match the placement"));
    }
    Ok(())
}

/// True if the slot still needs this transfer.
fn is_needed(state: &ClusterState, spec: &TransferSpec, slot: Slot) -> bool {
    let Some(entry) = exact_entry(state, slot, spec.epochs) else {
        return false;
    };
    let has = |node| entry.replicas.contains(&node);
    let target_is_owner = state.placement.owners(slot).contains(&spec.to);
    target_is_owner && !has(spec.to) && has(spec.from) && spec.replaces.is_none_or(has)
}

/// Returns the slot's history entry that covers exactly these epochs.
fn exact_entry(state: &ClusterState, slot: Slot, epochs: Epochs) -> Option<&PlacementEntry> {
    let mut entries = state.placement.epoch_ranges(slot);
    entries.find(|(range, _)| *range == epochs).map(|(_, entry)| entry)
}

fn exact_entry_mut(state: &mut ClusterState, slot: Slot, epochs: Epochs) -> Option<&mut PlacementEntry> {
    exact_entry(state, slot, epochs)?;
    let history = state.placement.slots.get_mut(usize::from(slot.0))?;
    history.iter_mut().find(|entry| entry.from == epochs.0)
}

fn transfer_mut(state: &mut ClusterState, id: u64) -> Result<&mut SlotTransfer, CommandRejection> {
    state
        .transfers
        .running
        .get_mut(&id)
        .ok_or(CommandRejection::NoTransfer(id))
}

pub(super) fn begin(state: &mut ClusterState, id: u64) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let from = transfer_mut(state, id)?.spec.from;
    if !state.in_sync(from) {
        return Err(invalid_transfer("its source is a stale replica"));
    }
    let transfer = transfer_mut(state, id)?;
    transfer.attempt += 1;
    let attempt = transfer.attempt;
    Ok(vec![ClusterEvent::TransferBegun { id, attempt }])
}

pub(super) fn complete(state: &mut ClusterState, id: u64, attempt: u64) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let transfer = transfer_mut(state, id)?.clone();
    if transfer.attempt != attempt {
        return Err(CommandRejection::NoTransfer(id));
    }
    if !state.in_sync(transfer.spec.to) {
        return Err(invalid_transfer("its target is a stale replica"));
    }
    for slot in transfer.spec.slots.iter() {
        if let Some(entry) = exact_entry_mut(state, slot, transfer.spec.epochs) {
            match transfer.spec.replaces {
                Some(replaced) => {
                    let position = entry.replicas.iter_mut().find(|node| **node == replaced);
                    position.into_iter().for_each(|node| *node = transfer.spec.to);
                }
                None => entry.replicas.push(transfer.spec.to),
            }
        }
    }
    // The source may not have fetched the copies of lost spans yet, so the new replica has to.
    if let Some(acceptance) = &mut state.transfers.loss_acceptance {
        acceptance.awaited.0.insert(transfer.spec.to, state.version + 1);
    }
    state.transfers.running.remove(&id);
    Ok(vec![ClusterEvent::TransferCompleted(id)])
}

pub(super) fn cancel(state: &mut ClusterState, id: u64) -> Vec<ClusterEvent> {
    let removed = state.transfers.running.remove(&id);
    event_if(removed.is_some(), ClusterEvent::TransferCancelled(id))
}

pub(super) fn release(
    state: &mut ClusterState,
    slots: &SlotSet,
    epochs: Epochs,
    node: NodeId,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if epochs.1 > state.sealed {
        return Err(invalid_transfer("its epochs are not sealed"));
    }
    let busy = state.transfers.running.values().any(|other| {
        let disjoint = other.spec.epochs.1 < epochs.0 || epochs.1 < other.spec.epochs.0;
        !disjoint && !other.spec.slots.intersection(slots).is_empty()
    });
    if busy || slots.is_empty() || !slots.iter().all(|slot| is_surplus(state, slot, epochs, node)) {
        return Err(invalid_transfer("it does not match the placement"));
    }
    for slot in slots.iter() {
        if let Some(entry) = exact_entry_mut(state, slot, epochs) {
            entry.replicas.retain(|replica| *replica != node);
        }
    }
    Ok(vec![ClusterEvent::Released(node)])
}

/// True if the node's replica is redundant: the node holds these epochs without being an owner, all owners hold them
/// too, and at least one owner is in sync.
fn is_surplus(state: &ClusterState, slot: Slot, epochs: Epochs, node: NodeId) -> bool {
    let owners = state.placement.owners(slot);
    let entry = exact_entry(state, slot, epochs);
    entry.is_some_and(|entry| {
        let held = owners.iter().all(|owner| entry.replicas.contains(owner));
        let safe = owners.iter().any(|owner| state.in_sync(*owner));
        held && safe && !owners.contains(&node) && entry.replicas.contains(&node)
    })
}

pub(super) fn pause(state: &mut ClusterState, paused: bool) -> Vec<ClusterEvent> {
    let changed = std::mem::replace(&mut state.transfers.paused, paused) != paused;
    event_if(changed, ClusterEvent::TransfersPaused(paused))
}

pub(super) fn keep_history(state: &mut ClusterState, keep: bool) -> Vec<ClusterEvent> {
    let changed = std::mem::replace(&mut state.transfers.keeps_history, keep) != keep;
    event_if(changed, ClusterEvent::HistoryKept(keep))
}

pub(super) fn set_rate(state: &mut ClusterState, bytes_per_second: Option<u64>) -> Vec<ClusterEvent> {
    let before = std::mem::replace(&mut state.transfers.bytes_per_second, bytes_per_second);
    event_if(before != bytes_per_second, ClusterEvent::SettingsChanged)
}

pub(super) fn request_reclaim(state: &mut ClusterState) -> Vec<ClusterEvent> {
    state.transfers.reclaiming = AwaitedNodes::all_members(state);
    vec![ClusterEvent::ReclaimChanged]
}

pub(super) fn rejoin(state: &mut ClusterState, node: NodeId) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let member = member_mut(state, node)?;
    let changed = std::mem::replace(&mut member.state, MemberState::Active) != MemberState::Active;
    Ok(event_if(changed, ClusterEvent::Rejoined(node)))
}

pub(super) fn set_down(state: &mut ClusterState, node: NodeId) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let member = member_mut(state, node)?;
    if member.state != MemberState::Active {
        return Ok(Vec::new());
    }
    member.state = MemberState::Down;
    if state.level >= FeatureLevel::VERIFICATION {
        let former = state.transfers.former_slots.entry(node).or_default();
        former.extend(&state.placement.owned_slots(node));
    }
    Ok(vec![ClusterEvent::Down(node)])
}

/// Assigns the history entries that have no replicas left to the current owners of their slots, so that they no longer
/// count as missing.
pub(super) fn accept_loss(state: &mut ClusterState) -> Vec<ClusterEvent> {
    let mut accepted = 0;
    for history in &mut state.placement.slots {
        let Some(owners) = history.last().map(|entry| entry.replicas.clone()) else {
            continue;
        };
        for entry in history.iter_mut().filter(|entry| entry.replicas.is_empty()) {
            entry.replicas.clone_from(&owners);
            accepted += 1;
        }
    }
    event_if(accepted > 0, ClusterEvent::LossAccepted)
}

/// Runs after every state change. Cancels the transfers that no longer match the placement, and merges adjacent history
/// entries with the same replicas.
pub(super) fn reconcile(state: &mut ClusterState) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    let mut running = std::mem::take(&mut state.transfers.running);
    running.retain(|id, transfer| {
        let needed = transfer
            .spec
            .slots
            .iter()
            .filter(|slot| is_needed(state, &transfer.spec, *slot));
        transfer.spec.slots = needed.collect();
        let is_still_needed = !transfer.spec.slots.is_empty();
        if !is_still_needed {
            events.push(ClusterEvent::TransferCancelled(*id));
        }
        is_still_needed
    });
    let busy = running.values().fold(SlotSet::new(), |mut busy, transfer| {
        busy.extend(&transfer.spec.slots);
        busy
    });
    state.transfers.running = running;
    // Entries are not merged across a forced recovery. A request that was partly stored before it must be stored again
    // afterward, because the other side of a split brain does not have the first piece.
    let recovery_epoch = if state.level >= FeatureLevel::CONFIRMATIONS {
        state.recovery_epoch
    } else {
        Epoch(0)
    };
    for (slot, history) in (0..).map(Slot).zip(&mut state.placement.slots) {
        reset_lost_counts(history);
        if !busy.contains(slot)
            && let Some(epoch) = merge_equal_entries(history, recovery_epoch)
            && state.level >= FeatureLevel::VERIFICATION
        {
            state.verification.record_merge(epoch);
        }
    }
    forget_former_slots(state);
    let reclaiming = &mut state.transfers.reclaiming.0;
    reclaiming.retain(|node, _| state.members.contains_key(node));
    events
}

/// Forgets the former slots of nodes that own slots again, or cannot get any. They may then drop the other spans.
fn forget_former_slots(state: &mut ClusterState) {
    state.transfers.former_slots.retain(|node, _| {
        state.members.get(node).is_some_and(|member| {
            let awaits_slots =
                || member.can_own_slots() && !member.full && state.placement.owned_slots(*node).is_empty();
            member.state == MemberState::Down || awaits_slots()
        })
    });
}

/// Resets the count of lost replicas in entries that all owners hold again.
fn reset_lost_counts(history: &mut [PlacementEntry]) {
    let Some(owners) = history.last().map(|entry| entry.replicas.clone()) else {
        return;
    };
    let has_all = |entry: &PlacementEntry| owners.iter().all(|owner| entry.replicas.contains(owner));
    for entry in history.iter_mut().filter(|entry| entry.lost > 0 && has_all(entry)) {
        entry.lost = 0;
    }
}

/// Returns the first epoch of the earliest entry that was merged into its predecessor.
fn merge_equal_entries(history: &mut Vec<PlacementEntry>, boundary: Epoch) -> Option<Epoch> {
    let mut merged_from = None;
    let nodes = |entry: &PlacementEntry| entry.replicas.iter().copied().collect::<BTreeSet<_>>();
    history.dedup_by(|later, before| {
        let same = later.replicas.len() == before.replicas.len()
            && nodes(later) == nodes(before)
            && (boundary == Epoch(0) || later.from != boundary);
        if same {
            merged_from.get_or_insert(later.from);
            before.lost = before.lost.max(later.lost);
            before.replicas = std::mem::take(&mut later.replicas);
        }
        same
    });
    merged_from
}
