//! The adjustments that Jaeger applies to a trace before returning it, unless `raw` is requested. They run in Jaeger's
//! order: span ids shared by client and server, order of attributes and events, clock skew, IP addresses stored as
//! numbers, telemetry SDK attributes, and links without a trace id. Unlike Jaeger, this module also breaks reference
//! cycles. Problems that cannot be fixed are reported as span warnings, in the attribute that Jaeger uses for them
//! ([`WARNINGS`]).
//!
//! Duplicate spans never reach this module, because a trace is already deduplicated. Process tags are sorted when they
//! are rendered.

mod attributes;
mod clock_skew;
mod cycles;
mod links;
mod shared_ids;
#[cfg(test)]
mod tests;

use super::render::WARNINGS;
pub(crate) use cycles::remove as remove_cycles;

use common_model::span::parents::reparent_early_children;
use common_model::span::{Span, Trace};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::QueryCaveats;
use std::time::Duration;

/// Applies all adjustments to the spans of one trace. `max_skew` limits how far timestamps are shifted; zero only adds
/// warnings.
pub(crate) fn apply_all(spans: &mut [Span], max_skew: Duration) {
    // Clients of the APIs that return OTLP compute the duration themselves.
    for span in &mut *spans {
        span.end.0 = span.start.0.saturating_add(span.duration_nanos());
    }
    reparent_early_children(spans);
    shared_ids::make_unique(spans);
    attributes::sort(spans);
    let has_tree = clock_skew::correct(spans, max_skew);
    if !has_tree || cycles::has_intra_trace_links(spans) {
        cycles::remove(spans);
    }
    attributes::format_ip_addresses(spans);
    attributes::move_library_attributes(spans);
    links::remove_without_trace(spans);
}

/// Adds warnings to the top span of each trace that may lack spans. The Jaeger UI and Grafana show only the warnings of
/// spans.
pub(crate) fn add_caveat_warnings(traces: &mut [Trace], caveats: &QueryCaveats) {
    let missing_data = caveats.missing_data_warning();
    for trace in traces {
        let truncation = caveats.truncation_warning(trace.trace_id);
        for warning in missing_data.clone().into_iter().chain(truncation) {
            let spans = trace.spans.iter_mut();
            if let Some(span) = spans.min_by_key(|span| (span.parent_span_id.is_some(), span.start)) {
                add_warning(span, warning);
            }
        }
    }
}

fn add_warning(span: &mut Span, text: String) {
    let warning = AttrValue::from(text);
    let stored = span.attributes.iter_mut().find(|a| &*a.key == WARNINGS);
    match stored.map(|attribute| &mut attribute.value) {
        Some(AttrValue::Array(warnings)) => warnings.push(warning),
        _ => span.attributes.push(Attribute {
            key: WARNINGS.into(),
            value: AttrValue::Array(vec![warning]),
        }),
    }
}
