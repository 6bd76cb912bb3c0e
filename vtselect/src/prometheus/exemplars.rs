//! Finds the exemplars of a selection: the slowest span of each series in each time bucket. Users open the traces of
//! these spans.

use super::error::PromApiError;
use super::genai::FIRST_TOKENS;
use super::label::SeriesLabels;
use super::metric::{MetricValueKind, SpanMetricFamily};
use super::selection::{MetricSelection, PlannedSelection, SelectionWindowFunction};
use super::session::PromqlSession;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::PlanHints;
use common_plan::query::graph::{CallFunction, CallKey, CallSide};
use common_plan::query::scalar::{BucketSize, BucketSpec, MINUTE};
use common_plan::query::states::{MinOrMax, PickStrategy, State};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKeyValue, QueryPlan, QueryShape,
    SpanField, SpanFilter,
};
use std::collections::BTreeMap;
use std::ops::Range;
use vtselect_runner::query::windows::SlidingWindows;

/// Maximum number of service calls whose spans are looked up at once.
const MAX_CALL_LOOKUPS: usize = 200;

/// Time buckets from this length on are aligned to rollups at any volume, and shorter ones if the time range has so many
/// spans.
const LONG_BUCKET: u64 = 5 * MINUTE as u64;
const BUSY_SPANS: u64 = 1_000_000;

/// The span that an exemplar refers to.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct ExemplarSpan {
    pub(super) trace: TraceId,
    pub(super) start: UnixNanos,
    pub(super) duration_nanos: i64,
}

/// Splits the `width` nanoseconds before `end` into `bucket_count` time buckets, and returns the slowest spans of each
/// with the labels of their series.
pub(super) async fn find_exemplars(
    session: &mut PromqlSession,
    selection: MetricSelection,
    (end, width): (UnixNanos, u64),
    bucket_count: u64,
) -> Result<Vec<(SeriesLabels, ExemplarSpan)>, PromApiError> {
    let bucket_width = (width / bucket_count).max(1);
    let selection = MetricSelection {
        windows: SlidingWindows {
            first_end: UnixNanos(end.0.saturating_sub(bucket_width * (bucket_count - 1))),
            step: bucket_width,
            count: bucket_count as usize,
            width: bucket_width,
        },
        window_function: SelectionWindowFunction::Instant,
        ..selection
    };
    match selection.metric.family {
        // An exemplar's value is its span's duration, which would be mistaken for the time to the first token.
        SpanMetricFamily::Resources
        | SpanMetricFamily::Hosts
        | FIRST_TOKENS
        | SpanMetricFamily::Usage
        | SpanMetricFamily::UsageByKey => Ok(Vec::new()),
        SpanMetricFamily::Calls if selection.metric.is_message_wait() => Ok(Vec::new()),
        SpanMetricFamily::Calls => slowest_calls(session, selection).await,
        SpanMetricFamily::Spans | SpanMetricFamily::CollectorSpans | SpanMetricFamily::GenAi(_) => {
            slowest_spans(session, selection).await
        }
    }
}

async fn slowest_spans(
    session: &mut PromqlSession,
    selection: MetricSelection,
) -> Result<Vec<(SeriesLabels, ExemplarSpan)>, PromApiError> {
    let windows = selection.windows;
    let mut prepared = session.prepare(selection).await?;
    let is_busy = windows.count > 1 && windows.width < LONG_BUCKET && is_busy(session, windows.range()).await?;
    if let QueryShape::Aggregate(AggregateQuery { by, functions }) = &mut prepared.plan.shape {
        let time_keys = by.iter_mut().rev().take(prepared.time_key_count);
        time_keys
            .filter_map(|key| key.bucket.as_mut())
            .for_each(|bucket| align_to_rollups(bucket, is_busy));
        *functions = vec![AggregateFunction {
            kind: FunctionKind::PickSpan(PickStrategy::By(MinOrMax::Greatest)),
            columns: vec![Column::Field(SpanField::Duration)],
            condition: None,
        }];
    }
    let picked_span = |groups: &AggregateGroups, group| {
        let State::PickedSpan(picked_span) = groups.group_states(group).pop()? else {
            return None;
        };
        let span = picked_span.into_best()?.1;
        Some(ExemplarSpan {
            trace: span.trace_id,
            start: span.start,
            duration_nanos: i64::try_from(span.duration_nanos()).ok()?,
        })
    };
    let hints = PlanHints {
        picks_exemplars: true,
        ..PlanHints::default()
    };
    session.map_groups(prepared, hints, picked_span).await
}

