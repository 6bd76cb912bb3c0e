//! Applies the commands that determine which days are retained.
//!
//! Days are deleted for two reasons: their age, measured from the day that the storage nodes agree on, and a lack of
//! disk space. The later of the two limits is [`ClusterState::oldest_day`]. Earlier days pass through the trash.
//! Tenants with their own retention are updated on every change.

use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, TieringRejection};
use crate::{ClusterState, FeatureLevel, TenantChange, TenantOverrides, TrashState};
use common_model::date::Date;
use std::sync::Arc;

/// Drops the days before `day` to free disk space.
pub(super) fn drop_days_before(state: &mut ClusterState, day: Date) -> Result<Vec<ClusterEvent>, CommandRejection> {
    // This would also drop older, cold partitions, which use no disk space.
    if !state.tiering.days.is_empty() {
        return Err(TieringRejection::EvictionWithColdPartitions.into());
    }
    match state.today {
        Some(today) if day > today.saturating_add(1) => Err(wrong_day(day, today)),
        Some(_) => {
            let oldest_by_space = state.oldest_day_by_space.max(day);
            Ok(set_oldest_day_by_space(state, oldest_by_space))
        }
        // A stored log of level 1 must lead to the state that it led to when it was written.
        None => {
            let oldest = state.oldest_day.max(day);
            Ok(set_oldest(state, oldest))
        }
    }
}

/// Reverts a drop for lack of disk space, as far as the retention period allows.
pub(super) fn restore_days_from(state: &mut ClusterState, day: Date) -> Vec<ClusterEvent> {
    let oldest_by_space = state.oldest_day_by_space.min(day);
    set_oldest_day_by_space(state, oldest_by_space)
}

pub(super) fn set_today(
    state: &mut ClusterState,
    day: Date,
    is_jump: bool,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    if let Some(today) = state.today.filter(|today| !is_jump && day > today.saturating_add(1)) {
        return Err(wrong_day(day, today));
    }
    if state.today == Some(day) {
        return Ok(Vec::new());
    }
    state.today = Some(day);
    let mut events = vec![ClusterEvent::Today(day)];
    events.extend(recompute_oldest_day(state));
    Ok(events)
}

/// Recomputes the oldest day. Must be called whenever one of its inputs has changed. The day can move back, after a
/// clock was corrected or the retention was extended: the days in between are then restored from the trash and accept
/// spans again. A node that was down while they were deleted may still have some of them, which is harmless.
pub(super) fn recompute_oldest_day(state: &mut ClusterState) -> Vec<ClusterEvent> {
    // Until the nodes agree on the current day, only the days that they have already deleted are known.
    let Some(today) = state.today else { return Vec::new() };
    // `apply_standalone_retention` follows every command there.
    if state.is_standalone() {
        return Vec::new();
    }
    let by_age = state.settings.oldest_day(today);
    let oldest = by_age.max(state.oldest_day_by_space);
    set_oldest(state, oldest)
}

/// Recomputes the oldest day of a standalone store, which must call this after every command and as time passes. Unlike
/// a cluster, it has a single clock and knows all of its data: `first_day_by_age` is the first day within the retention
/// period by that clock, and `first_day_with_spans` is `None` if the store is empty.
pub fn apply_standalone_retention(
    state: &mut ClusterState,
    first_day_by_age: Date,
    first_day_with_spans: Option<Date>,
) {
    let first_day_with_spans = first_day_with_spans.unwrap_or(Date::MAX);
    if first_day_with_spans >= state.oldest_day_by_space {
        // The evicted partitions have been deleted, so late spans for them are accepted again.
        state.oldest_day_by_space = Date::MIN;
    }
    let oldest = first_day_by_age.max(state.oldest_day_by_space);
    set_oldest(state, oldest);
    // A takeover puts days into the trash before their partitions are adopted.
    if !state.tiering.has_claimed_folder() {
        state.trash.empty_before(first_day_with_spans);
    }
}

/// Sets a tenant's retention or quota, or records the result of a quota check.
pub(super) fn change_tenant(
    state: &mut ClusterState,
    change: &TenantChange,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let mut tenants = TenantOverrides::clone(&state.tenants);
    tenants.apply(change, &state.default_retention())?;
    Ok(set_tenants(state, tenants))
}

/// Applies the default retention state to `tenants` and stores the result.
fn set_tenants(state: &mut ClusterState, mut tenants: TenantOverrides) -> Vec<ClusterEvent> {
    tenants.apply_defaults(&state.default_retention());
    if tenants == *state.tenants {
        return Vec::new();
    }
    state.tenants = Arc::new(tenants);
    vec![ClusterEvent::TenantsChanged]
}

fn wrong_day(day: Date, today: Date) -> CommandRejection {
    CommandRejection::WrongDay {
        day: day.to_string(),
        today: today.to_string(),
    }
}

