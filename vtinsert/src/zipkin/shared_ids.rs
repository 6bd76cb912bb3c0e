//! Handles span IDs shared by a client and its server. Two spans with the same ID would be treated as one by anything
//! that identifies spans by ID, so the server span gets its own.

use super::span::ZipkinSpanDraft;
use common_model::ids::{SpanId, TraceId};
use std::collections::HashSet;

/// The IDs that server spans share with their clients, collected across one request, whose spans come from one process.
#[derive(Default)]
pub(super) struct SharedSpanIds(HashSet<(TraceId, SpanId)>);

impl Extend<(TraceId, SpanId)> for SharedSpanIds {
    fn extend<T: IntoIterator<Item = (TraceId, SpanId)>>(&mut self, ids: T) {
        self.0.extend(ids);
    }
}

impl FromIterator<(TraceId, SpanId)> for SharedSpanIds {
    fn from_iter<T: IntoIterator<Item = (TraceId, SpanId)>>(ids: T) -> Self {
        Self(ids.into_iter().collect())
    }
}

impl SharedSpanIds {
    /// Gives a server span with a shared ID its own ID and makes it a child of the client span. Children of the server
    /// span are updated to the new ID.
    pub(super) fn unshare(&self, span: &mut ZipkinSpanDraft<'_>, is_shared: bool) {
        if is_shared {
            span.parent = span.id;
            span.id = server_span_id(span.id);
        } else if self.0.contains(&(span.trace_id, span.parent)) {
            span.parent = server_span_id(span.parent);
        }
    }
}

/// Derives the server span's ID from the shared ID. The result is deterministic, so it is the same wherever it is
/// computed.
fn server_span_id(id: SpanId) -> SpanId {
    let inverted = SpanId(id.0.map(|byte| !byte));
    // An all-zero ID is invalid, both as input and as result.
    if id.is_zero() || inverted.is_zero() {
        id
    } else {
        inverted
    }
}
