//! `/cluster/transfers`, and the admin requests that add, drain, remove or replace a node. Any storage node accepts
//! these requests; the leader executes them.

use super::capacity::describe_waiting_replacement;
use super::dead_nodes::{has_last_replica, removal_commands};
use super::membership_effects::{
    describe_accepted_loss, describe_discarded_hints, describe_drain, describe_forced_recovery, describe_lossy_removal,
    describe_removal, describe_replacement,
};
use super::replication_report::{node_addr, replication_summary};
use super::state::AdminApiState;
use super::zone_risks::drained_zone_warning;
use crate::admin_response::{AdminError, AdminResult, effect_response, json_response};
use crate::lifecycle::MetadataError;
use axum::Json;
use axum::Router;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::routing::{get, post};
use common_cluster::{
    ClusterCommand, ClusterState, CommandRejection, HeartbeatReports, MemberState, NodeId, SlotTransfer, check_drain,
    check_drain_fits, drain_command, plan_rebalancing, replication_status,
};
use common_server::api::admin::AdminErrorResponse;
use common_server::api::membership::{
    ClusterRepairOutcome, ClusterRepairRequest, CommandResponses, CommittedCommandResponse, DrainRequest,
    ForcedRecoveryResponse, NodeAdminOutcome, NodeAdminRequest, NodeSelector, SlotTransferInfo, TransfersResponse,
};
use common_server::audit::AuditContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::OpenApi;
use vtstorage_raft::ProposeError;

/// Shorter than the timeout of vtctl.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum time that this node waits to apply the state that results from an admin request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(OpenApi)]
#[openapi(paths(
    list_transfers,
    pause_transfers,
    resume_transfers,
    keep_history,
    move_history,
    reclaim_moved_spans,
    cancel_drain,
    drain_node,
    remove_node,
    repair_cluster
))]
pub(super) struct RebalancingApiDoc;

/// Returns the routes for transfers and membership changes.
pub(super) fn rebalancing_router() -> Router<AdminApiState> {
    Router::new()
        .route("/cluster/transfers", get(list_transfers))
        .route("/cluster/transfers/pause", post(pause_transfers))
        .route("/cluster/transfers/resume", post(resume_transfers))
        .route("/cluster/transfers/keep_history", post(keep_history))
        .route("/cluster/transfers/move_history", post(move_history))
        .route("/cluster/transfers/reclaim", post(reclaim_moved_spans))
        .route("/cluster/join", post(cancel_drain))
        .route("/cluster/drain", post(drain_node))
        .route("/cluster/remove", post(remove_node))
        .route("/cluster/repair", post(repair_cluster))
}

