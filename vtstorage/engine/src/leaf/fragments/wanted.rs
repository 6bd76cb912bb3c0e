//! The traces of one source whose other fragments are needed, and the times at which to expect these.

use super::FoundTraces;
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockRows, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource as _};

/// At most one in this many traces counts as [early](WantedTraces::early).
const TRACES_PER_EARLY_TRACE: usize = 32;

pub(in crate::leaf) struct WantedTraces {
    pub(in crate::leaf) all: FoundTraces,
    /// Those that start long before all others. A span arrives when it ends, so most blocks have a few. They are looked
    /// up before the horizon, because they would move it back for all traces.
    pub(in crate::leaf) early: Vec<TraceId>,
    /// When the spans of the other traces start.
    pub(in crate::leaf) starts: TimeRange,
    /// The first start of all traces.
    pub(in crate::leaf) earliest_start: UnixNanos,
}

impl WantedTraces {
    /// Returns the traces of the `selected` rows, or `None` if there are none. No such row starts after `last_start`.
    pub(in crate::leaf) fn in_block(
        block: &Arc<StoredBlock>,
        rows: &mut BlockRows<'_>,
        selected: &RowSet,
        last_start: UnixNanos,
    ) -> Result<Option<Self>, StorageError> {
        let (Some(first), Some(last)) = (selected.iter().next(), selected.iter().last()) else {
            return Ok(None);
        };
        let traces = rows.traces_in(first..last + 1)?.into_iter();
        let traces = traces.filter(|trace| selected.contains_any(&trace.rows));
        let traces = traces.map(|trace| (trace.id, trace.start)).collect();
        let last_start = last_start.min(UnixNanos(rows.start_range().1));
        Ok(Self::new(traces, Some(block.clone()), last_start))
    }

    /// Returns the traces in the extent that have a span in the heads that starts within `range`.
    pub(in crate::leaf) fn in_heads(query: &LeafQuery, range: TimeRange) -> Option<Self> {
        let mut spans = Vec::new();
        for head in query.heads() {
            if range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start)) {
                let rows = head.batch.rows.iter().filter(|row| {
                    range.contains(UnixNanos(row.start)) && query.is_in_extent(head.batch.epoch, row.hash)
                });
                spans.extend(rows.map(|row| (row.hash, row.trace_id, row.start)));
            }
        }
        let last_start = spans.iter().map(|(.., start)| *start).max()?;
        spans.sort_unstable();
        spans.dedup_by_key(|(_, id, _)| *id);
        let traces = spans.into_iter().map(|(_, id, start)| (id, start));
        Self::new(traces.collect(), None, UnixNanos(last_start))
    }

    /// True if a search for the traces of `blocks` covers the same partitions as one for these.
    pub(in crate::leaf) fn is_on_day_of(&self, blocks: &[Arc<StoredBlock>]) -> bool {
        blocks.iter().all(|block| block.day == self.starts.start.day())
    }

    /// `traces` has the id and the first start of each trace.
    fn new(traces: Vec<(TraceId, u64)>, origin: Option<Arc<StoredBlock>>, last_start: UnixNanos) -> Option<Self> {
        let mut starts: Vec<u64> = traces.iter().map(|(_, start)| *start).collect();
        let earliest_start = UnixNanos(*starts.iter().min()?);
        let (_, usual, _) = starts.select_nth_unstable(traces.len() / TRACES_PER_EARLY_TRACE);
        let limit = UnixNanos(*usual).saturating_sub(CHILD_SEARCH_MARGIN).0;
        let first_start = starts.into_iter().filter(|start| *start >= limit).min()?;
        let early = traces.iter().filter(|(_, start)| *start < limit);
        let ids = traces.iter().map(|(id, _)| *id).collect();
        Some(Self {
            all: FoundTraces { ids, origin },
            early: early.map(|(id, _)| *id).collect(),
            starts: TimeRange::new(UnixNanos(first_start), last_start.max(UnixNanos(first_start))),
            earliest_start,
        })
    }
}
