//! Counts the messages that each span refers to through its links. See [`common_plan::query::graph::message_links`].

use super::spans::{GraphSpanList, unbucketed_key};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::invariant::DebugUnwrap;
use common_model::span::SpanKind;
use common_plan::query::graph::{MESSAGING_OPERATION_KEYS, RECEIVE_OPERATION};
use common_plan::query::{Column, GroupKeyValue};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedRows, RowSource};

/// Sets the message link counts of the spans from index `first` on. `link_rows` has one entry for each link to a span
/// other than the parent.
pub(super) fn set_link_counts(
    spans: &mut GraphSpanList,
    first: usize,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
    link_rows: &[u32],
) -> Result<(), StorageError> {
    if link_rows.is_empty() {
        return Ok(());
    }
    let receive_code = spans.values.intern(GroupKeyValue::Text(RECEIVE_OPERATION));
    let mut operations = Vec::new();
    for key in MESSAGING_OPERATION_KEYS {
        operations.extend(spans.load_codes(source, matched, &unbucketed_key(Column::span(key)))?);
    }
    let is_receive = |position: usize| {
        operations
            .iter()
            .any(|codes| codes.get(position) == Some(&receive_code))
    };
    let nodes = spans.nodes.get_mut(first..).debug_unwrap_or_default();
    let (rows, counts): (Vec<u32>, Vec<usize>) = link_rows
        .chunk_by(|a, b| a == b)
        .filter_map(|links| Some((*links.first()?, links.len())))
        .unzip();
    matched.for_each_value(&LoadedRows::Sparse(rows), &counts, |position, count| {
        if let Some(node) = nodes.get_mut(position)
            && (node.kind == SpanKind::CONSUMER || node.kind == SpanKind::CLIENT && is_receive(position))
        {
            node.links = u16::try_from(*count).unwrap_or(u16::MAX);
        }
    });
    Ok(())
}
