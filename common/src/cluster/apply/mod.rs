//! The meaning of commands: pure, deterministic, without clocks and I/O. A refused command leaves the state as it was.

pub(super) mod bucket;
mod days;
mod duty;
mod erasures;
pub(super) mod keeping;
mod late;
mod lost;
mod lost_tiered;
mod marks;
mod members_key;
#[cfg(test)]
mod released_tests;
pub(super) mod reopen;
mod reunion;
mod settings;
#[cfg(test)]
mod settings_tests;
#[cfg(test)]
mod tests;
mod transfers;

use crate::cluster::state::event::{Applied, Event, when};
use crate::cluster::state::refused::{Refused, known, member_mut};
use crate::cluster::{ClusterState, Command, Level, MemberState, NewMember, NodeId, Owners, Placement, PlacementEntry};
use crate::ids::Epoch;
use lost::{admit_loss, forget, forsake_hints, lose_hints, outdate, set_back};
use reunion::reunite;
use std::collections::BTreeSet;

/// Carries out a command. The version grows by one with each that changes something; the epoch by one with each change
/// of placement.
///
/// # Errors
/// The state is unchanged.
pub fn apply(state: &mut Option<ClusterState>, command: &Command) -> Result<Applied, Refused> {
    let events = match (&mut *state, command) {
        (Some(_), Command::Init { .. }) => return Err(Refused::AlreadyInitialised),
        (None, Command::Init { .. }) => {
            *state = Some(init(command)?);
            vec![Event::Initialised]
        }
        (None, _) => return Err(Refused::NotInitialised),
        (Some(state), command) => {
            let mut events = change(state, command)?;
            if !events.is_empty() {
                events.extend(transfers::settle(state));
                keeping::settle(state, &events);
                bucket::settle(state, &events);
                lost_tiered::settle(state, &events);
            }
            state.version += u64::from(!events.is_empty());
            if events.iter().any(|event| matches!(event, Event::Placed(_))) {
                state.placed_at = state.version;
            }
            events
        }
    };
    let version = state.as_ref().map_or(0, |state| state.version);
    Ok(Applied { version, events })
}

fn init(command: &Command) -> Result<ClusterState, Refused> {
    let Command::Init {
        cluster,
        settings,
        members,
        owners,
        standalone,
        last_day,
    } = command
    else {
        return Err(Refused::NotInitialised);
    };
    settings::check(settings)?;
    let mut state = ClusterState::new(*cluster, settings.clone());
    for member in members {
        add_member(&mut state, member)?;
    }
    check_owners(&state, owners)?;
    state.placement = Placement::new(owners.clone());
    if let Some(node) = standalone {
        known(&state, *node)?;
        for history in &mut state.placement.slots {
            let before = PlacementEntry {
                from: Epoch(0),
                replicas: vec![*node],
                after_day: 0,
                lost: 0,
            };
            history.iter_mut().for_each(|now| now.after_day = *last_day);
            history.insert(0, before);
        }
    }
    Ok(state)
}