/// True if the range has so many spans that reading them is slow.
async fn is_busy(session: &PromqlSession, range: TimeRange) -> Result<bool, PromApiError> {
    let count = AggregateFunction::count(None);
    let plan = QueryPlan {
        tenant: session.tenant(),
        range,
        filter: SpanFilter::All,
        shape: QueryShape::Aggregate(AggregateQuery {
            by: Vec::new(),
            functions: vec![count],
        }),
    };
    let groups = session.query_session().auxiliary().execute(plan).await?.into_groups()?;
    let counts = (0..groups.len()).flat_map(|group| groups.group_states(group));
    let is_high = |state: State| matches!(state, State::Count(count) if count.get() >= BUSY_SPANS);
    Ok(counts.into_iter().any(is_high))
}

/// Makes time buckets consist of whole intervals of rollups, so that stores need not read spans. Rollups have space for
/// the exemplars of single minutes only at high volume.
fn align_to_rollups(bucket: &mut BucketSpec, is_busy: bool) {
    let BucketSize::Number(nanos) = bucket.size else { return };
    let minutes = nanos / MINUTE as f64;
    let interval = match minutes {
        45.0.. => 60.0,
        _ if nanos >= LONG_BUCKET as f64 => 5.0,
        _ if is_busy => 1.0,
        _ => return,
    };
    bucket.size = BucketSize::Number((minutes / interval).round().max(1.0) * interval * MINUTE as f64);
    bucket.offset = 0.0;
}

/// Finds the spans that represent the slowest service calls. Groups of calls do not carry spans, so this takes two
/// plans: the first finds the longest durations, and the second finds the calls with these durations.
async fn slowest_calls(
    session: &mut PromqlSession,
    selection: MetricSelection,
) -> Result<Vec<(SeriesLabels, ExemplarSpan)>, PromApiError> {
    let windows = selection.windows;
    let failed_only = selection.metric.value_kind == MetricValueKind::Failures;
    let whole_range = MetricSelection {
        windows: SlidingWindows::single(
            UnixNanos(windows.range().end.0 + 1),
            windows.width * windows.count as u64,
        ),
        ..selection.clone()
    };
    let prepared = with_call_durations(session.prepare(selection).await?);
    let durations = session.map_groups(prepared, PlanHints::default(), longest_call).await?;
    let mut slowest: BTreeMap<(SeriesLabels, i64), i64> = BTreeMap::new();
    for (labels, (bucket_start, nanos, has_failed)) in durations {
        // With a single time bucket, the group key has no time value.
        let bucket_start = bucket_start
            .filter(|_| windows.count > 1)
            .unwrap_or(windows.range().start.0.cast_signed());
        if has_failed || !failed_only {
            let longest = slowest.entry((labels, bucket_start)).or_default();
            *longest = nanos.max(*longest);
        }
    }
    let mut pending: Vec<PendingCallExemplar> = Vec::with_capacity(slowest.len());
    for ((labels, bucket_start), nanos) in slowest {
        let start_range = bucket_start..bucket_start.saturating_add_unsigned(windows.width);
        pending.push(PendingCallExemplar {
            labels,
            start_range,
            nanos,
        });
    }
    pending.sort_by_key(|call| std::cmp::Reverse(call.nanos));
    pending.truncate(MAX_CALL_LOOKUPS);
    if pending.is_empty() {
        return Ok(Vec::new());
    }

    let any_pending = SpanFilter::Or(pending.iter().map(PendingCallExemplar::filter).collect());
    let prepared = with_call_spans(session.prepare(whole_range).await?, any_pending);
    let mut found = Vec::with_capacity(pending.len());
    for (labels, (span, has_failed)) in session.map_groups(prepared, PlanHints::default(), call_span).await? {
        // One span per series and time bucket is enough.
        if (has_failed || !failed_only)
            && let Some(index) = pending.iter().position(|call| call.matches(&labels, &span))
        {
            pending.swap_remove(index);
            found.push((labels, span));
        }
    }
    Ok(found)
}

