//! The `series`, `labels` and `label/…/values` endpoints, which query editors use for autocompletion.

use crate::prometheus::PrometheusApi;
use crate::prometheus::error::PromApiError;
use crate::prometheus::label::{AttributeLabels, SeriesLabels, builtin_labels};
use crate::prometheus::metric::{
    BUCKET_LABEL, DurationHistogramSpec, MetricValueKind, NAME_LABEL, SPAN_METRICS, SpanMetricDef, SpanMetricFamily,
    advertised_metrics, listed_metrics,
};
use crate::prometheus::parser::parse_query;
use crate::prometheus::quiet_series::QuietSeriesLookback;
use crate::prometheus::request::PromApiRequest;
use crate::prometheus::response::{render_list, write_labels};
use crate::prometheus::selection::{KeptLabels, MetricSelection, SelectionWindowFunction};
use crate::prometheus::selector::{MatchedMetric, resolve_match_param, series_name};
use crate::prometheus::series::label_value;
use crate::prometheus::session::PromqlSession;
use crate::prometheus::warnings::check_match_param;
use axum::extract::{Path, State};
use axum::response::Response;
use common_plan::contract::QueryCaveats;
use promql_parser::parser::Expr;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::http::{ResponseRenderer, json, track_caveats};
use vtselect_runner::query::ResultKind;
use vtselect_runner::query::windows::SlidingWindows;

/// Length of the time range if a request has no `start`: one hour.
const DEFAULT_RANGE: Duration = Duration::from_secs(3_600);

/// Resolves the `match[]` parameters to metrics and their matchers. Also returns their caveats.
fn parse_match_params(request: &PromApiRequest) -> Result<(Vec<MatchedMetric>, QueryCaveats), PromApiError> {
    let caveats = QueryCaveats::default();
    track_caveats(&caveats);
    let mut found = Vec::new();
    for text in request.params.all("match[]") {
        let Expr::VectorSelector(selector) = parse_query(text)? else {
            return Err(PromApiError::bad_request(format!(
                "match[]: expected a selector, got {text:?}"
            )));
        };
        found.extend(resolve_match_param(&selector)?);
        check_match_param(&selector, &caveats);
    }
    Ok((found, caveats))
}

/// Returns the time range of a request as a single window.
fn request_window(request: &PromApiRequest) -> Result<SlidingWindows, PromApiError> {
    let range = request.range(DEFAULT_RANGE)?;
    Ok(SlidingWindows::single(range.end, range.end.0 - range.start.0))
}

fn latest_selection((metric, matchers): MatchedMetric, labels: KeptLabels, windows: SlidingWindows) -> MetricSelection {
    let scale = SelectionWindowFunction::Instant;
    MetricSelection {
        metric,
        matchers,
        label_set: labels,
        windows,
        window_function: scale,
        has_gaps: false,
        quiet_series: QuietSeriesLookback::None,
    }
}

/// Lists the series that match the `match[]` parameters, of which there must be at least one.
pub(in crate::prometheus) async fn series(
    State(api): State<Arc<PrometheusApi>>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    if !request.params.has("match[]") {
        return Err(PromApiError::bad_request("no match[] parameter provided"));
    }
    let (matched, caveats) = parse_match_params(&request)?;
    let windows = request_window(&request)?;
    let limit = request.limit()?;
    let mut session = PromqlSession::begin(&api, &request, ResultKind::PlainList).await?;
    // Several parameters may match the same series.
    let mut found: BTreeSet<SeriesLabels> = BTreeSet::new();
    for matched in matched {
        let series = session
            .select(latest_selection(matched, KeptLabels::builtin(), windows))
            .await?;
        found.extend(series.into_iter().map(|series| series.labels));
    }
    session.report_labels();
    let renderer = session.renderer();
    caveats.include(&session.finish());
    let response = render_list(renderer, &caveats, move |out| {
        out.array(found.iter().take(limit), |out, labels| {
            write_labels(out.buffer(), labels);
            Ok(())
        })
    });
    Ok(response.await?)
}

/// Lists the label names of the matched metrics, or of all metrics: their built-in labels, and those derived from the
/// attributes of their spans.
pub(in crate::prometheus) async fn labels(
    State(api): State<Arc<PrometheusApi>>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    let (mut matched, caveats) = parse_match_params(&request)?;
    let windows = request_window(&request)?;
    let limit = request.limit()?;
    if !request.params.has("match[]") {
        matched.extend(SPAN_METRICS.iter().map(|metric| (metric, vec![Vec::new()])));
    }
    let mut session = PromqlSession::begin(&api, &request, ResultKind::PlainList).await?;
    let mut names = BTreeSet::new();
    // Metrics of one family have the same spans, so look up their attributes only once.
    let mut cache: Vec<(MatchedMetric, Option<AttributeLabels>)> = Vec::new();
    for (metric, matchers) in matched {
        let is_same_lookup = |(other, _): &&(MatchedMetric, _)| other.0.family == metric.family && other.1 == matchers;
        let attributes = match cache.iter().find(is_same_lookup) {
            Some((_, attributes)) => attributes.clone(),
            None => {
                let key = (metric, matchers);
                let selection = latest_selection(key.clone(), KeptLabels::Only(BTreeSet::new()), windows);
                let attributes = session.selection_attributes(selection).await?;
                cache.push((key, attributes.clone()));
                attributes
            }
        };
        names.extend(attributes.iter().flat_map(|attributes| label_names(metric, attributes)));
    }
    session.report_labels();
    let renderer = session.renderer();
    caveats.include(&session.finish());
    string_list_response(renderer, &caveats, names, limit).await
}

