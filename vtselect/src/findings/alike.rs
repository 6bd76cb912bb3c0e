//! Traces to compare others with. They have to be of the same operations in the same numbers: else all that differs is what one
//! operation has and another has not.

use super::Operation;
use super::reader::{Found, Reader, count, number, sample};
use common::contract::QueryError;
use common::query::{Filter, Order};
use common::time::TimeRange;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The most frequent operations are matched: each takes a search.
const OPERATIONS: usize = 8;
/// A single trace can be larger than all others together.
const LARGEST_TRACE: u64 = 20_000;

/// At most `most` traces with such a span, from all over the range.
pub(super) fn spread(
    reader: &Reader<'_>,
    range: TimeRange,
    filter: Filter,
    most: usize,
) -> Result<Vec<Found>, QueryError> {
    let groups = reader.aggregate(range, filter.clone(), Vec::new(), vec![count(None)])?;
    let stored = number(&groups, 0, 0) / reader.mean_weight(range, filter.clone())?;
    // A sample has between all and half of what it is asked for, in spans. Traces are fewer.
    let (sampled, _) = sample(stored, 2 * most);
    let mut found = reader.search(range, filter.clone().and(sampled.clone()), Order::Newest, 2 * most)?;
    if sampled != Filter::All && found.len() < most / 4 {
        // Ids are not random, or few traces have all the spans.
        found = reader.search(range, filter, Order::Newest, most)?;
    }
    found.sort_by_key(|found| found.example.trace.hash());
    found.truncate(most);
    Ok(found)
}

/// About `most` other traces with a span that `filter` holds for, of the operations of `those`.
pub(super) fn alike(
    reader: &Reader<'_>,
    those: &[Found],
    range: TimeRange,
    filter: &Filter,
    most: usize,
) -> Result<Vec<Found>, QueryError> {
    let mut counts: BTreeMap<&Operation, usize> = BTreeMap::new();
    for found in those {
        *counts.entry(&found.operation).or_default() += 1;
    }
    let mut counts: Vec<(&Operation, usize)> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let mut known: BTreeSet<_> = those.iter().map(|found| found.example.trace).collect();
    let mut alike = Vec::new();
    for (operation, count) in counts.into_iter().take(OPERATIONS) {
        let wanted = (most * count).div_ceil(those.len());
        let found = spread(reader, range, operation.filter().and(filter.clone()), wanted)?;
        alike.extend(found.into_iter().filter(|found| known.insert(found.example.trace)));
    }
    Ok(alike)
}

/// Keeps the first traces that have at most `spans` together.
pub(super) fn keep_small(found: &mut Vec<Found>, mut spans: u64) {
    found.retain(|found| {
        let left = spans.checked_sub(found.spans).filter(|_| found.spans <= LARGEST_TRACE);
        spans = left.unwrap_or(spans);
        left.is_some()
    });
}
