//! Rejects a restore from snapshots of different backups.
//!
//! Nodes of different backups never serve together (see [`crate::restore`]). This module decides which of them
//! stop, and tells the operator. A node stops only if a majority of the nodes was restored from one other backup. Thus
//! the result does not depend on the order in which nodes start, and a stray node cannot stop a cluster.

use super::probe::{PeerProbeResults, probe_addrs, probe_peers};
use super::{DISCOVERY_INTERVAL, MAX_DISCOVERY_INTERVAL, PeerDiscovery};
use crate::backup::BackupIdentity;
use crate::core::ClusterCore;
use crate::moved_members::pre_restore_addr;
use crate::peer::NodeIntroduction;
use common_cluster::NodeId;
use std::collections::BTreeSet;
use tokio::time::sleep;

/// Peers that were restored from a different backup than this node.
struct BackupMismatch {
    backup: BackupIdentity,
    addrs: Vec<String>,
    is_majority: bool,
}

/// Compares this node's backup with those of its peers, until all of them have responded and match.
pub(crate) async fn reject_mixed_backups(core: &ClusterCore, discovery: &PeerDiscovery) {
    let Some(own_backup) = core.identity.restored_from() else {
        return;
    };
    let mut logged = String::new();
    loop {
        let probe = probe_restored_peers(core, discovery).await;
        let members = core.state().map_or(0, |state| state.members.len());
        match largest_mismatch(&core.introduction(), &probe, members) {
            None if probe.unresponsive_count() == 0 => return,
            None => {}
            Some(mismatch) if mismatch.is_majority => return core.fail(describe(&own_backup, &mismatch)),
            Some(mismatch) => {
                let message = describe(&own_backup, &mismatch);
                if message != logged {
                    tracing::error!("{message}");
                    logged = message;
                }
            }
        }
        sleep(if core.has_quorum() {
            MAX_DISCOVERY_INTERVAL
        } else {
            DISCOVERY_INTERVAL
        })
        .await;
    }
}

/// Without `--cluster.peers`, restored nodes look for each other at the addresses in the backup.
pub(super) async fn probe_restored_peers(core: &ClusterCore, discovery: &PeerDiscovery) -> PeerProbeResults {
    if !discovery.peers.is_empty() {
        return probe_peers(core, discovery).await;
    }
    let state = core.state();
    let members = state.iter().flat_map(|state| state.members.values());
    let addrs = members.map(|member| pre_restore_addr(&member.addr).unwrap_or(&member.addr));
    let addrs = addrs.map(|addr| (addr.to_owned(), addr.to_owned())).collect();
    probe_addrs(core, addrs).await
}

/// Returns the other backup that the most peers were restored from. `members` is the size of the cluster in this node's
/// backup.
fn largest_mismatch(local: &NodeIntroduction, probe: &PeerProbeResults, members: usize) -> Option<BackupMismatch> {
    let responding: BTreeSet<NodeId> = probe
        .responses
        .values()
        .chain([local])
        .map(|node| node.member.id)
        .collect();
    let all_nodes = members.max(responding.len() + probe.unresponsive_count());
    let foreign = || {
        probe
            .responses
            .values()
            .filter(|peer| !local.may_share_cluster_with(peer))
    };
    let mismatches = foreign().filter_map(|peer| {
        let backup = peer.restored_from.clone()?;
        // A node may respond at several addresses, so count the addresses that nodes advertise.
        let same_cluster = foreign().filter(|other| peer.may_share_cluster_with(other));
        let addrs: BTreeSet<String> = same_cluster.map(|other| other.member.addr.clone()).collect();
        Some(BackupMismatch {
            backup,
            is_majority: 2 * addrs.len() > all_nodes,
            addrs: addrs.into_iter().collect(),
        })
    });
    mismatches.max_by_key(|mismatch| mismatch.addrs.len())
}

fn describe(own_backup: &BackupIdentity, mismatch: &BackupMismatch) -> String {
    let cause = if own_backup.matches(&mismatch.backup) {
        " The cluster changed between the two snapshots, or the nodes come from different clusters or restores."
    } else {
        ""
    };
    format!(
        "the snapshots belong to different backups: this node was restored from {own_backup}, but {} from {}.{cause} Move \
         the --storageDataPath of each node with the wrong snapshot aside, and restore it from the same backup as the \
         others. If that snapshot is lost, start the node without --storage.restoreFrom: it copies its data from the \
         other replicas. Keep the old directories until `vtctl status` reports no lost_slots. If the nodes are meant \
         to be separate clusters, correct --cluster.peers. See docs/operate/snapshots.md",
        mismatch.addrs.join(", "),
        mismatch.backup
    )
}
