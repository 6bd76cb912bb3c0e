//! Disk rollback detection. At startup, a node asks the other members for its last recorded log position. If that is
//! ahead of its disk, the disk was rolled back: the node lacks spans that count as stored on it, and has lost votes and
//! log entries that other nodes rely on.
//!
//! The node then takes over the Raft state of another node, and has the cluster record that it lacks spans. Until that
//! is done, it responds as a stale replica ([`ClusterCore::is_up_to_date_member`]).

use super::core::{ClusterCore, LocalNodeInfo, LocalStore};
use super::disk::{self, MetaBatch, MetaDisk};
use super::duplicates::{DISPLACED_ROLLBACK_GAP, duplicate_node_message, newest_addr};
use super::identity::{self, NodeIdentity};
use super::join::{PeerDiscovery, needs_raft_state};
use super::log_positions::LogPositionReport;
use super::member_probe::{probe, probe_members};
use super::moved_members::pre_restore_addr;
use super::peer::{ConsensusMessage, NodeIntroduction, PeerConnector, PeerError, RaftMessageKind};
use super::raft;
use common_cluster::{ClusterState, NodeId, NodeLogPosition};
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for fetching another node's Raft state.
const FETCH_STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks while no peer responds.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the rollback check at startup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RollbackCheck {
    /// The node has no other members, or has not been part of its restored cluster yet.
    NotNeeded,
    /// These members have reported their recorded positions.
    Done(BTreeSet<NodeId>),
    /// No member responded, so the check must be repeated.
    Inconclusive,
}

impl RollbackCheck {
    /// Returns the members that have responded.
    pub(super) fn responders(&self) -> BTreeSet<NodeId> {
        match self {
            Self::Done(responders) => responders.clone(),
            Self::NotNeeded | Self::Inconclusive => BTreeSet::new(),
        }
    }
}

