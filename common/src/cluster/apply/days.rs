//! What commands about the days that are kept mean. Pure, as [`crate::cluster::apply`] is.
//!
//! Two things delete days: age, counted from the day that the storage nodes agree on, and disks without room. The later of
//! both is [`ClusterState::oldest_day`].

use crate::cluster::ClusterState;
use crate::cluster::state::event::Event;
use crate::cluster::state::refused::Refused;
use crate::date::Date;

/// Gives up days for want of room.
pub(super) fn keep_from(state: &mut ClusterState, day: u32) -> Result<Vec<Event>, Refused> {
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
/// right or for a longer retention: then spans of the days between are taken again. A node that was away while they were
/// deleted may still have some of them; that does no harm.
pub(super) fn recount(state: &mut ClusterState) -> Vec<Event> {
    // Before the nodes agree on a day, what they have deleted is all that is known.
    let Some(today) = state.today else { return Vec::new() };
    let by_age = state.settings.oldest_day(today);
    let oldest = by_age.max(state.oldest_day_with_room);
    set_oldest(state, oldest)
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

/// Also drops the entries of the history of which nothing is left.
fn set_oldest(state: &mut ClusterState, day: u32) -> Vec<Event> {
    if day == state.oldest_day {
        return Vec::new();
    }
    state.oldest_day = day;
    for history in &mut state.placement.slots {
        let gone = history
            .iter()
            .skip(1)
            .rposition(|successor| successor.after_day < day)
            .map_or(0, |at| at + 1);
        history.drain(..gone);
    }
    vec![Event::OldestDay(day)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Command, Settings, apply};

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
