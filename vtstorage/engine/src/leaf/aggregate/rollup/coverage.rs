//! Records which rows of which blocks a query has counted from rollups, so that its scan counts exactly the others.

use super::spans;
use crate::leaf::aggregate::graph::for_each_int;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{Column, SpanField};
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource};

/// The rows of a rollup's blocks that are not counted yet.
pub(super) struct RemainingRows {
    /// Their start times, in ascending order.
    pub(super) starts: Vec<TimeRange>,
    pub(super) folded: Option<FoldedRows>,
}

/// Further rows that remain because the rollup lacks their details.
pub(super) struct FoldedRows {
    /// As in the keys of series.
    pub(super) services: Vec<Vec<u8>>,
    pub(super) starts: Vec<TimeRange>,
}

/// What remains of the blocks that were counted in part.
#[derive(Default)]
pub(in crate::leaf::aggregate) struct RollupCoverage {
    partial: HashMap<(Date, BlockId), Arc<RemainingRows>>,
    pub(super) has_used_rollups: bool,
}

impl RemainingRows {
    /// True if any of the rows may start within `range`.
    pub(super) fn overlaps(&self, range: TimeRange) -> bool {
        overlaps(
            self.folded.as_ref().map_or(&self.starts, |folded| &folded.starts),
            range,
        )
    }
}

impl RollupCoverage {
    pub(super) fn insert(&mut self, block: &StoredBlock, remaining: &Arc<RemainingRows>) {
        if !covers(&remaining.starts, block.summary.starts()) {
            self.partial.insert((block.day, block.id), remaining.clone());
        }
    }

    pub(in crate::leaf::aggregate) fn is_empty(&self) -> bool {
        !self.has_used_rollups
    }

    /// Returns `None` if all rows of a block to scan remain.
    fn remaining(&self, block: &StoredBlock) -> Option<&RemainingRows> {
        self.partial.get(&(block.day, block.id)).map(Arc::as_ref)
    }

    /// True if some rows of a block to scan were counted from a rollup.
    pub(in crate::leaf::aggregate) fn includes(&self, block: &StoredBlock) -> bool {
        self.remaining(block).is_some()
    }

    /// Removes the rows that are already counted.
    pub(in crate::leaf::aggregate) fn remove_counted(
        &self,
        block: &StoredBlock,
        source: &mut dyn RowSource,
        rows: &mut RowSet,
    ) -> Result<(), StorageError> {
        let Some(remaining) = self.remaining(block) else {
            return Ok(());
        };
        let mut kept = rows_within(source, rows, &remaining.starts)?;
        if let Some(folded) = &remaining.folded {
            let of_services = spans::rows_of_services(source, rows, &folded.services)?;
            kept.union(&rows_within(source, &of_services, &folded.starts)?);
        }
        *rows = kept;
        Ok(())
    }
}

/// Returns those `rows` that start in any of the `sorted` ranges.
fn rows_within(source: &mut dyn RowSource, rows: &RowSet, sorted: &[TimeRange]) -> Result<RowSet, StorageError> {
    let mut kept = RowSet::empty(rows.row_count());
    if sorted.is_empty() || rows.is_empty() {
        return Ok(kept);
    }
    let starts = source.load(&Column::Field(SpanField::Start), rows)?;
    let row_numbers: Vec<u32> = rows.iter().collect();
    for_each_int(starts.as_ref(), &MatchedRows::new(rows), |position, start| {
        let start = UnixNanos(start.cast_unsigned());
        if let Some(row) = row_numbers.get(position)
            && overlaps(sorted, TimeRange::new(start, start))
        {
            kept.insert(*row);
        }
    });
    Ok(kept)
}

/// Returns those of the `sorted` ranges that overlap `other`.
pub(super) fn overlapping(sorted: &[TimeRange], other: TimeRange) -> impl Iterator<Item = &TimeRange> {
    let first = sorted.partition_point(|range| range.end < other.start);
    sorted
        .iter()
        .skip(first)
        .take_while(move |range| range.start <= other.end)
}

fn overlaps(sorted: &[TimeRange], other: TimeRange) -> bool {
    overlapping(sorted, other).next().is_some()
}

/// True if one of the `sorted` ranges contains all of `other`.
pub(super) fn covers(sorted: &[TimeRange], other: TimeRange) -> bool {
    let first = overlapping(sorted, other).next();
    first.is_some_and(|range| range.contains(other.start) && range.contains(other.end))
}
