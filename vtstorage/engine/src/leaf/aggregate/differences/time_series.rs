//! Counts all values per time interval. The most frequent values are known only after all sources have been counted.
//! Until then every value keeps a time series, in dense tables without keys, so that spans are read only once.

use super::FieldCounter;
use super::counts::{FieldCounts, MAX_GROUPS_PER_FIELD, group_cost};
use super::tally::{FieldTally, TallyEntry};
use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::grouping;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{Column, DifferencesQuery, GroupKeyValue, KeyList, KeyTable};
use common_plan::schedule::maybe_yield;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum total size of the tables of all threads of a query. Beyond it, the largest fields lose their time series.
const MAX_TABLE_BYTES: usize = 64 << 20;

/// Maximum number of fields that keep their time series. The fields present on the most spans are kept. Each time
/// series adds groups for every interval to the result.
const MAX_FIELDS_WITH_SERIES: usize = 512;

/// Number of spans at which a counter is full. The tables hold 32-bit counts, and one more source has far too few spans
/// to overflow them.
const MAX_SPANS_PER_COUNTER: usize = 1 << 31;

/// The value counts of one thread, per time interval.
pub(super) struct TimeSeriesCounts {
    /// The span counts, in total and per interval, and the fields that have too many distinct values.
    counts: FieldCounts,
    /// The key suffixes. The first two have no time: index 0 is for unselected spans and index 1 for the selection.
    suffixes: KeyTable,
    fields: HashMap<Column, FieldTimeSeries>,
    span_count: usize,
    /// Total size of the tables of all threads, in bytes. `own_bytes` is this thread's share.
    shared_bytes: Arc<AtomicUsize>,
    own_bytes: usize,
    reserved_bytes: usize,
}

/// The span counts of one field, by value and interval.
#[derive(Default)]
struct FieldTimeSeries {
    values: KeyTable,
    /// A lower bound on the group cost of the values.
    cost: usize,
    /// Number of spans that have the field.
    total_spans: u64,
    /// Span counts, indexed by key suffix and then by value.
    spans: Vec<Vec<u32>>,
    /// True if the time series were dropped. All spans are then counted under the suffixes without a time.
    is_totals_only: bool,
}

/// Returns the index of the corresponding suffix without a time.
fn totals_suffix_index(suffix: &[u8]) -> usize {
    usize::from(GroupKeyValue::decode_key(suffix).last() == Some(GroupKeyValue::Bool(true)))
}

impl TimeSeriesCounts {
    pub(super) fn new(query: &DifferencesQuery, shared_bytes: Arc<AtomicUsize>) -> Self {
        let mut suffixes = KeyTable::default();
        for is_selected in [false, true] {
            let mut suffix = Vec::new();
            GroupKeyValue::Missing.write(&mut suffix);
            GroupKeyValue::Bool(is_selected).write(&mut suffix);
            suffixes.get_or_insert(&suffix);
        }
        Self {
            counts: FieldCounts::new(query),
            suffixes,
            fields: HashMap::new(),
            span_count: 0,
            shared_bytes,
            own_bytes: 0,
            reserved_bytes: 0,
        }
    }

    /// Publishes the size of this thread's tables, and returns the total for all threads.
    fn publish_table_bytes(&mut self) -> usize {
        let current: usize = self.fields.values().map(FieldTimeSeries::table_bytes).sum();
        let before = std::mem::replace(&mut self.own_bytes, current);
        self.shared_bytes.fetch_add(current, Ordering::Relaxed);
        self.shared_bytes.fetch_sub(before, Ordering::Relaxed) - before
    }

    /// Keeps only the totals of fields beyond [`MAX_FIELDS_WITH_SERIES`].
    fn drop_rare_series(&mut self) {
        let mut with_series: Vec<_> = self
            .fields
            .iter_mut()
            .filter(|(_, series)| !series.is_totals_only)
            .collect();
        if with_series.len() <= MAX_FIELDS_WITH_SERIES {
            return;
        }
        with_series.sort_unstable_by(|a, b| b.1.total_spans.cmp(&a.1.total_spans).then(a.0.cmp(b.0)));
        for (_, series) in with_series.into_iter().skip(MAX_FIELDS_WITH_SERIES) {
            series.collapse_to_totals(self.suffixes.list());
        }
    }

