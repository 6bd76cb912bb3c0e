//! What is the matter with this node itself, each with the way out. `/-/ready`, `vtctl status` and the log say it in the same words.

use crate::cluster::ClusterNode;
use crate::engine::store::{Engine, SilentDisk};
use common::cluster::{ClusterState, NodeId};
use std::time::Duration;

/// Why others do not count on this node, although it runs.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Trouble {
    #[error(
        "{0}: this node cannot store data until the disk recovers. Check the disk, or the server of a network volume; \
         restarting the node does not help"
    )]
    Disk(SilentDisk),
    #[error(
        "split brain: {own} and {rival} run independently, because `vtctl unsafe-force-recovery` was run on two \
         nodes. Choose one of them to keep. Stop the other one, move its --storageDataPath away, and start it: it \
         joins the first"
    )]
    Split { own: String, rival: String },
    #[error(
        "this node was removed from the cluster while it was unreachable, and is rejoining as a new node. If it has \
         not rejoined within a minute, check its log"
    )]
    Removed,
    #[error(
        "this node was force-recovered without the other nodes (`vtctl unsafe-force-recovery`). It has rejoined, and \
         the cluster is importing the spans that it stored in the meantime"
    )]
    Back,
    #[error(
        "{own} cannot reach a quorum of the voting storage nodes{}. Start those that are down. If they are running, \
         {own} is cut off from them: fix the network, and get the cluster status from one of them (`vtctl status \
         --addr`)",
        others(.voters)
    )]
    CutOff { own: String, voters: Vec<String> },
    #[error(
        "{0} is behind the cluster, so the leader does not let it serve queries. It catches up automatically; if it \
         does not, check its log"
    )]
    Behind(String),
}

fn others(voters: &[String]) -> String {
    match voters {
        [] => String::new(),
        voters => format!(" ({})", voters.join(", ")),
    }
}

impl Trouble {
    /// The worst one now. A moment without a leader is none yet for who looks again: see [`Self::may_pass`].
    pub(super) fn of(cluster: &ClusterNode, engine: &Engine) -> Option<Self> {
        let own = cluster.introduction().member.addr;
        if let Some(disk) = engine.silent_disk() {
            return Some(Self::Disk(disk));
        }
        if let Some(rival) = cluster.rival() {
            return Some(Self::Split { own, rival });
        }
        if cluster.was_removed() {
            return Some(Self::Removed);
        }
        if cluster.brings_spans() {
            return Some(Self::Back);
        }
        if !cluster.has_majority() {
            let state = cluster.state()?;
            let voters = cluster.consensus().voters;
            return Some(Self::CutOff {
                own,
                voters: addresses(&state, voters.iter().filter(|voter| **voter != cluster.id())),
            });
        }
        let is_behind = cluster.unmarked() && !cluster.in_sync() && cluster.has_caught_up() && !cluster.has_left();
        is_behind.then_some(Self::Behind(own))
    }

    /// For how long it has to last before it is worth a word where nobody has asked: an election takes some seconds.
    pub(super) fn may_pass(&self) -> Duration {
        match self {
            Self::Disk(_) | Self::Split { .. } | Self::Removed | Self::Back => Duration::ZERO,
            Self::CutOff { .. } | Self::Behind(_) => Duration::from_secs(10),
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
    use crate::cluster::testing::state_of;

    #[test]
    fn each_trouble_names_the_node_or_the_disk() {
        let voters = addresses(&state_of(1..=3), [NodeId(3), NodeId(2), NodeId(9)].iter());
        assert_eq!(voters, ["n2:1", "n3:1"]);
        let own = || "n1:1".to_owned();
        let disk = SilentDisk {
            path: "/var/lib/vt".into(),
            since: Duration::from_millis(34_500),
        };
        for (trouble, parts) in [
            (
                Trouble::Disk(disk),
                ["/var/lib/vt has not responded for 34 s", "network volume"],
            ),
            (
                Trouble::CutOff { own: own(), voters },
                ["n1:1 cannot reach a quorum", "(n2:1, n3:1)"],
            ),
            (
                Trouble::Split {
                    own: own(),
                    rival: "n2:1".to_owned(),
                },
                ["n1:1 and n2:1", "--storageDataPath"],
            ),
            (Trouble::Behind(own()), ["n1:1 is behind", "catches up"]),
        ] {
            let text = trouble.to_string();
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
        }
    }
}
