//! Which metrics a selector of PromQL means, each with the conditions on its labels.

use super::error::ApiError;
use super::label::own_labels;
use super::metric::{BUCKET, Family, METRICS, Metric, NAME, OLD_METRICS, offered};
use super::usage::USAGE_METRICS;
use promql_parser::label::Matcher;
use promql_parser::parser::VectorSelector;

/// A metric, and lists of conditions of which one has to hold as a whole.
pub(super) type Named = (&'static Metric, Vec<Vec<Matcher>>);

/// Others serve this metric, but no size of a span is stored.
const SIZE: &str = "traces_spanmetrics_size_total";

/// The metrics that a selector names; none where nobody knows the name, as Prometheus has it.
///
/// # Errors
/// Where it names none, or only what is not served.
pub(super) fn named(selector: &VectorSelector) -> Result<Vec<Named>, ApiError> {
    if !has_name(selector) {
        return Err(ApiError::bad_request("a selector must include a metric name"));
    }
    let old = OLD_METRICS.iter().chain(USAGE_METRICS);
    let old = old.filter(|metric| has_in_full(selector, metric.name));
    let found: Vec<Named> = offered()
        .chain(old)
        .filter_map(|metric| Some((metric, conditions(selector, metric.name)?)))
        .collect();
    if found.is_empty() && conditions(selector, SIZE).is_some() {
        return Err(ApiError::not_served("the size of spans"));
    }
    Ok(found)
}

/// The same for `match[]`. Editors of queries may leave the name open: that means all metrics of all spans that have the
/// labels.
///
/// # Errors
/// As for [`named`].
pub(super) fn matching(selector: &VectorSelector) -> Result<Vec<Named>, ApiError> {
    if has_name(selector) {
        return named(selector);
    }
    let with_labels = |metric: &'static Metric| {
        let mut conditions = conditions(selector, metric.name)?;
        conditions.retain(|matchers| {
            let mut needed = matchers.iter().filter(|matcher| !matcher.is_match(""));
            needed.all(|matcher| matcher.name == NAME || has_label(metric, &matcher.name))
        });
        (!conditions.is_empty()).then_some((metric, conditions))
    };
    Ok(METRICS.iter().filter_map(with_labels).collect())
}

fn has_name(selector: &VectorSelector) -> bool {
    let names = |matchers: &Vec<Matcher>| matchers.iter().any(|matcher| matcher.name == NAME);
    selector.name.is_some() || alternatives(selector).iter().all(names)
}

/// Whether it says this name and not only a pattern, which would find the same numbers under several names.
fn has_in_full(selector: &VectorSelector, name: &str) -> bool {
    let mut matchers = alternatives(selector).into_iter().flatten();
    selector.name.as_deref() == Some(name) || matchers.any(|matcher| matcher.name == NAME && matcher.value == name)
}

/// What has to hold for a metric of this name; `None` where the selector means others.
fn conditions(selector: &VectorSelector, name: &str) -> Option<Vec<Vec<Matcher>>> {
    if selector.name.as_deref().is_some_and(|own| own != name) {
        return None;
    }
    let mut conditions = alternatives(selector);
    conditions.retain(|matchers| {
        let mut names = matchers.iter().filter(|matcher| matcher.name == NAME);
        names.all(|matcher| matcher.is_match(name))
    });
    (!conditions.is_empty()).then_some(conditions)
}

fn alternatives(selector: &VectorSelector) -> Vec<Vec<Matcher>> {
    match selector.matchers.or_matchers.as_slice() {
        [] => vec![selector.matchers.matchers.clone()],
        alternatives => alternatives.to_vec(),
    }
}

/// Whether a metric has a label by itself. One that no metric has so is an attribute, which all may have.
fn has_label(metric: &Metric, label: &str) -> bool {
    let is_own = |metric: &Metric| own_labels(metric.of).contains(&label);
    match label {
        BUCKET => metric.buckets().is_some(),
        _ if METRICS.iter().any(is_own) => is_own(metric),
        _ => metric.of != Family::Calls || ["client_", "server_"].iter().any(|side| label.starts_with(side)),
    }
}
