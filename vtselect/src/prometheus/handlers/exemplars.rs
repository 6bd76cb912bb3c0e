//! `query_exemplars`: spans behind the numbers, whose traces people open from a chart.

use super::super::PrometheusApi;
use super::super::error::ApiError;
use super::super::exemplars::{SlowSpan, slowest};
use super::super::label::Labels;
use super::super::lower::{Steps, lower};
use super::super::read::read;
use super::super::request::Call;
use super::super::response::{labels, list, number, success};
use super::super::selection::{Keep, Selection};
use super::super::session::PromqlSession;
use crate::http::json;
use axum::extract::State;
use axum::response::Response;
use common::time::UnixNanos;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Parts of the time range, each of which has an exemplar of each series.
const PARTS: u64 = 50;

/// The slowest spans of the time range that a query's selectors name, by series.
pub(in super::super) async fn exemplars(
    State(api): State<Arc<PrometheusApi>>,
    call: Call,
) -> Result<Response, ApiError> {
    let end = call.time("end")?.unwrap_or_else(UnixNanos::now);
    let hour = Duration::from_secs(3_600);
    let start = call.time("start")?.unwrap_or(end.saturating_sub(hour));
    let steps = Steps {
        first: end,
        step: 1,
        count: 1,
        lookback: hour,
    };
    let program = lower(&read(call.required("query")?)?, steps)?;
    let mut session = PromqlSession::begin(&api, &call).await?;
    let mut found: BTreeMap<Labels, Vec<(SlowSpan, f64)>> = BTreeMap::new();
    for selection in program.selections {
        // They are shown among the numbers of the metric.
        let unit = selection.unit().map_or(1e9, |unit| unit.nanos);
        // Fewer series, so that fewer spans are read.
        let named = selection.matchers.iter().flatten().map(|matcher| matcher.name.clone());
        let selection = Selection {
            keep: Keep::These(named.collect()),
            ..selection
        };
        let width = end.0.saturating_sub(start.0);
        for (labels, span) in slowest(&mut session, selection, (end, width), PARTS).await? {
            let value = span.nanos as f64 / unit;
            let spans = found.entry(labels).or_default();
            // Two metrics of a query often have the same spans: the sum and the count that a mean is made of.
            if !spans.iter().any(|(known, _)| *known == span) {
                spans.push((span, value));
            }
        }
    }
    let partial = session.end();
    Ok(success(partial, |out| {
        list(out, found.iter(), |out, (series, spans)| {
            out.extend_from_slice(b"{\"seriesLabels\":");
            labels(out, series);
            out.extend_from_slice(b",\"exemplars\":");
            list(out, spans.iter(), exemplar);
            out.push(b'}');
        });
    }))
}

fn exemplar(out: &mut Vec<u8>, (span, value): &(SlowSpan, f64)) {
    out.extend_from_slice(b"{\"labels\":{\"traceID\":");
    json::string(out, &span.trace.to_string());
    out.extend_from_slice(b"},\"value\":");
    number(out, *value);
    out.extend_from_slice(b",\"timestamp\":");
    json::double(out, (span.start.0 / 1_000_000) as f64 / 1e3);
    out.push(b'}');
}