/// Checks for a disk rollback, and recovers the Raft state after one. Must be called before Raft starts.
///
/// # Errors
/// Fails if the disk fails, if another process runs with this node's data, or if the lost Raft state cannot be fetched.
pub(super) async fn check_for_rollback(
    disk: &Arc<dyn MetaDisk>,
    peers: &dyn PeerConnector,
    discovery: &PeerDiscovery,
    info: &LocalNodeInfo,
    store: &dyn LocalStore,
) -> io::Result<RollbackCheck> {
    let read = |disk: Arc<dyn MetaDisk>| {
        let state = raft::decode_state(disk.load(disk::MetaFamily::State)?)?;
        Ok((identity::load_identity(&*disk)?, state))
    };
    let (Some(mut local), Some(state)) = disk::read_blocking(disk.clone(), read).await? else {
        return Ok(RollbackCheck::NotNeeded);
    };
    let Some(member) = state.member(local.node).filter(|_| state.members.len() > 1) else {
        return Ok(RollbackCheck::NotNeeded);
    };
    // The first lookup of a name may take longer than a probe.
    let addrs = state.members.values().map(|member| member.addr.as_str());
    let addrs = Vec::from_iter(addrs.filter(|addr| pre_restore_addr(addr).is_none()));
    join_all(addrs.iter().map(|addr| discovery.resolver.resolve(addr))).await;
    reject_duplicate_node(peers, info, &local, &member.addr).await?;
    let restored = probe_restored_peers(peers, discovery, info, &local, &state).await?;
    let is_fresh_restore = local.is_provisional();
    let mut must_fetch_state = false;
    if is_fresh_restore {
        // A node whose disk is replaced restores its snapshot again as long as it has `--storage.restoreFrom`. That is
        // a rollback, and the node must learn of it before it votes: it could elect a leader that lacks entries.
        let mut formed = restored.values().filter(|other| !other.is_provisional());
        let Some(formed) = formed.find(|other| needs_raft_state(other, local.node)) else {
            return Ok(RollbackCheck::NotNeeded);
        };
        local.cluster = formed.cluster;
        local.raft_group = formed.cluster;
        // The stored log of a cluster that was restored without a provisional id would never replace this one.
        must_fetch_state = formed.provisional_cluster.is_none() && formed.raft_group == formed.cluster;
    }
    let mut located = state.clone();
    for (addr, other) in restored {
        if let Some(member) = located.members.get_mut(&other.member.id) {
            member.addr = addr;
        }
    }
    let others = probe_own_cluster(peers, &located, &local).await;
    if others.is_empty() {
        tracing::info!("no other member responds yet: the check for a disk rollback is repeated until one does");
        let own_id = local.node;
        write(disk, move |disk, batch| raft::put_next_vote(disk, own_id, None, batch)).await?;
        return Ok(RollbackCheck::Inconclusive);
    }
    let current = LogPositionReport {
        node: local.node,
        incarnation: info.incarnation,
        rollback_count: local.rollback_count,
        progress: NodeLogPosition {
            sync_marker: store.last_sync_marker(),
            version: state.version,
        },
    };
    let current_addr = newest_addr(&local, &state, others.values()).unwrap_or(&member.addr);
    let is_displaced = current_addr != member.addr && (is_fresh_restore || current_addr != info.addr);
    if is_displaced {
        reject_duplicate_node(peers, info, &local, current_addr).await?;
    }
    let last_count = positions_ahead(&others, &current)
        .map(|recorded| recorded.rollback_count)
        .chain(Some(member.rollback_count).filter(|count| *count > local.rollback_count))
        .chain(is_displaced.then_some(local.rollback_count.saturating_add(DISPLACED_ROLLBACK_GAP)))
        .max();
    let needs_recovery = last_count.is_some() || is_fresh_restore;
    let has_removed_node =
        |other: &NodeIntroduction| other.version > state.version && !other.member_addrs.contains_key(&local.node);
    // No position is recorded for a former member, whose copy would join as a new node.
    let was_removed = others.values().any(has_removed_node);
    let is_outdated = needs_recovery || was_removed || local.rollback_count > member.rollback_count;
    let has_moved = info.addr != member.addr && info.addr != current_addr;
    if is_outdated && has_moved && !is_listed_with_members(discovery, info, &state, &others).await {
        return Err(io::Error::other(format!(
            "this node has an outdated copy of the data of {current_addr}, whose cluster is running. For a separate \
             cluster, restore a backup, and list only the new hosts in --cluster.peers. To replace that node, list {} \
             and the other members in --cluster.peers",
            info.addr
        )));
    }
    let done = RollbackCheck::Done(others.keys().copied().collect());
    if !needs_recovery {
        return Ok(done);
    }
    if let Some(last_count) = last_count {
        if is_fresh_restore {
            require_all_members(peers, &local, &others).await?;
        }
        tracing::error!(
            "disk rollback detected: this node fetches the missing data from other nodes, and serves no queries until then"
        );
        local.rollback_count = last_count.saturating_add(1);
    }
    let exported = fetch_raft_state(peers, &located, &local, &others).await?;
    if must_fetch_state && exported.is_none() {
        return Err(io::Error::other(
            "the running cluster has rejected this restored node. To join it as a new node, move its \
             --storageDataPath aside and keep it, and start the node without restore flags",
        ));
    }
    let put = move |disk: &dyn MetaDisk, batch: &mut MetaBatch| {
        identity::put_recovered(disk, &local, batch)?;
        match exported {
            Some(exported) => raft::import_state(disk, local.node, &exported, batch),
            None => raft::put_next_vote(disk, local.node, None, batch),
        }
    };
    write(disk, put).await?;
    Ok(done)
}

