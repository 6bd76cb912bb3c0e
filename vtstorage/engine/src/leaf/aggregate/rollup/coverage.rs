//! Records which rows of which blocks a query has counted from rollups, so that its scan counts exactly the others.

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

/// For each block that a rollup was used for, the start times whose rows still have to be scanned, in ascending order.
#[derive(Default)]
pub(in crate::leaf::aggregate) struct RollupCoverage(HashMap<(Date, BlockId), Arc<[TimeRange]>>);

impl RollupCoverage {
    pub(super) fn insert(&mut self, blocks: &[Arc<StoredBlock>], remaining: Vec<TimeRange>) {
        let remaining: Arc<[TimeRange]> = remaining.into();
        let entry = |block: &Arc<StoredBlock>| ((block.day, block.id), remaining.clone());
        let has_counted_rows = |block: &&Arc<StoredBlock>| {
            let starts = [block.summary.min_start, block.summary.max_start].map(UnixNanos);
            let next = remaining.partition_point(|range| range.end < starts[0]);
            !(remaining.get(next)).is_some_and(|range| starts.iter().all(|start| range.contains(*start)))
        };
        self.0.extend(blocks.iter().filter(has_counted_rows).map(entry));
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(in crate::leaf::aggregate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if a rollup was used for the block, though perhaps not for all of its rows.
    pub(in crate::leaf::aggregate) fn includes(&self, block: &StoredBlock) -> bool {
        self.0.contains_key(&(block.day, block.id))
    }

    /// True if the block has rows that are not counted yet.
    pub(in crate::leaf::aggregate) fn needs_scan(&self, block: &StoredBlock) -> bool {
        let remaining = self.0.get(&(block.day, block.id));
        remaining.is_none_or(|remaining| overlaps_any(remaining, block.summary.min_start, block.summary.max_start))
    }

    /// Removes the rows that are already counted.
    pub(in crate::leaf::aggregate) fn remove_counted(
        &self,
        block: &StoredBlock,
        source: &mut dyn RowSource,
        rows: &mut RowSet,
    ) -> Result<(), StorageError> {
        let Some(remaining) = self.0.get(&(block.day, block.id)) else {
            return Ok(());
        };
        let starts = source.load(&Column::Field(SpanField::Start), rows)?;
        let row_numbers: Vec<u32> = rows.iter().collect();
        let mut kept = RowSet::empty(rows.row_count());
        for_each_int(starts.as_ref(), &MatchedRows::new(rows), |position, start| {
            let start = start.cast_unsigned();
            if let Some(row) = row_numbers
                .get(position)
                .filter(|_| overlaps_any(remaining, start, start))
            {
                kept.insert(*row);
            }
        });
        *rows = kept;
        Ok(())
    }
}

fn overlaps_any(sorted: &[TimeRange], first: u64, last: u64) -> bool {
    let next = sorted.partition_point(|range| range.end < UnixNanos(first));
    sorted.get(next).is_some_and(|range| range.start <= UnixNanos(last))
}
