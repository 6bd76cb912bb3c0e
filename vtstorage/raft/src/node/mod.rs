//! The public handle to a storage node's cluster membership: startup and status. The submodule `stale_markers` handles
//! stale markers and hints, and `stop` handles graceful shutdown.

mod stale_markers;
mod stop;

use super::boot_instant::BootInstant;
use super::core::{APPLY_TIMEOUT, ClusterCore, LocalNodeInfo, LocalStore, RebalanceConfig};
use super::disk::{self, MetaDisk};
use super::duplicates;
use super::forced_recovery;
use super::identity::IdentityStore;
use super::join::{self, PeerDiscovery};
use super::log_positions::{self, LogPositionTracker};
use super::member_probe::reachable_members;
use super::moved_members::PeerRouter;
use super::peer::{NodeIntroduction, Peer, PeerConnector};
use super::propose::{CommandProposer, ProposeError, ProposeOutcome};
use super::raft::{ConsensusConfig, ConsensusView, RaftConsensus};
use super::reconcilers;
use super::rejoin;
use super::rollback_detection::{check_for_rollback, retry_rollback_check};
use crate::planned_stop::{self, StopRefusal};
use common_cluster::{
    ClusterCommand, ClusterId, ClusterState, HeartbeatReports, NodeId, RemoteWriteLease, ReplicationStatus,
    replication_status,
};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How long an admin request waits for a new leader to list the live nodes. All nodes report to it within this time.
const LIVE_NODES_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum plausible number of state versions that other components know of and this node has not seen, or has lost.
const MAX_VERSION_GAP: u64 = 1 << 30;

/// The configuration and dependencies that a node needs to become a member.
pub struct ClusterNodeParams {
    pub info: LocalNodeInfo,
    pub discovery: PeerDiscovery,
    pub consensus: ConsensusConfig,
    /// Rebalancing settings, which apply while this node is the leader.
    pub rebalancing: RebalanceConfig,
    pub disk: Arc<dyn MetaDisk>,
    pub peers: Arc<dyn PeerConnector>,
    pub store: Arc<dyn LocalStore>,
}

/// A storage node that is a member of a cluster, or is joining one.
pub struct ClusterNode {
    core: Arc<ClusterCore>,
    tasks: Mutex<JoinSet<()>>,
}

