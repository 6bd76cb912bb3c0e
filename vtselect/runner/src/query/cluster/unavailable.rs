//! Builds the messages that tell an operator why data cannot be read: which nodes hold it, what is wrong with each, and
//! how to fix it. All functions are pure.

use common_cluster::{ClusterState, Extent, NodeId, plan_reads};
use common_plan::contract::QueryError;
use std::collections::BTreeMap;

/// The reason why a node's data cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum NodeProblem {
    Unreachable,
    /// The node is marked as stale.
    Stale,
    /// The node is not marked as stale but has no read lease or has not applied an erasure yet.
    NoLease,
    /// The node cannot read its data.
    ReadFailed,
}

/// Returns the addresses of the nodes that hold the missing data, grouped by problem.
fn nodes_by_problem<'s>(
    state: &'s ClusterState,
    missing: &Extent,
    problem: impl Fn(NodeId) -> NodeProblem,
) -> BTreeMap<NodeProblem, Vec<&'s str>> {
    let mut nodes: BTreeMap<NodeProblem, Vec<&str>> = BTreeMap::new();
    for id in state.holders(missing) {
        nodes.entry(problem(id)).or_default().push(address(state, id));
    }
    nodes
}

fn count_lost_slots(state: &ClusterState, missing: &Extent) -> usize {
    plan_reads(state, missing, |_| true).missing.slot_set().len()
}

/// Describes why a result is partial. `is_explained` is true if a node has already reported a cause, such as failing
/// object storage. Such a node reports that it is not in sync, which must not be blamed on a missing leader.
pub(super) fn partial_cause(
    state: &ClusterState,
    missing: &Extent,
    problem: impl Fn(NodeId) -> NodeProblem,
    read_error: Option<&str>,
    is_explained: bool,
) -> String {
    let mut nodes = nodes_by_problem(state, missing, problem);
    if is_explained {
        nodes.remove(&NodeProblem::NoLease);
    }
    let mut causes = Vec::new();
    if let Some(error) = read_error {
        nodes.remove(&NodeProblem::ReadFailed);
        causes.push(error.to_owned());
    }
    causes.extend(
        nodes
            .iter()
            .map(|(problem, addrs)| describe_problem(*problem, &addrs.join(", "))),
    );
    if count_lost_slots(state, missing) > 0 {
        causes.push("some spans have lost all their replicas".to_owned());
    }
    causes.join("; ")
}

/// Builds the error for a query that does not allow a partial result. `read_error` is the error of the nodes that
/// responded but cannot read. It comes first, because the nodes may not be at fault. `last_error` is the last error of
/// an unreachable node.
pub(super) fn unavailable_error(
    state: &ClusterState,
    missing: &Extent,
    problem: impl Fn(NodeId) -> NodeProblem,
    read_error: Option<&str>,
    last_error: Option<&(NodeId, QueryError)>,
) -> QueryError {
    let mut nodes = nodes_by_problem(state, missing, problem);
    let mut prefix = String::new();
    if let Some(error) = read_error
        && let Some(reporters) = nodes.remove(&NodeProblem::ReadFailed)
    {
        prefix = format!("{error} (reported by {}). ", reporters.join(", "));
    }
    let mut causes: Vec<String> = nodes
        .iter()
        .map(|(problem, addrs)| describe_problem(*problem, &addrs.join(", ")))
        .collect();
    let lost_slots = count_lost_slots(state, missing);
    if lost_slots > 0 {
        causes.push(format!("data in {lost_slots} slots has lost all its replicas"));
    }
    causes.extend(last_error.map(|(id, error)| format!("last error, from {}: {error}", address(state, *id))));
    let separator = if causes.is_empty() { "" } else { ": " };
    let mut remedies = Vec::new();
    let unreachable_count = nodes.get(&NodeProblem::Unreachable).map_or(0, Vec::len);
    if is_probably_isolated(unreachable_count, state) {
        remedies.push(
            "Start the unreachable nodes. If they are running, this vtselect is cut off from them: fix the network, \
             and do not repair anything with vtctl. If they were restored from a backup, restart this vtselect.",
        );
    } else if unreachable_count > 0 {
        remedies.push("Start the unreachable nodes. If one is permanently lost, `vtctl status` shows the next step.");
    }
    if lost_slots > 0 {
        remedies.push("For the spans without replicas, `vtctl status` shows the next step.");
    }
    remedies.push("Set allow_partial_response=1 to get a partial result from the available data.");
    QueryError::Unavailable(format!(
        "{prefix}{} of {} slots cannot be read completely{separator}{}. {}",
        missing.slot_set().len(),
        missing.slots,
        causes.join("; "),
        remedies.join(" ")
    ))
}

/// True if so many nodes are unreachable that a network problem at this process is more likely than that many node
/// failures.
fn is_probably_isolated(unreachable_count: usize, state: &ClusterState) -> bool {
    unreachable_count > 1 && unreachable_count * 2 >= state.members.len()
}

fn address(state: &ClusterState, id: NodeId) -> &str {
    state.member(id).map_or("a removed node", |member| &member.addr)
}

fn describe_problem(problem: NodeProblem, nodes: &str) -> String {
    match problem {
        NodeProblem::Unreachable => format!("no response from {nodes}"),
        NodeProblem::Stale => format!("stale replica (the node was down while spans were written): {nodes}"),
        NodeProblem::NoLease => {
            let causes = "the node has damaged data or an erasure to apply, or the cluster has no Raft leader";
            format!("possibly incomplete ({causes}): {nodes}")
        }
        NodeProblem::ReadFailed => format!("cannot read some of its data: {nodes}"),
    }
}
