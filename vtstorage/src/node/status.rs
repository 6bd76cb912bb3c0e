//! `/cluster/*`: what the cluster is and how it is, for operators. Any storage node answers, from its own copy of the
//! state. And `/internal/digest`: what this node holds of each slot.

use super::answers::{Status, error, from_state};
use super::bin;
use super::copies::{addr, bucket_warnings, copies_json, ids, old_days, warnings};
use super::in_sync::lacks_voters;
use super::moves::moves_router;
use super::settings::{all_waiting, differing, settings_json, settings_router};
use super::trouble::Trouble;
use crate::cluster::ClusterNode;
use crate::leaf::Leaf;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::cluster::{BucketReport, ClusterState, Copies, Extent, Member, MemberState, NodeId, PlacementEntry, Slot};
use common::http::count_requests;
use common::time::UnixNanos;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};
use tokio::time::timeout;

/// The status does not wait longer for another node's bucket report.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// The paths below `/cluster`, and `/internal/digest`.
pub(super) fn status_router(status: Status) -> Router {
    Router::new()
        .route("/cluster/status", get(overview))
        .route("/cluster/members", get(members))
        .route("/cluster/slots", get(slots))
        .route("/cluster/raft", get(raft))
        .route("/internal/digest", get(digest))
        .merge(moves_router())
        .merge(settings_router())
        .layer(from_fn(count_requests))
        .with_state(status)
}

/// Who lives, and how much is known of that.
struct Present {
    /// Most of the voters follow a leader: what it says of the others holds
    has_majority: bool,
    /// The nodes that the leader has heard of lately. Where it says nothing, those that the asked node reaches itself
    live: BTreeSet<NodeId>,
}

impl Present {
    async fn of(cluster: &ClusterNode) -> Self {
        let has_majority = cluster.has_majority();
        let told = cluster.live();
        Self {
            has_majority,
            live: match has_majority && !told.is_empty() {
                true => told.into_iter().collect(),
                false => cluster.reached().await,
            },
        }
    }
}

/// When what this node says of the others was last known to be so; `None` if never since it was started.
fn as_of(cluster: &ClusterNode) -> Option<String> {
    let since = cluster.since_majority()?;
    let at = SystemTime::now().checked_sub(since)?;
    Some(humantime::format_rfc3339_seconds(at).to_string())
}

/// For whoever asks a node that was drained.
const DONE: &str =
    "this node has left the cluster, and its data is no longer needed: you can stop and disable its service";

/// What to do about the asked node, if anything.
fn note(status: &Status) -> Option<String> {
    let node = &status.cluster;
    if node.has_left() {
        return Some(DONE.to_owned());
    }
    let trouble = Trouble::of(node, &status.engine).map(|trouble| trouble.to_string());
    trouble.or_else(|| {
        let addr = node.strayed()?;
        Some(format!(
            "{addr} was force-recovered without the other nodes (`vtctl unsafe-force-recovery`). It rejoins \
             automatically, with the spans that it stored in the meantime. No action is needed, except to restart its \
             process if no supervisor does"
        ))
    })
}

fn addrs(state: &ClusterState, nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(|node| addr(state, *node)).collect()
}

/// The bucket reports of this node and the live ones, by address. Each node has its own credentials and reads its own slots, so a
/// failure may show on one node only.
async fn bucket_reports(status: &Status, live: &BTreeSet<NodeId>) -> Vec<(String, BucketReport)> {
    let own_report = status.engine.bucket_report();
    let Some(state) = status.cluster.state() else {
        return Vec::new();
    };
    if own_report.is_none() && state.bucket.home.is_none() {
        return Vec::new();
    }
    let own_id = status.cluster.id();
    let state = &*state;
    let ask = |id: NodeId| async move {
        let keeper = (status.route)(id)?.keeper()?;
        let report = timeout(REPORT_TIMEOUT, keeper.report()).await.ok()?.ok()?;
        Some((addr(state, id), report.bucket?))
    };
    let others: Vec<_> = live.iter().copied().filter(|id| *id != own_id).map(ask).collect();
    let others = join_all(others).await;
    let own = own_report.map(|report| (addr(state, own_id), report));
    own.into_iter().chain(others.into_iter().flatten()).collect()
}

