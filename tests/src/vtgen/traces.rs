//! Generates traces from the service topology: calls, timing and failures.

use super::spans::{ServiceRequest, custom_attributes, exception, query_span, resource_attributes, thread_attributes};
use super::topology::TOPOLOGY;
use crate::load::Random;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use std::collections::BTreeMap;

/// The number of services.
pub(super) const SERVICES: u64 = TOPOLOGY.len() as u64;
/// The number of pods of each service.
pub(super) const PODS: u64 = 4;
const USERS: u64 = 200_000;
/// A service makes each of its possible calls with a probability of one in this number.
const CALL_ONE_IN: u64 = 3;
/// One in this many requests fails in the service itself.
const FAIL_ONE_IN: u64 = 300;

/// The id and span count of a generated trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GeneratedTrace {
    pub(super) trace: u128,
    pub(super) spans: u64,
}

/// Spans, keyed by the index of their service in `TOPOLOGY`.
pub(super) type SpansByService = BTreeMap<usize, Vec<Span>>;

/// Generates traces deterministically from a seed.
pub(super) struct TraceGenerator {
    random: Random,
    attribute_keys: u64,
}

impl TraceGenerator {
    /// Spans get additional attributes out of `attribute_keys` keys, unless that is 0.
    pub(super) fn new(seed: u64, attribute_keys: u64) -> Self {
        Self {
            random: Random::new(seed),
            attribute_keys,
        }
    }

    /// Adds the spans of a trace that ends at `end` to `by_service`.
    pub(super) fn trace(&mut self, end: u64, by_service: &mut SpansByService) -> GeneratedTrace {
        let random = &mut self.random;
        let mut trace = TraceBuilder {
            id: (u128::from(random.below(u64::MAX)) << 64) | u128::from(random.below(u64::MAX)) | 1,
            user: format!("user-{}", random.below(USERS)),
            random,
            attribute_keys: self.attribute_keys,
            by_service,
            spans: 0,
        };
        trace.build(end);
        GeneratedTrace {
            trace: trace.id,
            spans: trace.spans,
        }
    }
}

