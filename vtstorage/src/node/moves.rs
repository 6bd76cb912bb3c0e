//! `/cluster/transfers`, and what operators ask of the cluster about its nodes: to take one in, to empty one, to remove
//! one, to replace one. Any storage node takes these; the leader does them.

use super::answers::{Status, error, from_state, not_done};
use super::copies::{addr, copies_json};
use super::move_effects::{
    of_accepted_loss, of_discarded_hints, of_drain, of_forced_recovery, of_removal, of_replacement,
};
use crate::cluster::ProposeError;
use axum::Json;
use axum::Router;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use common::audit::Trail;
use common::cluster::{ClusterState, Command, MemberState, NodeId, Refused, Reports, Transfer, may_drain, plan_moves};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// How long the asked node may take to come to the state that an order led to.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The paths.
pub(super) fn moves_router() -> Router<Status> {
    Router::new()
        .route("/cluster/transfers", get(transfers))
        .route("/cluster/transfers/pause", post(pause))
        .route("/cluster/transfers/resume", post(resume))
        .route("/cluster/join", post(join))
        .route("/cluster/drain", post(drain))
        .route("/cluster/remove", post(remove))
        .route("/cluster/repair", post(repair))
}

async fn transfers(State(status): State<Status>) -> Response {
    let (live, copies) = (status.cluster.live(), status.cluster.copies());
    from_state(&status, |state| {
        let moves = plan_moves(state, status.moves.limits, |node| live.contains(&node));
        let running = state.transfers.running.values();
        let mut answer = copies_json(state, copies.as_ref());
        let more = json!({
            "version": state.version,
            "epoch": state.epoch.0,
            "sealed": state.sealed.0,
            "paused": state.transfers.paused,
            // Also without a majority: the placement that was agreed on last says it.
            "slots_left": copies.unwrap_or_else(|| common::cluster::copies(state, &Reports::new())).left(),
            "slots_waiting": moves.waiting,
            "transfers": running.map(|transfer| transfer_json(state, transfer)).collect::<Vec<_>>(),
        });
        answer.extend(more.as_object().cloned().unwrap_or_default());
        Value::Object(answer)
    })
}

fn transfer_json(state: &ClusterState, transfer: &Transfer) -> Value {
    let of = &transfer.of;
    json!({
        "id": transfer.id,
        "from": of.from.to_string(),
        "from_addr": addr(state, of.from),
        "to": of.to.to_string(),
        "to_addr": addr(state, of.to),
        "leaves": of.leaves.map(|node| node.to_string()),
        "leaves_addr": of.leaves.map(|node| addr(state, node)),
        "slots": of.slots.len(),
        "first_epoch": of.epochs.0.0,
        "last_epoch": of.epochs.1.0,
        "attempt": transfer.attempt,
    })
}

async fn pause(State(status): State<Status>) -> Response {
    carry_out(&status, Command::PauseTransfers { paused: true }).await
}

async fn resume(State(status): State<Status>) -> Response {
    carry_out(&status, Command::PauseTransfers { paused: false }).await
}

/// Which node is meant.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Which {
    /// Its id or its address
    node: String,
}

type Asked<T> = Result<Json<T>, JsonRejection>;

impl Which {
    fn find(&self, state: &ClusterState) -> Option<NodeId> {
        let mut members = state.members.values();
        let is_meant = |id: NodeId, addr: &str| id.to_string() == self.node || addr == self.node;
        let found = members.find(|member| is_meant(member.id, &member.addr));
        found.map(|member| member.id)
    }
}

/// The member that is meant, and the state that has it.
fn member(
    status: &Status,
    trail: &Trail,
    asked: Asked<Which>,
) -> Result<(NodeId, std::sync::Arc<ClusterState>), Box<Response>> {
    let Json(which) = asked.map_err(|why| Box::new(error(StatusCode::BAD_REQUEST, why.body_text())))?;
    let no_cluster = || {
        Box::new(error(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        ))
    };
    let state = status.cluster.state().ok_or_else(no_cluster)?;
    let unknown = || {
        let why = format!("{} is neither the id nor the address of a member", which.node);
        Box::new(error(StatusCode::NOT_FOUND, why))
    };
    let node = which.find(&state).ok_or_else(unknown)?;
    trail.detail("node", addr(&state, node));
    Ok((node, state))
}

