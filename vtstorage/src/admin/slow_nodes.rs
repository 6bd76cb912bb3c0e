//! Describes slow storage nodes for `/cluster/status`.

use common_cluster::{ClusterMember, ClusterState, NodeOperation};

/// Returns one warning per node that insert or select nodes report as a latency outlier.
pub(super) fn slow_node_warnings(state: &ClusterState) -> impl Iterator<Item = String> + '_ {
    state.members.values().filter_map(warning)
}

fn warning(member: &ClusterMember) -> Option<String> {
    let slowness = &member.slowness;
    let effect = if slowness.active_bypass().is_some() {
        "Writes and queries bypass it, and it is out of sync until it is fast again"
    } else if slowness.is_slow(NodeOperation::Write) {
        "Writes wait for it, because it cannot be bypassed safely now"
    } else if slowness.is_slow(NodeOperation::Read) {
        "Queries use other replicas where possible"
    } else {
        return None;
    };
    Some(format!(
        "{} is much slower than the other storage nodes: check its disk, CPU and network. {effect}",
        member.addr
    ))
}
