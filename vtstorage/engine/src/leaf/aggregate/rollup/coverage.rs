//! Records which rows of which blocks a query has counted from rollups, so that its scan counts exactly the others.

use super::spans;
use crate::leaf::aggregate::graph::for_each_int;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::query::LeafQuery;
use crate::store::RollupTree;
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{Column, SpanField};
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockRows, SlotRowSelection, StoredBlock};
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

/// The slots of a tree that shares its blocks with other trees.
pub(super) struct SlotPart {
    tenant: TenantId,
    slots: SlotSet,
    slot_count: u16,
    part_count: usize,
}

impl SlotPart {
    /// Returns `None` if the tree has all slots of the query.
    pub(super) fn from_tree(query: &LeafQuery, tree: &RollupTree) -> Option<Arc<Self>> {
        if tree.part_count == 1 {
            return None;
        }
        Some(Arc::new(Self {
            tenant: query.tenant(),
            slots: tree.slots.clone()?,
            slot_count: query.slot_count()?,
            part_count: tree.part_count,
        }))
    }

    fn retain_rows(&self, source: &mut BlockRows<'_>, rows: &mut RowSet) -> Result<(), StorageError> {
        match source.rows_in_slots(self.tenant, self.slot_count, &self.slots)? {
            SlotRowSelection::All => {}
            SlotRowSelection::Some(kept) => rows.intersect(&kept),
            SlotRowSelection::Nothing => *rows = RowSet::empty(rows.row_count()),
        }
        Ok(())
    }
}

/// The rows of one tree that are not counted yet.
#[derive(Clone)]
pub(super) struct UncountedRows {
    /// `None` for all slots of the query.
    pub(super) part: Option<Arc<SlotPart>>,
    /// `None` for all rows of these slots.
    pub(super) remaining: Option<Arc<RemainingRows>>,
    /// Their calls depend on no span that starts later.
    pub(super) last_related_start: UnixNanos,
}

/// What remains of the blocks that were counted in part.
#[derive(Default)]
pub(in crate::leaf::aggregate) struct RollupCoverage {
    /// A tree that has counted all its rows of a block has no entry.
    partial: HashMap<(Date, BlockId), Vec<UncountedRows>>,
    last_related_starts: HashMap<(Date, BlockId), UnixNanos>,
}

impl RemainingRows {
    /// True if any of the rows may start within `range`.
    pub(super) fn overlaps(&self, range: TimeRange) -> bool {
        overlaps(
            self.folded.as_ref().map_or(&self.starts, |folded| &folded.starts),
            range,
        )
    }

    /// Returns those of the `rows` that remain.
    fn select(&self, source: &mut dyn RowSource, rows: &RowSet) -> Result<RowSet, StorageError> {
        let mut kept = rows_within(source, rows, &self.starts)?;
        if let Some(folded) = &self.folded {
            let of_services = spans::rows_of_services(source, rows, &folded.services)?;
            kept.union(&rows_within(source, &of_services, &folded.starts)?);
        }
        Ok(kept)
    }
}

impl RollupCoverage {
    /// Records that a block must be scanned for these rows. Each tree may call this once per block.
    pub(super) fn insert(&mut self, block: &StoredBlock, mut rows: UncountedRows) {
        let key = (block.day, block.id);
        let last_start = self.last_related_starts.entry(key).or_insert(rows.last_related_start);
        *last_start = rows.last_related_start.max(*last_start);
        rows.remaining
            .take_if(|remaining| covers(&remaining.starts, block.summary.starts()));
        if rows.part.is_none() && rows.remaining.is_none() {
            return;
        }
        let part_count = rows.part.as_ref().map_or(1, |part| part.part_count);
        let parts = self.partial.entry(key).or_default();
        parts.push(rows);
        // An ordinary scan can use the counts in block headers, and cached calls.
        if parts.len() == part_count && parts.iter().all(|rows| rows.remaining.is_none()) {
            self.partial.remove(&key);
        }
    }

    /// Returns a time after which no span starts that the remaining calls of a block depend on. A rollup knows this, and
    /// spares the scan at the start of a long range a search in every later partition.
    pub(in crate::leaf::aggregate) fn last_related_start(&self, block: &StoredBlock) -> UnixNanos {
        let known = self.last_related_starts.get(&(block.day, block.id));
        known.copied().unwrap_or(UnixNanos::MAX)
    }

    /// True if some rows of a block to scan were counted from a rollup.
    pub(in crate::leaf::aggregate) fn includes(&self, block: &StoredBlock) -> bool {
        self.partial.contains_key(&(block.day, block.id))
    }

    /// Removes the rows that are already counted.
    pub(in crate::leaf::aggregate) fn remove_counted(
        &self,
        block: &StoredBlock,
        source: &mut BlockRows<'_>,
        rows: &mut RowSet,
    ) -> Result<(), StorageError> {
        let Some(parts) = self.partial.get(&(block.day, block.id)) else {
            return Ok(());
        };
        let mut kept = RowSet::empty(rows.row_count());
        for uncounted in parts {
            let mut selected = rows.clone();
            if let Some(part) = &uncounted.part {
                part.retain_rows(source, &mut selected)?;
            }
            if let Some(remaining) = &uncounted.remaining {
                selected = remaining.select(source, &selected)?;
            }
            kept.union(&selected);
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
