//! Detached events: events that arrive separately from their spans (`common_model::span::detached_events`). They never
//! enter a head. They are persisted (`pending`) and wait for their span. Whichever arrives second, the events or the
//! span, triggers the join (`join`): the span with the events supersedes the span without them.
//!
//! Events are added to the pending index before their span is looked up, and a span enters a head before the index is
//! checked. So if both arrive concurrently, at least one finds the other. If both do, that is harmless, because an
//! event that the span already has is not added again. For the same reason, a crash at any step is harmless: events are
//! deleted only after the joined span is logged, and the next startup joins all events that it finds.
//!
//! An acknowledged event waits until its retention ends. Events that do not fit are rejected (`limits`).

mod join;
mod limits;
mod pending;

use crate::store::blocks::BlockSet;
use crate::store::control::context::StoreContext;
use crate::store::control::flushes::FlushControl;
use crate::store::control::pending_events::{PendingEventEntry, PendingEventIndex};
use crate::store::dedup::SpanDeduplicator;
use crate::store::memory::heads::HeadManager;
use crate::store::memory::recent::SpanKey;
use crate::store::span_codec::{RowEdits, SpanCodec};
use crate::store::write::WriteExemptions;
use common_model::erasure::TombstoneSet;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::Span;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_format::batch::{SpanBatch, SpanReader};

/// Holds detached events until their spans arrive. Callers that pass tombstones hold the lock on them, because a join
/// stores spans.
#[derive(Debug)]
pub(crate) struct EventJoiner {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    codec: Arc<SpanCodec>,
    deduplicator: Arc<SpanDeduplicator>,
    flushes: Arc<FlushControl>,
    pending: PendingEventIndex,
}

impl EventJoiner {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        codec: Arc<SpanCodec>,
        deduplicator: Arc<SpanDeduplicator>,
        flushes: Arc<FlushControl>,
    ) -> Self {
        Self {
            pending: PendingEventIndex::default(),
            context,
            heads,
            blocks,
            codec,
            deduplicator,
            flushes,
        }
    }

    /// Returns the size of the events that wait for their span.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.pending.bytes()
    }

    /// Returns the waiting events that meet a condition.
    pub(crate) fn pending_events(&self, condition: impl Fn(&PendingEventEntry) -> bool) -> Vec<PendingEventEntry> {
        self.pending.matching(condition)
    }

    /// Extracts and stores the detached events of a batch, and returns the remaining spans. Returns `None` if the batch
    /// has no detached events.
    pub(super) fn extract_detached_events(
        &self,
        batch: &SpanBatch,
        tombstones: &TombstoneSet,
        exemptions: WriteExemptions,
    ) -> Result<Option<SpanBatch>, WriteError> {
        let rows = (0..)
            .zip(&batch.rows)
            .filter(|(_, row)| row.kind == DETACHED_EVENT_KIND.0);
        let rows: Vec<_> = rows.map(|(row, _)| (row, None)).collect();
        if rows.is_empty() {
            return Ok(None);
        }
        let mut reader = SpanReader::new(batch);
        let mut by_span = BTreeMap::<(TraceId, SpanId), Span>::new();
        for (row, _) in &rows {
            let detached = reader.span(*row)?;
            // The other fields are never used, so they are not stored.
            let bare = || Span {
                trace_id: detached.trace_id,
                span_id: detached.span_id,
                kind: DETACHED_EVENT_KIND,
                start: detached.start,
                ..Span::default()
            };
            let combined = by_span
                .entry((detached.trace_id, detached.span_id))
                .or_insert_with(bare);
            combined.events.extend(detached.events);
        }
        let rejection = if exemptions.event_limits {
            None
        } else {
            self.remove_over_limits(batch.tenant, &mut by_span)?
        };
        let pending = self.store_pending_events((batch.tenant, batch.epoch), by_span.values())?;
        self.join_events(pending, tombstones);
        if let Some(error) = rejection {
            return Err(error);
        }
        let spans = RowEdits { rows }.apply_to(batch)?;
        Ok(Some(self.codec.decode(batch.tenant, batch.epoch, spans)?))
    }

    /// Adds pending events to stored spans, which are given with their start times.
    pub(crate) fn join_events_for_spans(
        &self,
        tenant: TenantId,
        spans: impl Iterator<Item = (SpanKey, u64)>,
        tombstones: &TombstoneSet,
    ) {
        self.join_events(self.pending.for_spans(tenant, spans), tombstones);
    }
}
