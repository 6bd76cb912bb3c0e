//! Attributes whose values differ between the two sides of a step, such as the version of a service.

use super::steps::ComparisonStep;
use crate::reader::id_filter;
use crate::trace::read::TraceReader;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::QueryError;
use common_plan::query::SpanField;
use common_plan::schedule::maybe_yield;
use hashbrown::{HashMap, HashSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of steps whose spans are read. Those that differ most are chosen.
const MAX_COMPARED_STEPS: usize = 30;
/// A step contributes significantly if its difference is at least `1 / SIGNIFICANCE_DIVISOR` of the largest one.
const SIGNIFICANCE_DIVISOR: u64 = 10;
/// Longer values are truncated.
const MAX_VALUE_BYTES: usize = 300;
/// This attribute is listed first, because users check it first.
const VERSION_KEY: &str = "service.version";

/// A span or resource attribute of a step's longest call that differs between the two sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DifferingValue {
    pub step: usize,
    pub key: Arc<str>,
    pub is_resource_attribute: bool,
    /// `None` if the span lacks the attribute
    pub subject: Option<String>,
    /// For several traces, the most frequent value
    pub other: Option<String>,
    /// Number of other traces that have this value, and number that have the step
    pub agreeing: usize,
    pub traces: usize,
    /// Number of further services with exactly the same difference, as is typical for a region attribute
    pub more_services: usize,
    /// True if the service has a step that contributes significantly to the difference. Other values may well differ by
    /// chance
    pub is_near_difference: bool,
}

impl TraceReader<'_> {
    /// Returns the values that differ, and the number of steps that were examined.
    pub(super) async fn differing_values(
        self,
        steps: &[ComparisonStep],
        by_difference: &[usize],
    ) -> Result<(Vec<DifferingValue>, usize), QueryError> {
        let on_both_sides = by_difference.iter().filter(|index| steps[**index].other.calls > 0);
        let on_both_sides =
            on_both_sides.filter_map(|index| Some((*index, steps[*index].subject.example?, steps[*index].clone())));
        let chosen: Vec<_> = on_both_sides.take(MAX_COMPARED_STEPS).collect();
        if chosen.is_empty() {
            return Ok((Vec::new(), 0));
        }
        let examples = chosen
            .iter()
            .flat_map(|(_, subject, step)| step.other_examples.iter().chain([subject]));
        let (traces, ids): (Vec<_>, Vec<_>) = examples.copied().unzip();
        let filter = id_filter(SpanField::TraceId, traces).and(id_filter(SpanField::SpanId, ids));
        let spans = self.spans(TimeRange::ALL, filter, None).await?;
        let largest = by_difference.first().map_or(0, |index| steps[*index].difference());
        let large = steps
            .iter()
            .filter(|step| step.difference() >= largest / SIGNIFICANCE_DIVISOR);
        let significant_services: HashSet<Arc<str>> = large.map(|step| step.service.clone()).collect();
        let compare = move |_: &_| {
            let spans: HashMap<_, &Span> = spans.iter().map(|span| (span_key(span), span)).collect();
            let mut found = Vec::new();
            for (index, subject, step) in &chosen {
                maybe_yield()?;
                let span = |id: &(TraceId, SpanId)| spans.get(&(*id, step.kind)).copied();
                let others: Vec<&Span> = step.other_examples.iter().filter_map(span).collect();
                found.extend(
                    span(subject)
                        .into_iter()
                        .flat_map(|subject| differing_attributes(*index, subject, &others))
                        .map(|value| (step, value)),
                );
            }
            Ok((deduplicate(found, &significant_services), chosen.len()))
        };
        self.session.run_on_pool(compare).await
    }
}

/// The key includes the kind, because the client and server spans of a call may share an id.
fn span_key(span: &Span) -> ((TraceId, SpanId), SpanKind) {
    ((span.trace_id, span.span_id), span.kind)
}

/// Returns the attributes for which `subject` differs from the majority of `others`. Attributes that vary from call to
/// call have no majority value and are skipped.
fn differing_attributes(step: usize, subject: &Span, others: &[&Span]) -> Vec<DifferingValue> {
    // For each attribute, its value in each span, starting with `subject`.
    let mut table: BTreeMap<(bool, &Arc<str>), Vec<Option<&AttrValue>>> = BTreeMap::new();
    for (number, span) in [subject].into_iter().chain(others.iter().copied()).enumerate() {
        for (is_resource_attribute, attributes) in [(true, &span.resource.attributes), (false, &span.attributes)] {
            for Attribute { key, value } in attributes {
                let values = table.entry((is_resource_attribute, key));
                values.or_insert_with(|| vec![None; others.len() + 1])[number] = Some(value);
            }
        }
    }
    let mut found = Vec::new();
    for ((is_resource_attribute, key), values) in table {
        let Some((subject, rest)) = values.split_first() else {
            continue;
        };
        let occurrences = |value: &Option<&AttrValue>| rest.iter().filter(|other| *other == value).count();
        let majority = rest.iter().find(|value| occurrences(value) * 2 > rest.len());
        if let Some(majority) = majority.filter(|majority| *majority != subject) {
            found.push(DifferingValue {
                step,
                key: key.clone(),
                is_resource_attribute,
                subject: subject.map(truncated_text),
                other: majority.map(truncated_text),
                agreeing: occurrences(majority),
                traces: rest.len(),
                more_services: 0,
                is_near_difference: false,
            });
        }
    }
    found.sort_by_key(|value| (&*value.key != VERSION_KEY, Reverse(value.agreeing)));
    // NaN is unequal to everything, and values of different types may have the same text.
    found
        .retain(|value| value.subject != value.other || value.subject.as_ref().is_some_and(|text| text.ends_with('…')));
    found
}

fn truncated_text(value: &AttrValue) -> String {
    let mut text = value.to_text();
    if text.len() > MAX_VALUE_BYTES {
        text.truncate(text.floor_char_boundary(MAX_VALUE_BYTES));
        text.push('…');
    }
    text
}

/// Keeps each difference once, at the first step that has it.
fn deduplicate(
    values: Vec<(&ComparisonStep, DifferingValue)>,
    significant_services: &HashSet<Arc<str>>,
) -> Vec<DifferingValue> {
    let mut kept: Vec<DifferingValue> = Vec::new();
    let mut first: HashMap<_, (usize, HashSet<&str>)> = HashMap::new();
    for (step, value) in values {
        let difference = (value.key.clone(), value.subject.clone(), value.other.clone());
        let (index, services) = first.entry(difference).or_insert_with(|| (kept.len(), HashSet::new()));
        services.insert(&step.service);
        match kept.get_mut(*index) {
            Some(known) => known.more_services = services.len() - 1,
            None => kept.push(value),
        }
        kept[*index].is_near_difference |= significant_services.contains(&step.service);
    }
    kept
}
