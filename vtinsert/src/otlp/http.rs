//! The OTLP/HTTP receiver (opentelemetry.io/docs/specs/otlp, "OTLP/HTTP"): routes requests to the ingest path and
//! builds the responses.

use super::other_signals::{OtlpSignal, UNSUPPORTED_SERVICES, reject_unsupported_service};
use super::response;
use crate::decompress::ACCEPTED_ENCODINGS;
use crate::error::InsertError;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::prepare::PayloadFormat;
use crate::receiver::SpanReceiver;
use crate::report::IngestReport;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, ALLOW, CONTENT_TYPE, HeaderMap, HeaderValue};
use axum::http::{Method, Response, StatusCode, request};
use axum::response::IntoResponse as _;
use axum::routing::any;
use common_base::rpc_status::{BodyFormat, RequestRejection};
use common_model::ids::TenantId;
use common_server::http::count_lost_request;
use common_server::tenancy::tenant_from_headers;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Code;

/// Paths that accept spans: the one used by VictoriaTraces, and the one that OTLP exporters append to a base URL.
const TRACE_PATHS: [&str; 2] = ["/insert/opentelemetry/v1/traces", "/v1/traces"];

/// The corresponding paths for `gen_ai.*` events that are sent as logs.
const LOG_PATHS: [&str; 2] = ["/insert/opentelemetry/v1/logs", "/v1/logs"];

/// Catch-all routes for exporters whose base URL has extra path segments, or whose URL has no path.
const FALLBACK_PATHS: [&str; 4] = ["/insert/{*odd}", "/v1/{*odd}", "/v1development/profiles", "/"];

const TRACE_TYPE_LABELS: [&str; 2] = [
    "opentelemetry_traces_otlphttp_protobuf",
    "opentelemetry_traces_otlphttp_json",
];
const LOG_TYPE_LABELS: [&str; 2] = [
    "opentelemetry_logs_otlphttp_protobuf",
    "opentelemetry_logs_otlphttp_json",
];

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

/// Body of the readiness response, the same as in VictoriaTraces.
const READY_BODY: &str = "{\"status\":\"ok\"}";

/// One OTLP/HTTP path with its metrics.
struct OtlpHttpEndpoint {
    receiver: Arc<SpanReceiver>,
    path: &'static str,
    /// The payload formats for protobuf and JSON bodies, in that order.
    formats: [PayloadFormat; 2],
    path_metrics: PathMetrics,
    protobuf_metrics: ProtocolMetrics,
    json_metrics: ProtocolMetrics,
}

pub(crate) fn router(receiver: &Arc<SpanReceiver>) -> Router {
    let ready = any(([(CONTENT_TYPE, JSON)], READY_BODY));
    let mut router = Router::new().route("/insert/ready", ready);
    for service in UNSUPPORTED_SERVICES {
        router = router.route(service, any(reject_unsupported_service));
    }
    let [insert, standard] = [0, 1].map(|index| {
        let trace_formats = [PayloadFormat::Protobuf, PayloadFormat::Json];
        let log_formats = [PayloadFormat::LogsProtobuf, PayloadFormat::LogsJson];
        Arc::new([
            OtlpHttpEndpoint::new(receiver, TRACE_PATHS[index], trace_formats, TRACE_TYPE_LABELS),
            OtlpHttpEndpoint::new(receiver, LOG_PATHS[index], log_formats, LOG_TYPE_LABELS),
        ])
    });
    for path in TRACE_PATHS.into_iter().chain(FALLBACK_PATHS) {
        let endpoints = if path.starts_with("/insert") {
            &insert
        } else {
            &standard
        };
        router = router.route(path, any(handle_request).with_state(endpoints.clone()));
    }
    router
}

async fn handle_request(State(endpoints): State<Arc<[OtlpHttpEndpoint; 2]>>, request: Request) -> Response<Body> {
    let [endpoint, logs] = &*endpoints;
    let path = request.uri().path();
    let body_format = BodyFormat::from_headers(request.headers());
    let is_post = request.method() == Method::POST;
    match OtlpSignal::from_http_path(path) {
        Some(OtlpSignal::Traces) if is_post => endpoint.export(request, body_format).await,
        Some(OtlpSignal::Traces) => method_not_allowed(&request, body_format),
        Some(OtlpSignal::Logs) if is_post && matches!(body_format, BodyFormat::Protobuf | BodyFormat::Json) => {
            logs.export(request, body_format).await
        }
        Some(other) => other.rejection().to_response(body_format),
        // An exporter that uses its configured URL verbatim, without a path.
        None if path == "/" && is_post && body_format != BodyFormat::Text => {
            endpoint.export(request, body_format).await
        }
        None => endpoint.reject_wrong_path(&request, body_format),
    }
}

