//! The deployment environment and the namespace of spans. Rollups have all attributes that these are read from.

use super::reader::{AnalysisReader, count, group_by, group_number, strings_filter};
use common_model::span::Span;
use common_model::time::TimeRange;
use common_model::value::find_path;
use common_plan::contract::QueryError;
use common_plan::query::graph::{ENVIRONMENT_KEYS, split_environment_conditions};
use common_plan::query::{Column, SpanFilter};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Resource attributes, of which the first one with a value counts.
const NAMESPACE_KEYS: [&str; 2] = ["service.namespace", "k8s.namespace.name"];

pub(super) fn environment_of(span: &Span) -> Arc<str> {
    first_value(span, ENVIRONMENT_KEYS)
}

pub(super) fn namespace_of(span: &Span) -> Arc<str> {
    first_value(span, NAMESPACE_KEYS)
}

fn first_value(span: &Span, keys: [&str; 2]) -> Arc<str> {
    let values = keys
        .into_iter()
        .filter_map(|key| find_path(&span.resource.attributes, key));
    let mut texts = values.map(|value| value.to_text());
    texts.find(|text| !text.is_empty()).unwrap_or_default().into()
}

/// Matches the spans of an environment. The empty name matches those without one.
pub(super) fn environment_filter(name: &str) -> SpanFilter {
    let [current, deprecated] = ENVIRONMENT_KEYS;
    let has = |key: &str, value: &str| strings_filter(Column::resource(key), [Arc::from(value)]);
    let by_deprecated_key = has(current, "").and(has(deprecated, name));
    match name {
        "" => by_deprecated_key,
        _ => SpanFilter::any(vec![has(current, name), by_deprecated_key]),
    }
}

/// Returns the conditions of a filter that select environments.
pub(super) fn environment_conditions(filter: &SpanFilter) -> SpanFilter {
    split_environment_conditions(filter).0
}

/// Returns the number of spans in each environment.
pub(super) fn count_by_environment(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
) -> Result<BTreeMap<Arc<str>, f64>, QueryError> {
    let by = ENVIRONMENT_KEYS.map(|key| group_by(Column::resource(key)));
    let groups = reader.aggregate(range, SpanFilter::All, by.into(), vec![count(None)])?;
    let mut counts = BTreeMap::new();
    for group in 0..groups.len() {
        let name = groups
            .key(group)
            .map(|value| value.text())
            .find(|name| !name.is_empty());
        *counts.entry(name.unwrap_or_default().into()).or_default() += group_number(&groups, 0, group);
    }
    Ok(counts)
}
