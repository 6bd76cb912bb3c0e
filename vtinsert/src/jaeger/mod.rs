//! Spans of Jaeger's clients, agents and collectors: gRPC, Thrift over HTTP, Thrift over UDP. Each is translated to OTLP and
//! goes the way of all requests.

mod http;
mod protobuf;
mod span;
#[cfg(test)]
mod tests;
mod thrift;
mod udp;

pub(crate) use http::router as http_router;
pub(crate) use udp::{Agent, AgentForm};

use crate::delivery::Format;
use crate::error::InsertError;
use crate::grpc::{SpanCall, SpanService};
use crate::report::Report;
use common::access::{Need, Right};

/// What the paths of Jaeger's receivers need.
pub(crate) const REQUIRED_RIGHTS: &[(&str, Need)] = &[
    ("/jaeger.api_v2.CollectorService", Need::Right(Right::Insert)),
    ("/api/traces", Need::Right(Right::Insert)),
    ("/api/sampling", Need::Right(Right::Insert)),
];

/// `PostSpans` of Jaeger's service for spans.
pub(crate) struct PostSpans;

/// Jaeger's service for spans.
pub(crate) type CollectorService = SpanService<PostSpans>;

impl SpanCall for PostSpans {
    const SERVICE: &'static str = "jaeger.api_v2.CollectorService";
    const PATH: &'static str = "/jaeger.api_v2.CollectorService/PostSpans";
    const KIND: &'static str = "jaeger_grpc";
    const EXPECTED: &'static str = "expected a Jaeger collector request with the content type application/grpc";

    fn format() -> Format {
        Format::Other(&protobuf::PROTOBUF)
    }

    fn answer(report: Report) -> Result<Vec<u8>, InsertError> {
        report.unless_all_is_lost().map(|_| Vec::new())
    }
}
