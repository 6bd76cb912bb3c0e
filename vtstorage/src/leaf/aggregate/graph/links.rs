//! How many messages spans name by their links: see [`common::query::graph::links_of_messages`].

use super::spans::{Spans, plain};
use crate::engine::error::StorageError;
use crate::engine::rows::{LoadedRows, RowSource};
use crate::leaf::aggregate::members::Members;
use common::query::graph::{OPERATIONS, RECEIVE};
use common::query::{Column, KeyValue};
use common::span::SpanKind;

/// Sets the numbers of all spans from number `first` on. `linking` has a row for each link to another span than its parent.
pub(super) fn set(
    spans: &mut Spans,
    first: usize,
    source: &mut dyn RowSource,
    members: &Members<'_>,
    linking: &[u32],
) -> Result<(), StorageError> {
    if linking.is_empty() {
        return Ok(());
    }
    let receive = spans.values.add(KeyValue::Text(RECEIVE));
    let mut operations = Vec::new();
    for key in OPERATIONS {
        operations.extend(spans.codes(source, members, &plain(Column::span(key)))?);
    }
    let receives = |place: usize| operations.iter().any(|codes| codes.get(place) == Some(&receive));
    let nodes = spans.nodes.get_mut(first..).unwrap_or_default();
    let (rows, counts): (Vec<u32>, Vec<usize>) = linking
        .chunk_by(|a, b| a == b)
        .filter_map(|links| Some((*links.first()?, links.len())))
        .unzip();
    members.each(&LoadedRows::Sparse(rows), &counts, |place, count| {
        if let Some(node) = nodes.get_mut(place)
            && (node.kind == SpanKind::CONSUMER || node.kind == SpanKind::CLIENT && receives(place))
        {
            node.links = u16::try_from(*count).unwrap_or(u16::MAX);
        }
    });
    Ok(())
}
