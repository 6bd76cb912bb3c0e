//! The traces that a run sends.

use crate::rng::SimRng;
use common_model::date::Date;
use common_model::ids::TraceId;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use tests::load::{attribute, request_for_service};

/// The span ids of every trace.
pub const SPANS: [u64; 3] = [1, 2, 3];

#[derive(Clone, Debug)]
pub struct Trace {
    pub id: u128,
    pub tenant: u32,
    pub user: u32,
    pub day: Date,
    /// Its last span starts on the next day
    pub crosses_midnight: bool,
    /// True if the trace matches the retention rule that keeps failed traces.
    pub failed: bool,
}

/// Retention rules that keep the failed traces.
pub fn retention_rules(full_days: u32, one_in: u32) -> String {
    let keep = r#"keep = [{ name = "failed", traceql = '{ name = "failed" }' }]"#;
    format!("{keep}\nrest = {{ full = \"{full_days}d\", one_in = {one_in} }}\n")
}

/// A LogsQL filter for the spans of a user.
pub fn user_filter(user: u32) -> String {
    format!("\"span_attr:user\":=user{user}")
}

/// An OTLP request in protobuf.
pub fn export_request(traces: &[Trace]) -> Vec<u8> {
    let spans = traces.iter().flat_map(|trace| SPANS.map(|span| trace.span(span)));
    request_for_service("shop", spans.collect()).encode_to_vec()
}

impl Trace {
    pub fn random(rng: &mut SimRng, tenant: u32, user: u32, day: Date) -> Self {
        Self {
            id: u128::from(rng.next()),
            tenant,
            user,
            day,
            crosses_midnight: false,
            failed: rng.below(5) == 0,
        }
    }

    pub fn trace_id(&self) -> TraceId {
        TraceId(self.id.to_be_bytes())
    }

    pub fn day_of_span(&self, span: u64) -> Date {
        self.day + u32::from(self.crosses_midnight && span == SPANS[2])
    }

    /// Random bytes in the first span. No codec can compress them, so they appear unchanged in every object that holds
    /// the span.
    pub fn marker(&self) -> Vec<u8> {
        let mut rng = SimRng::new(self.id as u64, 101);
        (0..16).flat_map(|_| rng.next().to_le_bytes()).collect()
    }

    fn span(&self, span: u64) -> Span {
        let start = self.day_of_span(span).start().0 + span * 1_000;
        let name = if self.failed && span == SPANS[1] {
            "failed"
        } else {
            "step"
        };
        let mut attributes = vec![attribute("user", Value::StringValue(format!("user{}", self.user)))];
        if span == SPANS[0] {
            attributes.push(attribute("marker", Value::BytesValue(self.marker())));
        }
        Span {
            trace_id: self.trace_id().0.into(),
            span_id: span.to_be_bytes().into(),
            name: name.to_owned(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 500,
            attributes,
            ..Span::default()
        }
    }
}
