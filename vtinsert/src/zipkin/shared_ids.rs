//! Handles span IDs shared by a client and its server. Two spans with the same ID would be treated as one by anything
//! that identifies spans by ID, so the server span gets its own.

use super::span::ZipkinSpanDraft;
use common_model::ids::{SpanId, TraceId};
use std::collections::HashSet;

/// The IDs that server spans share with their clients, collected across one request, whose spans come from one process.
///
/// A shared span without a parent keeps its ID unless its client span is in the same request. That client is often not
/// traced, and the trace would then have no root. If the client span arrives separately, queries pair the two by ID.
#[derive(Default)]
pub(super) struct SharedSpanIds {
    /// The IDs whose server spans get a new ID.
    replaced: HashSet<(TraceId, SpanId)>,
    /// The IDs of shared spans without a parent.
    roots: HashSet<(TraceId, SpanId)>,
}

impl SharedSpanIds {
    /// Records a server span that shares its ID.
    pub(super) fn add_server(&mut self, trace_id: TraceId, id: SpanId, parent: SpanId) {
        if is_root(id, parent) {
            self.roots.insert((trace_id, id));
        } else {
            self.replaced.insert((trace_id, id));
        }
    }

    /// True if the request's client spans have to be passed to [`Self::add_client`].
    pub(super) fn needs_clients(&self) -> bool {
        !self.roots.is_empty()
    }

    /// Records a client span. Must be called after all server spans were added.
    pub(super) fn add_client(&mut self, trace_id: TraceId, id: SpanId) {
        if self.roots.contains(&(trace_id, id)) {
            self.replaced.insert((trace_id, id));
        }
    }

    /// Gives a server span with a shared ID its own ID and makes it a child of the client span. Children of the server
    /// span are updated to the new ID.
    pub(super) fn unshare(&self, span: &mut ZipkinSpanDraft<'_>, is_shared: bool) {
        let is_replaced = |id| self.replaced.contains(&(span.trace_id, id));
        if is_shared && (!is_root(span.id, span.parent) || is_replaced(span.id)) {
            span.parent = span.id;
            span.id = span.id.unshared();
        } else if span.parent != span.id && is_replaced(span.parent) {
            span.parent = span.parent.unshared();
        }
    }
}

/// Some clients set a root span as its own parent.
fn is_root(id: SpanId, parent: SpanId) -> bool {
    parent.is_zero() || parent == id
}
