//! What commands about the settings of the whole cluster mean. Pure, as [`crate::cluster::apply`] is.

use super::days;
use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::{Refused, known, member_mut};
use crate::cluster::{
    AskedLimit, ClusterState, DiskLimit, Flagged, GivenFlags, Level, LifecycleFlags, NodeId, Settings, SettingsOfFlags,
    TakenFromFlags,
};

pub(super) fn check(settings: &Settings) -> Result<(), Refused> {
    let fault = if settings.replication_factor == 0 {
        "the replication factor must be at least 1"
    } else if !settings.slots.is_power_of_two() || settings.slots > 32_768 {
        "the number of slots must be a power of two from 1 to 32768"
    } else if settings.retention_seconds == 0 {
        "the retention must be at least one second"
    } else {
        return Ok(());
    };
    Err(Refused::BadSettings(fault.into()))
}

/// An operator sets the number of copies: the command carries all settings.
pub(super) fn set(state: &mut ClusterState, settings: &Settings) -> Result<Vec<Event>, Refused> {
    let is_retention = state.settings.retention_seconds != settings.retention_seconds;
    let events = replace(state, settings)?;
    Ok(decided(state, events, true, is_retention))
}

pub(super) fn set_retention(state: &mut ClusterState, seconds: u64) -> Result<Vec<Event>, Refused> {
    let settings = Settings {
        retention_seconds: seconds,
        ..state.settings.clone()
    };
    let events = replace(state, &settings)?;
    Ok(decided(state, events, false, true))
}

fn replace(state: &mut ClusterState, settings: &Settings) -> Result<Vec<Event>, Refused> {
    check(settings)?;
    if settings.slots != state.settings.slots {
        return Err(Refused::BadSettings("the number of slots cannot be changed".into()));
    }
    let changed = state.settings != *settings;
    state.settings = settings.clone();
    let mut events = when(changed, Event::SettingsChanged);
    events.extend(days::recount(state));
    Ok(events)
}

/// An operator has decided: what flags ask for does not wait any more. Below [`Level::GUARDED`] nothing waits, so that commands
/// of earlier levels do there what they always did.
fn decided(state: &mut ClusterState, mut events: Vec<Event>, copies: bool, retention: bool) -> Vec<Event> {
    let settled = &mut state.taken_from_flags;
    let mut was_asked = false;
    for asked in state.members.values_mut().map(|member| &mut member.asked) {
        if let Some(asked) = asked.replication_factor.take_if(|_| copies) {
            (settled.replication_factor, was_asked) = (Some(asked), true);
        }
        if let Some(asked) = asked.retention_seconds.take_if(|_| retention) {
            (settled.retention_seconds, was_asked) = (Some(asked), true);
        }
    }
    if was_asked && events.is_empty() {
        events.push(Event::SettingsChanged);
    }
    events
}

/// Remembers what a node's flags say. What keeps more than before holds from now on; what keeps less waits for an operator.
pub(super) fn tell_flags(
    state: &mut ClusterState,
    node: NodeId,
    given: GivenFlags,
    restarted: bool,
) -> Result<Vec<Event>, Refused> {
    let now = &state.settings;
    check(&Settings {
        replication_factor: given.replication_factor.unwrap_or(now.replication_factor),
        retention_seconds: given.retention_seconds.unwrap_or(now.retention_seconds),
        ..now.clone()
    })?;
    let member = known(state, node)?;
    if member.given == Some(given) {
        return Ok(Vec::new());
    }
    let settled = state.taken_from_flags;
    let mut copies = Flagged {
        now: now.replication_factor,
        flag: member.flags.map(|flags| flags.replication_factor),
        asked: member.asked.replication_factor,
        settled: settled.replication_factor,
    };
    let mut retention = Flagged {
        now: now.retention_seconds,
        flag: member.flags.map(|flags| flags.retention_seconds),
        asked: member.asked.retention_seconds,
        settled: settled.retention_seconds,
    };
    // The first release ignored a changed retention, and had no command for it: with the upgrade the flags count as they were
    // meant. Copies may have been set by command.
    let nobody_has_told = state.members.values().all(|member| member.flags.is_none());
    copies.started(given.replication_factor, false);
    retention.started(given.retention_seconds, restarted && nobody_has_told);
    let settings = Settings {
        replication_factor: copies.now,
        retention_seconds: retention.now,
        ..now.clone()
    };
    state.taken_from_flags = TakenFromFlags {
        replication_factor: copies.settled,
        retention_seconds: retention.settled,
    };
    let member = member_mut(state, node)?;
    member.given = Some(given);
    member.flags = Some(SettingsOfFlags {
        replication_factor: copies.flag.unwrap_or(copies.now),
        retention_seconds: retention.flag.unwrap_or(retention.now),
    });
    member.asked.replication_factor = copies.asked;
    member.asked.retention_seconds = retention.asked;
    let mut events = vec![Event::FlagsReported(node)];
    events.extend(replace(state, &settings)?);
    Ok(events)
}