async fn join(State(status): State<Status>, trail: Trail, which: Asked<Which>) -> Response {
    match member(&status, &trail, which) {
        Ok((node, _)) => carry_out(&status, Command::Rejoin { node }).await,
        Err(refused) => *refused,
    }
}

async fn drain(State(status): State<Status>, trail: Trail, order: Asked<Order>) -> Response {
    let (which, dry_run) = Order::split(order, &trail);
    match member(&status, &trail, which) {
        Ok((node, state)) if dry_run => told_if(&status, may_drain(&state, node), &of_drain(&state, node)).await,
        Ok((node, _)) => carry_out(&status, Command::Drain { node }).await,
        Err(refused) => *refused,
    }
}

/// An order about a node, or the question what it would do.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Order {
    /// Its id or its address
    node: String,
    /// Only say what would come of it
    #[serde(default)]
    dry_run: bool,
}

impl Order {
    /// Which node is meant, and whether the order is to be carried out.
    fn split(asked: Asked<Self>, trail: &Trail) -> (Asked<Which>, bool) {
        if asked.as_ref().is_ok_and(|order| order.dry_run) {
            trail.changes_nothing();
        }
        match asked {
            Ok(Json(Self { node, dry_run })) => (Ok(Json(Which { node })), dry_run),
            Err(why) => (Err(why), false),
        }
    }
}

/// Answers what an order would do.
fn told(effect: &str) -> Response {
    Json(json!({ "effect": effect })).into_response()
}

