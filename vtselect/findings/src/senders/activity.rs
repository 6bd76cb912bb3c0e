//! Finds the latest span of each service. Rollups have counts but no start times, so counts locate the latest interval
//! of a service, and only that interval is read.

use crate::reader::{AnalysisReader, count, field_function, group_by, group_timestamp, string_filter};
use crate::span_comparison::newest_start;
use crate::time_steps::TimeSteps;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, FunctionKind, GroupKeyValue, SpanField, SpanFilter};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Five minutes, the shortest interval that rollups have at low volume too.
const INTERVAL_NANOS: u64 = 300_000_000_000;

/// The spans of this last period are read for all services at once. Most services have one in it.
const RECENT_PERIOD: Duration = Duration::from_secs(90);

/// For other services, an exact time costs one query each.
const MAX_EXACT_LOOKUPS: usize = 50;

/// The start of the latest span of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastSpan {
    pub start: UnixNanos,
    /// If false, the span starts up to five minutes later
    pub is_exact: bool,
}

type LastSpans = BTreeMap<Arc<str>, LastSpan>;

/// Returns the latest span of each service that has one after `time`.
pub(super) fn latest_spans_after(reader: &AnalysisReader<'_>, time: UnixNanos) -> Result<LastSpans, QueryError> {
    let range = TimeRange::new(UnixNanos(time.0.saturating_add(1)), UnixNanos::MAX);
    let intervals = latest_intervals(reader, range)?;
    look_up_spans(reader, intervals)
}

/// Returns the latest span of each service that has one between about `start` and `end`, which is the present.
pub(super) fn last_spans(
    reader: &AnalysisReader<'_>,
    start: UnixNanos,
    end: UnixNanos,
) -> Result<LastSpans, QueryError> {
    let recent_start = end.saturating_sub(RECENT_PERIOD);
    let groups = reader.aggregate(
        TimeRange::new(recent_start, end),
        SpanFilter::All,
        vec![group_by(Column::service())],
        vec![field_function(FunctionKind::Max, SpanField::Start)],
    )?;
    let mut found = LastSpans::new();
    for group in 0..groups.len() {
        if let Some(start) = group_timestamp(&groups, 0, group) {
            let service = service_name(groups.key(group).next());
            found.insert(service, LastSpan { start, is_exact: true });
        }
    }
    let earlier = TimeRange::new(UnixNanos(start.0 - start.0 % INTERVAL_NANOS), recent_start);
    let mut intervals = latest_intervals(reader, earlier)?;
    intervals.retain(|service, _| !found.contains_key(service));
    found.extend(look_up_spans(reader, intervals)?);
    Ok(found)
}

/// Returns the latest interval in which each service has a span, clipped to `range`.
fn latest_intervals(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
) -> Result<BTreeMap<Arc<str>, TimeRange>, QueryError> {
    let interval_key = TimeSteps::new(range, INTERVAL_NANOS).group_key();
    let by = vec![group_by(Column::service()), interval_key];
    let groups = reader.aggregate(range, SpanFilter::All, by, vec![count(None)])?;
    let mut intervals: BTreeMap<Arc<str>, TimeRange> = BTreeMap::new();
    for group in 0..groups.len() {
        let mut key = groups.key(group);
        let service = service_name(key.next());
        let Some(GroupKeyValue::Int(start)) = key.next() else {
            continue;
        };
        let start = start.max(0).cast_unsigned();
        let end = start.saturating_add(INTERVAL_NANOS - 1);
        let interval = TimeRange::new(UnixNanos(start).max(range.start), UnixNanos(end).min(range.end));
        let latest = intervals.entry(service).or_insert(interval);
        if interval.start > latest.start {
            *latest = interval;
        }
    }
    Ok(intervals)
}

/// Finds the latest span of each service in its interval. The latest intervals get the exact times.
fn look_up_spans(
    reader: &AnalysisReader<'_>,
    intervals: BTreeMap<Arc<str>, TimeRange>,
) -> Result<LastSpans, QueryError> {
    let mut intervals: Vec<(Arc<str>, TimeRange)> = intervals.into_iter().collect();
    intervals.sort_by_key(|(_, interval)| Reverse(interval.start));
    let mut found = LastSpans::new();
    for (service, interval) in intervals {
        let mut exact = None;
        if found.len() < MAX_EXACT_LOOKUPS {
            let of_service = reader.restricted(string_filter(Column::service(), &service));
            exact = newest_start(&of_service, interval)?;
        }
        let span = LastSpan {
            start: exact.unwrap_or(interval.start),
            is_exact: exact.is_some(),
        };
        found.insert(service, span);
    }
    Ok(found)
}

fn service_name(key: Option<GroupKeyValue<'_>>) -> Arc<str> {
    key.map(GroupKeyValue::text).unwrap_or_default().into()
}
