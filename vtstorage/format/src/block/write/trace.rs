//! Helpers for processing the rows of a trace while a block is written. Does no I/O.

use super::order::{RowRef, resolve_row};
use crate::batch::{SpanBatch, SpanRow};
use crate::codec::PREFETCH_BATCH_SIZE;
use common_model::ids::SpanId;
use common_model::time::NANOS_PER_DAY;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;

/// A span row of a trace, with its batch and position.
#[derive(Clone, Copy)]
pub(super) struct TraceRow<'a> {
    /// Index of the batch among the input batches.
    pub(super) batch_index: u32,
    pub(super) batch: &'a SpanBatch,
    /// Index of the row in the batch.
    pub(super) row_index: usize,
    pub(super) span: &'a SpanRow,
}

impl<'a> TraceRow<'a> {
    pub(super) fn find(batches: &'a [Arc<SpanBatch>], row_ref: RowRef) -> Option<Self> {
        let (batch, span) = resolve_row(batches, row_ref)?;
        Some(Self {
            batch_index: row_ref.batch,
            batch,
            row_index: row_ref.row as usize,
            span,
        })
    }
}

/// Counts spans by start minute of the day.
#[derive(Default)]
pub(super) struct MinuteHistogram {
    counts: BTreeMap<u16, u32>,
    /// The current minute and its count that is not in `counts` yet. This avoids most map lookups, because the spans of
    /// a trace start close together.
    pending: (u16, u32),
}

impl MinuteHistogram {
    pub(super) fn add(&mut self, start: u64) {
        let minute = (start % NANOS_PER_DAY / 60_000_000_000) as u16;
        if minute != self.pending.0 {
            self.flush_pending();
            self.pending.0 = minute;
        }
        self.pending.1 += 1;
    }

    fn flush_pending(&mut self) {
        let (minute, spans) = std::mem::take(&mut self.pending);
        if spans > 0 {
            *self.counts.entry(minute).or_default() += spans;
        }
    }

    pub(super) fn finish(mut self) -> Vec<(u16, u32)> {
        self.flush_pending();
        self.counts.into_iter().collect()
    }
}

/// Number of cells in a CPU cache line.
const CELLS_PER_CACHE_LINE: usize = 4;

/// Prefetches the first rows and their cells into the CPU cache, and returns how many rows it covered. The rows are
/// scattered in memory, so overlapping their cache misses is faster than taking them one at a time.
pub(super) fn prefetch_rows(batches: &[Arc<SpanBatch>], rows: &[RowRef]) -> usize {
    let rows = rows.get(..PREFETCH_BATCH_SIZE).unwrap_or(rows);
    let found = || {
        rows.iter()
            .filter_map(|row_ref| Some((row_ref, resolve_row(batches, *row_ref)?)))
    };
    black_box(found().fold(0, |checksum, (_, (_, row))| checksum ^ row.cells_end));
    let touch_cache_lines = |(row_ref, (batch, _)): (&RowRef, (&SpanBatch, &SpanRow))| {
        let cells = batch.row_cells(row_ref.row as usize);
        let last = cells.last().map_or(0, |cell| cell.column);
        let others = cells.iter().step_by(CELLS_PER_CACHE_LINE);
        others.fold(last, |checksum, cell| checksum ^ cell.column)
    };
    black_box(
        found()
            .map(touch_cache_lines)
            .fold(0, |checksum, cells| checksum ^ cells),
    );
    rows.len()
}

/// Maps span ids to row offsets within a trace, to resolve [parents](common_model::span::parents).
pub(super) enum SpanIdIndex {
    Linear(Vec<SpanId>),
    Hashed(HashMap<SpanId, u32>),
}

/// Maximum number of rows for which a linear search is used.
const MAX_LINEAR_SEARCH_ROWS: usize = 24;

impl SpanIdIndex {
    pub(super) fn new(rows: &[TraceRow<'_>]) -> Self {
        let ids = rows.iter().map(|row| row.span.span_id);
        if rows.len() <= MAX_LINEAR_SEARCH_ROWS {
            Self::Linear(ids.collect())
        } else {
            // In reverse, so that the first row with an id replaces the others.
            Self::Hashed(ids.zip(0..rows.len() as u32).rev().collect())
        }
    }

    pub(super) fn row_offset(&self, id: SpanId) -> Option<u32> {
        match self {
            _ if id.is_zero() => None,
            Self::Linear(ids) => ids
                .iter()
                .position(|candidate| *candidate == id)
                .map(|offset| offset as u32),
            Self::Hashed(ids) => ids.get(&id).copied(),
        }
    }
}
