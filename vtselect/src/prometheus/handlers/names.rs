//! `series`, `labels` and `label/…/values`: what editors of queries offer.

use super::super::PrometheusApi;
use super::super::error::ApiError;
use super::super::label::{Attributes, Labels, own_labels};
use super::super::metric::{BUCKET, Family, METRICS, Metric, NAME, Number, Unit, offered};
use super::super::read::read;
use super::super::request::Call;
use super::super::response::{self, list, success};
use super::super::selection::{Keep, Scale, Selection};
use super::super::selector::{Named, matching};
use super::super::series::label;
use super::super::session::PromqlSession;
use super::super::usage::USAGE_METRICS;
use crate::http::json;
use crate::query::windows::Windows;
use axum::extract::{Path, State};
use axum::response::Response;
use common::time::UnixNanos;
use promql_parser::parser::Expr;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Where a request names no start, it is about the last hour.
const RECENT: u64 = 3_600_000_000_000;

/// What the parameters `match[]` name.
fn named(call: &Call) -> Result<Vec<Named>, ApiError> {
    let mut found = Vec::new();
    for text in call.params.all("match[]") {
        let Expr::VectorSelector(selector) = read(text)? else {
            return Err(ApiError::bad_request(format!(
                "match[]: expected a selector, got {text:?}"
            )));
        };
        found.extend(matching(&selector)?);
    }
    Ok(found)
}

/// The window that a request is about.
fn window(call: &Call) -> Result<Windows, ApiError> {
    let end = call.time("end")?.unwrap_or_else(UnixNanos::now);
    let start = call.time("start")?.unwrap_or(UnixNanos(end.0.saturating_sub(RECENT)));
    Ok(Windows::one(end, end.0.saturating_sub(start.0)))
}

fn selection((metric, matchers): Named, keep: Keep, windows: Windows) -> Selection {
    let scale = Scale::Latest;
    Selection {
        metric,
        matchers,
        keep,
        windows,
        scale,
        has_gaps: false,
    }
}

/// The series of the metrics that are named, which has to be one at least.
pub(in super::super) async fn series(State(api): State<Arc<PrometheusApi>>, call: Call) -> Result<Response, ApiError> {
    if !call.params.has("match[]") {
        return Err(ApiError::bad_request("no match[] parameter provided"));
    }
    let (named, windows, limit) = (named(&call)?, window(&call)?, call.limit()?);
    let mut session = PromqlSession::begin(&api, &call).await?;
    // Several parameters may name the same series.
    let mut found: BTreeSet<Labels> = BTreeSet::new();
    for named in named {
        let series = session.select(selection(named, Keep::own(), windows)).await?;
        found.extend(series.into_iter().map(|series| series.labels));
    }
    let partial = session.end();
    Ok(success(partial, |out| {
        list(out, found.iter().take(limit), response::labels);
    }))
}

/// The names of labels: own ones of the metrics that are named, or of all, and those that attributes of their spans make.
pub(in super::super) async fn labels(State(api): State<Arc<PrometheusApi>>, call: Call) -> Result<Response, ApiError> {
    let (mut named, windows, limit) = (named(&call)?, window(&call)?, call.limit()?);
    if !call.params.has("match[]") {
        named.extend(METRICS.iter().map(|metric| (metric, vec![Vec::new()])));
    }
    let mut session = PromqlSession::begin(&api, &call).await?;
    let mut names = BTreeSet::new();
    // Metrics of one family have the same spans.
    let mut known: Vec<(Named, Option<Attributes>)> = Vec::new();
    for (metric, matchers) in named {
        let is_known = |(other, _): &&(Named, _)| other.0.of == metric.of && other.1 == matchers;
        let attributes = match known.iter().find(is_known) {
            Some((_, attributes)) => attributes.clone(),
            None => {
                let named = (metric, matchers);
                let selection = selection(named.clone(), Keep::These(BTreeSet::new()), windows);
                let attributes = session.attributes_of(selection).await?;
                known.push((named, attributes.clone()));
                attributes
            }
        };
        names.extend(attributes.iter().flat_map(|attributes| labels_of(metric, attributes)));
    }
    let partial = session.end();
    Ok(texts(partial, names, limit))
}

fn labels_of(metric: &Metric, attributes: &Attributes) -> Vec<String> {
    let own = own_labels(metric.of).iter().map(|label| (*label).to_owned());
    let mut labels: Vec<String> = own.chain([NAME.to_owned()]).collect();
    if metric.buckets().is_some() {
        labels.push(BUCKET.to_owned());
    }
    labels.extend(attributes.labels(metric.of));
    labels
}

/// The values of a label in the metrics that are named, or in those that have it.
pub(in super::super) async fn label_values(
    State(api): State<Arc<PrometheusApi>>,
    Path(name): Path<String>,
    call: Call,
) -> Result<Response, ApiError> {
    let (mut named, windows, limit) = (named(&call)?, window(&call)?, call.limit()?);
    if name == NAME {
        let all = offered().chain(USAGE_METRICS);
        let all = all.filter(|_| !call.params.has("match[]"));
        let names = named.iter().map(|(metric, _)| *metric).chain(all);
        return Ok(texts(
            false,
            names.map(|metric| metric.name.to_owned()).collect(),
            limit,
        ));
    }
    if name == BUCKET && !call.params.has("match[]") {
        let ends = offered().filter_map(Metric::buckets).flat_map(Unit::ends);
        return Ok(texts(false, ends.map(str::to_owned).collect(), limit));
    }
    if !call.params.has("match[]") {
        // One metric of each family tells all.
        let has_own = |family: Family| own_labels(family).contains(&name.as_str());
        let is_first = |metric: &&Metric| metric.number == Number::Count && metric.name.ends_with("_total");
        let all = METRICS.iter().filter(is_first);
        let own: Vec<&Metric> = all.clone().filter(|metric| has_own(metric.of)).collect();
        let metrics = if own.is_empty() { all.collect() } else { own };
        named.extend(metrics.into_iter().map(|metric| (metric, vec![Vec::new()])));
    }
    let mut session = PromqlSession::begin(&api, &call).await?;
    let mut values = BTreeSet::new();
    for (metric, matchers) in without_repeats(named, &name) {
        let keep = Keep::These([name.clone()].into());
        let found = session.select(selection((metric, matchers), keep, windows)).await?;
        values.extend(found.iter().map(|series| label(&series.labels, &name).to_owned()));
    }
    values.remove("");
    let partial = session.end();
    Ok(texts(partial, values, limit))
}

/// Leaves out metrics whose series have the same values of a label as those of one before: that is a family, but for failures and
/// for ends of buckets.
fn without_repeats(named: Vec<Named>, label: &str) -> Vec<Named> {
    let is_of_buckets = |(_, conditions): &Named| {
        let mut labels = conditions.iter().flatten().map(|matcher| matcher.name.as_str());
        label == BUCKET || labels.any(|label| label == BUCKET)
    };
    let mut found: Vec<Named> = Vec::new();
    for named in named {
        let is_repeated = |known: &Named| {
            let has_all = [known, &named]
                .iter()
                .all(|(metric, _)| metric.number != Number::Failures);
            has_all && known.0.of == named.0.of && known.1 == named.1
        };
        if is_of_buckets(&named) || !found.iter().any(is_repeated) {
            found.push(named);
        }
    }
    found
}

fn texts(partial: bool, texts: BTreeSet<String>, limit: usize) -> Response {
    success(partial, |out| {
        list(out, texts.iter().take(limit), |out, text| json::string(out, text))
    })
}
