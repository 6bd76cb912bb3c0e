//! The OTLP/gRPC services for traces and logs.

use super::response;
use crate::error::InsertError;
use crate::grpc::{IngestGrpcService, IngestRpc};
use crate::prepare::PayloadFormat;
use crate::report::IngestReport;

/// The `Export` RPC of the OTLP trace service.
pub(crate) struct OtlpExportTracesRpc;

/// The OTLP trace service.
pub(crate) type OtlpTraceService = IngestGrpcService<OtlpExportTracesRpc>;

impl IngestRpc for OtlpExportTracesRpc {
    const SERVICE: &'static str = "opentelemetry.proto.collector.trace.v1.TraceService";
    const PATH: &'static str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    const TYPE_LABEL: &'static str = "opentelemetry_traces_otlpgrpc";
    const NOT_GRPC_MESSAGE: &'static str =
        "expected a request with the content type application/grpc; over HTTP, send spans to /v1/traces";

    fn format() -> PayloadFormat {
        PayloadFormat::Protobuf
    }

    fn encode_response(report: IngestReport) -> Result<Vec<u8>, InsertError> {
        Ok(response::encode_protobuf(&report))
    }
}

/// The `Export` RPC of the OTLP logs service.
pub(crate) struct OtlpExportLogsRpc;

/// The OTLP logs service.
pub(crate) type OtlpLogsService = IngestGrpcService<OtlpExportLogsRpc>;

impl IngestRpc for OtlpExportLogsRpc {
    const SERVICE: &'static str = "opentelemetry.proto.collector.logs.v1.LogsService";
    const PATH: &'static str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
    const TYPE_LABEL: &'static str = "opentelemetry_logs_otlpgrpc";
    const NOT_GRPC_MESSAGE: &'static str =
        "expected a request with the content type application/grpc; over HTTP, send gen_ai.* events to /v1/logs";

    fn format() -> PayloadFormat {
        PayloadFormat::LogsProtobuf
    }

    fn encode_response(report: IngestReport) -> Result<Vec<u8>, InsertError> {
        Ok(response::encode_protobuf(&report))
    }
}
