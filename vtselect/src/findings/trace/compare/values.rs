//! Attributes whose values differ between the two sides of a step, such as the version of a service.

use super::super::read::{TraceReader, with_id};
use super::steps::Step;
use common::contract::QueryError;
use common::ids::{SpanId, TraceId};
use common::query::SpanField;
use common::schedule::give_way;
use common::span::{Span, SpanKind};
use common::time::TimeRange;
use common::value::{AttrValue, Attribute};
use hashbrown::{HashMap, HashSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The steps whose spans are read: those that differ most.
const MOST_STEPS: usize = 30;
/// A step makes much of the difference with this part of the largest one.
const PART: u64 = 10;
/// Longer values are cut.
const LONGEST_VALUE: usize = 300;
/// What people ask first.
const VERSION: &str = "service.version";

/// An attribute of the longest call of a step, or of its resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DifferingValue {
    pub step: usize,
    pub key: Arc<str>,
    pub is_of_resource: bool,
    /// Nothing where the span lacks the attribute
    pub one: Option<String>,
    /// Of several traces the most frequent
    pub other: Option<String>,
    /// How many of the other traces have that, and how many have the step
    pub agreeing: usize,
    pub traces: usize,
    /// How many more services differ in just this way, as all of one region do
    pub more_services: usize,
    /// Whether its service has a step that makes much of the difference. Other values may well differ by chance
    pub is_near_difference: bool,
}

impl TraceReader<'_> {
    /// The values that differ, and the number of steps that were looked at.
    pub(super) async fn differing_values(
        self,
        steps: &[Step],
        by_difference: &[usize],
    ) -> Result<(Vec<DifferingValue>, usize), QueryError> {
        let of_both = by_difference.iter().filter(|place| steps[**place].other.calls > 0);
        let of_both = of_both.filter_map(|place| Some((*place, steps[*place].one.example?, steps[*place].clone())));
        let chosen: Vec<_> = of_both.take(MOST_STEPS).collect();
        if chosen.is_empty() {
            return Ok((Vec::new(), 0));
        }
        let examples = chosen
            .iter()
            .flat_map(|(_, own, step)| step.other_examples.iter().chain([own]));
        let (traces, ids): (Vec<_>, Vec<_>) = examples.copied().unzip();
        let filter = with_id(SpanField::TraceId, traces).and(with_id(SpanField::SpanId, ids));
        let spans = self.spans(TimeRange::ALL, filter, None).await?;
        let largest = by_difference.first().map_or(0, |place| steps[*place].difference());
        let large = steps.iter().filter(|step| step.difference() >= largest / PART);
        let near: HashSet<Arc<str>> = large.map(|step| step.service.clone()).collect();
        let compare = move |_: &_| {
            let spans: HashMap<_, &Span> = spans.iter().map(|span| (key_of(span), span)).collect();
            let mut found = Vec::new();
            for (place, own, step) in &chosen {
                give_way()?;
                let span = |id: &(TraceId, SpanId)| spans.get(&(*id, step.kind)).copied();
                let others: Vec<&Span> = step.other_examples.iter().filter_map(span).collect();
                found.extend(
                    span(own)
                        .into_iter()
                        .flat_map(|own| differing(*place, own, &others))
                        .map(|value| (step, value)),
                );
            }
            Ok((without_repeats(found, &near), chosen.len()))
        };
        self.session.work(compare).await
    }
}

/// Both ends of a call may have the same id.
fn key_of(span: &Span) -> ((TraceId, SpanId), SpanKind) {
    ((span.trace_id, span.span_id), span.kind)
}

/// Where a span has another value than most others. What differs from call to call anyway has no such value.
fn differing(step: usize, own: &Span, others: &[&Span]) -> Vec<DifferingValue> {
    // Of each attribute the value in each span, the own one first.
    let mut table: BTreeMap<(bool, &Arc<str>), Vec<Option<&AttrValue>>> = BTreeMap::new();
    for (number, span) in [own].into_iter().chain(others.iter().copied()).enumerate() {
        for (is_of_resource, attributes) in [(true, &span.resource.attributes), (false, &span.attributes)] {
            for Attribute { key, value } in attributes {
                let values = table.entry((is_of_resource, key));
                values.or_insert_with(|| vec![None; others.len() + 1])[number] = Some(value);
            }
        }
    }
    let mut found = Vec::new();
    for ((is_of_resource, key), values) in table {
        let Some((own, rest)) = values.split_first() else {
            continue;
        };
        let times = |value: &Option<&AttrValue>| rest.iter().filter(|other| *other == value).count();
        let usual = rest.iter().find(|value| times(value) * 2 > rest.len());
        if let Some(usual) = usual.filter(|usual| *usual != own) {
            found.push(DifferingValue {
                step,
                key: key.clone(),
                is_of_resource,
                one: own.map(shortened),
                other: usual.map(shortened),
                agreeing: times(usual),
                traces: rest.len(),
                more_services: 0,
                is_near_difference: false,
            });
        }
    }
    found.sort_by_key(|value| (&*value.key != VERSION, Reverse(value.agreeing)));
    // A double that is no number equals nothing, and types may differ where texts do not.
    found.retain(|value| value.one != value.other || value.one.as_ref().is_some_and(|text| text.ends_with('…')));
    found
}

fn shortened(value: &AttrValue) -> String {
    let mut text = value.to_text();
    if text.len() > LONGEST_VALUE {
        text.truncate(text.floor_char_boundary(LONGEST_VALUE));
        text.push('…');
    }
    text
}

/// Each difference once, at the first step that has it.
fn without_repeats(values: Vec<(&Step, DifferingValue)>, near: &HashSet<Arc<str>>) -> Vec<DifferingValue> {
    let mut kept: Vec<DifferingValue> = Vec::new();
    let mut first: HashMap<_, (usize, HashSet<&str>)> = HashMap::new();
    for (step, value) in values {
        let what = (value.key.clone(), value.one.clone(), value.other.clone());
        let (place, services) = first.entry(what).or_insert_with(|| (kept.len(), HashSet::new()));
        services.insert(&step.service);
        match kept.get_mut(*place) {
            Some(known) => known.more_services = services.len() - 1,
            None => kept.push(value),
        }
        kept[*place].is_near_difference |= near.contains(&step.service);
    }
    kept
}
