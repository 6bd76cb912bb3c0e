//! `POST /internal/snapshot/prepare`, `create`, `list` and `delete`: the JSON API for a node's snapshots.

use super::{BackupId, SnapshotError, SnapshotManager, SnapshotManifest, SnapshotName};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use common::audit::AuditContext;
use common::http::count_requests;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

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

/// Returns the snapshot routes. `prepare?name=N&backup_id=I` prepares a snapshot. `create?name=N`, with the `backup_id`
/// if it was prepared, returns the snapshot's manifest. `list` returns the manifests of all snapshots, and
/// `delete?name=N` returns the name. The status is 400 for an invalid name or id, 404 for an unknown snapshot, 409 for
/// one that exists or was not prepared, and 503 if a retry may help.
pub fn snapshot_router(snapshots: Arc<SnapshotManager>) -> Router {
    Router::new()
        .route("/internal/snapshot/prepare", post(prepare))
        .route("/internal/snapshot/create", post(create))
        .route("/internal/snapshot/list", post(list))
        .route("/internal/snapshot/delete", post(delete))
        .layer(from_fn(count_requests))
        .with_state(snapshots)
}

async fn prepare(
    State(snapshots): State<Arc<SnapshotManager>>,
    audit: AuditContext,
    Query(params): Query<BackupParams>,
) -> Response {
    json_response(params.parse().map(|(name, id)| {
        audit.add_detail("snapshot", name.as_str());
        snapshots.prepare(name.clone(), id);
        json!({ "prepared": name.as_str() })
    }))
}

async fn create(
    State(snapshots): State<Arc<SnapshotManager>>,
    audit: AuditContext,
    Query(params): Query<BackupParams>,
) -> Response {
    let created = create_snapshot(&snapshots, params).await;
    audit.add_detail("snapshot", created.as_ref().ok().map(|manifest| &manifest.name));
    json_response(created.map(|manifest| json!({ "snapshot": manifest })))
}

async fn create_snapshot(snapshots: &SnapshotManager, params: BackupParams) -> Result<SnapshotManifest, SnapshotError> {
    if params.backup_id.is_some() {
        let (name, id) = params.parse()?;
        return snapshots.create_prepared(name, id).await;
    }
    let name = params.name.map(|name| name.parse()).transpose()?;
    snapshots.create(name).await
}

async fn list(State(snapshots): State<Arc<SnapshotManager>>, audit: AuditContext) -> Response {
    audit.mark_read_only();
    let manifests = snapshots.list().await;
    json_response(manifests.map(|manifests| json!({ "snapshots": manifests })))
}

async fn delete(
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
    json_response(deleted.map(|name| json!({ "deleted": name.as_str() })))
}

fn json_response(result: Result<Value, SnapshotError>) -> Response {
    let error = match result {
        Ok(value) => return Json(value).into_response(),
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
    (status, Json(json!({ "error": error.to_string() }))).into_response()
}
