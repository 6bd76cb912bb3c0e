//! `POST /cluster/prepare_stop`. Unlike `/cluster/in_sync`, it never lets two nodes stop at the same time.

use super::in_sync::wait_until_in_sync;
use super::state::AdminApiState;
use crate::admin_response::{error_response, json_response};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use std::time::Duration;
use utoipa::OpenApi;
use vtstorage_raft::STOP_PERMISSION_PERIOD;

/// Long enough for the cluster to prove stable, and short enough for the timeout of vtctl.
const SYNC_WAIT: Duration = Duration::from_secs(4);

#[derive(OpenApi)]
#[openapi(paths(prepare_stop))]
pub(super) struct PlannedStopApiDoc;

/// Asks for the permission to stop the responding node.
///
/// One node has it at a time, until it restarts or for two minutes.
#[utoipa::path(
    post,
    path = "/cluster/prepare_stop",
    tag = "cluster",
    responses(
        (status = 200, description = "The node may stop", body = AdminEffectResponse),
        (status = 503, description = "It may not stop yet. Repeat the request after a random delay", body = AdminErrorResponse),
    )
)]
pub(super) async fn prepare_stop(State(api): State<AdminApiState>) -> Response {
    let cluster = &api.cluster;
    let addr = cluster.introduction().member.addr;
    let effect = if cluster.state().is_none() || cluster.has_left() || cluster.was_removed() {
        format!("{addr} is not a member of a cluster, and may stop.")
    } else {
        let is_in_sync = async { wait_until_in_sync(cluster, SYNC_WAIT, true).await.in_sync };
        if let Err(refusal) = cluster.request_stop_permission(is_in_sync).await {
            return error_response(StatusCode::SERVICE_UNAVAILABLE, refusal);
        }
        format!("{addr} may stop within {} seconds.", STOP_PERMISSION_PERIOD.as_secs())
    };
    json_response(StatusCode::OK, AdminEffectResponse { effect })
}
