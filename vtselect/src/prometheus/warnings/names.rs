//! Warnings about metric names.

use crate::prometheus::label::sanitize_name;
use crate::prometheus::metric::{NAME_LABEL, SpanMetricDef, listed_metrics};
use crate::prometheus::metric_name::{is_recording_rule, resolve_name, split_namespace, strip_last_words};
use common_base::similar_names::most_similar;
use promql_parser::label::Matcher;

/// The ends of the names of metrics that other systems derive from spans, without `_total`, and what to use instead.
const SUBSTITUTES: &[(&str, &str)] = &[
    (
        "events",
        r#"count spans with events in TraceQL, as in {event:name="exception"} | rate(), or failed spans with traces_span_metrics_calls_total{status_code="STATUS_CODE_ERROR"}"#,
    ),
    (
        "unpaired_spans",
        r#"calls with only one span are in traces_service_graph_request_total{connection_type="virtual_node"}"#,
    ),
    (
        "service_graph_dropped_spans",
        "traces_service_graph_request_total is computed from all stored spans, and drops none",
    ),
    ("size", "traces_usage_bytes_total has the stored bytes of spans"),
];

/// Returns the warning for matchers that select no metric.
pub(super) fn unknown_name(matchers: &[Matcher]) -> String {
    let on_name: Vec<&Matcher> = matchers.iter().filter(|matcher| matcher.name == NAME_LABEL).collect();
    let name = on_name.first().map_or("", |matcher| matcher.value.as_str());
    let written: Vec<String> = on_name.iter().map(ToString::to_string).collect();
    format!("no metric matches {}: {}", written.join(", "), advice(name))
}

fn advice(name: &str) -> String {
    if resolve_name(&format!("{name}_bucket")).is_some_and(|resolved| !resolved.is_ambiguous) {
        return format!(
            "it is a histogram, so use histogram_quantile() or histogram_count() on it, or select {name}_bucket, _sum or _count"
        );
    }
    let sanitized = sanitize_name(name);
    let base = sanitized.strip_suffix("_total").unwrap_or(&sanitized);
    if let Some((_, substitute)) = SUBSTITUTES
        .iter()
        .find(|(end, _)| strip_last_words(base, end).is_some())
    {
        return (*substitute).to_owned();
    }
    let has_own_family = sanitized.starts_with("gen_ai") || sanitized.starts_with("traces_");
    let similar = match split_namespace(&sanitized) {
        Some((_, metric)) if !has_own_family => metric.name,
        _ => most_similar(name, listed_metrics().map(|metric| metric.name)).unwrap_or_default(),
    };
    if is_recording_rule(name) {
        format!("vt does not store recording rules, so use the rule's expression; the nearest metric is {similar}")
    } else {
        format!("vt has only metrics that it computes from spans; the nearest is {similar}")
    }
}

/// Warns if a name may be that of an application's own metric.
pub(super) fn check_ambiguity(name: &str) -> Option<String> {
    let listed = resolve_name(name).filter(|resolved| resolved.is_ambiguous)?.metric.name;
    Some(format!(
        "{name} is read as {listed}, which covers all spans. If it is an application's own metric, this result does not \
         apply; otherwise use that name to avoid this warning"
    ))
}

/// Warns if a pattern selects the same durations in several units.
pub(super) fn check_units(metrics: &[&SpanMetricDef]) -> Option<String> {
    metrics.iter().find_map(|first| {
        let mut others = metrics.iter();
        let second = others.find(|other| first.measures_same_as(other) && first.value_kind != other.value_kind)?;
        Some(format!(
            "a selector matches both {} and {}, which measure the same spans in different units: select one of them",
            first.name, second.name
        ))
    })
}
