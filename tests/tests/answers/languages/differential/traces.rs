//! Generates traces that all lie in one partition.

use crate::languages::spans::NOW;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, SERVICE_NAME, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute, find};
use tests::contract_suite::Random;

pub const SECOND: u64 = 1_000_000_000;
pub const SERVICES: [&str; 3] = ["shop", "build", "lambda"];
const TRACE_COUNT: u128 = 120;
const SAMPLE_RATE_KEY: &str = "SampleRate";
const SAMPLE_RATE: u32 = 4;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Workload {
    /// Short and complete traces, which arrive in order.
    Tidy,
    /// `shop` is sampled, `build` has long, skipped and parallel jobs, and `lambda` has no roots. Spans arrive in any order.
    Untidy,
}

/// Returns the spans in their order of arrival.
pub fn generate(random: &mut Random, workload: Workload) -> Vec<Span> {
    let mut spans = Vec::new();
    for number in 1..=TRACE_COUNT {
        let service = *random.pick(&SERVICES);
        let mut trace = tidy_trace(random, number, service);
        if workload == Workload::Untidy {
            distort(random, service, &mut trace);
        }
        spans.extend(trace);
    }
    match workload {
        Workload::Tidy => spans.sort_by_key(|span| span.end),
        Workload::Untidy => spans.sort_by_cached_key(|_| random.next_u64()),
    }
    spans
}

/// Returns a chain of three spans within one minute of the last two hours.
pub fn tidy_trace(random: &mut Random, number: u128, service: &str) -> Vec<Span> {
    let start = (NOW - 60 * (1 + random.below(120)) + 1 + random.below(50)) * SECOND;
    let resource = Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, service)],
        ..Resource::default()
    };
    let to_span = |(id, name): (u8, &str)| {
        let start = start + u64::from(id) * 1_000_003;
        let headers = vec!["any".into(), (*random.pick(&["red", "dark-red"])).into()];
        Span {
            trace_id: TraceId(number.to_be_bytes()),
            span_id: SpanId([id; 8]),
            parent_span_id: (id > 1).then_some(SpanId([id - 1; 8])),
            name: name.into(),
            kind: if id == 1 { SpanKind::SERVER } else { SpanKind::INTERNAL },
            start: UnixNanos(start),
            end: UnixNanos(start + random.below(3) * SECOND + SECOND / 2),
            status_code: *random.pick(&[StatusCode::UNSET, StatusCode::OK, StatusCode::ERROR]),
            attributes: vec![Attribute::new("header", AttrValue::Array(headers))],
            resource: resource.clone().into(),
            ..Span::default()
        }
    };
    (1..).zip(["request", "step", "job"]).map(to_span).collect()
}

fn distort(random: &mut Random, service: &str, trace: &mut Vec<Span>) {
    match (service, random.below(5)) {
        ("lambda", _) => trace[0].parent_span_id = Some(SpanId([9; 8])),
        ("shop", 0 | 1) => {
            for span in trace {
                span.attributes
                    .push(Attribute::new(SAMPLE_RATE_KEY, i64::from(SAMPLE_RATE)));
            }
        }
        ("build", 0 | 1) => trace[0].start.0 -= random.pick(&[120, 2_400, 28_800]) * SECOND,
        // A workflow continues long after its root has ended.
        ("build", 2) => {
            trace[0].start.0 -= 20_000 * SECOND;
            trace[0].end.0 -= 20_000 * SECOND;
        }
        ("build", 3) => skip_jobs(trace),
        ("build", _) => add_parallel_job(trace),
        _ => {}
    }
}

pub fn skip_jobs(trace: &mut [Span]) {
    trace[1].end.0 = 0;
    trace[2].end.0 = trace[2].start.0 - SECOND;
}

/// Lets the job fail, and adds a longer one with the same identity that succeeds.
pub fn add_parallel_job(trace: &mut Vec<Span>) {
    trace[2].status_code = StatusCode::ERROR;
    let mut other = trace[2].clone();
    other.status_code = StatusCode::OK;
    other.end.0 += SECOND;
    trace.push(other);
}

pub fn weight(span: &Span) -> u32 {
    find(&span.attributes, SAMPLE_RATE_KEY).map_or(1, |_| SAMPLE_RATE)
}

pub fn end(span: &Span) -> u64 {
    span.end.max(span.start).0
}
