//! Applies the commands for cluster-wide settings.

use super::retention;
use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, member_mut, require_member};
use crate::{
    ClusterSettings, ClusterState, DiskLimit, ExplicitFlags, FeatureLevel, FlagSetting, LifecycleFlags, NodeId,
    PendingDiskLimit, ResolvedFlags, SettledFlagValues,
};

pub(super) fn check(settings: &ClusterSettings) -> Result<(), CommandRejection> {
    let problem = if settings.replication_factor == 0 {
        "the replication factor must be at least 1"
    } else if !settings.slots.is_power_of_two() || settings.slots > 32_768 {
        "the number of slots must be a power of two from 1 to 32768"
    } else if settings.retention_seconds == 0 {
        "the retention must be at least one second"
    } else {
        return Ok(());
    };
    Err(CommandRejection::BadSettings(problem.into()))
}

/// An operator sets the replication factor. The command carries all settings.
pub(super) fn set(state: &mut ClusterState, settings: &ClusterSettings) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let changes_retention = state.settings.retention_seconds != settings.retention_seconds;
    let events = replace(state, settings)?;
    Ok(resolve_pending(state, events, true, changes_retention))
}

pub(super) fn set_retention(state: &mut ClusterState, seconds: u64) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let settings = ClusterSettings {
        retention_seconds: seconds,
        ..state.settings.clone()
    };
    let events = replace(state, &settings)?;
    Ok(resolve_pending(state, events, false, true))
}

fn replace(state: &mut ClusterState, settings: &ClusterSettings) -> Result<Vec<ClusterEvent>, CommandRejection> {
    check(settings)?;
    if settings.slots != state.settings.slots {
        return Err(CommandRejection::BadSettings(
            "the number of slots cannot be changed".into(),
        ));
    }
    let changed = state.settings != *settings;
    state.settings = settings.clone();
    let mut events = event_if(changed, ClusterEvent::SettingsChanged);
    events.extend(retention::recompute_oldest_day(state));
    Ok(events)
}

/// Clears the pending changes to the settings that an operator has just decided on. Below
/// [`FeatureLevel::CONFIRMATIONS`] nothing is ever pending, so commands of earlier levels keep their original effect
/// there.
fn resolve_pending(
    state: &mut ClusterState,
    mut events: Vec<ClusterEvent>,
    replication_factor: bool,
    retention: bool,
) -> Vec<ClusterEvent> {
    let settled = &mut state.settled_flags;
    let mut was_pending = false;
    for pending in state.members.values_mut().map(|member| &mut member.pending) {
        if let Some(value) = pending.replication_factor.take_if(|_| replication_factor) {
            (settled.replication_factor, was_pending) = (Some(value), true);
        }
        if let Some(value) = pending.retention_seconds.take_if(|_| retention) {
            (settled.retention_seconds, was_pending) = (Some(value), true);
        }
    }
    if was_pending && events.is_empty() {
        events.push(ClusterEvent::SettingsChanged);
    }
    events
}

/// Records a node's explicit flags. Values that retain more data take effect immediately; values that retain less need
/// an operator's confirmation.
pub(super) fn report_explicit_flags(
    state: &mut ClusterState,
    node: NodeId,
    explicit: ExplicitFlags,
    restarted: bool,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let current = &state.settings;
    check(&ClusterSettings {
        replication_factor: explicit.replication_factor.unwrap_or(current.replication_factor),
        retention_seconds: explicit.retention_seconds.unwrap_or(current.retention_seconds),
        ..current.clone()
    })?;
    let member = require_member(state, node)?;
    if member.explicit_flags == Some(explicit) {
        return Ok(Vec::new());
    }
    let settled = state.settled_flags;
    let mut replication = FlagSetting {
        current: current.replication_factor,
        flag: member.flags.map(|flags| flags.replication_factor),
        pending: member.pending.replication_factor,
        settled: settled.replication_factor,
    };
    let mut retention = FlagSetting {
        current: current.retention_seconds,
        flag: member.flags.map(|flags| flags.retention_seconds),
        pending: member.pending.retention_seconds,
        settled: settled.retention_seconds,
    };
    // A stored state of level 1 has ignored a changed retention flag and had no command for it, so the flag is applied
    // as intended. The replication factor, however, may have been set by a command.
    let is_first_report = state.members.values().all(|member| member.flags.is_none());
    replication.on_node_start(explicit.replication_factor, false);
    retention.on_node_start(explicit.retention_seconds, restarted && is_first_report);
    let settings = ClusterSettings {
        replication_factor: replication.current,
        retention_seconds: retention.current,
        ..current.clone()
    };
    state.settled_flags = SettledFlagValues {
        replication_factor: replication.settled,
        retention_seconds: retention.settled,
    };
    let member = member_mut(state, node)?;
    member.explicit_flags = Some(explicit);
    member.flags = Some(ResolvedFlags {
        replication_factor: replication.flag.unwrap_or(replication.current),
        retention_seconds: retention.flag.unwrap_or(retention.current),
    });
    member.pending.replication_factor = replication.pending;
    member.pending.retention_seconds = retention.pending;
    let mut events = vec![ClusterEvent::FlagsReported(node)];
    events.extend(replace(state, &settings)?);
    Ok(events)
}

