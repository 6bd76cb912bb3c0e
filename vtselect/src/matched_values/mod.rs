//! Counts the distinct values that made spans match a filter, so that a search for `ann@example.com` reveals that it
//! also finds `joann@example.com`. Pure.
//!
//! The memory is bounded, however many spans and values there are. The result says what it omits.

mod conditions;
mod excerpt;
#[cfg(test)]
mod tests;

pub(crate) use conditions::ValueConditions;

use common_model::span::Span;
use common_plan::query::Column;
use common_server::api::matched_values::{MatchedValue, MatchedValues};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use vtselect_logsql::fields::column_name;

/// Once the values have this size, matches of further values are only counted.
const MAX_TALLY_BYTES: usize = 2 << 20;
/// The size of an entry without its strings.
const ENTRY_BYTES: usize = 200;

/// The matching values of the spans that were added so far.
pub(crate) struct ValueTally {
    conditions: ValueConditions,
    counts: BTreeMap<ValueKey, ValueCount>,
    bytes: usize,
    /// Matches of values that did not fit into `counts`.
    dropped_matches: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ValueKey {
    field: String,
    value: String,
    is_whole: bool,
}

struct ValueCount {
    spans: u64,
    excerpt: Option<String>,
}

impl ValueTally {
    pub(crate) fn new(conditions: ValueConditions) -> Self {
        Self {
            conditions,
            counts: BTreeMap::new(),
            bytes: 0,
            dropped_matches: 0,
        }
    }

    /// Counts each matching value of the span once. Returns false if it has none.
    pub(crate) fn add(&mut self, span: &Span) -> bool {
        let mut seen = BTreeSet::new();
        self.conditions.for_each_match(span, &mut |column, text, accepts| {
            let part = excerpt::matching_part(text, accepts);
            let key = ValueKey {
                field: field_name(column),
                value: text[part.clone()].to_owned(),
                is_whole: part.len() == text.len(),
            };
            if !seen.insert(key.clone()) {
                return;
            }
            if let Some(count) = self.counts.get_mut(&key) {
                count.spans += 1;
            } else if self.bytes < MAX_TALLY_BYTES {
                let excerpt = (!key.is_whole).then(|| excerpt::excerpt(text, &part));
                self.bytes += ENTRY_BYTES + key.field.len() + key.value.len() + excerpt.as_ref().map_or(0, String::len);
                self.counts.insert(key, ValueCount { spans: 1, excerpt });
            } else {
                self.dropped_matches += 1;
            }
        });
        !seen.is_empty()
    }

    /// True if a value of the column has been counted.
    pub(crate) fn has_column(&self, column: &Column) -> bool {
        let field = field_name(column);
        self.counts.keys().any(|key| key.field == field)
    }

    /// Returns the `limit` most frequent values. `left_out` has the caller's own reasons why values may be missing.
    pub(crate) fn finish(self, limit: usize, mut left_out: Vec<String>) -> MatchedValues {
        let mut values = Vec::from_iter(self.counts.into_iter().map(|(key, count)| MatchedValue {
            field: key.field,
            value: key.value,
            spans: count.spans,
            excerpt: count.excerpt,
        }));
        values.sort_by_key(|value| Reverse(value.spans));
        let rarer_matches: u64 = values.iter().skip(limit).map(|value| value.spans).sum();
        values.truncate(limit);

        match rarer_matches + self.dropped_matches {
            0 => {}
            1 => left_out.push("1 match of another value is not listed".to_owned()),
            matches => left_out.push(format!("{matches} matches of other values are not listed")),
        }
        if self.conditions.has_unlisted {
            left_out.push("the values of some of the filter's conditions cannot be listed".to_owned());
        }
        MatchedValues {
            values,
            truncated: !left_out.is_empty(),
            left_out,
        }
    }
}

/// Returns the name by which a filter finds the value in any event or link.
fn field_name(column: &Column) -> String {
    let mut column = column.clone();
    if let Column::Event { index, .. } | Column::Link { index, .. } = &mut column {
        *index = None;
    }
    column_name(&column)
}
