//! Looks up in a few traces who sends messages or calls to an operation, and who receives them.

use crate::SpanOperation;
use crate::concurrent_reads::BackgroundRead;
use crate::environment::{environment_filter, environment_of};
use crate::operation::kind_filter;
use crate::reader::{AnalysisReader, ExampleSpan, id_filter};
use crate::statistics::frequencies;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::derived::{self, DerivedField};
use common_plan::query::graph::message_links;
use common_plan::query::{Column, LinkField, Predicate, RowOrder, SpanField, SpanFilter, TextMatch, TraceOrder};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Number of traces in each sample.
const SAMPLE_TRACES: usize = 30;
const MAX_LOADED_SPANS: usize = 1_000;
const MAX_LINKS_PER_SPAN: usize = 4;
/// Only this many of the most frequent pairs of sending operation and peer are followed.
const MAX_SENDERS: usize = 4;
/// A consumer may seem to start this long before its producer, because their clocks differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);

/// The producer or client spans that an operation receives.
pub(super) struct Senders {
    /// Sending operations with their queues or callees, most frequent first
    pub(super) operations: Vec<(SpanOperation, Option<String>)>,
    /// The start of the oldest of the spans from which they were learned
    pub(super) oldest_start: UnixNanos,
    /// They need not be in the receiver's environment: one side may not name any
    environments: BTreeSet<Arc<str>>,
}

/// A message or call, with the operations that received it.
pub(super) struct Delivery {
    pub(super) sent: ExampleSpan,
    pub(super) receivers: BTreeSet<SpanOperation>,
}

impl Senders {
    /// Learns the senders from the newest spans of `receiver` in `range`. They are looked up in `history`.
    pub(super) fn read(
        reader: &AnalysisReader<'_>,
        receiver: &SpanOperation,
        range: TimeRange,
        history: TimeRange,
    ) -> Result<Option<Self>, QueryError> {
        let found = reader.search(range, receiver.filter(), TraceOrder::Newest, SAMPLE_TRACES)?;
        let ids = found.iter().map(|found| (found.example.trace, found.example.span));
        let received = read_spans(reader, range, SpanField::SpanId, ids)?;
        let ids = received.iter().flat_map(|span| sources(span).take(MAX_LINKS_PER_SPAN));
        let mut sent = read_spans(&reader.unfiltered(), history, SpanField::SpanId, ids)?;
        // A client span of the same service fetches messages. Spans of other kinds do not prove that a call was made.
        sent.retain(|span| {
            span.kind == SpanKind::PRODUCER || span.kind == SpanKind::CLIENT && span.service_name() != *receiver.service
        });

        let senders = frequencies(
            sent.iter()
                .map(|span| (SpanOperation::from_span(span), derived::peer(span))),
        );
        let operations = senders.take(MAX_SENDERS).map(|(sender, _)| sender).collect();
        let oldest_start = sent.iter().map(|span| span.start).min();
        Ok(oldest_start.map(|oldest_start| Self {
            operations,
            oldest_start,
            environments: sent.iter().map(environment_of).collect(),
        }))
    }

    pub(super) fn filter(&self) -> SpanFilter {
        let filters = self.operations.iter().map(|(operation, peer)| match peer {
            Some(peer) => {
                let has_peer = SpanFilter::text_equals(DerivedField::Peer.column(), peer);
                operation.filter().and(has_peer)
            }
            None => operation.filter(),
        });
        let environments = self.environments.iter().map(|name| environment_filter(name));
        SpanFilter::any(filters.collect()).and(SpanFilter::any(environments.collect()))
    }
}

/// Returns the newest messages or calls in `range` that match `filter`, one per trace. Their receivers have this
/// `kind`, and are looked up in `history`.
pub(super) fn read_deliveries(
    reader: &AnalysisReader<'_>,
    filter: SpanFilter,
    kind: SpanKind,
    range: TimeRange,
    history: TimeRange,
) -> Result<Vec<Delivery>, QueryError> {
    let found = reader.search(range, filter, TraceOrder::Newest, SAMPLE_TRACES)?;
    let sent: Vec<ExampleSpan> = found.into_iter().map(|found| found.example).collect();
    let linking = BackgroundRead::new(reader, |reader| match kind {
        SpanKind::CONSUMER => read_linking_consumers(reader, &sent, history.end),
        _ => Ok(Vec::new()),
    });
    let ids = sent.iter().map(|sent| (sent.trace, sent.span));
    let mut received = read_spans(&linking.alongside(reader), history, SpanField::ParentSpanId, ids)?;
    received.retain(|span| span.kind == kind);
    received.extend(linking.finish()?);
    let to_delivery = |sent: ExampleSpan| {
        let is_receiver = |span: &&Span| sources(span).any(|source| source == (sent.trace, sent.span));
        let receivers = received.iter().filter(is_receiver).map(SpanOperation::from_span);
        Delivery {
            sent,
            receivers: receivers.collect(),
        }
    };
    Ok(sent.iter().copied().map(to_delivery).collect())
}

/// Reads the consumer spans up to `end` that link to the traces of the `sent` messages.
fn read_linking_consumers(
    reader: &AnalysisReader<'_>,
    sent: &[ExampleSpan],
    end: UnixNanos,
) -> Result<Vec<Span>, QueryError> {
    let Some(oldest) = sent.iter().map(|sent| sent.start).min() else {
        return Ok(Vec::new());
    };
    let linked_trace = Column::Link {
        field: LinkField::TraceId,
        index: None,
    };
    let traces = sent.iter().map(|sent| sent.trace.to_string().into()).collect();
    let has_link = SpanFilter::Test(linked_trace, Predicate::Text(TextMatch::In(traces)));
    let after_sending = TimeRange::new(oldest.saturating_sub(MAX_CLOCK_SKEW), end);
    let filter = kind_filter(SpanKind::CONSUMER).and(has_link);
    reader.spans(after_sending, filter, RowOrder::Any, MAX_LOADED_SPANS)
}

/// Returns the spans that may have sent what `span` receives: its parent and the messages that it links to.
fn sources(span: &Span) -> impl Iterator<Item = (TraceId, SpanId)> {
    let parent = span.parent_span_id.map(|parent| (span.trace_id, parent));
    let links = message_links(span).map(|link| (link.trace_id, link.span_id));
    parent.into_iter().chain(links)
}

/// Reads the spans of the given traces whose `field` is one of the given span ids.
fn read_spans(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    field: SpanField,
    ids: impl Iterator<Item = (TraceId, SpanId)>,
) -> Result<Vec<Span>, QueryError> {
    let (traces, spans): (Vec<TraceId>, Vec<SpanId>) = ids.unzip();
    if traces.is_empty() {
        return Ok(Vec::new());
    }
    let filter = id_filter(SpanField::TraceId, traces).and(id_filter(field, spans));
    reader.spans(range, filter, RowOrder::Any, MAX_LOADED_SPANS)
}
