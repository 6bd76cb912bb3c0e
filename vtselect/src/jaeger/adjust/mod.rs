//! The repairs that Jaeger makes to a trace before it answers, unless `raw` is asked for, in its order: span ids
//! shared by client and server, order of attributes and events, clock skew, addresses stored as numbers, attributes
//! of the telemetry library, links without a trace. Beyond Jaeger, references that go round in a circle are opened. What cannot
//! be repaired is said in the span's warnings, which travel in the attribute where Jaeger stores them ([`WARNINGS`]).
//!
//! Spans that are stored twice never get here: a trace has none. The tags of processes are sorted when written.

mod attributes;
mod clock_skew;
mod cycles;
mod links;
mod shared_ids;
#[cfg(test)]
mod tests;

use super::render::WARNINGS;
pub(crate) use cycles::remove as remove_cycles;

use common::span::{Span, Trace};
use common::value::{AttrValue, Attribute};
use std::time::Duration;

/// Repairs the spans of one trace. `max_skew` bounds the shift of times; zero only warns.
pub(crate) fn standard(spans: &mut [Span], max_skew: Duration) {
    shared_ids::make_unique(spans);
    attributes::sort(spans);
    let has_tree = clock_skew::correct(spans, max_skew);
    if !has_tree || cycles::has_inner_links(spans) {
        cycles::remove(spans);
    }
    attributes::dot_addresses(spans);
    attributes::move_library_attributes(spans);
    links::remove_without_trace(spans);
}

/// Puts the warning that spans may be missing at the top of each trace, for answers that have no other place for it.
pub(crate) fn say_incomplete(traces: &mut [Trace], warning: &str) {
    for trace in traces {
        let top = trace.spans.iter_mut();
        if let Some(span) = top.min_by_key(|span| (span.parent_span_id.is_some(), span.start)) {
            warn(span, warning.to_owned());
        }
    }
}

fn warn(span: &mut Span, text: String) {
    let warning = AttrValue::from(text);
    let stored = span.attributes.iter_mut().find(|a| &*a.key == WARNINGS);
    match stored.map(|attribute| &mut attribute.value) {
        Some(AttrValue::Array(texts)) => texts.push(warning),
        _ => span.attributes.push(Attribute {
            key: WARNINGS.into(),
            value: AttrValue::Array(vec![warning]),
        }),
    }
}
