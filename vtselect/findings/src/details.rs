//! Adds to an anomaly what its example spans have in common: the peer, the error, the statement and the host.

use super::blame::{PlaceLevel, describe_error};
use super::concurrent_reads::read_each;
use super::detector::AnomalyCandidate;
use super::example_traces::ExampleTraces;
use super::reader::{AnalysisReader, failed};
use super::statistics::frequencies;
use super::{AnomalySymptom, SpanOperation};
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::derived::{self, DerivedField};
use common_plan::query::{SpanFilter, eval};
use std::collections::BTreeMap;
use std::time::Duration;

/// The service behind an address is looked up in this many traces, this long before the onset.
const EARLIER_TRACES: usize = 3;
const EARLIER_PERIOD: Duration = Duration::from_secs(600);
const MAX_EARLIER_SPANS: usize = 15_000;

pub(super) fn add_example_details(candidate: &mut AnomalyCandidate, traces: &ExampleTraces<'_>) {
    let examples = traces.examples(candidate);
    candidate.host = dominant_value(&examples, |span| PlaceLevel::Host.of(span));
    let added_share = candidate.added_share();
    let finding = &mut candidate.finding;
    finding.example = candidate.examples.first().copied();
    if finding.symptom == AnomalySymptom::Repeated {
        candidate.caller = dominant_value(&examples, |span| Some(SpanOperation::from_span(span)));
        let calls = examples.iter().flat_map(|parent| traces.children_of(parent));
        let calls: Vec<&Span> = calls.copied().filter(|call| finding.operation.matches(call)).collect();
        if candidate.is_sampled && !examples.is_empty() {
            // A window of the sample may have only a part of a long loop.
            finding.current = finding.current.max((calls.len() / examples.len()) as f64);
        }
        finding.statement = dominant_value(&calls, |call| derived::statement(call));
        candidate.label = dominant_value(&calls, |call| Some(derived::operation(call)));
        return;
    }
    let examples = match finding.symptom {
        AnomalySymptom::Failing => with_most_frequent_error(examples, added_share),
        _ => examples,
    };
    let is_newest = |example: &&super::ExampleSpan| examples.first().is_some_and(|span| span.span_id == example.span);
    finding.example = candidate.examples.iter().find(is_newest).copied().or(finding.example);
    candidate.label = dominant_value(&examples, |span| Some(derived::operation(span)));
    finding.statement = dominant_value(&examples, |span| derived::statement(span));
    finding.peer = dominant_value(&examples, |span| derived::peer(span));
    // A peer without spans of its own, such as a database, cannot have a finding.
    if let Some(peer) = &finding.peer
        && finding.operation.kind == SpanKind::CLIENT
        && dominant_value(&examples, |span| Some(traces.callee_span(span).is_none())) == Some(true)
    {
        finding.suspect = peer.as_str().into();
    }
    if finding.symptom == AnomalySymptom::Failing {
        finding.message = examples.iter().find_map(|span| explained_error(span, traces));
    } else if finding.symptom == AnomalySymptom::Refused {
        finding.message = dominant_value(&examples, describe_error);
    }
}

pub(super) fn add_host(candidate: &mut AnomalyCandidate, traces: &ExampleTraces<'_>) {
    candidate.host = dominant_value(&traces.examples(candidate), |span| PlaceLevel::Host.of(span));
}

/// Returns the failed spans with the most frequent error, if these are most of those that the change added. The usual
/// failures of an operation say nothing about the change. Numbers in errors are ignored.
fn with_most_frequent_error(spans: Vec<&Span>, added_share: f64) -> Vec<&Span> {
    let mut by_error: BTreeMap<Option<String>, Vec<&Span>> = BTreeMap::new();
    for &span in &spans {
        let error = derived::error(span).map(|error| error.replace(char::is_numeric, ""));
        let status = derived::http_status(span).unwrap_or_default();
        let key = error.map(|error| format!("{status} {error}"));
        by_error.entry(key).or_default().push(span);
    }
    let most_frequent = by_error.into_values().max_by_key(Vec::len);
    let is_most = |group: &Vec<&Span>| 2.0 * group.len() as f64 > added_share * spans.len() as f64;
    most_frequent.filter(is_most).unwrap_or(spans)
}

