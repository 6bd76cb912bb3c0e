//! The cluster's state machine. Applying a command is pure and deterministic, without clocks or I/O. A rejected command
//! leaves the state unchanged.

#[cfg(test)]
mod compatibility_tests;
mod data_loss;
pub(super) mod downsampling;
mod erasures;
mod late_commit;
mod loss_acceptance;
mod losses;
mod members_key;
mod readers;
mod remote_write_lease;
pub(super) mod reopen;
pub(super) mod retention;
mod settings;
#[cfg(test)]
mod settings_tests;
mod slowness;
mod split_brain;
mod stale_markers;
#[cfg(test)]
mod tests;
pub(super) mod tiering;
mod tiering_after_loss;
mod transfers;
mod verification;

use crate::state::event::{ClusterEvent, CommandOutcome, event_if};
use crate::state::rejection::{CommandRejection, member_mut, require_member};
use crate::{
    ClusterCommand, ClusterMember, ClusterState, FeatureLevel, MemberState, NewMember, NodeId, NodeWeight, Placement,
    PlacementEntry, SlotOwners,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use data_loss::{
    abandon_hints, handle_lost_hints, mark_rolled_back, remove_from_history, report_rollback, report_state_loss,
};
use split_brain::rejoin_branch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Applies a command. Every command that changes the state increments the version, and every placement change
/// increments the epoch.
///
/// # Errors
/// If the command is rejected. The state is left unchanged.
pub fn apply(state: &mut Option<ClusterState>, command: &ClusterCommand) -> Result<CommandOutcome, CommandRejection> {
    match (&mut *state, command) {
        (Some(state), command) => state.apply(command),
        (None, ClusterCommand::Init { .. }) => Ok(CommandOutcome {
            version: state.insert(init(command)?).version,
            events: vec![ClusterEvent::Initialised],
        }),
        (None, _) => Err(CommandRejection::NotInitialised),
    }
}

impl ClusterState {
    /// Like [`apply`], for a state that is initialized.
    ///
    /// # Errors
    /// If the command is rejected. The state is left unchanged.
    pub fn apply(&mut self, command: &ClusterCommand) -> Result<CommandOutcome, CommandRejection> {
        let mut events = apply_to_state(self, command)?;
        if !events.is_empty() {
            events.extend(loss_acceptance::reconcile(self, &events));
            events.extend(transfers::reconcile(self));
            slowness::reconcile(self);
            downsampling::reconcile(self, &events);
            tiering::reconcile(self, &events);
            tiering_after_loss::reconcile(self, &events);
            verification::reconcile(self, &events);
            losses::reconcile(self, command, &events);
            self.version += 1;
        }
        if events.iter().any(|event| matches!(event, ClusterEvent::Placed(_))) {
            self.placed_at = self.version;
        }
        let version = self.version;
        Ok(CommandOutcome { version, events })
    }
}

fn init(command: &ClusterCommand) -> Result<ClusterState, CommandRejection> {
    let ClusterCommand::Init {
        cluster,
        settings,
        members,
        owners,
        standalone,
        last_day,
        closed_before,
    } = command
    else {
        return Err(CommandRejection::NotInitialised);
    };
    settings::check(settings)?;
    let mut state = ClusterState::new(*cluster, settings.clone());
    for member in members {
        add_member(&mut state, member)?;
    }
    check_owners(&state, owners)?;
    state.placement = Placement::new(owners.clone());
    Arc::make_mut(&mut state.downsampling).standalone_closed_before = *closed_before;
    // All data that the node wrote while standalone is under epoch 0 and stays on that node until it is moved.
    if let Some(node) = standalone {
        require_member(&state, *node)?;
        for history in &mut state.placement.slots {
            let standalone_entry = PlacementEntry {
                from: Epoch(0),
                replicas: vec![*node],
                last_day_of_earlier_epochs: Date::MIN,
                lost: 0,
            };
            history
                .iter_mut()
                .for_each(|entry| entry.last_day_of_earlier_epochs = *last_day);
            history.insert(0, standalone_entry);
        }
    }
    Ok(state)
}

/// Applies any command except `Init`.
fn apply_to_state(state: &mut ClusterState, command: &ClusterCommand) -> Result<Vec<ClusterEvent>, CommandRejection> {
    match command {
        ClusterCommand::Init { .. } => Err(CommandRejection::AlreadyInitialised),
        ClusterCommand::AssignClusterId { provisional, cluster } => {
            if state.cluster != *provisional {
                return Ok(Vec::new());
            }
            state.cluster = *cluster;
            Ok(vec![ClusterEvent::ClusterIdAssigned(*cluster)])
        }
        ClusterCommand::AddMember(member) => {
            add_member(state, member)?;
            // The node may have been a member before. Its future stale markers must be newer than any old ones that
            // other nodes still remember.
            member_mut(state, member.id)?.generation = state.version;
            Ok(vec![ClusterEvent::MemberAdded(member.id)])
        }
        ClusterCommand::UpdateMember { member, last_day } => update_member(state, member, *last_day),
        ClusterCommand::MarkStale { node } => stale_markers::mark_stale(state, *node),
        ClusterCommand::RegisterHintHolder {
            holder,
            target,
            generation,
        } => stale_markers::register_hint_holder(state, *holder, *target, *generation),
        ClusterCommand::BeginClearStale { node, generation } => stale_markers::begin_clear(state, *node, *generation),
        ClusterCommand::ClearStale { node, generation } => stale_markers::clear(state, *node, *generation),
        ClusterCommand::Slowness { node, change } => slowness::apply_change(state, *node, *change),
        ClusterCommand::SetFull { node, full } => {
            let node = *node;
            let full = *full;
            let before = std::mem::replace(&mut member_mut(state, node)?.full, full);
            Ok(event_if(before != full, ClusterEvent::Full { node, full }))
        }
        ClusterCommand::SetDiskPressure { node, disk_pressure } => {
            let node = *node;
            let disk_pressure = *disk_pressure;
            let before = std::mem::replace(&mut member_mut(state, node)?.disk_pressure, disk_pressure);
            Ok(event_if(
                before != disk_pressure,
                ClusterEvent::DiskPressure { node, disk_pressure },
            ))
        }
        ClusterCommand::SetStopped { node, stopped } => {
            let node = *node;
            let stopped = *stopped;
            let before = std::mem::replace(&mut member_mut(state, node)?.stopped, stopped);
            Ok(event_if(before != stopped, ClusterEvent::Stopped { node, stopped }))
        }
        ClusterCommand::SetWeights(weights) => Ok(set_weights(state, weights)),
        ClusterCommand::SetSettings(settings) => settings::set(state, settings),
        ClusterCommand::SetRetention { seconds } => settings::set_retention(state, *seconds),
        ClusterCommand::ReportFlags { node, flags, restarted } => {
            settings::report_flags(state, *node, *flags, *restarted)
        }
        ClusterCommand::ReportExplicitFlags { node, given, restarted } => {
            settings::report_explicit_flags(state, *node, *given, *restarted)
        }
        ClusterCommand::ReportLifecycle { node, flags } => settings::report_lifecycle(state, *node, *flags),
        ClusterCommand::ReopenPartitions(reopening) => reopen::reopen(state, *reopening),
        ClusterCommand::ReopenFinalPartitions(reopening) => reopen::reopen_final(state, *reopening),
        ClusterCommand::SetPendingDiskLimit { node, pending } => {
            settings::set_pending_disk_limit(state, *node, *pending)
        }
        ClusterCommand::ConfirmDiskLimit(limit) => Ok(settings::confirm_disk_limit(state, *limit)),
        ClusterCommand::ReleaseRestoreHold => Ok(retention::release_restore_hold(state)),
        ClusterCommand::AgeTrash(_) if state.restore_hold => Ok(Vec::new()),
        ClusterCommand::AgeTrash(tick) => Ok(retention::update_trash(state, |trash| trash.age(*tick))),
        ClusterCommand::EmptyTrash { before } => {
            Ok(retention::update_trash(state, |trash| trash.empty_before(*before)))
        }
        ClusterCommand::SetOldestDay(day) => retention::drop_days_before(state, *day),
        ClusterCommand::SetToday { day, is_jump } => retention::set_today(state, *day, *is_jump),
        ClusterCommand::RestoreDaysFrom(day) => Ok(retention::restore_days_from(state, *day)),
        ClusterCommand::Place {
            epoch,
            owners,
            last_day,
        } => replace_owners(state, *epoch, owners, *last_day),
        ClusterCommand::Drain { node } => drain(state, *node),
        ClusterCommand::DrainOnto { nodes, remaining } => drain_onto(state, nodes, remaining),
        ClusterCommand::Remove { node } => remove(state, *node),
        ClusterCommand::Rejoin { node } => transfers::rejoin(state, *node),
        ClusterCommand::SetDown { node } => transfers::set_down(state, *node),
        ClusterCommand::Supersede { old, member, last_day } => supersede(state, *old, member, *last_day),
        ClusterCommand::AbandonHints { holder, last_day } => abandon_hints(state, *holder, *last_day),
        ClusterCommand::MarkRolledBack { node, last_day } => mark_rolled_back(state, *node, *last_day),
        ClusterCommand::ReportRollback {
            node,
            rollback_count,
            last_day,
        } => report_rollback(state, *node, *rollback_count, *last_day),
        ClusterCommand::ReportStateLoss { version, last_day } => Ok(report_state_loss(state, *version, *last_day)),
        ClusterCommand::RejoinBranch { branch, last_day } => rejoin_branch(state, branch, *last_day),
        ClusterCommand::Erase(change) => erasures::apply_change(state, change),
        ClusterCommand::Tenant(change) => retention::change_tenant(state, change),
        ClusterCommand::BindTenantName { tenant, name } => Ok(event_if(
            state.tenant_names.bind(*tenant, name),
            ClusterEvent::TenantNameBound,
        )),
        ClusterCommand::Downsampling(change) => downsampling::apply_change(state, change),
        ClusterCommand::Tiering(change) => tiering::apply_change(state, change),
        ClusterCommand::AcquireRemoteWriteLease(lease) => Ok(remote_write_lease::acquire(state, lease)),
        command => apply_rebalancing_or_upgrade(state, command),
    }
}

fn apply_rebalancing_or_upgrade(
    state: &mut ClusterState,
    command: &ClusterCommand,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    match command {
        ClusterCommand::Seal { epoch } => transfers::seal(state, *epoch),
        ClusterCommand::PlanTransfers(moves) => transfers::plan_transfers(state, moves),
        ClusterCommand::BeginTransfer { id } => transfers::begin(state, *id),
        ClusterCommand::CompleteTransfer { id, attempt } => transfers::complete(state, *id, *attempt),
        ClusterCommand::CancelTransfer { id } => Ok(transfers::cancel(state, *id)),
        ClusterCommand::Release { slots, epochs, node } => transfers::release(state, slots, *epochs, *node),
        ClusterCommand::BackupOwner(change) => Ok(event_if(
            state.backup_owner.apply(change),
            ClusterEvent::BackupOwnerChanged,
        )),
        ClusterCommand::SetReaders(assignment) => readers::set(state, assignment),
        ClusterCommand::PauseTransfers { paused } => Ok(transfers::pause(state, *paused)),
        ClusterCommand::KeepHistory { keep } => Ok(transfers::keep_history(state, *keep)),
        ClusterCommand::SetTransferRate { bytes_per_second } => Ok(transfers::set_rate(state, *bytes_per_second)),
        ClusterCommand::Verification(change) => Ok(verification::apply_change(state, change)),
        ClusterCommand::AcceptLoss => Ok(transfers::accept_loss(state)),
        ClusterCommand::RequestLossAcceptance => Ok(loss_acceptance::request(state)),
        ClusterCommand::ReportCopiesFetched { node, version } => Ok(loss_acceptance::report(state, *node, *version)),
        ClusterCommand::RequestReclaim => Ok(transfers::request_reclaim(state)),
        ClusterCommand::ReportReclaimed { node, version } => Ok(event_if(
            state.transfers.reclaiming.report(*node, *version),
            ClusterEvent::ReclaimChanged,
        )),
        ClusterCommand::NextEpoch { epoch } => next_epoch(state, *epoch),
        ClusterCommand::RaiseLevel { level, members } => raise_level(state, *level, members),
        ClusterCommand::ShareKey { key, enforced } => Ok(members_key::share(state, key, *enforced)),
        ClusterCommand::RecordLosses(losses) => Ok(event_if(state.losses.merge(losses), ClusterEvent::LossesRecorded)),
        ClusterCommand::RevokeSessions(revocations) => Ok(event_if(
            Arc::make_mut(&mut state.revoked_sessions).merge(revocations),
            ClusterEvent::SessionsRevoked,
        )),
        // All other commands are handled by the caller.
        _ => Ok(Vec::new()),
    }
}

fn add_member(state: &mut ClusterState, new: &NewMember) -> Result<(), CommandRejection> {
    if state.members.contains_key(&new.id) {
        return Err(CommandRejection::IsMember(new.id));
    }
    state.members.insert(new.id, new.clone().into());
    Ok(())
}

fn update_member(
    state: &mut ClusterState,
    new: &NewMember,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let member = member_mut(state, new.id)?;
    let has_new_disk = member.incarnation != new.incarnation;
    let is_unchanged = !has_new_disk && member.addr == new.addr && member.zone == new.zone;
    if is_unchanged {
        return Ok(Vec::new());
    }
    member.addr.clone_from(&new.addr);
    member.zone.clone_from(&new.zone);
    member.incarnation = new.incarnation;
    let mut events = vec![ClusterEvent::MemberUpdated(new.id)];
    if has_new_disk {
        events.push(stale_markers::mark_next_generation(state, new.id)?);
        // This must come first, while the history still lists the node as an owner: a node stores no hints for its own
        // slots.
        let epoch_changed = handle_lost_hints(state, new.id, last_day);
        if remove_from_history(state, new.id, new.id, last_day) || epoch_changed {
            events.push(ClusterEvent::Placed(state.epoch));
        }
    }
    Ok(events)
}

/// Ignores nodes that have left the cluster in the meantime.
fn set_weights(state: &mut ClusterState, weights: &BTreeMap<NodeId, NodeWeight>) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    for (node, weight) in weights {
        if let Some(member) = state.members.get_mut(node)
            && member.weight != *weight
        {
            member.weight = *weight;
            events.push(ClusterEvent::MemberUpdated(*node));
        }
    }
    events
}