    /// Keeps only the totals of the largest fields, until the tables of all threads fit into [`MAX_TABLE_BYTES`].
    fn drop_large_series(&mut self) {
        let mut excess = self.publish_table_bytes().saturating_sub(MAX_TABLE_BYTES);
        if excess == 0 {
            return;
        }
        let mut with_series: Vec<_> = self
            .fields
            .values_mut()
            .filter(|series| !series.is_totals_only)
            .collect();
        with_series.sort_by_cached_key(|series| series.table_bytes());
        while excess > 0
            && let Some(largest) = with_series.pop()
        {
            let before = largest.table_bytes();
            largest.collapse_to_totals(self.suffixes.list());
            excess = (excess + largest.table_bytes()).saturating_sub(before);
        }
        self.publish_table_bytes();
    }

    /// Merges the counters of all threads, each of which holds spans of one weight. The result has totals for all
    /// values, and time series for the `top_values` most frequent values of each field.
    pub(super) fn merge_all(
        query: &DifferencesQuery,
        mut threads: Vec<(u32, Self)>,
        top_values: usize,
    ) -> Result<FieldCounts, QueryError> {
        let mut total = FieldCounts::new(query);
        let mut totals_only = HashSet::new();
        for (weight, thread) in &mut threads {
            thread.counts.scale(*weight);
            total.merge(std::mem::replace(&mut thread.counts, FieldCounts::new(query)))?;
            total.adopt_reservation(thread.reserved_bytes);
        }
        for (weight, Self { fields, suffixes, .. }) in &threads {
            for (column, series) in fields {
                maybe_yield()?;
                total.add_unless_too_many(column, &series.totals(suffixes.list()), suffixes.list(), *weight);
                totals_only.extend(series.is_totals_only.then(|| column.clone()));
            }
        }
        total.remove_dropped_fields();
        let mut frequent = DifferencesQuery::most_frequent(total.groups(), top_values);
        frequent.retain(|field| !totals_only.contains(&field.column));
        for field in frequent {
            maybe_yield()?;
            for (weight, Self { fields, suffixes, .. }) in &mut threads {
                if let Some(series) = fields.get_mut(&field.column) {
                    total.add(
                        &field.column,
                        &series.restrict_to(&field.values),
                        suffixes.list(),
                        *weight,
                    );
                }
            }
        }
        Ok(total)
    }
}

impl FieldCounter for TimeSeriesCounts {
    fn add_totals(&mut self, suffixes: &CodedColumn) {
        self.span_count += suffixes.codes.len();
        for (suffix, spans) in suffixes
            .values
            .iter()
            .zip(grouping::count_by_group(&suffixes.codes, suffixes.values.len()))
        {
            self.counts.add_spans(suffix, spans);
            self.counts
                .add_spans(self.suffixes.list().get(totals_suffix_index(suffix)), spans);
        }
    }

    fn has_too_many_values(&self, column: &Column) -> bool {
        self.counts.has_too_many_values(column)
    }

    fn add_field(&mut self, column: &Column, tally: &FieldTally, suffixes: &KeyList) {
        if self.has_too_many_values(column) {
            return;
        }
        let series = self.fields.entry(column.clone()).or_default();
        let suffix_index = |suffix| {
            if series.is_totals_only {
                totals_suffix_index(suffix)
            } else {
                self.suffixes.get_or_insert(suffix)
            }
        };
        let suffix_indexes: Vec<usize> = suffixes.iter().map(suffix_index).collect();
        if !series.add(tally, &suffix_indexes) {
            self.fields.remove(column);
            self.counts.drop_field(column);
        }
    }

