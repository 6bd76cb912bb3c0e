//! The `/cluster/*` status endpoints for operators. Any storage node serves them from its own copy of the cluster
//! state. Also `/internal/digest`, which returns a digest of each slot on this node.

use super::fault::NodeFault;
use super::in_sync::too_few_voters_warning;
use super::ineffective_flags::ineffective_flags;
use super::planned_stop::prepare_stop;
use super::rebalancing::rebalancing_router;
use super::replication_report::{
    bucket_warnings, cluster_warnings, lifecycle_summary, node_addr, node_id_strings, replication_summary,
    rewrite_warnings, stall_warnings, transfer_warnings,
};
use super::settings::{SettingsApi, settings_info};
use super::slow_nodes::slow_node_warnings;
use super::state::AdminApiState;
use super::trash;
use super::verification::{verification_info, verification_warnings, verify_replicas};
use super::weight_warnings::weight_warning;
use super::zone_risks::ZoneRisks;
use super::{capacity, pending_changes};
use crate::admin_response::{AdminError, AdminResult, json_response};
use crate::lifecycle::restore_hold_warnings;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{get, post};
use common_cluster::{
    ClusterMember, ClusterState, HeartbeatReports, MemberState, NodeId, PlacementEntry, ReplicationStatus, Slot,
    TieringReport,
};
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339_seconds;
use common_server::api::admin::AdminErrorResponse;
use common_server::api::cluster_status::{
    ClusterMemberInfo, ClusterMemberState, ClusterMembersResponse, ClusterSlotsResponse, ClusterStatusResponse,
    NodeDigestResponse, RaftStatusResponse, RespondingNodeInfo, SlotDigestInfo, SlotHistoryEntry, SlotPlacementInfo,
    StaleMarkerInfo,
};
use common_server::http::count_requests;
use common_server::rpc::SEVERAL_CLUSTERS_WARNING;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;
use utoipa::OpenApi;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_raft::ClusterNode;

/// Maximum time that the status waits for another node's tiering report.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time that the member list waits for a node that has just started to verify its address.
const VERIFY_ADDR_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(OpenApi)]
#[openapi(paths(overview, members, slots, raft, digest))]
pub(super) struct StatusApiDoc;

/// Returns the routes below `/cluster`, and `/internal/digest`.
pub(crate) fn status_router(api: AdminApiState) -> Router {
    let settings = SettingsApi::new(api.engine.clone(), api.metadata.clone(), None);
    Router::new()
        .route("/cluster/status", get(overview))
        .route("/cluster/members", get(members))
        .route("/cluster/slots", get(slots))
        .route("/cluster/raft", get(raft))
        .route("/internal/digest", get(digest))
        .route("/cluster/verify", post(verify_replicas))
        .route("/cluster/prepare_stop", post(prepare_stop))
        .merge(rebalancing_router())
        .layer(from_fn(count_requests))
        .with_state(api)
        .merge(settings.router())
}

/// The live nodes, and how reliable that information is.
struct ClusterLiveness {
    /// True if a quorum of voters follows a leader, so that its view of the other nodes is reliable.
    has_quorum: bool,
    /// The nodes that the leader has heard from recently. Without a report from the leader, the nodes that this node
    /// can reach itself.
    live: BTreeSet<NodeId>,
}

impl ClusterLiveness {
    async fn determine(cluster: &ClusterNode) -> Self {
        let has_quorum = cluster.has_quorum();
        let reported = cluster.live_nodes();
        Self {
            has_quorum,
            live: if has_quorum && !reported.is_empty() {
                reported.into_iter().collect()
            } else {
                cluster.reachable_members().await
            },
        }
    }
}

/// Counts the members among `live`. The leader still lists a node for a moment after it has left.
pub(super) fn count_live_members<'a>(state: &ClusterState, live: impl IntoIterator<Item = &'a NodeId>) -> usize {
    live.into_iter().filter(|id| state.members.contains_key(id)).count()
}

/// Returns when this node's information about the others was last known to be current, or `None` if that has not
/// happened since startup.
fn as_of(cluster: &ClusterNode) -> Option<String> {
    let since = cluster.time_since_quorum()?;
    Some(format_rfc3339_seconds(
        UnixNanos::now().saturating_sub(since).0.cast_signed(),
    ))
}

/// The note shown by a node that was drained and has left.
const LEFT_CLUSTER_NOTE: &str =
    "this node has left the cluster, and its data is no longer needed: you can stop and disable its service";