/// Fails unless all other members that have run since the restore respond.
///
/// A node that was restored again may only lack its mount. Its rollback would invalidate the intact disk, which may have
/// the last replica of some spans while another member is missing. Unlike an empty node, it could itself complete the
/// quorum that commits this.
async fn require_all_members(
    peers: &dyn PeerConnector,
    local: &NodeIdentity,
    others: &BTreeMap<NodeId, NodeIntroduction>,
) -> io::Result<()> {
    let Some(newest) = others.values().max_by_key(|other| other.version) else {
        return Ok(());
    };
    for (node, addr) in &newest.member_addrs {
        if *node == local.node || others.contains_key(node) || pre_restore_addr(addr).is_some() {
            continue;
        }
        let found = probe(peers.peer_at(addr)).await;
        if !found.is_some_and(|found| found.member.id == *node && found.cluster == local.cluster) {
            return Err(io::Error::other(format!(
                "this node has restored its backup again, and the member at {addr} is missing, so rejoining could lose \
                 newer spans. Put this node's previous data directory back, or start that member first. If both are \
                 lost, move --storageDataPath aside and keep it, and start this node without restore flags"
            )));
        }
    }
    Ok(())
}

/// Resolves the configured peers or, if there are none, the addresses from before a restore. The latter may belong to
/// the old cluster, which is not contacted if `--cluster.peers` is set.
async fn resolve_peers(discovery: &PeerDiscovery, state: &ClusterState) -> Vec<String> {
    let mut names = discovery.peers.clone();
    if names.is_empty() {
        let former_addrs = state
            .members
            .values()
            .filter_map(|member| pre_restore_addr(&member.addr));
        names.extend(former_addrs.map(str::to_owned));
    }
    let resolved = join_all(names.iter().map(|name| discovery.resolver.resolve(name))).await;
    resolved.into_iter().flatten().collect()
}

/// True if the peers include both this node and one of the `others`. A copied configuration lacks the former, and that
/// of a separate cluster the latter.
async fn is_listed_with_members(
    discovery: &PeerDiscovery,
    info: &LocalNodeInfo,
    state: &ClusterState,
    others: &BTreeMap<NodeId, NodeIntroduction>,
) -> bool {
    let listed = resolve_peers(discovery, state).await;
    let own_addrs = discovery.resolver.resolve(&info.addr).await;
    let mut member_addrs = Vec::new();
    for other in others.values() {
        member_addrs.extend(discovery.resolver.resolve(&other.member.addr).await);
    }
    own_addrs.iter().any(|addr| listed.contains(addr)) && member_addrs.iter().any(|addr| listed.contains(addr))
}

/// If `state` still has addresses from before a restore, returns the peers that may belong to that restore, by address.
///
/// # Errors
/// Fails if one of them runs as this node.
async fn probe_restored_peers(
    peers: &dyn PeerConnector,
    discovery: &PeerDiscovery,
    info: &LocalNodeInfo,
    local: &NodeIdentity,
    state: &ClusterState,
) -> io::Result<BTreeMap<String, NodeIntroduction>> {
    let mut restored = BTreeMap::new();
    if state
        .members
        .values()
        .all(|member| pre_restore_addr(&member.addr).is_none())
    {
        return Ok(restored);
    }
    let mut addrs = resolve_peers(discovery, state).await;
    addrs.retain(|addr| *addr != info.addr);
    let responses = join_all(addrs.iter().map(|addr| probe(peers.peer_at(addr)))).await;
    for (addr, response) in addrs.into_iter().zip(responses) {
        let Some(other) = response else { continue };
        let can_adopt = local.is_provisional() && local.cluster.is_some_and(|id| other.is_restore_of(id));
        if other.cluster != local.cluster && !can_adopt {
            continue;
        }
        if other.member.id == local.node {
            return Err(io::Error::other(duplicate_node_message(&other.member.addr)));
        }
        restored.insert(addr, other);
    }
    Ok(restored)
}

async fn write(
    disk: &Arc<dyn MetaDisk>,
    put: impl FnOnce(&dyn MetaDisk, &mut MetaBatch) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let prepare = |disk: Arc<dyn MetaDisk>| {
        let mut batch = MetaBatch::default();
        put(&*disk, &mut batch).map(|()| batch)
    };
    let batch = disk::read_blocking(disk.clone(), prepare).await?;
    disk.commit(batch).await
}

