//! The spans behind the numbers of a selection, of which people open the traces: the slowest of each part of the time.

use super::error::ApiError;
use super::genai::FIRST_TOKENS;
use super::label::Labels;
use super::metric::{Family, Number};
use super::selection::{Prepared, Scale, Selection};
use super::session::PromqlSession;
use crate::query::windows::Windows;
use common::ids::TraceId;
use common::query::graph::{CallFunction, CallKey, Side};
use common::query::states::{End, Pick, State};
use common::query::{
    AggregateQuery, Column, Filter, Function, FunctionKind, GroupKey, Groups, KeyValue, Predicate, Shape, SpanField,
};
use common::time::UnixNanos;
use std::collections::BTreeMap;
use std::ops::Range;

/// Calls that are looked for at once.
const MOST_CALLS: usize = 200;

/// A span behind a number.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct SlowSpan {
    pub(super) trace: TraceId,
    pub(super) start: UnixNanos,
    pub(super) nanos: i64,
}

/// The slowest spans of each of so many parts of the time before `end`, with the labels of their series.
pub(super) async fn slowest(
    session: &mut PromqlSession,
    selection: Selection,
    (end, width): (UnixNanos, u64),
    parts: u64,
) -> Result<Vec<(Labels, SlowSpan)>, ApiError> {
    let part = (width / parts).max(1);
    let selection = Selection {
        windows: Windows {
            first_end: UnixNanos(end.0.saturating_sub(part * (parts - 1))),
            step: part,
            count: parts as usize,
            width: part,
        },
        scale: Scale::Latest,
        ..selection
    };
    match selection.metric.of {
        // An exemplar has the duration of its span, which would be taken for the time to the first token.
        Family::Resources | FIRST_TOKENS | Family::Usage | Family::UsageByKey => Ok(Vec::new()),
        Family::Calls => slowest_calls(session, selection).await,
        Family::Spans | Family::CollectorSpans | Family::GenAi(_) => slowest_spans(session, selection).await,
    }
}

async fn slowest_spans(session: &mut PromqlSession, selection: Selection) -> Result<Vec<(Labels, SlowSpan)>, ApiError> {
    let mut prepared = session.prepare(selection).await?;
    if let Shape::Aggregate(AggregateQuery { functions, .. }) = &mut prepared.plan.shape {
        *functions = vec![Function {
            kind: FunctionKind::PickSpan(Pick::By(End::Greatest)),
            columns: vec![Column::Field(SpanField::Duration)],
            condition: None,
        }];
    }
    let picked = |groups: &Groups, group| {
        let State::PickedSpan(picked) = groups.states_of(group).pop()? else {
            return None;
        };
        let span = picked.into_best()?.1;
        Some(SlowSpan {
            trace: span.trace_id,
            start: span.start,
            nanos: i64::try_from(span.duration_nanos()).ok()?,
        })
    };
    session.each(prepared, picked).await
}

/// The spans that stand for the slowest calls. Groups of calls have no spans: so the first plan says how long these calls took, and the
/// second one which calls took as long.
async fn slowest_calls(session: &mut PromqlSession, selection: Selection) -> Result<Vec<(Labels, SlowSpan)>, ApiError> {
    let windows = selection.windows;
    let needs_failure = selection.metric.number == Number::Failures;
    let whole = Selection {
        windows: Windows::one(
            UnixNanos(windows.range().end.0 + 1),
            windows.width * windows.count as u64,
        ),
        ..selection.clone()
    };
    let prepared = with_times(session.prepare(selection).await?);
    let times = session.each(prepared, longest).await?;
    let mut slowest: BTreeMap<(Labels, i64), i64> = BTreeMap::new();
    for (labels, (part, nanos, has_failed)) in times {
        // No key tells the part where there is only one.
        let part = part
            .filter(|_| windows.count > 1)
            .unwrap_or(windows.range().start.0.cast_signed());
        if has_failed || !needs_failure {
            let known = slowest.entry((labels, part)).or_default();
            *known = nanos.max(*known);
        }
    }
    let mut wanted: Vec<SlowCall> = Vec::with_capacity(slowest.len());
    for ((labels, part), nanos) in slowest {
        let starts = part..part.saturating_add_unsigned(windows.width);
        wanted.push(SlowCall { labels, starts, nanos });
    }
    wanted.sort_by_key(|call| std::cmp::Reverse(call.nanos));
    wanted.truncate(MOST_CALLS);
    if wanted.is_empty() {
        return Ok(Vec::new());
    }

    let any = Filter::Or(wanted.iter().map(SlowCall::filter).collect());
    let prepared = with_spans(session.prepare(whole).await?, any);
    let mut found = Vec::with_capacity(wanted.len());
    for (labels, (span, has_failed)) in session.each(prepared, call).await? {
        // One of each part is enough.
        if (has_failed || !needs_failure)
            && let Some(place) = wanted.iter().position(|call| call.has(&labels, &span))
        {
            wanted.swap_remove(place);
            found.push((labels, span));
        }
    }
    Ok(found)
}