async fn overview(State(status): State<Status>) -> Response {
    let (node, consensus) = (&status.cluster, status.cluster.consensus());
    let Present { has_majority, live } = Present::of(node).await;
    let bucket_reports = bucket_reports(&status, &live).await;
    let (copies, leader) = (node.copies(), consensus.leader.filter(|_| has_majority));
    from_state(&status, |state| {
        let mut answer = copies_json(state, copies.as_ref());
        // Who waits for `/cluster/in_sync` in vain looks here for the reason.
        let lacking = lacks_voters(node).filter(|_| copies.is_some());
        if let (Some(why), Some(Value::Array(reasons))) = (lacking, answer.get_mut("reasons")) {
            reasons.push(json!(why));
        }
        let mut warnings = warnings(state);
        warnings.extend(bucket_warnings(state, &bucket_reports));
        let more = json!({
            "cluster": state.cluster.to_string(),
            "version": state.version,
            "epoch": state.epoch.0,
            "has_majority": has_majority,
            "as_of": as_of(node),
            "leader": leader.map(|id| id.to_string()),
            "leader_addr": leader.map(|id| addr(state, id)),
            "term": consensus.term,
            "members": state.members.len(),
            "live": live.len(),
            "out_of_sync": copies.as_ref().map(|copies| ids(&copies.missing)),
            "out_of_sync_addrs": copies.as_ref().map(|copies| addrs(state, &copies.missing)),
            "settings": settings_json(state),
            "flags_that_differ": differing(status.flags, state),
            "waiting": all_waiting(&status, state),
            "oldest_day": state.oldest_day,
            "bin": bin::of_cluster(state, &status.engine),
            "old_days": old_days(state),
            "left": node.left(),
            "note": note(&status),
            "warnings": warnings,
            "node": {
                "id": node.id().to_string(),
                "addr": node.introduction().member.addr,
                "in_sync": node.in_sync(),
                "damaged_blocks": status.engine.damaged().len(),
                "lease_ms": node.lease().map_or(0, |lease| lease.as_millis()),
                "is_leader": consensus.is_leader && has_majority,
                "clock_days_ahead": state.today.map(|today| i64::from(UnixNanos::now().day()) - i64::from(today)),
            },
        });
        answer.extend(more.as_object().cloned().unwrap_or_default());
        Value::Object(answer)
    })
}

async fn members(State(status): State<Status>) -> Response {
    let (node, consensus) = (&status.cluster, status.cluster.consensus());
    let Present { has_majority, live } = Present::of(node).await;
    let has_left = |member: &Member| node.has_left() && member.id == node.id();
    let copies = node.copies();
    let is_hung = |id: NodeId| copies.as_ref().is_some_and(|copies| copies.hung.contains(&id));
    from_state(&status, |state| {
        let owners = state.placement.all_owners();
        let member = |member: &Member| {
            let (id, is_live) = (member.id, live.contains(&member.id));
            json!({
                "id": id.to_string(),
                "addr": member.addr,
                "zone": member.zone,
                "incarnation": member.incarnation.to_string(),
                "state": match member.state {
                    MemberState::Active => "active",
                    MemberState::Draining => "draining",
                    MemberState::Away => "away",
                },
                "live": is_live,
                "in_sync": has_majority.then_some(is_live && member.in_sync() && !member.stopped && !is_hung(id)),
                "mark": member.mark.map(|mark| json!({ "generation": mark.generation, "closing": mark.closing })),
                "full": member.full,
                "crowded": member.crowded,
                "stopped": member.stopped,
                "slots": owners.iter().filter(|replicas| replicas.contains(&id)).count(),
                "leader": has_majority && consensus.leader == Some(id),
                "voter": consensus.voters.contains(&id),
            })
        };
        let members = state.members.values().filter(|member| !has_left(member));
        json!({
            "version": state.version,
            "has_majority": has_majority,
            "as_of": as_of(node),
            "note": note(&status),
            "members": members.map(member).collect::<Vec<_>>(),
        })
    })
}

async fn slots(State(status): State<Status>) -> Response {
    let copies = status.cluster.copies();
    from_state(&status, |state| {
        let short = copies.as_ref().map(Copies::short_slots);
        let slot = |(slot, history): (Slot, &Vec<PlacementEntry>)| {
            let entry = |entry: &PlacementEntry| json!({ "from": entry.from.0, "replicas": ids(&entry.replicas), "addrs": addrs(state, &entry.replicas) });
            let owners = state.placement.owners(slot);
            json!({
                "slot": slot.0,
                "replicas": ids(owners),
                "addrs": addrs(state, owners),
                "under_replicated": short.as_ref().map(|short| short.contains(slot)),
                "history": history.iter().map(entry).collect::<Vec<_>>(),
            })
        };
        let slots: Vec<Value> = (0..).map(Slot).zip(&state.placement.slots).map(slot).collect();
        json!({ "version": state.version, "epoch": state.epoch.0, "slots": slots })
    })
}

async fn raft(State(status): State<Status>) -> Response {
    let view = status.cluster.consensus();
    let matched = view.matched.iter().map(|(id, last)| (id.to_string(), json!(last)));
    Json(json!({
        "node": status.cluster.id().to_string(),
        "term": view.term,
        "leader": view.leader.map(|id| id.to_string()),
        "is_leader": view.is_leader,
        "has_majority": status.cluster.has_majority(),
        "voters": ids(&view.voters),
        "learners": ids(&view.learners),
        "changing": view.changing,
        "last_log": view.last_log,
        "applied": view.applied,
        "snapshot": view.snapshot,
        "purged": view.purged,
        "matched": matched.collect::<serde_json::Map<_, _>>(),
        "ended": view.ended,
    }))
    .into_response()
}

/// Reads all that the node holds.
async fn digest(State(status): State<Status>) -> Response {
    let Some(state) = status.cluster.state() else {
        return error(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        );
    };
    let digests = match Leaf(&status.engine).digest(Extent::all(state.settings.slots)).await {
        Ok(digests) => digests,
        Err(why) => return error(StatusCode::INTERNAL_SERVER_ERROR, why),
    };
    let slots = digests.into_iter().map(|(slot, digest)| {
        let sum = format!("{:016x}", digest.sum);
        (slot.0.to_string(), json!({ "spans": digest.spans, "sum": sum }))
    });
    let slots: serde_json::Map<_, _> = slots.collect();
    Json(json!({ "node": status.cluster.id().to_string(), "slots": slots })).into_response()
}