    fn update_reservation(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        self.drop_rare_series();
        self.drop_large_series();
        let value_bytes: usize = self.fields.values().map(|series| series.values.memory_bytes()).sum();
        if let Some(additional) = (self.own_bytes + value_bytes).checked_sub(self.reserved_bytes) {
            self.reserved_bytes += additional;
            context.reserve(additional, "counting the values of all fields over time")?;
        }
        self.counts.update_reservation(context)
    }

    fn is_full(&self) -> bool {
        self.span_count >= MAX_SPANS_PER_COUNTER
    }
}

impl FieldTimeSeries {
    /// Adds one source's counts. `suffix_indexes` maps its suffix codes to table rows. Returns false if the field now
    /// has too many distinct values.
    fn add(&mut self, tally: &FieldTally, suffix_indexes: &[usize]) -> bool {
        let rows = suffix_indexes.iter().max().map_or(0, |last| last + 1);
        self.spans.resize_with(rows.max(self.spans.len()), Vec::new);
        for pairs in tally.entries.chunk_by(|a, b| a.value == b.value) {
            let value = pairs
                .first()
                .map_or(&[][..], |pair| tally.values.get(pair.value as usize));
            let value_count = self.values.list().len();
            let value_index = self.values.get_or_insert(value);
            if value_index == value_count {
                self.cost += group_cost(value);
            }
            if self.cost > MAX_GROUPS_PER_FIELD {
                return false;
            }
            for pair in pairs {
                self.total_spans += u64::from(pair.spans);
                let row = suffix_indexes
                    .get(pair.suffix as usize)
                    .and_then(|suffix| self.spans.get_mut(*suffix));
                let Some(row) = row else { continue };
                if row.len() <= value_index {
                    row.resize(self.values.list().len(), 0);
                }
                if let Some(spans) = row.get_mut(value_index) {
                    *spans += pair.spans;
                }
            }
        }
        true
    }

    fn collapse_to_totals(&mut self, suffixes: &KeyList) {
        self.spans = self.sums(suffixes).into();
        self.is_totals_only = true;
    }

    fn table_bytes(&self) -> usize {
        let slots: usize = self.spans.iter().map(Vec::capacity).sum();
        slots * size_of::<u32>() + self.spans.capacity() * size_of::<Vec<u32>>()
    }

    /// Returns the span count of each value: first for the unselected spans, then for the selection.
    fn sums(&self, suffixes: &KeyList) -> [Vec<u32>; 2] {
        let mut sums = [0, 1].map(|_| vec![0; self.values.list().len()]);
        for (row, suffix) in self.spans.iter().zip(suffixes.iter()) {
            let sums = sums.get_mut(totals_suffix_index(suffix)).into_iter().flatten();
            sums.zip(row).for_each(|(sum, spans)| *sum += spans);
        }
        sums
    }

    /// Returns the counts of all values under the suffixes without a time.
    fn totals(&self, suffixes: &KeyList) -> FieldTally {
        let mut pairs = Vec::new();
        for (sums, suffix) in self.sums(suffixes).into_iter().zip(0..) {
            pairs.extend(
                sums.into_iter()
                    .zip(0..)
                    .map(|(spans, value)| TallyEntry { value, suffix, spans }),
            );
        }
        FieldTally::from_entries(self.values.list().clone(), pairs)
    }