/// Wraps spans in the resource and scope of a pod.
pub(super) fn pod_resource_spans(service: usize, pod: u64, spans: Vec<Span>) -> ResourceSpans {
    let service = &TOPOLOGY[service];
    let resource = Resource {
        attributes: resource_attributes(service, pod),
        ..Resource::default()
    };
    let scope = InstrumentationScope {
        name: format!("opentelemetry.instrumentation.{}", service.language),
        version: "2.11.0".into(),
        ..InstrumentationScope::default()
    };
    ResourceSpans {
        resource: Some(resource),
        scope_spans: vec![ScopeSpans {
            scope: Some(scope),
            spans,
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    }
}

/// Start and duration of an operation, in nanoseconds.
#[derive(Clone, Copy)]
struct Timing {
    start: u64,
    duration: u64,
}

impl Timing {
    /// Splits the time into `count` equal consecutive parts, with half a part of slack at each end.
    fn parts(self, count: usize) -> impl Iterator<Item = Self> {
        let duration = self.duration / (count as u64 + 1);
        (0..count as u64).map(move |n| Self {
            start: self.start + duration / 2 + duration * n,
            duration,
        })
    }

    /// Returns the server-side time, which excludes the network latency of the request and the response.
    fn server_side(self) -> Self {
        Self {
            start: self.start + self.duration / 20,
            duration: self.duration - self.duration / 10,
        }
    }
}

/// A trace under construction.
struct TraceBuilder<'r> {
    id: u128,
    user: String,
    random: &'r mut Random,
    attribute_keys: u64,
    by_service: &'r mut SpansByService,
    spans: u64,
}

impl TraceBuilder<'_> {
    fn build(&mut self, now: u64) {
        // From 1 ms to 2 s, with equal probability for each power of two.
        let duration = (1_000_000 + self.random.below(1_000_000)) << self.random.below(11);
        let start = now.saturating_sub(duration);
        let request = self.request_to(0);
        self.serve(&request, Vec::new(), Timing { start, duration });
    }

    fn request_to(&mut self, service: usize) -> ServiceRequest {
        ServiceRequest {
            service,
            operation: self.random.one_of(TOPOLOGY[service].operations),
            entity_id: self.random.below(100_000),
        }
    }

    /// Simulates a service that handles a request, including its database query and its calls. Returns true on success.
    fn serve(&mut self, request: &ServiceRequest, parent: Vec<u8>, time: Timing) -> bool {
        let service = request.service();
        let id = self.span_id();
        let calls = service.calls.iter().filter(|_| self.random.below(CALL_ONE_IN) == 0);
        let calls: Vec<usize> = calls.copied().collect();
        let mut parts = time.parts(calls.len() + service.statements.len().min(1));
        if !service.statements.is_empty() {
            let statement = self.random.one_of(service.statements);
            let span = query_span(service, statement, self.random);
            let query = self.span_id();
            self.add(request.service, (query, id.clone()), parts.next().unwrap_or(time), span);
        }
        let mut succeeded = true;
        for (callee, part) in calls.into_iter().zip(parts) {
            succeeded &= self.call(request.service, callee, id.clone(), part);
        }
        let error = self.random.below(FAIL_ONE_IN) == 0;
        let mut span = request.server_span(succeeded && !error, &self.user, self.random);
        if error {
            let exception_time = time.start + time.duration / 2;
            span.events.push(exception(service, exception_time, self.random));
        }
        self.add(request.service, (id, parent), time, span);
        succeeded && !error
    }

    /// Simulates a call from one service to another. Returns true on success.
    fn call(&mut self, service: usize, callee: usize, parent: Vec<u8>, time: Timing) -> bool {
        let request = self.request_to(callee);
        let id = self.span_id();
        let succeeded = self.serve(&request, id.clone(), time.server_side());
        self.add(service, (id, parent), time, request.client_span(succeeded));
        succeeded
    }

    fn span_id(&mut self) -> Vec<u8> {
        (self.random.below(u64::MAX) | 1).to_be_bytes().to_vec()
    }

    fn add(&mut self, service: usize, (span_id, parent_span_id): (Vec<u8>, Vec<u8>), time: Timing, mut span: Span) {
        self.spans += 1;
        span.attributes.extend(thread_attributes(self.random.below(64)));
        span.attributes
            .extend(custom_attributes(self.attribute_keys, self.random));
        self.by_service.entry(service).or_default().push(Span {
            trace_id: self.id.to_be_bytes().to_vec(),
            span_id,
            parent_span_id,
            start_time_unix_nano: time.start,
            end_time_unix_nano: time.start + time.duration,
            ..span
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    #[test]
    fn traces_are_complete_and_deterministic() {
        let generate = || {
            let mut generator = TraceGenerator::new(7, 0);
            let mut by_service = SpansByService::new();
            let traces: Vec<GeneratedTrace> = (0..300).map(|_| generator.trace(1 << 60, &mut by_service)).collect();
            (by_service, traces)
        };
        let (by_service, traces) = generate();
        let spans: Vec<&Span> = by_service.values().flatten().collect();
        assert_eq!(spans.len() as u64, traces.iter().map(|trace| trace.spans).sum::<u64>());
        assert_eq!(by_service.len(), TOPOLOGY.len());
        let by_id: HashMap<(&[u8], &[u8]), &Span> =
            spans.iter().map(|s| ((&s.trace_id[..], &s.span_id[..]), *s)).collect();
        assert_eq!(by_id.len(), spans.len());
        for span in &spans {
            let within = match &span.parent_span_id[..] {
                [] => 0..=1 << 60,
                parent => {
                    let parent = by_id
                        .get(&(&span.trace_id[..], parent))
                        .expect("a parent is in the trace");
                    parent.start_time_unix_nano..=parent.end_time_unix_nano
                }
            };
            assert!(span.start_time_unix_nano <= span.end_time_unix_nano);
            assert!(within.contains(&span.start_time_unix_nano) && within.contains(&span.end_time_unix_nano));
        }
        assert_eq!(generate(), (by_service, traces));
    }
}
