//! Decides the next step of a node without a cluster. A pure function of its own introduction and those of its peers.

use crate::peer::NodeIntroduction;
use common_cluster::{ClusterId, NewMember, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The next step toward joining or bootstrapping a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum JoinStep {
    /// Join the cluster that a peer belongs to.
    Join(ClusterId),
    /// Bootstrap a cluster with these members. `standalone` is the member that holds spans from standalone use, if any.
    Bootstrap {
        members: Vec<NewMember>,
        standalone: Option<NodeId>,
    },
    /// Wait, for the given reason.
    Wait(String),
}

/// Decides the next step of a node without a cluster. `responses` are the introductions of its peers in this round, and
/// may include its own. `local.discovered` lists all nodes that it has ever discovered, one per address.
///
/// A cluster is bootstrapped when at least `expected_nodes` nodes have discovered the same set of nodes and none of
/// them has a cluster. Their identities determine which of them bootstraps it. The discovered set of a node never
/// shrinks, so two sets with a node in common cannot both bootstrap a cluster.
pub(crate) fn next_step(local: &NodeIntroduction, responses: &[NodeIntroduction], expected_nodes: usize) -> JoinStep {
    let is_copy =
        |other: &&NodeIntroduction| other.member.id == local.member.id && other.member.addr != local.member.addr;
    if let Some(copy) = responses.iter().find(is_copy) {
        return JoinStep::Wait(format!(
            "{} has the same id as this node, because one of them runs on a copy of the other's data: move the \
             --storageDataPath of the copy aside, and keep it if it has spans that the original lacks",
            copy.member.addr
        ));
    }
    let clusters: BTreeSet<ClusterId> = responses.iter().filter_map(|response| response.cluster).collect();
    match clusters.first() {
        Some(cluster) if clusters.len() == 1 => return JoinStep::Join(*cluster),
        Some(_) => return JoinStep::Wait(format!("the peers belong to different clusters: {clusters:?}")),
        None => {}
    }
    let discovered: BTreeSet<NodeId> = local.discovered.iter().copied().collect();
    if discovered.len() < expected_nodes {
        return JoinStep::Wait(format!("found {} of {expected_nodes} nodes", discovered.len()));
    }
    let present: BTreeMap<NodeId, &NodeIntroduction> = responses
        .iter()
        .chain([local])
        .map(|node| (node.member.id, node))
        .collect();
    for id in &discovered {
        let agrees = present
            .get(id)
            .map(|node| node.discovered.iter().copied().collect::<BTreeSet<_>>() == discovered);
        match agrees {
            Some(true) => {}
            Some(false) => return JoinStep::Wait(format!("node {id} has not discovered the same nodes yet")),
            None => return JoinStep::Wait(format!("node {id} is unreachable")),
        }
    }
    decide_bootstrap(local, &discovered, &present)
}

fn decide_bootstrap(
    local: &NodeIntroduction,
    discovered: &BTreeSet<NodeId>,
    present: &BTreeMap<NodeId, &NodeIntroduction>,
) -> JoinStep {
    let nodes = || discovered.iter().filter_map(|id| present.get(id));
    let standalone: Vec<NodeId> = nodes().filter(|n| n.standalone).map(|n| n.member.id).collect();
    if standalone.len() > 1 {
        return JoinStep::Wait(format!(
            "the nodes {standalone:?} contain spans from standalone use: a new cluster can include only one such node"
        ));
    }
    let standalone = standalone.first().copied();
    let bootstrapper = standalone.or(discovered.first().copied());
    if bootstrapper != Some(local.member.id) {
        return JoinStep::Wait(format!(
            "node {} is bootstrapping the cluster",
            bootstrapper.unwrap_or_default()
        ));
    }
    JoinStep::Bootstrap {
        members: nodes().map(|node| node.member.clone()).collect(),
        standalone,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Incarnation;

    fn node(id: u64, discovered: &[u64]) -> NodeIntroduction {
        NodeIntroduction {
            member: NewMember {
                id: NodeId(id),
                addr: format!("n{id}:1"),
                zone: String::new(),
                incarnation: Incarnation(u128::from(id)),
            },
            cluster: None,
            discovered: discovered.iter().copied().map(NodeId).collect(),
            standalone: false,
            version: 0,
            log_positions: Vec::new(),
            raft_group: None,
            has_stable_quorum: false,
            restored_from: None,
            provisional_cluster: None,
            process: id,
            plans_to_stop: false,
            member_addrs: BTreeMap::new(),
        }
    }

    fn is_waiting(step: &JoinStep) -> bool {
        matches!(step, JoinStep::Wait(_))
    }

    #[test]
    fn node_with_the_lowest_id_bootstraps() {
        let nodes = [1, 2, 3].map(|id| node(id, &[1, 2, 3]));
        let step = next_step(&nodes[0], &nodes, 3);
        let JoinStep::Bootstrap { members, standalone } = step else {
            panic!("{step:?}");
        };
        assert_eq!(members.iter().map(|m| m.id.0).collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(standalone, None);
        assert!(is_waiting(&next_step(&nodes[1], &nodes, 3)));
    }

    #[test]
    fn duplicate_node_id_is_reported() {
        let local = node(1, &[1]);
        let mut copy = node(1, &[1]);
        assert!(matches!(
            next_step(&local, std::slice::from_ref(&local), 1),
            JoinStep::Bootstrap { .. }
        ));
        copy.member.addr = "n9:1".to_owned();
        copy.cluster = Some(ClusterId(7));
        let step = next_step(&local, &[local.clone(), copy], 1);
        assert!(
            matches!(&step, JoinStep::Wait(reason) if reason.contains("n9:1 has the same id")),
            "{step:?}"
        );
    }

    #[test]
    fn no_node_bootstraps_without_agreement() {
        let [one, two, three] = [1, 2, 3].map(|id| node(id, &[1, 2, 3]));
        assert!(is_waiting(&next_step(&one, std::slice::from_ref(&two), 3)));
        let behind = node(3, &[1, 3]);
        assert!(is_waiting(&next_step(&one, &[two.clone(), behind], 3)));
        assert!(is_waiting(&next_step(&one, &[two.clone(), three.clone()], 4)));
        let more = node(3, &[1, 2, 3, 4]);
        assert!(is_waiting(&next_step(&one, &[two, more], 3)));
        let single = node(1, &[1]);
        assert!(matches!(next_step(&single, &[], 1), JoinStep::Bootstrap { .. }));
    }

    #[test]
    fn a_peer_with_a_cluster_is_joined() {
        let nodes = [1, 2, 3].map(|id| node(id, &[1, 2, 3]));
        let mut responses = nodes.clone();
        responses[2].cluster = Some(ClusterId(9));
        assert_eq!(next_step(&nodes[0], &responses, 3), JoinStep::Join(ClusterId(9)));
        responses[1].cluster = Some(ClusterId(8));
        assert!(is_waiting(&next_step(&nodes[0], &responses, 3)));
    }

    #[test]
    fn standalone_node_with_spans_bootstraps() {
        let mut nodes = [1, 2, 3].map(|id| node(id, &[1, 2, 3]));
        nodes[1].standalone = true;
        assert!(is_waiting(&next_step(&nodes[0], &nodes, 3)));
        let step = next_step(&nodes[1], &nodes, 3);
        assert!(
            matches!(
                step,
                JoinStep::Bootstrap {
                    standalone: Some(NodeId(2)),
                    ..
                }
            ),
            "{step:?}"
        );
        nodes[2].standalone = true;
        assert!(is_waiting(&next_step(&nodes[1], &nodes, 3)));
    }
}
