//! `POST /internal/backup/…`: the JSON API for backups. Every route but `task` starts a task and responds with its id.

use super::error::BackupError;
use super::service::BackupService;
use super::tasks::TaskProgress;
use crate::admin_response::{error_response, json_response};
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use common_server::api::admin::AdminErrorResponse;
use common_server::api::backups::{
    BackupCommitRequest, BackupDeleteRequest, BackupDeleteResult, BackupInfo, BackupListResult, BackupNameRequest,
    BackupTakeOverRequest, BackupTakeOverResult, BackupTaskId, BackupTaskResponses, BackupTaskStatus,
    BackupUploadRequest, BackupUploadResult, BackupVerifyResult,
};
use common_server::audit::AuditContext;
use common_server::http::count_requests;
use serde::Serialize;
use std::sync::Arc;
use utoipa::OpenApi;

#[derive(OpenApi)]
#[openapi(
    paths(
        begin_backup,
        upload_backup,
        commit_backup,
        list_backups,
        verify_backup,
        delete_backups,
        take_over_backups,
        poll_backup_task
    ),
    components(schemas(
        BackupTakeOverResult,
        BackupInfo,
        BackupUploadResult,
        BackupListResult,
        BackupVerifyResult,
        BackupDeleteResult
    ))
)]
pub(crate) struct BackupApiDoc;

impl BackupService {
    /// Returns the backup routes.
    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/internal/backup/begin", post(begin_backup))
            .route("/internal/backup/upload", post(upload_backup))
            .route("/internal/backup/commit", post(commit_backup))
            .route("/internal/backup/list", post(list_backups))
            .route("/internal/backup/verify", post(verify_backup))
            .route("/internal/backup/delete", post(delete_backups))
            .route("/internal/backup/take-over", post(take_over_backups))
            .route("/internal/backup/task", post(poll_backup_task))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }
}

/// Begins a backup.
///
/// It is listed as incomplete until it is committed. The task's result is a `BackupInfo`.
#[utoipa::path(
    post,
    path = "/internal/backup/begin",
    request_body = BackupNameRequest,
    responses(BackupTaskResponses)
)]
async fn begin_backup(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupNameRequest>,
) -> Response {
    audit.add_detail("backup", &request.name);
    start_task(&service, "begin", |service, _| async move {
        service.begin(&request.name).await
    })
}

/// Uploads a snapshot as this node's part of a backup.
///
/// Send this to every storage node. The task's result is a `BackupUploadResult`.
#[utoipa::path(
    post,
    path = "/internal/backup/upload",
    request_body = BackupUploadRequest,
    responses(BackupTaskResponses)
)]
async fn upload_backup(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupUploadRequest>,
) -> Response {
    audit.add_detail("backup", &request.name);
    start_task(&service, "upload", |service, progress| async move {
        service.upload(&request.name, &request.snapshot, &progress).await
    })
}

/// Completes a backup.
///
/// The task's result is a `BackupInfo`.
#[utoipa::path(
    post,
    path = "/internal/backup/commit",
    request_body = BackupCommitRequest,
    responses(BackupTaskResponses)
)]
async fn commit_backup(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupCommitRequest>,
) -> Response {
    audit.add_detail("backup", &request.name);
    audit.add_detail("accept_loss", request.accept_loss);
    start_task(&service, "commit", |service, _| async move {
        service
            .commit(&request.name, request.manifests, request.accept_loss)
            .await
    })
}

/// Lists the backups in the backup location.
///
/// The task's result is a `BackupListResult`.
#[utoipa::path(post, path = "/internal/backup/list", responses(BackupTaskResponses))]
async fn list_backups(State(service): State<Arc<BackupService>>, audit: AuditContext) -> Response {
    audit.mark_read_only();
    start_task(&service, "list", |service, _| async move { service.list().await })
}

/// Reads a whole backup and checks its checksums.
///
/// The name may be `latest`. The task's result is a `BackupVerifyResult`.
#[utoipa::path(
    post,
    path = "/internal/backup/verify",
    request_body = BackupNameRequest,
    responses(BackupTaskResponses)
)]
async fn verify_backup(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupNameRequest>,
) -> Response {
    audit.add_detail("backup", &request.name);
    start_task(&service, "verify", |service, progress| async move {
        service.verify(&request.name, &progress).await
    })
}

/// Deletes backups, and the objects that only they need.
///
/// The task's result is a `BackupDeleteResult`.
#[utoipa::path(
    post,
    path = "/internal/backup/delete",
    request_body = BackupDeleteRequest,
    responses(BackupTaskResponses)
)]
async fn delete_backups(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupDeleteRequest>,
) -> Response {
    if request.dry_run {
        audit.mark_read_only();
    }
    audit.add_detail("backup", &request.name);
    audit.add_detail("keep_last", request.keep_last);
    audit.add_detail("keep_within_seconds", request.keep_within_seconds);
    start_task(&service, "delete", |service, _| async move {
        service.delete(&request).await
    })
}

/// Takes over the backups of a deployment that is permanently gone.
///
/// Waits until its lease has expired. The task's result is a `BackupTakeOverResult`.
#[utoipa::path(
    post,
    path = "/internal/backup/take-over",
    request_body = BackupTakeOverRequest,
    responses(BackupTaskResponses)
)]
async fn take_over_backups(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupTakeOverRequest>,
) -> Response {
    if request.dry_run {
        audit.mark_read_only();
    }
    audit.add_detail("deployment", &request.deployment);
    start_task(&service, "take-over", |service, _| async move {
        service.take_over(&request).await
    })
}

/// Returns the progress or the result of a task.
///
/// Waits up to two seconds for the task to end. A task that is not polled for a minute is canceled.
#[utoipa::path(
    post,
    path = "/internal/backup/task",
    request_body = BackupTaskId,
    responses(
        (status = 200, description = "The task's status", body = BackupTaskStatus),
        (status = 410, description = "The node does not know the task", body = AdminErrorResponse),
    )
)]
async fn poll_backup_task(
    State(service): State<Arc<BackupService>>,
    audit: AuditContext,
    Json(request): Json<BackupTaskId>,
) -> Response {
    audit.mark_read_only();
    match service.tasks.poll(&request.task).await {
        Some(status) => json_response(StatusCode::OK, status),
        None => error_response(
            StatusCode::GONE,
            "the backup task is gone: the node has restarted, or was not polled for a minute",
        ),
    }
}

fn start_task<T, F>(
    service: &Arc<BackupService>,
    operation: &'static str,
    work: impl FnOnce(Arc<BackupService>, Arc<TaskProgress>) -> F,
) -> Response
where
    T: Serialize,
    F: Future<Output = Result<T, BackupError>> + Send + 'static,
{
    let start = |_| {
        service
            .tasks
            .start(operation, |progress| work(service.clone(), progress))
    };
    match service.location().and_then(start) {
        Ok(task) => json_response(StatusCode::OK, task),
        Err(error) => {
            let code = error.code();
            let mut response = error_response(StatusCode::CONFLICT, error);
            if let Some(code) = code {
                code.add_to(response.headers_mut());
            }
            response
        }
    }
}
