//! Storage usage queries. Every node reports all data that it holds, because every replica uses disk space.

use super::attempt::{NodeReadAttempt, NodeReadOutcome};
use super::extent_reader::FanoutContext;
use super::sent_rows::DeliveredRows;
use super::unavailable::{NodeProblem, partial_cause, unavailable_error};
use common_cluster::{ClusterMember, ClusterState, Extent, MemberState, NodeId, plan_reads};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::usage::UsageTotals;
use common_plan::query::{QueryPlan, QueryResult};
use futures::future::try_join_all;
use std::collections::BTreeSet;

/// Executes a usage plan. No node can substitute for another, so if one fails, the result is partial or the query
/// fails. Only the names of the groups are complete with one replica of each span.
pub(super) async fn execute(fanout: FanoutContext, plan: QueryPlan) -> Result<(), QueryError> {
    let state = fanout.wait_for_state().await?;
    // The data of nodes that are down has been, or is being, re-replicated to the others.
    let members: Vec<&ClusterMember> = state
        .members
        .values()
        .filter(|member| member.state != MemberState::Down)
        .collect();
    let parts = try_join_all(
        members
            .iter()
            .map(|member| query_member(&fanout, &state, member, &plan)),
    )
    .await?;
    let replicas = u64::from(state.settings.replication_factor).min(parts.len() as u64);
    let mut merged = QueryResult::empty_for(&plan);
    let mut responders = BTreeSet::new();
    for (member, part) in members.into_iter().zip(parts) {
        if let Some(part) = part {
            merged.merge(part);
            responders.insert(member.id);
        }
    }
    if fanout.output.context.is_names_only() {
        check_all_slots_read(&state, &responders, &fanout.output.context)?;
    } else if let QueryResult::Groups { groups, .. } = &mut merged {
        UsageTotals::count_spans_once(groups, replicas);
    }
    fanout.output.send(Ok(merged), None).await
}

/// Fails, or marks the result as partial, if some spans have no complete replica among the `responders`.
fn check_all_slots_read(
    state: &ClusterState,
    responders: &BTreeSet<NodeId>,
    context: &QueryContext,
) -> Result<(), QueryError> {
    let is_complete = |id: NodeId| responders.contains(&id) && state.in_sync(id);
    let missing = plan_reads(state, &Extent::all(state.settings.slots), is_complete).missing;
    if missing.is_empty() {
        return Ok(());
    }
    let problem = |id: NodeId| {
        if responders.contains(&id) {
            NodeProblem::Stale
        } else {
            NodeProblem::Unreachable
        }
    };
    if !context.is_partial_allowed() {
        return Err(unavailable_error(state, &missing, problem, None, None));
    }
    let cause = partial_cause(state, &missing, problem, None, false);
    context.caveats().mark_partial_with_cause(&cause);
    Ok(())
}

/// Returns `None` if the node has failed, and the query can continue without it.
async fn query_member(
    fanout: &FanoutContext,
    state: &ClusterState,
    member: &ClusterMember,
    plan: &QueryPlan,
) -> Result<Option<QueryResult>, QueryError> {
    let attempt = NodeReadAttempt {
        id: member.id,
        node: fanout.view.node(member.id),
        extent: Extent {
            slots: state.settings.slots,
            ranges: Vec::new(),
        },
        has_whole_traces: false,
        version: state.version,
        // The node's data uses disk space whether or not it is complete.
        last_resort: true,
        delivered: DeliveredRows::default(),
    };
    let (mut outcome, mut result) = run_attempt(fanout, &attempt, plan).await?;
    // Retry once if the node was only briefly slow, because there is no other node to fail over to.
    if matches!(outcome, NodeReadOutcome::NodeFailed(_)) && fanout.health.is_responsive(member.id).await {
        (outcome, result) = run_attempt(fanout, &attempt, plan).await?;
    }
    let context = &fanout.output.context;
    match outcome {
        NodeReadOutcome::Complete | NodeReadOutcome::NotInSync => Ok(Some(result)),
        NodeReadOutcome::QueryFailed(error) | NodeReadOutcome::Overloaded(error) => Err(error),
        NodeReadOutcome::NodeFailed(_) if context.is_names_only() => Ok(None),
        NodeReadOutcome::NodeFailed(_) if context.is_partial_allowed() => {
            let cause = format!("no response from storage node {}", member.addr);
            context.caveats().mark_partial_with_cause(&cause);
            Ok(None)
        }
        NodeReadOutcome::NodeFailed(error) => {
            let reason = format!("cannot get the usage of storage node {}: {error}", member.addr);
            Err(QueryError::Unavailable(reason))
        }
    }
}

/// Runs an attempt and returns its outcome and result. The result is empty unless the attempt completed.
async fn run_attempt(
    fanout: &FanoutContext,
    attempt: &NodeReadAttempt,
    plan: &QueryPlan,
) -> Result<(NodeReadOutcome, QueryResult), QueryError> {
    let (inner, mut receiver) = fanout.subquery();
    let receive = async {
        let mut result = QueryResult::empty_for(plan);
        while let Some(chunk) = receiver.recv().await {
            result.merge(chunk.result?);
        }
        Ok::<_, QueryError>(result)
    };
    let (outcome, result) = tokio::join!(attempt.run(plan, inner.output, &fanout.health), receive);
    Ok((outcome, result?))
}
