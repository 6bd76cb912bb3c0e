//! Seeded random traces. They have few series and fall into a few short windows, so that they are dense enough for
//! rollups.

use crate::secret::PlantedSecret;
use common_model::date::Date;
use common_model::time::UnixNanos;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use prost::Message as _;
use tests::load::{Random, attribute, request_for_service};
use tests::process::Client;

pub const SECOND: u64 = 1_000_000_000;
pub const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
pub const WINDOW_MINUTES: u64 = 10;

/// After three batches, each group still has few enough spans for the quantiles of a scan to be exact.
const TRACES_PER_BATCH: u64 = 1_200;

/// A span and the name of its service.
pub type ServiceSpan = (&'static str, Span);

/// The spans of some traces, in the order in which they are sent.
#[derive(Default)]
pub struct TraceBatch {
    pub on_time: Vec<ServiceSpan>,
    /// Roots, client spans and server spans that are missing from `on_time`.
    pub late: Vec<ServiceSpan>,
    /// Copies of the other spans, some of them with a later end.
    pub repeated: Vec<ServiceSpan>,
}

/// A secret that is used as a span name.
pub struct LeakedName {
    pub secret: PlantedSecret,
    /// The number of spans that have it.
    pub spans: u64,
}

pub struct Workload {
    random: Random,
    traces: u64,
    today: Date,
    /// Occurs in all partitions.
    pub leak: LeakedName,
    /// Occurs only in the [old partitions](Self::old_days), in failed traces.
    pub old_leak: LeakedName,
}

fn text_attribute(key: &str, value: &str) -> KeyValue {
    attribute(key, Otlp::StringValue(value.to_owned()))
}

impl Workload {
    pub fn new(seed: u64) -> Self {
        let leaked_name = |seed| LeakedName {
            secret: PlantedSecret::new(seed),
            spans: 0,
        };
        Self {
            random: Random::new(seed),
            traces: 0,
            today: UnixNanos::now().day(),
            leak: leaked_name(1),
            old_leak: leaked_name(2),
        }
    }

    /// Returns the partitions that are old enough for downsampling and tiering.
    pub fn old_days(&self) -> [Date; 2] {
        [self.today - 6, self.today - 5]
    }

    /// Returns the start of each window. Each contains a full hour, which for the first is midnight. Only the last is
    /// not in the old partitions.
    pub fn windows(&self) -> [u64; 3] {
        let midnight = (self.today - 5).start().0;
        let yesterday = (self.today - 1).start().0;
        [midnight, midnight + 11 * HOUR, yesterday + 13 * HOUR].map(|hour| hour - WINDOW_MINUTES / 2 * MINUTE)
    }

    pub fn next_batch(&mut self) -> TraceBatch {
        let mut batch = TraceBatch::default();
        for _ in 0..TRACES_PER_BATCH {
            let mut spans = self.next_trace();
            if self.random.below(12) == 0 {
                let mut copies = spans.clone();
                copies[0].1.end_time_unix_nano += self.random.below(2) * SECOND;
                batch.repeated.extend(copies);
            }
            if self.random.below(8) == 0 {
                batch.late.push(spans.remove(self.random.below(3) as usize));
            }
            batch.on_time.extend(spans);
        }
        batch
    }

    /// Returns a trace in which `front` calls `back`, which calls a database.
    fn next_trace(&mut self) -> Vec<ServiceSpan> {
        self.traces += 1;
        let trace = self.traces;
        let window = (trace % 3) as usize;
        let has_old_leak = trace % 100 == 1 && window < 2;
        let has_failed = has_old_leak || self.random.below(8) == 0;
        let is_sampled = self.random.below(4) == 0;
        let route = self.random.one_of(&["/cart", "/search"]);
        let mut start = self.windows()[window] + self.random.below(WINDOW_MINUTES * MINUTE);
        if self.random.below(30) == 0 {
            start -= start % MINUTE;
        }

        let mut steps = vec![
            ("front", "request".to_owned(), SpanKind::Server, None),
            (
                "front",
                "call".to_owned(),
                SpanKind::Client,
                Some(("server.address", "back.example")),
            ),
            ("back", "handle".to_owned(), SpanKind::Server, None),
            (
                "back",
                "select".to_owned(),
                SpanKind::Client,
                Some(("db.system", "postgresql")),
            ),
        ];
        for (has_leak, leak) in [
            (trace.is_multiple_of(100), &mut self.leak),
            (has_old_leak, &mut self.old_leak),
        ] {
            if has_leak {
                leak.spans += 1;
                steps.push(("back", leak.secret.to_base64(), SpanKind::Internal, None));
            }
        }

        let mut spans = Vec::new();
        for (number, (service, name, kind, peer)) in (1u64..).zip(steps) {
            let mut attributes = vec![text_attribute("everywhere", "yes"), text_attribute("route", route)];
            attributes.extend(peer.map(|(key, value)| text_attribute(key, value)));
            // The leaked span is a sibling of the database call, so that the call does not change when it is erased.
            let parent = (number - 1).min(3);
            let status = Status {
                code: StatusCode::Error.into(),
                ..Status::default()
            };
            let span = Span {
                trace_id: u128::from(trace).to_be_bytes().into(),
                span_id: number.to_be_bytes().into(),
                parent_span_id: if parent == 0 {
                    Vec::new()
                } else {
                    parent.to_be_bytes().into()
                },
                trace_state: if is_sampled { "ot=th:c" } else { "" }.to_owned(),
                name,
                kind: kind.into(),
                start_time_unix_nano: start,
                end_time_unix_nano: start + self.duration(),
                status: has_failed.then_some(status),
                attributes,
                ..Span::default()
            };
            spans.push((service, span));
            // Some children start in a later interval or partition than their parent.
            let max_delay = if self.random.below(20) == 0 { 2 * MINUTE } else { SECOND };
            start += self.random.below(max_delay);
        }
        spans
    }

    /// Returns a duration from a millisecond to about two seconds. Some are exactly on a threshold of the queries.
    fn duration(&mut self) -> u64 {
        if self.random.below(20) == 0 {
            return SECOND / 10;
        }
        let magnitude = 1_000_000 << self.random.below(11);
        magnitude + self.random.below(magnitude)
    }
}

pub fn send(insert: &Client, spans: &[ServiceSpan]) {
    let request = |service: &str| {
        let of_service = spans.iter().filter(|(name, _)| *name == service);
        request_for_service(service, of_service.map(|(_, span)| span.clone()).collect()).encode_to_vec()
    };
    let body = ["front", "back"].map(request).concat();
    super::wait_until("the spans are accepted", || {
        insert.try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)
    });
}
