//! Decides which span links count as calls.
//!
//! - A message counts once for each trace and service that consumes it, even if both the receiving and the processing
//!   span link to it, or one of them is its child.
//! - The linked span is the sender if it is a producer or belongs to another service. Otherwise it is only the
//!   consumer's ambient context when the message arrived.
//! - A link to a span that is not stored is not a call, just as a parent that is not stored is not.
//! - Downsampling samples the two traces independently. A message between them survives with a probability of one in
//!   the product of their weights, so it is counted with that product.

use super::sample::LinkSample;
use common_model::ids::{SpanId, TraceId};
use common_model::span::sampling::SamplingWeight;
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::{
    CallMeasurement, CallSide, ConnectionType, ServiceGraphQuery, message_links, message_wait_nanos,
};
use common_plan::query::{
    AggregateGroups, Column, GroupKey, GroupKeyValue, Predicate, SpanField, SpanFilter, TextMatch,
};
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// Identifies a message by the span that sent it.
type MessageId = (TraceId, SpanId);

/// One encoded component of a group key.
type EncodedKeyPart = Arc<[u8]>;

/// The data that a call needs from its sender or consumer span.
struct MessageEndpoint {
    trace: TraceId,
    id: SpanId,
    kind: SpanKind,
    start: UnixNanos,
    duration: i64,
    failed: bool,
    downsampling_weight: u32,
    sampling_weight: SamplingWeight,
    service: EncodedKeyPart,
    /// Values of the query's additional group keys for this side of the call.
    keys: Vec<EncodedKeyPart>,
}

impl MessageEndpoint {
    fn new(query: &ServiceGraphQuery, span: &Span, is_client: bool, context: &QueryContext) -> Self {
        let part = |key: &GroupKey| {
            let mut part = Vec::new();
            key.write_for_span(span, &mut part);
            EncodedKeyPart::from(part)
        };
        let side_keys = query.by.iter().filter(|by| (by.side == CallSide::Client) == is_client);
        Self {
            trace: span.trace_id,
            id: span.span_id,
            kind: span.kind,
            start: span.start,
            duration: i64::try_from(span.duration_nanos()).unwrap_or(i64::MAX),
            failed: span.status_code == StatusCode::ERROR,
            downsampling_weight: span.weight(),
            sampling_weight: context.sampling_weight(span),
            service: part(&GroupKey::from(Column::service())),
            keys: side_keys.map(|by| part(&by.key)).collect(),
        }
    }

    /// If several spans could represent the call, the highest rank wins, regardless of arrival order. This prefers the
    /// processing span over the receiving span, and a finished span over its unfinished version.
    fn rank(&self) -> (UnixNanos, SpanKind, SpanId, i64, bool) {
        (self.start, self.kind, self.id, self.duration, self.failed)
    }

    /// Like [`QueryContext::weigh`], for the span of this endpoint.
    fn weigh(&self, context: &QueryContext) -> u64 {
        context
            .apply_weights(self.downsampling_weight, self.sampling_weight)
            .into()
    }

    fn memory_bytes(&self) -> usize {
        let parts = self.keys.iter().chain([&self.service]);
        size_of::<Self>()
            + parts
                .map(|part| 2 * size_of::<EncodedKeyPart>() + part.len())
                .sum::<usize>()
    }
}

/// The receipt of a message by one consumer span.
pub(super) struct ConsumedMessage {
    message: MessageId,
    consumer: Arc<MessageEndpoint>,
    /// Number of receipts that this one represents in the query's link sample.
    weight: u64,
}

/// The messages that consumer spans link to. Their memory is charged to the query.
pub(super) struct MessageReceiptSet<'q> {
    query: &'q ServiceGraphQuery,
    /// Keyed by message, consumer trace and consumer service.
    receipts: HashMap<(MessageId, TraceId, EncodedKeyPart), ConsumedMessage>,
    context: QueryContext,
    reserved: usize,
}

impl<'q> MessageReceiptSet<'q> {
    /// Approximate memory per receipt, in the hash table and later in the sorted list.
    const BYTES_PER_RECEIPT: usize =
        3 * size_of::<ConsumedMessage>() + 2 * size_of::<(MessageId, TraceId, EncodedKeyPart)>();

