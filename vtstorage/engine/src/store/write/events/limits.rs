//! The limits on detached events. They apply before a write is acknowledged, so that no event is dropped afterward.

use super::join::{TraceAndSpanId, span_ids};
use crate::store::memory::recent::CandidateStarts;
use crate::store::write::EventJoiner;
use common_model::ids::TenantId;
use common_model::span::detached_events::add_events;
use common_model::span::{Span, SpanEvent};
use common_model::value::Attribute;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// Maximum size of the events of one span. Otherwise, requests could grow a span without bound.
const MAX_EVENT_BYTES: usize = 64 << 20;

/// SDKs export spans at this interval, so by the time of the retry the events may not have to wait any more.
const RETRY_AFTER: Duration = Duration::from_secs(5);

impl EventJoiner {
    /// Removes the events that exceed a limit, and returns the error for their request. The others are stored even so:
    /// a sender may give up on a request that also has events of spans that were never sampled.
    pub(super) fn remove_over_limits(
        &self,
        tenant: TenantId,
        by_span: &mut BTreeMap<TraceAndSpanId, Span>,
    ) -> Result<Option<WriteError>, StorageError> {
        let key = |span: &Span| (span.trace_id.hash(), span.span_id);
        let starts = by_span
            .values()
            .map(|detached| (key(detached), CandidateStarts::around(detached.start.0)))
            .collect();
        let found = self.stored_spans(tenant, None, &starts, by_span.keys().map(|(trace, _)| *trace))?;
        let mut stored: BTreeMap<_, _> = found.records.into_iter().map(|span| (span_ids(&span), span)).collect();
        let max_bytes = self.context.config.storage_max_waiting_event_bytes;
        let is_full = self.pending.is_full_for(tenant, max_bytes.bytes());
        let mut throttled = 0;
        let mut too_large = None;
        by_span.retain(|ids, detached| {
            let bytes = match stored.remove(ids) {
                Some(mut span) => {
                    if !add_events(&mut span, [detached.events.clone()]) {
                        return true;
                    }
                    memory_bytes(&span.events)
                }
                None if is_full => {
                    throttled += detached.events.len() as u64;
                    return false;
                }
                None => {
                    let waiting = self
                        .pending
                        .for_spans(tenant, [(key(detached), detached.start.0)].into_iter());
                    memory_bytes(&detached.events) + waiting.iter().map(|entry| entry.bytes as usize).sum::<usize>()
                }
            };
            if bytes > MAX_EVENT_BYTES {
                too_large = Some(detached.span_id);
            }
            bytes <= MAX_EVENT_BYTES
        });
        self.context.counters.throttled_events.add(throttled);
        if throttled > 0 {
            return Ok(Some(WriteError::Overloaded {
                reason: format!(
                    "{max_bytes} of gen_ai.* events are waiting for their spans (--storage.maxWaitingEventBytes). If you \
                     sample spans but not their log records, set --storage.maxEventWait"
                ),
                retry_after: RETRY_AFTER,
            }));
        }
        Ok(too_large.map(|span| {
            WriteError::Invalid(format!(
                "the events of span {span} would exceed {} MiB",
                MAX_EVENT_BYTES >> 20
            ))
        }))
    }
}

fn memory_bytes(events: &[SpanEvent]) -> usize {
    let event_bytes = |event: &SpanEvent| {
        size_of::<SpanEvent>() + event.name.len() + event.attributes.iter().map(Attribute::memory_bytes).sum::<usize>()
    };
    events.iter().map(event_bytes).sum()
}