/// Returns the progress of rebalancing.
#[utoipa::path(
    get,
    path = "/cluster/transfers",
    responses(
        (status = 200, description = "The running and outstanding transfers", body = TransfersResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn list_transfers(State(api): State<AdminApiState>) -> AdminResult {
    let live = api.cluster.live_nodes();
    let replication = api.cluster.replication_status();
    let state = &*api.require_state()?;
    let reports = api.cluster.heartbeat_reports();
    let plan = plan_rebalancing(state, api.rebalance_config.limits, &reports, |node| {
        live.contains(&node)
    });
    let running = state.transfers.running.values();
    let summary = replication_summary(state, replication.as_ref());
    // The number of misplaced slots is known even without a quorum: it follows from the last committed placement.
    let replication = replication.unwrap_or_else(|| replication_status(state, &HeartbeatReports::new()));
    let transfers = TransfersResponse {
        version: state.version,
        epoch: state.epoch.0,
        sealed: state.sealed.0,
        paused: state.transfers.paused,
        slots_left: replication.misplaced_count(),
        slots_waiting: plan.waiting,
        transfers: running.map(|transfer| transfer_info(state, transfer)).collect(),
        replication: summary,
        progress: api.progress.estimate(),
    };
    Ok(json_response(StatusCode::OK, transfers))
}

fn transfer_info(state: &ClusterState, transfer: &SlotTransfer) -> SlotTransferInfo {
    let spec = &transfer.spec;
    SlotTransferInfo {
        id: transfer.id,
        from: spec.from.to_string(),
        from_addr: node_addr(state, spec.from),
        to: spec.to.to_string(),
        to_addr: node_addr(state, spec.to),
        leaves: spec.replaces.map(|node| node.to_string()),
        leaves_addr: spec.replaces.map(|node| node_addr(state, node)),
        slots: spec.slots.len(),
        first_epoch: spec.epochs.0.0,
        last_epoch: spec.epochs.1.0,
        attempt: transfer.attempt,
    }
}

/// Pauses rebalancing.
#[utoipa::path(post, path = "/cluster/transfers/pause", responses(CommandResponses))]
async fn pause_transfers(State(api): State<AdminApiState>) -> AdminResult {
    execute(&api, ClusterCommand::PauseTransfers { paused: true }).await
}

/// Resumes rebalancing.
#[utoipa::path(post, path = "/cluster/transfers/resume", responses(CommandResponses))]
async fn resume_transfers(State(api): State<AdminApiState>) -> AdminResult {
    execute(&api, ClusterCommand::PauseTransfers { paused: false }).await
}

/// Leaves stored spans on their nodes until they expire.
///
/// A new node then receives only new spans. Drains, disk pressure and repairs still move data.
#[utoipa::path(post, path = "/cluster/transfers/keep_history", responses(CommandResponses))]
async fn keep_history(State(api): State<AdminApiState>) -> AdminResult {
    execute(&api, ClusterCommand::KeepHistory { keep: true }).await
}

/// Rebalances stored spans, which is the default.
#[utoipa::path(post, path = "/cluster/transfers/move_history", responses(CommandResponses))]
async fn move_history(State(api): State<AdminApiState>) -> AdminResult {
    execute(&api, ClusterCommand::KeepHistory { keep: false }).await
}

/// Frees the disk space of spans that have moved to other nodes.
///
/// Each storage node rewrites its blocks in the background, until rebalancing has ended.
#[utoipa::path(post, path = "/cluster/transfers/reclaim", responses(CommandResponses))]
async fn reclaim_moved_spans(State(api): State<AdminApiState>) -> AdminResult {
    let note = "The nodes free the space in the background. See reclaimable_bytes in `vtctl transfers`.";
    execute_all(&api, vec![ClusterCommand::RequestReclaim], Some(note.to_owned())).await
}

type JsonRequest<T> = Result<Json<T>, JsonRejection>;

/// Finds the member with this id or address, and returns it with the state in which it was found.
fn resolve_member(api: &AdminApiState, audit: &AuditContext, name: &str) -> AdminResult<(NodeId, Arc<ClusterState>)> {
    let state = api.require_state()?;
    let mut members = state.members.values();
    let found = members.find(|member| member.id.to_string() == name || member.addr == name);
    let Some(node) = found.map(|member| member.id) else {
        let message = format!("{name} is neither the id nor the address of a member");
        return Err(AdminError(StatusCode::NOT_FOUND, message));
    };
    audit.add_detail("node", node_addr(&state, node));
    Ok((node, state))
}

/// Makes a node that is draining or was declared down active again.
#[utoipa::path(
    post,
    path = "/cluster/join",
    request_body = NodeSelector,
    responses(
        (status = 200, description = "The change was committed", body = CommittedCommandResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 404, description = "No member has this id or address", body = AdminErrorResponse),
        (status = 409, description = "The cluster rejected the change", body = AdminErrorResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
async fn cancel_drain(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    selector: JsonRequest<NodeSelector>,
) -> AdminResult {
    let Json(NodeSelector { node: name }) = selector?;
    let own = api.cluster.introduction().member;
    if api.cluster.has_left() && (name == own.addr || name == own.id.to_string()) {
        audit.add_detail("node", &own.addr);
        return rejoin(&api).await;
    }
    let (node, _) = resolve_member(&api, &audit, &name)?;
    execute(&api, ClusterCommand::Rejoin { node }).await
}

/// Reverses this node's finished drain.
async fn rejoin(api: &AdminApiState) -> AdminResult {
    api.cluster.request_rejoin();
    let node = api.cluster.id();
    let is_active = |state: &ClusterState| state.member(node).is_some_and(|member| member.is_active());
    let state = api.cluster.wait_for_state(REJOIN_TIMEOUT, is_active).await;
    let state = state.ok_or_else(|| AdminError::unavailable("this node has not rejoined yet, and keeps trying"))?;
    let body = CommittedCommandResponse {
        version: state.version,
        changed: true,
        note: None,
    };
    Ok(json_response(StatusCode::OK, body))
}

/// Drains a node.
///
/// Its spans move to the other nodes, and then it leaves the cluster.
#[utoipa::path(
    post,
    path = "/cluster/drain",
    request_body = DrainRequest,
    responses(
        (status = 200, description = "The change was committed, or the dry run succeeded", body = NodeAdminOutcome),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 404, description = "No member has this id or address", body = AdminErrorResponse),
        (status = 409, description = "The cluster rejected the change", body = AdminErrorResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
async fn drain_node(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<DrainRequest>,
) -> AdminResult {
    let Json(request) = request?;
    if request.dry_run {
        audit.mark_read_only();
    }
    if !request.other_nodes.is_empty() {
        audit.add_detail("other_nodes", &request.other_nodes);
    }
    let mut effects = BTreeMap::new();
    // The audit log records the last one as `node`.
    for name in request.other_nodes.iter().chain([&request.node]) {
        let (node, state) = resolve_member(&api, &audit, name)?;
        effects.insert(node, describe_drain(&state, node));
    }
    let (nodes, effects): (Vec<NodeId>, Vec<String>) = effects.into_iter().unzip();
    if request.dry_run {
        checked_dry_run_response(&api, &nodes, effects.join("\n")).await
    } else {
        start_drain(&api, &nodes, None).await
    }
}

/// Responds to the dry run of a drain or removal with its effect, or with an error if the request would be rejected.
async fn checked_dry_run_response(api: &AdminApiState, nodes: &[NodeId], effect: String) -> AdminResult {
    plan_drain(api, nodes).await?;
    let effect = with_zone_warning(api, nodes, Some(effect));
    Ok(effect_response(effect.unwrap_or_default()))
}

/// Appends the warning about the zones that draining `nodes` empties, if there is one.
fn with_zone_warning(api: &AdminApiState, nodes: &[NodeId], text: Option<String>) -> Option<String> {
    let warning = api
        .cluster
        .state()
        .and_then(|state| drained_zone_warning(&state, nodes));
    match (text, warning) {
        (Some(text), Some(warning)) => Some(format!("{text}\n{warning}")),
        (text, warning) => text.or(warning),
    }
}

async fn start_drain(api: &AdminApiState, nodes: &[NodeId], note: Option<String>) -> AdminResult {
    let note = with_zone_warning(api, nodes, note);
    loop {
        let command = plan_drain(api, nodes).await?;
        match commit_all(api, vec![command], note.clone()).await {
            Ok(result) => return result,
            // Another drain came first, so check this one again. This ends, because fewer nodes are active each time.
            Err(CommandRejection::NoLongerActive(_)) => {}
            Err(rejection) => return Err(AdminError::conflict(rejection)),
        }
    }
}

/// Returns the command that drains `nodes`, or an error if the other nodes cannot take over their spans.
async fn plan_drain(api: &AdminApiState, nodes: &[NodeId]) -> AdminResult<ClusterCommand> {
    let state = api.cluster.newest_state().await.map_err(AdminError::unavailable)?;
    let mut draining = ClusterState::clone(&state);
    for node in nodes.iter().copied() {
        check_drain(&draining, node)
            .and_then(|()| draining.apply(&ClusterCommand::Drain { node }))
            .map_err(AdminError::conflict)?;
    }
    // The disk reports are unknown for a moment after an election.
    api.cluster
        .wait_for_live_nodes()
        .await
        .map_err(AdminError::unavailable)?;
    check_drain_fits(&state, &api.cluster.heartbeat_reports(), nodes).map_err(AdminError::conflict)?;
    Ok(drain_command(&state, nodes))
}

/// Removes a node.
///
/// A node that still holds data is drained first, and leaves when that is done. If it was declared down and has the only
/// replica of some spans, it leaves at once, and these count as lost.
#[utoipa::path(
    post,
    path = "/cluster/remove",
    request_body = NodeAdminRequest,
    responses(
        (status = 200, description = "The change was committed, or the dry run succeeded", body = NodeAdminOutcome),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 404, description = "No member has this id or address", body = AdminErrorResponse),
        (status = 409, description = "The cluster rejected the change", body = AdminErrorResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
async fn remove_node(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<NodeAdminRequest>,
) -> AdminResult {
    let Json(NodeAdminRequest { node: name, dry_run }) = request?;
    if dry_run {
        audit.mark_read_only();
    }
    let (node, state) = resolve_member(&api, &audit, &name)?;
    let failed = |error| propose_error(error, "`vtctl members` shows whether the node is still a member");
    let live = api.cluster.wait_for_live_nodes().await.map_err(failed)?;
    // The list is empty while it is unknown.
    let is_unreachable = |node: NodeId| !live.is_empty() && !live.contains(&node);
    if has_last_replica(&state, node, is_unreachable)
        && let Some(state) = state_without_owner(&api, node).await
    {
        return remove_with_loss(&api, &state, node, dry_run).await;
    }
    let is_active = state
        .member(node)
        .is_some_and(|member| member.state == MemberState::Active);
    let may_have_copies = !is_unreachable(node) && !state.placement.slots_with_loss().is_empty();
    let leaves_immediately = !is_active && !state.placement.references(node) && !may_have_copies;
    if dry_run {
        let mut effect = describe_removal(&state, node, leaves_immediately);
        if leaves_immediately || !live.contains(&node) {
            effect.extend(describe_discarded_hints(&state, node));
        }
        return checked_dry_run_response(&api, &[node], effect).await;
    }
    let abandoned = api.cluster.abandon_hints(node, leaves_immediately).await;
    abandoned.map_err(failed)?;
    if leaves_immediately {
        execute(&api, ClusterCommand::Remove { node }).await
    } else {
        let note = format!(
            "{} still holds spans and is being drained: it leaves the cluster when `vtctl members` no longer lists it",
            node_addr(&state, node)
        );
        start_drain(&api, &[node], Some(note)).await
    }
}

/// Waits briefly for a state in which the leader has given the node's slots to others, if there are enough of them.
async fn state_without_owner(api: &AdminApiState, node: NodeId) -> Option<Arc<ClusterState>> {
    let owns_nothing = |state: &ClusterState| state.placement.owned_slots(node).is_empty();
    api.cluster.wait_for_state(CATCH_UP_TIMEOUT, owns_nothing).await
}

/// Removes a dead node that can never be drained.
async fn remove_with_loss(api: &AdminApiState, state: &ClusterState, node: NodeId, dry_run: bool) -> AdminResult {
    let commands = removal_commands(state, node, api.cluster.last_day());
    if dry_run {
        return Ok(effect_response(describe_lossy_removal(state, node, &commands)));
    }
    let note = format!(
        "{} has left the cluster. `vtctl status` shows the next step",
        node_addr(state, node)
    );
    execute_all(api, commands, Some(note)).await
}

/// Replaces a node that is down, accepts the loss of spans, or starts a forced recovery.
#[utoipa::path(
    post,
    path = "/cluster/repair",
    request_body = ClusterRepairRequest,
    responses(
        (status = 200, description = "The request was accepted, or the dry run succeeded", body = ClusterRepairOutcome),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 404, description = "No member has this id or address", body = AdminErrorResponse),
        (status = 409, description = "The cluster rejected the change", body = AdminErrorResponse),
        (status = 500, description = "The forced recovery could not be started", body = AdminErrorResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
async fn repair_cluster(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<ClusterRepairRequest>,
) -> AdminResult {
    let Json(repair) = request?;
    audit.add_detail("accept_loss", repair.accept_loss.then_some(true));
    audit.add_detail("majority", repair.majority.then_some(true));
    if repair.dry_run {
        audit.mark_read_only();
    }
    match (repair.node, repair.accept_loss, repair.majority) {
        (None, false, true) => force_recovery(&api, repair.dry_run).await,
        (Some(name), false, false) => {
            let (node, state) = resolve_member(&api, &audit, &name)?;
            let effect = || {
                let waits = describe_waiting_replacement(&state, &api.cluster.heartbeat_reports(), node);
                describe_replacement(&state, node)
                    + &waits.unwrap_or_default()
                    + &describe_discarded_hints(&state, node).unwrap_or_default()
            };
            replace_node(&api, node, repair.dry_run.then(effect)).await
        }
        (None, true, false) if repair.dry_run => Ok(effect_response(describe_accepted_loss(&*api.require_state()?))),
        (None, true, false) => accept_loss(&api).await,
        _ => Err(AdminError::bad_request(
            "specify one of \"node\", \"accept_loss\": true and \"majority\": true",
        )),
    }
}

async fn accept_loss(api: &AdminApiState) -> AdminResult {
    let state = api.cluster.state();
    let has_loss = state.is_some_and(|state| !state.placement.slots_with_loss().is_empty());
    let note = "The nodes first fetch the copies that are left of these spans. The loss is accepted when `vtctl status` \
                shows no lost_slots.";
    let commands = vec![ClusterCommand::RequestLossAcceptance];
    execute_all(api, commands, has_loss.then(|| note.to_owned())).await
}

/// Replaces a node that is down with other nodes. If `effect` is given, only responds with it.
async fn replace_node(api: &AdminApiState, node: NodeId, effect: Option<String>) -> AdminResult {
    let failed = |error| propose_error(error, "`vtctl members` shows the state of the node");
    let live = api.cluster.wait_for_live_nodes().await.map_err(failed)?;
    if live.contains(&node) {
        let state = api.cluster.state();
        let addr = state.map_or_else(|| node.to_string(), |state| node_addr(&state, node));
        let message = format!("{addr} is not down: drain it instead (`vtctl drain {addr}`)");
        return Err(AdminError::conflict(message));
    }
    if let Some(effect) = effect {
        return Ok(effect_response(effect));
    }
    api.cluster.abandon_hints(node, false).await.map_err(failed)?;
    execute(api, ClusterCommand::SetDown { node }).await
}

async fn force_recovery(api: &AdminApiState, dry_run: bool) -> AdminResult {
    let lost_voters = api.cluster.lost_voters().await.map_err(AdminError::conflict)?;
    if dry_run {
        let state = api.cluster.recovery_state().ok_or(MetadataError::NoCluster)?;
        let effect = describe_forced_recovery(&state, &lost_voters, api.cluster.may_have_missed_writes());
        return Ok(effect_response(effect));
    }
    let requested = api.cluster.request_forced_recovery().await;
    requested.map_err(|error| AdminError(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let note = "this node is exiting, and will become the leader when it is restarted".to_owned();
    Ok(json_response(StatusCode::OK, ForcedRecoveryResponse { note }))
}

async fn execute(api: &AdminApiState, command: ClusterCommand) -> AdminResult {
    execute_all(api, vec![command], None).await
}

async fn execute_all(api: &AdminApiState, commands: Vec<ClusterCommand>, note: Option<String>) -> AdminResult {
    commit_all(api, commands, note).await.map_err(AdminError::conflict)?
}

/// Commits the commands in order, until one fails. `note` tells the operator what happens next, if the request has
/// follow-up work. A rejection before any change is left to the caller, who may retry.
async fn commit_all(
    api: &AdminApiState,
    commands: Vec<ClusterCommand>,
    note: Option<String>,
) -> Result<AdminResult, CommandRejection> {
    let mut body = CommittedCommandResponse {
        version: 0,
        changed: false,
        note,
    };
    for command in commands {
        let check_hint = check_hint_for(&command);
        match api.cluster.propose(command).await {
            Ok(committed) => {
                body.version = committed.applied.version;
                body.changed |= !committed.applied.events.is_empty();
            }
            Err(error) if body.changed => {
                let message = format!("only part of the request was applied. For the rest: {error}. {check_hint}");
                return Ok(Err(AdminError::unavailable(message)));
            }
            Err(ProposeError::Rejected(rejection)) => return Err(rejection),
            Err(error) => return Ok(Err(AdminError::not_applied(error, check_hint))),
        }
    }
    // The client will probably ask this node for the result next, so wait until it is applied here. It is committed in
    // any case.
    api.cluster.wait_for_version(body.version, CATCH_UP_TIMEOUT).await;
    Ok(Ok(json_response(StatusCode::OK, body)))
}

fn propose_error(error: ProposeError, check_hint: &str) -> AdminError {
    match error {
        ProposeError::Rejected(error) => AdminError::conflict(error),
        error => AdminError::not_applied(error, check_hint),
    }
}

/// Tells the operator how to check whether a command was applied, and how to undo it.
fn check_hint_for(command: &ClusterCommand) -> &'static str {
    match command {
        ClusterCommand::Drain { .. } | ClusterCommand::DrainOnto { .. } | ClusterCommand::SetDown { .. } => {
            "`vtctl members` shows the state of the node; `vtctl cancel-drain` makes it active again"
        }
        ClusterCommand::PauseTransfers { .. } => "`vtctl transfers` shows whether they are paused",
        ClusterCommand::KeepHistory { .. } => "`vtctl transfers` shows the setting as keeps_history",
        ClusterCommand::RequestLossAcceptance => "Retry the request: it does nothing if there is no loss to accept",
        ClusterCommand::RequestReclaim => "Retry the request",
        _ => "`vtctl members` shows whether the change was applied",
    }
}
