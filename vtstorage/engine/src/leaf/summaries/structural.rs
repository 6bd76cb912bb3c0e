//! Rules out traces by the structural relations between their spans, without reading the traces in full. Most traces
//! are in a single block, where each span stores the row of its parent. There, conditions are evaluated for all traces
//! together, column by column.

use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use common_model::ids::{SpanId, TenantId};
use common_plan::contract::QueryError;
use common_plan::query::traces::{RelationMode, SpanRelation, SpanSelector, SpanSetStage, candidate_filter};
use common_plan::query::{Column, SpanField, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource as _};

/// A span with more ancestors than this is assumed to have a matching one.
const MAX_DEPTH: usize = 64;

/// Computes a superset of the spans that remain after the stages of a query, for traces that are complete within a
/// block.
pub(super) struct StructuralFilter(Vec<RelaxedSelector>);

/// An approximation of a [`SpanSelector`] that selects at least the same spans.
enum RelaxedSelector {
    Spans(RowFilter),
    Stages(Vec<RelaxedSelector>),
    /// The spans of both sides, in traces that have spans on each side.
    Both(Box<(RelaxedSelector, RelaxedSelector)>),
    Either(Box<(RelaxedSelector, RelaxedSelector)>),
    Related(SpanRelation, RelationMode, Box<(RelaxedSelector, RelaxedSelector)>),
}

impl StructuralFilter {
    /// Returns `None` if the stages have no structural conditions. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        if !has_structural_stage(stages) {
            return Ok(None);
        }
        let mut selectors = vec![RelaxedSelector::from_filter(filter)?];
        selectors.extend(RelaxedSelector::from_stages(stages)?);
        Ok(Some(Self(selectors)))
    }

    /// Returns for each trace whether it cannot match, assuming that these rows are all of its spans.
    pub(super) fn rules_out(
        &self,
        query: &LeafQuery,
        rows: &mut BlockRows<'_>,
        traces: &[Range<u32>],
    ) -> Result<Vec<bool>, StorageError> {
        let mut trace_rows = RowSet::empty(rows.row_count());
        traces.iter().for_each(|trace| trace_rows.insert_range(trace.clone()));
        let parents = parent_rows(rows)?;
        let mut forest = BlockSpanForest {
            rows,
            tenant: query.tenant(),
            traces,
            parents,
        };
        let remaining = forest.apply_stages(&self.0, trace_rows)?;
        let mut ruled_out: Vec<bool> = traces.iter().map(|trace| !remaining.contains_any(trace)).collect();
        // If spans share an id, only the span order of the whole trace determines which of them is the parent. Such
        // traces are kept.
        let ids = forest.span_ids()?;
        let mut sorted_ids: Vec<SpanId> = Vec::new();
        for (trace, is_ruled_out) in traces.iter().zip(&mut ruled_out).filter(|(_, ruled_out)| **ruled_out) {
            sorted_ids.clear();
            sorted_ids.extend(ids.get(trace.start as usize..trace.end as usize).unwrap_or_default());
            sorted_ids.sort_unstable();
            *is_ruled_out = sorted_ids.is_sorted_by(|a, b| a < b);
        }
        Ok(ruled_out)
    }
}

/// True if any stage relates spans to each other, so that a span can be dropped because another one is missing.
fn has_structural_stage(stages: &[SpanSetStage]) -> bool {
    fn is_structural(selector: &SpanSelector) -> bool {
        match selector {
            SpanSelector::Spans(_) => false,
            SpanSelector::Stages(stages) => has_structural_stage(stages),
            SpanSelector::Both(_) => true,
            SpanSelector::Either(sides) => is_structural(&sides.0) || is_structural(&sides.1),
            SpanSelector::Related { mode, sides, .. } => *mode != RelationMode::Unrelated || is_structural(&sides.1),
        }
    }
    stages
        .iter()
        .any(|stage| matches!(stage, SpanSetStage::Select(selector) if is_structural(selector)))
}

impl RelaxedSelector {
    fn from_filter(filter: &SpanFilter) -> Result<Self, QueryError> {
        Ok(Self::Spans(RowFilter::compile(&candidate_filter(filter, &[]))?))
    }

    /// Converts the selector stages. The other stages are skipped, because they may keep all spans.
    fn from_stages(stages: &[SpanSetStage]) -> Result<Vec<Self>, QueryError> {
        let selectors = stages.iter().filter_map(|stage| match stage {
            SpanSetStage::Select(selector) => Some(selector),
            SpanSetStage::GroupBy { .. } | SpanSetStage::Merge | SpanSetStage::Where { .. } => None,
        });
        selectors.map(Self::from_selector).collect()
    }

