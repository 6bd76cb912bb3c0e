//! Changes to single rows of a rollup of calls, which a [merge](super::merge_rollups) applies to every level.

use super::buckets::{self, BucketCounts};
use super::{Cells, DurationSummary, Measure, SeriesKey, interval_start};
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

/// A [`SeriesKey`] that owns its parts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OwnedSeriesKey {
    pub service: Vec<u8>,
    pub common: Vec<u8>,
    pub details: Vec<u8>,
}

impl OwnedSeriesKey {
    pub fn borrow(&self) -> SeriesKey<'_> {
        SeriesKey {
            service: &self.service,
            common: &self.common,
            details: &self.details,
        }
    }
}

/// One call, as a rollup counts it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RollupRow {
    pub series: OwnedSeriesKey,
    pub start: UnixNanos,
    pub durations: [u64; 3],
}

impl RollupRow {
    pub fn memory_bytes(&self) -> usize {
        let key = &self.series;
        size_of::<Self>() + key.service.len() + key.common.len() + key.details.len()
    }

    /// Returns an interval with only this row.
    fn to_cells(&self, series: u32, has_durations: bool, scratch: &mut BucketCounts) -> Cells {
        let mut cells = Cells::empty(TimeRange::new(self.start, self.start), 0);
        cells.series.push(series);
        cells.counts.push(1);
        for duration in self.durations.into_iter().filter(|_| has_durations) {
            let mut measure = Measure::default();
            measure.summaries.push(DurationSummary {
                sum: duration.into(),
                min: duration,
                max: duration,
            });
            scratch.add(std::iter::once((buckets::bucket_of(duration), 1)));
            scratch.drain_into(&mut measure.histograms);
            cells.measures.push(measure);
        }
        cells
    }
}

/// The rows to add to a rollup, and those to remove from it.
#[derive(Clone, Default, Debug)]
pub struct RollupCorrection {
    pub added: Vec<RollupRow>,
    pub removed: Vec<RollupRow>,
}

impl RollupCorrection {
    /// Returns the correction that turns one list of rows into another.
    pub fn between(before: Vec<RollupRow>, after: Vec<RollupRow>) -> Self {
        let mut changes: BTreeMap<RollupRow, isize> = BTreeMap::new();
        for (rows, change) in [(before, -1), (after, 1)] {
            for row in rows {
                *changes.entry(row).or_default() += change;
            }
        }
        let mut correction = Self::default();
        for (row, change) in changes {
            let rows = if change > 0 {
                &mut correction.added
            } else {
                &mut correction.removed
            };
            rows.extend(std::iter::repeat_n(row, change.unsigned_abs()));
        }
        correction
    }

    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    pub fn rows(&self) -> impl Iterator<Item = &RollupRow> {
        self.added.iter().chain(&self.removed)
    }

    pub fn extend(&mut self, other: &Self) {
        self.added.extend_from_slice(&other.added);
        self.removed.extend_from_slice(&other.removed);
    }

    /// Applies the correction to the intervals of one `length`, which are in time order. `numbers` has the series of
    /// each of [`Self::rows`], unless the projection omits it.
    pub(super) fn apply(
        &self,
        numbers: &[Option<u32>],
        level: Vec<Cells>,
        (length, has_durations): (usize, bool),
        scratch: &mut BucketCounts,
    ) -> Result<Vec<Cells>, StorageError> {
        let key = |cells: &Cells| interval_start(cells.starts.start.0, length);
        // By interval, the cells to add up and those to subtract.
        let mut intervals: BTreeMap<u64, [Vec<Cells>; 2]> = BTreeMap::new();
        for cells in level {
            intervals.entry(key(&cells)).or_default()[0].push(cells);
        }
        for (index, (row, series)) in self.rows().zip(numbers).enumerate() {
            if let Some(series) = *series {
                let cells = row.to_cells(series, has_durations, scratch);
                let is_removed = index >= self.added.len();
                intervals.entry(key(&cells)).or_default()[usize::from(is_removed)].push(cells);
            }
        }
        let mut corrected = Vec::with_capacity(intervals.len());
        for parts in intervals.into_values() {
            let [sum, removed] = parts.map(|parts| add_up(parts, scratch));
            let cells = match (sum, removed) {
                (Some(sum), Some(removed)) => subtract(&sum, &removed, scratch),
                (sum, _) => sum,
            };
            corrected.push(cells.ok_or_else(|| StorageError::corrupt("rollup", "it lacks a row to remove"))?);
        }
        Ok(corrected)
    }
}

fn add_up(mut parts: Vec<Cells>, scratch: &mut BucketCounts) -> Option<Cells> {
    if parts.len() == 1 {
        return parts.pop();
    }
    Cells::combine(&parts.iter().map(|cells| (cells, None)).collect::<Vec<_>>(), scratch)
}

/// Returns `None` if `cells` lacks any of the rows.
fn subtract(cells: &Cells, removed: &Cells, scratch: &mut BucketCounts) -> Option<Cells> {
    if (removed.series.iter()).any(|series| cells.series.binary_search(series).is_err()) {
        return None;
    }
    let mut rest = Cells::empty(cells.starts, cells.measures.len());
    for (index, (series, count)) in cells.series.iter().zip(&cells.counts).enumerate() {
        let removed_index = removed.series.binary_search(series).ok();
        let count = count.checked_sub(removed_index.map_or(0, |index| removed.counts[index]))?;
        if count == 0 {
            continue;
        }
        rest.series.push(*series);
        rest.counts.push(count);
        for (number, (measure, out)) in cells.measures.iter().zip(&mut rest.measures).enumerate() {
            let summary = *measure.summaries.get(index)?;
            let histogram = measure.histograms.get(index);
            let Some(removed_index) = removed_index else {
                out.summaries.push(summary);
                out.histograms.push(histogram);
                continue;
            };
            let removed = removed.measures.get(number)?;
            let histogram = subtract_histogram(histogram, removed.histograms.get(removed_index))?;
            let sum = summary.sum.checked_sub(removed.summaries.get(removed_index)?.sum)?;
            out.summaries.push(remaining_summary(summary, sum, count, &histogram)?);
            scratch.add(histogram.into_iter());
            scratch.drain_into(&mut out.histograms);
        }
    }
    Some(rest)
}

fn subtract_histogram(histogram: &[u8], removed: &[u8]) -> Option<Vec<(u16, u64)>> {
    let mut rest: Vec<(u16, u64)> = buckets::decode_histogram(histogram).collect();
    for (bucket, rows) in buckets::decode_histogram(removed) {
        let index = rest.binary_search_by_key(&bucket, |(bucket, _)| *bucket).ok()?;
        rest[index].1 = rest[index].1.checked_sub(rows)?;
    }
    rest.retain(|(_, rows)| *rows > 0);
    Some(rest)
}

/// If the shortest or the longest row was removed, only the bucket of the next one is known.
fn remaining_summary(
    before: DurationSummary,
    sum: u128,
    count: u64,
    histogram: &[(u16, u64)],
) -> Option<DurationSummary> {
    let (min, max) = if count == 1 {
        let only = u64::try_from(sum).ok()?;
        (only, only)
    } else {
        let (lowest, highest) = (histogram.first()?.0, histogram.last()?.0);
        let end = buckets::start(highest.checked_add(1)?).saturating_sub(1);
        (before.min.max(buckets::start(lowest)), before.max.min(end))
    };
    Some(DurationSummary { sum, min, max })
}
