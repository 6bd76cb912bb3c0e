//! Computes the levels of a new rollup from the cells of its shortest intervals. Most levels do not fit into the budget,
//! so each column is computed only when the writer requests it.

use super::buckets::{self, BucketCounts};
use super::series::SeriesTable;
use super::writer::{LevelCells, LevelSource};
use super::{CellDetail, Cells, DurationSummary, Exemplar, Projection, interval_start};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// The rows of one series in one interval. Each has `N` durations.
pub(super) struct Cell<const N: usize> {
    pub(super) series: u32,
    pub(super) first_start: u64,
    last_start: u64,
    summaries: [DurationSummary; N],
    /// The bucket of each row's durations. For most cells, this is smaller than a counter per bucket.
    buckets: SmallVec<[[u16; N]; 8]>,
    /// The longest first duration, and the start and trace of its row.
    slowest: (u64, u64, Option<TraceId>),
}

impl<const N: usize> Cell<N> {
    pub(super) fn new(series: u32) -> Self {
        Self {
            series,
            first_start: u64::MAX,
            last_start: 0,
            summaries: [DurationSummary::EMPTY; N],
            buckets: SmallVec::new(),
            slowest: (0, 0, None),
        }
    }

    pub(super) fn row_count(&self) -> u64 {
        self.buckets.len() as u64
    }

    #[inline]
    pub(super) fn add(&mut self, start: u64, durations: [u64; N], trace: Option<TraceId>) {
        self.first_start = self.first_start.min(start);
        self.last_start = self.last_start.max(start);
        for (summary, duration) in self.summaries.iter_mut().zip(durations) {
            summary.sum += u128::from(duration);
            summary.min = summary.min.min(duration);
            summary.max = summary.max.max(duration);
        }
        self.buckets.push(durations.map(buckets::bucket_of));
        if let Some(duration) = durations.first().filter(|duration| **duration >= self.slowest.0) {
            self.slowest = (*duration, start, trace);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.first_start = self.first_start.min(other.first_start);
        self.last_start = self.last_start.max(other.last_start);
        for (summary, other) in self.summaries.iter_mut().zip(other.summaries) {
            *summary = summary.merged(other);
        }
        self.buckets.extend_from_slice(&other.buckets);
        self.slowest = self.slowest.max(other.slowest);
    }
}

/// The position of a cell in a projection.
struct ProjectedCell<'c, const N: usize> {
    series: u32,
    /// An index into [`BuiltLevels::intervals`].
    interval: u32,
    /// The cell's part of [`BuiltLevels::buckets`].
    rows: Range<usize>,
    cell: &'c Cell<N>,
}

pub(super) struct BuiltLevels<'c, const N: usize> {
    /// The level of `intervals`, as an index into [`INTERVAL_NANOS`](super::INTERVAL_NANOS).
    shortest: usize,
    /// The earliest and latest start in each interval, in time order.
    intervals: Vec<TimeRange>,
    /// Sorted by series and time, so that the cells to add up are adjacent at every level.
    projections: [Vec<ProjectedCell<'c, N>>; 2],
    /// The buckets of all cells.
    buckets: Vec<[u16; N]>,
    has_exemplars: bool,
}

impl<'c, const N: usize> BuiltLevels<'c, N> {
    pub(super) fn new(cells: &'c mut [Cell<N>], length: usize, series: &SeriesTable) -> Self {
        // Every level reads all cells. In this order, it reads them almost sequentially.
        cells.sort_by_cached_key(|cell| (cell.series, cell.first_start));
        let mut buckets = Vec::with_capacity(cells.iter().map(|cell| cell.buckets.len()).sum());
        let mut row_ranges = Vec::with_capacity(cells.len());
        for cell in cells.iter_mut() {
            row_ranges.push(buckets.len()..buckets.len() + cell.buckets.len());
            buckets.extend_from_slice(&std::mem::take(&mut cell.buckets));
        }
        let cells: &'c [Cell<N>] = cells;
        let intervals = starts_by_interval(cells, length);
        let project = |projection| {
            let numbers = series.project(projection).numbers;
            let place = |(cell, rows): (&'c Cell<N>, &Range<usize>)| {
                Some(ProjectedCell {
                    series: (*numbers.get(cell.series as usize)?)?,
                    interval: intervals.partition_point(|starts| starts.end.0 < cell.first_start) as u32,
                    rows: rows.clone(),
                    cell,
                })
            };
            let mut projected = Vec::with_capacity(cells.len());
            projected.extend(cells.iter().zip(&row_ranges).filter_map(place));
            projected.sort_unstable_by_key(|cell| (u64::from(cell.series) << 32) | u64::from(cell.interval));
            projected
        };
        Self {
            shortest: length,
            projections: Projection::ALL.map(project),
            intervals,
            buckets,
            has_exemplars: cells.iter().all(|cell| cell.slowest.2.is_some()),
        }
    }