pub(super) fn report_lifecycle(
    state: &mut ClusterState,
    node: NodeId,
    flags: LifecycleFlags,
) -> Result<Vec<Event>, Refused> {
    let previous = member_mut(state, node)?.lifecycle.replace(flags);
    Ok(when(previous != Some(flags), Event::FlagsReported(node)))
}

/// A node's disk exceeds a limit that it has not lived with, or no longer.
pub(super) fn ask_limit(
    state: &mut ClusterState,
    node: NodeId,
    asked: Option<AskedLimit>,
) -> Result<Vec<Event>, Refused> {
    let before = std::mem::replace(&mut member_mut(state, node)?.asked.disk_limit, asked);
    Ok(when(before != asked, Event::FlagsReported(node)))
}

/// Nodes that ask for it later ask anew: their disks are others.
pub(super) fn accept_limit(state: &mut ClusterState, limit: DiskLimit) -> Vec<Event> {
    let asked = state
        .members
        .values_mut()
        .filter_map(|member| member.asked.disk_limit.as_mut());
    let mut is_news = false;
    for asked in asked.filter(|asked| asked.limit == limit) {
        is_news |= !std::mem::replace(&mut asked.is_accepted, true);
    }
    when(is_news, Event::SettingsChanged)
}

/// Remembers what a node's flags say, and takes over what is new in them, as the last release does. Once no member runs it any
/// more, this is [`tell_flags`].
///
/// A flag is new when it differs both from what this node said before and from what was taken from flags last. The first
/// keeps an operator's setting through restarts with unchanged flags. The second keeps the new value while flags are
/// changed node by node: a node that crashes before its turn comes back with the old one.
pub(super) fn report_flags(
    state: &mut ClusterState,
    node: NodeId,
    flags: SettingsOfFlags,
    restarted: bool,
) -> Result<Vec<Event>, Refused> {
    if state.level >= Level::GUARDED {
        return tell_flags(state, node, flags.into(), restarted);
    }
    let mut settings = Settings {
        replication_factor: flags.replication_factor,
        retention_seconds: flags.retention_seconds,
        ..state.settings.clone()
    };
    check(&settings)?;
    let nobody_has_told = state.members.values().all(|member| member.flags.is_none());
    let before = member_mut(state, node)?.flags.replace(flags);
    if before == Some(flags) {
        return Ok(Vec::new());
    }
    let taken = &mut state.taken_from_flags;
    let copies = before.map(|before| before.replication_factor);
    if !is_new(flags.replication_factor, copies, &mut taken.replication_factor) {
        settings.replication_factor = state.settings.replication_factor;
    }
    let retention = before.map(|before| before.retention_seconds);
    // Nodes of the first release ignored a changed retention, and had no command for it. So with the upgrade a longer one is
    // taken as it was meant; a shorter one is not, as nobody who upgrades expects that it deletes.
    let was_ignored = nobody_has_told && restarted && flags.retention_seconds > state.settings.retention_seconds;
    if was_ignored {
        taken.retention_seconds = Some(flags.retention_seconds);
    } else if !is_new(flags.retention_seconds, retention, &mut taken.retention_seconds) {
        settings.retention_seconds = state.settings.retention_seconds;
    }
    let mut events = vec![Event::FlagsReported(node)];
    events.extend(replace(state, &settings)?);
    Ok(events)
}

/// Whether the cluster shall take a flag's value, which it then remembers as taken.
fn is_new<T: Copy + PartialEq>(value: T, before: Option<T>, taken: &mut Option<T>) -> bool {
    let is_new = before.is_some_and(|before| before != value) && *taken != Some(value);
    if is_new {
        *taken = Some(value);
    }
    is_new
}