    pub(super) fn new(query: &'q ServiceGraphQuery, context: QueryContext) -> Self {
        Self {
            query,
            receipts: HashMap::new(),
            context,
            reserved: 0,
        }
    }

    /// Adds the receipts of a span.
    pub(super) fn add(&mut self, span: &Span) -> Result<(), QueryError> {
        let consumer = Arc::new(MessageEndpoint::new(self.query, span, false, &self.context));
        let previous_count = self.receipts.len();
        for link in message_links(span).filter(|link| !link.trace_id.is_zero() && !link.span_id.is_zero()) {
            let message = (link.trace_id, link.span_id);
            let key = (message, consumer.trace, consumer.service.clone());
            let receipt = self.receipts.entry(key).or_insert_with(|| ConsumedMessage {
                message,
                consumer: consumer.clone(),
                weight: 1,
            });
            if receipt.consumer.rank() < consumer.rank() {
                receipt.consumer = consumer.clone();
            }
        }
        let bytes = consumer.memory_bytes() + (self.receipts.len() - previous_count) * Self::BYTES_PER_RECEIPT;
        self.reserved += bytes;
        self.context.reserve(bytes, "following message links")
    }

    /// Returns the traces of the consumers that start at or after `time`.
    pub(super) fn traces_since(&self, time: UnixNanos) -> Vec<TraceId> {
        let consumers = self.receipts.values().map(|receipt| &receipt.consumer);
        let traces: HashSet<TraceId> = consumers
            .filter(|consumer| consumer.start >= time)
            .map(|consumer| consumer.trace)
            .collect();
        traces.into_iter().collect()
    }

    /// Removes the messages that the span `later` also consumes, if that span represents their calls.
    pub(super) fn remove_consumed_by(&mut self, later: &Span) {
        let consumer = MessageEndpoint::new(self.query, later, false, &self.context);
        for link in message_links(later) {
            let key = ((link.trace_id, link.span_id), later.trace_id, consumer.service.clone());
            if self
                .receipts
                .get(&key)
                .is_some_and(|receipt| receipt.consumer.rank() < consumer.rank())
            {
                self.receipts.remove(&key);
            }
        }
    }

    /// Removes and returns all receipts with their weights, sorted by the start time of their consumers.
    pub(super) fn take_sorted_by_time(&mut self, sample: &LinkSample) -> Vec<ConsumedMessage> {
        let mut sorted: Vec<ConsumedMessage> = std::mem::take(&mut self.receipts).into_values().collect();
        sorted.sort_by_cached_key(|receipt| (receipt.consumer.start, receipt.message));
        // Weights are integers, so each passes its rounding error on to the next one of its service.
        let mut rounding_errors: HashMap<EncodedKeyPart, f64> = HashMap::new();
        for receipt in sorted.iter_mut().filter(|_| !sample.includes_all()) {
            let service = &receipt.consumer.service;
            let name = GroupKeyValue::decode_key(service).next().map(GroupKeyValue::text);
            let error = rounding_errors.entry(service.clone()).or_default();
            let exact = sample.weight(&name.unwrap_or_default()) + *error;
            receipt.weight = exact.round().max(1.0) as u64;
            *error = exact - receipt.weight as f64;
        }
        sorted
    }
}

impl Drop for MessageReceiptSet<'_> {
    fn drop(&mut self) {
        self.context.release(self.reserved);
    }
}

/// Collects the sender spans for a batch of receipts.
pub(super) struct MessageSenders<'r> {
    query: &'r ServiceGraphQuery,
    receipts: &'r [ConsumedMessage],
    found: HashMap<MessageId, MessageEndpoint>,
    /// Pairs of message and consumer service where the consumer is a child of the sender. Stores have already counted
    /// these calls.
    with_children: HashSet<(MessageId, EncodedKeyPart)>,
}

impl<'r> MessageSenders<'r> {
    pub(super) fn new(query: &'r ServiceGraphQuery, receipts: &'r [ConsumedMessage]) -> Self {
        Self {
            query,
            receipts,
            found: HashMap::new(),
            with_children: HashSet::new(),
        }
    }

