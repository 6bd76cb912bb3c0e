//! The endpoint of `vtctl import`. Unlike `/v1/traces`, it tells a client in advance which spans it accepts, and it can
//! keep the downsampling weights of exported spans.

use super::http::{error_response, success_response};
use crate::error::InsertError;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::prepare::PayloadFormat;
use crate::receiver::SpanReceiver;
use axum::extract::{Request, State};
use axum::http::Extensions;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common_base::rpc_status::BodyFormat;
use common_server::access::{Permission, Principal};
use common_server::tenancy::tenant_from_headers;
use serde::Serialize;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;
use utoipa::{OpenApi, ToSchema};

const IMPORT_PATH: &str = "/insert/import";

#[derive(OpenApi)]
#[openapi(
    paths(get_import_limits, import_spans),
    tags((name = "import", description = "Import of old spans. Requires the `insert` permission."))
)]
struct ImportOpenApi;

/// Returns the OpenAPI description of the routes that no other project defines.
pub fn openapi() -> utoipa::openapi::OpenApi {
    ImportOpenApi::openapi()
}

/// The spans that the tenant can import now.
#[derive(Serialize, ToSchema)]
struct ImportLimits {
    /// The tenant of the request, as `AccountID:ProjectID`.
    tenant: String,
    /// Spans that start before this time, in Unix nanoseconds, are older than the retention allows.
    retention_start: u64,
    /// The tenant's retention in whole days, or `null` while the node does not know it.
    #[schema(required)]
    retention_days: Option<u32>,
    /// Spans that start before this time are rejected. It is after `retention_start` if partitions are read-only.
    writable_start: u64,
    /// Accepted spans that start before this time belong to reopened partitions in the bucket. Queries see them after
    /// these partitions have become read-only again.
    cold_end: u64,
    /// True if the caller may import downsampling weights.
    keeps_weights: bool,
    /// The maximum size of a request.
    max_request_bytes: usize,
}

struct ImportEndpoint {
    receiver: Arc<SpanReceiver>,
    path_metrics: PathMetrics,
    protocol_metrics: ProtocolMetrics,
}

pub(crate) fn router(receiver: &Arc<SpanReceiver>) -> Router {
    let endpoint = ImportEndpoint {
        receiver: receiver.clone(),
        path_metrics: PathMetrics::new(IMPORT_PATH),
        protocol_metrics: ProtocolMetrics::new(IMPORT_PATH, "import", "json"),
    };
    let routes = Router::new().route(IMPORT_PATH, get(get_import_limits).post(import_spans));
    routes.with_state(Arc::new(endpoint))
}

/// A weight makes one span count as up to a million, which an application's credentials must not allow.
fn may_import_weights(extensions: &Extensions) -> bool {
    let user = extensions.get::<Principal>();
    user.is_none_or(|user| user.has_permission(Permission::Admin))
}

/// Shows which spans the tenant can import.
#[utoipa::path(
    get,
    path = "/insert/import",
    tag = "import",
    responses(
        (status = 200, description = "The current limits.", body = ImportLimits),
        (status = 402, description = "The tenant has reached its quota."),
    )
)]
async fn get_import_limits(State(endpoint): State<Arc<ImportEndpoint>>, request: Request) -> Response {
    let tenant = tenant_from_headers(request.headers()).map_err(InsertError::from);
    match tenant.and_then(|tenant| Ok((tenant, endpoint.receiver.ingest_policy(tenant)?))) {
        Ok((tenant, policy)) => Json(ImportLimits {
            tenant: tenant.to_string(),
            retention_start: policy.retention_start.0,
            retention_days: policy.retention_days,
            writable_start: policy.start_range.start.0,
            cold_end: policy.bucket_only_before.start().0,
            keeps_weights: may_import_weights(request.extensions()),
            max_request_bytes: endpoint.receiver.body_limits().max_size.as_usize(),
        })
        .into_response(),
        Err(error) => error_response(BodyFormat::Json, &error),
    }
}

/// Stores spans with their downsampling weights.
///
/// The request, the response and the errors are those of OTLP/HTTP with JSON. If users are configured, weights are kept
/// only for one who also has the `admin` permission.
#[utoipa::path(
    post,
    path = "/insert/import",
    tag = "import",
    params(("run" = Option<u64>, Query, description = "A request counts as a retry only of one with the same number.")),
    request_body(description = "An OTLP `ExportTraceServiceRequest`.", content = Object),
    responses((status = 200, description = "An OTLP `ExportTraceServiceResponse`.", body = Object))
)]
async fn import_spans(State(endpoint): State<Arc<ImportEndpoint>>, request: Request) -> Response {
    let started = Instant::now();
    let (head, body) = request.into_parts();
    let mut parameters = head.uri.query().unwrap_or_default().split('&');
    let run = parameters.find_map(|parameter| parameter.strip_prefix("run=")?.parse::<u64>().ok());
    let format = PayloadFormat::Import {
        run: run.unwrap_or_default(),
        keeps_weights: may_import_weights(&head.extensions),
    };
    let receiver = &endpoint.receiver;
    let outcome = receiver
        .ingest_http(format, &head, pin!(body), &endpoint.protocol_metrics)
        .await;
    endpoint
        .path_metrics
        .record_response(started.elapsed(), outcome.is_err());
    match outcome {
        Ok(report) => success_response(BodyFormat::Json, &report),
        Err(error) => {
            receiver.log_error(&head.extensions, IMPORT_PATH, &error);
            error_response(BodyFormat::Json, &error)
        }
    }
}
