//! Separates client and server spans that share an id, as Zipkin clients send them. The server span gets a new id and
//! becomes a child of the client span, and its children are reparented to the new id.

use common_model::ids::SpanId;
use common_model::span::{Span, SpanKind};
use hashbrown::{HashMap, HashSet};

pub(crate) fn make_unique(spans: &mut [Span]) {
    let clients = spans
        .iter()
        .filter(|s| s.kind == SpanKind::CLIENT)
        .map(|s| s.span_id)
        .collect::<HashSet<_>>();
    let is_shared = |span: &Span| span.kind == SpanKind::SERVER && clients.contains(&span.span_id);
    if !spans.iter().any(is_shared) {
        return;
    }
    let mut used: HashSet<SpanId> = spans.iter().map(|s| s.span_id).collect();
    let mut renamed = HashMap::new();
    let mut fresh_ids = HashSet::new();
    let mut last = 0u64;
    for span in spans.iter_mut().filter(|span| is_shared(span)) {
        let fresh = allocate_span_id(&mut used, &mut last);
        renamed.insert(span.span_id, fresh);
        fresh_ids.insert(fresh);
        span.parent_span_id = Some(span.span_id);
        span.span_id = fresh;
    }
    for span in spans.iter_mut().filter(|span| !fresh_ids.contains(&span.span_id)) {
        if let Some(fresh) = span.parent_span_id.and_then(|parent| renamed.get(&parent)) {
            span.parent_span_id = Some(*fresh);
        }
    }
}

/// Returns the lowest id above `last` that no span uses, and records it as used.
fn allocate_span_id(used: &mut HashSet<SpanId>, last: &mut u64) -> SpanId {
    loop {
        *last = last.wrapping_add(1);
        let id = SpanId(last.to_be_bytes());
        if used.insert(id) {
            return id;
        }
    }
}
