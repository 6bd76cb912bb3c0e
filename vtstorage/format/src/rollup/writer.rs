//! Writes a rollup: the most useful levels and columns that fit into its budget of bytes.

use super::CellDetail::{Counts, Durations, Exemplars};
use super::Projection::{Operations, Services};
use super::section::append_header;
use super::series::SeriesTable;
use super::{
    ByteList, CellCounts, CellDetail, Cells, INTERVAL_NANOS, MeasureSections, Projection, RollupContents, RollupHeader,
    RollupInterval, RollupKind, RollupLevel, RollupScope, RollupTier, Section, StoredProjection,
};
use vtstorage_disk::error::StorageError;

// Indexes into `INTERVAL_NANOS`.
const SECONDS: usize = 0;
pub(super) const MINUTES: usize = 1;
const FIVE_MINUTES: usize = 2;
const HOURS: usize = 3;
const DAYS: usize = 5;

/// What to store, most useful per byte first. Each entry includes the longer intervals.
const PRIORITIES: [(Projection, CellDetail, usize); 20] = [
    (Services, Counts, FIVE_MINUTES),
    (Operations, Counts, DAYS),
    (Services, Durations, DAYS),
    (Operations, Durations, DAYS),
    (Services, Durations, HOURS),
    (Operations, Counts, FIVE_MINUTES),
    (Services, Durations, FIVE_MINUTES),
    (Services, Counts, MINUTES),
    (Operations, Durations, FIVE_MINUTES),
    (Operations, Counts, MINUTES),
    (Services, Exemplars, FIVE_MINUTES),
    (Services, Durations, MINUTES),
    (Operations, Exemplars, FIVE_MINUTES),
    (Operations, Durations, MINUTES),
    (Services, Exemplars, MINUTES),
    (Operations, Exemplars, MINUTES),
    (Services, Counts, SECONDS),
    (Services, Durations, SECONDS),
    (Operations, Counts, SECONDS),
    (Operations, Durations, SECONDS),
];

/// Queries of errors need all details and measures. The rest only makes the rollup eligible for higher tiers.
const ERROR_PRIORITIES: [(Projection, CellDetail, usize); 8] = [
    (Operations, Counts, DAYS),
    (Operations, Durations, DAYS),
    (Services, Counts, DAYS),
    (Services, Durations, DAYS),
    (Operations, Counts, MINUTES),
    (Operations, Durations, MINUTES),
    (Operations, Counts, SECONDS),
    (Operations, Durations, SECONDS),
];

/// Errors are spread over many other rows, so even sparse cells are faster than a scan. With fewer errors than this,
/// an interval below an hour would be mostly overhead.
const MIN_ERRORS_PER_INTERVAL: u64 = 8;
const MIN_ERRORS_PER_SHORT_INTERVAL: u64 = 64;

/// Intervals below an hour are not stored with fewer rows per cell, because a scan is faster.
const MIN_ROWS_PER_CELL: u64 = 3;
/// The same for intervals below a minute, which are worth their space only where a scan of a few minutes is slow.
const MIN_ROWS_PER_SHORT_CELL: u64 = 32;
/// A level is stored only if it divides the number of cells of the next shorter one by at least this.
const MIN_CELL_REDUCTION: usize = 2;
/// Approximate bytes that an interval adds to the list of its level, for each [`CellDetail`].
const BYTES_PER_ENTRY: usize = 24;

/// The cells of each interval of one length, in time order.
pub(super) type LevelCells = Vec<Cells>;

pub(super) trait LevelSource {
    /// Returns at least the columns that `detail` adds, or `None` if they are not known for intervals of this length.
    /// The intervals and the order of their cells must not depend on `detail`.
    fn cells(
        &mut self,
        projection: Projection,
        length: usize,
        detail: CellDetail,
    ) -> Result<Option<LevelCells>, StorageError>;
}

