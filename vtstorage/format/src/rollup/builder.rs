//! Aggregates rows into the cells of a rollup.

use super::built_levels::{BuiltLevels, Cell};
use super::series::SeriesTable;
use super::{INTERVAL_NANOS, RollupHeader, RollupScope, SeriesKey, interval_start, writer};
use common_model::ids::TraceId;
use common_model::time::UnixNanos;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

/// Limits the memory of a builder. Beyond it, the shortest intervals are given up.
const MAX_CELLS: usize = 400_000;
/// Approximate memory of a cell's rows and of the references to it.
const OVERHEAD_BYTES_PER_CELL: usize = 112;

/// Sparse intervals take most of a build's time, only to be omitted. A few blocks show how dense those of up to a minute
/// will be, because each block has a period of its own.
const ROWS_PER_DENSITY_CHECK: u64 = 1 << 17;

/// The [`interval_start`] and the series of a cell.
type CellKey = (u64, u32);

/// Builds a rollup of rows that have `N` durations each.
pub struct RollupBuilder<const N: usize> {
    series: SeriesTable,
    max_cells: usize,
    /// The level of `cells`, as an index into [`INTERVAL_NANOS`]. Past the last level, the rollup is abandoned.
    level: usize,
    cells: Vec<Cell<N>>,
    /// Indexes into `cells`. The cells themselves are too large to move whenever the table grows.
    indexes: HashMap<CellKey, u32>,
    rows: u64,
}

impl<const N: usize> RollupBuilder<N> {
    pub fn new(max_series: usize) -> Self {
        Self {
            series: SeriesTable::new(max_series),
            max_cells: MAX_CELLS,
            level: 0,
            cells: Vec::new(),
            indexes: HashMap::new(),
            rows: 0,
        }
    }

    /// Gives up the shortest intervals earlier, if that is needed to stay within about `bytes`.
    #[must_use]
    pub fn with_memory_limit(mut self, bytes: usize) -> Self {
        // Cells exist twice while their list grows, and while they are merged into the next level.
        let bytes_per_cell = 2 * size_of::<Cell<N>>() + OVERHEAD_BYTES_PER_CELL;
        self.max_cells = MAX_CELLS.min(bytes / bytes_per_cell);
        self
    }

    /// True if the rollup will have no contents. Further rows are ignored.
    pub fn is_abandoned(&self) -> bool {
        self.level >= INTERVAL_NANOS.len()
    }

    /// Gives the rollup no contents, so that queries scan its blocks.
    pub fn abandon(&mut self) {
        self.level = INTERVAL_NANOS.len();
        self.cells = Vec::new();
        self.indexes = HashMap::new();
    }

    /// Returns the number of the series with this key.
    pub fn series_number(&mut self, key: SeriesKey<'_>) -> Result<u32, StorageError> {
        if self.is_abandoned() {
            return Ok(0);
        }
        let number = self.series.number(key)?;
        if self.series.is_overfull() {
            self.abandon();
        }
        Ok(number)
    }

    /// Adds a row. The rollup has exemplars if all rows have a `trace`.
    #[inline]
    pub fn add(&mut self, series: u32, start: UnixNanos, durations: [u64; N], trace: Option<TraceId>) {
        if self.is_abandoned() {
            return;
        }
        // Aggregate functions treat larger numbers as text.
        if durations.iter().any(|duration| i64::try_from(*duration).is_err()) {
            return self.abandon();
        }
        self.cell(series, start.0).add(start.0, durations, trace);
        self.rows += 1;
        let is_sparse = self.rows.is_multiple_of(ROWS_PER_DENSITY_CHECK)
            && self.level <= writer::MINUTES
            && writer::is_too_sparse(self.level, self.rows, self.cells.len());
        if is_sparse || self.cells.len() > self.max_cells {
            self.lengthen_intervals();
        }
    }

    #[inline]
    fn cell(&mut self, series: u32, start: u64) -> &mut Cell<N> {
        let key = (interval_start(start, self.level), series);
        let index = *self.indexes.entry(key).or_insert_with(|| {
            self.cells.push(Cell::new(series));
            self.cells.len() as u32 - 1
        });
        &mut self.cells[index as usize]
    }

    /// Merges the cells into those of the next level.
    fn lengthen_intervals(&mut self) {
        self.level += 1;
        if self.is_abandoned() {
            return self.abandon();
        }
        self.indexes.clear();
        self.cells.shrink_to_fit();
        let merged = Vec::with_capacity(self.cells.len());
        for cell in std::mem::replace(&mut self.cells, merged) {
            self.cell(cell.series, cell.first_start).merge(&cell);
        }
    }

    /// Returns the header and the bytes of a file whose contents take at most about `budget` bytes.
    pub fn finish(mut self, scope: RollupScope, budget: usize) -> Result<(RollupHeader, Vec<u8>), StorageError> {
        if self.is_abandoned() {
            return writer::write_empty(scope);
        }
        drop(self.indexes);
        self.cells.shrink_to_fit();
        let counts = self.cells.iter().map(|cell| (cell.series, cell.row_count()));
        self.series.fold_sparse_services(counts);
        let mut source = BuiltLevels::new(&mut self.cells, self.level, &self.series);
        writer::write(&mut source, &self.series, scope, budget)
    }
}
