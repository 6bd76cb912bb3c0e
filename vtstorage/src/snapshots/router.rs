//! `POST /internal/snapshot/prepare`, `create`, `list` and `delete`: the JSON API for a node's snapshots.

use super::{BackupId, SnapshotError, SnapshotManager, SnapshotManifest, SnapshotName};
use crate::admin_response::{error_response, json_response};
use axum::Router;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::post;
use common_server::api::admin::AdminErrorResponse;
use common_server::api::snapshots::{
    SnapshotCreatedResponse, SnapshotDeletedResponse, SnapshotInfo, SnapshotListResponse, SnapshotPreparedResponse,
};
use common_server::audit::AuditContext;
use common_server::http::count_requests;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::OpenApi;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SnapshotNameParams {
    name: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupParams {
    name: Option<String>,
    backup_id: Option<String>,
}

impl BackupParams {
    /// Parses the name and the backup id. Both are required.
    fn parse(self) -> Result<(SnapshotName, BackupId), SnapshotError> {
        let name = self.name.unwrap_or_default().parse()?;
        let id = self.backup_id.unwrap_or_default().parse()?;
        Ok((name, id))
    }
}

#[derive(OpenApi)]
#[openapi(paths(prepare_snapshot, create, list_snapshots, delete_snapshot))]
pub(crate) struct SnapshotApiDoc;

/// Returns the snapshot routes.
pub fn snapshot_router(snapshots: Arc<SnapshotManager>) -> Router {
    Router::new()
        .route("/internal/snapshot/prepare", post(prepare_snapshot))
        .route("/internal/snapshot/create", post(create))
        .route("/internal/snapshot/list", post(list_snapshots))
        .route("/internal/snapshot/delete", post(delete_snapshot))
        .layer(from_fn(count_requests))
        .with_state(snapshots)
}

/// Prepares a snapshot as part of a cluster backup.
///
/// Prepare the snapshot on all storage nodes before creating it on any.
#[utoipa::path(
    post,
    path = "/internal/snapshot/prepare",
    params(
        ("name" = String, Query, description = "The snapshot's name"),
        ("backup_id" = String, Query, description = "Shared by all snapshots of one backup"),
    ),
    responses(
        (status = 200, description = "The snapshot is prepared", body = SnapshotPreparedResponse),
        (status = 400, description = "The name or the backup id is invalid", body = AdminErrorResponse),
    )
)]
async fn prepare_snapshot(
    State(snapshots): State<Arc<SnapshotManager>>,
    audit: AuditContext,
    Query(params): Query<BackupParams>,
) -> Response {
    snapshot_response(params.parse().map(|(name, id)| {
        audit.add_detail("snapshot", name.as_str());
        snapshots.prepare(name.clone(), id);
        SnapshotPreparedResponse {
            prepared: name.to_string(),
        }
    }))
}

/// Creates a snapshot of this node's data.
#[utoipa::path(
    post,
    path = "/internal/snapshot/create",
    operation_id = "create_snapshot",
    params(
        ("name" = Option<String>, Query, description = "The snapshot's name. Required with `backup_id`"),
        ("backup_id" = Option<String>, Query, description = "The id with which the snapshot was prepared"),
    ),
    responses(
        (status = 200, description = "The snapshot was created", body = SnapshotCreatedResponse),
        (status = 400, description = "The name or the backup id is invalid", body = AdminErrorResponse),
        (status = 409, description = "The snapshot exists, or was not prepared", body = AdminErrorResponse),
        (status = 500, description = "The disk or the storage engine failed", body = AdminErrorResponse),
        (status = 503, description = "The cluster state keeps changing: retry", body = AdminErrorResponse),
    )
)]
async fn create(
    State(snapshots): State<Arc<SnapshotManager>>,
    audit: AuditContext,
    Query(params): Query<BackupParams>,
) -> Response {
    let created = create_snapshot(&snapshots, params).await;
    audit.add_detail("snapshot", created.as_ref().ok().map(|manifest| &manifest.name));
    snapshot_response(created.map(|manifest| SnapshotCreatedResponse {
        snapshot: manifest.into(),
    }))
}

async fn create_snapshot(snapshots: &SnapshotManager, params: BackupParams) -> Result<SnapshotManifest, SnapshotError> {
    if params.backup_id.is_some() {
        let (name, id) = params.parse()?;
        return snapshots.create_prepared(name, id).await;
    }
    let name = params.name.map(|name| name.parse()).transpose()?;
    snapshots.create(name).await
}

/// Lists the snapshots of this node.
#[utoipa::path(
    post,
    path = "/internal/snapshot/list",
    responses(
        (status = 200, description = "The snapshots", body = SnapshotListResponse),
        (status = 500, description = "The disk or the storage engine failed", body = AdminErrorResponse),
    )
)]
async fn list_snapshots(State(snapshots): State<Arc<SnapshotManager>>, audit: AuditContext) -> Response {
    audit.mark_read_only();
    let manifests = snapshots.list().await;
    snapshot_response(manifests.map(|manifests| SnapshotListResponse {
        snapshots: manifests.into_iter().map(SnapshotInfo::from).collect(),
    }))
}

/// Deletes a snapshot on this node.
#[utoipa::path(
    post,
    path = "/internal/snapshot/delete",
    params(
        ("name" = String, Query, description = "The snapshot's name"),
    ),
    responses(
        (status = 200, description = "The snapshot was deleted", body = SnapshotDeletedResponse),
        (status = 400, description = "The name is invalid", body = AdminErrorResponse),
        (status = 404, description = "The snapshot does not exist", body = AdminErrorResponse),
        (status = 500, description = "The disk or the storage engine failed", body = AdminErrorResponse),
    )
)]
async fn delete_snapshot(
    State(snapshots): State<Arc<SnapshotManager>>,
    audit: AuditContext,
    Query(params): Query<SnapshotNameParams>,
) -> Response {
    let name = params.name.unwrap_or_default().parse::<SnapshotName>();
    audit.add_detail("snapshot", name.as_ref().ok().map(SnapshotName::as_str));
    let deleted = match name {
        Ok(name) => snapshots.delete(name.clone()).await.map(|()| name),
        Err(error) => Err(error.into()),
    };
    snapshot_response(deleted.map(|name| SnapshotDeletedResponse {
        deleted: name.to_string(),
    }))
}

fn snapshot_response(result: Result<impl Serialize, SnapshotError>) -> Response {
    let error = match result {
        Ok(body) => return json_response(StatusCode::OK, body),
        Err(error) => error,
    };
    let status = match &error {
        SnapshotError::InvalidName(_) | SnapshotError::BackupId(_) => StatusCode::BAD_REQUEST,
        SnapshotError::NotFound(_) => StatusCode::NOT_FOUND,
        SnapshotError::Exists(_) | SnapshotError::NotPrepared(_) => StatusCode::CONFLICT,
        SnapshotError::StateKeepsChanging => StatusCode::SERVICE_UNAVAILABLE,
        SnapshotError::Storage(_) | SnapshotError::Io(_) => {
            tracing::error!(%error, "cannot create, list or delete snapshots");
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    error_response(status, error)
}