/// A level that is worth storing, and what is stored of it so far.
struct Candidate {
    projection: Projection,
    length: usize,
    /// The level also serves in place of the omitted ones up to this length.
    longest_served: usize,
    detail: Option<CellDetail>,
    intervals: Vec<RollupInterval>,
}

/// Returns the header and the bytes of a rollup without contents.
pub fn write_empty(scope: RollupScope) -> Result<(RollupHeader, Vec<u8>), StorageError> {
    let header = RollupHeader { scope, contents: None };
    let mut file = Vec::new();
    append_header(&header, &mut file)?;
    Ok((header, file))
}

/// Returns the header and the bytes of a rollup whose contents take at most about `budget` bytes.
pub(super) fn write(
    source: &mut impl LevelSource,
    series: &SeriesTable,
    scope: RollupScope,
    budget: usize,
) -> Result<(RollupHeader, Vec<u8>), StorageError> {
    let mut candidates = find_candidates(source, &scope)?;
    let mut writer = LevelWriter {
        file: Vec::new(),
        budget,
        series,
        series_sections: [None; 2],
    };
    let mut refused = Vec::new();
    let priorities = match scope.kind {
        RollupKind::Spans | RollupKind::Calls => &PRIORITIES[..],
        RollupKind::Errors => &ERROR_PRIORITIES[..],
    };
    for &(projection, detail, length) in priorities {
        for candidate in &mut candidates {
            let is_due = candidate.projection == projection
                && candidate.longest_served >= length
                && candidate.detail == detail.previous();
            if !is_due || refused.contains(&(projection, detail)) {
                continue;
            }
            let is_stored = match source.cells(projection, candidate.length, detail)? {
                Some(cells) => writer.try_add(candidate, &cells, detail)?,
                None => false,
            };
            if !is_stored {
                refused.push((projection, detail));
            }
        }
    }
    writer.finish(&candidates, scope)
}

/// True if intervals of this length are not stored with so few rows.
pub(super) fn is_too_sparse(length: usize, rows: u64, cells: usize) -> bool {
    length < HOURS && rows < cells as u64 * MIN_ROWS_PER_CELL
}

/// Returns the length of the shortest intervals that may be stored.
fn shortest_length(scope: &RollupScope, projection: Projection) -> usize {
    match (scope.tier, scope.kind, projection) {
        // The rollups inside a higher tier have the short intervals.
        (RollupTier::Group | RollupTier::Day, ..) => HOURS,
        // Charts of short ranges, and the ends of a service graph's range, whose scan joins traces.
        (_, RollupKind::Spans, Services) | (_, RollupKind::Calls | RollupKind::Errors, _) => SECONDS,
        // These have the most cells, and the shipped dashboards do not use steps below a minute.
        (_, RollupKind::Spans, Operations) => MINUTES,
    }
}

/// Returns the levels of each projection, longest intervals first.
fn find_candidates(source: &mut impl LevelSource, scope: &RollupScope) -> Result<Vec<Candidate>, StorageError> {
    let mut candidates: Vec<Candidate> = Vec::new();
    for projection in Projection::ALL {
        let mut max_cells = usize::MAX;
        for length in shortest_length(scope, projection)..INTERVAL_NANOS.len() {
            let Some(level) = source.cells(projection, length, Counts)? else {
                continue;
            };
            let cell_count: usize = level.iter().map(|cells| cells.series.len()).sum();
            let row_count: u64 = level.iter().flat_map(|cells| &cells.counts).sum();
            let is_sparse = match scope.kind {
                RollupKind::Errors if length == SECONDS => {
                    row_count < level.len() as u64 * MIN_ERRORS_PER_SHORT_INTERVAL
                }
                _ if length == SECONDS => row_count < cell_count as u64 * MIN_ROWS_PER_SHORT_CELL,
                RollupKind::Spans | RollupKind::Calls => is_too_sparse(length, row_count, cell_count),
                RollupKind::Errors => length < HOURS && row_count < level.len() as u64 * MIN_ERRORS_PER_INTERVAL,
            };
            if is_sparse {
                continue;
            }
            if cell_count <= max_cells {
                max_cells = cell_count / MIN_CELL_REDUCTION;
                candidates.push(Candidate {
                    projection,
                    length,
                    longest_served: length,
                    detail: None,
                    intervals: Vec::new(),
                });
            } else if let Some(shorter) = candidates.last_mut() {
                shorter.longest_served = length;
            }
        }
    }
    candidates.reverse();
    Ok(candidates)
}

