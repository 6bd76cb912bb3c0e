//! Compares the events of selected spans with those of the rest. A differences query counts only the first event of a
//! span, by its exact name. But the telling event may be any of them, and names are often log messages with numbers.

use super::reader::{AnalysisReader, count, group_number};
use super::statistics::frequencies;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::number_patterns::collapse_numbers;
use common_plan::query::text_filter::{PatternAnchor, TextFilter};
use common_plan::query::{Column, EventField, Predicate, RowOrder, SpanFilter};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use vtselect_runner::query::differences::{SpanSetCounts, SpanSetDifferences, ValueDifference};

pub(super) const EVENT_NAME: Column = Column::Event {
    field: EventField::Name,
    index: None,
};
/// Exceptions show that spans failed, not what distinguishes them.
const EXCEPTION_EVENT: &str = "exception";
const EXCEPTION_ATTRIBUTE_PREFIX: &str = "exception.";
/// Number of selected spans in which event names are looked for.
const SAMPLED_SPANS: usize = 200;
/// Maximum number of names that are counted, because each adds a condition that is evaluated for spans.
const MAX_COUNTED_NAMES: usize = 32;

/// True for the fields of events that can explain a difference.
pub fn is_compared_event_field(column: &Column) -> bool {
    match column {
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => !key.starts_with(EXCEPTION_ATTRIBUTE_PREFIX),
        column => *column == EVENT_NAME,
    }
}

/// Returns the names of a span's events, each also with `<N>` in place of its numbers.
pub(super) fn event_names(span: &Span) -> BTreeSet<String> {
    let names = span.events.iter().map(|event| &*event.name);
    names
        .filter(|name| !name.is_empty() && *name != EXCEPTION_EVENT)
        .flat_map(|name| [name.to_owned(), collapse_numbers(name).into_owned()])
        .collect()
}

/// Replaces the event names in `found`, a comparison of the reader's spans, with counts of the spans that have such an
/// event at any position.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn compare_event_names(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    selection: &SpanFilter,
    found: &mut SpanSetDifferences,
) -> Result<(), QueryError> {
    let totals = found.spans;
    let Some(field) = found.fields.iter_mut().find(|field| field.column == EVENT_NAME) else {
        return Ok(());
    };
    let names = frequent_names(reader, range, selection)?;
    field.count = Some(names.len());
    field.values.clear();
    if names.is_empty() {
        return Ok(());
    }
    let count_names = |side: SpanFilter| {
        let functions = names.iter().map(|name| count(Some(has_event(name)))).collect();
        reader.aggregate(range, side, Vec::new(), functions)
    };
    let in_selection = count_names(selection.clone())?;
    let in_rest = count_names(!selection.clone())?;
    let share = |spans: u64, total: u64| spans as f64 / total.max(1) as f64;
    for (index, name) in names.iter().enumerate() {
        // Spans may have arrived since the totals were counted.
        let spans = SpanSetCounts {
            selection: (group_number(&in_selection, index, 0) as u64).min(totals.selection),
            rest: (group_number(&in_rest, index, 0) as u64).min(totals.rest),
        };
        field.values.push(ValueDifference {
            value: name.as_str().into(),
            spans,
            difference: share(spans.selection, totals.selection) - share(spans.rest, totals.rest),
        });
    }
    // A number is noise in `waiting behind 3`, but the point of `status 503`. Keep the form that differs more.
    field.values.sort_by(|a, b| b.difference.total_cmp(&a.difference));
    let mut patterns = BTreeSet::new();
    field
        .values
        .retain(|entry| patterns.insert(collapse_numbers(&entry.value.to_text()).into_owned()));
    Ok(())
}

fn has_event(name: &str) -> SpanFilter {
    let pattern = TextFilter::Pattern(PatternAnchor::Both, name.to_owned());
    SpanFilter::Test(EVENT_NAME, Predicate::Field(pattern))
}

/// Returns the most frequent event names of the newest selected spans.
fn frequent_names(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    selection: &SpanFilter,
) -> Result<Vec<String>, QueryError> {
    let filter = selection.clone().and(SpanFilter::Test(EVENT_NAME, Predicate::Exists));
    let mut spans = reader.spans(range, filter, RowOrder::Newest, SAMPLED_SPANS)?;
    // Each node returns its own newest spans.
    spans.sort_by_key(|span| Reverse(span.start));
    let names = frequencies(spans.iter().take(SAMPLED_SPANS).flat_map(event_names));
    Ok(names.take(MAX_COUNTED_NAMES).map(|(name, _)| name).collect())
}
