//! Looks up the producers and consumers of messages in storage, for queue waits that are recorded through span links
//! and for baseline waits.

use super::outline::TraceOutline;
use super::queue_waits::{QueueCounterpart, QueueWait};
use super::read::TraceReader;
use crate::reader::id_filter;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::graph::{message_link_filter, message_links, message_wait_nanos};
use common_plan::query::{Column, LinkField, RowOrder, SpanField, SpanFilter};
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of consumers whose links are followed, in each direction.
const MAX_CONSUMERS: usize = 100;
/// Maximum number of links followed per consumer. The links of a batch are in message order, so the first ones waited
/// longest.
const MAX_LINKS_PER_CONSUMER: usize = 16;
/// Consumers in other traces are searched for up to this long after the start of the trace.
const CONSUMER_SEARCH_WINDOW: Duration = Duration::from_secs(86_400);

/// How long a message waited, in nanoseconds, and its producer.
pub(super) struct ConsumedMessage {
    pub(super) waited: i64,
    producer: (TraceId, SpanId),
}

/// Returns the spans that may have produced the messages that `span` consumes, each with whether it is the parent.
fn possible_producers(span: &Span) -> impl Iterator<Item = ((TraceId, SpanId), bool)> {
    let parent = span.parent_span_id.filter(|_| span.kind == SpanKind::CONSUMER);
    let links = message_links(span).take(MAX_LINKS_PER_CONSUMER);
    let links = links.map(|link| ((link.trace_id, link.span_id), false));
    links.chain(parent.map(|parent| ((span.trace_id, parent), true)))
}

fn operation_of(span: &Span) -> (Arc<str>, Arc<str>) {
    (span.resource.service_name().into(), span.name.clone())
}

impl TraceReader<'_> {
    /// Returns for each consumer the message that waited longest, if its producer is stored.
    pub(super) async fn consumed_messages(
        self,
        consumers: &[Span],
    ) -> Result<Vec<Option<ConsumedMessage>>, QueryError> {
        let (traces, ids): (Vec<_>, Vec<_>) = consumers.iter().flat_map(possible_producers).map(|(id, _)| id).unzip();
        if ids.is_empty() {
            return Ok(consumers.iter().map(|_| None).collect());
        }
        let filter = id_filter(SpanField::TraceId, traces).and(id_filter(SpanField::SpanId, ids));
        let found = self.spans(TimeRange::ALL, filter, None).await?;
        let found: HashMap<_, _> = found.iter().map(|span| ((span.trace_id, span.span_id), span)).collect();
        let longest_wait = |consumer: &Span| {
            let messages = possible_producers(consumer).filter_map(|(producer, is_parent)| {
                let sender = found.get(&producer)?;
                // A span that processes a message may link to the span that received it, which is not the producer.
                let is_producer = sender.kind == SpanKind::PRODUCER || !is_parent && sender.kind != SpanKind::CONSUMER;
                let waited = message_wait_nanos(sender.end, 0, consumer.start);
                is_producer.then_some(ConsumedMessage { waited, producer })
            });
            messages.max_by_key(|message| message.waited)
        };
        Ok(consumers.iter().map(longest_wait).collect())
    }

    /// Returns the queue waits of this trace's consumers that link to their producers, and of consumers in other traces
    /// that link to this trace.
    pub(super) async fn waits_by_links(self, outline: &TraceOutline) -> Result<Vec<QueueWait>, QueryError> {
        let (mut waits, outgoing) = futures::try_join!(self.incoming_waits(outline), self.outgoing_waits(outline))?;
        waits.extend(outgoing);
        Ok(waits)
    }

    async fn incoming_waits(self, outline: &TraceOutline) -> Result<Vec<QueueWait>, QueryError> {
        let filter = id_filter(SpanField::TraceId, [outline.id]).and(message_link_filter());
        let limit = Some((MAX_CONSUMERS, RowOrder::Newest));
        let mut consumers = self.spans(TimeRange::ALL, filter, limit).await?;
        // An archive or a mirror returns the same spans again.
        let mut seen = HashSet::new();
        consumers.retain(|span| seen.insert((span.span_id, span.kind, span.start)));
        let messages = self.consumed_messages(&consumers).await?;
        let indexes = span_indexes(outline, consumers.iter().map(|span| span.span_id));
        let wait = |(consumer, message): (&Span, Option<ConsumedMessage>)| {
            let ConsumedMessage { waited, producer } = message?;
            // The wait after a parent is taken from the outline instead, where clock skew is corrected.
            let is_parent = producer.0 == outline.id && Some(producer.1) == consumer.parent_span_id;
            Some(QueueWait {
                span: indexes.get(&consumer.span_id).copied().filter(|_| !is_parent)?,
                waited,
                consumer: operation_of(consumer),
                other_end: QueueCounterpart::Producer(producer.0, producer.1),
                baseline: None,
            })
        };
        Ok(consumers.iter().zip(messages).filter_map(wait).collect())
    }

    async fn outgoing_waits(self, outline: &TraceOutline) -> Result<Vec<QueueWait>, QueryError> {
        if !outline.spans.iter().any(|span| span.kind == SpanKind::PRODUCER) {
            return Ok(Vec::new());
        }
        let linked = Column::Link {
            field: LinkField::TraceId,
            index: None,
        };
        let filter =
            SpanFilter::text_equals(linked, &outline.id.to_string()).and(!id_filter(SpanField::TraceId, [outline.id]));
        let range = TimeRange::new(outline.origin, outline.origin.saturating_add(CONSUMER_SEARCH_WINDOW));
        let consumers = self
            .spans(range, filter, Some((MAX_CONSUMERS, RowOrder::Newest)))
            .await?;
        let links_to_trace = |consumer| message_links(consumer).filter(|link| link.trace_id == outline.id);
        let indexes = span_indexes(
            outline,
            consumers.iter().flat_map(links_to_trace).map(|link| link.span_id),
        );
        let mut waits = Vec::new();
        for consumer in &consumers {
            let producers = links_to_trace(consumer).filter_map(|link| indexes.get(&link.span_id).copied());
            waits.extend(producers.map(|span| QueueWait {
                span,
                waited: message_wait_nanos(outline.recorded_end(span), 0, consumer.start),
                consumer: operation_of(consumer),
                other_end: QueueCounterpart::Consumer(consumer.trace_id, consumer.span_id),
                baseline: None,
            }));
        }
        Ok(waits)
    }
}

/// Returns the indexes of the spans with these ids.
fn span_indexes(outline: &TraceOutline, ids: impl Iterator<Item = SpanId>) -> HashMap<SpanId, usize> {
    let ids: HashSet<SpanId> = ids.collect();
    if ids.is_empty() {
        return HashMap::new();
    }
    let all = outline.spans.iter().enumerate().map(|(index, span)| (span.id, index));
    all.filter(|(id, _)| ids.contains(id)).collect()
}
