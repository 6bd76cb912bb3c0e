//! Clients and servers with one span id, in traces that lie whole in a block. Rows know their parents by place, and ids take more room
//! than anything else that is read here: only those of the few traces that may have such spans are.
//!
//! Where the server's span names no parent and lies in another block than the client's, they are taken for two calls: no row tells that
//! its trace goes on elsewhere.

use crate::engine::block::BlockRows;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet, RowSource as _, Values};
use crate::leaf::aggregate::members::Members;
use common::ids::SpanId;
use common::query::graph::{Node, SharedIds, separate_sides};
use common::query::{Column, SpanField};
use std::ops::Range;

/// Puts such spans below each other; `nodes` are the rows of the traces, one after the other.
pub(super) fn separate(
    nodes: &mut [Node],
    rows: &mut BlockRows<'_>,
    traces: &[Range<u32>],
) -> Result<(), StorageError> {
    let (mut shared, mut found, mut first) = (SharedIds::default(), Vec::new(), 0);
    let mut want = RowSet::empty(rows.rows());
    for trace in traces {
        let places = first..first + trace.len();
        first = places.end;
        if nodes.get(places.clone()).is_some_and(|nodes| shared.may_be_in(nodes)) {
            want.insert_range(trace.clone());
            found.push(places);
        }
    }
    if found.is_empty() {
        return Ok(());
    }
    let ids = ids(rows, &want)?;
    let mut first = 0;
    for places in found {
        let end = first + places.len();
        if let (Some(nodes), Some(ids)) = (nodes.get_mut(places), ids.get(first..end)) {
            separate_sides(nodes, ids);
        }
        first = end;
    }
    Ok(())
}

/// The ids of the wanted rows, one after the other.
pub(super) fn ids(rows: &mut BlockRows<'_>, want: &RowSet) -> Result<Vec<SpanId>, StorageError> {
    let members = Members::new(want);
    let mut ids = vec![SpanId::default(); members.len];
    if let Some(Loaded {
        rows,
        values: Values::SpanIds(found),
    }) = rows.load(&Column::Field(SpanField::SpanId), want)?
    {
        members.each(&rows, &found, |place, id| {
            if let Some(known) = ids.get_mut(place) {
                *known = *id;
            }
        });
    }
    Ok(ids)
}
