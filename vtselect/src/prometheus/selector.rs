//! Resolves a PromQL selector to the metrics that it matches, each with its label matchers.

use super::buckets::check_bucket_count;
use super::error::PromApiError;
use super::label::builtin_labels;
use super::metric::{BUCKET_LABEL, NAME_LABEL, SPAN_METRICS, SpanMetricDef, advertised_metrics};
use super::metric_name::resolve_name;
use super::spelled_values::{SpelledValues, is_positive};
use promql_parser::label::{MatchOp, Matcher, Matchers};
use promql_parser::parser::VectorSelector;
use promql_parser::parser::token::T_EQL_REGEX;
use std::collections::BTreeSet;

/// A metric with alternative lists of matchers. A series must satisfy all matchers of at least one list.
pub(super) type MatchedMetric = (&'static SpanMetricDef, Vec<Vec<Matcher>>);

/// Other systems serve this metric, but the size of a span is not stored.
const SPAN_SIZE_METRIC: &str = "traces_spanmetrics_size_total";

/// Returns the metrics that a selector matches. An unknown name matches none, and `warnings` reports it.
///
/// # Errors
/// Fails if the selector has no metric name, only matches an unsupported metric, or lists too many buckets.
pub(super) fn resolve_selector(selector: &VectorSelector) -> Result<Vec<MatchedMetric>, PromApiError> {
    if !has_name(selector) {
        return Err(PromApiError::bad_request("a selector must include a metric name"));
    }
    let alternatives = alternatives(selector);
    check_bucket_count(&alternatives)?;
    let mut found: Vec<MatchedMetric> = Vec::new();
    for matchers in &alternatives {
        for (metric, name) in resolve_alternative(matchers) {
            let mut matchers = matchers.clone();
            if name != metric.name && !matchers.iter().any(is_exact_name) {
                matchers.push(Matcher::new(MatchOp::Equal, NAME_LABEL, &name));
            }
            match found
                .iter_mut()
                .find(|(other, lists)| series_name(other, lists) == name)
            {
                Some((_, lists)) => lists.push(matchers),
                None => found.push((metric, vec![matchers])),
            }
        }
    }
    if found.is_empty()
        && alternatives
            .iter()
            .any(|matchers| accepts_name(matchers, SPAN_SIZE_METRIC))
    {
        return Err(PromApiError::bad_request(format!(
            "{SPAN_SIZE_METRIC} is not supported, because the size of a received span is not stored: \
             traces_usage_bytes_total has the stored bytes"
        )));
    }
    Ok(found)
}

/// Returns the metrics that one list of matchers selects, each with the name under which it does.
pub(super) fn resolve_alternative(matchers: &[Matcher]) -> Vec<(&'static SpanMetricDef, String)> {
    let advertised = advertised_metrics().filter(|metric| accepts_name(matchers, metric.name));
    let mut found: Vec<_> = advertised.map(|metric| (metric, metric.name.to_owned())).collect();
    let on_name = matchers
        .iter()
        .filter(|matcher| matcher.name == NAME_LABEL && is_positive(matcher));
    let mut spelled = on_name.map(|matcher| SpelledValues::from_matcher(matcher).values);
    for name in spelled.find(|names| !names.is_empty()).unwrap_or_default() {
        if accepts_name(matchers, &name)
            && let Some(resolved) = resolve_name(&name)
            && !found.iter().any(|(other, _)| other.measures_same_as(resolved.metric))
        {
            found.push((resolved.metric, name));
        }
    }
    found
}

/// Keeps one of several names for the same values. Portable dashboards match the names of all generators, and expect
/// that only one of them exists.
pub(super) fn without_synonyms(mut matched: Vec<MatchedMetric>) -> Vec<MatchedMetric> {
    // Prefer the naming scheme whose labels the selector uses.
    matched.sort_by_key(|(metric, lists)| label_matchers(lists).any(|matcher| !has_label(metric, &matcher.name)));
    let mut kept: Vec<MatchedMetric> = Vec::new();
    for (metric, lists) in matched {
        let is_synonym = |(other, other_lists): &MatchedMetric| {
            other.measures_same_as(metric)
                && other.value_kind == metric.value_kind
                && label_matchers(other_lists).eq(label_matchers(&lists))
        };
        if !kept.iter().any(is_synonym) {
            kept.push((metric, lists));
        }
    }
    kept
}

/// Returns the name that the series of a matched metric have: the one that the selector used.
pub(super) fn series_name<'m>(metric: &SpanMetricDef, alternatives: &'m [Vec<Matcher>]) -> &'m str {
    let exact = alternatives.iter().flatten().find(|matcher| is_exact_name(matcher));
    exact.map_or(metric.name, |matcher| matcher.value.as_str())
}

