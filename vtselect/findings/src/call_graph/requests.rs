//! Divides a trace into the requests that its services handled and the hops between them. Times are never compared
//! between services, because their clocks may differ.

use super::sample::SampledTrace;
use crate::trace::{OutlineSpan, OutlineTree};
use crate::{ExampleSpan, SpanOperation};
use common_model::span::SpanKind;
use common_model::time::UnixNanos;
use std::ops::Range;
use std::sync::Arc;

/// A span of a sampled trace.
#[derive(Clone, Copy)]
pub(super) struct SampledSpan<'t> {
    pub(super) trace: &'t SampledTrace,
    index: usize,
}

impl<'t> SampledSpan<'t> {
    pub(super) fn outline(self) -> &'t OutlineSpan {
        &self.trace.outline.spans[self.index]
    }

    pub(super) fn start(self) -> UnixNanos {
        UnixNanos(self.trace.outline.origin.0.saturating_add_signed(self.outline().start))
    }

    pub(super) fn kind(self) -> SpanKind {
        self.outline().kind
    }

    pub(super) fn name(self) -> &'t Arc<str> {
        self.trace.outline.name(self.index)
    }

    pub(super) fn service(self) -> &'t Arc<str> {
        self.trace.outline.service(self.index)
    }

    /// Returns the callee that the span names in its attributes.
    pub(super) fn peer(self) -> Option<&'t Arc<str>> {
        let peers = &self.trace.outline.strings.attributes;
        peers.get(self.outline().attribute? as usize)
    }

    pub(super) fn operation(self) -> SpanOperation {
        SpanOperation {
            service: self.service().clone(),
            name: Some(self.name().clone()),
            kind: self.kind(),
        }
    }

    pub(super) fn example(self) -> ExampleSpan {
        ExampleSpan {
            trace: self.trace.outline.id,
            span: self.outline().id,
            start: self.start(),
        }
    }
}

/// The spans that one service recorded for one incoming request or message.
pub(super) struct ServiceRequest<'t> {
    /// The topmost of the spans
    pub(super) entry: SampledSpan<'t>,
    /// The client and producer spans among them
    pub(super) calls: Vec<SampledSpan<'t>>,
    /// True if one of the spans failed, or a request that they waited for
    pub(super) has_failure: bool,
    /// The times during which the service waited for others
    waits: Vec<Range<i64>>,
}

impl ServiceRequest<'_> {
    /// Returns the nanoseconds during which the request waited for no call. It does not matter below which span a call
    /// was recorded, so a span that waits for its sibling adds nothing.
    pub(super) fn self_time(&self) -> i64 {
        let mut waits = self.waits.clone();
        waits.sort_by_key(|wait| wait.start);
        self.entry.outline().time_outside(waits)
    }
}

/// A call for which both the client span and the server span are stored.
pub(super) struct NetworkHop<'t> {
    pub(super) client: SampledSpan<'t>,
    pub(super) server: SampledSpan<'t>,
    /// The nanoseconds by which the client span is longer than its server spans
    pub(super) lost_time: i64,
}

/// The requests and hops of one trace.
pub(super) struct TraceCalls<'t> {
    /// Each request comes before those that it caused
    pub(super) requests: Vec<ServiceRequest<'t>>,
    pub(super) hops: Vec<NetworkHop<'t>>,
}

impl<'t> TraceCalls<'t> {
    pub(super) fn new(trace: &'t SampledTrace) -> Self {
        let spans = &trace.outline.spans;
        let tree = OutlineTree::new(spans);
        let mut requests: Vec<ServiceRequest<'t>> = Vec::new();
        let mut hops = Vec::new();
        let mut request_of_span = vec![0; spans.len()];
        for &index in &tree.preorder {
            let sampled = SampledSpan { trace, index };
            let span = &spans[index];
            let parent = span.parent.index();
            if let Some(parent) = parent.filter(|parent| !begins_request(&spans[*parent], span)) {
                request_of_span[index] = request_of_span[parent];
            } else {
                if let Some(parent) = parent.filter(|_| span.kind != SpanKind::CONSUMER) {
                    let caller = &mut requests[request_of_span[parent]];
                    caller.has_failure |= span.is_failed();
                    caller.waits.push(fit_into(&spans[parent], span));
                }
                request_of_span[index] = requests.len();
                requests.push(ServiceRequest {
                    entry: sampled,
                    calls: Vec::new(),
                    has_failure: false,
                    waits: Vec::new(),
                });
            }
            let request = &mut requests[request_of_span[index]];
            request.has_failure |= span.is_failed();
            if is_call(span) {
                request.calls.push(sampled);
                request.waits.push(span.start..span.end());
            }
            hops.extend(hop_from(sampled, tree.children(index)));
        }
        Self { requests, hops }
    }
}

fn is_call(span: &OutlineSpan) -> bool {
    matches!(span.kind, SpanKind::CLIENT | SpanKind::PRODUCER)
}

fn begins_request(parent: &OutlineSpan, span: &OutlineSpan) -> bool {
    parent.service != span.service || is_call(parent) && matches!(span.kind, SpanKind::SERVER | SpanKind::CONSUMER)
}

/// Returns the time of a span in another service, shifted into its parent if the clocks differ.
fn fit_into(parent: &OutlineSpan, span: &OutlineSpan) -> Range<i64> {
    let duration = span.duration.min(parent.duration);
    let start = span.start.clamp(parent.start, parent.end() - duration);
    start..start + duration
}

/// A client span has several server spans if a proxy retried it.
fn hop_from<'t>(client: SampledSpan<'t>, children: &[usize]) -> Option<NetworkHop<'t>> {
    if client.kind() != SpanKind::CLIENT {
        return None;
    }
    let children = children.iter().map(|&index| SampledSpan { index, ..client });
    let mut servers = children.filter(|child| child.kind() == SpanKind::SERVER).peekable();
    let server = *servers.peek()?;
    let served = servers.fold(0, |sum: i64, server| sum.saturating_add(server.outline().duration));
    Some(NetworkHop {
        client,
        server,
        lost_time: client.outline().duration.saturating_sub(served).max(0),
    })
}
