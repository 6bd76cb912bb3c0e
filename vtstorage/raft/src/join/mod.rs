//! Cluster discovery. A node probes its peers, then joins their cluster or bootstraps a new one with them.

mod decide;
mod mixed_backups;
mod probe;
mod readmission;
mod resolver;
mod restored_cluster;

use super::core::ClusterCore;
use super::moved_members::pre_restore_addr;
use super::peer::{NodeIntroduction, PeerError};
use super::reconcilers;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ClusterId, ClusterMember, ClusterSettings, NewMember, NodeId, compute_placement};
use decide::{JoinStep, next_step};
use mixed_backups::probe_restored_peers;
use probe::{PeerProbeResults, probe_peers};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) use mixed_backups::reject_mixed_backups;
pub(super) use readmission::maintain_membership;
pub use resolver::{PeerResolver, SystemPeerResolver};
pub use restored_cluster::has_run_in_restored_cluster;
pub(super) use restored_cluster::{assign_cluster_id, form_restored_cluster, needs_raft_state};

/// Interval between discovery rounds.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout of a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);
/// A node that has not heard from a leader for this long asks its peers to add it as a member.
const LEADER_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum interval between discovery rounds while no peer responds.
const MAX_DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// The reason for waiting is logged when it changes, again after this many rounds, and then every
/// `REPEAT_WARNING_ROUNDS` rounds.
const FIRST_WARNING_ROUNDS: u32 = 30;
const REPEAT_WARNING_ROUNDS: u32 = 100;

/// Settings for finding the other storage nodes.
#[derive(Clone)]
pub struct PeerDiscovery {
    /// Addresses, or host names that may resolve to several nodes.
    pub peers: Vec<String>,
    /// Number of nodes required to bootstrap a cluster.
    pub expected_nodes: usize,
    pub resolver: Arc<dyn PeerResolver>,
}

/// Joins or bootstraps a cluster. Returns once the node belongs to one.
///
/// # Errors
/// Fails if the disk fails.
pub(super) async fn join_or_bootstrap(core: &ClusterCore, discovery: &PeerDiscovery) -> io::Result<()> {
    let mut by_addr: BTreeMap<String, NodeId> = BTreeMap::new();
    let mut wait_logger = JoinWaitLogger::default();
    while core.identity.cluster().is_none() {
        let probe = probe_peers(core, discovery).await;
        let responses = &probe.responses;
        let without_cluster = responses.iter().filter(|(_, response)| response.cluster.is_none());
        by_addr.extend(without_cluster.map(|(addr, response)| (addr.clone(), response.member.id)));
        *core.discovered.lock() = by_addr.values().copied().chain([core.id()]).collect();
        let introductions: Vec<NodeIntroduction> = responses.values().cloned().collect();
        match next_step(&core.introduction(), &introductions, discovery.expected_nodes) {
            JoinStep::Join(_) if core.info.is_restored && !is_among_peers(core, discovery, &introductions) => {
                wait_logger.log(
                    "this node belongs to a restore, but is not among its peers, which may be the original's nodes. Set \
                     --cluster.peers to the addresses of all nodes of this restore, including this one",
                );
            }
            JoinStep::Join(cluster) => join(core, cluster, responses, &mut wait_logger).await?,
            JoinStep::Bootstrap { members, standalone } => begin_bootstrap(core, members, standalone).await?,
            JoinStep::Wait(reason) => wait_logger.log(&format!("{reason}{}", probe.describe_unresponsive())),
        }
        if core.identity.cluster().is_none() {
            sleep(DISCOVERY_INTERVAL).await;
        }
    }
    Ok(())
}

/// True if the peers include this node, or have discovered it. Neither holds if they were copied from another cluster.
/// A copied advertised address passes, but the cluster then rejects it.
fn is_among_peers(core: &ClusterCore, discovery: &PeerDiscovery, responses: &[NodeIntroduction]) -> bool {
    // Each node counts itself as discovered.
    discovery.peers.contains(&core.info.addr) || responses.iter().any(|peer| peer.discovered.contains(&core.id()))
}

/// Limits logging while the reason for waiting stays the same. Nodes that start together briefly wait for each other. A
/// longer wait needs an operator's attention, and is logged as a warning.
#[derive(Default)]
struct JoinWaitLogger {
    last_reason: String,
    rounds: u32,
}