/// Returns the error of a failed span. A framework that turns an exception into a status may record it on another span
/// of the same request, which need not count as failed.
fn explained_error<'s>(span: &'s Span, traces: &ExampleTraces<'s>) -> Option<String> {
    let is_explained = derived::exception(span).is_some() || !span.status_message.is_empty();
    let mut own_work = traces.blocking_descendants(span).into_iter().rev();
    let exception = own_work.find_map(|other| {
        let is_own = other.service_name() == span.service_name() && other.kind != SpanKind::CLIENT;
        derived::exception(other).filter(|_| is_own && !is_explained)
    });
    exception.or_else(|| derived::error(span))
}

/// Replaces each address that is suspected with the service that used to answer at it. A service that is down records no
/// spans, so the affected traces do not name it.
pub(super) fn resolve_suspected_peers(
    reader: &AnalysisReader<'_>,
    candidates: &mut [AnomalyCandidate],
) -> Result<(), QueryError> {
    let callees = read_each(reader, candidates, find_suspected_callee)?;
    for (candidate, callee) in candidates.iter_mut().zip(callees) {
        if let Some(callee) = callee {
            candidate.finding.suspect = callee.service_name().into();
        }
    }
    Ok(())
}

fn find_suspected_callee(
    reader: &AnalysisReader<'_>,
    candidate: &AnomalyCandidate,
) -> Result<Option<Span>, QueryError> {
    let finding = &candidate.finding;
    let is_address = finding.operation.kind == SpanKind::CLIENT && finding.statement.is_none();
    if !is_address || finding.peer.as_deref() != Some(&finding.suspect) {
        return Ok(None);
    }
    // The step before the onset may already be affected.
    let end = finding.since.saturating_sub(Duration::from_secs(60));
    let range = TimeRange::new(end.saturating_sub(EARLIER_PERIOD), end);
    find_earlier_callee(reader, &finding.operation, &finding.suspect, range)
}

/// Returns a span of the service that answered the last successful calls to `peer` in `range`.
pub(super) fn find_earlier_callee(
    reader: &AnalysisReader<'_>,
    call: &SpanOperation,
    peer: &str,
    range: TimeRange,
) -> Result<Option<Span>, QueryError> {
    let is_call_to_peer = SpanFilter::text_equals(DerivedField::Peer.column(), peer);
    let filter = call.filter().and(!failed()).and(is_call_to_peer);
    let compiled_filter = filter.compile()?;
    let found = match reader.newest_traces(range, filter, EARLIER_TRACES) {
        Err(QueryError::OverBucketLimit(_)) => return Ok(None),
        found => found?,
    };
    let spans = reader.whole_traces(found.iter().copied(), MAX_EARLIER_SPANS)?;
    let traces = ExampleTraces::new(&spans);
    let first_calls = found.iter().filter_map(|trace| {
        let is_call = |span: &&Span| span.trace_id == *trace && eval::matches(&compiled_filter, *span);
        spans.iter().filter(is_call).min_by_key(|span| span.start)
    });
    let calls: Vec<&Span> = first_calls.collect();
    let callee = |call| Some(traces.callee_span(call)?.service_name().into_owned());
    let service = dominant_value(&calls, callee);
    let mut answers = calls.iter().filter_map(|call| traces.callee_span(call));
    Ok(answers
        .find(|answer| service.as_deref() == Some(&answer.service_name()))
        .cloned())
}

/// Returns the value that more than two thirds of the spans have, if there is one.
pub(super) fn dominant_value<S: Copy, T: Ord>(spans: &[S], value_of: impl Fn(S) -> Option<T>) -> Option<T> {
    let (value, count) = frequencies(spans.iter().copied().filter_map(value_of)).next()?;
    (count * 3 > spans.len() * 2).then_some(value)
}
