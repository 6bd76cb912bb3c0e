//! Events that come apart from their spans (`common::span::carried`). Their carriers enter no head: they are written down (`keep`),
//! and wait. Whoever brings the second of the two, events or span, has them joined (`join`): the span with its events supersedes the
//! one without.
//!
//! Events are on the list before their span is looked for, and a span is in a head before the list is asked. So of two that come at
//! once, at least one finds the other. Both may: an event that a span has is not added again. For the same reason a stop at any step
//! does no harm. Events are deleted only when the joined span is logged, and the next start joins all that it finds.

mod join;
mod keep;

use super::sift::Sifted;
use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use common::erasure::Doors;
use common::ids::{SpanId, TraceId};
use common::span::Span;
use common::span::carried::CARRIER;
use std::collections::BTreeMap;

impl StoreInner {
    /// Takes the events of a batch's carriers, and gives its spans. `None` where it has no carriers.
    pub(super) fn take_events(&self, batch: &SpanBatch, doors: &Doors) -> Result<Option<SpanBatch>, StorageError> {
        let rows = (0..).zip(&batch.rows).filter(|(_, row)| row.kind == CARRIER.0);
        let rows: Vec<_> = rows.map(|(row, _)| (row, None)).collect();
        if rows.is_empty() {
            return Ok(None);
        }
        let (mut reader, mut by_span) = (SpanReader::new(batch), BTreeMap::<(TraceId, SpanId), Span>::new());
        for (row, _) in &rows {
            let carrier = reader.span(*row)?;
            // Nothing else of it is ever used, so nothing else is kept.
            let bare = || Span {
                trace_id: carrier.trace_id,
                span_id: carrier.span_id,
                kind: CARRIER,
                start: carrier.start,
                ..Span::default()
            };
            let all = by_span.entry((carrier.trace_id, carrier.span_id)).or_insert_with(bare);
            all.events.extend(carrier.events);
        }
        let kept = self.keep_events(batch.tenant, by_span.values())?;
        self.join_events(kept, doors);
        // After that: events whose span is here need no room.
        self.drop_excess_events()?;
        let spans = Sifted { rows }.rest(batch)?;
        self.decode(batch.tenant, batch.epoch, spans).map(Some)
    }

    /// Adds to the spans of a batch, which is in a head, the events that wait for them.
    pub(super) fn join_events_of(&self, batch: &SpanBatch, doors: &Doors) {
        let spans = batch.rows.iter().map(|row| (row.hash, row.span_id));
        self.join_events(self.waiting_events.of_spans(batch.tenant, spans), doors);
    }
}
