//! The parent-child structure of the traces in a block, where each span stores the row of its parent.

use super::locate::{TracePart, visible_rows};
use common_plan::query::traces::SpanRelation;
use common_plan::query::{Column, SpanField};
use std::iter::successors;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource as _};

/// A trace is irregular if a span has more ancestors than this. That covers cycles, and bounds the cost per span.
const MAX_DEPTH: usize = 64;

/// Marks a row that has no parent in the block.
const NO_PARENT: u32 = u32::MAX;

/// The *regular* traces of a block. Their stored parents are those that
/// [the rules](common_model::span::parents) give, because no span is superseded, shares its id, or is in a cycle.
#[derive(Default)]
pub(super) struct BlockForest {
    /// The parent row of each row of the block, or [`NO_PARENT`].
    parents: Vec<u32>,
    pub(super) regular_traces: Vec<TracePart>,
}

impl BlockForest {
    /// Each of `traces` must have all rows of its trace.
    pub(super) fn read(rows: &mut BlockRows<'_>, mut traces: Vec<TracePart>) -> Result<Self, StorageError> {
        let mut forest = Self {
            parents: parent_rows(rows)?,
            regular_traces: Vec::new(),
        };
        let visible = visible_rows(rows, &traces);
        let ids = span_ids(rows, &visible)?;
        let mut sorted_ids = Vec::new();
        traces.retain(|TracePart { rows, .. }| {
            sorted_ids.clear();
            sorted_ids.extend_from_slice(ids.get(rows.start as usize..rows.end as usize).unwrap_or_default());
            sorted_ids.sort_unstable();
            let is_regular = |row: u32| {
                // The horizon may have removed a parent.
                let has_known_parent = forest.parent(row).is_none_or(|parent| rows.contains(&parent));
                visible.contains(row) && has_known_parent && forest.ancestors(row).nth(MAX_DEPTH).is_none()
            };
            sorted_ids.is_sorted_by(|a, b| a < b) && rows.clone().all(is_regular)
        });
        forest.regular_traces = traces;
        Ok(forest)
    }

    /// Returns the rows of `input` that have this relation to any row of `targets`. For siblings it returns all of
    /// them, because they may share a parent that is not stored.
    pub(super) fn related(&self, relation: SpanRelation, targets: &RowSet, input: &RowSet) -> RowSet {
        let mut found = RowSet::empty(input.row_count());
        match relation {
            SpanRelation::Child => {
                let is_child = |row: &u32| self.parent(*row).is_some_and(|parent| targets.contains(parent));
                input.iter().filter(is_child).for_each(|row| found.insert(row));
            }
            SpanRelation::Descendant => {
                let is_descendant = |row: &u32| self.ancestors(*row).any(|row| targets.contains(row));
                input.iter().filter(is_descendant).for_each(|row| found.insert(row));
            }
            SpanRelation::Parent => {
                let parents = targets.iter().filter_map(|row| self.parent(row));
                parents.for_each(|row| found.insert(row));
                found.intersect(input);
            }
            SpanRelation::Ancestor => {
                let ancestors = targets.iter().flat_map(|row| self.ancestors(row));
                ancestors.for_each(|row| found.insert(row));
                found.intersect(input);
            }
            SpanRelation::Sibling => return input.clone(),
        }
        found
    }

    fn parent(&self, row: u32) -> Option<u32> {
        self.parents
            .get(row as usize)
            .copied()
            .filter(|parent| *parent != NO_PARENT)
    }

    fn ancestors(&self, row: u32) -> impl Iterator<Item = u32> {
        successors(self.parent(row), |row| self.parent(*row))
    }
}

/// Returns the parent row of each row of a block, or [`NO_PARENT`].
fn parent_rows(rows: &mut BlockRows<'_>) -> Result<Vec<u32>, StorageError> {
    let index = rows.parent_index()?;
    let mut ends = index.trace_ends.iter().map(|end| end as u32);
    let mut start = 0;
    let mut end = ends.next().unwrap_or(NO_PARENT);
    let parent = |(row, offset): (u32, u64)| {
        if row >= end {
            (start, end) = (end, ends.next().unwrap_or(NO_PARENT));
        }
        match offset {
            0 => NO_PARENT,
            offset => start + offset as u32 - 1,
        }
    };
    Ok((0..).zip(index.parent_offsets.iter()).map(parent).collect())
}

/// Returns a number for each row of the block. Those of `selection` are their span ids.
fn span_ids(rows: &mut BlockRows<'_>, selection: &RowSet) -> Result<Vec<u64>, StorageError> {
    let mut ids = vec![0; rows.row_count() as usize];
    if let Some(LoadedColumn {
        rows,
        values: LoadedValues::SpanIds(found),
    }) = rows.load(&Column::Field(SpanField::SpanId), selection)?
    {
        for (row, id) in rows.row_numbers(found.len()).zip(found) {
            if let Some(slot) = ids.get_mut(row as usize) {
                *slot = u64::from_ne_bytes(id.0);
            }
        }
    }
    Ok(ids)
}
