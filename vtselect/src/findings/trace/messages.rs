//! Finds the other ends of messages in storage: for waits that links tell of, and for what is usual.

use super::outline::Outline;
use super::read::{TraceReader, with_id};
use super::waits::{OtherEnd, Wait};
use common::contract::QueryError;
use common::ids::{SpanId, TraceId};
use common::query::graph::{links_of_messages, may_have_links_of_messages, waited};
use common::query::{Column, Filter, LinkField, RowOrder, SpanField};
use common::span::{Span, SpanKind};
use common::time::TimeRange;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// The most consumers whose links are followed, in each direction.
const MOST_CONSUMERS: usize = 100;
/// The most links that are followed of one consumer. Those of a batch are in the order of its messages: the first waited longest.
const MOST_LINKS: usize = 16;
/// Consumers in other traces are looked for until so long after a trace began.
const LATEST: Duration = Duration::from_secs(86_400);

/// How long a message waited, in nanoseconds, and who sent it.
pub(super) struct Receipt {
    pub(super) waited: i64,
    producer: (TraceId, SpanId),
}

/// The spans that may have sent what a span takes, each with whether it is the parent.
fn senders(span: &Span) -> impl Iterator<Item = ((TraceId, SpanId), bool)> {
    let parent = span.parent_span_id.filter(|_| span.kind == SpanKind::CONSUMER);
    let links = links_of_messages(span).take(MOST_LINKS);
    let links = links.map(|link| ((link.trace_id, link.span_id), false));
    links.chain(parent.map(|parent| ((span.trace_id, parent), true)))
}

fn operation_of(span: &Span) -> (Arc<str>, Arc<str>) {
    (span.resource.service_name().into(), span.name.clone())
}

impl TraceReader<'_> {
    /// For each consumer the message that waited longest, if its producer is stored.
    pub(super) async fn receipts(self, consumers: &[Span]) -> Result<Vec<Option<Receipt>>, QueryError> {
        let (traces, ids): (Vec<_>, Vec<_>) = consumers.iter().flat_map(senders).map(|(id, _)| id).unzip();
        if ids.is_empty() {
            return Ok(consumers.iter().map(|_| None).collect());
        }
        let filter = with_id(SpanField::TraceId, traces).and(with_id(SpanField::SpanId, ids));
        let found = self.spans(TimeRange::ALL, filter, None).await?;
        let found: HashMap<_, _> = found.iter().map(|span| ((span.trace_id, span.span_id), span)).collect();
        let receipt = |consumer: &Span| {
            let receipts = senders(consumer).filter_map(|(producer, is_parent)| {
                let sender = found.get(&producer)?;
                // Who processes a message may link to the span that received it.
                let has_sent = sender.kind == SpanKind::PRODUCER || !is_parent && sender.kind != SpanKind::CONSUMER;
                let waited = waited(sender.end, 0, consumer.start);
                has_sent.then_some(Receipt { waited, producer })
            });
            receipts.max_by_key(|receipt| receipt.waited)
        };
        Ok(consumers.iter().map(receipt).collect())
    }

    /// The waits of a trace's consumers that link to their producers, and of those in other traces that link to this one.
    pub(super) async fn waits_by_links(self, outline: &Outline) -> Result<Vec<Wait>, QueryError> {
        let (mut taken, sent) = futures::try_join!(self.taken(outline), self.sent(outline))?;
        taken.extend(sent);
        Ok(taken)
    }

    async fn taken(self, outline: &Outline) -> Result<Vec<Wait>, QueryError> {
        let filter = with_id(SpanField::TraceId, [outline.id]).and(may_have_links_of_messages());
        let first = Some((MOST_CONSUMERS, RowOrder::Newest));
        let consumers = self.spans(TimeRange::ALL, filter, first).await?;
        let receipts = self.receipts(&consumers).await?;
        let places = places(outline, consumers.iter().map(|span| span.span_id));
        let wait = |(consumer, receipt): (&Span, Option<Receipt>)| {
            let Receipt { waited, producer } = receipt?;
            // The outline knows that one better: its clocks are corrected.
            let is_parent = producer.0 == outline.id && Some(producer.1) == consumer.parent_span_id;
            Some(Wait {
                span: places.get(&consumer.span_id).copied().filter(|_| !is_parent)?,
                waited,
                consumer: operation_of(consumer),
                other_end: OtherEnd::Producer(producer.0, producer.1),
                usual: None,
            })
        };
        Ok(consumers.iter().zip(receipts).filter_map(wait).collect())
    }

    async fn sent(self, outline: &Outline) -> Result<Vec<Wait>, QueryError> {
        if !outline.spans.iter().any(|span| span.kind == SpanKind::PRODUCER) {
            return Ok(Vec::new());
        }
        let linked = Column::Link {
            field: LinkField::TraceId,
            index: None,
        };
        let filter =
            Filter::text_equals(linked, &outline.id.to_string()).and(!with_id(SpanField::TraceId, [outline.id]));
        let range = TimeRange::new(outline.origin, outline.origin.saturating_add(LATEST));
        let consumers = self
            .spans(range, filter, Some((MOST_CONSUMERS, RowOrder::Newest)))
            .await?;
        let named = |consumer| links_of_messages(consumer).filter(|link| link.trace_id == outline.id);
        let places = places(outline, consumers.iter().flat_map(named).map(|link| link.span_id));
        let mut waits = Vec::new();
        for consumer in &consumers {
            let producers = named(consumer).filter_map(|link| places.get(&link.span_id).copied());
            waits.extend(producers.map(|span| Wait {
                span,
                waited: waited(outline.recorded_end(span), 0, consumer.start),
                consumer: operation_of(consumer),
                other_end: OtherEnd::Consumer(consumer.trace_id, consumer.span_id),
                usual: None,
            }));
        }
        Ok(waits)
    }
}

/// Where the spans with these ids are.
fn places(outline: &Outline, ids: impl Iterator<Item = SpanId>) -> HashMap<SpanId, usize> {
    let wanted: HashSet<SpanId> = ids.collect();
    if wanted.is_empty() {
        return HashMap::new();
    }
    let all = outline.spans.iter().enumerate().map(|(place, span)| (span.id, place));
    all.filter(|(id, _)| wanted.contains(id)).collect()
}