fn set_oldest_day_by_space(state: &mut ClusterState, day: Date) -> Vec<ClusterEvent> {
    let before = std::mem::replace(&mut state.oldest_day_by_space, day);
    let events = recompute_oldest_day(state);
    if before != day && events.is_empty() {
        vec![ClusterEvent::OldestDay(state.oldest_day)]
    } else {
        events
    }
}

/// Applies `change` to every trash, to age or empty it.
pub(super) fn update_trash(state: &mut ClusterState, change: impl Fn(&mut TrashState)) -> Vec<ClusterEvent> {
    let before = state.trash.clone();
    let stored_from = state.first_stored_day();
    let mut tenants = TenantOverrides::clone(&state.tenants);
    change(&mut state.trash);
    tenants.update_trash(change);
    let is_changed = !set_tenants(state, tenants).is_empty() || state.trash != before;
    if is_changed {
        prune_history(state);
    }
    let evicted_before = state.first_stored_day().min(state.oldest_day_by_space);
    if evicted_before > stored_from && state.level >= FeatureLevel::DURABILITY {
        state.losses.evicted_before = state.losses.evicted_before.max(evicted_before);
    }
    event_if(is_changed, ClusterEvent::FirstStoredDay(state.first_stored_day()))
}

/// Extends every trash back to `day`, and restarts its period.
pub(super) fn extend_trash(state: &mut ClusterState, day: Date) -> Vec<ClusterEvent> {
    state.trash.extend_to(day, state.oldest_day);
    Arc::make_mut(&mut state.tenants).extend_trash(day);
    vec![ClusterEvent::FirstStoredDay(state.first_stored_day())]
}

pub(super) fn release_restore_hold(state: &mut ClusterState) -> Vec<ClusterEvent> {
    if !std::mem::take(&mut state.restore_hold) {
        return Vec::new();
    }
    let mut events = update_trash(state, TrashState::restart_countdowns);
    events.push(ClusterEvent::SettingsChanged);
    events
}

fn set_oldest(state: &mut ClusterState, day: Date) -> Vec<ClusterEvent> {
    let previous_day = std::mem::replace(&mut state.oldest_day, day);
    // In a stored log of a lower level, the days were deleted immediately.
    if state.level >= FeatureLevel::TRASH {
        state
            .trash
            .update_first_day(previous_day, day, day == state.oldest_day_by_space);
    }
    let mut events = event_if(previous_day != day, ClusterEvent::OldestDay(day));
    let tenants = TenantOverrides::clone(&state.tenants);
    events.extend(set_tenants(state, tenants));
    if !events.is_empty() {
        prune_history(state);
    }
    events
}

