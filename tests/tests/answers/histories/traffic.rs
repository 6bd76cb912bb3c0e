//! The spans of a small shop, and the times at which their records arrive.

use common_model::date::Date;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use std::sync::Arc;
use tests::contract_suite::Random;

pub const SECOND: u64 = 1_000_000_000;
pub const ENVIRONMENT_KEY: &str = "deployment.environment.name";
pub const SERVICES: [&str; 4] = ["web", "cart", "orders", "mailer"];

const UPDATE_KEY: &str = "app.result";

/// The traces that start in one minute. A delay applies to one service, and is in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Burst {
    pub traces: u64,
    pub queue_wait_secs: u64,
    pub export_delay: Option<(&'static str, u64)>,
    pub clock_ahead: Option<(&'static str, u64)>,
    pub clock_behind: Option<(&'static str, u64)>,
    /// Also adds a call to the one trace that lasts as long as the history.
    pub continues_job: bool,
}

impl Burst {
    pub fn punctual(traces: u64) -> Self {
        Self {
            traces,
            ..Self::default()
        }
    }
}

struct Operation {
    service: &'static str,
    /// A number replaces `{id}`.
    name: &'static str,
    kind: SpanKind,
    attributes: &'static [(&'static str, &'static str)],
    /// Each with its probability in percent.
    children: &'static [(u64, Operation)],
}

const SELECT: Operation = Operation {
    service: "cart",
    name: "SELECT",
    kind: SpanKind::CLIENT,
    attributes: &[("db.system", "postgresql"), ("db.namespace", "shop")],
    children: &[],
};
const GET_CART: Operation = Operation {
    service: "cart",
    name: "GET /cart/{id}",
    kind: SpanKind::SERVER,
    attributes: &[],
    children: &[(60, SELECT)],
};
/// Lies between a client span and its server span.
const SEND: Operation = Operation {
    service: "web",
    name: "send",
    kind: SpanKind::INTERNAL,
    attributes: &[],
    children: &[(90, GET_CART)],
};
const CALL_BY_NAME: Operation = Operation {
    service: "web",
    name: "call cart",
    kind: SpanKind::CLIENT,
    attributes: &[("peer.service", "cart")],
    children: &[(85, GET_CART)],
};
const CALL_BY_ADDRESS: Operation = Operation {
    attributes: &[("server.address", "cart.local")],
    children: &[(85, SEND)],
    ..CALL_BY_NAME
};
/// Is a callee only because its parent belongs to another service.
const RESERVE: Operation = Operation {
    service: "orders",
    name: "reserve",
    kind: SpanKind::INTERNAL,
    attributes: &[],
    children: &[],
};
const REQUEST: Operation = Operation {
    service: "web",
    name: "GET /",
    kind: SpanKind::SERVER,
    attributes: &[],
    children: &[(80, CALL_BY_NAME), (30, CALL_BY_ADDRESS), (15, RESERVE)],
};
const INSERT: Operation = Operation {
    service: "mailer",
    name: "INSERT",
    attributes: &[("db.system", "mysql"), ("db.namespace", "shop")],
    ..SELECT
};
const CONSUME: Operation = Operation {
    service: "mailer",
    name: "process",
    kind: SpanKind::CONSUMER,
    attributes: &[],
    children: &[(30, INSERT)],
};
const PUBLISH: Operation = Operation {
    service: "orders",
    name: "publish",
    kind: SpanKind::PRODUCER,
    attributes: &[],
    children: &[(95, CONSUME)],
};
/// Its consumer starts another trace, and links to it.
const PUBLISH_FOR_LINK: Operation = Operation {
    children: &[],
    ..PUBLISH
};
const JOB: Operation = Operation {
    name: "job",
    children: &[],
    ..CALL_BY_NAME
};

fn resource(service: &str) -> Arc<Resource> {
    let mut attributes = vec![Attribute::new("service.name", service)];
    match service {
        "mailer" => {}
        "cart" => attributes.push(Attribute::new(ENVIRONMENT_KEY, "shared")),
        _ => attributes.push(Attribute::new(ENVIRONMENT_KEY, "production")),
    }
    Arc::new(Resource {
        attributes,
        ..Resource::default()
    })
}

/// Has a clock of its own, which only the steps of a history advance.
pub struct Traffic {
    random: Random,
    now: u64,
    /// Records with their times of arrival.
    in_flight: Vec<(u64, Span)>,
    job: Option<(TraceId, SpanId)>,
}

impl Traffic {
    pub fn new(seed: u64, now: UnixNanos) -> Self {
        Self {
            random: Random::new(seed),
            now: now.0,
            in_flight: Vec::new(),
            job: None,
        }
    }

    pub fn now(&self) -> UnixNanos {
        UnixNanos(self.now)
    }

    pub fn wait(&mut self, secs: u64) {
        self.now += secs * SECOND;
    }

    /// Afterward, all records without a delay are due.
    pub fn add_burst(&mut self, burst: &Burst) {
        for _ in 0..burst.traces {
            let root = self.new_trace();
            match self.random.below(10) {
                0..5 => _ = self.add_span(burst, &REQUEST, root),
                5..9 => _ = self.add_span(burst, &PUBLISH, root),
                _ => self.add_linked_message(burst, root),
            }
        }
        if burst.continues_job {
            self.continue_job(burst);
        }
        self.wait(60);
    }

    /// Sends some of the `stored` spans again.
    pub fn retry(&mut self, stored: &[Span], percent: u64) {
        let chosen = stored.iter().filter(|_| self.random.chance(percent));
        self.in_flight.extend(chosen.map(|span| (self.now, span.clone())));
    }

    /// Sends some of the `stored` spans with one more attribute, and marks a few of these as failed.
    pub fn update(&mut self, stored: &[Span], percent: u64) {
        let first = self.in_flight.len();
        self.retry(stored, percent);
        for (_, span) in &mut self.in_flight[first..] {
            span.attributes.retain(|attribute| &*attribute.key != UPDATE_KEY);
            span.attributes.push(Attribute::new(UPDATE_KEY, "cached"));
            if self.random.chance(25) {
                span.status_code = StatusCode::ERROR;
            }
        }
    }

    /// Returns the records that are due, in random order. Those before `first_day` would be rejected, and stay due.
    pub fn take_arrivals(&mut self, first_day: Date) -> Vec<Span> {
        let has_arrived = |(arrival, span): &mut (u64, Span)| *arrival <= self.now && span.start.day() >= first_day;
        let mut arrived = Vec::from_iter(self.in_flight.extract_if(.., has_arrived).map(|(_, span)| span));
        arrived.sort_by_cached_key(|_| self.random.next_u64());
        arrived
    }

    fn new_trace(&mut self) -> Span {
        let id = (u128::from(self.random.next_u64()) << 64) | u128::from(self.random.next_u64());
        Span {
            trace_id: TraceId(id.to_be_bytes()),
            start: UnixNanos(self.now + self.random.below(45 * SECOND)),
            ..Span::default()
        }
    }

    fn add_linked_message(&mut self, burst: &Burst, producer: Span) {
        let link = SpanLink {
            trace_id: producer.trace_id,
            span_id: self.add_span(burst, &PUBLISH_FOR_LINK, producer),
            ..SpanLink::default()
        };
        let consumer = Span {
            links: vec![link],
            ..self.new_trace()
        };
        self.add_span(burst, &CONSUME, consumer);
    }

    fn continue_job(&mut self, burst: &Burst) {
        let next = self.new_trace();
        let (trace_id, root) = match self.job {
            Some(job) => job,
            None => (next.trace_id, self.add_span(burst, &JOB, next.clone())),
        };
        self.job = Some((trace_id, root));
        let call = Span {
            trace_id,
            parent_span_id: Some(root),
            ..next
        };
        self.add_span(burst, &GET_CART, call);
    }

    /// Adds a span and its descendants. `position` has its trace, its parent, its links and its earliest start.
    fn add_span(&mut self, burst: &Burst, operation: &Operation, position: Span) -> SpanId {
        let random = &mut self.random;
        let mut start = position.start.0 + random.below(SECOND / 200);
        if operation.kind == SpanKind::CONSUMER {
            start += burst.queue_wait_secs * SECOND;
        }
        let max_duration = 10u64.pow(5 + random.below(5) as u32);
        let duration = 1_000 + random.below(max_duration);
        let nanos = |delay: Option<(&str, u64)>| match delay {
            Some((service, secs)) if service == operation.service => secs * SECOND,
            _ => 0,
        };
        let reported_start = start + nanos(burst.clock_ahead) - nanos(burst.clock_behind);
        let attributes = operation.attributes.iter();
        let trace_id = position.trace_id;
        let span_id = SpanId((random.next_u64() | 1).to_be_bytes());
        let mut span = Span {
            span_id,
            name: operation.name.replace("{id}", &random.below(100).to_string()).into(),
            kind: operation.kind,
            start: UnixNanos(reported_start),
            end: UnixNanos(reported_start),
            attributes: attributes.map(|(key, value)| Attribute::new(*key, *value)).collect(),
            resource: resource(operation.service),
            ..position
        };

        // Some SDKs also report a span when it starts, and some records are lost.
        if random.chance(8) {
            self.in_flight.push((start, span.clone()));
        }
        span.end.0 += duration;
        if random.chance(10) {
            span.status_code = StatusCode::ERROR;
        }
        if random.chance(97) {
            let arrival = start + duration + nanos(burst.export_delay);
            self.in_flight.push((arrival, span));
        }

        for (percent, child) in operation.children {
            if self.random.chance(*percent) {
                let position = Span {
                    trace_id,
                    parent_span_id: Some(span_id),
                    start: UnixNanos(start),
                    ..Span::default()
                };
                self.add_span(burst, child, position);
            }
        }
        span_id
    }
}
