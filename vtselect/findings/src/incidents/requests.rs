//! Selects and counts requests: the spans that serve a call or a message, or start a trace.

use crate::SpanOperation;
use crate::example_traces::ExampleTraces;
use crate::operation::kind_filter;
use crate::reader::{AnalysisReader, count, group_number};
use crate::time_series::{HistogramCell, OperationSeries, spans_per_step};
use crate::time_steps::TimeSteps;
use common_model::span::{Span, SpanKind};
use common_plan::contract::QueryError;
use common_plan::query::{SpanFilter, derived};
use std::collections::BTreeMap;

/// The last word in the name of a probe or a scrape.
const HEALTH_CHECK_WORDS: [&str; 13] = [
    "health",
    "healthz",
    "healthcheck",
    "healthy",
    "ready",
    "readyz",
    "readiness",
    "live",
    "livez",
    "liveness",
    "ping",
    "metrics",
    "prometheus",
];

const SWITCHING_PROTOCOLS: u16 = 101;
const MEDIA_TYPE_KEYS: [&str; 3] = [
    "http.response.header.content-type",
    "http.response.header.content_type",
    "http.request.header.accept",
];

pub(super) fn request_filter() -> SpanFilter {
    let [server, consumer] = [SpanKind::SERVER, SpanKind::CONSUMER].map(kind_filter);
    SpanFilter::any(vec![server, consumer, SpanFilter::without_parent()])
}

/// True if no user is behind the requests with this span name.
pub(super) fn is_health_check(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    // The suffix is that of gRPC's `Health/Check`.
    let mut words = name
        .rsplit(|c: char| !c.is_alphanumeric())
        .filter(|word| !["", "check"].contains(word));
    words.next().is_some_and(|word| HEALTH_CHECK_WORDS.contains(&word))
}

pub(super) fn is_served(span: &Span) -> bool {
    matches!(span.kind, SpanKind::SERVER | SpanKind::CONSUMER)
}

/// Returns the outermost request that waits for a span, or else the root of its job.
pub(super) fn entry_of<'s>(span: &'s Span, traces: &ExampleTraces<'s>) -> &'s Span {
    let waiting = std::iter::successors(Some(span), |span| {
        traces.parent_of(span).filter(|_| span.kind != SpanKind::CONSUMER)
    });
    let waiting = Vec::from_iter(waiting);
    let outermost = waiting.iter().rfind(|span| is_served(span)).or(waiting.last());
    outermost.copied().unwrap_or(span)
}

/// True if no other request waits for this one, and could make up for its failure. A gateway that sends no spans may
/// be its parent.
pub(super) fn is_entry<'s>(request: &'s Span, traces: &ExampleTraces<'s>) -> bool {
    match request.kind {
        SpanKind::CONSUMER => true,
        SpanKind::CLIENT | SpanKind::PRODUCER => false,
        _ => !is_health_check(&request.name) && std::ptr::eq(entry_of(request, traces), request),
    }
}

/// True if a span lasts as long as a WebSocket or an event stream stays open, and waits for no work. Its duration is then
/// no delay. A streamed answer, such as that of an LLM, has a call that takes its time.
pub(super) fn is_idle_stream<'s>(request: &'s Span, traces: &ExampleTraces<'s>) -> bool {
    let is_event_stream = |key: &&str| {
        let mut attributes = request.attributes.iter();
        attributes.any(|found| *found.key == **key && found.value.to_text().contains("text/event-stream"))
    };
    let is_stream =
        derived::http_status(request) == Some(SWITCHING_PROTOCOLS) || MEDIA_TYPE_KEYS.iter().any(is_event_stream);
    is_stream && 2.0 * traces.self_time(request) > request.duration_nanos() as f64
}

/// Returns the number of requests per operation and step. The series have no durations, and no span is in two of them.
pub(super) fn count_requests(
    reader: &AnalysisReader<'_>,
    steps: TimeSteps,
) -> Result<Vec<OperationSeries>, QueryError> {
    let by = vec![steps.group_key()];
    let groups = reader.aggregate_operations(steps.full_range(), &request_filter(), by, &[count(None)])?;
    let mut cells: BTreeMap<SpanOperation, Vec<HistogramCell>> = BTreeMap::new();
    for group in 0..groups.len() {
        let mut key = groups.key(group);
        let cell = HistogramCell::uniform(steps.index_of_key(key.next()), 0.0, group_number(&groups, 0, group));
        cells
            .entry(SpanOperation::from_group_key(&mut key))
            .or_default()
            .push(cell);
    }
    Ok(OperationSeries::per_operation(steps, cells))
}

/// Returns the requests per step of an operation, or of all operations, without health checks.
pub(super) fn user_requests(
    all_series: &[OperationSeries],
    steps: TimeSteps,
    operation: Option<&SpanOperation>,
) -> Vec<f64> {
    let is_selected = |series: &&OperationSeries| {
        operation.is_none_or(|operation| operation.intersects(&series.operation))
            && (series.operation.kind == SpanKind::CONSUMER
                || !series.operation.name.as_deref().is_some_and(is_health_check))
    };
    spans_per_step(all_series.iter().filter(is_selected), steps)
}