/// Resolves a `match[]` selector. Query editors may omit the metric name, which then matches all of `SPAN_METRICS` that
/// have the labels.
///
/// # Errors
/// Same as [`resolve_selector`].
pub(super) fn resolve_match_param(selector: &VectorSelector) -> Result<Vec<MatchedMetric>, PromApiError> {
    // A native histogram has the same series as its count.
    if let Some(count) = histogram_series(selector, "_count") {
        let mut matched = resolve_selector(&count)?;
        let matchers = matched.iter_mut().flat_map(|(_, lists)| lists.iter_mut().flatten());
        for name in matchers.filter(|matcher| is_exact_name(matcher)) {
            name.value = name.value.trim_end_matches("_count").to_owned();
        }
        return Ok(matched);
    }
    if has_name(selector) {
        return resolve_selector(selector);
    }
    check_bucket_count(&alternatives(selector))?;
    let with_labels = |metric: &'static SpanMetricDef| {
        let mut conditions = alternatives(selector);
        conditions.retain(|matchers| {
            let mut needed = matchers.iter().filter(|matcher| !matcher.is_match(""));
            accepts_name(matchers, metric.name)
                && needed.all(|matcher| matcher.name == NAME_LABEL || has_label(metric, &matcher.name))
        });
        (!conditions.is_empty()).then_some((metric, conditions))
    };
    Ok(SPAN_METRICS.iter().filter_map(with_labels).collect())
}

/// If a selector names a histogram without a suffix, as for a native histogram, returns the selector of its series with
/// this `suffix`.
pub(super) fn histogram_series(selector: &VectorSelector, suffix: &str) -> Option<VectorSelector> {
    let mut lists = alternatives(selector);
    for matchers in &mut lists {
        if !resolve_alternative(matchers).is_empty() {
            return None;
        }
        let on_name = matchers
            .iter()
            .find(|matcher| matcher.name == NAME_LABEL && is_positive(matcher))?;
        let spelled = SpelledValues::from_matcher(on_name).values;
        let advertised =
            advertised_metrics().filter_map(|metric| metric.name.strip_suffix("_bucket").map(str::to_owned));
        let is_histogram =
            |name: &String| accepts_name(matchers, name) && resolve_name(&format!("{name}_bucket")).is_some();
        let names: BTreeSet<String> = advertised.chain(spelled).filter(is_histogram).collect();
        matchers.retain(|matcher| matcher.name != NAME_LABEL);
        matchers.push(name_matcher(&names, suffix)?);
    }
    let matchers = match lists.as_slice() {
        [only] => Matchers::new(only.clone()),
        _ => Matchers::empty().with_or_matchers(lists),
    };
    Some(VectorSelector {
        name: None,
        matchers,
        ..selector.clone()
    })
}

/// Returns a matcher for these names with a suffix, or `None` if there are none.
fn name_matcher(names: &BTreeSet<String>, suffix: &str) -> Option<Matcher> {
    if names.len() <= 1 {
        return Some(Matcher::new(
            MatchOp::Equal,
            NAME_LABEL,
            &format!("{}{suffix}", names.first()?),
        ));
    }
    let escaped: Vec<String> = names.iter().map(|name| regex::escape(name)).collect();
    Matcher::new_matcher(
        T_EQL_REGEX,
        NAME_LABEL.to_owned(),
        format!("({}){suffix}", escaped.join("|")),
    )
    .ok()
}

pub(super) fn has_name(selector: &VectorSelector) -> bool {
    let has_name_matcher = |matchers: &Vec<Matcher>| matchers.iter().any(|matcher| matcher.name == NAME_LABEL);
    alternatives(selector).iter().all(has_name_matcher)
}

fn is_exact_name(matcher: &Matcher) -> bool {
    matcher.name == NAME_LABEL && matcher.op == MatchOp::Equal
}

fn accepts_name(matchers: &[Matcher], name: &str) -> bool {
    let mut on_name = matchers.iter().filter(|matcher| matcher.name == NAME_LABEL);
    on_name.all(|matcher| matcher.is_match(name))
}

fn label_matchers(alternatives: &[Vec<Matcher>]) -> impl Iterator<Item = &Matcher> {
    alternatives
        .iter()
        .flatten()
        .filter(|matcher| matcher.name != NAME_LABEL)
}

/// Returns the lists of matchers of a selector. A name before the braces becomes a matcher in each list.
pub(super) fn alternatives(selector: &VectorSelector) -> Vec<Vec<Matcher>> {
    let mut lists = match selector.matchers.or_matchers.as_slice() {
        [] => vec![selector.matchers.matchers.clone()],
        alternatives => alternatives.to_vec(),
    };
    if let Some(name) = &selector.name {
        for matchers in &mut lists {
            matchers.push(Matcher::new(MatchOp::Equal, NAME_LABEL, name));
        }
    }
    lists
}

/// True if a metric can have this label. A label that is not built into any metric is an attribute, which all metrics
/// may have.
fn has_label(metric: &SpanMetricDef, label: &str) -> bool {
    let is_builtin = |metric: &SpanMetricDef| builtin_labels(metric.family).contains(&label);
    match label {
        BUCKET_LABEL => metric.buckets().is_some(),
        _ if SPAN_METRICS.iter().any(is_builtin) => is_builtin(metric),
        _ => true,
    }
}
