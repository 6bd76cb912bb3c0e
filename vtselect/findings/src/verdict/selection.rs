//! Finds the versions of a service, and selects the two to compare and the period to judge.

use crate::reader::{AnalysisReader, field_function, group_by, group_timestamp};
use crate::time_steps::NANOS_PER_MINUTE;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, FunctionKind, SpanField, SpanFilter};
use std::time::Duration;

/// Versions that appear within this time after the start of the searched period were probably running before it.
const STARTUP_WINDOW_NANOS: u64 = 5 * NANOS_PER_MINUTE;
/// Spans may take this long to arrive, so a shorter silence does not mean that a version has stopped.
const MAX_SPAN_DELAY_NANOS: u64 = NANOS_PER_MINUTE;
const MAX_LISTED_NAMES: usize = 20;

/// A value of an attribute, such as a version, and the period in which spans have it.
pub(super) struct SeenValue {
    pub(super) name: String,
    pub(super) period: TimeRange,
}

/// Returns the values of `column` in the matching spans, oldest first. The numbers in their names order those that were
/// present from the start.
pub(super) fn read_values(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filter: SpanFilter,
    column: Column,
) -> Result<Vec<SeenValue>, QueryError> {
    let functions = [FunctionKind::Min, FunctionKind::Max].map(|end| field_function(end, SpanField::Start));
    let groups = reader.aggregate(range, filter, vec![group_by(column)], functions.into())?;
    let values = (0..groups.len()).filter_map(|group| {
        Some(SeenValue {
            name: groups.key(group).next()?.text().into_owned(),
            period: TimeRange::new(group_timestamp(&groups, 0, group)?, group_timestamp(&groups, 1, group)?),
        })
    });
    let mut values: Vec<SeenValue> = values.filter(|value| !value.name.is_empty()).collect();
    let startup_end = UnixNanos(range.start.0.saturating_add(STARTUP_WINDOW_NANOS));
    values.sort_by_cached_key(|value| {
        let first_seen = value.period.start.max(startup_end);
        (first_seen, numbers_in(&value.name), value.name.clone())
    });
    Ok(values)
}

fn numbers_in(name: &str) -> Vec<u64> {
    let parts = name.split(|character: char| !character.is_ascii_digit());
    parts.filter_map(|digits| digits.parse().ok()).collect()
}

/// Returns the named version, or else the newest one. It must have requests in `range`.
pub(super) fn select_new<'v>(versions: &'v [SeenValue], name: Option<&str>, range: TimeRange) -> Option<&'v SeenValue> {
    versions
        .iter()
        .rfind(|version| version.period.end >= range.start && name.is_none_or(|name| name == version.name))
}

/// Returns the named version, or else the earlier version that ran last. After an aborted canary, that is the stable
/// version and not the canary.
pub(super) fn select_baseline<'v>(versions: &'v [SeenValue], name: Option<&str>, new: &str) -> Option<&'v SeenValue> {
    if let Some(name) = name {
        return versions.iter().find(|version| version.name == name && name != new);
    }
    let earlier = versions.iter().take_while(|version| version.name != new);
    earlier.max_by_key(|version| version.period.end)
}

/// Returns the part of `range` in which to judge a version that served requests in `served`, or `None` while it warms up.
/// A version that stopped during its warm-up, as after a crash or a short load test, is judged by the requests it has.
pub(super) fn select_period(served: TimeRange, range: TimeRange, warmup: Duration) -> Option<TimeRange> {
    let warmup_nanos = u64::try_from(warmup.as_nanos()).unwrap_or(u64::MAX);
    let warmup_end = UnixNanos(served.start.0.saturating_add(warmup_nanos));
    let start = if warmup_end <= served.end {
        warmup_end
    } else if range.end.0.saturating_sub(warmup_end.0) > MAX_SPAN_DELAY_NANOS {
        served.start
    } else {
        return None;
    };
    Some(TimeRange::new(start.max(range.start), served.end))
}

/// Lists the newest names.
pub(super) fn list_names(values: &[SeenValue]) -> String {
    let newest = values.iter().rev().take(MAX_LISTED_NAMES);
    let names: Vec<&str> = newest.map(|value| value.name.as_str()).collect();
    match values.len() - names.len() {
        _ if names.is_empty() => "none".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
