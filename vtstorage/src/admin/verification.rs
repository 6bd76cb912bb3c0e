//! `POST /cluster/verify`, and the reports on the verification of replicas.

use super::replication_report::node_addr;
use super::state::AdminApiState;
use crate::admin_response::{error_response, json_response};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use common_cluster::{ClusterCommand, ClusterState, HeartbeatReports, NodeId, VerificationChange, VerificationRound};
use common_plan::query::scalar::format_rfc3339_seconds;
use common_server::api::admin::AdminErrorResponse;
use common_server::api::verification::{VerificationInfo, VerifyResponse};
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use utoipa::OpenApi;
use vtstorage_raft::{ClusterNode, ProposeError};

#[derive(OpenApi)]
#[openapi(paths(verify_replicas))]
pub(super) struct VerificationApiDoc;

/// Starts a comparison of all replicas.
///
/// It covers all spans received so far, adds missing ones and merges duplicates. `/cluster/status` shows the result.
#[utoipa::path(
    post,
    path = "/cluster/verify",
    tag = "cluster",
    responses(
        (status = 200, description = "The verification was requested", body = VerifyResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
pub(super) async fn verify_replicas(State(api): State<AdminApiState>) -> Response {
    match request_round(&api.cluster).await {
        Ok(round) => json_response(StatusCode::OK, VerifyResponse { round }),
        Err(error) => error_response(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

/// Returns the number of the first round that begins after this call has begun.
async fn request_round(cluster: &ClusterNode) -> Result<u64, ProposeError> {
    let round = cluster.newest_state().await?.verification.next_number();
    cluster
        .propose(ClusterCommand::Verification(VerificationChange::Request))
        .await?;
    Ok(round)
}

pub(super) fn verification_info(state: &ClusterState, reports: &HeartbeatReports) -> VerificationInfo {
    let mut info = VerificationInfo {
        slots_with_duplicates: state.verification.split_duplicates.len(),
        progress: describe_progress(state, reports),
        ..VerificationInfo::default()
    };
    if let Some(last) = &state.verification.last {
        info.round = last.number;
        info.verified_until = Some(format_rfc3339_seconds(
            last.started_at.saturating_mul(1_000_000_000).cast_signed(),
        ));
        info.added_spans = last.findings.added_spans;
        info.merged_spans = last.findings.merged_spans;
        info.differing_days = last.findings.differing_days.iter().map(ToString::to_string).collect();
    }
    info
}

fn describe_progress(state: &ClusterState, reports: &HeartbeatReports) -> Option<String> {
    let verification = &state.verification;
    if verification.running.is_none() && !verification.is_requested {
        return verification
            .has_new_replicas
            .then(|| "waiting for the end of rebalancing".to_owned());
    }
    if state.transfers.paused {
        return Some("waiting for `vtctl transfers resume`".to_owned());
    }
    let addrs = |nodes: &BTreeSet<NodeId>| {
        let addrs: Vec<String> = nodes.iter().map(|node| node_addr(state, *node)).collect();
        addrs.join(", ")
    };
    let mut unready = state.placement.replica_nodes();
    unready.retain(|node| !state.is_comparable(reports, *node));
    if !unready.is_empty() {
        return Some(format!(
            "waiting for nodes that are down, catching up, corrupt or erasing: {}",
            addrs(&unready)
        ));
    }
    Some(
        match verification
            .running
            .as_ref()
            .filter(|round| round.epoch <= state.sealed)
        {
            None => "waiting for writes in progress (--cluster.epochGrace)".to_owned(),
            Some(round) if round.pass == VerificationRound::MERGE_PASS => {
                format!("looking for duplicates on {}", addrs(&round.awaited))
            }
            Some(round) => format!("comparing replicas on {}", addrs(&round.awaited)),
        },
    )
}

pub(super) fn verification_warnings(info: &VerificationInfo) -> Vec<String> {
    let mut warnings = Vec::new();
    if !info.differing_days.is_empty() {
        warnings.push(format!(
            "the replicas of {} differ, so results depend on the node that responds (see VtReplicasDiffer in \
             docs/runbooks.md)",
            info.differing_days.join(", ")
        ));
    }
    if info.slots_with_duplicates > 0 {
        warnings.push(format!(
            "{} slots have spans that were sent both before and after a placement change, which slows queries until \
             rebalancing has ended",
            info.slots_with_duplicates
        ));
    }
    warnings
}

pub(super) fn describe_gauges() {
    describe_gauge!(
        "vt_verification_rounds",
        "Number of the last finished comparison of all replicas"
    );
    describe_gauge!(
        "vt_verification_pending",
        "1 while a comparison of all replicas is requested or running"
    );
    describe_gauge!(
        "vt_verification_differing_partitions",
        "Partitions whose replicas still differed at the end of the last comparison"
    );
}

pub(super) fn update_gauges(state: &ClusterState) {
    let verification = &state.verification;
    let last = verification.last.as_ref();
    gauge!("vt_verification_rounds").set(last.map_or(0, |round| round.number) as f64);
    gauge!("vt_verification_pending").set(f64::from(verification.is_requested || verification.running.is_some()));
    gauge!("vt_verification_differing_partitions")
        .set(last.map_or(0, |round| round.findings.differing_days.len()) as f64);
}
