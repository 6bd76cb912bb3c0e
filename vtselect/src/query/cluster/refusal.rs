//! Says why something cannot be read, for whoever has to do something about it: on which nodes it is, what is the matter with
//! each of them, and what helps. Pure.

use common::cluster::{ClusterState, Extent, NodeId, plan_reads};
use common::contract::QueryError;
use std::collections::BTreeMap;

/// What is the matter with a node that holds something.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Trouble {
    Silent,
    /// It is marked
    OutOfSync,
    /// It has neither a mark nor a read lease
    Unsure,
    /// It cannot read what it has
    Broken,
}

/// The addresses of the nodes that hold the missing data, by what is wrong with them.
fn nodes_by_trouble<'s>(
    state: &'s ClusterState,
    missing: &Extent,
    trouble: impl Fn(NodeId) -> Trouble,
) -> BTreeMap<Trouble, Vec<&'s str>> {
    let mut nodes: BTreeMap<Trouble, Vec<&str>> = BTreeMap::new();
    for id in state.holders(missing) {
        nodes.entry(trouble(id)).or_default().push(address(state, id));
    }
    nodes
}

fn slots_on_no_node(state: &ClusterState, missing: &Extent) -> usize {
    plan_reads(state, missing, |_| true).missing.slot_set().len()
}

/// Why a result is partial. `is_explained` is true if a node has already reported a cause, such as a failing bucket. Such a node
/// says that it is not in sync, so a missing leader must not be blamed for it.
pub(super) fn partial_cause(
    state: &ClusterState,
    missing: &Extent,
    trouble: impl Fn(NodeId) -> Trouble,
    read_error: Option<&str>,
    is_explained: bool,
) -> String {
    let mut nodes = nodes_by_trouble(state, missing, trouble);
    if is_explained {
        nodes.remove(&Trouble::Unsure);
    }
    let mut causes = Vec::new();
    if let Some(error) = read_error {
        nodes.remove(&Trouble::Broken);
        causes.push(error.to_owned());
    }
    causes.extend(nodes.iter().map(|(trouble, addrs)| cause(*trouble, &addrs.join(", "))));
    if slots_on_no_node(state, missing) > 0 {
        causes.push("some spans have lost all their replicas".to_owned());
    }
    causes.join("; ")
}

/// The error for a query that may not be answered in part. `read_error` is the error of the nodes that answered but cannot read. It
/// comes first, because the nodes may not be at fault. `last` is the last error of a node that did not answer.
pub(super) fn refusal(
    state: &ClusterState,
    missing: &Extent,
    trouble: impl Fn(NodeId) -> Trouble,
    read_error: Option<&str>,
    last: Option<&(NodeId, QueryError)>,
) -> QueryError {
    let mut nodes = nodes_by_trouble(state, missing, trouble);
    let mut first = String::new();
    if let Some(error) = read_error
        && let Some(reporters) = nodes.remove(&Trouble::Broken)
    {
        first = format!("{error} (reported by {}). ", reporters.join(", "));
    }
    let mut causes: Vec<String> = nodes
        .iter()
        .map(|(trouble, addrs)| cause(*trouble, &addrs.join(", ")))
        .collect();
    let on_no_node = slots_on_no_node(state, missing);
    if on_no_node > 0 {
        causes.push(format!("data in {on_no_node} slots has lost all its replicas"));
    }
    causes.extend(last.map(|(id, error)| format!("last error, from {}: {error}", address(state, *id))));
    let separator = if causes.is_empty() { "" } else { ": " };
    let mut cures = Vec::new();
    let silent = nodes.get(&Trouble::Silent).map_or(0, Vec::len);
    if silent > 0 {
        cures.push(match is_probably_cut_off(silent, state) {
            true => {
                "Start the unreachable nodes. If they are running, this vtselect is cut off from them: fix the network, and do not \
                 repair anything with vtctl."
            }
            false => "Start the unreachable nodes; `vtctl repair` replaces one that is permanently lost.",
        });
    }
    if on_no_node > 0 {
        cures.push("After `vtctl discard-lost-spans`, results without these spans count as complete.");
    }
    cures.push("Set allow_partial_response=1 to get a partial result from the available data.");
    QueryError::Unavailable(format!(
        "{first}{} of {} slots cannot be read completely{separator}{}. {}",
        missing.slot_set().len(),
        missing.slots,
        causes.join("; "),
        cures.join(" ")
    ))
}

/// Whether so many nodes that do not answer are better explained by one cut cable here than by as many faults there.
fn is_probably_cut_off(silent: usize, state: &ClusterState) -> bool {
    silent > 1 && silent * 2 >= state.members.len()
}

fn address(state: &ClusterState, id: NodeId) -> &str {
    state.member(id).map_or("a removed node", |member| &member.addr)
}

fn cause(trouble: Trouble, nodes: &str) -> String {
    match trouble {
        Trouble::Silent => format!("no response from {nodes}"),
        Trouble::OutOfSync => format!("stale replica (the node was down while spans were written): {nodes}"),
        Trouble::Unsure => format!("possibly stale (the cluster has no Raft leader): {nodes}"),
        Trouble::Broken => format!("cannot read some of its data: {nodes}"),
    }
}