impl JoinWaitLogger {
    fn log(&mut self, reason: &str) {
        if self.last_reason != reason {
            tracing::info!("waiting for a cluster: {reason}");
            reason.clone_into(&mut self.last_reason);
            self.rounds = 0;
            return;
        }
        self.rounds = self.rounds.saturating_add(1);
        if self.rounds == FIRST_WARNING_ROUNDS || self.rounds.is_multiple_of(REPEAT_WARNING_ROUNDS) {
            tracing::warn!("still waiting for a cluster: {reason}");
        }
    }
}

/// Sends a join request to each peer in `cluster` in turn, until one accepts it.
async fn join(
    core: &ClusterCore,
    cluster: ClusterId,
    responses: &BTreeMap<String, NodeIntroduction>,
    wait_logger: &mut JoinWaitLogger,
) -> io::Result<()> {
    if core.info.standalone {
        wait_logger.log(
            "this node contains spans from standalone use, so it can only bootstrap a new cluster. To join an \
             existing cluster, give it another --storageDataPath, and keep this one: it has the only copy",
        );
        return Ok(());
    }
    let mut rejections = Vec::new();
    for (addr, _) in responses
        .iter()
        .filter(|(_, response)| response.cluster == Some(cluster))
    {
        match timeout(JOIN_TIMEOUT, core.router.direct_peer(addr).join(core.as_member())).await {
            Ok(Ok(joined)) => {
                core.identity.set_cluster(joined.cluster, None).await?;
                tracing::info!(cluster = %joined.cluster, by = addr, "this node has joined a cluster");
                return Ok(());
            }
            Ok(Err(error)) => {
                // All members usually give the same reason, so list it only once.
                let reason = error.to_string();
                if !rejections.iter().any(|rejection: &String| rejection.ends_with(&reason)) {
                    rejections.push(format!("{addr}: {reason}"));
                }
            }
            Err(_) => rejections.push(format!("{addr} is unreachable")),
        }
    }
    wait_logger.log(&rejections.join("; "));
    Ok(())
}

/// Starts bootstrapping a cluster. The decision is persisted before any other node learns of it.
async fn begin_bootstrap(core: &ClusterCore, members: Vec<NewMember>, standalone: Option<NodeId>) -> io::Result<()> {
    debug_assert!(
        standalone.is_none_or(|node| node == core.id()),
        "only that node makes the cluster"
    );
    let cluster = ClusterId(rand::random());
    core.identity.set_cluster(cluster, Some(members)).await?;
    tracing::info!(%cluster, "this node is bootstrapping a new cluster with its peers");
    Ok(())
}

/// Completes what [`begin_bootstrap`] started, even after a crash in between. The cluster state exists when this
/// returns. It is committed by a quorum from the start, so this node may stop as soon as other nodes serve.
///
/// # Errors
/// Fails if Raft has stopped.
pub(super) async fn finish_bootstrap(core: &ClusterCore) -> Result<(), PeerError> {
    let (Some(cluster), Some(members)) = (core.identity.cluster(), core.identity.bootstrap_members()) else {
        return Ok(());
    };
    let rejected = |error: &dyn std::fmt::Display| PeerError::Rejected(error.to_string());
    core.consensus
        .initialize(initial_voter_addrs(core, &members))
        .await
        .map_err(|e| rejected(&e))?;
    while core.state().is_none() {
        let command = init_command(core, cluster, members.clone());
        if let Err(error) = core.proposer.propose(command).await
            && core.state().is_none()
        {
            tracing::info!(%error, "the cluster is not bootstrapped yet");
            let view = core.consensus.view();
            view.ended.map_or(Ok(()), |reason| Err(rejected(&reason)))?;
        } else {
            // Raises the feature level without delay. If this fails, the next command does.
            let _ = core.proposer.propose(ClusterCommand::Barrier).await;
        }
    }
    Ok(())
}

/// Returns the initial voters with their addresses. The other nodes can vote as soon as they have joined.
fn initial_voter_addrs(core: &ClusterCore, members: &[NewMember]) -> BTreeMap<NodeId, String> {
    let voters = reconcilers::initial_voters(core.id(), members);
    let others = members.iter().filter(|member| voters.contains(&member.id));
    let others = others.map(|member| (member.id, member.addr.clone()));
    others.chain([(core.id(), core.info.addr.clone())]).collect()
}

