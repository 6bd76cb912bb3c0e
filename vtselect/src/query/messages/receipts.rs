//! Which links are calls.
//!
//! - A message counts once for each trace and service that takes it, although the spans that receive and process it may both link to
//!   it, or one of them may be its child.
//! - The span that is linked to sent the message if it is a producer or of another service. Else it is what the consumer was doing when
//!   the message came.
//! - A link to a span that is not stored is no call, as a parent that is not stored makes none.
//! - Thinning keeps two traces independently: a message between them is seen once in the product of their weights, and counts that often.

use common::contract::{QueryContext, QueryError, ThinnedMark};
use common::ids::{SpanId, TraceId};
use common::query::graph::{Connection, GraphQuery, Measured, Side, links_of_messages, waited};
use common::query::{Column, Filter, GroupKey, Groups, Predicate, SpanField, TextMatch};
use common::span::{Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// The span under which a message was sent.
type Message = (TraceId, SpanId);

/// A part of a group's key.
type KeyPart = Arc<[u8]>;

/// What a call needs of one of its spans.
struct Party {
    trace: TraceId,
    id: SpanId,
    kind: SpanKind,
    start: UnixNanos,
    duration: i64,
    failed: bool,
    weight: u64,
    service: KeyPart,
    /// Those of the query's other keys that are of its side
    keys: Vec<KeyPart>,
}

impl Party {
    fn new(what: &GraphQuery, span: &Span, is_client: bool) -> Self {
        let part = |key: &GroupKey| {
            let mut part = Vec::new();
            key.write_of(span, &mut part);
            KeyPart::from(part)
        };
        let own = what.by.iter().filter(|by| (by.of == Side::Client) == is_client);
        Self {
            trace: span.trace_id,
            id: span.span_id,
            kind: span.kind,
            start: span.start,
            duration: i64::try_from(span.duration_nanos()).unwrap_or(i64::MAX),
            failed: span.status_code == StatusCode::ERROR,
            weight: span.weight().into(),
            service: part(&GroupKey {
                column: Column::service(),
                bucket: None,
            }),
            keys: own.map(|by| part(&by.key)).collect(),
        }
    }

    /// Of several spans the highest stands for the call, in whichever order they come: the one that processes rather than the one that
    /// receives, and a finished span rather than its beginning.
    fn rank(&self) -> (UnixNanos, SpanKind, SpanId, i64, bool) {
        (self.start, self.kind, self.id, self.duration, self.failed)
    }

    fn memory_bytes(&self) -> usize {
        let parts = self.keys.iter().chain([&self.service]);
        size_of::<Self>() + parts.map(|part| 2 * size_of::<KeyPart>() + part.len()).sum::<usize>()
    }
}

/// A message and who took it.
pub(super) struct Receipt {
    message: Message,
    consumer: Arc<Party>,
    /// For how many it stands in the sample that the query takes
    weight: u64,
}

/// The messages that spans name, with the query's memory for them.
pub(super) struct Receipts<'q> {
    what: &'q GraphQuery,
    /// By the trace and the service of the consumer, too
    all: HashMap<(Message, TraceId, KeyPart), Receipt>,
    context: QueryContext,
    reserved: usize,
}

impl<'q> Receipts<'q> {
    /// About what one takes in the table, and then in a list.
    const BYTES: usize = 3 * size_of::<Receipt>() + 2 * size_of::<(Message, TraceId, KeyPart)>();

    pub(super) fn new(what: &'q GraphQuery, context: QueryContext) -> Self {
        Self {
            what,
            all: HashMap::new(),
            context,
            reserved: 0,
        }
    }

    /// Adds those of a span that stands for `weight` spans.
    pub(super) fn add(&mut self, span: &Span, weight: u64) -> Result<(), QueryError> {
        let consumer = Arc::new(Party::new(self.what, span, false));
        let known = self.all.len();
        for link in links_of_messages(span).filter(|link| !link.trace_id.is_zero() && !link.span_id.is_zero()) {
            let message = (link.trace_id, link.span_id);
            let key = (message, consumer.trace, consumer.service.clone());
            let receipt = self.all.entry(key).or_insert_with(|| Receipt {
                message,
                consumer: consumer.clone(),
                weight,
            });
            if receipt.consumer.rank() < consumer.rank() {
                receipt.consumer = consumer.clone();
            }
        }
        let bytes = consumer.memory_bytes() + (self.all.len() - known) * Self::BYTES;
        self.reserved += bytes;
        self.context.reserve(bytes, "following message links")
    }

    /// The traces of consumers that start at this time or later.
    pub(super) fn traces_since(&self, time: UnixNanos) -> Vec<TraceId> {
        let consumers = self.all.values().map(|receipt| &receipt.consumer);
        let traces: HashSet<TraceId> = consumers.filter(|of| of.start >= time).map(|of| of.trace).collect();
        traces.into_iter().collect()
    }

    /// Takes away the messages that a later span takes, too: it stands for their calls.
    pub(super) fn leave_to(&mut self, later: &Span) {
        let service = Party::new(self.what, later, false).service;
        for link in links_of_messages(later) {
            self.all
                .remove(&((link.trace_id, link.span_id), later.trace_id, service.clone()));
        }
    }

