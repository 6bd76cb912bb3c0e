//! Receivers for Jaeger clients, agents and collectors: gRPC, Thrift over HTTP, and Thrift over UDP. Each request is
//! translated to OTLP and then follows the common ingest path.

mod http;
pub(crate) mod protobuf;
mod span;
#[cfg(test)]
mod tests;
pub(crate) mod thrift;
mod udp;

pub(crate) use http::router as http_router;
pub(crate) use udp::{JaegerAgentProtocol, JaegerUdpAgent};

use crate::error::InsertError;
use crate::grpc::{IngestGrpcService, IngestRpc};
use crate::prepare::PayloadFormat;
use crate::report::IngestReport;
use common_server::access::{AccessRequirement, Permission};

/// Permissions required for the paths of the Jaeger receivers.
pub(crate) const REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    (
        "/jaeger.api_v2.CollectorService",
        AccessRequirement::Permission(Permission::Insert),
    ),
    ("/api/traces", AccessRequirement::Permission(Permission::Insert)),
    ("/api/sampling", AccessRequirement::Permission(Permission::Insert)),
];

/// The `PostSpans` RPC of Jaeger's collector service.
pub(crate) struct JaegerPostSpansRpc;

/// Jaeger's gRPC collector service.
pub(crate) type JaegerCollectorService = IngestGrpcService<JaegerPostSpansRpc>;

impl IngestRpc for JaegerPostSpansRpc {
    const SERVICE: &'static str = "jaeger.api_v2.CollectorService";
    const PATH: &'static str = "/jaeger.api_v2.CollectorService/PostSpans";
    const TYPE_LABEL: &'static str = "jaeger_grpc";
    const NOT_GRPC_MESSAGE: &'static str = "expected a Jaeger collector request with the content type application/grpc";

    fn format() -> PayloadFormat {
        PayloadFormat::Translated(&protobuf::PROTOBUF)
    }

    fn encode_response(report: IngestReport) -> Result<Vec<u8>, InsertError> {
        report.fail_if_all_rejected().map(|_| Vec::new())
    }
}
