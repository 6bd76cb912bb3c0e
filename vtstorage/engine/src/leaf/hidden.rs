//! Finds the rows that a [restricted query](common_plan::query::parts::RestrictedQuery) leaves out.

use super::filter::RowFilter;
use super::fragments::TraceWindow;
use super::query::LeafQuery;
use common_model::ids::TenantId;
use common_plan::contract::QueryError;
use common_plan::query::parts::{HiddenSpans, HiddenTraceMatcher, HiddenTraces};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{RowSet, RowSource};

/// The hidden spans of a query. Most queries have none.
pub(super) struct HiddenRowFilter(Vec<CompiledHiddenSpans>);

struct CompiledHiddenSpans {
    spans: HiddenSpans,
    starts: RowFilter,
    traces: HiddenTraceMatcher,
}

impl HiddenRowFilter {
    pub(super) fn compile(hidden: Vec<HiddenSpans>) -> Result<Self, QueryError> {
        let mut compiled = Vec::new();
        for spans in hidden {
            compiled.push(CompiledHiddenSpans {
                starts: RowFilter::compile(&spans.starts.to_filter())?,
                traces: spans.traces.compile(),
                spans,
            });
        }
        Ok(Self(compiled))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the hidden rows from `rows`, which must belong to `tenant`.
    pub(super) fn remove_from(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        rows: &mut RowSet,
    ) -> Result<(), StorageError> {
        for hidden in &self.0 {
            let in_time = hidden.starts.filter_candidates(source, tenant, rows.clone())?;
            if in_time.is_empty() {
                continue;
            }
            let mut removed = RowSet::empty(rows.row_count());
            for (trace, trace_rows) in source.trace_runs(tenant, &in_time)? {
                if hidden.traces.matches(trace) {
                    removed.insert_range(trace_rows);
                }
            }
            removed.intersect(&in_time);
            rows.subtract(&removed);
        }
        Ok(())
    }

    /// Returns the blocks in the query's time range that may have hidden rows. Reads none of them.
    pub(super) fn blocks(&self, query: &Arc<LeafQuery>) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        let mut blocks: Vec<Arc<StoredBlock>> = Vec::new();
        for CompiledHiddenSpans { spans, .. } in &self.0 {
            let starts = spans.starts.intersection(&query.plan.range.into());
            let Some(window) = starts.bounds().map(TraceWindow::new) else {
                continue;
            };
            match &spans.traces {
                HiddenTraces::Listed(traces) => blocks.extend(window.blocks_with(query, traces)?),
                HiddenTraces::Unlisted { slots, .. } => {
                    let is_affected = |block: &Arc<StoredBlock>| {
                        starts.overlaps(block.summary.starts()) && reads_any_slot(query, block, slots)
                    };
                    blocks.extend(window.blocks(query).into_iter().filter(is_affected));
                }
            }
        }
        blocks.sort_by_key(|block| (block.day, block.id));
        blocks.dedup_by_key(|block| (block.day, block.id));
        Ok(blocks)
    }
}

/// True if the query reads one of the marked slots from the block.
fn reads_any_slot(query: &LeafQuery, block: &StoredBlock, marked: &[bool]) -> bool {
    let slots = query.slots_at(block.epoch());
    slots.is_none_or(|slots| slots.iter().any(|slot| marked.get(usize::from(slot.0)) == Some(&true)))
}
