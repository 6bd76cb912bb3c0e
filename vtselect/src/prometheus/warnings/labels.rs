//! Warnings about label names. Any attribute can be a label, so they depend on the stored spans.

use super::matchers::check_enumerated;
use crate::prometheus::label::{
    AttributeLabels, aliased_label, builtin_labels, fallback_source, label_source, sanitize_name,
};
use crate::prometheus::metric::{BUCKET_LABEL, NAME_LABEL, SpanMetricFamily};
use crate::prometheus::selection::{KeptLabels, MetricSelection};
use common_base::similar_names::{closest_match, most_similar};
use common_plan::contract::{CaveatReason, QueryCaveats};
use promql_parser::label::Matcher;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use vtselect_runner::query::checks::attribute_synonyms;

/// Maximum number of attributes among which a similar label is sought.
const MAX_CANDIDATES: usize = 1_000;

/// Collects the warnings about the labels of a request's selections.
#[derive(Default)]
pub(in crate::prometheus) struct LabelWarnings {
    /// The warning for each list of matchers, or `None` if its labels exist. A selector may cover several metrics and
    /// time ranges, and one that has the labels is enough.
    missing: BTreeMap<Vec<String>, Option<String>>,
    /// Like `missing`, for each label that the series are to keep.
    missing_groups: BTreeMap<String, Option<String>>,
    /// The warnings about labels whose meaning depends on whether an attribute has their name.
    fallbacks: BTreeSet<String>,
}

impl LabelWarnings {
    pub(in crate::prometheus) fn check(&mut self, selection: &MetricSelection, attributes: &AttributeLabels) {
        let family = selection.metric.family;
        for matchers in &selection.matchers {
            let is_missing = |matcher: &&Matcher| {
                ![NAME_LABEL, BUCKET_LABEL].contains(&matcher.name.as_str())
                    && !matcher.is_match("")
                    && label_source(family, &matcher.name, attributes).is_none()
            };
            let key = matchers.iter().map(ToString::to_string).collect();
            if let Some(matcher) = matchers.iter().find(is_missing) {
                let warning = || Some(missing_label(selection, matcher, attributes));
                self.missing.entry(key).or_insert_with(warning);
            } else {
                self.missing.insert(key, None);
            }
            for matcher in matchers {
                let label = sanitize_name(&matcher.name);
                if let Some(source) = fallback_source(family, &label).filter(|_| !attributes.contains(&label)) {
                    self.fallbacks
                        .extend(check_enumerated(&matcher.name, &source, slice::from_ref(matcher)));
                }
            }
        }
        self.check_grouping(selection, attributes);
        for label in selection.required_labels(attributes) {
            if let Some(builtin) = aliased_label(family, &label)
                && attributes.contains(&label)
            {
                self.fallbacks.insert(format!(
                    "the label {label} is read from the attribute with that name: write __{label} if you mean the \
                     attribute, and otherwise {builtin}"
                ));
            }
        }
    }

    fn check_grouping(&mut self, selection: &MetricSelection, attributes: &AttributeLabels) {
        let (KeptLabels::Only(labels) | KeptLabels::BuiltinAnd(labels)) = &selection.label_set else {
            return;
        };
        let family = selection.metric.family;
        for label in labels {
            // Without any spans, the query is not the cause.
            let is_known = [NAME_LABEL, BUCKET_LABEL].contains(&label.as_str())
                || label_source(family, label, attributes).is_some()
                || attributes.is_empty();
            if is_known {
                self.missing_groups.insert(label.clone(), None);
                continue;
            }
            self.missing_groups.entry(label.clone()).or_insert_with(|| {
                let advice = conventional_label(family, label, attributes).map(|other| format!(": use {other}"));
                Some(format!(
                    "the grouping by {label} has no effect, because {} has no such label in this time range{}",
                    selection.name(),
                    advice.unwrap_or_default()
                ))
            });
        }
    }

    /// Only a query groups. Other requests keep labels to list their values.
    pub(in crate::prometheus) fn report_grouping(&self, caveats: &QueryCaveats) {
        for warning in self.missing_groups.values().flatten() {
            caveats.add(CaveatReason::NoEffect, warning);
        }
    }

    pub(in crate::prometheus) fn report(&self, caveats: &QueryCaveats) {
        for warning in self.missing.values().flatten() {
            caveats.add(CaveatReason::NoEffect, warning);
        }
        for warning in &self.fallbacks {
            caveats.add(CaveatReason::Interpretation, warning);
        }
    }
}

fn missing_label(selection: &MetricSelection, matcher: &Matcher, attributes: &AttributeLabels) -> String {
    let family = selection.metric.family;
    let similar = match (family, sanitize_name(&matcher.name).as_str()) {
        (SpanMetricFamily::Calls, "service" | "service_name" | "job") => "server".to_owned(),
        (SpanMetricFamily::Resources, "service" | "service_name" | "service_namespace") => "job".to_owned(),
        (SpanMetricFamily::Spans, "operation") => "span_name".to_owned(),
        (_, label) => conventional_label(family, label, attributes)
            .or_else(|| nearest_label(family, matcher, attributes))
            .unwrap_or_default(),
    };
    format!(
        "{matcher} matches nothing, because {} has no such label in this time range: remove the matcher, or use the \
         nearest label, {similar}",
        selection.name()
    )
}

/// Returns the label for another conventional name of an attribute, if spans have it.
fn conventional_label(family: SpanMetricFamily, label: &str, attributes: &AttributeLabels) -> Option<String> {
    let label = sanitize_name(label);
    let synonyms = attribute_synonyms().filter(|(name, _)| sanitize_name(name) == label);
    let mut labels = synonyms.map(|(_, synonym)| sanitize_name(synonym));
    labels.find(|other| label_source(family, other, attributes).is_some())
}

/// Returns the label that is most similar to the matcher's, and prefers one on which the matcher can succeed.
fn nearest_label(family: SpanMetricFamily, matcher: &Matcher, attributes: &AttributeLabels) -> Option<String> {
    let name = sanitize_name(&matcher.name);
    let builtin = builtin_labels(family).iter().map(|label| (*label).to_owned());
    let labels: Vec<String> = builtin.chain(attributes.labels(family).take(MAX_CANDIDATES)).collect();
    let can_match = |label: &&String| {
        let values = label_source(family, label, attributes).and_then(|source| source.possible_values());
        values.is_none_or(|values| values.iter().any(|value| matcher.is_match(value)))
    };
    closest_match(&name, labels.iter().filter(can_match))
        .or_else(|| most_similar(&name, &labels))
        .cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::AttrLevel;
    use promql_parser::label::MatchOp;

    #[test]
    fn a_label_that_can_match_is_preferred() {
        let keys = ["http.response.status_code", "http.route"].map(|key| (AttrLevel::Span, key.into()));
        let attributes = AttributeLabels::new(&BTreeSet::from(keys));
        for (name, value, expected) in [
            ("http_status_code", "500", "http_response_status_code"),
            ("http_status_code", "STATUS_CODE_ERROR", "status_code"),
            ("spankind", "server", "span_kind"),
        ] {
            let matcher = Matcher::new(MatchOp::Equal, name, value);
            let label = nearest_label(SpanMetricFamily::CollectorSpans, &matcher, &attributes);
            assert_eq!(label.as_deref(), Some(expected), "{matcher}");
        }
    }
}