    /// Takes them out, in the order in which their consumers began.
    pub(super) fn by_time(&mut self) -> Vec<Receipt> {
        let mut all: Vec<Receipt> = std::mem::take(&mut self.all).into_values().collect();
        all.sort_by_cached_key(|receipt| receipt.consumer.start);
        all
    }
}

impl Drop for Receipts<'_> {
    fn drop(&mut self) {
        self.context.release(self.reserved);
    }
}

/// The spans that some receipts name.
pub(super) struct Senders<'r> {
    what: &'r GraphQuery,
    receipts: &'r [Receipt],
    found: HashMap<Message, Party>,
    /// Messages with the services of consumers that are their children: stores have counted these calls
    with_children: HashSet<(Message, KeyPart)>,
}

impl<'r> Senders<'r> {
    pub(super) fn new(what: &'r GraphQuery, receipts: &'r [Receipt]) -> Self {
        Self {
            what,
            receipts,
            found: HashMap::new(),
            with_children: HashSet::new(),
        }
    }

    /// Holds for the spans that have to be added: those that are named and, where that is in the consumer's own trace, their children.
    pub(super) fn filter(&self) -> Filter {
        let all = || self.receipts.iter();
        let traces = of_traces(all().map(|receipt| receipt.message.0));
        let span = |receipt: &Receipt| receipt.message.1.to_string();
        let in_own_trace = all().filter(|receipt| receipt.is_within_trace());
        let mut named = vec![one_of(SpanField::SpanId, all().map(span))];
        named.push(one_of(SpanField::ParentSpanId, in_own_trace.map(span)));
        named.retain(|filter| *filter != Filter::None);
        traces.and(Filter::any(named))
    }

    pub(super) fn add(&mut self, span: &Span) {
        let party = Party::new(self.what, span, true);
        if let (SpanKind::CONSUMER, Some(parent)) = (span.kind, span.parent_span_id) {
            self.with_children
                .insert(((span.trace_id, parent), party.service.clone()));
        }
        let message = (span.trace_id, span.span_id);
        if self.found.get(&message).is_none_or(|known| known.rank() < party.rank()) {
            self.found.insert(message, party);
        }
    }

    /// Adds a call for each receipt whose sender was found.
    pub(super) fn add_calls(&self, groups: &mut Groups, thinned: &ThinnedMark) {
        let (fresh, mut key) = (self.what.new_states(), Vec::new());
        for receipt in self.receipts {
            let Some(sender) = self.sender_of(receipt) else {
                continue;
            };
            let consumer = &*receipt.consumer;
            self.write_key(sender, consumer, &mut key);
            let is_timed = matches!(sender.kind, SpanKind::PRODUCER | SpanKind::CLIENT);
            let call = Measured {
                failed: is_timed && sender.failed || consumer.failed,
                client_time: if is_timed { sender.duration } else { consumer.duration },
                server_time: consumer.duration,
                wait: Some(waited(sender.start, sender.duration, consumer.start)),
                is_answered: true,
            };
            let group = groups.place(&key, &fresh);
            let weight = match receipt.is_within_trace() {
                true => consumer.weight,
                false => consumer.weight * sender.weight,
            };
            thinned.set_if(weight > 1);
            self.what
                .add_call(groups, group, call, receipt.weight.saturating_mul(weight));
        }
    }

    fn sender_of(&self, receipt: &Receipt) -> Option<&Party> {
        let (sender, service) = (self.found.get(&receipt.message)?, &receipt.consumer.service);
        let is_counted = receipt.is_within_trace() && self.with_children.contains(&(receipt.message, service.clone()));
        let has_sent = sender.kind == SpanKind::PRODUCER || sender.service != *service;
        (has_sent && !is_counted).then_some(sender)
    }

    fn write_key(&self, sender: &Party, consumer: &Party, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&sender.service);
        key.extend_from_slice(&consumer.service);
        Connection::Messaging.key().write(key);
        let (mut of_client, mut of_server) = (sender.keys.iter(), consumer.keys.iter());
        for by in &self.what.by {
            let part = match by.of {
                Side::Client => of_client.next(),
                Side::Server | Side::Call => of_server.next(),
            };
            key.extend_from_slice(part.map_or(&[][..], |part| &**part));
        }
    }
}

impl Receipt {
    fn is_within_trace(&self) -> bool {
        self.message.0 == self.consumer.trace
    }
}

/// Holds for the spans of these traces.
pub(super) fn of_traces(traces: impl Iterator<Item = TraceId>) -> Filter {
    one_of(SpanField::TraceId, traces.map(|trace| trace.to_string()))
}

fn one_of(field: SpanField, ids: impl Iterator<Item = String>) -> Filter {
    let ids: Vec<Arc<str>> = ids.map(Arc::from).collect();
    match ids.is_empty() {
        true => Filter::None,
        false => Filter::Test(Column::Field(field), Predicate::Text(TextMatch::In(ids))),
    }
}
