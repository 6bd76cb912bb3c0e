//! Adds the cells of rollups to the groups of a query.

use super::durations::BucketRange;
use super::plan::{CellFunction, KeyPart, MatchedSeries, RollupPlan, write_nanos};
use super::read::LoadedRollup;
use crate::leaf::aggregate::accumulator::GroupAccumulator;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::natural_order::OrderKey;
use common_plan::query::states::{Quantile, StateMut};
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::rc::Rc;
use vtstorage_format::rollup::{Cells, DurationSummary, SeriesKey, buckets};

/// Evaluates one plan on many rollups.
pub(super) struct CellEvaluator<'p> {
    plan: &'p RollupPlan,
    context: &'p QueryContext,
    groups_by_duration: bool,
    has_quantiles: bool,
    /// By the key of the series. Most rollups have the same series, so each is matched only once.
    series: HashMap<Box<[u8]>, Option<Rc<MatchedSeries>>>,
    // Buffers that are reused for each cell.
    key: Vec<u8>,
    histogram: CellHistogram,
}

/// One cell of a matching series.
#[derive(Clone, Copy)]
struct Cell<'t> {
    interval: &'t Cells,
    index: usize,
    series: &'t MatchedSeries,
}

impl Cell<'_> {
    fn count(self) -> u64 {
        self.interval.counts.get(self.index).copied().unwrap_or_default()
    }

    fn weight(self) -> u64 {
        self.series.weight.total().into()
    }

    /// True if the cell meets the condition of a function.
    fn is_included(self, function: usize) -> bool {
        self.series.is_included.get(function) == Some(&true)
    }

    fn summary(self, measure: usize) -> Option<DurationSummary> {
        self.interval.measures.get(measure)?.summaries.get(self.index).copied()
    }

    fn histogram(self, measure: usize) -> impl Iterator<Item = (u16, u64)> {
        let measure = self.interval.measures.get(measure);
        buckets::decode_histogram(measure.map_or(&[], |measure| measure.histograms.get(self.index)))
    }
}

/// One histogram of the current cell. It is decoded on first use, and serves all counts of that cell.
#[derive(Default)]
struct CellHistogram {
    /// `None` if nothing of the current cell is decoded yet.
    measure: Option<usize>,
    /// The non-empty buckets, each with the number of rows in it and before it.
    cumulative: Vec<(u16, u64)>,
}

impl CellHistogram {
    fn decode(&mut self, cell: Cell<'_>, measure: usize) -> &[(u16, u64)] {
        if self.measure.replace(measure) != Some(measure) {
            let mut total = 0;
            self.cumulative.clear();
            self.cumulative.extend(cell.histogram(measure).map(|(bucket, count)| {
                total += count;
                (bucket, total)
            }));
        }
        &self.cumulative
    }

    /// Returns the number of rows in a range of buckets.
    fn count(&mut self, cell: Cell<'_>, measure: usize, range: BucketRange) -> u64 {
        // Most cells are entirely below most thresholds.
        let is_within = |summary: DurationSummary| range.start == 0 && summary.max < buckets::start(range.end);
        if range == BucketRange::ALL || cell.summary(measure).is_some_and(is_within) {
            return cell.count();
        }
        let cumulative = self.decode(cell, measure);
        let rows_before = |end: u16| {
            let last = cumulative.partition_point(|(bucket, _)| *bucket < end).checked_sub(1);
            last.and_then(|last| cumulative.get(last)).map_or(0, |(_, rows)| *rows)
        };
        rows_before(range.end).saturating_sub(rows_before(range.start))
    }

    /// Returns the buckets of the first power of two, from bucket `from` on, that has rows.
    fn next_power_of_two(&mut self, cell: Cell<'_>, from: u16) -> Option<BucketRange> {
        let cumulative = self.decode(cell, 0);
        let (start, _) = *cumulative.get(cumulative.partition_point(|(bucket, _)| *bucket < from))?;
        let end = match start {
            0 => 1,
            _ => buckets::bucket_of(buckets::start(start).checked_next_power_of_two()?) + 1,
        };
        Some(BucketRange { start, end })
    }
}

