//! Handles client and server spans that share a span id, in traces that are complete within one block. Rows refer to
//! their parents by position, and span ids are larger than any other column read here, so ids are read only for the few
//! traces that may have such spans.
//!
//! If the server span has no parent id and is in a different block than the client span, the two count as separate
//! calls, because no row indicates that the trace continues elsewhere.

use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::ids::SpanId;
use common_model::span::parents::separate_shared_ids;
use common_plan::query::graph::{GraphSpan, SharedIdDetector};
use common_plan::query::{Column, SpanField};
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource as _};

/// Makes each such server span a child of its client span. `nodes` holds the concatenated rows of `traces`.
pub(super) fn separate_in_block(
    nodes: &mut [GraphSpan],
    rows: &mut BlockRows<'_>,
    traces: &[Range<u32>],
) -> Result<(), StorageError> {
    let mut detector = SharedIdDetector::default();
    let mut candidates = Vec::new();
    let mut first = 0;
    let mut rows_to_load = RowSet::empty(rows.row_count());
    for trace in traces {
        let positions = first..first + trace.len();
        first = positions.end;
        if nodes
            .get(positions.clone())
            .is_some_and(|nodes| detector.may_have_shared_ids(nodes))
        {
            rows_to_load.insert_range(trace.clone());
            candidates.push(positions);
        }
    }
    if candidates.is_empty() {
        return Ok(());
    }
    let ids = load_span_ids(rows, &rows_to_load)?;
    let mut first = 0;
    for positions in candidates {
        let end = first + positions.len();
        if let (Some(nodes), Some(ids)) = (nodes.get_mut(positions), ids.get(first..end)) {
            let (mut parents, kinds): (Vec<_>, Vec<_>) = nodes.iter().map(|node| (node.parent, node.kind)).unzip();
            separate_shared_ids(&mut parents, ids, &kinds);
            for (node, parent) in nodes.iter_mut().zip(parents) {
                node.parent = parent;
            }
        }
        first = end;
    }
    Ok(())
}

/// Returns the span ids of `rows_to_load`, in row order.
pub(super) fn load_span_ids(rows: &mut BlockRows<'_>, rows_to_load: &RowSet) -> Result<Vec<SpanId>, StorageError> {
    let matched = MatchedRows::new(rows_to_load);
    let mut ids = vec![SpanId::default(); matched.len];
    if let Some(LoadedColumn {
        rows,
        values: LoadedValues::SpanIds(found),
    }) = rows.load(&Column::Field(SpanField::SpanId), rows_to_load)?
    {
        matched.for_each_value(&rows, &found, |position, id| {
            if let Some(slot) = ids.get_mut(position) {
                *slot = *id;
            }
        });
    }
    Ok(ids)
}