impl ClusterNode {
    /// Starts the node from its metadata on disk. It then joins or bootstraps a cluster in the background. From then
    /// on, other nodes must be able to reach [`Self::peer`].
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub async fn start(params: ClusterNodeParams) -> io::Result<Self> {
        let switched_raft_group = forced_recovery::apply_pending_switch(&params.disk, &*params.peers).await?;
        let info = &params.info;
        let store = &*params.store;
        let rollback_check = check_for_rollback(&params.disk, &*params.peers, &params.discovery, info, store).await?;
        let load_records =
            |disk: Arc<dyn MetaDisk>| Ok((rejoin::load_pending_branch(&*disk)?, LogPositionTracker::load(&*disk)?));
        let (pending_branch, log_positions) = disk::read_blocking(params.disk.clone(), load_records).await?;
        let identity = Arc::new(IdentityStore::open(params.disk.clone()).await?);
        let router = Arc::new(PeerRouter::new(params.peers));
        let responders = rollback_check.responders();
        if responders.is_empty() {
            // There is no running cluster that a copy could disturb.
            router.gate().open();
        }
        let peers: Arc<dyn PeerConnector> = router.clone();
        let consensus = RaftConsensus::start(identity.clone(), params.disk, peers.clone(), params.consensus).await?;
        router.set_state_receiver(consensus.states());
        let proposer = CommandProposer {
            own_id: identity.node(),
            consensus: consensus.clone(),
            peers: peers.clone(),
            barriers: Default::default(),
        };
        let core = Arc::new(ClusterCore {
            info: params.info,
            process: rand::random(),
            restarted: identity.cluster().is_some(),
            switched_raft_group,
            split_brain_peer: Default::default(),
            rejoining_peer: Default::default(),
            pending_branch: Mutex::new(pending_branch.map(Arc::new)),
            started: BootInstant::now(),
            discovered: Mutex::new(BTreeSet::from([identity.node()])),
            identity,
            consensus,
            proposer,
            peers,
            router,
            newest_day_at_start: params.store.newest_day(),
            store: params.store,
            lease: Default::default(),
            grantor: Default::default(),
            live_nodes: Default::default(),
            departed: Default::default(),
            planned_stop: Default::default(),
            rejoin_request: Default::default(),
            successor_group: watch::Sender::new(None),
            last_raft_message_at: Default::default(),
            log_positions,
            max_client_version: Default::default(),
            hints: Default::default(),
            slow_reports: Default::default(),
            rebalancing: params.rebalancing,
            waiting_transfers: Default::default(),
            is_member: watch::Sender::new(None),
            fatal_error: watch::Sender::new(None),
        });
        let node = Self {
            core: core.clone(),
            tasks: Mutex::default(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(run_discovery(core.clone(), params.discovery));
        tasks.spawn(watch_consensus(core.clone()));
        tasks.spawn(join::assign_cluster_id(core.clone()));
        tasks.spawn(duplicates::verify_own_addr(core.clone(), responders));
        tasks.spawn(duplicates::watch_for_displacement(core.clone()));
        tasks.spawn(retry_rollback_check(core.clone(), rollback_check));
        tasks.spawn(log_positions::persist_periodically(core.clone()));
        tasks.spawn(forced_recovery::join_successor_group(core.clone()));
        tasks.spawn(rejoin::watch_for_split_brain(core.clone()));
        tasks.spawn(rejoin::submit_pending_branch(core.clone()));
        tasks.spawn(with_final_cluster(core.clone(), reconcilers::catch_up));
        tasks.spawn(with_final_cluster(core.clone(), reconcilers::renew_lease));
        tasks.spawn(with_final_cluster(core.clone(), reconcilers::report_changes));
        tasks.spawn(reconcilers::watch_departures(core.clone()));
        tasks.spawn(reconcilers::watch_own_departure(core.clone()));
        tasks.spawn(reconcilers::run_leader_heartbeats(core.clone()));
        tasks.spawn(with_final_cluster(core, reconcilers::run_leader_tasks));
        *node.tasks.lock() = tasks;
        Ok(node)
    }

    pub fn id(&self) -> NodeId {
        self.core.id()
    }

    /// Returns the cluster id, or `None` until the node has joined a cluster. After a restore, the id is provisional
    /// until [`Self::wait_for_final_cluster`] returns.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.core.identity.cluster()
    }

    /// Waits while this node has the provisional id of a restored cluster, and then returns [`Self::cluster`].
    pub async fn wait_for_final_cluster(&self) -> Option<ClusterId> {
        self.core.identity.wait_for_final_cluster().await;
        self.cluster()
    }

    /// False while this process may be a clone that advertises the original's address. It must not call members then.
    pub fn is_addr_verified(&self) -> bool {
        self.core.router.gate().is_open()
    }

    /// Waits until [`Self::is_addr_verified`] is true.
    pub async fn wait_for_verified_addr(&self) {
        self.core.router.gate().wait_until_open().await;
    }

    /// Returns the introduction that this node gives to other nodes.
    pub fn introduction(&self) -> NodeIntroduction {
        self.core.introduction()
    }

    /// Returns the handler for requests from other storage nodes.
    pub fn peer(&self) -> Arc<dyn Peer> {
        self.core.clone()
    }

    #[cfg(test)]
    pub(crate) fn core(&self) -> &ClusterCore {
        &self.core
    }

    /// Returns the locally applied cluster state. There is none until it has reached the baseline feature level
    /// and, after a restore, its final id.
    pub fn state(&self) -> Option<Arc<ClusterState>> {
        self.core.final_state()
    }

    /// Returns the state from which a forced recovery would start. Its cluster id may be provisional.
    pub fn recovery_state(&self) -> Option<Arc<ClusterState>> {
        self.core.state()
    }

    /// Subscribes to the cluster state. Each new state is published once it is applied and durable locally.
    pub fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.core.consensus.final_states()
    }

    /// Waits up to `max_wait` until `version` or a later state is applied locally. Returns false on timeout.
    pub async fn wait_for_version(&self, version: u64, max_wait: Duration) -> bool {
        self.core.wait_for_version(version, max_wait).await
    }

    /// Waits up to `max_wait` for a state that meets a condition, and returns it.
    pub async fn wait_for_state(
        &self,
        max_wait: Duration,
        is_met: impl Fn(&ClusterState) -> bool + Send + Sync,
    ) -> Option<Arc<ClusterState>> {
        let mut states = self.states();
        let met = states.wait_for(|state| state.as_deref().is_some_and(&is_met));
        tokio::time::timeout(max_wait, met).await.ok()?.ok()?.clone()
    }

