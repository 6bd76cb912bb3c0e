//! Computes span counts from block headers, either in total or in time buckets of whole minutes. Some intervals include
//! their end but not their start. For these, spans that start in the first nanosecond of a minute are counted
//! separately.

use super::accumulator::GroupAccumulator;
use super::prepared::PreparedAggregation;
use crate::leaf::query::LeafQuery;
use common_model::time::TimeRange;
use common_plan::query::scalar::{BucketSize, MINUTE};
use common_plan::query::states::StateMut;
use common_plan::query::{Column, FunctionKind, GroupKey, GroupKeyValue, SpanField, SpanFilter};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// A count query that can be evaluated from block headers.
pub(super) struct HeaderCounts<'a> {
    query: &'a LeafQuery,
    aggregation: &'a PreparedAggregation,
    range: TimeRange,
    /// The group key that maps the start of a minute to its bucket. `None` if there is only one group.
    key: Option<&'a GroupKey>,
    /// True if the first nanosecond of a minute must be counted separately from the rest of that minute.
    splits_first_nanosecond: bool,
}

impl<'a> HeaderCounts<'a> {
    /// Returns `None` if the query cannot be evaluated from headers.
    pub(super) fn new(query: &'a LeafQuery, aggregation: &'a PreparedAggregation) -> Option<Self> {
        let is_plain_count = |f: &super::prepared::PreparedFunction| {
            f.kind == FunctionKind::Count && f.columns.is_empty() && f.condition.is_none()
        };
        let key = match aggregation.keys.as_slice() {
            [] => None,
            [(key, _)] if is_minute_aligned(key) => Some(key),
            _ => return None,
        };
        let range = query.plan.range;
        let offset = key.and_then(|key| key.bucket).map_or(0.0, |bucket| bucket.offset);
        (query.plan.filter == SpanFilter::All && aggregation.functions.iter().all(is_plain_count)).then_some(Self {
            query,
            aggregation,
            range,
            key,
            splits_first_nanosecond: offset as i64 % MINUTE == 1 || range.start.0 % NANOS_PER_MINUTE == 1,
        })
    }

    /// Adds the spans of a block. Returns false if the rows must be read to know which spans are in the time range.
    pub(super) fn try_add_block(
        &self,
        accumulator: &mut GroupAccumulator,
        block: &StoredBlock,
    ) -> Result<bool, StorageError> {
        let first = self.range.start.0;
        let last = self.range.end.0;
        let is_fully_covered = first <= block.summary.min_start && block.summary.max_start <= last;
        if is_fully_covered && self.key.is_none() {
            let count = self.query.block_span_count(block)?;
            if let Some(count) = count {
                self.add_count(accumulator, &[], count);
            }
            return Ok(count.is_some());
        }
        let Some(intervals) = self.interval_counts(block)? else {
            return Ok(false);
        };
        let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
        for IntervalCount { start, end, spans } in intervals {
            if is_fully_covered || first <= start && end <= last {
                counts.insert(start, spans);
            } else if first <= end && start <= last {
                return Ok(false);
            }
        }
        let mut bytes = Vec::new();
        for (start, count) in counts {
            bytes.clear();
            if let Some(key) = self.key {
                key.write(GroupKeyValue::Int(start.cast_signed()), &mut bytes);
            }
            self.add_count(accumulator, &bytes, count);
        }
        Ok(true)
    }

    /// Returns the span counts of the block's non-empty minutes in time order, or `None` if the header does not have
    /// them.
    fn interval_counts(&self, block: &StoredBlock) -> Result<Option<Vec<IntervalCount>>, StorageError> {
        let Some(minutes) = self.query.block_minute_counts(block)? else {
            return Ok(None);
        };
        let mut spans_at_minute_start = vec![0; MINUTES_PER_DAY];
        if self.splits_first_nanosecond {
            let Some(minutes) = self.query.minute_boundary_starts(block)? else {
                return Ok(None);
            };
            for minute in minutes.iter() {
                if let Some(spans) = spans_at_minute_start.get_mut(minute as usize) {
                    *spans += 1;
                }
            }
        }
        let mut intervals = Vec::with_capacity(minutes.len());
        for (minute, spans) in minutes {
            let start = block.day.start().0 + u64::from(minute) * NANOS_PER_MINUTE;
            let at_start: u64 = spans_at_minute_start
                .get(usize::from(minute))
                .copied()
                .unwrap_or_default();
            let first = IntervalCount {
                start,
                end: start,
                spans: at_start,
            };
            let rest = IntervalCount {
                start: start + u64::from(self.splits_first_nanosecond),
                end: start + (NANOS_PER_MINUTE - 1),
                spans: u64::from(spans).saturating_sub(at_start),
            };
            intervals.extend([first, rest].into_iter().filter(|interval| interval.spans > 0));
        }
        Ok(Some(intervals))
    }

    fn add_count(&self, accumulator: &mut GroupAccumulator, key: &[u8], spans: u64) {
        let group_index = [accumulator.get_or_insert_group(key)];
        for function in 0..self.aggregation.functions.len() {
            if let Some(StateMut::Count(count)) = accumulator.states(function, &group_index).get(0) {
                count.add(spans);
            }
        }
    }
}

/// The number of spans that start between `start` and `end`, inclusive.
struct IntervalCount {
    start: u64,
    end: u64,
    spans: u64,
}

const MINUTES_PER_DAY: usize = 24 * 60;

const NANOS_PER_MINUTE: u64 = MINUTE.cast_unsigned();

/// True if the key puts each minute into a single bucket, except possibly for the minute's first nanosecond.
fn is_minute_aligned(key: &GroupKey) -> bool {
    let is_whole_minutes = |nanos: f64| (nanos as i64) % MINUTE == 0;
    let is_supported_offset = |nanos: f64| matches!((nanos as i64) % MINUTE, 0 | 1);
    key.column == Column::Field(SpanField::Start)
        && key.bucket.is_some_and(|bucket| match bucket.size {
            BucketSize::Number(size) => size as i64 > 0 && is_whole_minutes(size) && is_supported_offset(bucket.offset),
            BucketSize::Week | BucketSize::Month | BucketSize::Year => is_whole_minutes(bucket.offset),
            BucketSize::Doubling | BucketSize::Sampling => false,
        })
}