    fn from_selector(selector: &SpanSelector) -> Result<Self, QueryError> {
        let both = |sides: &(SpanSelector, SpanSelector)| {
            Ok::<_, QueryError>(Box::new((
                Self::from_selector(&sides.0)?,
                Self::from_selector(&sides.1)?,
            )))
        };
        Ok(match selector {
            SpanSelector::Spans(filter) => Self::from_filter(filter)?,
            SpanSelector::Stages(stages) => Self::Stages(Self::from_stages(stages)?),
            SpanSelector::Both(sides) => Self::Both(both(sides)?),
            SpanSelector::Either(sides) => Self::Either(both(sides)?),
            SpanSelector::Related { relation, mode, sides } => match mode {
                // A superset of the left side would exclude too many spans on the right, so the left side is ignored.
                RelationMode::Unrelated => Self::from_selector(&sides.1)?,
                RelationMode::Related | RelationMode::Both => Self::Related(*relation, *mode, both(sides)?),
            },
        })
    }
}

/// The spans of some traces in a block, with their parent links.
struct BlockSpanForest<'f, 'b> {
    rows: &'f mut BlockRows<'b>,
    tenant: TenantId,
    traces: &'f [Range<u32>],
    /// The parent row of each row of the block, or [`NO_PARENT`].
    parents: Vec<u32>,
}

/// Marks a row that has no parent in the block.
const NO_PARENT: u32 = u32::MAX;

impl BlockSpanForest<'_, '_> {
    fn apply_stages(&mut self, stages: &[RelaxedSelector], input: RowSet) -> Result<RowSet, StorageError> {
        stages
            .iter()
            .try_fold(input, |remaining, stage| self.select(stage, &remaining))
    }

    fn select(&mut self, selector: &RelaxedSelector, input: &RowSet) -> Result<RowSet, StorageError> {
        maybe_yield()?;
        Ok(match selector {
            RelaxedSelector::Spans(filter) => filter.filter_candidates(self.rows, self.tenant, input.clone())?,
            RelaxedSelector::Stages(stages) => self.apply_stages(stages, input.clone())?,
            RelaxedSelector::Either(sides) => {
                let mut selected = self.select(&sides.0, input)?;
                selected.union(&self.select(&sides.1, input)?);
                selected
            }
            RelaxedSelector::Both(sides) => {
                let left = self.select(&sides.0, input)?;
                let right = self.select(&sides.1, input)?;
                let mut both = RowSet::empty(input.row_count());
                let traces = self.traces.iter();
                traces
                    .filter(|trace| left.contains_any(trace) && right.contains_any(trace))
                    .for_each(|trace| both.insert_range((*trace).clone()));
                let mut selected = left;
                selected.union(&right);
                selected.intersect(&both);
                selected
            }
            RelaxedSelector::Related(relation, mode, sides) => {
                let left = self.select(&sides.0, input)?;
                let right = self.select(&sides.1, input)?;
                let mut related = self.related(*relation, &left, &right);
                if *mode == RelationMode::Both {
                    related.union(&self.related(relation.mirrored(), &right, &left));
                }
                related
            }
        })
    }

    /// Returns the rows of `input` that may have this relation to any row of `targets`.
    fn related(&self, relation: SpanRelation, targets: &RowSet, input: &RowSet) -> RowSet {
        let mut found = RowSet::empty(input.row_count());
        match relation {
            SpanRelation::Child => {
                let is_child = |row: &u32| self.parent(*row).is_some_and(|parent| targets.contains(parent));
                input.iter().filter(is_child).for_each(|row| found.insert(row));
            }
            SpanRelation::Descendant => {
                let is_descendant = |row: &u32| {
                    let ancestors = std::iter::successors(self.parent(*row), |row| self.parent(*row));
                    ancestors
                        .zip(0..)
                        .any(|(row, depth)| targets.contains(row) || depth == MAX_DEPTH)
                };
                input.iter().filter(is_descendant).for_each(|row| found.insert(row));
            }
            SpanRelation::Parent => {
                targets
                    .iter()
                    .filter_map(|row| self.parent(row))
                    .for_each(|row| found.insert(row));
                found.intersect(input);
            }
            SpanRelation::Ancestor => {
                for row in targets.iter() {
                    let mut ancestor = self.parent(row);
                    // The ancestors of an already visited row have been visited too.
                    while let Some(row) = ancestor.filter(|row| !found.contains(*row)) {
                        found.insert(row);
                        ancestor = self.parent(row);
                    }
                }
                found.intersect(input);
            }
            // Siblings may share a parent that is not stored, so none can be ruled out.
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

    /// Returns the span id of each row of the block.
    fn span_ids(&mut self) -> Result<Vec<SpanId>, StorageError> {
        let count = self.rows.row_count();
        let mut ids = vec![SpanId::default(); count as usize];
        let loaded = self
            .rows
            .load(&Column::Field(SpanField::SpanId), &RowSet::from_range(count, 0..count))?;
        if let Some(LoadedColumn {
            rows,
            values: LoadedValues::SpanIds(found),
        }) = loaded
        {
            for (row, id) in rows.row_numbers(found.len()).zip(found) {
                if let Some(slot) = ids.get_mut(row as usize) {
                    *slot = id;
                }
            }
        }
        Ok(ids)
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
