//! `/cluster/transfers`, and the admin requests that add, drain, remove or replace a node. Any storage node accepts
//! these requests; the leader executes them.

use super::admin_api::{AdminApiState, error_response, not_applied_response, respond_with_state};
use super::membership_effects::{
    describe_accepted_loss, describe_discarded_hints, describe_drain, describe_forced_recovery, describe_removal,
    describe_replacement,
};
use super::replication_report::{node_addr, replication_json};
use crate::cluster::ProposeError;
use axum::Json;
use axum::Router;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use common::audit::AuditContext;
use common::cluster::{
    ClusterCommand, ClusterState, CommandRejection, HeartbeatReports, MemberState, NodeId, SlotTransfer, check_drain,
    plan_rebalancing,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// Maximum time that this node waits to apply the state that results from an admin request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the routes for transfers and membership changes.
pub(super) fn rebalancing_router() -> Router<AdminApiState> {
    Router::new()
        .route("/cluster/transfers", get(transfers))
        .route("/cluster/transfers/pause", post(pause))
        .route("/cluster/transfers/resume", post(resume))
        .route("/cluster/join", post(join))
        .route("/cluster/drain", post(drain))
        .route("/cluster/remove", post(remove))
        .route("/cluster/repair", post(repair))
}

async fn transfers(State(api): State<AdminApiState>) -> Response {
    let live = api.cluster.live_nodes();
    let replication = api.cluster.replication_status();
    respond_with_state(&api, |state| {
        let plan = plan_rebalancing(state, api.rebalance_config.limits, |node| live.contains(&node));
        let running = state.transfers.running.values();
        let mut body = replication_json(state, replication.as_ref());
        let extra_fields = json!({
            "version": state.version,
            "epoch": state.epoch.0,
            "sealed": state.sealed.0,
            "paused": state.transfers.paused,
            // Available even without a quorum: it follows from the last committed placement.
            "slots_left": replication.unwrap_or_else(|| common::cluster::replication_status(state, &HeartbeatReports::new())).misplaced_count(),
            "slots_waiting": plan.waiting,
            "transfers": running.map(|transfer| transfer_json(state, transfer)).collect::<Vec<_>>(),
        });
        body.extend(extra_fields.as_object().cloned().unwrap_or_default());
        Value::Object(body)
    })
}

fn transfer_json(state: &ClusterState, transfer: &SlotTransfer) -> Value {
    let spec = &transfer.spec;
    json!({
        "id": transfer.id,
        "from": spec.from.to_string(),
        "from_addr": node_addr(state, spec.from),
        "to": spec.to.to_string(),
        "to_addr": node_addr(state, spec.to),
        "leaves": spec.replaces.map(|node| node.to_string()),
        "leaves_addr": spec.replaces.map(|node| node_addr(state, node)),
        "slots": spec.slots.len(),
        "first_epoch": spec.epochs.0.0,
        "last_epoch": spec.epochs.1.0,
        "attempt": transfer.attempt,
    })
}

async fn pause(State(api): State<AdminApiState>) -> Response {
    execute(&api, ClusterCommand::PauseTransfers { paused: true }).await
}

async fn resume(State(api): State<AdminApiState>) -> Response {
    execute(&api, ClusterCommand::PauseTransfers { paused: false }).await
}

/// Identifies the node that a request is about.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeSelector {
    /// The node's id or address.
    node: String,
}

type JsonRequest<T> = Result<Json<T>, JsonRejection>;

impl NodeSelector {
    fn find(&self, state: &ClusterState) -> Option<NodeId> {
        let mut members = state.members.values();
        let is_match = |id: NodeId, addr: &str| id.to_string() == self.node || addr == self.node;
        let found = members.find(|member| is_match(member.id, &member.addr));
        found.map(|member| member.id)
    }
}

/// Resolves the selected member, and returns it with the state in which it was found.
fn resolve_member(
    api: &AdminApiState,
    audit: &AuditContext,
    request: JsonRequest<NodeSelector>,
) -> Result<(NodeId, std::sync::Arc<ClusterState>), Box<Response>> {
    let Json(selector) =
        request.map_err(|rejection| Box::new(error_response(StatusCode::BAD_REQUEST, rejection.body_text())))?;
    let no_cluster = || {
        Box::new(error_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        ))
    };
    let state = api.cluster.state().ok_or_else(no_cluster)?;
    let unknown = || {
        let message = format!("{} is neither the id nor the address of a member", selector.node);
        Box::new(error_response(StatusCode::NOT_FOUND, message))
    };
    let node = selector.find(&state).ok_or_else(unknown)?;
    audit.add_detail("node", node_addr(&state, node));
    Ok((node, state))
}