/// As [`told`], unless the order would be refused.
async fn told_if(status: &Status, possible: Result<(), Refused>, effect: &str) -> Response {
    // Without a leader nobody carries it out.
    match (possible, status.cluster.newest_state().await) {
        (Ok(()), Ok(_)) => told(effect),
        (Err(why), _) => error(StatusCode::CONFLICT, why),
        (Ok(()), Err(why)) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

/// A node that still holds something is drained, and leaves when that is done.
async fn remove(State(status): State<Status>, trail: Trail, order: Asked<Order>) -> Response {
    let (which, dry_run) = Order::split(order, &trail);
    let (node, state) = match member(&status, &trail, which) {
        Ok(found) => found,
        Err(refused) => return *refused,
    };
    let is_active = state
        .member(node)
        .is_some_and(|member| member.state == MemberState::Active);
    let leaves = !is_active && !state.placement.names(node);
    if dry_run {
        let possible = if leaves { Ok(()) } else { may_drain(&state, node) };
        let mut effect = of_removal(&state, node, leaves);
        if leaves || !status.cluster.live().contains(&node) {
            effect.extend(of_discarded_hints(&state, node));
        }
        return told_if(&status, possible, &effect).await;
    }
    if let Err(why) = status.cluster.forsake_hints(node, leaves).await {
        return failed(why, "`vtctl members` shows whether the node is still a member");
    }
    match leaves {
        true => carry_out(&status, Command::Remove { node }).await,
        false => {
            let note = format!(
                "{} still holds spans and is being drained: it leaves the cluster when `vtctl members` no longer lists it",
                addr(&state, node)
            );
            carry_out_and_say(&status, Command::Drain { node }, Some(note)).await
        }
    }
}

/// What is to be repaired.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Repair {
    /// The id or address of a node that is away and is not waited for any longer
    #[serde(default)]
    node: Option<String>,
    /// What is on no node any more counts as gone for good
    #[serde(default)]
    accept_loss: bool,
    /// Most voters have lost their disks: the cluster goes on from the asked node
    #[serde(default)]
    majority: bool,
    /// Only say what would come of it
    #[serde(default)]
    dry_run: bool,
}

async fn repair(State(status): State<Status>, trail: Trail, asked: Asked<Repair>) -> Response {
    let repair = match asked {
        Ok(Json(repair)) => repair,
        Err(why) => return error(StatusCode::BAD_REQUEST, why.body_text()),
    };
    trail.detail("accept_loss", repair.accept_loss.then_some(true));
    trail.detail("majority", repair.majority.then_some(true));
    if repair.dry_run {
        trail.changes_nothing();
    }
    match (repair.node, repair.accept_loss, repair.majority) {
        (None, false, true) => repair_majority(&status, repair.dry_run).await,
        (Some(node), false, false) => match member(&status, &trail, Ok(Json(Which { node }))) {
            Ok((node, state)) => {
                let effect = || of_replacement(&state, node) + &of_discarded_hints(&state, node).unwrap_or_default();
                replace(&status, node, repair.dry_run.then(effect)).await
            }
            Err(refused) => *refused,
        },
        (None, true, false) if repair.dry_run => {
            from_state(&status, |state| json!({ "effect": of_accepted_loss(state) }))
        }
        (None, true, false) => carry_out(&status, Command::AcceptLoss).await,
        _ => error(
            StatusCode::BAD_REQUEST,
            "specify one of \"node\", \"accept_loss\": true and \"majority\": true",
        ),
    }
}

/// Has others take the place of a node that is away; only says the `effect` where one is given.
async fn replace(status: &Status, node: NodeId, effect: Option<String>) -> Response {
    let look = "`vtctl members` shows the state of the node";
    let live = match status.cluster.wait_live().await {
        Ok(live) => live,
        Err(why) => return failed(why, look),
    };
    if live.contains(&node) {
        let state = status.cluster.state();
        let addr = state.map_or_else(|| node.to_string(), |state| addr(&state, node));
        let why = format!("{addr} is not down: drain it instead (`vtctl drain {addr}`)");
        return error(StatusCode::CONFLICT, why);
    }
    if let Some(effect) = effect {
        return told(&effect);
    }
    match status.cluster.forsake_hints(node, false).await {
        Ok(()) => carry_out(status, Command::SetAway { node }).await,
        Err(why) => failed(why, look),
    }
}

async fn repair_majority(status: &Status, dry_run: bool) -> Response {
    let lost = match status.cluster.lost_voters().await {
        Ok(lost) => lost,
        Err(why) => return error(StatusCode::CONFLICT, why),
    };
    if dry_run {
        let was_left_behind = status.cluster.was_left_behind();
        return from_state(
            status,
            |state| json!({ "effect": of_forced_recovery(state, &lost, was_left_behind) }),
        );
    }
    match status.cluster.begin_anew().await {
        Ok(()) => Json(json!({ "note": "this node is exiting, and will become the leader when it is restarted" }))
            .into_response(),
        Err(why) => error(StatusCode::INTERNAL_SERVER_ERROR, why),
    }
}

async fn carry_out(status: &Status, command: Command) -> Response {
    carry_out_and_say(status, command, None).await
}

/// As [`carry_out`]; `note` says what comes next, if the order leaves something to come.
async fn carry_out_and_say(status: &Status, command: Command, note: Option<String>) -> Response {
    let look = where_to_look(&command);
    match status.cluster.propose(command).await {
        Ok(done) => {
            // Whoever gave the order looks next at what has come of it, and asks this node again. It is done in any case.
            status.cluster.wait_version(done.applied.version, CATCH_UP).await;
            let mut answer = json!({
                "version": done.applied.version,
                "changed": !done.applied.events.is_empty(),
            });
            if let Some(note) = note {
                answer["note"] = json!(note);
            }
            Json(answer).into_response()
        }
        Err(why) => failed(why, look),
    }
}

fn failed(why: ProposeError, look: &str) -> Response {
    match why {
        ProposeError::Refused(why) => error(StatusCode::CONFLICT, why),
        why => not_done(why, look),
    }
}

/// How to find out whether an order was carried out, and to undo it.
fn where_to_look(order: &Command) -> &'static str {
    match order {
        Command::Drain { .. } | Command::SetAway { .. } => {
            "`vtctl members` shows the state of the node; `vtctl cancel-drain` makes it active again"
        }
        Command::PauseTransfers { .. } => "`vtctl transfers` shows whether they are paused",
        Command::AcceptLoss => "Retry the request: it does nothing if there is no loss to accept",
        _ => "`vtctl members` shows whether the change was applied",
    }
}
