//! Faults of this node itself, each with its remedy. `/-/ready`, `vtctl status` and the log use the same messages.

use common_cluster::{ClusterState, NodeId};
use std::time::Duration;
use vtstorage_engine::store::{Engine, UnresponsiveDisk};
use vtstorage_raft::ClusterNode;

/// The reason why other nodes cannot rely on this node although it is running.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum NodeFault {
    #[error(
        "{0}: this node cannot store data until the disk recovers. Check the disk, or the server of a network volume; \
         restarting the node does not help"
    )]
    DiskUnresponsive(UnresponsiveDisk),
    #[error(
        "split brain: {own} and {rival} run independently, because `vtctl unsafe-force-recovery` was run on two \
         nodes. Choose one of them to keep. Stop the other one, move its --storageDataPath away, and start it: it \
         joins the first"
    )]
    SplitBrain { own: String, rival: String },
    #[error(
        "this node was removed from the cluster while it was unreachable, and is rejoining as a new node. If it has \
         not rejoined within a minute, check its log"
    )]
    Removed,
    #[error(
        "this node was drained and has left the cluster. Stop it. To make it a member again, restart it or run `vtctl \
         cancel-drain {0} --addr {0}`"
    )]
    Left(String),
    #[error(
        "this node was force-recovered without the other nodes (`vtctl unsafe-force-recovery`). It has rejoined, and \
         the cluster is importing the spans that it stored in the meantime"
    )]
    Rejoining,
    #[error(
        "{own} cannot reach a quorum of the voting storage nodes{}. Start those that are down. If they are running, \
         {own} is cut off from them: fix the network, and get the cluster status from one of them (`vtctl status \
         --addr`)",
        format_voters(.voters)
    )]
    NoQuorum { own: String, voters: Vec<String> },
    #[error(
        "{0} is behind the cluster, so the leader does not let it serve queries. It catches up automatically; if it \
         does not, check its log"
    )]
    Behind(String),
}

fn format_voters(voters: &[String]) -> String {
    match voters {
        [] => String::new(),
        voters => format!(" ({})", voters.join(", ")),
    }
}

impl NodeFault {
    /// Returns the most severe current fault. Callers that poll should ignore a brief loss of the leader: see
    /// [`Self::grace_period`].
    pub(super) fn detect(cluster: &ClusterNode, engine: &Engine) -> Option<Self> {
        let own = cluster.introduction().member.addr;
        if let Some(disk) = engine.unresponsive_disk() {
            return Some(Self::DiskUnresponsive(disk));
        }
        if let Some(rival) = cluster.split_brain_peer() {
            return Some(Self::SplitBrain { own, rival });
        }
        if cluster.was_removed() {
            return Some(Self::Removed);
        }
        if cluster.has_left() {
            return Some(Self::Left(own));
        }
        if cluster.has_pending_branch() {
            return Some(Self::Rejoining);
        }
        if !cluster.has_quorum() {
            let state = cluster.state()?;
            let voters = cluster.consensus().voters;
            return Some(Self::NoQuorum {
                own,
                voters: addresses(&state, voters.iter().filter(|voter| **voter != cluster.id())),
            });
        }
        let is_behind = cluster.is_up_to_date_member() && !cluster.in_sync() && cluster.has_caught_up();
        is_behind.then_some(Self::Behind(own))
    }

    /// Returns how long the fault must last before it is reported unprompted. An election takes a few seconds.
    pub(super) fn grace_period(&self) -> Duration {
        match self {
            Self::DiskUnresponsive(_) | Self::SplitBrain { .. } | Self::Removed | Self::Left(_) | Self::Rejoining => {
                Duration::ZERO
            }
            Self::NoQuorum { .. } | Self::Behind(_) => Duration::from_secs(10),
        }
    }
}

fn addresses<'n>(state: &ClusterState, nodes: impl Iterator<Item = &'n NodeId>) -> Vec<String> {
    let members = nodes.filter_map(|node| state.member(*node));
    let mut addresses: Vec<String> = members.map(|member| member.addr.clone()).collect();
    addresses.sort();
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn each_fault_names_the_node_or_the_disk() {
        let voters = addresses(&state_with_members(1..=3), [NodeId(3), NodeId(2), NodeId(9)].iter());
        assert_eq!(voters, ["n2:1", "n3:1"]);
        let own = || "n1:1".to_owned();
        let disk = UnresponsiveDisk {
            path: "/var/lib/vt".into(),
            pending_for: Duration::from_millis(34_500),
        };
        for (fault, parts) in [
            (
                NodeFault::DiskUnresponsive(disk),
                ["/var/lib/vt has not responded for 34 s", "network volume"],
            ),
            (
                NodeFault::NoQuorum { own: own(), voters },
                ["n1:1 cannot reach a quorum", "(n2:1, n3:1)"],
            ),
            (
                NodeFault::SplitBrain {
                    own: own(),
                    rival: "n2:1".to_owned(),
                },
                ["n1:1 and n2:1", "--storageDataPath"],
            ),
            (NodeFault::Behind(own()), ["n1:1 is behind", "catches up"]),
        ] {
            let text = fault.to_string();
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
        }
    }
}