async fn join(State(api): State<AdminApiState>, audit: AuditContext, selector: JsonRequest<NodeSelector>) -> Response {
    match resolve_member(&api, &audit, selector) {
        Ok((node, _)) => execute(&api, ClusterCommand::Rejoin { node }).await,
        Err(response) => *response,
    }
}

async fn drain(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<NodeAdminRequest>,
) -> Response {
    let (selector, dry_run) = NodeAdminRequest::split(request, &audit);
    match resolve_member(&api, &audit, selector) {
        Ok((node, state)) if dry_run => {
            checked_dry_run_response(&api, check_drain(&state, node), &describe_drain(&state, node)).await
        }
        Ok((node, _)) => execute(&api, ClusterCommand::Drain { node }).await,
        Err(response) => *response,
    }
}

/// An admin request about one node, optionally as a dry run.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeAdminRequest {
    /// The node's id or address.
    node: String,
    /// Only describe the effect.
    #[serde(default)]
    dry_run: bool,
}

impl NodeAdminRequest {
    /// Splits the request into the selected node and the dry-run flag.
    fn split(request: JsonRequest<Self>, audit: &AuditContext) -> (JsonRequest<NodeSelector>, bool) {
        if request.as_ref().is_ok_and(|request| request.dry_run) {
            audit.mark_read_only();
        }
        match request {
            Ok(Json(Self { node, dry_run })) => (Ok(Json(NodeSelector { node })), dry_run),
            Err(error) => (Err(error), false),
        }
    }
}

/// Builds the response to a dry run.
fn dry_run_response(effect: &str) -> Response {
    Json(json!({ "effect": effect })).into_response()
}