impl<'p> CellEvaluator<'p> {
    pub(super) fn new(plan: &'p RollupPlan, context: &'p QueryContext) -> Self {
        Self {
            plan,
            context,
            groups_by_duration: plan.groups_by_duration(),
            has_quantiles: plan
                .functions
                .iter()
                .any(|function| matches!(function, CellFunction::Quantile(_))),
            series: HashMap::new(),
            key: Vec::new(),
            histogram: CellHistogram::default(),
        }
    }

    pub(super) fn add(&mut self, rollup: &LoadedRollup, groups: &mut GroupAccumulator) -> Result<(), QueryError> {
        let series: Vec<_> = rollup.series.iter().map(|key| self.match_series(key)).collect();
        // The group of each series in the current time bucket.
        let mut group_of_series = vec![None; series.len()];
        let mut time_key = Vec::new();
        // The cells whose durations are not in their groups' quantiles yet.
        let mut pending = Vec::new();
        let mut rows = 0;
        for interval in &rollup.intervals {
            maybe_yield()?;
            let previous_key = std::mem::replace(&mut time_key, self.plan.time_key(interval.starts.start));
            if previous_key != time_key {
                group_of_series.fill(None);
                self.update_quantiles(&mut pending, groups);
            } else if pending.len() > MAX_PENDING_CELLS {
                self.update_quantiles(&mut pending, groups);
            }
            rows += interval.counts.iter().sum::<u64>();
            for (index, number) in interval.series.iter().enumerate() {
                let number = *number as usize;
                if let (Some(Some(series)), Some(group)) = (series.get(number), group_of_series.get_mut(number)) {
                    let cell = Cell {
                        interval,
                        index,
                        series,
                    };
                    self.add_cell(cell, group, groups);
                    pending.extend(group.filter(|_| self.has_quantiles).map(|group| (group, cell)));
                }
            }
            groups.record_added_spans(interval.counts.len());
            groups.update_reservation(self.context)?;
        }
        self.update_quantiles(&mut pending, groups);
        self.context.rollup_rows().add(rows);
        groups.update_reservation(self.context)
    }