fn supersede(
    state: &mut ClusterState,
    old: NodeId,
    new: &NewMember,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if require_member(state, old)?.addr != new.addr {
        return Err(CommandRejection::IsMember(old));
    }
    add_member(state, new)?;
    // The node takes over the slots of the old one, and must not lose them until it has reported its own weight.
    let weight = require_member(state, old)?.weight;
    member_mut(state, new.id)?.weight = weight;
    // This must come first, as in `update_member`.
    let epoch_changed = handle_lost_hints(state, old, last_day);
    let epoch_changed = remove_from_history(state, old, new.id, last_day) || epoch_changed;
    state.members.remove(&old);
    let mut events = vec![ClusterEvent::Superseded { old, new: new.id }];
    events.extend(event_if(epoch_changed, ClusterEvent::Placed(state.epoch)));
    Ok(events)
}

/// Checks that every slot has at least one owner, and that its owners are distinct members.
fn check_owners(state: &ClusterState, owners: &SlotOwners) -> Result<(), CommandRejection> {
    if owners.len() != usize::from(state.settings.slots) {
        return Err(CommandRejection::BadPlacement(format!("{} slots", owners.len())));
    }
    for (slot, replicas) in owners.iter().enumerate() {
        let distinct: BTreeSet<_> = replicas.iter().collect();
        if replicas.is_empty() || distinct.len() < replicas.len() {
            return Err(CommandRejection::BadPlacement(format!(
                "slot {slot} has no replicas or duplicate replicas: {replicas:?}"
            )));
        }
        replicas
            .iter()
            .try_for_each(|node| require_member(state, *node).map(|_| ()))?;
    }
    Ok(())
}

