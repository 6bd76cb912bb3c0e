//! Disk rollback detection. At startup, a node asks the other members for its last recorded log position. If that is
//! ahead of its disk, the disk was rolled back: the node lacks spans that count as stored on it, and has lost votes and
//! log entries that other nodes rely on.
//!
//! The node then takes over the Raft state of another node, and has the cluster record that it lacks spans. Until that
//! is done, it responds as a stale replica ([`ClusterCore::is_up_to_date_member`]).

use super::core::{ClusterCore, LocalNodeInfo, LocalStore};
use super::disk::{self, MetaBatch, MetaDisk};
use super::identity::{self, NodeIdentity};
use super::join::PeerDiscovery;
use super::log_positions::LogPositionReport;
use super::member_probe::probe_members;
use super::moved_members::pre_restore_addr;
use super::peer::{ConsensusMessage, NodeIntroduction, PeerConnector, PeerError, RaftMessageKind};
use super::raft;
use common_cluster::{ClusterMember, ClusterState, NodeId, NodeLogPosition};
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for fetching another node's Raft state.
const FETCH_STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for probing another process. The address may be one of this node's own, where nothing responds yet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between checks while no peer responds.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the rollback check at startup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RollbackCheck {
    /// Other members have reported their recorded positions, or there are no other members.
    Done,
    /// No member responded, so the check must be repeated.
    Inconclusive,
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
    let (Some(local), Some(state)) = disk::read_blocking(disk.clone(), read).await? else {
        return Ok(RollbackCheck::Done);
    };
    let Some(member) = state.member(local.node).filter(|_| state.members.len() > 1) else {
        return Ok(RollbackCheck::Done);
    };
    reject_duplicate_node(peers, info, member).await?;
    let mut located = state.clone();
    locate_restored_members(peers, discovery, info, &local, &mut located).await;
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
    let rollback_counts = positions_ahead(&others, &current).map(|recorded| recorded.rollback_count);
    let Some(last_count) = rollback_counts
        .chain(Some(member.rollback_count).filter(|count| *count > local.rollback_count))
        .max()
    else {
        return Ok(RollbackCheck::Done);
    };
    tracing::error!(
        "disk rollback detected: this node fetches the missing data from other nodes, and serves no queries until then"
    );
    let exported = fetch_raft_state(peers, &located, &local, &others).await?;
    let own_id = local.node;
    let put = move |disk: &dyn MetaDisk, batch: &mut MetaBatch| {
        identity::put_rollback_count(disk, last_count.saturating_add(1), batch)?;
        match exported {
            Some(exported) => raft::import_state(disk, own_id, &exported, batch),
            None => raft::put_next_vote(disk, own_id, None, batch),
        }
    };
    write(disk, put).await?;
    Ok(RollbackCheck::Done)
}

/// Updates `state` with the current addresses of the other members, if it still has those from before a restore. A node
/// whose disk is replaced restores its snapshot again as long as it has `--storage.restoreFrom`. That is a rollback,
/// and the node must learn of it before it votes: it could otherwise elect a leader that lacks committed entries.
async fn locate_restored_members(
    peers: &dyn PeerConnector,
    discovery: &PeerDiscovery,
    info: &LocalNodeInfo,
    local: &NodeIdentity,
    state: &mut ClusterState,
) {
    let former_addrs = state
        .members
        .values()
        .filter_map(|member| pre_restore_addr(&member.addr));
    let mut addrs: Vec<String> = former_addrs.map(str::to_owned).collect();
    if addrs.is_empty() {
        return;
    }
    // The former addresses may belong to the old cluster, which is not contacted if `--cluster.peers` is set.
    if !discovery.peers.is_empty() {
        let resolved = join_all(discovery.peers.iter().map(|peer| discovery.resolver.resolve(peer))).await;
        addrs = resolved.into_iter().flatten().collect();
    }
    addrs.retain(|addr| *addr != info.addr);
    let probe = |addr: String| async move {
        let response = timeout(PROBE_TIMEOUT, peers.peer_at(&addr).introduce()).await;
        Some((response.ok()?.ok()?, addr))
    };
    for (other, addr) in join_all(addrs.into_iter().map(probe)).await.into_iter().flatten() {
        if other.cluster == local.cluster
            && let Some(member) = state.members.get_mut(&other.member.id)
        {
            member.addr = addr;
        }
    }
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

/// Fails if another process runs with this node's data. The two would overwrite each other's reports, and respond in
/// each other's place.
async fn reject_duplicate_node(
    peers: &dyn PeerConnector,
    info: &LocalNodeInfo,
    member: &ClusterMember,
) -> io::Result<()> {
    if member.addr == info.addr {
        return Ok(());
    }
    let response = timeout(PROBE_TIMEOUT, peers.peer_at(&member.addr).introduce()).await;
    match response {
        Ok(Ok(duplicate)) if duplicate.member.id == member.id && duplicate.member.addr != info.addr => {
            Err(io::Error::other(format!(
                "{} runs with the same data as this node: one disk is a copy of the other. To join this node as a new \
             node, start it with an empty --storageDataPath",
                member.addr
            )))
        }
        _ => Ok(()),
    }
}

/// Fetches the Raft state from the node with the newest cluster state. Returns `None` if the other nodes run an earlier
/// release, or are in another Raft group, which this node learns of once Raft starts.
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
    if startup_check == RollbackCheck::Done {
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