    /// Adds the durations of the cells to the quantiles of their groups, and clears the list.
    fn update_quantiles(&self, cells: &mut Vec<(usize, Cell<'_>)>, groups: &mut GroupAccumulator) {
        cells.sort_unstable_by_key(|(group, _)| *group);
        for (index, function) in self.plan.functions.iter().enumerate() {
            let CellFunction::Quantile(measure) = *function else {
                continue;
            };
            for cells in cells.chunk_by(|a, b| a.0 == b.0) {
                if let Some((group, _)) = cells.first()
                    && let Some(StateMut::Quantile(quantile)) = groups.states(index, &[*group]).get(0)
                {
                    let cells = cells.iter().map(|(_, cell)| *cell);
                    add_durations(cells.filter(|cell| cell.is_included(index)), measure, quantile);
                }
            }
        }
        cells.clear();
    }

    fn match_series(&mut self, key: &[u8]) -> Option<Rc<MatchedSeries>> {
        if let Some(known) = self.series.get(key) {
            return known.clone();
        }
        // Bounds the memory if every rollup has different series.
        if self.series.len() >= MAX_REMEMBERED_SERIES {
            self.series.clear();
        }
        let decoded = SeriesKey::decode(key).ok();
        let series = decoded.and_then(|key| (self.plan.match_series)(key)).map(Rc::new);
        self.series.insert(key.into(), series.clone());
        series
    }

    /// `known_group` caches the group of the cell's series and time bucket.
    fn add_cell(&mut self, cell: Cell<'_>, known_group: &mut Option<usize>, groups: &mut GroupAccumulator) {
        self.histogram.measure = None;
        if !self.groups_by_duration {
            return self.add_rows(cell, self.plan.durations, known_group, groups);
        }
        let mut from = 0;
        while let Some(range) = self.histogram.next_power_of_two(cell, from) {
            self.add_rows(cell, range.intersection(self.plan.durations), &mut None, groups);
            from = range.end;
        }
    }

    /// Adds the rows of a cell that are in a range of buckets. They must belong to one group.
    fn add_rows(
        &mut self,
        cell: Cell<'_>,
        range: BucketRange,
        known_group: &mut Option<usize>,
        groups: &mut GroupAccumulator,
    ) {
        // A scan returns no empty groups.
        if self.histogram.count(cell, 0, range) == 0 {
            return;
        }
        cell.series.weight.flag(self.context);
        let group = *known_group.get_or_insert_with(|| groups.get_or_insert_group(self.group_key(cell, range)));
        let group = [group];
        for (index, function) in self.plan.functions.iter().enumerate() {
            if cell.is_included(index)
                && let Some(state) = groups.states(index, &group).get(0)
            {
                self.update_state(state, *function, cell, range);
            }
        }
    }

    fn group_key(&mut self, cell: Cell<'_>, range: BucketRange) -> &[u8] {
        self.key.clear();
        let mut series_values = cell.series.key_values.iter();
        for part in &self.plan.keys {
            match part {
                KeyPart::Series => self.key.extend(series_values.next().map_or(&[][..], Vec::as_slice)),
                KeyPart::Start(key) => write_nanos(key, cell.interval.starts.start.0, &mut self.key),
                KeyPart::Duration(key) => write_nanos(key, buckets::start(range.start), &mut self.key),
            }
        }
        &self.key
    }

    /// Returns `None` if the cell lacks a column that the function needs, which a file with valid checksums never does.
    /// Quantiles are left to [`Self::update_quantiles`].
    fn update_state(
        &mut self,
        state: StateMut<'_>,
        function: CellFunction,
        cell: Cell<'_>,
        range: BucketRange,
    ) -> Option<()> {
        let weight = cell.weight();
        match (function, state) {
            (CellFunction::Count(measure, buckets), StateMut::Count(count)) => {
                count.add(self.histogram.count(cell, measure, buckets.intersection(range)) * weight);
            }
            (CellFunction::Sum(measure), StateMut::Sum(sum)) => {
                let total = cell.summary(measure)?.sum.cast_signed();
                sum.update_total(total.saturating_mul(weight.into()), cell.count() * weight);
            }
            (CellFunction::Min(measure), StateMut::Extreme(min)) => {
                min.update_i64(cell.summary(measure)?.min.cast_signed());
            }
            (CellFunction::Max(measure), StateMut::Extreme(max)) => {
                max.update_i64(cell.summary(measure)?.max.cast_signed());
            }
            (CellFunction::Exemplar, StateMut::PickedSpan(picked)) => {
                let duration = cell.summary(0)?.max;
                let key = OrderKey::integer(duration.cast_signed());
                if picked.would_pick(&key) {
                    let exemplar = cell.interval.exemplars.get(cell.index)?;
                    let start = cell.interval.starts.start.0.saturating_add(exemplar.start_offset);
                    let span = Span {
                        trace_id: exemplar.trace,
                        start: UnixNanos(start),
                        end: UnixNanos(start.saturating_add(duration)),
                        ..Span::default()
                    };
                    picked.offer(key, span, 0);
                }
            }
            _ => {}
        }
        Some(())
    }
}

/// Adds all cells at once, so that the sketch is allocated only once.
fn add_durations<'t>(cells: impl Iterator<Item = Cell<'t>> + Clone, measure: usize, quantile: &mut Quantile) {
    let summaries = cells.clone().filter_map(|cell| cell.summary(measure));
    let Some(summary) = summaries.reduce(DurationSummary::merged) else {
        return;
    };
    let total = cells.clone().map(|cell| cell.count() * cell.weight()).sum();
    let midpoints = buckets::midpoints();
    let durations = cells.flat_map(|cell| {
        let weight = cell.weight();
        cell.histogram(measure).map(move |(bucket, rows)| {
            let midpoint = midpoints.get(usize::from(bucket)).copied().unwrap_or(u64::MAX);
            (midpoint.max(summary.min).min(summary.max).cast_signed(), rows * weight)
        })
    });
    quantile.update_histogram(durations, total, (summary.min.cast_signed(), summary.max.cast_signed()));
}

const MAX_REMEMBERED_SERIES: usize = 50_000;
const MAX_PENDING_CELLS: usize = 50_000;