/// Returns advice for the operator about this node, if there is any.
fn operator_note(api: &AdminApiState) -> Option<String> {
    let node = &api.cluster;
    if node.has_left() {
        return Some(LEFT_CLUSTER_NOTE.to_owned());
    }
    let fault = NodeFault::detect(node, &api.engine).map(|fault| fault.to_string());
    fault.or_else(|| {
        let addr = node.rejoining_peer()?;
        Some(format!(
            "{addr} was force-recovered without the other nodes (`vtctl unsafe-force-recovery`). It rejoins \
             automatically, with the spans that it stored in the meantime. No action is needed, except to restart its \
             process if no supervisor does"
        ))
    })
}

fn node_addrs(state: &ClusterState, nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(|node| node_addr(state, *node)).collect()
}

/// Returns this node's warnings about its restore, and names the other nodes that have any.
fn restore_warnings(api: &AdminApiState, state: &ClusterState, reports: &HeartbeatReports) -> Vec<String> {
    let others: Vec<String> = reports
        .iter()
        .filter(|(id, report)| report.has_restore_warnings && **id != api.cluster.id())
        .map(|(id, _)| node_addr(state, *id))
        .collect();
    let mut warnings = api.restore.warnings.clone();
    if !others.is_empty() {
        warnings.push(format!(
            "the restore has warnings on {}: run `vtctl status --addr` with each address for details",
            others.join(", ")
        ));
    }
    warnings
}

/// Collects the tiering reports of this node and all live nodes, by address. Each node has its own credentials and
/// reads its own slots, so a failure may show on one node only.
async fn collect_tiering_reports(api: &AdminApiState, live: &BTreeSet<NodeId>) -> Vec<(String, TieringReport)> {
    let own_report = api.engine.tiering_report();
    let Some(state) = api.cluster.state() else {
        return Vec::new();
    };
    if own_report.is_none() && state.tiering.folder.is_none() {
        return Vec::new();
    }
    let own_id = api.cluster.id();
    let state = &*state;
    let fetch_report = |id: NodeId| async move {
        let downsampling = (api.route)(id)?.downsampling_admin()?;
        let report = timeout(REPORT_TIMEOUT, downsampling.report()).await.ok()?.ok()?;
        Some((node_addr(state, id), report.tiering?))
    };
    let others: Vec<_> = live
        .iter()
        .copied()
        .filter(|id| *id != own_id)
        .map(fetch_report)
        .collect();
    let others = join_all(others).await;
    let local = own_report.map(|report| (node_addr(state, own_id), report));
    local.into_iter().chain(others.into_iter().flatten()).collect()
}

