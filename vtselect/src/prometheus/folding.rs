//! Limits the number of span names in a result. Applications that put ids into span names would otherwise get a series
//! per request.
//!
//! The most frequent names keep their series. All others get the name [`OTHER_SPAN_NAME`], so sums and quantiles still
//! cover every span. The names are chosen once per query: the two sides of `errors / requests` must fold the same ones,
//! or their series would not match.

use super::label::SeriesLabels;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

/// The label that is limited.
pub(super) const SPAN_NAME: &str = "span_name";

/// The label value of the series that combines all rare span names.
const OTHER_SPAN_NAME: &str = "(other)";

/// The number of spans by span name.
#[derive(Default)]
pub(super) struct SpanNameCounts(HashMap<String, u64>);

impl SpanNameCounts {
    pub(super) fn add(&mut self, name: String, spans: u64) {
        *self.0.entry(name).or_default() += spans;
    }

    /// Adds the counts of another selector. The larger count wins, since selectors mostly read the same spans. So a
    /// ratio of errors ranks names as the rate of all requests does, and a table that joins both queries has the same
    /// rows in each column.
    pub(super) fn merge(&mut self, other: Self) {
        for (name, spans) in other.0 {
            let count = self.0.entry(name).or_default();
            *count = spans.max(*count);
        }
    }

    /// Adds names without spans, which rank last.
    pub(super) fn add_quiet(&mut self, other: Self) {
        for name in other.0.into_keys() {
            self.0.entry(name).or_default();
        }
    }

    /// The `limit` most frequent names; `None` if there are no more than that.
    pub(super) fn most_frequent(self, limit: usize) -> Option<FrequentSpanNames> {
        if self.0.len() <= limit {
            return None;
        }
        // Ties are broken by name, so that the same query gives the same series each time.
        let mut ranked: Vec<_> = self.0.into_iter().map(|(name, spans)| (Reverse(spans), name)).collect();
        ranked.select_nth_unstable(limit);
        ranked.truncate(limit);
        Some(FrequentSpanNames(ranked.into_iter().map(|(_, name)| name).collect()))
    }
}

/// The span names that keep their own series.
pub(super) struct FrequentSpanNames(HashSet<String>);

impl FrequentSpanNames {
    /// Replaces a rare span name. Spans without a name have no such label, and stay as they are.
    pub(super) fn fold(&self, labels: &mut SeriesLabels) {
        if let Some(name) = labels.get_mut(SPAN_NAME)
            && !self.0.contains(name)
        {
            OTHER_SPAN_NAME.clone_into(name);
        }
    }
}

/// The warning in a response whose rare span names were folded.
pub(super) fn warning(limit: usize) -> String {
    format!(
        "there are more than {limit} span names (--search.maxSpanNames): the less frequent ones are combined as {SPAN_NAME}=\"{OTHER_SPAN_NAME}\""
    )
}
