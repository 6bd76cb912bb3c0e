//! Summarizes the differences between two traces in a few numbers, overall and for each service that changed.

use super::diff::{TraceDiffWarning, TracePatch};
use common_model::span::{StatusCode, Trace};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const NANOS_PER_MILLI: i64 = 1_000_000;
/// The total span time of a service counts as changed if it differs by at least one millisecond.
const MIN_CHANGE_NANOS: i64 = NANOS_PER_MILLI;
/// It must also differ by at least one twentieth of its previous value.
const MIN_CHANGE_DIVISOR: i64 = 20;

/// The totals of one of the two traces.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
struct DiffedTraceTotals {
    trace_id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    root_service: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    root_name: String,
    span_count: i64,
    error_span_count: i64,
    duration_ms: i64,
    sum_span_duration_ms: i64,
}

/// The changes in one service.
#[derive(Serialize, Debug, Default)]
#[serde(rename_all = "camelCase")]
struct ServiceDiffSummary {
    name: String,
    sum_span_duration_delta_ms: i64,
    modified: usize,
    added: usize,
    removed: usize,
    new_errors: usize,
    resolved_errors: usize,
}

/// Returns the summary in the `trace-summary-v0-native` format.
pub(in crate::tempo) fn summarize_diff(base: &Trace, other: &Trace, patch: &TracePatch) -> Value {
    let before = trace_totals(base);
    let after = trace_totals(other);
    let services = changed_services(base, other, patch);
    let names: BTreeSet<&str> = services.iter().map(|service| &*service.name).collect();
    let stats = &patch.stats;
    let spans = after.span_count - before.span_count;
    let errors = after.error_span_count - before.error_span_count;
    let latency = after.duration_ms - before.duration_ms;
    let sum = after.sum_span_duration_ms - before.sum_span_duration_ms;
    let matched_ratio = |span_count: i64| {
        if span_count > 0 {
            stats.matched_spans as f64 / span_count as f64
        } else {
            1.0
        }
    };
    let structure = match stats.added_spans + stats.removed_spans {
        0 => "unchanged",
        _ => "changed",
    };
    let mut summary = json!({
        "version": "trace-summary-v0-native",
        "base": before,
        "compare": after,
        "signals": {
            "traceLatency": direction(latency),
            "sumSpanDuration": direction(sum),
            "errors": direction(errors),
            "spanCount": direction(spans),
            "structure": structure,
        },
        "trust": {
            "matchedSpanRatio": matched_ratio(before.span_count.max(after.span_count)),
            "structureOverlap": matched_ratio(before.span_count.min(after.span_count)),
        },
        "stats": {
            "traceLatencyDeltaMs": latency,
            "sumSpanDurationDeltaMs": sum,
            "spanCountDelta": spans,
            "errorSpanDelta": errors,
            "matchedSpans": stats.matched_spans,
            "modifiedSpans": stats.modified_spans,
            "addedSpans": stats.added_spans,
            "removedSpans": stats.removed_spans,
            "fieldChanges": stats.field_changes,
            "attributeChanges": stats.attribute_changes,
        },
        "changedServices": names,
        "services": services,
    });
    let warnings: &[TraceDiffWarning] = &patch.warnings;
    if let (Some(members), false) = (summary.as_object_mut(), warnings.is_empty()) {
        members.insert("warnings".to_owned(), json!(warnings));
    }
    summary
}

fn trace_totals(trace: &Trace) -> DiffedTraceTotals {
    let root = trace.spans.iter().find(|span| span.parent_span_id.is_none());
    let start = trace.spans.iter().map(|span| span.start.0).min().unwrap_or_default();
    let end = trace.spans.iter().map(|span| span.end.0).max().unwrap_or_default();
    let errors = trace.spans.iter().filter(|span| span.status_code == StatusCode::ERROR);
    DiffedTraceTotals {
        trace_id: trace.trace_id.to_string(),
        root_service: root.map(|root| root.service_name().into_owned()).unwrap_or_default(),
        root_name: root.map(|root| root.name.to_string()).unwrap_or_default(),
        span_count: trace.spans.len() as i64,
        error_span_count: errors.count() as i64,
        duration_ms: end.saturating_sub(start) as i64 / NANOS_PER_MILLI,
        sum_span_duration_ms: duration_by_service(trace).values().sum::<i64>() / NANOS_PER_MILLI,
    }
}

/// Returns the total span duration of each service, in nanoseconds.
fn duration_by_service(trace: &Trace) -> BTreeMap<String, i64> {
    let mut times: BTreeMap<String, i64> = BTreeMap::new();
    for span in &trace.spans {
        let time = times.entry(span.service_name().into_owned()).or_default();
        *time = time.saturating_add_unsigned(span.duration_nanos());
    }
    times
}

/// Returns the services that changed, largest duration change first.
fn changed_services(base: &Trace, other: &Trace, patch: &TracePatch) -> Vec<ServiceDiffSummary> {
    let mut services: BTreeMap<String, ServiceDiffSummary> = BTreeMap::new();
    for modified in &patch.modified {
        let service = services.entry(modified.span.service.clone()).or_default();
        service.modified += 1;
        service.new_errors += usize::from(modified.error_delta > 0);
        service.resolved_errors += usize::from(modified.error_delta < 0);
    }
    for added in &patch.added {
        let service = services.entry(added.span.location.service.clone()).or_default();
        service.added += 1;
        service.new_errors += usize::from(added.span.status == "STATUS_CODE_ERROR");
    }
    for removed in &patch.removed {
        let service = services.entry(removed.span.location.service.clone()).or_default();
        service.removed += 1;
        service.resolved_errors += usize::from(removed.span.status == "STATUS_CODE_ERROR");
    }
    let before = duration_by_service(base);
    let after = duration_by_service(other);
    for name in before.keys().chain(after.keys()) {
        let time = |times: &BTreeMap<String, i64>| times.get(name).copied().unwrap_or_default();
        let change = time(&after) - time(&before);
        if change.abs() >= MIN_CHANGE_NANOS.max(time(&before) / MIN_CHANGE_DIVISOR) || services.contains_key(name) {
            services.entry(name.clone()).or_default().sum_span_duration_delta_ms = change / NANOS_PER_MILLI;
        }
    }
    let named = services
        .into_iter()
        .map(|(name, service)| ServiceDiffSummary { name, ..service });
    let mut services: Vec<ServiceDiffSummary> = named.collect();
    services.sort_by_key(|service| std::cmp::Reverse(service.sum_span_duration_delta_ms.abs()));
    services
}

fn direction(change: i64) -> &'static str {
    match change {
        0 => "unchanged",
        1.. => "increased",
        _ => "decreased",
    }
}
