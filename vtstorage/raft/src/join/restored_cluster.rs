//! Replaces the provisional id of a restored cluster with a random one.
//!
//! All restores of a backup have the same provisional id, so nodes use it only to elect a leader, which commits the
//! final id. Until then they report nothing, and other components see no cluster state. A node that starts later, or
//! misses the commit, adopts the id from a peer.

use super::mixed_backups::probe_restored_peers;
use super::probe::PeerProbeResults;
use super::{DISCOVERY_INTERVAL, JoinWaitLogger, PeerDiscovery, describe_missing_members, locate_moved_members};
use crate::core::ClusterCore;
use crate::duplicates::duplicate_node_message;
use crate::member_probe;
use crate::moved_members::pre_restore_addr;
use crate::peer::{NodeIntroduction, PeerConnector};
use common_cluster::{ClusterCommand, ClusterId, NodeId};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Interval at which a node checks whether it has become the first leader.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Proposes the final id while this node is the leader, and records it once it is committed.
pub(crate) async fn assign_cluster_id(core: Arc<ClusterCore>) {
    if let Some(provisional) = core.identity.current().provisional_cluster
        && let Err(error) = commit_cluster_id(&core, provisional).await
    {
        core.fail(format!("cannot assign an id to the restored cluster: {error}"));
    }
}

async fn commit_cluster_id(core: &ClusterCore, provisional: ClusterId) -> io::Result<()> {
    let mut states = core.consensus.states();
    loop {
        if let Some(state) = core.state().filter(|state| state.cluster != provisional) {
            return core.identity.set_final_cluster(state.cluster).await;
        }
        if core.consensus.view().is_leader {
            // A forced recovery has chosen the id already.
            let cluster = match core.identity.cluster() {
                Some(cluster) if cluster != provisional => cluster,
                _ => ClusterId(rand::random()),
            };
            let command = ClusterCommand::AssignClusterId { provisional, cluster };
            if let Err(error) = core.proposer.propose(command).await {
                tracing::info!(%error, "the restored cluster has no id yet");
            }
        }
        if let Ok(changed) = timeout(LEADERSHIP_CHECK_INTERVAL, states.changed()).await {
            changed.map_err(io::Error::other)?;
        }
    }
}

/// Connects this node to the other nodes of its restore. Returns once it has the final cluster id.
///
/// # Errors
/// Fails if another process runs as this node or has done so, or if the disk fails.
pub(crate) async fn form_restored_cluster(core: &ClusterCore, discovery: &PeerDiscovery) -> io::Result<()> {
    let mut wait_logger = JoinWaitLogger::default();
    while core.identity.current().is_provisional() {
        let probe = probe_restored_peers(core, discovery).await;
        let local = core.introduction();
        let has_other_members = local.member_addrs.len() > 1;
        if local.is_provisional()
            && has_other_members
            && let Some(reason) = connect_to_restore(core, &local, &probe).await?
        {
            wait_logger.log(&reason);
        }
        let _ = timeout(DISCOVERY_INTERVAL, core.identity.wait_for_final_cluster()).await;
    }
    Ok(())
}

/// Handles one round of probes. Returns the reason for waiting, if the operator may have to act.
async fn connect_to_restore(
    core: &ClusterCore,
    local: &NodeIntroduction,
    probe: &PeerProbeResults,
) -> io::Result<Option<String>> {
    let others: Vec<&NodeIntroduction> = probe
        .responses
        .values()
        .filter(|other| other.process != local.process && local.may_share_cluster_with(other))
        .collect();
    let is_listed = probe.responses.values().any(|peer| peer.process == local.process);
    if let Some(duplicate) = others.iter().find(|other| other.member.id == local.member.id) {
        let message = duplicate_node_message(&duplicate.member.addr);
        // Of two processes that started at the same time, one stays.
        if is_listed && duplicate.is_provisional() && local.process < duplicate.process {
            return Ok(Some(message));
        }
        return Err(io::Error::other(message));
    }
    let formed = others
        .into_iter()
        .filter(|other| !other.is_provisional() && other.version > 0)
        .max_by_key(|other| other.version);
    let was_removed = formed.is_some_and(|other| !other.member_addrs.contains_key(&local.member.id));
    if !is_listed && (was_removed || !lists_only_seeds(core, local, probe).await) {
        return Ok(Some(format!(
            "this node is not among its peers, which may belong to another restore{}. Set --cluster.peers to the \
             addresses of all nodes of this restore, including this one",
            probe.describe_unresponsive()
        )));
    }
    let Some(formed) = formed else {
        locate_moved_members(core, probe);
        return Ok(describe_missing_members(core, probe));
    };
    if needs_raft_state(formed, local.member.id) {
        return Err(io::Error::other(format!(
            "the restored cluster of {} has already run with this node's id; restart this node to fetch the missing \
             data from other nodes",
            formed.member.addr
        )));
    }
    if let Some(cluster) = formed.cluster {
        core.identity.set_final_cluster(cluster).await?;
    }
    Ok(None)
}

/// True if a freshly restored `node` can join the cluster of `formed` only before Raft starts, by taking over its Raft
/// state: another process has already voted as that node, or the cluster was formed without a provisional id, so that
/// its stored log assigns none.
pub(crate) fn needs_raft_state(formed: &NodeIntroduction, node: NodeId) -> bool {
    let addr = formed.member_addrs.get(&node);
    formed.provisional_cluster.is_none() || addr.is_some_and(|addr| pre_restore_addr(addr).is_none())
}

/// True if the peers form a cluster that was restored from `backup`, or from any backup if that is `None`, and a node has
/// already run in it at `own_addr`. An empty node there is the replacement of a disk, and the others have newer spans for
/// it than the backup.
pub async fn has_run_in_restored_cluster(
    discovery: &PeerDiscovery,
    peers: &dyn PeerConnector,
    own_addr: &str,
    backup: Option<&str>,
) -> bool {
    let addrs = join_all(discovery.peers.iter().map(|peer| discovery.resolver.resolve(peer))).await;
    let responses = join_all(
        addrs
            .iter()
            .flatten()
            .map(|addr| member_probe::probe(peers.peer_at(addr))),
    )
    .await;
    responses.iter().flatten().any(|peer| {
        let Some(source) = &peer.restored_from else {
            return false;
        };
        let is_same_backup = backup.is_none_or(|name| name == source.label.as_ref().unwrap_or(&source.name));
        // Until a restored member has run, its address in the state is marked as one from before the restore.
        is_same_backup && !peer.is_provisional() && peer.member_addrs.values().any(|addr| addr == own_addr)
    })
}

/// True if the peers are only some of the backup's nodes, and none of their addresses can be meant for this node.
async fn lists_only_seeds(core: &ClusterCore, local: &NodeIntroduction, probe: &PeerProbeResults) -> bool {
    let seeds: BTreeSet<NodeId> = probe.responses.values().map(|peer| peer.member.id).collect();
    if probe.unresponsive_count() > 0 || seeds.len() >= local.member_addrs.len() {
        return false;
    }
    // The advertised address never counts as unresponsive, but it may have been copied too.
    let found = member_probe::probe(core.router.direct_peer(&local.member.addr)).await;
    found.is_some_and(|found| found.process == local.process)
}