    /// Returns the time series of `tracked_values`, plus one for all other values combined.
    fn restrict_to(&mut self, tracked_values: &[Vec<u8>]) -> FieldTally {
        let mut values = KeyList::default();
        let mut pairs = Vec::new();
        let mut others: Vec<u32> = self.spans.iter().map(|row| row.iter().sum()).collect();
        for (tracked, value) in tracked_values.iter().zip(0..) {
            values.push(tracked);
            let value_index = self.values.get_or_insert(tracked);
            for ((row, others), suffix) in self.spans.iter().zip(&mut others).zip(0..) {
                let spans = row.get(value_index).copied().unwrap_or_default();
                *others -= spans;
                pairs.push(TallyEntry { value, suffix, spans });
            }
        }
        let value = values.len() as u32;
        values.push_with(DifferencesQuery::write_other);
        pairs.extend(
            others
                .into_iter()
                .zip(0..)
                .map(|(spans, suffix)| TallyEntry { value, suffix, spans }),
        );
        FieldTally::from_entries(values, pairs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::{DifferenceCategory, SpanFilter};

    /// Adds two spans for each of three values, in the given minute, either inside or outside the selection.
    fn add(counts: &mut TimeSeriesCounts, column: &Column, minute: i64, is_selected: bool) {
        let mut values = KeyList::default();
        let mut suffixes = KeyList::default();
        (0..3).for_each(|value| values.push_with(|bytes| GroupKeyValue::Int(value).write(bytes)));
        suffixes.push_with(|bytes| {
            GroupKeyValue::Int(minute).write(bytes);
            GroupKeyValue::Bool(is_selected).write(bytes);
        });
        let pairs = (0..3)
            .map(|value| TallyEntry {
                value,
                suffix: 0,
                spans: 2,
            })
            .collect();
        counts.add_field(column, &FieldTally::from_entries(values, pairs), &suffixes);
    }

    #[test]
    fn only_the_most_frequent_fields_keep_their_time_series() {
        let query = DifferencesQuery::new(SpanFilter::None);
        let frequent = Column::span("z.frequent");
        let mut counts = TimeSeriesCounts::new(&query, Arc::default());
        for number in 0..2 * MAX_FIELDS_WITH_SERIES {
            add(&mut counts, &Column::span(format!("rare.{number}")), 0, false);
        }
        add(&mut counts, &frequent, 0, false);
        add(&mut counts, &frequent, 1, false);
        counts.update_reservation(&QueryContext::unlimited()).unwrap();
        let total = TimeSeriesCounts::merge_all(&query, vec![(1, counts)], 1).unwrap();
        let fields = |has_time: bool| -> HashSet<Column> {
            let counted = DifferencesQuery::decode_counts(total.groups());
            let counted = counted.filter(|counted| counted.time.is_some() == has_time);
            let columns = counted.filter_map(|counted| match counted.category {
                DifferenceCategory::Value(column, _) => Some(column),
                _ => None,
            });
            columns.collect()
        };
        assert_eq!(fields(false).len(), 2 * MAX_FIELDS_WITH_SERIES + 1);
        assert_eq!(fields(true).len(), MAX_FIELDS_WITH_SERIES);
        assert!(fields(true).contains(&frequent));
    }

    #[test]
    fn field_over_one_threads_memory_limit_keeps_totals_but_no_time_series() {
        let query = DifferencesQuery::new(SpanFilter::None);
        let context = QueryContext::unlimited();
        let large = Column::span("large");
        let small = Column::span("small");
        let mut over_limit = TimeSeriesCounts::new(&query, Arc::new(AtomicUsize::new(MAX_TABLE_BYTES)));
        let mut other = TimeSeriesCounts::new(&query, Arc::default());
        for minute in 0..4 {
            add(&mut over_limit, &large, minute, minute == 0);
            over_limit.update_reservation(&context).unwrap();
            add(&mut other, &large, minute, false);
            add(&mut other, &small, minute, false);
        }
        let total = TimeSeriesCounts::merge_all(&query, vec![(1, over_limit), (1, other)], 1).unwrap();
        let spans = |field: &Column, has_time: bool, is_selected: bool| -> u64 {
            DifferencesQuery::decode_counts(total.groups())
                .filter(|counted| matches!(&counted.category, DifferenceCategory::Value(column, _) | DifferenceCategory::Other(column) if column == field))
                .filter(|counted| counted.time.is_some() == has_time && counted.is_selected == is_selected)
                .map(|counted| counted.spans)
                .sum()
        };
        assert_eq!([spans(&large, false, false), spans(&large, false, true)], [42, 6]);
        assert_eq!([spans(&large, true, false), spans(&large, true, true)], [0, 0]);
        assert_eq!([spans(&small, false, false), spans(&small, true, false)], [24, 24]);
    }
}
