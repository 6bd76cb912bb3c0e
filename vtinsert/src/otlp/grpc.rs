//! OTLP/gRPC.

use super::response;
use crate::delivery::Format;
use crate::error::InsertError;
use crate::grpc::{SpanCall, SpanService};
use crate::report::Report;

/// `Export` of OTLP's service for traces.
pub(crate) struct Export;

/// OTLP's service for traces.
pub(crate) type TraceService = SpanService<Export>;

impl SpanCall for Export {
    const SERVICE: &'static str = "opentelemetry.proto.collector.trace.v1.TraceService";
    const PATH: &'static str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    const KIND: &'static str = "opentelemetry_traces_otlpgrpc";
    const EXPECTED: &'static str =
        "expected a request with the content type application/grpc; over HTTP, send spans to /v1/traces";

    fn format() -> Format {
        Format::Protobuf
    }

    fn answer(report: Report) -> Result<Vec<u8>, InsertError> {
        Ok(response::protobuf(&report))
    }
}

/// `Export` of OTLP's service for logs.
pub(crate) struct ExportLogs;

/// OTLP's service for logs.
pub(crate) type LogsService = SpanService<ExportLogs>;

impl SpanCall for ExportLogs {
    const SERVICE: &'static str = "opentelemetry.proto.collector.logs.v1.LogsService";
    const PATH: &'static str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
    const KIND: &'static str = "opentelemetry_logs_otlpgrpc";
    const EXPECTED: &'static str =
        "expected a request with the content type application/grpc; over HTTP, send gen_ai.* events to /v1/logs";

    fn format() -> Format {
        Format::LogsProtobuf
    }

    fn answer(report: Report) -> Result<Vec<u8>, InsertError> {
        Ok(response::protobuf(&report))
    }
}
