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

/// The error for a query that may not be answered in part. `last` is the last error of a node.
pub(super) fn refusal(
    state: &ClusterState,
    missing: &Extent,
    trouble: impl Fn(NodeId) -> Trouble,
    last: Option<&(NodeId, QueryError)>,
) -> QueryError {
    let mut nodes: BTreeMap<Trouble, Vec<&str>> = BTreeMap::new();
    for id in state.holders(missing) {
        nodes.entry(trouble(id)).or_default().push(address(state, id));
    }
    let mut causes: Vec<String> = nodes
        .iter()
        .map(|(trouble, addrs)| cause(*trouble, &addrs.join(", ")))
        .collect();
    let on_no_node = plan_reads(state, missing, |_| true).missing.slot_set().len();
    if on_no_node > 0 {
        causes.push(format!("what was written of {on_no_node} slots is on no node any more"));
    }
    causes.extend(last.map(|(id, error)| format!("last error, of {}: {error}", address(state, *id))));
    let mut cures = Vec::new();
    let silent = nodes.get(&Trouble::Silent).map_or(0, Vec::len);
    if silent > 0 {
        cures.push(match is_probably_cut_off(silent, state) {
            true => {
                "Start the nodes that do not answer. If they run, it is this vtselect that is cut off from them: mend the network, and \
                 repair nothing with vtctl."
            }
            false => "Start the nodes that do not answer; `vtctl repair` replaces one that is lost for good.",
        });
    }
    if on_no_node > 0 {
        cures.push("After `vtctl discard-lost-spans`, results without these spans count as complete.");
    }
    cures.push("With allow_partial_response=1 the answer has what can be read now.");
    QueryError::Unavailable(format!(
        "{} of {} slots cannot be read completely: {}. {}",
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
    state.member(id).map_or("a node that has left", |member| &member.addr)
}

fn cause(trouble: Trouble, nodes: &str) -> String {
    match trouble {
        Trouble::Silent => format!("no answer from {nodes}"),
        Trouble::OutOfSync => format!("out of sync, because it was away while spans were written: {nodes}"),
        Trouble::Unsure => format!("not sure to have everything, because there is no leader: {nodes}"),
        Trouble::Broken => format!("not able to read all that it has: {nodes}"),
    }
}