    /// Returns a filter for the spans to pass to `add`: the linked spans, and also their children if they are in the
    /// consumer's own trace.
    pub(super) fn filter(&self) -> SpanFilter {
        let receipts = || self.receipts.iter();
        let traces = trace_id_filter(receipts().map(|receipt| receipt.message.0));
        let span_id = |receipt: &ConsumedMessage| receipt.message.1.to_string();
        let in_own_trace = receipts().filter(|receipt| receipt.is_within_trace());
        let mut id_filters = vec![id_filter(SpanField::SpanId, receipts().map(span_id))];
        id_filters.push(id_filter(SpanField::ParentSpanId, in_own_trace.map(span_id)));
        id_filters.retain(|filter| *filter != SpanFilter::None);
        traces.and(SpanFilter::any(id_filters))
    }

    pub(super) fn add(&mut self, span: &Span, context: &QueryContext) {
        let endpoint = MessageEndpoint::new(self.query, span, true, context);
        if let (SpanKind::CONSUMER, Some(parent)) = (span.kind, span.parent_span_id) {
            self.with_children
                .insert(((span.trace_id, parent), endpoint.service.clone()));
        }
        let message = (span.trace_id, span.span_id);
        if self
            .found
            .get(&message)
            .is_none_or(|existing| existing.rank() < endpoint.rank())
        {
            self.found.insert(message, endpoint);
        }
    }

    /// Adds a call for each receipt whose sender was found.
    pub(super) fn add_calls(&self, groups: &mut AggregateGroups, context: &QueryContext) {
        let initial_states = self.query.new_states();
        let mut key = Vec::new();
        for receipt in self.receipts {
            let Some(sender) = self.find_sender(receipt) else {
                continue;
            };
            let consumer = &*receipt.consumer;
            self.write_key(sender, consumer, &mut key);
            let is_timed = matches!(sender.kind, SpanKind::PRODUCER | SpanKind::CLIENT);
            let call = CallMeasurement {
                failed: is_timed && sender.failed || consumer.failed,
                client_time: if is_timed { sender.duration } else { consumer.duration },
                server_time: consumer.duration,
                wait: Some(message_wait_nanos(sender.start, sender.duration, consumer.start)),
                has_server_span: true,
            };
            let group = groups.get_or_insert(&key, &initial_states);
            // A message between two traces is seen only if both were kept.
            let weight = if receipt.is_within_trace() {
                consumer.weigh(context)
            } else {
                consumer.weigh(context) * sender.weigh(context)
            };
            self.query
                .add_call(groups, group, call, receipt.weight.saturating_mul(weight));
        }
    }

    fn find_sender(&self, receipt: &ConsumedMessage) -> Option<&MessageEndpoint> {
        let sender = self.found.get(&receipt.message)?;
        let service = &receipt.consumer.service;
        let is_counted = receipt.is_within_trace() && self.with_children.contains(&(receipt.message, service.clone()));
        let has_sent = sender.kind == SpanKind::PRODUCER || sender.service != *service;
        (has_sent && !is_counted).then_some(sender)
    }

    fn write_key(&self, sender: &MessageEndpoint, consumer: &MessageEndpoint, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&sender.service);
        key.extend_from_slice(&consumer.service);
        ConnectionType::Messaging.key().write(key);
        let mut client_keys = sender.keys.iter();
        let mut server_keys = consumer.keys.iter();
        for by in &self.query.by {
            let part = match by.side {
                CallSide::Client => client_keys.next(),
                CallSide::Server | CallSide::Call => server_keys.next(),
            };
            key.extend_from_slice(part.map_or(&[][..], |part| &**part));
        }
    }
}

impl ConsumedMessage {
    fn is_within_trace(&self) -> bool {
        self.message.0 == self.consumer.trace
    }
}

/// Returns a filter for the spans of these traces.
pub(super) fn trace_id_filter(traces: impl Iterator<Item = TraceId>) -> SpanFilter {
    id_filter(SpanField::TraceId, traces.map(|trace| trace.to_string()))
}

fn id_filter(field: SpanField, ids: impl Iterator<Item = String>) -> SpanFilter {
    let ids: Vec<Arc<str>> = ids.map(Arc::from).collect();
    if ids.is_empty() {
        SpanFilter::None
    } else {
        SpanFilter::Test(Column::Field(field), Predicate::Text(TextMatch::In(ids)))
    }
}