impl OtlpHttpEndpoint {
    /// `type_labels` holds the `type` metric label for each of the `formats`.
    fn new(
        receiver: &Arc<SpanReceiver>,
        path: &'static str,
        formats: [PayloadFormat; 2],
        type_labels: [&'static str; 2],
    ) -> Self {
        let [protobuf, json] = type_labels;
        Self {
            receiver: receiver.clone(),
            path,
            formats,
            path_metrics: PathMetrics::new(path),
            protobuf_metrics: ProtocolMetrics::new(path, protobuf, "protobuf"),
            json_metrics: ProtocolMetrics::new(path, json, "json"),
        }
    }

    /// Rejects and counts a request to a wrong path. The server adds the right path to the response, and logs it.
    fn reject_wrong_path(&self, request: &Request, body_format: BodyFormat) -> Response<Body> {
        let path = request.uri().path();
        let rejection = unknown_path(path);
        if request.method() == Method::POST {
            let metrics = if body_format == BodyFormat::Json {
                &self.json_metrics
            } else {
                &self.protobuf_metrics
            };
            metrics.record_request();
            self.path_metrics.record_response(Duration::ZERO, true);
            count_lost_request(rejection.http);
        }
        rejection.to_response(body_format)
    }

    async fn export(&self, request: Request, body_format: BodyFormat) -> Response<Body> {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let [protobuf, json] = self.formats;
        let outcome = match body_format {
            BodyFormat::Protobuf => self.ingest(protobuf, &head, pin!(body), &self.protobuf_metrics).await,
            BodyFormat::Json => self.ingest(json, &head, pin!(body), &self.json_metrics).await,
            _ => Err(unsupported_content_type(&head.headers)),
        };
        self.path_metrics.record_response(
            started.elapsed(),
            outcome.as_ref().is_err_and(InsertError::is_reportable),
        );
        match outcome {
            Ok(report) => success_response(body_format, &report),
            Err(error) => {
                self.receiver.log_error(&head.extensions, self.path, &error);
                error_response(body_format, &error)
            }
        }
    }

    async fn ingest(
        &self,
        format: PayloadFormat,
        head: &request::Parts,
        body: Pin<&mut Body>,
        metrics: &ProtocolMetrics,
    ) -> Result<IngestReport, InsertError> {
        if path_tenant_conflicts(head.uri.path(), &head.headers) {
            let message = "set the tenant with the headers AccountID and ProjectID, not in the path";
            return Err(InsertError::BadRequest(message.to_owned()));
        }
        self.receiver.ingest_http(format, head, body, metrics).await
    }
}

/// True if the path contains a tenant ID, as in VictoriaMetrics clusters, that differs from the tenant in the headers.
fn path_tenant_conflicts(path: &str, headers: &HeaderMap) -> bool {
    let path_tenant = path.split('/').find_map(|part| part.parse::<TenantId>().ok());
    path_tenant.is_some_and(|path_tenant| tenant_from_headers(headers) != Ok(path_tenant))
}

fn method_not_allowed(request: &Request, body_format: BodyFormat) -> Response<Body> {
    let method = request.method();
    let path = request.uri().path();
    let message = format!("method {method} is not allowed for {path}");
    let rejection = RequestRejection::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message);
    let mut response = rejection.to_response(body_format);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

fn unknown_path(path: &str) -> RequestRejection {
    let message = format!("unsupported path: {path}");
    RequestRejection::new(StatusCode::NOT_FOUND, Code::Unimplemented, message)
}

fn unsupported_content_type(headers: &HeaderMap) -> InsertError {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let content_type = String::from_utf8_lossy(content_type.get(..80).unwrap_or(content_type));
    InsertError::Unsupported(format!(
        "unsupported content type {content_type:?}: expected {PROTOBUF} or {JSON}"
    ))
}

pub(super) fn success_response(body_format: BodyFormat, report: &IngestReport) -> Response<Body> {
    match body_format {
        BodyFormat::Protobuf => ([(CONTENT_TYPE, PROTOBUF)], response::encode_protobuf(report)).into_response(),
        _ => ([(CONTENT_TYPE, JSON)], response::encode_json(report)).into_response(),
    }
}

pub(super) fn error_response(body_format: BodyFormat, error: &InsertError) -> Response<Body> {
    let rejection = error.to_rejection();
    // A client that sends an unknown content type is more likely to understand JSON than protobuf.
    let body_format = match body_format {
        BodyFormat::Protobuf => BodyFormat::Protobuf,
        _ => BodyFormat::Json,
    };
    let mut response = rejection.to_response(body_format);
    if rejection.http == StatusCode::UNSUPPORTED_MEDIA_TYPE {
        let accepted = HeaderValue::from_static(ACCEPTED_ENCODINGS);
        response.headers_mut().insert(ACCEPT_ENCODING, accepted);
    }
    response
}
