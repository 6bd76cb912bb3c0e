//! What the consensus keeps, made the beginning of another one.

use super::log::{ENTRY, PURGED, decode, encode};
use super::machine::{APPLIED, Applied};
use super::state_records::{put_state, state_of};
use super::types::StoredMembership;
use crate::cluster::disk::{Batch, Family, MetaDisk};
use crate::cluster::forced_recovery::Beginning;
use common::cluster::{ClusterId, ClusterState, Command, NodeId, PlacementEntry, Refused, Slot, SlotSet, apply, place};
use common::ids::Epoch;
use openraft::{BasicNode, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// Insert and select nodes may know states that the lost voters had agreed on and this node had not heard of. They take a
/// state for newer by its version.
const UNHEARD_VERSIONS: u64 = 1_000;

/// The others may have been cut off only, and go on. Each part is to write under epochs of its own, so that what it took can be told
/// apart when they are back together: the first one is so much later, times the beginner's place among the members.
const UNHEARD_EPOCHS: u32 = 1 << 16;

/// Behind all keys of a family.
const END: [u8; 1] = [u8::MAX];

/// Begins the keys of what was kept of the consensus before; then comes a byte for the family, and the key there.
const BEFORE: &[u8] = b"before/";
const KEPT: [(u8, Family); 2] = [(b'l', Family::Log), (b's', Family::State)];

/// Has the node `own` be the only voter, and go on from the state that it has applied. What its log has beyond that may
/// never have been agreed on. Lost members own nothing from then on: what was written for them would be lost with them, as they
/// come back empty. What was stored while the node itself was away is missed until that is accepted.
///
/// # Errors
/// When the disk fails, or holds something else or no state.
pub(crate) fn put_sole_voter(
    disk: &dyn MetaDisk,
    own: NodeId,
    beginning: &Beginning,
    batch: &mut Batch,
) -> io::Result<()> {
    let records = disk.load(Family::State)?;
    let applied = records.iter().find(|(key, _)| key == APPLIED);
    let applied: Option<Applied> = applied.map(|(_, value)| decode(value)).transpose()?;
    let (Some(applied), state @ Some(_)) = (applied, state_of(records)?) else {
        return Err(io::Error::other("this node has no cluster state to recover from"));
    };
    let member = state.as_ref().and_then(|state| state.member(own));
    let (Some(last), Some(addr)) = (applied.last, member.map(|member| member.addr.clone())) else {
        return Err(io::Error::other(
            "this node is not a member in its own copy of the cluster state",
        ));
    };
    let mut state = state.map(|state| ClusterState {
        version: state.version.saturating_add(UNHEARD_VERSIONS),
        ..state
    });
    if let Some(state) = &mut state {
        if beginning.was_left_behind {
            // Before the epochs are skipped: if the others were cut off only, they have these spans.
            state.lose_spans(&held_by(state, own), beginning.last_day);
        }
        skip_epochs(state, own);
    }
    replace_lost(&mut state, beginning).map_err(io::Error::other)?;
    if let Some(state) = &mut state {
        begin_slots(state, beginning.last_day);
        Arc::make_mut(&mut state.bucket).left_behind.extend(&beginning.lost);
        state.version = state.version.saturating_add(1);
        state.placed_at = state.version;
    }
    let voters = vec![BTreeSet::from([own.0])];
    let membership = Membership::new(voters, BTreeMap::from([(own.0, BasicNode { addr })]));
    let applied = Applied {
        last: Some(last),
        membership: StoredMembership::new(Some(last), membership),
    };
    put_state(state.as_ref(), batch)?;
    batch.put(Family::State, APPLIED, encode(&applied)?);
    batch.delete_range(Family::Log, [ENTRY], [ENTRY + 1]);
    batch.put(Family::Log, PURGED, encode(&last)?);
    Ok(())
}

fn skip_epochs(state: &mut ClusterState, own: NodeId) {
    let before = state.members.keys().take_while(|id| **id != own).count();
    let skipped = u32::try_from(before + 1).unwrap_or(1).saturating_mul(UNHEARD_EPOCHS);
    state.epoch = Epoch(state.epoch.0.saturating_add(skipped));
    state.begun = Epoch(state.epoch.0.saturating_add(1));
}

/// Has all slots begin anew, also those that the same nodes own as before.
fn begin_slots(state: &mut ClusterState, last_day: u32) {
    let begun = state.begun;
    for history in &mut state.placement.slots {
        let now = history.last().filter(|now| now.from < begun).cloned();
        history.extend(now.map(|now| PlacementEntry {
            from: begun,
            after_day: last_day,
            lost: 0,
            ..now
        }));
    }
    state.epoch = state.epoch.max(begun);
}

fn replace_lost(state: &mut Option<ClusterState>, beginning: &Beginning) -> Result<(), Refused> {
    for node in &beginning.lost {
        apply(state, &Command::SetAway { node: *node })?;
    }
    let Some(now) = state else { return Ok(()) };
    let before = now.epoch;
    let command = Command::Place {
        epoch: before,
        owners: place(&now.placement.all_owners(), now.members.values(), &now.settings),
        last_day: beginning.last_day,
    };
    apply(state, &command)?;
    // Nodes that do not know the new owners yet must not have writes kept for the old ones.
    let is_over = state.as_ref().is_some_and(|state| state.epoch > before);
    match is_over {
        true => apply(state, &Command::Seal { epoch: before }).map(|_| ()),
        false => Ok(()),
    }
}

/// The slots that a node has some epochs of.
fn held_by(state: &ClusterState, node: NodeId) -> SlotSet {
    let holds = |slot: &Slot| {
        let mut history = state.placement.history(*slot).iter();
        history.any(|entry| entry.replicas.contains(&node))
    };
    (0..state.settings.slots).map(Slot).filter(holds).collect()
}

/// Keeps a copy of votes, log and state, in the place of an earlier one: the node may have to go back to this consensus.
///
/// # Errors
/// When the disk fails.
pub(crate) fn keep_before(disk: &dyn MetaDisk, consensus: ClusterId, batch: &mut Batch) -> io::Result<()> {
    batch.delete_range(Family::Node, BEFORE, [BEFORE, &END].concat());
    batch.put(Family::Node, BEFORE, encode(&consensus)?);
    for (byte, family) in KEPT {
        for (key, value) in disk.load(family)? {
            batch.put(Family::Node, [BEFORE, &[byte], &key].concat(), value);
        }
    }
    Ok(())
}

/// Goes back to votes, log and state as they were in this consensus: as if the node had been away since. Where there is no copy, it
/// forgets them. Gives the state that it goes back to.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(crate) fn put_before(
    disk: &dyn MetaDisk,
    consensus: ClusterId,
    batch: &mut Batch,
) -> io::Result<Option<ClusterState>> {
    forget(batch);
    let records = disk.load(Family::Node)?;
    let kept = records.iter().find(|(key, _)| key == BEFORE);
    let kept: Option<ClusterId> = kept.map(|(_, value)| decode(value)).transpose()?;
    let mut of_state = Vec::new();
    for (key, value) in records.iter().filter(|_| kept == Some(consensus)) {
        let Some((byte, key)) = key.strip_prefix(BEFORE).and_then(<[u8]>::split_first) else {
            continue;
        };
        for (_, family) in KEPT.iter().filter(|(known, _)| known == byte) {
            if *family == Family::State {
                of_state.push((key.to_vec(), value.clone()));
            }
            batch.put(*family, key, value.clone());
        }
    }
    state_of(of_state)
}

/// Forgets votes, log and state: the node gets them from the leader, like a new one.
pub(crate) fn forget(batch: &mut Batch) {
    batch.delete_range(Family::Log, [], END);
    batch.delete_range(Family::State, [], END);
}