    /// Returns this node's view of the Raft group.
    pub fn consensus(&self) -> ConsensusView {
        self.core.consensus.view()
    }

    /// Waits until [`Self::consensus`] satisfies a condition.
    ///
    /// # Errors
    /// Fails if Raft has stopped.
    pub async fn wait_for_consensus(
        &self,
        is_met: impl FnMut(&ConsensusView) -> bool,
    ) -> Result<ConsensusView, super::ConsensusError> {
        self.core.consensus.wait(is_met).await
    }

    /// Proposes a command, forwarding it to the leader if necessary.
    ///
    /// # Errors
    /// Fails if the command is rejected, or is not known to be applied within a few seconds.
    pub async fn propose(&self, command: ClusterCommand) -> Result<ProposeOutcome, ProposeError> {
        self.core.proposer.propose(command).await
    }

    /// True if the cluster state lists this node with its current disk, and not as stale.
    pub fn is_up_to_date_member(&self) -> bool {
        self.core.is_up_to_date_member()
    }

    /// Linearizable read: returns a state that includes every command committed before the call.
    ///
    /// # Errors
    /// Fails if there is no leader, or if this node does not catch up in time.
    pub async fn newest_state(&self) -> Result<Arc<ClusterState>, ProposeError> {
        self.core.newest_state().await
    }

    /// Assigns the remote write lease to a process if the request has the latest heartbeat number. Returns the
    /// resulting lease.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] if the outcome is unknown.
    pub async fn acquire_remote_write_lease(&self, lease: RemoteWriteLease) -> Result<RemoteWriteLease, WriteError> {
        let unavailable = |error: ProposeError| WriteError::Unavailable(error.to_string());
        let result = self
            .propose(ClusterCommand::AcquireRemoteWriteLease(lease))
            .await
            .map_err(unavailable)?;
        let state = if self.wait_for_version(result.applied.version, APPLY_TIMEOUT).await {
            self.state()
        } else {
            None
        };
        let behind = || WriteError::Unavailable("this node has not caught up with the cluster state".to_owned());
        state.map(|state| state.remote_write_lease).ok_or_else(behind)
    }

