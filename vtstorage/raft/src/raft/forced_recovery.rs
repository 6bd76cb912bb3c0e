//! Rewrites the stored Raft state for a forced recovery, so that it becomes the start of a new Raft group.

use super::log::{ENTRY_PREFIX, PURGED_KEY, decode, encode};
use super::state_machine::{APPLIED_KEY, AppliedPosition};
use super::state_records::{decode_state, put_state};
use super::types::StoredMembership;
use crate::disk::{MetaBatch, MetaDisk, MetaFamily};
use crate::forced_recovery::ForcedRecoveryParams;
use common_cluster::{
    ClusterCommand, ClusterId, ClusterState, CommandRejection, NodeId, PlacementEntry, Slot, SlotSet, apply,
    next_placement,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use openraft::{BasicNode, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// Number of state versions that a forced recovery skips. Insert and select nodes may know states that the lost voters
/// had committed and that this node never received, and they compare states by version.
const RECOVERY_VERSION_GAP: u64 = 1_000;

/// Number of epochs that a forced recovery skips, multiplied by the initiator's position among the members. The other
/// nodes may only be partitioned, and still running. Each split-brain branch must write under its own epochs, so that
/// its spans can be told apart after a rejoin.
const RECOVERY_EPOCH_GAP: u32 = 1 << 16;

/// Sorts after all keys of a column family.
const KEY_RANGE_END: [u8; 1] = [u8::MAX];

/// Key prefix of the saved state of the previous Raft group. It is followed by one byte for the column family, and by
/// the original key.
const PREVIOUS_GROUP_PREFIX: &[u8] = b"before/";
const SAVED_FAMILIES: [(u8, MetaFamily); 2] = [(b'l', MetaFamily::Log), (b's', MetaFamily::State)];

/// Makes the node `own_id` the only voter, starting from the state that it has applied. Later log entries are dropped,
/// because they may never have been committed.
///
/// Lost members no longer own any slots: they will return empty, so writes kept for them would be lost. Spans that were
/// stored while this node itself was down are reported as missing until an operator accepts the loss.
///
/// # Errors
/// Fails if the disk fails, holds invalid data, or has no cluster state.
pub(crate) fn put_sole_voter(
    disk: &dyn MetaDisk,
    own_id: NodeId,
    recovery: &ForcedRecoveryParams,
    batch: &mut MetaBatch,
) -> io::Result<()> {
    let records = disk.load(MetaFamily::State)?;
    let applied = records.iter().find(|(key, _)| key == APPLIED_KEY);
    let applied: Option<AppliedPosition> = applied.map(|(_, value)| decode(value)).transpose()?;
    let (Some(applied), state @ Some(_)) = (applied, decode_state(records)?) else {
        return Err(io::Error::other("this node has no cluster state to recover from"));
    };
    let member = state.as_ref().and_then(|state| state.member(own_id));
    let (Some(last), Some(addr)) = (applied.last, member.map(|member| member.addr.clone())) else {
        return Err(io::Error::other(
            "this node is not a member in its own copy of the cluster state",
        ));
    };
    let mut state = state.map(|state| ClusterState {
        version: state.version.saturating_add(RECOVERY_VERSION_GAP),
        ..state
    });
    if let Some(state) = &mut state {
        if recovery.may_have_missed_writes {
            // Do this before skipping epochs: if the other nodes were only partitioned, they have these spans.
            state.record_lost_spans(&slots_held_by(state, own_id), recovery.last_day);
        }
        skip_epochs(state, own_id);
    }
    replace_lost_members(&mut state, recovery).map_err(io::Error::other)?;
    if let Some(state) = &mut state {
        restart_slot_histories(state, recovery.last_day);
        Arc::make_mut(&mut state.tiering)
            .excluded_members
            .extend(&recovery.lost);
        state.version = state.version.saturating_add(1);
        state.placed_at = state.version;
    }
    let voters = vec![BTreeSet::from([own_id.0])];
    let membership = Membership::new(voters, BTreeMap::from([(own_id.0, BasicNode { addr })]));
    let applied = AppliedPosition {
        last: Some(last),
        membership: StoredMembership::new(Some(last), membership),
    };
    put_state(state.as_ref(), batch)?;
    batch.put(MetaFamily::State, APPLIED_KEY, encode(&applied)?);
    batch.delete_range(MetaFamily::Log, [ENTRY_PREFIX], [ENTRY_PREFIX + 1]);
    batch.put(MetaFamily::Log, PURGED_KEY, encode(&last)?);
    Ok(())
}

fn skip_epochs(state: &mut ClusterState, own_id: NodeId) {
    let position = state.members.keys().take_while(|id| **id != own_id).count();
    let skipped = u32::try_from(position + 1)
        .unwrap_or(1)
        .saturating_mul(RECOVERY_EPOCH_GAP);
    state.epoch = Epoch(state.epoch.0.saturating_add(skipped));
    state.recovery_epoch = Epoch(state.epoch.0.saturating_add(1));
}

/// Starts a new placement entry for every slot, even if its owners are unchanged.
fn restart_slot_histories(state: &mut ClusterState, last_day: Date) {
    let first_epoch = state.recovery_epoch;
    for history in &mut state.placement.slots {
        let current = history.last().filter(|current| current.from < first_epoch).cloned();
        history.extend(current.map(|current| PlacementEntry {
            from: first_epoch,
            last_day_of_earlier_epochs: last_day,
            lost: 0,
            ..current
        }));
    }
    state.epoch = state.epoch.max(first_epoch);
}

fn replace_lost_members(
    state: &mut Option<ClusterState>,
    recovery: &ForcedRecoveryParams,
) -> Result<(), CommandRejection> {
    for node in &recovery.lost {
        apply(state, &ClusterCommand::SetDown { node: *node })?;
    }
    let Some(current) = state else { return Ok(()) };
    let old_epoch = current.epoch;
    let command = ClusterCommand::Place {
        epoch: old_epoch,
        owners: next_placement(current, current.members.values()),
        last_day: recovery.last_day,
    };
    apply(state, &command)?;
    // Seal the old epoch: nodes that do not know the new owners yet must not have hints stored for the old ones.
    let has_new_epoch = state.as_ref().is_some_and(|state| state.epoch > old_epoch);
    if has_new_epoch {
        apply(state, &ClusterCommand::Seal { epoch: old_epoch }).map(|_| ())
    } else {
        Ok(())
    }
}

/// Returns the slots for which `node` is a replica in at least one epoch.
fn slots_held_by(state: &ClusterState, node: NodeId) -> SlotSet {
    let holds = |slot: &Slot| {
        let mut history = state.placement.history(*slot).iter();
        history.any(|entry| entry.replicas.contains(&node))
    };
    (0..state.settings.slots).map(Slot).filter(holds).collect()
}

/// Saves a copy of the vote, log and state, replacing any earlier copy, because the node may have to rejoin this Raft
/// group.
///
/// # Errors
/// Fails if the disk fails.
pub(crate) fn save_previous_group(disk: &dyn MetaDisk, group_id: ClusterId, batch: &mut MetaBatch) -> io::Result<()> {
    batch.delete_range(
        MetaFamily::Node,
        PREVIOUS_GROUP_PREFIX,
        [PREVIOUS_GROUP_PREFIX, &KEY_RANGE_END].concat(),
    );
    batch.put(MetaFamily::Node, PREVIOUS_GROUP_PREFIX, encode(&group_id)?);
    for (byte, family) in SAVED_FAMILIES {
        for (key, value) in disk.load(family)? {
            batch.put(MetaFamily::Node, [PREVIOUS_GROUP_PREFIX, &[byte], &key].concat(), value);
        }
    }
    Ok(())
}

/// Restores the vote, log and state that were saved for the Raft group `group_id`, as if the node had been down since.
/// Without a saved copy, it only clears them. Returns the restored state.
///
/// # Errors
/// Fails if the disk fails or holds invalid data.
pub(crate) fn restore_previous_group(
    disk: &dyn MetaDisk,
    group_id: ClusterId,
    batch: &mut MetaBatch,
) -> io::Result<Option<ClusterState>> {
    clear_raft_state(batch);
    let records = disk.load(MetaFamily::Node)?;
    let saved_group = records.iter().find(|(key, _)| key == PREVIOUS_GROUP_PREFIX);
    let saved_group: Option<ClusterId> = saved_group.map(|(_, value)| decode(value)).transpose()?;
    let mut state_records = Vec::new();
    for (key, value) in records.iter().filter(|_| saved_group == Some(group_id)) {
        let Some((byte, key)) = key.strip_prefix(PREVIOUS_GROUP_PREFIX).and_then(<[u8]>::split_first) else {
            continue;
        };
        for (_, family) in SAVED_FAMILIES.iter().filter(|(known, _)| known == byte) {
            if *family == MetaFamily::State {
                state_records.push((key.to_vec(), value.clone()));
            }
            batch.put(*family, key, value.clone());
        }
    }
    decode_state(state_records)
}

/// Deletes the vote, log and state. The node then receives them from the leader, like a new node.
pub(crate) fn clear_raft_state(batch: &mut MetaBatch) {
    batch.delete_range(MetaFamily::Log, [], KEY_RANGE_END);
    batch.delete_range(MetaFamily::State, [], KEY_RANGE_END);
}
