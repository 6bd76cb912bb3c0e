//! Locates the parts of many traces in blocks. Each block is read once for all of them.

use super::window::{BlockWithTraces, TraceWindow};
use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use hashbrown::HashMap;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockRows, StoredBlock};
use vtstorage_format::rows::RowSource as _;

/// Distinct traces, numbered in the order of their hashes, which is the order of rows in a block.
pub(super) struct NumberedTraces {
    pub(super) ids: Vec<TraceId>,
    numbers: HashMap<TraceId, u32>,
}

impl NumberedTraces {
    /// `traces` may contain duplicates.
    pub(super) fn new(traces: &[TraceId]) -> Self {
        let mut hashed: Vec<(u64, TraceId)> = traces.iter().map(|id| (id.hash(), *id)).collect();
        hashed.sort_unstable();
        hashed.dedup();
        let ids: Vec<TraceId> = hashed.into_iter().map(|(_, id)| id).collect();
        let mut numbers = HashMap::with_capacity(ids.len());
        numbers.extend(ids.iter().copied().zip(0..));
        Self { ids, numbers }
    }

    pub(super) fn number(&self, id: &TraceId) -> Option<u32> {
        self.numbers.get(id).copied()
    }
}

/// The rows of one trace in one block.
#[derive(Clone, Debug)]
pub(super) struct TracePart {
    /// The trace's number in its [`NumberedTraces`].
    pub(super) trace: u32,
    pub(super) rows: Range<u32>,
}

/// The parts of a set of traces in one block.
pub(super) struct BlockTraceParts {
    pub(super) block: Arc<StoredBlock>,
    /// Ordered by trace, and therefore by row.
    pub(super) parts: Vec<TracePart>,
}

impl BlockTraceParts {
    /// Finds the parts of `traces` within the query's extent in those of `blocks` that have any. Returns each block with
    /// the result of `examine`, which runs while it is open.
    pub(super) fn find<T: Send + 'static>(
        query: &Arc<LeafQuery>,
        blocks: Vec<BlockWithTraces>,
        traces: &Arc<NumberedTraces>,
        examine: impl Fn(&LeafQuery, &mut BlockRows<'_>, &[TracePart]) -> Result<T, StorageError> + Send + Sync + 'static,
    ) -> Result<Vec<(Self, T)>, StorageError> {
        let shared = query.clone();
        let traces = traces.clone();
        let found = fanout::map_in_parallel(query, blocks, move |candidate| {
            shared.read_unrestricted_block(&candidate.block, |rows| {
                let parts = find_parts_in_block(&shared, rows, &candidate, &traces)?;
                if parts.is_empty() {
                    return Ok(None);
                }
                let examined = examine(&shared, rows, &parts)?;
                let block = candidate.block.clone();
                Ok(Some((Self { block, parts }, examined)))
            })
        })?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the parts of the traces with these numbers.
    pub(super) fn parts_for(&self, traces: Range<u32>) -> &[TracePart] {
        let first = self.parts.partition_point(|part| part.trace < traces.start);
        let end = self.parts.partition_point(|part| part.trace < traces.end);
        self.parts.get(first..end).debug_unwrap_or_default()
    }
}

/// Returns those of `traces` that the query's extent has in a head or block that overlaps the time range.
pub(in crate::leaf) fn stored_traces(query: &Arc<LeafQuery>, traces: &[TraceId]) -> Result<Vec<TraceId>, StorageError> {
    let traces = Arc::new(NumberedTraces::new(traces));
    let mut found: Vec<u32> = Vec::new();
    let blocks = TraceWindow::new(query.plan.range).blocks_with(query, &traces.ids)?;
    for (block, ()) in BlockTraceParts::find(query, blocks, &traces, |_, _, _| Ok(()))? {
        found.extend(block.parts.iter().map(|part| part.trace));
    }
    for head in query.candidate_heads() {
        for row in &head.batch.rows {
            let number = traces.number(&row.trace_id);
            found.extend(number.filter(|_| query.is_in_extent(head.batch.epoch, row.hash)));
        }
    }
    found.sort_unstable();
    found.dedup();
    let ids = found.into_iter().filter_map(|number| traces.ids.get(number as usize));
    Ok(ids.copied().collect())
}

fn find_parts_in_block(
    query: &LeafQuery,
    rows: &mut BlockRows<'_>,
    candidate: &BlockWithTraces,
    traces: &NumberedTraces,
) -> Result<Vec<TracePart>, StorageError> {
    let is_in_extent = |id: &TraceId| query.is_in_extent(candidate.block.epoch(), id.hash());
    let mut parts = Vec::new();
    let Some(indexed) = &candidate.traces else {
        for (id, rows) in rows.traces(query.tenant())? {
            if let Some(trace) = traces.number(&id).filter(|_| is_in_extent(&id)) {
                parts.push(TracePart { trace, rows });
            }
        }
        return Ok(parts);
    };
    let mut indexed = indexed.clone();
    indexed.sort_unstable();
    indexed.dedup();
    for trace in indexed {
        let Some(id) = traces.ids.get(trace as usize).filter(|id| is_in_extent(id)) else {
            continue;
        };
        let found = rows.trace_rows(query.tenant(), *id)?;
        if let (Some(first), Some(last)) = (found.first(), found.last()) {
            let rows = *first..last + 1;
            parts.push(TracePart { trace, rows });
        }
    }
    Ok(parts)
}