    /// Implements [`common_cluster::StorageNode::tenant_name`].
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] if the outcome is unknown.
    pub async fn tenant_name(&self, tenant: TenantId, proposed: Option<String>) -> Result<Option<String>, WriteError> {
        let unavailable = |error: ProposeError| WriteError::Unavailable(error.to_string());
        if let Some(name) = proposed {
            let command = ClusterCommand::BindTenantName { tenant, name };
            self.propose(command).await.map_err(unavailable)?;
        }
        let state = self.newest_state().await.map_err(unavailable)?;
        Ok(state.tenant_names.get(tenant))
    }

    /// True if this node's query results are complete: it is not stale and holds a read lease.
    pub fn in_sync(&self) -> bool {
        self.core.is_up_to_date_member() && self.core.lease.is_held()
    }

    /// Returns the number of days by which the timestamps of accepted spans may be ahead.
    pub fn future_days(&self) -> u32 {
        self.core.future_days()
    }

    /// Like [`Self::in_sync`], but a node that is not stale waits up to `max_wait` for a lease. After the leader has
    /// died, it may briefly have none.
    pub async fn wait_in_sync(&self, max_wait: Duration) -> bool {
        self.in_sync() || (self.core.is_up_to_date_member() && self.core.lease.wait(max_wait).await && self.in_sync())
    }

    /// Returns the remaining duration of the read lease.
    pub fn lease_remaining(&self) -> Option<Duration> {
        self.core.lease.remaining()
    }

    /// Returns the latest day of any span that may have been accepted so far.
    pub fn last_day(&self) -> Date {
        self.core.last_day()
    }

    /// Returns the nodes that the leader has recently heard from. Empty while there is no leader.
    pub fn live_nodes(&self) -> Vec<NodeId> {
        self.core.live_nodes.nodes()
    }

    /// Like [`Self::live_nodes`], but if the leader has not listed any recently, waits for an election and then for the
    /// new leader's list.
    ///
    /// # Errors
    /// Fails, with the reason, if there is no leader.
    pub async fn wait_for_live_nodes(&self) -> Result<Vec<NodeId>, ProposeError> {
        if self.live_nodes().is_empty() {
            self.newest_state().await?;
        }
        Ok(self.core.live_nodes.wait_for_nodes(LIVE_NODES_TIMEOUT).await)
    }

    /// Returns the latest reports of the live nodes. Empty while they are unknown.
    pub fn heartbeat_reports(&self) -> HeartbeatReports {
        self.core.live_nodes.reports().unwrap_or_default()
    }

    /// Like [`Self::heartbeat_reports`], but asks the leader, so the result has all that any node has learned so far.
    ///
    /// # Errors
    /// Fails if there is no leader, or if it does not know the live nodes yet.
    pub async fn newest_heartbeat_reports(&self) -> Result<HeartbeatReports, ProposeError> {
        let reports = reconcilers::fetch_heartbeat_reports(&self.core).await;
        reports.ok_or_else(|| ProposeError::Unavailable("the leader has not listed the live nodes".to_owned()))
    }

    /// Records for the heartbeat report whether a transfer to this node is waiting for disk space.
    pub fn set_transfer_waiting(&self, id: u64, is_waiting: bool) {
        let mut waiting = self.core.waiting_transfers.lock();
        if is_waiting {
            waiting.insert(id);
        } else {
            waiting.remove(&id);
        }
    }

    /// Returns the replication status of all spans as far as this node knows it. `None` while it is unknown: there is
    /// no quorum, this node is behind, or there is a split brain.
    pub fn replication_status(&self) -> Option<ReplicationStatus> {
        let is_connected = self.has_quorum() && self.split_brain_peer().is_none();
        let reports = self.core.live_nodes.reports().filter(|_| is_connected)?;
        Some(replication_status(&*self.state()?, &reports))
    }

    /// Like [`Self::replication_status`], but uses the newest state and counts only nodes that respond to this node
    /// now. A node that has just returned with an empty disk counts as missing, even if the leader does not know yet.
    pub async fn verified_replication_status(&self) -> Option<ReplicationStatus> {
        let state = self.newest_state().await.ok()?;
        let reachable = reachable_members(&self.core, &state).await;
        let mut reports = self
            .core
            .live_nodes
            .reports()
            .filter(|_| self.split_brain_peer().is_none())?;
        reports.retain(|node, _| reachable.contains(node));
        Some(replication_status(&state, &reports))
    }

    /// True if a leader with a quorum was known to exist a moment ago.
    pub fn has_quorum(&self) -> bool {
        self.core.has_quorum()
    }

    /// Returns the time since this node last knew of a quorum. Its information about other nodes was accurate until
    /// then.
    pub fn time_since_quorum(&self) -> Option<Duration> {
        self.core.live_nodes.last_quorum_at().map(|at| at.elapsed())
    }

    /// Returns the address of another node that has also performed a forced recovery, which caused a split brain.
    pub fn split_brain_peer(&self) -> Option<String> {
        self.core.split_brain_peer.addr()
    }

    /// Returns the address of a node that was force-recovered although this node and others kept running. It rejoins
    /// automatically.
    pub fn rejoining_peer(&self) -> Option<String> {
        self.core.rejoining_peer.addr()
    }

    /// True if this node has spans from a split brain that the cluster has not imported yet.
    pub fn has_pending_branch(&self) -> bool {
        self.core.pending_branch().is_some()
    }

    /// Records that an insert or select node knows this version of the cluster state.
    pub fn record_client_version(&self, version: u64) {
        // Ignore implausibly high versions.
        if version <= self.core.version().saturating_add(MAX_VERSION_GAP) {
            self.core.max_client_version.fetch_max(version, Ordering::Relaxed);
        }
    }

    /// Returns the members that respond to this node now, including itself. Takes a second if a host does not respond.
    pub async fn reachable_members(&self) -> BTreeSet<NodeId> {
        match self.state() {
            Some(state) => reachable_members(&self.core, &state).await,
            None => BTreeSet::new(),
        }
    }

    /// True once this node has applied everything that was committed when its process started, including any stale
    /// marker of its own.
    pub fn has_caught_up(&self) -> bool {
        self.core.lease.has_caught_up()
    }

    /// True if this node was drained and is no longer a member.
    pub fn has_left(&self) -> bool {
        self.core.is_non_member() && !self.core.expected_to_remain()
    }

    /// Makes a node that [has left](Self::has_left) join again, as its restart would.
    pub fn request_rejoin(&self) {
        self.core.rejoin_request.notify_waiters();
    }

    /// Obtains the permission to stop, which one node has at a time.
    ///
    /// # Errors
    /// Fails if another node plans to stop or is missing, or if `is_in_sync` yields false.
    pub async fn request_stop_permission(&self, is_in_sync: impl Future<Output = bool>) -> Result<(), StopRefusal> {
        planned_stop::request_permission(&self.core, is_in_sync).await
    }

    /// True if this node was removed while it was unreachable, and has not joined again yet.
    pub fn was_removed(&self) -> bool {
        self.core.is_non_member() && self.core.expected_to_remain()
    }

    /// Returns the addresses of the nodes that have left since this process started. Their services can be stopped.
    pub fn departed_addrs(&self) -> Vec<String> {
        self.core.departed.addrs()
    }

    /// Returns the addresses of the lost voters, if the quorum is lost and a forced recovery can run on this node.
    ///
    /// # Errors
    /// Explains why no forced recovery is needed, or why it must run on another node.
    pub async fn lost_voters(&self) -> Result<Vec<String>, super::RecoveryRejection> {
        self.core.lost_voters().await
    }

    /// True if this node may lack spans that were stored while it was down, and that only other nodes can have.
    pub fn may_have_missed_writes(&self) -> bool {
        self.core.may_have_missed_writes()
    }

    /// Schedules a forced recovery and makes the node exit. After its restart, it leads the cluster as the only voter
    /// until other nodes have the cluster state. Call it only if the [`Self::lost_voters`] are permanently lost.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub async fn request_forced_recovery(&self) -> io::Result<()> {
        self.core.request_forced_recovery().await
    }

    /// Waits until the node hits a fatal error, and returns the reason.
    pub async fn failed(&self) -> String {
        let mut fatal = self.core.fatal_error.subscribe();
        let failed = fatal.wait_for(Option::is_some).await;
        failed.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }
}

