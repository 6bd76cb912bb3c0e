//! Runs a plan on every replica, including stale ones, so the result repeats spans. Replicas that are in sync still
//! differ by the spans of failed requests, until the next verification copies those to all of them.

use super::attempt::{NodeReadAttempt, NodeReadOutcome};
use super::extent_reader::FanoutContext;
use super::health::NodeLiveness;
use super::sent_rows::DeliveredRows;
use common_cluster::{ClusterMember, ClusterState, Extent};
use common_model::ids::Epoch;
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::QueryPlan;
use futures::future::try_join_all;

/// The outcome of the read of one node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaOutcome {
    Complete,
    /// The node has missed writes. They wait in hints on other nodes, which no query reads.
    Stale,
    Down,
    /// The node is up, but has rejected the read, for example because the placement has changed.
    Failed,
}

/// Reads the slots of `extent` from all their replicas. A node that cannot be read causes a caveat instead of an error,
/// because an erasure by id must be possible during an outage. The caller rejects the result of a filter.
pub(super) async fn execute(fanout: FanoutContext, plan: QueryPlan, extent: Extent) -> Result<(), QueryError> {
    let mut state = fanout.state()?;
    let mut outcomes = read_members(&fanout, &state, &plan, &extent).await?;
    if outcomes.contains(&ReplicaOutcome::Failed) {
        // On all nodes, because the data may have moved to one that has already responded.
        state = fanout.state()?;
        outcomes = read_members(&fanout, &state, &plan, &extent).await?;
    }
    for (member, outcome) in state.members.values().zip(outcomes) {
        let problem = match outcome {
            ReplicaOutcome::Complete => continue,
            ReplicaOutcome::Stale => "is stale, and the hints for it were not searched",
            ReplicaOutcome::Down => "is down, and was not searched",
            ReplicaOutcome::Failed => "could not be searched",
        };
        let message = format!("storage node {} {problem}", member.addr);
        fanout.output.context.caveats().add(CaveatReason::OmittedData, &message);
    }
    Ok(())
}

/// Returns one outcome for each member of `state`.
async fn read_members(
    fanout: &FanoutContext,
    state: &ClusterState,
    plan: &QueryPlan,
    extent: &Extent,
) -> Result<Vec<ReplicaOutcome>, QueryError> {
    let mut reads = Vec::new();
    for member in state.members.values() {
        reads.push(read_member(fanout, state, member, plan, extent));
    }
    try_join_all(reads).await
}

async fn read_member(
    fanout: &FanoutContext,
    state: &ClusterState,
    member: &ClusterMember,
    plan: &QueryPlan,
    extent: &Extent,
) -> Result<ReplicaOutcome, QueryError> {
    let mut extent = state.held_extent(member.id).within(&extent.slot_set());
    if extent.is_empty() {
        return Ok(ReplicaOutcome::Complete);
    }
    if fanout.health.liveness(member.id) == NodeLiveness::Dead {
        return Ok(ReplicaOutcome::Down);
    }
    // An open range would include the cold partitions, of which all nodes read the same copy. It cannot end with the
    // epoch of `state` either, because writes may already use a later one.
    let last_local_epoch = Epoch(Epoch(u32::MAX).placement_epoch().0 - 1);
    for range in &mut extent.ranges {
        range.epochs.1 = range.epochs.1.min(last_local_epoch);
    }
    let attempt = NodeReadAttempt {
        id: member.id,
        node: fanout.view.node(member.id),
        extent,
        has_whole_traces: false,
        version: state.version,
        // A node that lacks some spans may still be the only one that has others.
        last_resort: true,
        delivered: DeliveredRows::default(),
    };
    match attempt.run(plan, fanout.output.clone(), &fanout.health).await {
        NodeReadOutcome::Complete if member.in_sync() => Ok(ReplicaOutcome::Complete),
        NodeReadOutcome::Complete | NodeReadOutcome::NotInSync => Ok(ReplicaOutcome::Stale),
        NodeReadOutcome::QueryFailed(error) | NodeReadOutcome::Overloaded(error) => Err(error),
        NodeReadOutcome::NodeFailed(_) => {
            fanout.view.refresh(state.version);
            if fanout.health.is_responsive(member.id).await {
                return Ok(ReplicaOutcome::Failed);
            }
            fanout.health.report_failure(member.id);
            Ok(ReplicaOutcome::Down)
        }
    }
}