    /// Returns the intervals of a level without cells, and for each of the shortest intervals, the one that contains it.
    fn empty_level(&self, length: usize) -> (Vec<Cells>, Vec<usize>) {
        let key = |starts: TimeRange| interval_start(starts.start.0, length);
        let mut level: Vec<Cells> = Vec::new();
        let mut indexes = Vec::with_capacity(self.intervals.len());
        for &starts in &self.intervals {
            match level.last_mut() {
                Some(last) if key(last.starts) == key(starts) => last.starts.end = starts.end,
                _ => level.push(Cells::empty(starts, N)),
            }
            indexes.push(level.len() - 1);
        }
        (level, indexes)
    }
}

fn starts_by_interval<const N: usize>(cells: &[Cell<N>], length: usize) -> Vec<TimeRange> {
    let mut by_interval = HashMap::new();
    for cell in cells {
        let starts = TimeRange::new(UnixNanos(cell.first_start), UnixNanos(cell.last_start));
        let all = by_interval
            .entry(interval_start(cell.first_start, length))
            .or_insert(starts);
        *all = TimeRange::new(all.start.min(starts.start), all.end.max(starts.end));
    }
    let mut intervals: Vec<TimeRange> = by_interval.into_values().collect();
    intervals.sort_unstable_by_key(|starts| starts.start);
    intervals
}

impl<const N: usize> LevelSource for BuiltLevels<'_, N> {
    fn cells(
        &mut self,
        projection: Projection,
        length: usize,
        detail: CellDetail,
    ) -> Result<Option<LevelCells>, StorageError> {
        if length < self.shortest || (detail == CellDetail::Exemplars && !self.has_exemplars) {
            return Ok(None);
        }
        let (mut level, indexes) = self.empty_level(length);
        let target = |cell: &ProjectedCell<'_, N>| (cell.series, indexes[cell.interval as usize]);
        let mut scratch = BucketCounts::new();
        for inputs in self.projections[projection as usize].chunk_by(|a, b| target(a) == target(b)) {
            let (series, interval) = target(&inputs[0]);
            let out = &mut level[interval];
            match detail {
                CellDetail::Counts => {
                    out.series.push(series);
                    out.counts
                        .push(inputs.iter().map(|input| input.rows.len() as u64).sum());
                }
                CellDetail::Durations => push_durations(inputs, &self.buckets, &mut scratch, out),
                CellDetail::Exemplars => push_exemplar(inputs, out),
            }
        }
        Ok(Some(level))
    }
}

fn push_durations<const N: usize>(
    inputs: &[ProjectedCell<'_, N>],
    buckets: &[[u16; N]],
    scratch: &mut BucketCounts,
    out: &mut Cells,
) {
    for (index, measure) in out.measures.iter_mut().enumerate() {
        let summaries = inputs.iter().map(|input| input.cell.summaries[index]);
        measure
            .summaries
            .push(summaries.fold(DurationSummary::EMPTY, DurationSummary::merged));
        for input in inputs {
            scratch.add(buckets[input.rows.clone()].iter().map(|row| (row[index], 1)));
        }
        scratch.drain_into(&mut measure.histograms);
    }
}

fn push_exemplar<const N: usize>(inputs: &[ProjectedCell<'_, N>], out: &mut Cells) {
    if let Some((_, start, Some(trace))) = inputs.iter().map(|input| input.cell.slowest).max() {
        let start_offset = start - out.starts.start.0;
        out.exemplars.push(Exemplar { trace, start_offset });
    }
}
