//! Traces of an estate: who calls whom, when, and what fails.

use super::estate::ESTATE;
use super::spans::{Request, custom_attributes, exception, query_span, resource_attributes, thread_attributes};
use crate::load::Random;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use std::collections::BTreeMap;

/// The number of services.
pub(super) const SERVICES: u64 = ESTATE.len() as u64;
/// The number of pods of each service.
pub(super) const PODS: u64 = 4;
const USERS: u64 = 200_000;
/// A service calls one of so many that it could call.
const CALLS_ONE_OF: u64 = 3;
/// One of so many answers of a service is an error of its own.
const FAILS_ONE_OF: u64 = 300;

/// Ids of a trace, and how many spans it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Made {
    pub(super) trace: u128,
    pub(super) spans: u64,
}

/// Spans by the index of their service in the estate.
pub(super) type SpansByService = BTreeMap<usize, Vec<Span>>;

/// Makes traces that follow from a seed.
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
    pub(super) fn trace(&mut self, end: u64, by_service: &mut SpansByService) -> Made {
        let random = &mut self.random;
        let mut trace = Trace {
            id: (u128::from(random.below(u64::MAX)) << 64) | u128::from(random.below(u64::MAX)) | 1,
            user: format!("user-{}", random.below(USERS)),
            random,
            attribute_keys: self.attribute_keys,
            by_service,
            spans: 0,
        };
        trace.make(end);
        Made {
            trace: trace.id,
            spans: trace.spans,
        }
    }
}

/// Spans with the resource and scope of a pod.
pub(super) fn of_pod(service: usize, pod: u64, spans: Vec<Span>) -> ResourceSpans {
    let service = &ESTATE[service];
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

/// When something happens, in nanoseconds.
#[derive(Clone, Copy)]
struct Time {
    start: u64,
    took: u64,
}

impl Time {
    /// `count` equal parts, one behind the other, with half a part before and after them.
    fn parts(self, count: usize) -> impl Iterator<Item = Self> {
        let took = self.took / (count as u64 + 1);
        (0..count as u64).map(move |n| Self {
            start: self.start + took / 2 + took * n,
            took,
        })
    }

    /// What is left when a request and its answer have crossed the network.
    fn at_the_server(self) -> Self {
        Self {
            start: self.start + self.took / 20,
            took: self.took - self.took / 10,
        }
    }
}

/// A trace that is being made.
struct Trace<'r> {
    id: u128,
    user: String,
    random: &'r mut Random,
    attribute_keys: u64,
    by_service: &'r mut SpansByService,
    spans: u64,
}

impl Trace<'_> {
    fn make(&mut self, now: u64) {
        // From 1 ms to 2 s, with as many in each power of two.
        let took = (1_000_000 + self.random.below(1_000_000)) << self.random.below(11);
        let start = now.saturating_sub(took);
        let request = self.request_to(0);
        self.serve(&request, Vec::new(), Time { start, took });
    }

    fn request_to(&mut self, service: usize) -> Request {
        Request {
            service,
            operation: self.random.one_of(ESTATE[service].operations),
            about: self.random.below(100_000),
        }
    }

    /// A service does what it is asked, with the help of its database and of others. Whether it could.
    fn serve(&mut self, request: &Request, parent: Vec<u8>, time: Time) -> bool {
        let (service, id) = (request.service(), self.span_id());
        let calls = service.calls.iter().filter(|_| self.random.below(CALLS_ONE_OF) == 0);
        let calls: Vec<usize> = calls.copied().collect();
        let mut parts = time.parts(calls.len() + service.statements.len().min(1));
        if !service.statements.is_empty() {
            let statement = self.random.one_of(service.statements);
            let span = query_span(service, statement, self.random);
            let query = self.span_id();
            self.add(request.service, (query, id.clone()), parts.next().unwrap_or(time), span);
        }
        let mut is_good = true;
        for (called, part) in calls.into_iter().zip(parts) {
            is_good &= self.call(request.service, called, id.clone(), part);
        }
        let error = self.random.below(FAILS_ONE_OF) == 0;
        let mut span = request.server_span(is_good && !error, &self.user, self.random);
        if error {
            let at = time.start + time.took / 2;
            span.events.push(exception(service, at, self.random));
        }
        self.add(request.service, (id, parent), time, span);
        is_good && !error
    }

    /// A service calls another one. Whether that could do what it was asked.
    fn call(&mut self, service: usize, called: usize, parent: Vec<u8>, time: Time) -> bool {
        let (request, id) = (self.request_to(called), self.span_id());
        let is_good = self.serve(&request, id.clone(), time.at_the_server());
        self.add(service, (id, parent), time, request.client_span(is_good));
        is_good
    }

    fn span_id(&mut self) -> Vec<u8> {
        (self.random.below(u64::MAX) | 1).to_be_bytes().to_vec()
    }

    fn add(&mut self, service: usize, (span_id, parent_span_id): (Vec<u8>, Vec<u8>), time: Time, mut span: Span) {
        self.spans += 1;
        span.attributes.extend(thread_attributes(self.random.below(64)));
        span.attributes
            .extend(custom_attributes(self.attribute_keys, self.random));
        self.by_service.entry(service).or_default().push(Span {
            trace_id: self.id.to_be_bytes().to_vec(),
            span_id,
            parent_span_id,
            start_time_unix_nano: time.start,
            end_time_unix_nano: time.start + time.took,
            ..span
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    #[test]
    fn traces_are_whole_and_come_again_from_the_same_seed() {
        let generate = || {
            let mut generator = TraceGenerator::new(7, 0);
            let mut by_service = SpansByService::new();
            let made: Vec<Made> = (0..300).map(|_| generator.trace(1 << 60, &mut by_service)).collect();
            (by_service, made)
        };
        let (by_service, made) = generate();
        let spans: Vec<&Span> = by_service.values().flatten().collect();
        assert_eq!(spans.len() as u64, made.iter().map(|trace| trace.spans).sum::<u64>());
        assert_eq!(by_service.len(), ESTATE.len());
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
        assert_eq!(generate(), (by_service, made));
    }
}