/// Like [`dry_run_response`], but responds with an error if the request would be rejected.
async fn checked_dry_run_response(
    api: &AdminApiState,
    precondition: Result<(), CommandRejection>,
    effect: &str,
) -> Response {
    // Without a leader, the request cannot be executed.
    match (precondition, api.cluster.newest_state().await) {
        (Ok(()), Ok(_)) => dry_run_response(effect),
        (Err(error), _) => error_response(StatusCode::CONFLICT, error),
        (Ok(()), Err(error)) => error_response(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

/// Removes a node. A node that still holds data is drained first, and leaves when that is done.
async fn remove(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<NodeAdminRequest>,
) -> Response {
    let (selector, dry_run) = NodeAdminRequest::split(request, &audit);
    let (node, state) = match resolve_member(&api, &audit, selector) {
        Ok(found) => found,
        Err(response) => return *response,
    };
    let is_active = state
        .member(node)
        .is_some_and(|member| member.state == MemberState::Active);
    let leaves_immediately = !is_active && !state.placement.references(node);
    if dry_run {
        let precondition = if leaves_immediately {
            Ok(())
        } else {
            check_drain(&state, node)
        };
        let mut effect = describe_removal(&state, node, leaves_immediately);
        if leaves_immediately || !api.cluster.live_nodes().contains(&node) {
            effect.extend(describe_discarded_hints(&state, node));
        }
        return checked_dry_run_response(&api, precondition, &effect).await;
    }
    if let Err(error) = api.cluster.abandon_hints(node, leaves_immediately).await {
        return propose_error_response(error, "`vtctl members` shows whether the node is still a member");
    }
    if leaves_immediately {
        execute(&api, ClusterCommand::Remove { node }).await
    } else {
        let note = format!(
            "{} still holds spans and is being drained: it leaves the cluster when `vtctl members` no longer lists it",
            node_addr(&state, node)
        );
        execute_with_note(&api, ClusterCommand::Drain { node }, Some(note)).await
    }
}

/// The body of `POST /cluster/repair`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterRepairRequest {
    /// The id or address of a node that is down and should no longer be waited for.
    #[serde(default)]
    node: Option<String>,
    /// Accept the permanent loss of data that has no replica left.
    #[serde(default)]
    accept_loss: bool,
    /// A majority of the voters have lost their disks: recover the cluster from this node.
    #[serde(default)]
    majority: bool,
    /// Only describe the effect.
    #[serde(default)]
    dry_run: bool,
}

async fn repair(
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: JsonRequest<ClusterRepairRequest>,
) -> Response {
    let repair = match request {
        Ok(Json(repair)) => repair,
        Err(error) => return error_response(StatusCode::BAD_REQUEST, error.body_text()),
    };
    audit.add_detail("accept_loss", repair.accept_loss.then_some(true));
    audit.add_detail("majority", repair.majority.then_some(true));
    if repair.dry_run {
        audit.mark_read_only();
    }
    match (repair.node, repair.accept_loss, repair.majority) {
        (None, false, true) => force_recovery(&api, repair.dry_run).await,
        (Some(node), false, false) => match resolve_member(&api, &audit, Ok(Json(NodeSelector { node }))) {
            Ok((node, state)) => {
                let effect =
                    || describe_replacement(&state, node) + &describe_discarded_hints(&state, node).unwrap_or_default();
                replace_node(&api, node, repair.dry_run.then(effect)).await
            }
            Err(response) => *response,
        },
        (None, true, false) if repair.dry_run => {
            respond_with_state(&api, |state| json!({ "effect": describe_accepted_loss(state) }))
        }
        (None, true, false) => execute(&api, ClusterCommand::AcceptLoss).await,
        _ => error_response(
            StatusCode::BAD_REQUEST,
            "specify one of \"node\", \"accept_loss\": true and \"majority\": true",
        ),
    }
}

/// Replaces a node that is down with other nodes. If `effect` is given, only responds with it.
async fn replace_node(api: &AdminApiState, node: NodeId, effect: Option<String>) -> Response {
    let check_hint = "`vtctl members` shows the state of the node";
    let live = match api.cluster.wait_for_live_nodes().await {
        Ok(live) => live,
        Err(error) => return propose_error_response(error, check_hint),
    };
    if live.contains(&node) {
        let state = api.cluster.state();
        let addr = state.map_or_else(|| node.to_string(), |state| node_addr(&state, node));
        let message = format!("{addr} is not down: drain it instead (`vtctl drain {addr}`)");
        return error_response(StatusCode::CONFLICT, message);
    }
    if let Some(effect) = effect {
        return dry_run_response(&effect);
    }
    match api.cluster.abandon_hints(node, false).await {
        Ok(()) => execute(api, ClusterCommand::SetDown { node }).await,
        Err(error) => propose_error_response(error, check_hint),
    }
}

async fn force_recovery(api: &AdminApiState, dry_run: bool) -> Response {
    let lost_voters = match api.cluster.lost_voters().await {
        Ok(lost_voters) => lost_voters,
        Err(error) => return error_response(StatusCode::CONFLICT, error),
    };
    if dry_run {
        let was_left_behind = api.cluster.may_have_missed_writes();
        return respond_with_state(
            api,
            |state| json!({ "effect": describe_forced_recovery(state, &lost_voters, was_left_behind) }),
        );
    }
    match api.cluster.request_forced_recovery().await {
        Ok(()) => Json(json!({ "note": "this node is exiting, and will become the leader when it is restarted" }))
            .into_response(),
        Err(error) => error_response(StatusCode::INTERNAL_SERVER_ERROR, error),
    }
}

async fn execute(api: &AdminApiState, command: ClusterCommand) -> Response {
    execute_with_note(api, command, None).await
}

/// Like [`execute`]. `note` tells the operator what happens next, if the request has follow-up work.
async fn execute_with_note(api: &AdminApiState, command: ClusterCommand, note: Option<String>) -> Response {
    let check_hint = check_hint_for(&command);
    match api.cluster.propose(command).await {
        Ok(committed) => {
            // The client will probably ask this node for the result next, so wait until it is applied here. It is
            // committed in any case.
            api.cluster
                .wait_for_version(committed.applied.version, CATCH_UP_TIMEOUT)
                .await;
            let mut body = json!({
                "version": committed.applied.version,
                "changed": !committed.applied.events.is_empty(),
            });
            if let Some(note) = note {
                body["note"] = json!(note);
            }
            Json(body).into_response()
        }
        Err(error) => propose_error_response(error, check_hint),
    }
}

fn propose_error_response(error: ProposeError, check_hint: &str) -> Response {
    match error {
        ProposeError::Rejected(error) => error_response(StatusCode::CONFLICT, error),
        error => not_applied_response(error, check_hint),
    }
}

/// Tells the operator how to check whether a command was applied, and how to undo it.
fn check_hint_for(command: &ClusterCommand) -> &'static str {
    match command {
        ClusterCommand::Drain { .. } | ClusterCommand::SetDown { .. } => {
            "`vtctl members` shows the state of the node; `vtctl cancel-drain` makes it active again"
        }
        ClusterCommand::PauseTransfers { .. } => "`vtctl transfers` shows whether they are paused",
        ClusterCommand::AcceptLoss => "Retry the request: it does nothing if there is no loss to accept",
        _ => "`vtctl members` shows whether the change was applied",
    }
}