fn replace_owners(
    state: &mut ClusterState,
    epoch: Epoch,
    owners: &SlotOwners,
    last_day: Date,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if epoch != state.epoch {
        return Err(CommandRejection::StalePlacement(epoch));
    }
    check_owners(state, owners)?;
    let next = Epoch(epoch.0 + 1);
    let mut changed = false;
    for (history, replicas) in state.placement.slots.iter_mut().zip(owners) {
        if history.last().is_none_or(|entry| entry.replicas != *replicas) {
            history.push(PlacementEntry {
                from: next,
                replicas: replicas.clone(),
                last_day_of_earlier_epochs: last_day,
                lost: 0,
            });
            changed = true;
        }
    }
    if changed {
        state.epoch = next;
    }
    Ok(event_if(changed, ClusterEvent::Placed(next)))
}

fn next_epoch(state: &mut ClusterState, epoch: Epoch) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if epoch != state.epoch {
        return Err(CommandRejection::StalePlacement(epoch));
    }
    state.epoch = Epoch(epoch.0 + 1);
    Ok(vec![ClusterEvent::Placed(state.epoch)])
}

/// Raises the feature level, but only if the members are still those that were polled. A node that has joined since may
/// not support it.
fn raise_level(
    state: &mut ClusterState,
    level: FeatureLevel,
    polled_members: &BTreeSet<NodeId>,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if !state.members.keys().eq(polled_members) {
        return Err(CommandRejection::UnsupportedLevel(level));
    }
    let raised = level > state.level;
    state.level = state.level.max(level);
    Ok(event_if(raised, ClusterEvent::LevelRaised(level)))
}

fn drain(state: &mut ClusterState, node: NodeId) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let member = member_mut(state, node)?;
    let before = std::mem::replace(&mut member.state, MemberState::Draining);
    Ok(event_if(before != MemberState::Draining, ClusterEvent::Draining(node)))
}

fn drain_onto(
    state: &mut ClusterState,
    nodes: &[NodeId],
    remaining: &BTreeSet<NodeId>,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    for node in remaining {
        if !state.member(*node).is_some_and(ClusterMember::is_active) {
            return Err(CommandRejection::NoLongerActive(*node));
        }
    }
    // All are checked first, because a rejected command must change nothing.
    for node in nodes {
        require_member(state, *node)?;
    }
    let mut events = Vec::new();
    for node in nodes {
        events.extend(drain(state, *node)?);
    }
    Ok(events)
}

fn remove(state: &mut ClusterState, node: NodeId) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let leaving = member_mut(state, node)?.state != MemberState::Active;
    if !leaving || state.placement.references(node) {
        return Err(CommandRejection::InUse(node));
    }
    state.members.remove(&node);
    Ok(vec![ClusterEvent::MemberRemoved(node)])
}