/// Drops the history entries that have no data left, not even in the trash. Entries for days in the trash must stay,
/// because they record which nodes hold those days.
fn prune_history(state: &mut ClusterState) {
    let day = state.first_stored_day();
    for history in &mut state.placement.slots {
        let expired_count = history
            .iter()
            .skip(1)
            .rposition(|successor| successor.last_day_of_earlier_epochs < day)
            .map_or(0, |index| index + 1);
        history.drain(..expired_count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterCommand, ClusterId, ClusterSettings, CountdownTick, NodeId, Placement, PlacementEntry, Slot, apply,
    };
    use common_model::ids::Epoch;

    const TODAY: Date = Date(20_000);
    const SECONDS_PER_DAY: u64 = 86_400;

    fn cluster() -> Option<ClusterState> {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 8,
            retention_seconds: 7 * SECONDS_PER_DAY,
        };
        Some(ClusterState::new(ClusterId(1), settings))
    }

    /// Applies the commands and returns the resulting oldest day.
    fn oldest(state: &mut Option<ClusterState>, commands: &[ClusterCommand]) -> Date {
        for command in commands {
            apply(state, command).unwrap();
        }
        state.as_ref().unwrap().oldest_day
    }

    fn today(day: Date) -> ClusterCommand {
        ClusterCommand::SetToday { day, is_jump: false }
    }

    #[test]
    fn cluster_without_current_day_retains_days_like_the_first_release() {
        let mut state = cluster();
        assert_eq!(
            oldest(&mut state, &[ClusterCommand::SetOldestDay(Date(500))]),
            Date(500)
        );
        assert_eq!(
            oldest(&mut state, &[ClusterCommand::SetOldestDay(Date(400))]),
            Date(500)
        );
        assert_eq!(state.unwrap().oldest_day_by_space, Date::MIN);
    }

    #[test]
    fn age_and_disk_space_limits_are_independent() {
        let mut state = cluster();
        assert_eq!(oldest(&mut state, &[today(TODAY)]), TODAY - 8);
        assert_eq!(
            oldest(&mut state, &[ClusterCommand::SetOldestDay(TODAY - 3)]),
            TODAY - 3
        );
        assert_eq!(oldest(&mut state, &[today(TODAY + 1)]), TODAY - 3);
        assert_eq!(
            oldest(&mut state, &[ClusterCommand::RestoreDaysFrom(Date::MIN)]),
            TODAY - 7
        );
        let longer = ClusterCommand::SetRetention {
            seconds: 30 * SECONDS_PER_DAY,
        };
        assert_eq!(oldest(&mut state, &[longer]), TODAY - 30);
    }

    /// Returns a cluster with a retention of one week and an empty trash, whose slot changed owners five days ago.
    fn cluster_with_history(level: FeatureLevel) -> Option<ClusterState> {
        let mut state = cluster();
        oldest(&mut state, &[today(TODAY)]);
        let mut placement = Placement::new(vec![vec![NodeId(1)]]);
        placement.slots[0].push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(2)],
            last_day_of_earlier_epochs: TODAY - 5,
            lost: 0,
        });
        state.map(|state| ClusterState {
            level,
            placement,
            ..state
        })
    }

    /// Applies the commands and returns the first stored day and the length of the placement history.
    fn stored(state: &mut Option<ClusterState>, commands: &[ClusterCommand]) -> (Date, usize) {
        oldest(state, commands);
        let state = state.as_ref().unwrap();
        (state.first_stored_day(), state.placement.history(Slot(0)).len())
    }

    fn set_retention(days: u64) -> ClusterCommand {
        ClusterCommand::SetRetention {
            seconds: days * SECONDS_PER_DAY,
        }
    }

    #[test]
    fn days_and_their_history_stay_in_the_trash_until_the_period_ends() {
        let age = |elapsed| {
            ClusterCommand::AgeTrash(CountdownTick {
                elapsed,
                period: 60,
                clock: 0,
            })
        };
        let mut state = cluster_with_history(FeatureLevel::TRASH);
        assert_eq!(
            stored(&mut state, &[set_retention(1), age(600), age(59)]),
            (TODAY - 8, 2)
        );
        assert_eq!(stored(&mut state, &[set_retention(7), age(600)]), (TODAY - 8, 2));
        assert_eq!(stored(&mut state, &[set_retention(1), age(0), age(60)]), (TODAY - 2, 1));
    }

    #[test]
    fn emptying_the_trash_deletes_no_visible_day() {
        let empty = |before| ClusterCommand::EmptyTrash { before };
        let mut state = cluster_with_history(FeatureLevel::TRASH);
        assert_eq!(
            stored(&mut state, &[set_retention(1), empty(TODAY - 6)]),
            (TODAY - 6, 2)
        );
        assert_eq!(stored(&mut state, &[empty(Date::MAX)]), (TODAY - 2, 1));
        assert_eq!(apply(&mut state, &empty(Date::MAX)).unwrap().events, []);
    }

    #[test]
    fn days_and_their_history_stay_while_any_tenant_keeps_them() {
        let set_tenant_retention = |days| {
            let policy = crate::TenantPolicy {
                retention_days: days,
                ..Default::default()
            };
            let tenant = common_model::ids::TenantId(1);
            ClusterCommand::Tenant(TenantChange::Set { tenant, policy })
        };
        let empty = || ClusterCommand::EmptyTrash { before: Date::MAX };
        let mut state = cluster_with_history(FeatureLevel::BASELINE);
        assert_eq!(
            stored(&mut state, &[set_tenant_retention(Some(30)), set_retention(1), empty()]),
            (TODAY - 30, 2)
        );
        assert_eq!(stored(&mut state, &[today(TODAY + 1), empty()]), (TODAY - 29, 2));
        assert_eq!(stored(&mut state, &[set_tenant_retention(None)]), (TODAY - 29, 2));
        assert_eq!(stored(&mut state, &[empty()]), (TODAY - 1, 1));
        assert!(state.unwrap().tenants.is_empty());
    }

    #[test]
    fn trash_is_disabled_until_all_members_support_it() {
        let mut state = cluster_with_history(FeatureLevel::CONFIRMATIONS);
        assert_eq!(stored(&mut state, &[set_retention(1)]), (TODAY - 2, 1));
    }

    #[test]
    fn days_from_a_wrong_clock_are_rejected_and_jumps_can_be_reverted() {
        let mut state = cluster();
        oldest(&mut state, &[today(TODAY)]);
        let before = state.clone();
        for command in [
            ClusterCommand::SetOldestDay(Date::MAX),
            ClusterCommand::SetOldestDay(TODAY + 2),
            today(TODAY + 2),
        ] {
            assert!(
                matches!(apply(&mut state, &command), Err(CommandRejection::WrongDay { .. })),
                "{command:?}"
            );
            assert_eq!(state, before);
        }
        let jump = |day| ClusterCommand::SetToday { day, is_jump: true };
        assert_eq!(oldest(&mut state, &[jump(TODAY + 30)]), TODAY + 22);
        assert_eq!(oldest(&mut state, &[jump(TODAY)]), TODAY - 8);
    }
}