/// Carries out all commands but the first.
fn change(state: &mut ClusterState, command: &Command) -> Result<Vec<Event>, Refused> {
    match command {
        Command::Init { .. } => Err(Refused::AlreadyInitialised),
        Command::AddMember(member) => {
            add_member(state, member)?;
            // It may have been one before: marks of then, which others may remember, are older than those to come.
            member_mut(state, member.id)?.generation = state.version;
            Ok(vec![Event::MemberAdded(member.id)])
        }
        Command::UpdateMember { member, last_day } => update_member(state, member, *last_day),
        Command::Mark { node } => marks::mark(state, *node),
        Command::KeepHints {
            holder,
            target,
            generation,
        } => marks::keep_hints(state, *holder, *target, *generation),
        Command::BeginClose { node, generation } => marks::begin_close(state, *node, *generation),
        Command::Lift { node, generation } => marks::lift(state, *node, *generation),
        Command::SetFull { node, full } => {
            let (node, full) = (*node, *full);
            let before = std::mem::replace(&mut member_mut(state, node)?.full, full);
            Ok(when(before != full, Event::Full { node, full }))
        }
        Command::SetCrowded { node, crowded } => {
            let (node, crowded) = (*node, *crowded);
            let before = std::mem::replace(&mut member_mut(state, node)?.crowded, crowded);
            Ok(when(before != crowded, Event::Crowded { node, crowded }))
        }
        Command::SetStopped { node, stopped } => {
            let (node, stopped) = (*node, *stopped);
            let before = std::mem::replace(&mut member_mut(state, node)?.stopped, stopped);
            Ok(when(before != stopped, Event::Stopped { node, stopped }))
        }
        Command::SetSettings(settings) => settings::set(state, settings),
        Command::SetRetention { seconds } => settings::set_retention(state, *seconds),
        Command::ReportFlags { node, flags, restarted } => settings::report_flags(state, *node, *flags, *restarted),
        Command::TellFlags { node, given, restarted } => settings::tell_flags(state, *node, *given, *restarted),
        Command::ReportLifecycle { node, flags } => settings::report_lifecycle(state, *node, *flags),
        Command::ReopenPartitions(reopening) => reopen::reopen(state, *reopening),
        Command::AskLimit { node, asked } => settings::ask_limit(state, *node, *asked),
        Command::AcceptLimit(limit) => Ok(settings::accept_limit(state, *limit)),
        Command::AgeBin(time) => Ok(days::change_bin(state, |bin| bin.age(*time))),
        Command::EmptyBin { before } => Ok(days::change_bin(state, |bin| bin.empty_before(*before))),
        Command::SetOldestDay(day) => days::keep_from(state, *day),
        Command::SetToday { day, is_jump } => days::set_today(state, *day, *is_jump),
        Command::KeepAgainFrom(day) => Ok(days::keep_again_from(state, *day)),
        Command::Place {
            epoch,
            owners,
            last_day,
        } => replace_owners(state, *epoch, owners, *last_day),
        Command::Drain { node } => {
            let member = member_mut(state, *node)?;
            let before = std::mem::replace(&mut member.state, MemberState::Draining);
            Ok(when(before != MemberState::Draining, Event::Draining(*node)))
        }
        Command::Remove { node } => remove(state, *node),
        Command::Rejoin { node } => transfers::rejoin(state, *node),
        Command::SetAway { node } => transfers::set_away(state, *node),
        Command::Supersede { old, member, last_day } => supersede(state, *old, member, *last_day),
        Command::ForsakeHints { holder, last_day } => forsake_hints(state, *holder, *last_day),
        Command::Outdate { node, last_day } => outdate(state, *node, *last_day),
        Command::SetBack { node, life, last_day } => set_back(state, *node, *life, *last_day),
        Command::AdmitLoss { version, last_day } => Ok(admit_loss(state, *version, *last_day)),
        Command::Reunite { part, last_day } => reunite(state, part, *last_day),
        Command::Erase(change) => erasures::change(state, change),
        Command::Tenant(change) => days::change_tenant(state, change),
        Command::Keep(change) => keeping::change(state, change),
        Command::Bucket(change) => bucket::change(state, change),
        Command::TakeDuty(taken) => Ok(duty::take(state, taken)),
        command => change_moves(state, command),
    }
}

fn change_moves(state: &mut ClusterState, command: &Command) -> Result<Vec<Event>, Refused> {
    match command {
        Command::Seal { epoch } => transfers::seal(state, *epoch),
        Command::PlanMoves(moves) => transfers::plan_moves(state, moves),
        Command::BeginTransfer { id } => transfers::begin(state, *id),
        Command::CompleteTransfer { id, attempt } => transfers::complete(state, *id, *attempt),
        Command::CancelTransfer { id } => Ok(transfers::cancel(state, *id)),
        Command::Release { slots, epochs, node } => transfers::release(state, slots, *epochs, *node),
        Command::PauseTransfers { paused } => Ok(transfers::pause(state, *paused)),
        Command::AcceptLoss => Ok(transfers::accept_loss(state)),
        Command::NextEpoch { epoch } => next_epoch(state, *epoch),
        Command::RaiseLevel { level, members } => raise_level(state, *level, members),
        Command::ShareKey { key, demanded } => Ok(members_key::share(state, key, *demanded)),
        // The others are the caller's.
        _ => Ok(Vec::new()),
    }
}

fn add_member(state: &mut ClusterState, new: &NewMember) -> Result<(), Refused> {
    if state.members.contains_key(&new.id) {
        return Err(Refused::IsMember(new.id));
    }
    state.members.insert(new.id, new.clone().into());
    Ok(())
}

