//! Spans of Zipkin's clients: versions 1 and 2 over HTTP, in JSON, Thrift and protobuf, and version 2 over gRPC. Each is
//! translated to OTLP and goes the way of all requests.

mod convention;
mod http;
mod json;
mod shared;
mod span;
#[cfg(test)]
mod tests;
mod v1;
mod v1_json;
mod v1_thrift;
mod v2;
mod v2_json;
mod v2_protobuf;

pub(crate) use http::router as http_router;

use crate::delivery::Format;
use crate::error::InsertError;
use crate::grpc::{SpanCall, SpanService};
use crate::report::Report;
use common::access::{Need, Right};

/// What the paths of Zipkin's receiver need: any path is one.
pub(crate) const REQUIRED_RIGHTS: &[(&str, Need)] =
    &[("/", Need::Right(Right::Insert)), ("", Need::Right(Right::Insert))];

/// `Report` of Zipkin's service for spans.
pub(crate) struct ReportSpans;

/// Zipkin's service for spans.
pub(crate) type ZipkinService = SpanService<ReportSpans>;

impl SpanCall for ReportSpans {
    const SERVICE: &'static str = "zipkin.proto3.SpanService";
    const PATH: &'static str = "/zipkin.proto3.SpanService/Report";
    const KIND: &'static str = "zipkin_grpc";
    const EXPECTED: &'static str = "expected a Zipkin collector request with the content type application/grpc";

    fn format() -> Format {
        Format::Other(&v2_protobuf::PROTOBUF)
    }

    fn answer(report: Report) -> Result<Vec<u8>, InsertError> {
        report.unless_all_is_lost().map(|_| Vec::new())
    }
}
