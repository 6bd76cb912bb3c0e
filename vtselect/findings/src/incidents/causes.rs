//! Inspects the traces of some requests: whether they are entry spans, and where they failed or lost their time. Unlike
//! anomaly detection, this needs no baseline, so it names the same suspect however long an incident has lasted.

use super::HOUR;
use super::requests::is_health_check;
use crate::anomalies::{MAX_LOADED_SPANS, MAX_SPANS_PER_TRACE};
use crate::details::{dominant_value, find_earlier_callee};
use crate::environment::namespace_of;
use crate::example_traces::ExampleTraces;
use crate::reader::{AnalysisReader, ExampleSpan, id_filter};
use crate::root_cause::may_have_timed_out;
use crate::{AnomalySymptom, SpanOperation};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{SpanField, SpanFilter, TraceOrder, derived};
use std::collections::BTreeMap;
use std::sync::Arc;

const INSPECTED_TRACES: usize = 20;

/// Where harm originates.
#[derive(Clone, Default, Debug)]
pub(super) struct Cause {
    /// A service, or a peer without spans
    pub(super) suspect: Arc<str>,
    /// The service that recorded the span in which the harm originates
    pub(super) observer: Arc<str>,
    pub(super) namespace: Arc<str>,
    pub(super) error: Option<String>,
    pub(super) example: Option<ExampleSpan>,
}

/// What some requests of one operation have in common.
pub(super) struct Inspection {
    /// The most frequent one
    pub(super) cause: Cause,
    /// True if more than two thirds of the requests have that cause
    pub(super) is_dominant: bool,
    pub(super) is_entry: bool,
    /// True if all are in one or two traces, as when a single message is retried
    pub(super) is_isolated: bool,
    pub(super) requests_per_trace: f64,
}

/// The requests to inspect.
pub(super) struct InspectedRequests<'a> {
    pub(super) operation: &'a SpanOperation,
    pub(super) condition: SpanFilter,
    pub(super) range: TimeRange,
    pub(super) symptom: AnomalySymptom,
    /// The onset of the symptom
    pub(super) since: UnixNanos,
}

impl InspectedRequests<'_> {
    /// Without a readable trace, the operation counts as an entry and as its own cause, so that no incident is missed.
    pub(super) fn inspect(&self, reader: &AnalysisReader<'_>) -> Result<Inspection, QueryError> {
        let filter = self.operation.filter().and(self.condition.clone());
        let mut found = reader.search(self.range, filter, TraceOrder::Newest, INSPECTED_TRACES)?;
        let is_isolated = matches!(found.len(), 1 | 2);
        found.retain(|found| found.span_count <= MAX_SPANS_PER_TRACE);
        let ids = id_filter(SpanField::TraceId, found.iter().map(|found| found.example.trace));
        let spans = reader.unfiltered().spans(TimeRange::ALL, ids, MAX_LOADED_SPANS)?;
        let traces = ExampleTraces::new(&spans);
        let is_found = |span: &&Span| {
            found
                .iter()
                .any(|found| (found.example.trace, found.example.span) == (span.trace_id, span.span_id))
                && self.operation.matches(span)
        };
        let requests = Vec::from_iter(spans.iter().filter(is_found));

        let origins = Vec::from_iter(requests.iter().map(|request| match self.symptom {
            AnomalySymptom::Failing => failure_origin(request, &traces),
            AnomalySymptom::Slower => delay_origin(request, &traces),
            _ => request,
        }));
        let cause = match heaviest_suspect(origins.iter().map(|origin| (*origin, 1.0)), &traces) {
            Some(origin) => self.describe(reader, origin, &traces)?,
            None => Cause {
                suspect: self.operation.service.clone(),
                observer: self.operation.service.clone(),
                ..Cause::default()
            },
        };
        let entries = requests.iter().filter(|request| is_entry(request, &traces));
        let all_requests = spans
            .iter()
            .filter(|span| is_served(span) || span.parent_span_id.is_none());
        Ok(Inspection {
            cause,
            is_dominant: dominant_value(&origins, |origin| Some(suspect_of(origin, &traces))).is_some(),
            is_entry: 2 * entries.count() >= requests.len(),
            is_isolated,
            requests_per_trace: (all_requests.count() as f64 / found.len().max(1) as f64).max(1.0),
        })
    }

    fn describe(
        &self,
        reader: &AnalysisReader<'_>,
        origin: &Span,
        traces: &ExampleTraces<'_>,
    ) -> Result<Cause, QueryError> {
        let mut cause = Cause {
            suspect: suspect_of(origin, traces).into(),
            observer: origin.service_name().into(),
            namespace: namespace_of(origin),
            error: derived::error(origin).filter(|_| self.symptom == AnomalySymptom::Failing),
            example: Some(ExampleSpan {
                trace: origin.trace_id,
                span: origin.span_id,
                start: origin.start,
            }),
        };
        if cause.suspect != cause.observer && derived::statement(origin).is_none() {
            // The onset of an old incident is known only to the hour.
            let earlier = TimeRange::new(self.since.saturating_sub(HOUR), self.since);
            let call = SpanOperation::from_span(origin);
            if let Some(callee) = find_earlier_callee(reader, &call, &cause.suspect, earlier)? {
                cause.suspect = callee.service_name().into();
                cause.namespace = namespace_of(&callee);
            }
        }
        Ok(cause)
    }
}