/// The slowest call of a series in a time bucket, whose span is not known yet.
struct PendingCallExemplar {
    labels: SeriesLabels,
    /// The range in which its span starts.
    start_range: Range<i64>,
    nanos: i64,
}

impl PendingCallExemplar {
    /// Returns a filter that its span matches.
    fn filter(&self) -> SpanFilter {
        SpanFilter::And(vec![
            SpanFilter::between(SpanField::Start, self.start_range.start, self.start_range.end - 1),
            SpanFilter::between(SpanField::Duration, self.nanos, self.nanos),
        ])
    }

    /// True if `span`, from the series with these labels, can represent this call.
    fn matches(&self, labels: &SeriesLabels, span: &ExemplarSpan) -> bool {
        self.labels == *labels
            && self.nanos == span.duration_nanos
            && self.start_range.contains(&span.start.0.cast_signed())
    }
}

fn call_key(side: CallSide, field: SpanField) -> CallKey {
    CallKey::new(side, Column::Field(field))
}

/// Changes the plan to return call durations, with failed calls in separate groups.
fn with_call_durations(mut prepared: PlannedSelection) -> PlannedSelection {
    if let QueryShape::ServiceGraph(graph) = &mut prepared.plan.shape {
        // The time keys must stay last.
        let last = graph.by.len().saturating_sub(prepared.time_key_count);
        let status_keys = [CallSide::Client, CallSide::Server].map(|side| call_key(side, SpanField::StatusCode));
        graph.by.splice(last..last, status_keys);
        graph.functions = vec![CallFunction::Times(CallSide::Call), CallFunction::Failed];
    }
    prepared
}

/// Returns the time bucket of a group, the duration of its longest call in nanoseconds, and whether its calls failed.
fn longest_call(groups: &AggregateGroups, group: usize) -> Option<(Option<i64>, i64, bool)> {
    let bucket_start = match groups.key(group).last() {
        Some(GroupKeyValue::Int(bucket_start)) => Some(bucket_start),
        _ => None,
    };
    match groups.group_states(group).as_slice() {
        [State::Quantile(times), State::Count(failed)] => {
            Some((bucket_start, times.text(1.0).parse().ok()?, failed.get() > 0))
        }
        _ => None,
    }
}

/// Changes the plan to return individual calls, grouped by the spans that represent them.
fn with_call_spans(mut prepared: PlannedSelection, filter: SpanFilter) -> PlannedSelection {
    prepared.plan.filter = filter;
    if let QueryShape::ServiceGraph(graph) = &mut prepared.plan.shape {
        let fields = [SpanField::TraceId, SpanField::Start, SpanField::Duration];
        graph.by.extend(fields.map(|field| call_key(CallSide::Call, field)));
        graph.functions = vec![CallFunction::Failed];
    }
    prepared
}

/// Returns the span of a group, and whether its call failed.
fn call_span(groups: &AggregateGroups, group: usize) -> Option<(ExemplarSpan, bool)> {
    let keys: Vec<GroupKeyValue<'_>> = groups.key(group).collect();
    let [
        ..,
        GroupKeyValue::TraceId(trace),
        GroupKeyValue::Int(start),
        GroupKeyValue::Int(nanos),
    ] = *keys.as_slice()
    else {
        return None;
    };
    let start = UnixNanos(start.cast_unsigned());
    let has_failed = matches!(groups.group_states(group).as_slice(), [State::Count(failed)] if failed.get() > 0);
    Some((
        ExemplarSpan {
            trace,
            start,
            duration_nanos: nanos,
        },
        has_failed,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_buckets_consist_of_whole_rollup_intervals() {
        let bucket = |minutes: f64, offset: f64| BucketSpec {
            size: BucketSize::Number(minutes * MINUTE as f64),
            offset,
        };
        for (minutes, is_busy, expected) in [
            (0.6, false, bucket(0.6, 7.0)),
            (0.3, true, bucket(1.0, 0.0)),
            (2.4, true, bucket(2.0, 0.0)),
            (7.2, false, bucket(5.0, 0.0)),
            (100.8, false, bucket(120.0, 0.0)),
        ] {
            let mut actual = bucket(minutes, 7.0);
            align_to_rollups(&mut actual, is_busy);
            assert_eq!(actual, expected);
        }
    }
}
