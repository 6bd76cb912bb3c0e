//! Estimates a loss of replicas as a share of each day's traces, for the administrator who has to confirm it. It does
//! no I/O.
//!
//! Traces are spread evenly over the slots, so the share of lost slots is the share of lost traces. The estimate is too
//! high for some days: the placement history records the last day that an epoch can have spans for, but not the first.

use common_cluster::{ClusterState, PlacementEntry};
use common_model::date::Date;

/// Consecutive days that lose the same number of slots.
struct AffectedDays {
    first: Date,
    last: Date,
    slots: usize,
}

/// Returns one indented line for each range of days, each preceded by a line break. Returns `None` if no placement
/// entry matches `is_lost`.
pub(super) fn loss_per_day(state: &ClusterState, is_lost: impl Fn(&PlacementEntry) -> bool) -> Option<String> {
    let histories = state.placement.slots.iter();
    let mut last_days: Vec<Date> = histories
        .filter_map(|history| last_lost_day(history, &is_lost))
        .collect();
    if last_days.is_empty() {
        return None;
    }
    last_days.sort_unstable();
    let first_kept = state.first_day_visible_to_any();
    let safe_before = state.tiering.moved_before;
    let mut lines = String::new();
    let mut safe = state
        .tiering
        .days
        .keys()
        .filter(|day| (first_kept..safe_before).contains(day));
    if let Some(first) = safe.next() {
        let last = safe.next_back().unwrap_or(first);
        lines.push_str(&format!("\n  {}: safe in the bucket", date_range(*first, *last)));
    }
    let today = state.today.unwrap_or(Date::MAX);
    for days in affected_days(&last_days, first_kept.max(safe_before), today) {
        let percent = (100 * days.slots).div_ceil(usize::from(state.settings.slots).max(1));
        let range = date_range(days.first, days.last);
        lines.push_str(&format!("\n  {range}: up to about {percent} % of each day's traces"));
    }
    Some(lines)
}

/// Returns the last day for which a slot may have lost spans.
fn last_lost_day(history: &[PlacementEntry], is_lost: impl Fn(&PlacementEntry) -> bool) -> Option<Date> {
    let index = history.iter().rposition(is_lost)?;
    Some(
        history
            .get(index + 1)
            .map_or(Date::MAX, |next| next.last_day_of_earlier_epochs),
    )
}

/// `last_days` has one entry for each affected slot, in ascending order.
fn affected_days(last_days: &[Date], mut first: Date, today: Date) -> Vec<AffectedDays> {
    let mut ranges = Vec::new();
    for (unaffected, last_day) in last_days.iter().enumerate() {
        let last = today.min(*last_day);
        if first <= last {
            let slots = last_days.len() - unaffected;
            ranges.push(AffectedDays { first, last, slots });
            if last == Date::MAX {
                break;
            }
            first = last + 1;
        }
    }
    ranges
}

fn date_range(first: Date, last: Date) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first} to {last}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ColdPartition, NodeId, PartitionOrigin, Placement, Slot};
    use std::sync::Arc;
    use vtstorage_raft::testing::state_with_members;

    /// 2026-12-20
    const TODAY: Date = Date(20_807);

    #[test]
    fn the_loss_is_a_share_of_traces_per_day_and_tiered_days_are_safe() {
        let mut state = state_with_members(1..=2);
        state.today = Some(TODAY);
        state.oldest_day = TODAY - 10;
        state.placement = Placement::new(vec![vec![NodeId(1)]; 16]);
        let bucket = Arc::make_mut(&mut state.tiering);
        bucket.moved_before = TODAY - 6;
        for day in [TODAY - 9, TODAY - 7] {
            bucket
                .days
                .insert(day, ColdPartition::new(Vec::new(), PartitionOrigin::Own));
        }
        let estimate = |state: &ClusterState| loss_per_day(state, |entry| entry.replicas.is_empty());
        assert_eq!(estimate(&state), None);

        state.record_lost_spans(&(0..2).map(Slot).collect(), TODAY - 4);
        state.record_lost_spans(&(2..4).map(Slot).collect(), TODAY + 2);
        let expected = [
            "",
            "  2026-12-11 to 2026-12-13: safe in the bucket",
            "  2026-12-14 to 2026-12-16: up to about 25 % of each day's traces",
            "  2026-12-17 to 2026-12-20: up to about 13 % of each day's traces",
        ];
        assert_eq!(estimate(&state), Some(expected.join("\n")));
    }
}
