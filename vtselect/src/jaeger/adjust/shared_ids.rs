//! Separates client and server spans that share an id, as Zipkin clients send them. The server span gets a new id, and
//! each parent id then names the span's [parent](common_model::span::parents).

use common_model::ids::SpanId;
use common_model::span::parents::ParentResolver;
use common_model::span::{Span, SpanKind};
use hashbrown::HashSet;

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
    let mut resolver = ParentResolver::default();
    let parents = resolver.resolve(spans.iter().map(Into::into));
    let mut last = 0u64;
    for span in spans.iter_mut().filter(|span| is_shared(span)) {
        span.span_id = allocate_span_id(&mut used, &mut last);
    }
    let ids: Vec<SpanId> = spans.iter().map(|span| span.span_id).collect();
    for (span, parent) in spans.iter_mut().zip(parents) {
        if let Some(id) = parent.index().and_then(|parent| ids.get(parent)) {
            span.parent_span_id = Some(*id);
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
