//! Handlers for `/select/archive/{trace_id}`.

use super::{ArchiveApiError, ArchiveCaller, Archiver};
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::routing::get;
use axum::{Json, Router};
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use common_server::api::archive::ArchivedTrace;
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::http::openapi::TenantHeaders;

#[derive(OpenApi)]
#[openapi(
    paths(get_archived_trace, archive_trace),
    tags((
        name = "archive",
        description = "Keeps single traces beyond retention. Requires the `select` permission."
    ))
)]
pub(crate) struct ArchiveOpenApi;

pub(crate) fn router(archiver: Arc<Archiver>) -> Router {
    Router::new()
        .route(
            "/select/archive/{trace_id}",
            get(get_archived_trace).post(archive_trace),
        )
        .with_state(archiver)
}

/// Shows the size and expiry date of an archived trace.
#[utoipa::path(
    get,
    path = "/select/archive/{trace_id}",
    params(TenantHeaders, ("trace_id" = String, Path, description = "The trace id in hexadecimal.")),
    responses(
        (status = 200, description = "The copy in the archive.", body = ArchivedTrace),
        (status = 404, description = "The trace is not archived, or no archive is configured.", body = String),
    )
)]
async fn get_archived_trace(
    State(archiver): State<Arc<Archiver>>,
    Path(id): Path<String>,
    parts: Parts,
) -> Result<Json<ArchivedTrace>, ArchiveApiError> {
    let caller = ArchiveCaller::from_parts(&parts)?;
    archiver.show(&caller, parse_trace_id(&id)?).await.map(Json)
}

/// Copies a trace to the archive, and verifies the copy.
///
/// Also requires the `archive` permission. Repeating the request adds late spans, without duplicates.
#[utoipa::path(
    post,
    path = "/select/archive/{trace_id}",
    params(TenantHeaders, ("trace_id" = String, Path, description = "The trace id in hexadecimal.")),
    responses(
        (status = 200, description = "The copy in the archive.", body = ArchivedTrace),
        (status = 404, description = "The trace does not exist, or no archive is configured.", body = String),
        (status = 409, description = "The archive dropped spans, or only other members have the trace.", body = String),
    )
)]
async fn archive_trace(
    State(archiver): State<Arc<Archiver>>,
    Path(id): Path<String>,
    parts: Parts,
) -> Result<Json<ArchivedTrace>, ArchiveApiError> {
    let caller = ArchiveCaller::from_parts(&parts)?;
    archiver.add(&caller, parse_trace_id(&id)?).await.map(Json)
}

fn parse_trace_id(text: &str) -> Result<TraceId, ArchiveApiError> {
    TraceId::from_pasted(text).map_err(|error| ArchiveApiError::bad_request(format!("trace id: {error}")))
}
