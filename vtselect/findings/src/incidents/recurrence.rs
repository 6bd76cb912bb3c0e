//! Recognizes what happens at the same time in every hour, day or week, such as a scheduled job or closing time.

use super::{Evaluation, HOUR};
use common_model::time::UnixNanos;
use common_plan::contract::QueryError;
use std::time::Duration;

/// Each period, with the number of earlier occurrences that make a pattern.
const PERIODS: [(Duration, u32); 3] = [
    (HOUR, 2),
    (Duration::from_hours(24), 1),
    (Duration::from_hours(7 * 24), 1),
];
const COMPARED_PERIODS: u32 = 3;
/// Occurrences may differ in their time by this much.
pub(super) const SCHEDULE_TOLERANCE: Duration = Duration::from_mins(10);

/// True if something that began at `since` also occurred in all of the last hours, days or weeks that have data, and in
/// at least `min_occurrences` of them. `occurred` looks back by a duration, and returns `None` if there is no data.
pub(super) fn is_recurring(
    evaluation: &Evaluation<'_>,
    since: UnixNanos,
    min_occurrences: u32,
    mut occurred: impl FnMut(Duration) -> Result<Option<bool>, QueryError>,
) -> Result<bool, QueryError> {
    'periods: for (period, required) in PERIODS {
        // An incident must not be compared with its own beginning.
        if evaluation.time_since(since) + SCHEDULE_TOLERANCE >= period {
            continue;
        }
        let mut occurrences = 0;
        for periods_ago in 1..=COMPARED_PERIODS {
            match evaluation
                .history
                .read(evaluation.end, || occurred(period * periods_ago))?
                .flatten()
            {
                Some(true) => occurrences += 1,
                Some(false) => continue 'periods,
                None => {}
            }
        }
        if occurrences >= required.max(min_occurrences) {
            return Ok(true);
        }
    }
    Ok(false)
}