fn is_served(span: &Span) -> bool {
    matches!(span.kind, SpanKind::SERVER | SpanKind::CONSUMER)
}

/// True if no other request waits for this one, and could make up for its failure. A gateway that sends no spans may
/// be its parent.
fn is_entry(request: &Span, traces: &ExampleTraces<'_>) -> bool {
    // Parent ids can form a cycle.
    let ancestors = std::iter::successors(traces.parent_of(request), |span| traces.parent_of(span));
    let mut ancestors = ancestors.take(MAX_SPANS_PER_TRACE as usize);
    match request.kind {
        SpanKind::CONSUMER => true,
        SpanKind::CLIENT | SpanKind::PRODUCER => false,
        _ => !is_health_check(&request.name) && !ancestors.any(is_served),
    }
}

/// Returns the peer of a call that no span has answered, and otherwise the span's own service.
fn suspect_of(span: &Span, traces: &ExampleTraces<'_>) -> String {
    let is_unanswered = span.kind == SpanKind::CLIENT && traces.callee_span(span).is_none();
    let peer = is_unanswered.then(|| derived::peer(span)).flatten();
    peer.unwrap_or_else(|| span.service_name().into_owned())
}

/// Follows a failure down through the calls that failed last.
fn failure_origin<'s>(request: &'s Span, traces: &ExampleTraces<'s>) -> &'s Span {
    let mut origin = request;
    // Parent ids can form a cycle, so each span is visited once.
    let mut remaining = traces.blocking_descendants(request);
    remaining.retain(|span| derived::is_failed(*span) && matches!(span.kind, SpanKind::CLIENT | SpanKind::SERVER));
    loop {
        let is_called = |span: &mut &Span| caller_of(span, traces).is_some_and(|caller| std::ptr::eq(caller, origin));
        match remaining.extract_if(.., is_called).max_by_key(|span| span.end) {
            Some(call) => origin = call,
            None => break,
        }
    }
    match traces.callee_span(origin).filter(|_| origin.kind == SpanKind::CLIENT) {
        Some(callee) if may_have_timed_out(origin) => delay_origin(callee, traces),
        callee => callee.unwrap_or(origin),
    }
}

/// Returns the nearest ancestor that is not an internal span below another one. Those often lack a status.
fn caller_of<'s>(span: &Span, traces: &ExampleTraces<'s>) -> Option<&'s Span> {
    let ancestors = std::iter::successors(traces.parent_of(span), |span| traces.parent_of(span));
    ancestors
        .take(MAX_SPANS_PER_TRACE as usize)
        .find(|span| span.parent_span_id.is_none() || !matches!(span.kind, SpanKind::INTERNAL | SpanKind::UNSPECIFIED))
}

/// Returns a span of the suspect with the most self time. A delayed request takes more than twice its usual time, so most
/// of its time is the delay.
fn delay_origin<'s>(request: &'s Span, traces: &ExampleTraces<'s>) -> &'s Span {
    let spans = traces.blocking_descendants(request).into_iter().chain([request]);
    let self_times = spans.map(|span| {
        // The time between a call and its answer is usually spent in the queue of the callee.
        let callee = (span.kind == SpanKind::CLIENT)
            .then(|| traces.callee_span(span))
            .flatten();
        (callee.unwrap_or(span), traces.self_time(span))
    });
    heaviest_suspect(self_times, traces).unwrap_or(request)
}

/// Sums weights by suspect, and returns a span of the heaviest one.
fn heaviest_suspect<'s>(spans: impl Iterator<Item = (&'s Span, f64)>, traces: &ExampleTraces<'s>) -> Option<&'s Span> {
    let mut by_suspect: BTreeMap<String, (&Span, f64)> = BTreeMap::new();
    for (span, weight) in spans {
        by_suspect.entry(suspect_of(span, traces)).or_insert((span, 0.0)).1 += weight;
    }
    by_suspect
        .into_values()
        .max_by(|a, b| a.1.total_cmp(&b.1))
        .map(|(span, _)| span)
}