struct LevelWriter<'s> {
    file: Vec<u8>,
    /// The limit for `file`. It leaves room for the lists of intervals, which are written last.
    budget: usize,
    series: &'s SeriesTable,
    /// By projection. The keys are written with its first level.
    series_sections: [Option<Section<ByteList>>; 2],
}

impl LevelWriter<'_> {
    /// Adds the columns of `detail` to a level. Returns false, and changes nothing, if they do not fit.
    fn try_add(
        &mut self,
        candidate: &mut Candidate,
        level: &[Cells],
        detail: CellDetail,
    ) -> Result<bool, StorageError> {
        let previous_length = self.file.len();
        let budget = self.budget.saturating_sub(level.len() * BYTES_PER_ENTRY);
        let series = match self.series_sections[candidate.projection as usize] {
            Some(section) => section,
            None => Section::append_keys(&self.series.project(candidate.projection).keys, &mut self.file)?,
        };
        let mut intervals = Vec::with_capacity(level.len());
        for (index, cells) in level.iter().enumerate() {
            intervals.push(self.add_columns(candidate.intervals.get(index), cells, detail)?);
            if self.file.len() > budget {
                self.file.truncate(previous_length);
                return Ok(false);
            }
        }
        self.budget = budget;
        self.series_sections[candidate.projection as usize] = Some(series);
        candidate.detail = Some(detail);
        candidate.intervals = intervals;
        Ok(true)
    }

    fn add_columns(
        &mut self,
        stored: Option<&RollupInterval>,
        cells: &Cells,
        detail: CellDetail,
    ) -> Result<RollupInterval, StorageError> {
        let Some(mut interval) = stored.cloned() else {
            let counts = CellCounts {
                series: cells.series.clone(),
                counts: cells.counts.clone(),
            };
            return Ok(RollupInterval {
                starts: cells.starts,
                counts: Section::append(&counts, &mut self.file)?,
                measures: Vec::new(),
                exemplars: None,
            });
        };
        if detail == Exemplars {
            interval.exemplars = Some(Section::append(&cells.exemplars, &mut self.file)?);
            return Ok(interval);
        }
        for measure in &cells.measures {
            interval.measures.push(MeasureSections {
                summaries: Section::append(&measure.summaries, &mut self.file)?,
                histograms: Section::append(&measure.histograms, &mut self.file)?,
            });
        }
        Ok(interval)
    }

    fn finish(mut self, candidates: &[Candidate], scope: RollupScope) -> Result<(RollupHeader, Vec<u8>), StorageError> {
        if self.series_sections.iter().all(Option::is_none) {
            return write_empty(scope);
        }
        let without_levels = |series| StoredProjection {
            series,
            levels: Vec::new(),
        };
        let mut projections = self.series_sections.map(|series| series.map(without_levels));
        for candidate in candidates {
            if let (Some(detail), Some(stored)) = (candidate.detail, &mut projections[candidate.projection as usize]) {
                stored.levels.push(RollupLevel {
                    length: candidate.length,
                    detail,
                    intervals: Section::append(&candidate.intervals, &mut self.file)?,
                });
            }
        }
        let folded = Section::append_keys(&self.series.keys_of_folded_services(), &mut self.file)?;
        let contents = Some(RollupContents { projections, folded });
        let header = RollupHeader { scope, contents };
        append_header(&header, &mut self.file)?;
        Ok((header, self.file))
    }
}