/// Runs `task` once the node has no provisional cluster id. Before that, it is unknown which restore it belongs to.
async fn with_final_cluster<F: Future<Output = ()>>(core: Arc<ClusterCore>, task: impl FnOnce(Arc<ClusterCore>) -> F) {
    core.identity.wait_for_final_cluster().await;
    task(core).await;
}

/// Joins a cluster, and verifies that the peers belong to the same cluster as this node's data.
async fn run_discovery(core: Arc<ClusterCore>, discovery: PeerDiscovery) {
    tokio::join!(
        verify_peer_cluster(&core, &discovery),
        join::reject_mixed_backups(&core, &discovery),
        join_and_maintain_membership(&core, &discovery)
    );
}

/// Fails the node if its data belongs to a different cluster than its peers.
async fn verify_peer_cluster(core: &ClusterCore, discovery: &PeerDiscovery) {
    if let Some(own_cluster) = core.identity.cluster()
        && let Some((addr, other)) = join::find_foreign_peer(core, discovery).await
    {
        core.fail(format!(
            "the data belongs to cluster {own_cluster}, but {addr} belongs to cluster {other}: correct --cluster.peers. \
             To join cluster {other} instead, move --storageDataPath aside and keep it, because that cluster does not \
             have its spans, and remove any --storage.restore* flags"
        ));
    }
}

async fn join_and_maintain_membership(core: &ClusterCore, discovery: &PeerDiscovery) {
    if let Err(error) = join::join_or_bootstrap(core, discovery).await {
        return core.fail(format!("node record: {error}"));
    }
    if let Err(error) = join::finish_bootstrap(core).await {
        return core.fail(format!("cannot bootstrap the cluster: {error}"));
    }
    if let Err(error) = join::form_restored_cluster(core, discovery).await {
        return core.fail(error.to_string());
    }
    tokio::join!(
        join::find_restored_members(core, discovery),
        join::maintain_membership(core, discovery)
    );
}

/// Fails the node when Raft stops, because its disk can no longer be trusted then.
async fn watch_consensus(core: Arc<ClusterCore>) {
    let mut leadership = core.consensus.watch_leadership();
    while leadership.changed().await.is_some() {}
    let reason = core.consensus.view().ended.unwrap_or_default();
    core.fail(format!("Raft has stopped: {reason}"));
}