pub(super) fn report_lifecycle(
    state: &mut ClusterState,
    node: NodeId,
    flags: LifecycleFlags,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let previous = member_mut(state, node)?.lifecycle.replace(flags);
    Ok(event_if(previous != Some(flags), ClusterEvent::FlagsReported(node)))
}

/// Sets or clears a node's pending disk limit: a new limit that its disk already exceeds.
pub(super) fn set_pending_disk_limit(
    state: &mut ClusterState,
    node: NodeId,
    pending: Option<PendingDiskLimit>,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let before = std::mem::replace(&mut member_mut(state, node)?.pending.disk_limit, pending);
    Ok(event_if(before != pending, ClusterEvent::FlagsReported(node)))
}

/// Confirms the limit on the nodes where it is pending now. Nodes that request it later need their own confirmation,
/// because their disks differ.
pub(super) fn confirm_disk_limit(state: &mut ClusterState, limit: DiskLimit) -> Vec<ClusterEvent> {
    let pending = state
        .members
        .values_mut()
        .filter_map(|member| member.pending.disk_limit.as_mut());
    let mut changed = false;
    for pending in pending.filter(|pending| pending.limit == limit) {
        changed |= !std::mem::replace(&mut pending.is_accepted, true);
    }
    event_if(changed, ClusterEvent::SettingsChanged)
}

/// Records a node's flags and applies the changed values, for stored logs. From the level of
/// confirmations on, this delegates to [`report_explicit_flags`].
///
/// A value counts as changed if it differs both from this node's previous report and from the value last taken from
/// flags. The first condition preserves an operator's setting across restarts with unchanged flags. The second
/// preserves the new value during a rolling flag change, when a node that crashes before its turn restarts with the old
/// value.
pub(super) fn report_flags(
    state: &mut ClusterState,
    node: NodeId,
    flags: ResolvedFlags,
    restarted: bool,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if state.level >= FeatureLevel::CONFIRMATIONS {
        return report_explicit_flags(state, node, flags.into(), restarted);
    }
    let mut settings = ClusterSettings {
        replication_factor: flags.replication_factor,
        retention_seconds: flags.retention_seconds,
        ..state.settings.clone()
    };
    check(&settings)?;
    let is_first_report = state.members.values().all(|member| member.flags.is_none());
    let before = member_mut(state, node)?.flags.replace(flags);
    if before == Some(flags) {
        return Ok(Vec::new());
    }
    let settled = &mut state.settled_flags;
    let replication = before.map(|before| before.replication_factor);
    if !adopt_if_changed(flags.replication_factor, replication, &mut settled.replication_factor) {
        settings.replication_factor = state.settings.replication_factor;
    }
    let retention = before.map(|before| before.retention_seconds);
    // At level 1, a changed retention flag was ignored and there was no command for it. On upgrade, a longer retention is
    // therefore applied as intended. A shorter one is not, because no one expects an upgrade to delete data.
    let was_ignored = is_first_report && restarted && flags.retention_seconds > state.settings.retention_seconds;
    if was_ignored {
        settled.retention_seconds = Some(flags.retention_seconds);
    } else if !adopt_if_changed(flags.retention_seconds, retention, &mut settled.retention_seconds) {
        settings.retention_seconds = state.settings.retention_seconds;
    }
    let mut events = vec![ClusterEvent::FlagsReported(node)];
    events.extend(replace(state, &settings)?);
    Ok(events)
}

/// Returns true if the cluster should adopt the flag's value, and records the value in `settled` if so.
fn adopt_if_changed<T: Copy + PartialEq>(value: T, before: Option<T>, settled: &mut Option<T>) -> bool {
    let is_new = before.is_some_and(|before| before != value) && *settled != Some(value);
    if is_new {
        *settled = Some(value);
    }
    is_new
}