/// The slowest call of a series in a part of the time, whose span is not known yet.
struct SlowCall {
    labels: Labels,
    /// When its span may start
    starts: Range<i64>,
    nanos: i64,
}

impl SlowCall {
    /// What holds for its span.
    fn filter(&self) -> Filter {
        let within = |field, min: i64, max: i64| {
            let (min, max) = (min.into(), max.into());
            Filter::Test(Column::Field(field), Predicate::Int { min, max })
        };
        Filter::And(vec![
            within(SpanField::Start, self.starts.start, self.starts.end - 1),
            within(SpanField::Duration, self.nanos, self.nanos),
        ])
    }

    /// Whether a span of the series with these labels may stand for it.
    fn has(&self, labels: &Labels, span: &SlowSpan) -> bool {
        self.labels == *labels && self.nanos == span.nanos && self.starts.contains(&span.start.0.cast_signed())
    }
}

fn key(of: Side, field: SpanField) -> CallKey {
    let column = Column::Field(field);
    let key = GroupKey { column, bucket: None };
    CallKey { of, key }
}

/// Asks for the times of calls, of failed ones apart.
fn with_times(mut prepared: Prepared) -> Prepared {
    if let Shape::ServiceGraph(graph) = &mut prepared.plan.shape {
        // The part of the time stays the last key.
        let last = graph.by.len().saturating_sub(prepared.part_keys);
        let states = [Side::Client, Side::Server].map(|side| key(side, SpanField::StatusCode));
        graph.by.splice(last..last, states);
        graph.functions = vec![CallFunction::Times(Side::Call), CallFunction::Failed];
    }
    prepared
}

/// The part of the time that a group is of, the nanoseconds of its longest call, and whether its calls failed.
fn longest(groups: &Groups, group: usize) -> Option<(Option<i64>, i64, bool)> {
    let part = match groups.key(group).last() {
        Some(KeyValue::Int(part)) => Some(part),
        _ => None,
    };
    match groups.states_of(group).as_slice() {
        [State::Quantile(times), State::Count(failed)] => Some((part, times.text(1.0).parse().ok()?, failed.get() > 0)),
        _ => None,
    }
}

/// Asks for single calls, by the spans that stand for them.
fn with_spans(mut prepared: Prepared, filter: Filter) -> Prepared {
    prepared.plan.filter = filter;
    if let Shape::ServiceGraph(graph) = &mut prepared.plan.shape {
        let fields = [SpanField::TraceId, SpanField::Start, SpanField::Duration];
        graph.by.extend(fields.map(|field| key(Side::Call, field)));
        graph.functions = vec![CallFunction::Failed];
    }
    prepared
}

/// The span of a group, and whether its call failed.
fn call(groups: &Groups, group: usize) -> Option<(SlowSpan, bool)> {
    let keys: Vec<KeyValue<'_>> = groups.key(group).collect();
    let [.., KeyValue::TraceId(trace), KeyValue::Int(start), KeyValue::Int(nanos)] = *keys.as_slice() else {
        return None;
    };
    let start = UnixNanos(start.cast_unsigned());
    let has_failed = matches!(groups.states_of(group).as_slice(), [State::Count(failed)] if failed.get() > 0);
    Some((SlowSpan { trace, start, nanos }, has_failed))
}
