//! `POST /internal/snapshot/prepare`, `create`, `list` and `delete`: a node's snapshots over HTTP, in JSON.

use super::{BackupId, Record, SnapshotError, SnapshotName, Snapshots};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use common::audit::Trail;
use common::http::count_requests;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    name: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupParams {
    name: Option<String>,
    backup_id: Option<String>,
}

impl BackupParams {
    /// Both are required.
    fn parse(self) -> Result<(SnapshotName, BackupId), SnapshotError> {
        let name = self.name.unwrap_or_default().parse()?;
        let id = self.backup_id.unwrap_or_default().parse()?;
        Ok((name, id))
    }
}

/// `prepare?name=N&backup_id=I` announces a snapshot. `create?name=N`, with the `backup_id` if it was prepared, returns the
/// snapshot's record, `list` those of all snapshots, and `delete?name=N` the name. The status is 400 for an invalid name or id,
/// 404 for an unknown snapshot, 409 for one that exists or was not prepared, and 503 where another attempt helps.
pub fn snapshot_router(snapshots: Arc<Snapshots>) -> Router {
    Router::new()
        .route("/internal/snapshot/prepare", post(prepare))
        .route("/internal/snapshot/create", post(create))
        .route("/internal/snapshot/list", post(list))
        .route("/internal/snapshot/delete", post(delete))
        .layer(from_fn(count_requests))
        .with_state(snapshots)
}

async fn prepare(
    State(snapshots): State<Arc<Snapshots>>,
    trail: Trail,
    Query(params): Query<BackupParams>,
) -> Response {
    answer(params.parse().map(|(name, id)| {
        trail.detail("snapshot", name.as_str());
        snapshots.prepare(name.clone(), id);
        json!({ "prepared": name.as_str() })
    }))
}

async fn create(State(snapshots): State<Arc<Snapshots>>, trail: Trail, Query(params): Query<BackupParams>) -> Response {
    let made = create_snapshot(&snapshots, params).await;
    trail.detail("snapshot", made.as_ref().ok().map(|record| &record.name));
    answer(made.map(|record| json!({ "snapshot": record })))
}

async fn create_snapshot(snapshots: &Snapshots, params: BackupParams) -> Result<Record, SnapshotError> {
    if params.backup_id.is_some() {
        let (name, id) = params.parse()?;
        return snapshots.create_prepared(name, id).await;
    }
    let name = params.name.map(|name| name.parse()).transpose()?;
    snapshots.create(name).await
}

async fn list(State(snapshots): State<Arc<Snapshots>>, trail: Trail) -> Response {
    trail.changes_nothing();
    let records = snapshots.list().await;
    answer(records.map(|records| json!({ "snapshots": records })))
}

async fn delete(State(snapshots): State<Arc<Snapshots>>, trail: Trail, Query(named): Query<Named>) -> Response {
    let name = named.name.unwrap_or_default().parse::<SnapshotName>();
    trail.detail("snapshot", name.as_ref().ok().map(SnapshotName::as_str));
    let deleted = match name {
        Ok(name) => snapshots.delete(name.clone()).await.map(|()| name),
        Err(error) => Err(error.into()),
    };
    answer(deleted.map(|name| json!({ "deleted": name.as_str() })))
}

fn answer(done: Result<Value, SnapshotError>) -> Response {
    let error = match done {
        Ok(value) => return Json(value).into_response(),
        Err(error) => error,
    };
    let status = match &error {
        SnapshotError::Name(_) | SnapshotError::BackupId(_) => StatusCode::BAD_REQUEST,
        SnapshotError::Unknown(_) => StatusCode::NOT_FOUND,
        SnapshotError::Exists(_) | SnapshotError::NotPrepared(_) => StatusCode::CONFLICT,
        SnapshotError::Unsettled => StatusCode::SERVICE_UNAVAILABLE,
        SnapshotError::Storage(_) | SnapshotError::Io(_) => {
            tracing::error!(%error, "cannot create, list or delete snapshots");
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    (status, Json(json!({ "error": error.to_string() }))).into_response()
}
