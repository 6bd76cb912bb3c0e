//! What commands about the days that are kept mean. Pure, as [`crate::cluster::apply`] is.
//!
//! Two things delete days: age, counted from the day that the storage nodes agree on, and disks without room. The later of
//! both is [`ClusterState::oldest_day`]. Days before it pass through the bin. Tenants with days of their own follow each change.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{Bin, ClusterState, Level, ListedTenants, TenantChange};
use crate::date::Date;
use std::sync::Arc;

/// Gives up days for want of room.
pub(super) fn keep_from(state: &mut ClusterState, day: u32) -> Result<Vec<Event>, Refused> {
    // Older days would go with it, which take no room on any disk.
    if !state.bucket.days.is_empty() {
        let why = "partitions are not deleted to free disk space while the bucket holds partitions";
        return Err(Refused::BadBucket(why.to_owned()));
    }
    match state.today {
        Some(today) if day > today.saturating_add(1) => Err(wrong_day(day, today)),
        Some(_) => {
            let with_room = state.oldest_day_with_room.max(day);
            Ok(set_with_room(state, with_room))
        }
        // Nodes of the first release may be members: they come to the same state.
        None => {
            let oldest = state.oldest_day.max(day);
            Ok(set_oldest(state, oldest))
        }
    }
}

/// Takes back that there is no room, as far as age lets.
pub(super) fn keep_again_from(state: &mut ClusterState, day: u32) -> Vec<Event> {
    let with_room = state.oldest_day_with_room.min(day);
    set_with_room(state, with_room)
}

pub(super) fn set_today(state: &mut ClusterState, day: u32, is_jump: bool) -> Result<Vec<Event>, Refused> {
    if let Some(today) = state.today.filter(|today| !is_jump && day > today.saturating_add(1)) {
        return Err(wrong_day(day, today));
    }
    if state.today == Some(day) {
        return Ok(Vec::new());
    }
    state.today = Some(day);
    let mut events = vec![Event::Today(day)];
    events.extend(recount(state));
    Ok(events)
}

/// To be called when anything has changed that the oldest day depends on. It may become an earlier one, after a clock was set
/// right or for a longer retention: then the days between come out of the bin, and their spans are taken again. A node that
/// was away while they were deleted may still have some of them; that does no harm.
pub(super) fn recount(state: &mut ClusterState) -> Vec<Event> {
    // Before the nodes agree on a day, what they have deleted is all that is known.
    let Some(today) = state.today else { return Vec::new() };
    let by_age = state.settings.oldest_day(today);
    let oldest = by_age.max(state.oldest_day_with_room);
    set_oldest(state, oldest)
}

/// Gives a tenant another retention or quota, or does what follows from its quota.
pub(super) fn change_tenant(state: &mut ClusterState, change: &TenantChange) -> Result<Vec<Event>, Refused> {
    let mut tenants = ListedTenants::clone(&state.tenants);
    let changed = tenants.change(change, &state.general_days());
    changed.map_err(Refused::BadSettings)?;
    Ok(set_tenants(state, tenants))
}

/// Has them follow the general days.
fn set_tenants(state: &mut ClusterState, mut tenants: ListedTenants) -> Vec<Event> {
    tenants.follow(&state.general_days());
    if tenants == *state.tenants {
        return Vec::new();
    }
    state.tenants = Arc::new(tenants);
    vec![Event::TenantsChanged]
}

fn wrong_day(day: u32, today: u32) -> Refused {
    Refused::WrongDay {
        day: Date(day).to_string(),
        today: Date(today).to_string(),
    }
}

fn set_with_room(state: &mut ClusterState, day: u32) -> Vec<Event> {
    let before = std::mem::replace(&mut state.oldest_day_with_room, day);
    let events = recount(state);
    match before != day && events.is_empty() {
        true => vec![Event::OldestDay(state.oldest_day)],
        false => events,
    }
}

/// Ages or empties all bins.
pub(super) fn change_bin(state: &mut ClusterState, change: impl Fn(&mut Bin)) -> Vec<Event> {
    let (before, mut tenants) = (state.bin.clone(), ListedTenants::clone(&state.tenants));
    change(&mut state.bin);
    tenants.change_bins(change);
    let is_changed = !set_tenants(state, tenants).is_empty() || state.bin != before;
    if is_changed {
        forget_history(state);
    }
    when(is_changed, Event::GoneBefore(state.gone_before()))
}

fn set_oldest(state: &mut ClusterState, day: u32) -> Vec<Event> {
    let was = std::mem::replace(&mut state.oldest_day, day);
    // Members of earlier releases delete at once, and all have to have the same spans.
    if state.level >= Level::BIN {
        state.bin.follow(was, day, day == state.oldest_day_with_room);
    }
    let mut events = when(was != day, Event::OldestDay(day));
    let tenants = ListedTenants::clone(&state.tenants);
    events.extend(set_tenants(state, tenants));
    if !events.is_empty() {
        forget_history(state);
    }
    events
}

