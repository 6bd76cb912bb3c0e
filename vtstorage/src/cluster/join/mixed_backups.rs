//! Rejects a restore from snapshots of different backups.
//!
//! Nodes of different backups never serve together (see [`crate::cluster::restore`]). This module decides which of them stop,
//! and tells the operator. A node stops only if a majority of the nodes was restored from one other backup. Thus the result does
//! not depend on the order in which nodes start, and a stray node cannot stop a cluster.

use super::ask::{Answers, ask_around, ask_at};
use super::{LONGEST_PAUSE, ROUND, Search};
use crate::cluster::backup::Backup;
use crate::cluster::core::Core;
use crate::cluster::moved_members::former;
use crate::cluster::peer::Introduction;
use common::cluster::NodeId;
use std::collections::BTreeSet;
use tokio::time::sleep;

/// Peers that were restored from another backup than this node.
struct Mixture {
    backup: Backup,
    addrs: Vec<String>,
    is_majority: bool,
}

/// Compares this node's backup with those of its peers, until all of them have answered and match.
pub(in crate::cluster) async fn reject_mixed_backups(core: &Core, search: &Search) {
    let Some(own_backup) = core.identity.restored_from() else {
        return;
    };
    let mut logged = String::new();
    loop {
        let asked = ask_peers(core, search).await;
        let members = core.state().map_or(0, |state| state.members.len());
        match largest_mixture(&core.introduction(), &asked, members) {
            None if asked.silent_peers() == 0 => return,
            None => {}
            Some(mixture) if mixture.is_majority => return core.fail(describe(&own_backup, &mixture)),
            Some(mixture) => {
                let message = describe(&own_backup, &mixture);
                if message != logged {
                    tracing::error!("{message}");
                    logged = message;
                }
            }
        }
        sleep(if core.has_majority() { LONGEST_PAUSE } else { ROUND }).await;
    }
}

/// Without `--cluster.peers`, restored nodes look for each other at the addresses in the backup.
async fn ask_peers(core: &Core, search: &Search) -> Answers {
    if !search.peers.is_empty() {
        return ask_around(core, search).await;
    }
    let state = core.state();
    let members = state.iter().flat_map(|state| state.members.values());
    let addrs = members.map(|member| former(&member.addr).unwrap_or(&member.addr));
    let addrs = addrs.map(|addr| (addr.to_owned(), addr.to_owned())).collect();
    ask_at(core, addrs).await
}

/// The other backup that most peers were restored from. `members` is the size of the cluster in this node's backup.
fn largest_mixture(own: &Introduction, asked: &Answers, members: usize) -> Option<Mixture> {
    let answering: BTreeSet<NodeId> = asked.answers.values().chain([own]).map(|node| node.member.id).collect();
    let all_nodes = members.max(answering.len() + asked.silent_peers());
    let foreign = || asked.answers.values().filter(|peer| !own.shares_cluster_with(peer));
    let mixtures = foreign().filter_map(|peer| {
        let backup = peer.restored_from.clone()?;
        // A node may answer at several addresses, so count the addresses that nodes advertise.
        let together = foreign().filter(|other| peer.shares_cluster_with(other));
        let addrs: BTreeSet<String> = together.map(|other| other.member.addr.clone()).collect();
        Some(Mixture {
            backup,
            is_majority: 2 * addrs.len() > all_nodes,
            addrs: addrs.into_iter().collect(),
        })
    });
    mixtures.max_by_key(|mixture| mixture.addrs.len())
}

fn describe(own: &Backup, mixture: &Mixture) -> String {
    let cause = if own.matches(&mixture.backup) {
        " The cluster changed between the two snapshots, or they come from different clusters."
    } else {
        ""
    };
    format!(
        "the snapshots belong to different backups: this node was restored from {own}, but {} from {}.{cause} Empty \
         the --storageDataPath of each node with the wrong snapshot, and restore it from the same backup as the \
         others. If that snapshot is lost, start the node empty and without --storage.restoreFrom: it copies its data \
         from the other replicas. If the nodes are meant to be separate clusters, correct --cluster.peers. See \
         docs/operate/backup.md",
        mixture.addrs.join(", "),
        mixture.backup
    )
}