fn label_names(metric: &SpanMetricDef, attributes: &AttributeLabels) -> Vec<String> {
    let builtin = builtin_labels(metric.family).iter().map(|label| (*label).to_owned());
    let mut labels: Vec<String> = builtin.chain([NAME_LABEL.to_owned()]).collect();
    if metric.buckets().is_some() {
        labels.push(BUCKET_LABEL.to_owned());
    }
    labels.extend(attributes.labels(metric.family));
    labels
}

/// Lists the values of a label in the matched metrics or, without `match[]`, in the metrics that have the label.
pub(in crate::prometheus) async fn label_values(
    State(api): State<Arc<PrometheusApi>>,
    Path(name): Path<String>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    let (mut matched, caveats) = parse_match_params(&request)?;
    let windows = request_window(&request)?;
    let limit = request.limit()?;
    if name == NAME_LABEL {
        let names = if request.params.has("match[]") {
            matched
                .iter()
                .map(|(metric, matchers)| series_name(metric, matchers).to_owned())
                .collect()
        } else {
            listed_metrics().map(|metric| metric.name.to_owned()).collect()
        };
        let renderer = api.runner.renderer(request.tenant);
        return string_list_response(renderer, &caveats, names, limit).await;
    }
    if name == BUCKET_LABEL && !request.params.has("match[]") {
        let bounds = advertised_metrics()
            .filter_map(SpanMetricDef::buckets)
            .flat_map(DurationHistogramSpec::upper_bounds)
            .map(str::to_owned)
            .collect();
        let renderer = api.runner.renderer(request.tenant);
        return string_list_response(renderer, &caveats, bounds, limit).await;
    }
    if !request.params.has("match[]") {
        // One metric per family is enough to find all values.
        let has_builtin = |family: SpanMetricFamily| builtin_labels(family).contains(&name.as_str());
        let is_representative =
            |metric: &&SpanMetricDef| metric.value_kind == MetricValueKind::Count && metric.name.ends_with("_total");
        let all = SPAN_METRICS.iter().filter(is_representative);
        let with_builtin: Vec<&SpanMetricDef> = all.clone().filter(|metric| has_builtin(metric.family)).collect();
        let metrics = if with_builtin.is_empty() {
            all.collect()
        } else {
            with_builtin
        };
        matched.extend(metrics.into_iter().map(|metric| (metric, vec![Vec::new()])));
    }
    let mut session = PromqlSession::begin(&api, &request, ResultKind::PlainList).await?;
    let mut values = BTreeSet::new();
    for (metric, matchers) in dedup_metrics(matched, &name) {
        let keep = KeptLabels::Only([name.clone()].into());
        let found = session
            .select(latest_selection((metric, matchers), keep, windows))
            .await?;
        values.extend(found.iter().map(|series| label_value(&series.labels, &name).to_owned()));
    }
    values.remove("");
    session.report_labels();
    let renderer = session.renderer();
    caveats.include(&session.finish());
    string_list_response(renderer, &caveats, values, limit).await
}

/// Drops metrics that have the same values of `label` as an earlier one. These are metrics of the same family with the
/// same matchers, except for failure counts, wait times and requests that involve the `le` label.
fn dedup_metrics(matched: Vec<MatchedMetric>, label: &str) -> Vec<MatchedMetric> {
    let involves_buckets = |(_, conditions): &MatchedMetric| {
        let mut labels = conditions.iter().flatten().map(|matcher| matcher.name.as_str());
        label == BUCKET_LABEL || labels.any(|label| label == BUCKET_LABEL)
    };
    let mut found: Vec<MatchedMetric> = Vec::new();
    for matched in matched {
        let is_duplicate = |earlier: &MatchedMetric| {
            let both_cover_all_spans = [earlier, &matched]
                .iter()
                .all(|(metric, _)| metric.value_kind != MetricValueKind::Failures && !metric.is_message_wait());
            both_cover_all_spans && earlier.0.family == matched.0.family && earlier.1 == matched.1
        };
        if involves_buckets(&matched) || !found.iter().any(is_duplicate) {
            found.push(matched);
        }
    }
    found
}

async fn string_list_response(
    renderer: ResponseRenderer,
    caveats: &QueryCaveats,
    strings: BTreeSet<String>,
    limit: usize,
) -> Result<Response, PromApiError> {
    let response = render_list(renderer, caveats, move |out| {
        out.array(strings.iter().take(limit), |out, text| {
            json::string(out.buffer(), text);
            Ok(())
        })
    });
    Ok(response.await?)
}