/// Drops the entries of the history of which nothing is left, not even in the bin: without them nobody would know who has its days.
fn forget_history(state: &mut ClusterState) {
    let day = state.gone_before();
    for history in &mut state.placement.slots {
        let gone = history
            .iter()
            .skip(1)
            .rposition(|successor| successor.after_day < day)
            .map_or(0, |at| at + 1);
        history.drain(..gone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{BinTime, ClusterId, Command, NodeId, Placement, PlacementEntry, Settings, Slot, apply};
    use crate::ids::Epoch;

    const TODAY: u32 = 20_000;
    const DAY: u64 = 86_400;

    fn cluster() -> Option<ClusterState> {
        let settings = Settings {
            replication_factor: 2,
            slots: 8,
            retention_seconds: 7 * DAY,
        };
        Some(ClusterState::new(ClusterId(1), settings))
    }

    /// Carries out commands; the first day that is kept then.
    fn oldest(state: &mut Option<ClusterState>, commands: &[Command]) -> u32 {
        for command in commands {
            apply(state, command).unwrap();
        }
        state.as_ref().unwrap().oldest_day
    }

    fn today(day: u32) -> Command {
        Command::SetToday { day, is_jump: false }
    }

    #[test]
    fn a_cluster_without_a_day_keeps_days_as_the_first_release_does() {
        let mut state = cluster();
        assert_eq!(oldest(&mut state, &[Command::SetOldestDay(500)]), 500);
        assert_eq!(oldest(&mut state, &[Command::SetOldestDay(400)]), 500);
        assert_eq!(state.unwrap().oldest_day_with_room, 0);
    }

    #[test]
    fn age_and_full_disks_delete_apart_from_each_other() {
        let mut state = cluster();
        assert_eq!(oldest(&mut state, &[today(TODAY)]), TODAY - 8);
        assert_eq!(oldest(&mut state, &[Command::SetOldestDay(TODAY - 3)]), TODAY - 3);
        assert_eq!(oldest(&mut state, &[today(TODAY + 1)]), TODAY - 3);
        assert_eq!(oldest(&mut state, &[Command::KeepAgainFrom(0)]), TODAY - 7);
        let longer = Command::SetRetention { seconds: 30 * DAY };
        assert_eq!(oldest(&mut state, &[longer]), TODAY - 30);
    }

    /// Keeps a week, has an empty bin, and changed the owners of its slot five days ago.
    fn moved(level: Level) -> Option<ClusterState> {
        let mut state = cluster();
        oldest(&mut state, &[today(TODAY)]);
        let mut placement = Placement::new(vec![vec![NodeId(1)]]);
        placement.slots[0].push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(2)],
            after_day: TODAY - 5,
            lost: 0,
        });
        state.map(|state| ClusterState {
            level,
            placement,
            ..state
        })
    }

    /// Carries out commands; the first day on the disks then, and the length of the history.
    fn stored(state: &mut Option<ClusterState>, commands: &[Command]) -> (u32, usize) {
        oldest(state, commands);
        let state = state.as_ref().unwrap();
        (state.gone_before(), state.placement.history(Slot(0)).len())
    }

    fn keep(days: u64) -> Command {
        Command::SetRetention { seconds: days * DAY }
    }

    #[test]
    fn days_and_their_history_stay_in_the_bin_until_their_time_is_over() {
        let age = |passed| {
            Command::AgeBin(BinTime {
                passed,
                period: 60,
                clock: 0,
            })
        };
        let mut state = moved(Level::BIN);
        assert_eq!(stored(&mut state, &[keep(1), age(600), age(59)]), (TODAY - 8, 2));
        assert_eq!(stored(&mut state, &[keep(7), age(600)]), (TODAY - 8, 2));
        assert_eq!(stored(&mut state, &[keep(1), age(0), age(60)]), (TODAY - 2, 1));
    }

    #[test]
    fn emptying_the_bin_takes_no_day_that_is_shown() {
        let empty = |before| Command::EmptyBin { before };
        let mut state = moved(Level::BIN);
        assert_eq!(stored(&mut state, &[keep(1), empty(TODAY - 6)]), (TODAY - 6, 2));
        assert_eq!(stored(&mut state, &[empty(u32::MAX)]), (TODAY - 2, 1));
        assert_eq!(apply(&mut state, &empty(u32::MAX)).unwrap().events, []);
    }

    #[test]
    fn days_and_their_history_stay_while_any_tenant_keeps_them() {
        let own = |days| {
            let policy = crate::cluster::TenantPolicy {
                retention_days: days,
                ..Default::default()
            };
            let tenant = crate::ids::TenantId(1);
            Command::Tenant(TenantChange::Set { tenant, policy })
        };
        let empty = || Command::EmptyBin { before: u32::MAX };
        let mut state = moved(Level::TENANTS);
        assert_eq!(stored(&mut state, &[own(Some(30)), keep(1), empty()]), (TODAY - 30, 2));
        assert_eq!(stored(&mut state, &[today(TODAY + 1), empty()]), (TODAY - 29, 2));
        assert_eq!(stored(&mut state, &[own(None)]), (TODAY - 29, 2));
        assert_eq!(stored(&mut state, &[empty()]), (TODAY - 1, 1));
        assert!(state.unwrap().tenants.is_empty());
    }

    #[test]
    fn there_is_no_bin_while_a_member_may_not_know_it() {
        let mut state = moved(Level::GUARDED);
        assert_eq!(stored(&mut state, &[keep(1)]), (TODAY - 2, 1));
    }

    #[test]
    fn an_oldest_day_of_a_wrong_clock_is_refused_and_can_be_undone() {
        let mut state = cluster();
        oldest(&mut state, &[today(TODAY)]);
        let before = state.clone();
        for command in [
            Command::SetOldestDay(u32::MAX),
            Command::SetOldestDay(TODAY + 2),
            today(TODAY + 2),
        ] {
            assert!(
                matches!(apply(&mut state, &command), Err(Refused::WrongDay { .. })),
                "{command:?}"
            );
            assert_eq!(state, before);
        }
        let jump = |day| Command::SetToday { day, is_jump: true };
        assert_eq!(oldest(&mut state, &[jump(TODAY + 30)]), TODAY + 22);
        assert_eq!(oldest(&mut state, &[jump(TODAY)]), TODAY - 8);
    }
}