fn update_member(state: &mut ClusterState, new: &NewMember, last_day: u32) -> Result<Vec<Event>, Refused> {
    let member = member_mut(state, new.id)?;
    let reborn = member.incarnation != new.incarnation;
    let same = !reborn && member.addr == new.addr && member.zone == new.zone;
    if same {
        return Ok(Vec::new());
    }
    member.addr.clone_from(&new.addr);
    member.zone.clone_from(&new.zone);
    member.incarnation = new.incarnation;
    let mut events = vec![Event::MemberUpdated(new.id)];
    if reborn {
        events.push(marks::mark_anew(state, new.id)?);
        // First, while the history still names the node as an owner: it has kept no hints for its own slots.
        let placed = lose_hints(state, new.id, last_day);
        if forget(state, new.id, new.id, last_day) || placed {
            events.push(Event::Placed(state.epoch));
        }
    }
    Ok(events)
}

fn supersede(state: &mut ClusterState, old: NodeId, new: &NewMember, last_day: u32) -> Result<Vec<Event>, Refused> {
    if known(state, old)?.addr != new.addr {
        return Err(Refused::IsMember(old));
    }
    add_member(state, new)?;
    // First, as in `update_member`.
    let placed = lose_hints(state, old, last_day);
    let placed = forget(state, old, new.id, last_day) || placed;
    state.members.remove(&old);
    let mut events = vec![Event::Superseded { old, new: new.id }];
    events.extend(when(placed, Event::Placed(state.epoch)));
    Ok(events)
}

/// Each slot has distinct members, and at least one of them.
fn check_owners(state: &ClusterState, owners: &Owners) -> Result<(), Refused> {
    if owners.len() != usize::from(state.settings.slots) {
        return Err(Refused::BadPlacement(format!("{} slots", owners.len())));
    }
    for (slot, replicas) in owners.iter().enumerate() {
        let distinct: BTreeSet<_> = replicas.iter().collect();
        if replicas.is_empty() || distinct.len() < replicas.len() {
            return Err(Refused::BadPlacement(format!(
                "slot {slot} has no replicas or duplicate replicas: {replicas:?}"
            )));
        }
        replicas.iter().try_for_each(|node| known(state, *node).map(|_| ()))?;
    }
    Ok(())
}

fn replace_owners(
    state: &mut ClusterState,
    epoch: Epoch,
    owners: &Owners,
    last_day: u32,
) -> Result<Vec<Event>, Refused> {
    if epoch != state.epoch {
        return Err(Refused::StalePlacement(epoch));
    }
    check_owners(state, owners)?;
    let next = Epoch(epoch.0 + 1);
    let mut changed = false;
    for (history, replicas) in state.placement.slots.iter_mut().zip(owners) {
        if history.last().is_none_or(|entry| entry.replicas != *replicas) {
            history.push(PlacementEntry {
                from: next,
                replicas: replicas.clone(),
                after_day: last_day,
                lost: 0,
            });
            changed = true;
        }
    }
    if changed {
        state.epoch = next;
    }
    Ok(when(changed, Event::Placed(next)))
}

fn next_epoch(state: &mut ClusterState, epoch: Epoch) -> Result<Vec<Event>, Refused> {
    if epoch != state.epoch {
        return Err(Refused::StalePlacement(epoch));
    }
    state.epoch = Epoch(epoch.0 + 1);
    Ok(vec![Event::Placed(state.epoch)])
}

/// Only while the members are those that were asked: one that has joined meanwhile may run an earlier release.
fn raise_level(state: &mut ClusterState, level: Level, asked: &BTreeSet<NodeId>) -> Result<Vec<Event>, Refused> {
    if !state.members.keys().eq(asked) {
        return Err(Refused::NotAllKnow(level));
    }
    let raised = level > state.level;
    state.level = state.level.max(level);
    Ok(when(raised, Event::LevelRaised(level)))
}

fn remove(state: &mut ClusterState, node: NodeId) -> Result<Vec<Event>, Refused> {
    let leaving = member_mut(state, node)?.state != MemberState::Active;
    if !leaving || state.placement.names(node) {
        return Err(Refused::InUse(node));
    }
    state.members.remove(&node);
    Ok(vec![Event::MemberRemoved(node)])
}