/// Returns the positions recorded by other nodes that are ahead of this node's `current` position.
fn positions_ahead<'a>(
    others: &'a BTreeMap<NodeId, NodeIntroduction>,
    current: &'a LogPositionReport,
) -> impl Iterator<Item = &'a LogPositionReport> {
    let recorded = others.values().flat_map(|other| &other.log_positions);
    recorded.filter(|recorded| recorded.is_ahead_of(current))
}

async fn probe_own_cluster(
    peers: &dyn PeerConnector,
    state: &ClusterState,
    local: &NodeIdentity,
) -> BTreeMap<NodeId, NodeIntroduction> {
    let mut others = probe_members(peers, state, local.node).await;
    others.retain(|_, other| other.cluster == local.cluster);
    others
}

/// Fails if the process at `addr` runs with this node's data. The two would overwrite each other's reports, and respond
/// in each other's place.
async fn reject_duplicate_node(
    peers: &dyn PeerConnector,
    info: &LocalNodeInfo,
    local: &NodeIdentity,
    addr: &str,
) -> io::Result<()> {
    // This process does not respond yet, so a probe of its own address would delay every start.
    if addr == info.addr {
        return Ok(());
    }
    match probe(peers.peer_at(addr)).await {
        Some(other) if other.member.id == local.node && other.cluster == local.cluster => {
            Err(io::Error::other(duplicate_node_message(addr)))
        }
        _ => Ok(()),
    }
}

/// Fetches the Raft state from the node with the newest cluster state. Returns `None` if the other nodes are in another
/// Raft group, which this node learns of once Raft starts.
async fn fetch_raft_state(
    peers: &dyn PeerConnector,
    state: &ClusterState,
    local: &NodeIdentity,
    others: &BTreeMap<NodeId, NodeIntroduction>,
) -> io::Result<Option<Vec<u8>>> {
    let Some(raft_group) = local.raft_group else {
        return Ok(None);
    };
    let mut by_version: Vec<(&NodeId, &NodeIntroduction)> = others.iter().collect();
    by_version.sort_by_key(|(_, other)| Reverse(other.version));
    let mut unreachable_addr = None;
    for (target, _) in by_version {
        let Some(member) = state.member(*target) else { continue };
        let message = ConsensusMessage {
            raft_group,
            target: *target,
            kind: RaftMessageKind::FetchState,
            body: Vec::new(),
        };
        match timeout(FETCH_STATE_TIMEOUT, peers.peer_at(&member.addr).consensus(message)).await {
            Ok(Ok(exported)) => return Ok(Some(exported)),
            Ok(Err(PeerError::Rejected(reason))) => {
                tracing::info!(
                    why = reason,
                    addr = member.addr,
                    "the node rejected the request for its Raft state"
                )
            }
            Ok(Err(PeerError::Unreachable(_))) | Err(_) => unreachable_addr = Some(&member.addr),
        }
    }
    match unreachable_addr {
        None => Ok(None),
        Some(addr) => Err(io::Error::other(format!(
            "this node's disk was rolled back, and {addr} did not respond to the request for the lost Raft state: \
             restart this node"
        ))),
    }
}

/// If no member responded before Raft started, repeats the rollback check until one does.
pub(super) async fn retry_rollback_check(core: Arc<ClusterCore>, startup_check: RollbackCheck) {
    if startup_check != RollbackCheck::Inconclusive {
        return;
    }
    loop {
        sleep(RECHECK_INTERVAL).await;
        let Some(state) = core.state() else {
            continue;
        };
        let others = probe_own_cluster(&*core.peers, &state, &core.identity.current()).await;
        if others.is_empty() {
            continue;
        }
        let mut current = core.log_position();
        // Other nodes may already have recorded the position that this node has reported since it started.
        current.progress.sync_marker = current.progress.sync_marker.saturating_add(1);
        if positions_ahead(&others, &current).next().is_some() {
            core.fail(
                "disk rollback detected; restart this node to fetch the missing data from other nodes".to_owned(),
            );
        }
        return;
    }
}