fn init_command(core: &ClusterCore, cluster: ClusterId, members: Vec<NewMember>) -> ClusterCommand {
    let settings: ClusterSettings = core.info.settings.clone();
    let candidates: Vec<ClusterMember> = members.iter().cloned().map(ClusterMember::from).collect();
    let owners = compute_placement(&Vec::new(), &candidates, &settings);
    ClusterCommand::Init {
        cluster,
        settings,
        members,
        owners,
        standalone: core.info.standalone.then(|| core.id()),
        last_day: core.store.last_day(),
        closed_before: core.store.standalone_closed_before(),
    }
}

/// Redirects requests for members that do not respond at their address in the cluster state to the address at which
/// they did respond.
fn locate_moved_members(core: &ClusterCore, probe: &PeerProbeResults) {
    let own_introduction = core.introduction();
    let Some(state) = core.state().filter(|_| own_introduction.cluster.is_some()) else {
        return;
    };
    let is_at_known_addr = |member: &ClusterMember| {
        let known_addr_response = probe.responses.get(&member.addr);
        known_addr_response.is_some_and(|response| response.member.id == member.id)
    };
    let responses = probe
        .responses
        .iter()
        .filter(|(_, response)| own_introduction.shares_cluster_with(response));
    for (addr, response) in responses {
        // A host name stays valid when its IP address changes, so redirect a member only if necessary.
        let member = state
            .member(response.member.id)
            .filter(|member| !is_at_known_addr(member));
        if let Some(member) = member.filter(|member| member.id != core.id()) {
            core.router.add_redirect(member, addr);
        }
    }
}

/// Locates the members of a restored cluster. After a restore, the state has the members' former addresses, where the
/// old cluster may still be running. Probes the configured peers, or the former addresses if there are none, until all
/// members have reported their new addresses.
pub(super) async fn find_restored_members(core: &ClusterCore, discovery: &PeerDiscovery) {
    let mut wait_logger = JoinWaitLogger::default();
    while let Some(state) = core.state() {
        if state
            .members
            .values()
            .all(|member| pre_restore_addr(&member.addr).is_none())
        {
            return;
        }
        let probe = probe_restored_peers(core, discovery).await;
        locate_moved_members(core, &probe);
        if *core.is_member.borrow() == Some(true) {
            // There is a leader. Members that are still missing may be down for a long time.
            sleep(LEADER_SILENCE_TIMEOUT).await;
            continue;
        }
        if let Some(reason) = describe_missing_members(core, &probe) {
            wait_logger.log(&reason);
        }
        sleep(DISCOVERY_INTERVAL).await;
    }
}

/// Names the members of a restored cluster that have not been located, if there are any.
fn describe_missing_members(core: &ClusterCore, probe: &PeerProbeResults) -> Option<String> {
    let state = core.state()?;
    let missing: Vec<String> = state
        .members
        .values()
        .filter(|member| member.id != core.id() && !core.router.is_routable(&member.addr))
        .filter_map(|member| Some(format!("{} (was {})", member.id, pre_restore_addr(&member.addr)?)))
        .collect();
    if missing.is_empty() {
        return None;
    }
    Some(format!(
        "the other nodes of the backup have not been found yet: {}{}. Start each node from its own snapshot, with the \
         current addresses of all nodes in --cluster.peers",
        missing.join(", "),
        probe.describe_unresponsive()
    ))
}

/// Checks the cluster id of this node against those of its peers, retrying until at least one peer reports its own.
/// Returns the address and cluster id of a peer that belongs to a different cluster.
pub(super) async fn find_foreign_peer(core: &ClusterCore, discovery: &PeerDiscovery) -> Option<(String, ClusterId)> {
    let mut backoff = Backoff::new(DISCOVERY_INTERVAL, MAX_DISCOVERY_INTERVAL);
    loop {
        let mut others = probe_peers(core, discovery).await.responses;
        let local = core.introduction();
        let own_cluster = local.cluster?;
        others.retain(|_, response| response.member.id != core.id() && !response.is_provisional());
        if local.is_provisional() && others.values().any(|other| local.may_share_cluster_with(other)) {
            // This node is about to adopt the final id, which nodes that joined the restored cluster have too.
            others.clear();
        }
        if local.restored_from.is_some() {
            // `reject_mixed_backups` handles conflicts between restored nodes.
            others.retain(|_, response| response.restored_from.is_none() || response.cluster == Some(own_cluster));
        }
        let clusters: Vec<_> = others
            .into_iter()
            .filter_map(|(addr, response)| Some((addr, response.cluster?)))
            .collect();
        if !clusters.is_empty() {
            return clusters.into_iter().find(|(_, cluster)| *cluster != own_cluster);
        }
        sleep(backoff.next_delay()).await;
    }
}