/// Returns an overview of the cluster.
#[utoipa::path(
    get,
    path = "/cluster/status",
    operation_id = "get_cluster_status",
    tag = "cluster",
    responses(
        (status = 200, description = "The overview", body = ClusterStatusResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn overview(State(api): State<AdminApiState>) -> AdminResult {
    let node = &api.cluster;
    let consensus = api.cluster.consensus();
    let ClusterLiveness { has_quorum, live } = ClusterLiveness::determine(node).await;
    let tiering_reports = collect_tiering_reports(&api, &live).await;
    let replication = node.replication_status();
    let leader = consensus.leader.filter(|_| has_quorum);
    let state = &*api.require_state()?;
    let mut summary = replication_summary(state, replication.as_ref());
    // An operator who waits for `/cluster/in_sync` without success looks here for the reason.
    let voter_warning = too_few_voters_warning(node).filter(|_| replication.is_some());
    summary.backlog.reasons.extend(voter_warning.map(str::to_owned));
    let mut warnings = cluster_warnings(state);
    if api.credentials.has_caller_with_several_clusters() {
        warnings.push(SEVERAL_CLUSTERS_WARNING.to_owned());
    }
    let reports = node.heartbeat_reports();
    warnings.extend(stall_warnings(state, &reports));
    warnings.extend(rewrite_warnings(state, &reports));
    warnings.extend(transfer_warnings(state, &reports));
    warnings.extend(restore_warnings(&api, state, &reports));
    warnings.extend(slow_node_warnings(state));
    warnings.extend(restore_hold_warnings(state, &api.engine));
    warnings.extend(bucket_warnings(state, &tiering_reports));
    warnings.extend(ZoneRisks::current(node).unwrap_or_default().warnings());
    warnings.extend(weight_warning(state));
    warnings.extend(capacity::shortfall_warnings(
        state,
        &reports,
        api.rebalance_config.limits,
    ));
    warnings.extend(capacity::early_deletion_warning(state));
    let outage = capacity::worst_outage(state, &reports);
    warnings.extend(outage.as_ref().and_then(capacity::outage_warning));
    let verification = verification_info(state, &reports);
    warnings.extend(verification_warnings(&verification));
    let body = ClusterStatusResponse {
        cluster: state.cluster.to_string(),
        version: state.version,
        epoch: state.epoch.0,
        has_majority: has_quorum,
        as_of: as_of(node),
        leader: leader.map(|id| id.to_string()),
        leader_addr: leader.map(|id| node_addr(state, id)),
        term: consensus.term,
        members: state.members.len(),
        live: count_live_members(state, &live),
        out_of_sync: replication
            .as_ref()
            .map(|replication| node_id_strings(&replication.missing)),
        out_of_sync_addrs: replication
            .as_ref()
            .map(|replication| node_addrs(state, &replication.missing)),
        replication: summary,
        progress: api.progress.estimate(),
        settings: settings_info(state, &api.engine),
        flags_that_differ: ineffective_flags(api.flags, state),
        waiting: pending_changes::list(state, &api.engine, None),
        oldest_day: state.kept_from().0,
        bin: trash::describe_trash(state, &api.engine),
        old_days: lifecycle_summary(state),
        restore: api.restore.summary.clone(),
        left: node.departed_addrs(),
        note: operator_note(&api),
        warnings,
        verification,
        outage,
        node: RespondingNodeInfo {
            id: node.id().to_string(),
            addr: node.introduction().member.addr,
            in_sync: node.in_sync(),
            damaged_blocks: api.engine.corrupt_parts().len(),
            lease_ms: node
                .lease_remaining()
                .map_or(0, |lease| u64::try_from(lease.as_millis()).unwrap_or(u64::MAX)),
            is_leader: consensus.is_leader && has_quorum,
            clock_days_ahead: state
                .today
                .map(|today| i64::from(UnixNanos::now().day().0) - i64::from(today.0)),
        },
    };
    Ok(json_response(StatusCode::OK, body))
}

/// Lists the storage nodes.
#[utoipa::path(
    get,
    path = "/cluster/members",
    operation_id = "list_members",
    tag = "cluster",
    responses(
        (status = 200, description = "The storage nodes", body = ClusterMembersResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn members(State(api): State<AdminApiState>) -> AdminResult {
    let node = &api.cluster;
    // vtctl sends commands to the listed addresses. On a clone, those belong to the original.
    if timeout(VERIFY_ADDR_TIMEOUT, node.wait_for_verified_addr())
        .await
        .is_err()
    {
        let message = "this node is not reachable at its --cluster.advertiseAddr, so it may be a copy of another node";
        return Err(AdminError::unavailable(message));
    }
    let consensus = api.cluster.consensus();
    let ClusterLiveness { has_quorum, live } = ClusterLiveness::determine(node).await;
    let has_left = |member: &ClusterMember| node.has_left() && member.id == node.id();
    let replication = node.replication_status();
    let is_hung = |id: NodeId| {
        replication
            .as_ref()
            .is_some_and(|replication| replication.hung.contains(&id))
    };
    let state = api.require_state()?;
    let owners = state.placement.all_owners();
    let member = |member: &ClusterMember| {
        let id = member.id;
        let is_live = live.contains(&member.id);
        ClusterMemberInfo {
            id: id.to_string(),
            addr: member.addr.clone(),
            zone: member.zone.clone(),
            weight: member.weight.as_f64(),
            incarnation: member.incarnation.to_string(),
            state: match member.state {
                MemberState::Active => ClusterMemberState::Active,
                MemberState::Draining => ClusterMemberState::Draining,
                MemberState::Down => ClusterMemberState::Down,
            },
            live: is_live,
            in_sync: has_quorum.then_some(is_live && member.in_sync() && !member.stopped && !is_hung(id)),
            mark: member.stale_marker.map(|marker| StaleMarkerInfo {
                generation: marker.generation,
                closing: marker.closing,
            }),
            full: member.full,
            crowded: member.disk_pressure,
            stopped: member.stopped,
            slots: owners.iter().filter(|replicas| replicas.contains(&id)).count(),
            leader: has_quorum && consensus.leader == Some(id),
            voter: consensus.voters.contains(&id),
        }
    };
    let members = state.members.values().filter(|member| !has_left(member));
    let body = ClusterMembersResponse {
        version: state.version,
        has_majority: has_quorum,
        as_of: as_of(node),
        note: operator_note(&api),
        members: members.map(member).collect(),
    };
    Ok(json_response(StatusCode::OK, body))
}

/// Lists the replicas of each slot.
#[utoipa::path(
    get,
    path = "/cluster/slots",
    operation_id = "list_slots",
    tag = "cluster",
    responses(
        (status = 200, description = "The placement", body = ClusterSlotsResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn slots(State(api): State<AdminApiState>) -> AdminResult {
    let replication = api.cluster.replication_status();
    let state = &*api.require_state()?;
    let under_replicated = replication.as_ref().map(ReplicationStatus::under_replicated_slots);
    let slot = |(slot, history): (Slot, &Vec<PlacementEntry>)| {
        let entry = |entry: &PlacementEntry| SlotHistoryEntry {
            from: entry.from.0,
            replicas: node_id_strings(&entry.replicas),
            addrs: node_addrs(state, &entry.replicas),
        };
        let owners = state.placement.owners(slot);
        SlotPlacementInfo {
            slot: slot.0,
            replicas: node_id_strings(owners),
            addrs: node_addrs(state, owners),
            under_replicated: under_replicated
                .as_ref()
                .map(|under_replicated| under_replicated.contains(slot)),
            history: history.iter().map(entry).collect(),
        }
    };
    let slots = (0..).map(Slot).zip(&state.placement.slots).map(slot).collect();
    let body = ClusterSlotsResponse {
        version: state.version,
        epoch: state.epoch.0,
        slots,
    };
    Ok(json_response(StatusCode::OK, body))
}

/// Returns this node's view of the Raft group.
#[utoipa::path(
    get,
    path = "/cluster/raft",
    operation_id = "get_raft_status",
    tag = "cluster",
    responses(
        (status = 200, description = "The Raft status", body = RaftStatusResponse),
    )
)]
async fn raft(State(api): State<AdminApiState>) -> Response {
    let view = api.cluster.consensus();
    let matched = view.matched.iter().map(|(id, last)| (id.to_string(), *last));
    let status = RaftStatusResponse {
        node: api.cluster.id().to_string(),
        term: view.term,
        leader: view.leader.map(|id| id.to_string()),
        is_leader: view.is_leader,
        has_majority: api.cluster.has_quorum(),
        voters: node_id_strings(&view.voters),
        learners: node_id_strings(&view.learners),
        changing: view.changing,
        last_log: view.last_log,
        applied: view.applied,
        snapshot: view.snapshot,
        purged: view.purged,
        matched: matched.collect(),
        ended: view.ended,
    };
    json_response(StatusCode::OK, status)
}

/// Returns the digest of each slot on this node.
///
/// This reads all data on the node. It leaves out the spans that have moved to other nodes.
#[utoipa::path(
    get,
    path = "/internal/digest",
    operation_id = "get_digest",
    tag = "storage",
    responses(
        (status = 200, description = "The digests", body = NodeDigestResponse),
        (status = 500, description = "The data cannot be read", body = AdminErrorResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn digest(State(api): State<AdminApiState>) -> AdminResult {
    let state = api.require_state()?;
    let epochs = ReplicaStore::epochs(api.engine.as_ref());
    let extent = api.gc_progress.retained_extent(&state, api.cluster.id(), &epochs);
    let digests = Leaf(&api.engine).digest(extent).await;
    let digests = digests.map_err(|error| AdminError(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let slots = digests.into_iter().map(|(slot, digest)| {
        let sum = format!("{:016x}", digest.sum);
        (
            slot.0.to_string(),
            SlotDigestInfo {
                spans: digest.spans,
                sum,
            },
        )
    });
    let digest = NodeDigestResponse {
        node: api.cluster.id().to_string(),
        slots: slots.collect(),
    };
    Ok(json_response(StatusCode::OK, digest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn a_node_that_has_left_is_not_counted_as_live() {
        let state = state_with_members(1..=3);
        assert_eq!(count_live_members(&state, &[1, 2, 3, 4].map(NodeId)), 3);
        assert_eq!(count_live_members(&state, &[1, 2, 4].map(NodeId)), 2);
    }
}
