//! The `query_exemplars` endpoint, which links the points of a chart to traces.

use crate::prometheus::PrometheusApi;
use crate::prometheus::error::PromApiError;
use crate::prometheus::exemplars::{ExemplarSpan, find_exemplars};
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::lower::{EvalSteps, lower};
use crate::prometheus::parser::parse_query;
use crate::prometheus::request::PromApiRequest;
use crate::prometheus::response::{render_list, write_array, write_labels, write_number};
use crate::prometheus::selection::{KeptLabels, MetricSelection};
use crate::prometheus::session::PromqlSession;
use crate::prometheus::warnings::check_query;
use axum::extract::State;
use axum::response::Response;
use common_model::time::TimeRange;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::http::json;
use vtselect_runner::query::ResultKind;

/// Number of time buckets in the range. Each series gets one exemplar per bucket.
const EXEMPLAR_TIME_BUCKETS: u64 = 50;

/// Returns the slowest spans that the query's selectors match in the time range, grouped by series.
pub(in crate::prometheus) async fn exemplars(
    State(api): State<Arc<PrometheusApi>>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    let hour = Duration::from_secs(3_600);
    let TimeRange { start, end } = request.range(hour)?;
    let steps = EvalSteps {
        first: end,
        step: 1,
        count: 1,
        lookback: hour,
    };
    let query = parse_query(request.required("query")?)?;
    let program = lower(&query, steps)?;
    let mut session = PromqlSession::begin(&api, &request, ResultKind::PlainList).await?;
    let mut found: BTreeMap<SeriesLabels, Vec<(ExemplarSpan, f64)>> = BTreeMap::new();
    for selection in program.selections {
        // Exemplars are drawn in the metric's chart, so they use its unit.
        let unit = selection.histogram_spec().map_or(1e9, |unit| unit.unit_nanos);
        // Keep only the labels used by matchers: with fewer series, fewer spans are read.
        let matcher_labels = selection.matchers.iter().flatten().map(|matcher| matcher.name.clone());
        let selection = MetricSelection {
            label_set: KeptLabels::Only(matcher_labels.collect()),
            ..selection
        };
        let width = end.0.saturating_sub(start.0);
        for (labels, span) in find_exemplars(&mut session, selection, (end, width), EXEMPLAR_TIME_BUCKETS).await? {
            let value = span.duration_nanos as f64 / unit;
            let spans = found.entry(labels).or_default();
            // Two metrics of a query often have the same spans, such as the sum and the count of a mean.
            if !spans.iter().any(|(known, _)| *known == span) {
                spans.push((span, value));
            }
        }
    }
    check_query(&query, session.caveats());
    session.report_labels();
    let renderer = session.renderer();
    let caveats = session.finish();
    let response = render_list(renderer, &caveats, move |out| {
        out.array(&found, |out, (series, spans)| {
            let out = out.buffer();
            out.extend_from_slice(b"{\"seriesLabels\":");
            write_labels(out, series);
            out.extend_from_slice(b",\"exemplars\":");
            write_array(out, spans.iter(), write_exemplar);
            out.push(b'}');
            Ok(())
        })
    });
    Ok(response.await?)
}

fn write_exemplar(out: &mut Vec<u8>, (span, value): &(ExemplarSpan, f64)) {
    out.extend_from_slice(b"{\"labels\":{\"traceID\":");
    json::string(out, &span.trace.to_string());
    out.extend_from_slice(b"},\"value\":");
    write_number(out, *value);
    out.extend_from_slice(b",\"timestamp\":");
    json::double(out, (span.start.0 / 1_000_000) as f64 / 1e3);
    out.push(b'}');
}
