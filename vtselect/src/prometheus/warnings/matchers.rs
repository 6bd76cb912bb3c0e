//! Warnings about label matchers that no series can satisfy, whatever spans are stored.

use crate::prometheus::buckets::select_buckets;
use crate::prometheus::label::{LabelSource, predefined_source, sanitize_name};
use crate::prometheus::metric::{BUCKET_LABEL, NAME_LABEL, SpanMetricDef, SpanMetricFamily, split_histogram_suffix};
use crate::prometheus::spelled_values::{SpelledValues, is_positive};
use common_base::similar_names::most_similar;
use promql_parser::label::{MatchOp, Matcher};
use std::collections::BTreeMap;

/// Returns a warning if the matchers work for none of the metrics.
pub(super) fn check(metrics: &[&SpanMetricDef], matchers: &[Matcher]) -> Option<String> {
    let mut by_label: BTreeMap<&str, Vec<Matcher>> = BTreeMap::new();
    for matcher in matchers.iter().filter(|matcher| matcher.name != NAME_LABEL) {
        by_label.entry(&matcher.name).or_default().push(matcher.clone());
    }
    let check_metric = |metric: &&SpanMetricDef| {
        let mut labels = by_label.iter();
        labels.find_map(|(label, matchers)| check_label(metric, label, matchers))
    };
    match metrics.iter().map(check_metric).collect::<Option<Vec<String>>>() {
        Some(warnings) => warnings.into_iter().next(),
        None => by_label.values().find_map(|matchers| check_contradiction(matchers)),
    }
}

/// Warns if the matchers choose buckets for a quantile, which is not computed from buckets.
pub(super) fn check_quantile(metrics: &[&SpanMetricDef], matchers: &[Matcher]) -> Option<String> {
    let histogram = metrics.iter().find_map(|metric| metric.buckets())?;
    let is_changed = select_buckets(histogram, &[matchers.to_vec()]) != select_buckets(histogram, &[Vec::new()]);
    is_changed.then(|| {
        "histogram_quantile() of a rate reads the durations of all spans, so matchers on le do not limit it".to_owned()
    })
}

/// Checks the matchers on one label.
fn check_label(metric: &SpanMetricDef, label: &str, matchers: &[Matcher]) -> Option<String> {
    if label == BUCKET_LABEL {
        return check_buckets(metric, matchers);
    }
    // The Collector has this label. A negative matcher on it would count all calls.
    let is_outcome = metric.family == SpanMetricFamily::Calls && label == "failed";
    if is_outcome && !["", "true", "false"].iter().all(|value| accepts(matchers, value)) {
        return Some("the service graph has no label failed: use traces_service_graph_request_failed_total".to_owned());
    }
    check_enumerated(
        label,
        &predefined_source(metric.family, &sanitize_name(label))?,
        matchers,
    )
}

fn check_buckets(metric: &SpanMetricDef, matchers: &[Matcher]) -> Option<String> {
    let advice = match (metric.buckets(), split_histogram_suffix(metric.name)) {
        (Some(histogram), _) if !select_buckets(histogram, &[matchers.to_vec()]).is_empty() => return None,
        (Some(_), _) => r#"name a bound that is not negative, as in le="0.5" or le="+Inf""#.to_owned(),
        (None, _) if accepts(matchers, "") => return None,
        (None, (_, "")) => "only metrics such as traces_spanmetrics_latency_bucket have this label".to_owned(),
        (None, (base, _)) => format!("use {base}_bucket, which has this label"),
    };
    Some(never_matches(matchers, &advice))
}

/// Checks the matchers on a label if it has a fixed set of values.
pub(super) fn check_enumerated(label: &str, source: &LabelSource, matchers: &[Matcher]) -> Option<String> {
    let values = source.possible_values()?;
    let advice = |matcher: &Matcher| {
        let similar = most_similar(&matcher.value, values.iter()).map_or("", String::as_str);
        format!("the nearest value is {label}={similar:?}, out of {values:?}")
    };
    if !values.iter().any(|value| accepts(matchers, value)) {
        return Some(never_matches(matchers, &advice(matchers.first()?)));
    }
    // With `status_code!="ERROR"`, failed requests would count as successful.
    let mut negative = matchers
        .iter()
        .filter(|matcher| !is_positive(matcher) && matcher.is_match(""));
    let ineffective = negative.find(|matcher| values.iter().all(|value| matcher.is_match(value)))?;
    Some(format!("{ineffective} excludes nothing: {}", advice(ineffective)))
}

/// Checks the matchers on a label that can have any value.
fn check_contradiction(matchers: &[Matcher]) -> Option<String> {
    let excludes_all = |matcher: &Matcher| matches!(matcher.op, MatchOp::NotRe(_)) && matcher.value == ".*";
    if matchers.iter().any(excludes_all) {
        return Some(never_matches(matchers, r#"use ="" to select series without the label"#));
    }
    let mut spelled = matchers
        .iter()
        .filter(|matcher| is_positive(matcher))
        .map(SpelledValues::from_matcher);
    let complete = spelled.find(|spelled| !spelled.has_wildcard && !spelled.is_truncated)?;
    if complete.values.iter().any(|value| accepts(matchers, value)) {
        return None;
    }
    let advice = match matchers {
        [_] => "$ and ^ are anchors, so escape them, or replace the dashboard variable with its value",
        _ => r#"a value must satisfy all matchers on its label, so write alternatives as =~"a|b""#,
    };
    Some(never_matches(matchers, advice))
}

fn accepts(matchers: &[Matcher], value: &str) -> bool {
    matchers.iter().all(|matcher| matcher.is_match(value))
}

fn never_matches(matchers: &[Matcher], advice: &str) -> String {
    let written: Vec<String> = matchers.iter().map(ToString::to_string).collect();
    format!("{} can never match: {advice}", written.join(", "))
}
