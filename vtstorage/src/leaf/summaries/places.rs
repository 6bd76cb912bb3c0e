//! Locates the parts of many traces in blocks. Each block is read once for all of them.

use super::window::{BlockWithTraces, TraceWindow};
use crate::engine::block::{BlockRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSource as _;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use common::ids::TraceId;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Distinct traces, numbered in the order of their hashes, which is the order of rows in a block.
pub(super) struct TraceList {
    pub(super) ids: Vec<TraceId>,
    numbers: HashMap<TraceId, u32>,
}

impl TraceList {
    /// `traces` may repeat.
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

/// The rows that one trace has in a block.
#[derive(Clone, Debug)]
pub(super) struct TracePart {
    /// The trace's number in its [`TraceList`]
    pub(super) trace: u32,
    pub(super) rows: Range<u32>,
}

/// The parts of some traces in one block.
pub(super) struct BlockParts {
    pub(super) block: Arc<StoredBlock>,
    /// Ordered by trace, and so by row
    pub(super) parts: Vec<TracePart>,
}

impl BlockParts {
    /// The parts of `traces` in the window and in the query's extent, ordered by the day and id of their blocks.
    pub(super) fn find(
        query: &Arc<Query>,
        window: TraceWindow,
        traces: &Arc<TraceList>,
    ) -> Result<Vec<Self>, StorageError> {
        let blocks = window.blocks_with(query, &traces.ids)?;
        let found: Arc<Mutex<Vec<Self>>> = Arc::default();
        let shared_query = query.clone();
        let shared_found = found.clone();
        let traces = traces.clone();
        fanout::for_each(&query.pool, query.pool.threads(), blocks.len(), move |index| {
            if let Some(holder) = blocks.get(index) {
                let parts = shared_query
                    .read_whole_block(&holder.block, |rows| parts_in(&shared_query, rows, holder, &traces))?;
                if !parts.is_empty() {
                    let block = holder.block.clone();
                    shared_found.lock().push(Self { block, parts });
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let mut found = std::mem::take(&mut *found.lock());
        // Of two equal records of a span, the first one that is loaded counts: it must be the same one in each slice.
        found.sort_by_key(|found| (found.block.day, found.block.id));
        Ok(found)
    }

    /// The parts of the traces with these numbers.
    pub(super) fn of_traces(&self, traces: Range<u32>) -> &[TracePart] {
        let first = self.parts.partition_point(|part| part.trace < traces.start);
        let end = self.parts.partition_point(|part| part.trace < traces.end);
        self.parts.get(first..end).unwrap_or_default()
    }
}

fn parts_in(
    query: &Query,
    rows: &mut BlockRows<'_>,
    holder: &BlockWithTraces,
    traces: &TraceList,
) -> Result<Vec<TracePart>, StorageError> {
    let is_in_extent = |id: &TraceId| query.is_in_extent(holder.block.epoch(), id.hash());
    let mut parts = Vec::new();
    let Some(indexed) = &holder.traces else {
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
