//! `GET /cluster/in_sync`: whether it is safe to take a storage node down now. The health check says that a node is
//! serving; this endpoint says that every span has all its replicas, which is what a rolling upgrade waits for before
//! it continues. By default it also waits for the end of rebalancing.

use super::replication_report::{node_id_strings, replication_summary};
use crate::admin_response::{error_response, json_response};
use axum::Router;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::get;
use common_base::config::Period;
use common_cluster::{NodeId, ReplicationStatus};
use common_server::api::admin::AdminErrorResponse;
use common_server::api::cluster_status::InSyncResponse;
use common_server::http::count_requests;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use utoipa::OpenApi;
use vtstorage_raft::{ClusterNode, ConsensusView};

/// Interval between two checks while a client waits.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A waiting client gets a success response only after the cluster has been in sync for this long. Writes that a node
/// missed during a sub-second restart become known only once the failed writes have marked it as stale.
const STABLE_PERIOD: Duration = Duration::from_secs(2);
/// Timeout for the confirmation by all members.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time that a client may wait.
const MAX_WAIT: Duration = Duration::from_secs(3600);

const TOO_FEW_VOTERS: &str = "the cluster loses its quorum if one more node goes down: start the nodes that are down, \
    or wait until other nodes become voters (`vtctl members` shows the voters)";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InSyncParams {
    /// How long to wait for the cluster to be in sync, such as `30s`.
    wait: Option<String>,
    #[serde(default)]
    allow_rebalancing: bool,
}

#[derive(OpenApi)]
#[openapi(paths(get_in_sync))]
pub(super) struct InSyncApiDoc;

/// Returns the route for `/cluster/in_sync`.
pub(crate) fn in_sync_router(cluster: Arc<ClusterNode>) -> Router {
    Router::new()
        .route("/cluster/in_sync", get(get_in_sync))
        .layer(from_fn(count_requests))
        .with_state(cluster)
}

/// Checks whether it is safe to take a storage node down.
#[utoipa::path(
    get,
    path = "/cluster/in_sync",
    tag = "cluster",
    params(
        ("wait" = Option<String>, Query, description = "How long to wait for success, such as `30s`. At most an hour"),
        (
            "allow_rebalancing" = Option<bool>,
            Query,
            description = "Succeed even if replicas still have to move to other nodes. Use this before a restart"
        ),
    ),
    responses(
        (
            status = 200,
            description = "Every span has all its replicas, and the cluster tolerates the loss of one node",
            body = InSyncResponse
        ),
        (status = 400, description = "`wait` is not a duration", body = AdminErrorResponse),
        (status = 503, description = "The cluster is not in sync. `reasons` says why", body = InSyncResponse),
    )
)]
async fn get_in_sync(State(cluster): State<Arc<ClusterNode>>, Query(params): Query<InSyncParams>) -> Response {
    let wait = match params.wait.map(|text| text.parse::<Period>()).transpose() {
        Ok(wait) => wait.map_or(Duration::ZERO, Duration::from).min(MAX_WAIT),
        Err(error) => return error_response(StatusCode::BAD_REQUEST, error),
    };
    let status = wait_until_in_sync(&cluster, wait, params.allow_rebalancing).await;
    let code = if status.in_sync {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    json_response(code, status)
}

/// Returns the status as soon as the cluster is in sync, or after `wait`.
pub(super) async fn wait_until_in_sync(
    cluster: &ClusterNode,
    wait: Duration,
    allow_rebalancing: bool,
) -> InSyncResponse {
    let deadline = Instant::now() + wait;
    let stable_period = STABLE_PERIOD.min(wait / 2);
    let mut in_sync_since = None;
    loop {
        let mut status = InSyncStatus::new(cluster, cluster.replication_status(), allow_rebalancing);
        if status.is_in_sync() && in_sync_since.get_or_insert_with(Instant::now).elapsed() >= stable_period {
            // The leader's information can be several seconds old. A client may take a node down based on this
            // response, so success is reported only if every member confirms directly that it is up.
            let replication = timeout(CONFIRMATION_TIMEOUT, cluster.verified_replication_status()).await;
            status = InSyncStatus::new(cluster, replication.ok().flatten(), allow_rebalancing);
            if status.is_in_sync() {
                return status.to_response(cluster);
            }
        }
        if !status.is_in_sync() {
            in_sync_since = None;
        }
        if Instant::now() >= deadline {
            // The cluster may have got in sync too recently to confirm it.
            return InSyncResponse {
                in_sync: false,
                ..status.to_response(cluster)
            };
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns a message if there are too few voters to take a node down, even if every span has all its replicas.
pub(super) fn too_few_voters_warning(cluster: &ClusterNode) -> Option<&'static str> {
    (!has_enough_voters(&cluster.consensus(), &cluster.live_nodes())).then_some(TOO_FEW_VOTERS)
}

/// The replication and quorum status at one moment.
struct InSyncStatus {
    /// `None` if the status is unknown.
    replication: Option<ReplicationStatus>,
    has_enough_voters: bool,
    allow_rebalancing: bool,
}

impl InSyncStatus {
    fn new(cluster: &ClusterNode, replication: Option<ReplicationStatus>, allow_rebalancing: bool) -> Self {
        Self {
            replication,
            has_enough_voters: too_few_voters_warning(cluster).is_none(),
            allow_rebalancing,
        }
    }

    fn is_in_sync(&self) -> bool {
        let is_sufficient = |status: &ReplicationStatus| {
            status.is_fully_replicated() || (self.allow_rebalancing && status.has_all_replicas())
        };
        self.has_enough_voters && self.replication.as_ref().is_some_and(is_sufficient)
    }

    fn to_response(&self, cluster: &ClusterNode) -> InSyncResponse {
        let replication = self.replication.as_ref();
        let mut backlog = cluster
            .state()
            .map(|state| replication_summary(&state, replication).backlog);
        if let Some(backlog) = &mut backlog
            && !self.has_enough_voters
        {
            backlog.reasons.push(TOO_FEW_VOTERS.to_owned());
        }
        InSyncResponse {
            // Always a boolean: the client should keep waiting while the status is unknown.
            in_sync: self.is_in_sync(),
            missing: replication.map(|replication| node_id_strings(&replication.missing)),
            has_voters: self.has_enough_voters,
            has_majority: cluster.has_quorum(),
            backlog,
        }
    }
}

/// True if Raft keeps its quorum after losing any one live node. Shortly after a cluster has grown from one node, only
/// that node votes. In a two-node cluster one node is permanently the only voter, because two voters cannot outvote
/// each other.
fn has_enough_voters(view: &ConsensusView, live: &[NodeId]) -> bool {
    let voters = view.voters.len();
    let live_voters = view.voters.iter().filter(|voter| live.contains(voter)).count();
    let survives = live_voters.saturating_sub(1) * 2 > voters;
    view.leader.is_some() && !view.changing && (survives || (voters == 1 && live.len() < 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enough_voters_means_tolerating_one_failure_or_a_single_voter_of_two_nodes() {
        let view = |voters: u64| ConsensusView {
            leader: Some(NodeId(1)),
            voters: (1..=voters).map(NodeId).collect(),
            ..ConsensusView::default()
        };
        let nodes = |count: u64| (1..=count).map(NodeId).collect::<Vec<_>>();
        for (voters, live, enough) in [
            (1, 1, true),
            (1, 2, true),
            (1, 3, false),
            (3, 3, true),
            (3, 5, true),
            (3, 2, false),
            (5, 5, true),
            (5, 4, true),
            (5, 3, false),
        ] {
            assert_eq!(
                has_enough_voters(&view(voters), &nodes(live)),
                enough,
                "{voters} of {live}"
            );
        }
        let changing = ConsensusView {
            changing: true,
            ..view(3)
        };
        assert!(!has_enough_voters(&changing, &nodes(3)) && !has_enough_voters(&ConsensusView::default(), &[]));
    }
}
