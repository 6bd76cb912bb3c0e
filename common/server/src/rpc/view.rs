//! A view of the cluster for non-members: the newest state reported by any storage node, and connections to all
//! members.

use super::channel::IdleKeepalive;
use super::cluster_check;
use super::credentials::NodeCredentials;
use super::node::{NodeHandshake, StorageNodeClient};
use super::nodes::NodeClientPool;
use super::proto::StateFrame;
use super::state_from_frame;
use super::status::message_with_cause;
use common_base::backoff::Backoff;
use common_base::dns;
use common_cluster::{ClusterMember, ClusterState, ClusterView, NodeId, StorageNode, StoreStats};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

/// The watcher switches to another node after this long without a frame. Nodes send heartbeats more often than this.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(6);
/// How often another node is polled for a newer state, in case the watched node is partitioned from the cluster.
const CROSS_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for a request to one node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Backoff after all nodes have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), MAX_BACKOFF);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Delay between two rounds of polling for a newer state.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// Watches the cluster state on any one node, keeps the last state while all nodes are down, and maintains one
/// connection to each member. Dropping it stops the watch.
pub struct RemoteClusterView {
    shared: Arc<RemoteClusterViewInner>,
    watch_task: AbortHandle,
    cluster_check_task: AbortHandle,
    is_stopped: AtomicBool,
    has_foreign_address: AtomicBool,
    pub(super) created_at: SystemTime,
}

struct RemoteClusterViewInner {
    /// `host:port` of the seed nodes, which are contacted first.
    addresses: Vec<String>,
    credentials: NodeCredentials,
    state: watch::Sender<Option<Arc<ClusterState>>>,
    nodes: NodeClientPool,
    /// The lowest state version that satisfies all refresh requests.
    min_version: AtomicU64,
    wake: Notify,
    omits_other_clusters: AtomicBool,
}

impl RemoteClusterView {
    /// Starts watching, first on the nodes at these addresses (`host:port`; a name may resolve to several nodes) and
    /// later on any member. Must be called within a Tokio runtime.
    pub fn start(addresses: Vec<String>, credentials: NodeCredentials) -> Arc<Self> {
        let shared = Arc::new(RemoteClusterViewInner {
            addresses,
            nodes: NodeClientPool::new(credentials.clone(), IdleKeepalive::Enabled),
            credentials,
            state: watch::Sender::new(None),
            min_version: AtomicU64::new(0),
            wake: Notify::new(),
            omits_other_clusters: AtomicBool::new(false),
        });
        let watch_task = tokio::spawn(shared.clone().watch_loop()).abort_handle();
        let cluster_check_task = tokio::spawn(shared.clone().check_single_cluster()).abort_handle();
        Arc::new(Self {
            shared,
            watch_task,
            cluster_check_task,
            is_stopped: AtomicBool::new(false),
            has_foreign_address: AtomicBool::new(false),
            created_at: SystemTime::now(),
        })
    }

    /// Stops watching, as on a node that has no storage nodes.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.watch_task.abort();
        self.cluster_check_task.abort();
    }

    /// Records that a configured address is the query node of some deployment, which this view does not read.
    pub fn report_foreign_address(&self) {
        self.has_foreign_address.store(true, Ordering::Relaxed);
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Subscribes to state changes, starting with the current state.
    pub fn changes(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.shared.state.subscribe()
    }

    /// Requests the status of every member. The status is `None` for members that do not respond promptly.
    pub async fn member_statuses(&self) -> Vec<(ClusterMember, Option<(NodeHandshake, Option<StoreStats>)>)> {
        let Some(state) = self.state() else { return Vec::new() };
        let requests = state.members.values().map(|member| async move {
            let node = self.shared.nodes.client_for(member);
            let request = async { node?.fetch_status().await.ok() };
            (member.clone(), timeout(REQUEST_TIMEOUT, request).await.ok().flatten())
        });
        join_all(requests).await
    }

    /// Waits for the first state.
    pub async fn wait_for_state(&self) -> Option<Arc<ClusterState>> {
        let mut changes = self.changes();
        let state = changes.wait_for(Option::is_some).await.ok()?;
        state.clone()
    }

    /// Waits for the first state, and for the lookups of its members' names, which could outlast the deadline of a call.
    pub async fn wait_until_usable(&self) -> Option<Arc<ClusterState>> {
        let state = self.wait_for_state().await?;
        let lookups = Vec::from_iter(member_hosts(&state).map(dns::wait_for_first_lookup));
        join_all(lookups).await;
        Some(state)
    }
}

/// Returns the hosts in the addresses of the members.
fn member_hosts(state: &ClusterState) -> impl Iterator<Item = &str> {
    let addrs = state.members.values().map(|member| member.addr.as_str());
    addrs.filter_map(dns::split_address).map(|(host, _)| host)
}

impl Drop for RemoteClusterView {
    fn drop(&mut self) {
        self.stop();
    }
}

impl ClusterView for RemoteClusterView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        self.shared.state.borrow().clone()
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        let state = self.state()?;
        let node = self.shared.nodes.client_for(state.member(id)?)?;
        Some(node)
    }

    fn omits_other_clusters(&self) -> bool {
        self.shared.omits_other_clusters.load(Ordering::Relaxed) || self.has_foreign_address.load(Ordering::Relaxed)
    }

    fn refresh(&self, version: u64) {
        self.shared
            .min_version
            .fetch_max(version.saturating_add(1), Ordering::Relaxed);
        self.shared.wake.notify_one();
    }
}

impl RemoteClusterViewInner {
    /// Once the cluster in use is known, checks that all seed nodes belong to it.
    async fn check_single_cluster(self: Arc<Self>) {
        let mut states = self.state.subscribe();
        if states.wait_for(Option::is_some).await.is_ok() {
            cluster_check::warn_until_single_cluster(&self.addresses, &self.credentials, &self.omits_other_clusters)
                .await;
        }
    }

    async fn watch_loop(self: Arc<Self>) {
        let mut backoff = BACKOFF;
        let mut round = 0usize;
        let mut last_error = None;
        loop {
            let candidates = self.candidates().await;
            for step in 0..candidates.len() {
                let Some(addr) = candidates.get((round + step) % candidates.len()) else {
                    continue;
                };
                match self.follow(addr, &candidates).await {
                    Ok(()) => backoff.reset(),
                    Err(status) => {
                        tracing::debug!(%addr, %status, "cannot get the cluster state from a storage node");
                        last_error = Some(format!("{addr}: {}", message_with_cause(&status)));
                    }
                }
            }
            round = round.wrapping_add(1);
            if self.state.borrow().is_none() && backoff.delay() == MAX_BACKOFF {
                tracing::warn!(
                    nodes = ?self.addresses,
                    last = last_error,
                    "cannot get the cluster state from any storage node: check the addresses, the cluster secret and \
                     the certificates"
                );
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Returns the addresses that can provide the state: the resolved seed addresses and all members.
    async fn candidates(&self) -> Vec<String> {
        let mut candidates = BTreeSet::new();
        let lookups = self.addresses.iter().map(|addr| self.credentials.resolve(addr));
        // A lookup logs its own failure.
        candidates.extend(join_all(lookups).await.into_iter().flatten().flatten());
        candidates.extend(self.members());
        candidates.into_iter().collect()
    }

    /// Returns the addresses of the currently known members.
    fn members(&self) -> Vec<String> {
        let state = self.state.borrow();
        let members = state.iter().flat_map(|state| state.members.values());
        members.map(|member| member.addr.clone()).collect()
    }

    /// Watches one node until it fails or another node has a newer state. Returns an error if it failed before sending
    /// any frame.
    async fn follow(&self, addr: &str, candidates: &[String]) -> Result<(), Status> {
        let node = self.connect(addr)?;
        let mut frames = timeout(REQUEST_TIMEOUT, node.watch(self.version()))
            .await
            .map_err(|_| Status::deadline_exceeded("no response"))??;
        let mut received_any = false;
        let mut last_frame_at = Instant::now();
        let mut cross_check = tokio::time::interval_at(Instant::now() + CROSS_CHECK_INTERVAL, CROSS_CHECK_INTERVAL);
        let mut round = 0usize;
        loop {
            tokio::select! {
                frame = timeout_at(last_frame_at + WATCH_IDLE_TIMEOUT, frames.message()) => match frame {
                    Ok(Ok(Some(frame))) => {
                        self.adopt_frame(frame)?;
                        (received_any, last_frame_at) = (true, Instant::now());
                    }
                    Ok(Err(status)) if !received_any => return Err(status),
                    Ok(Ok(None) | Err(_)) | Err(_) => return Ok(()),
                },
                _ = cross_check.tick() => {
                    let others = self.others(candidates, addr);
                    round = round.wrapping_add(1);
                    if let Some(other) = others.get(round % others.len().max(1)) && self.poll_node(other).await {
                        return Ok(());
                    }
                }
                () = self.wake.notified() => {
                    if self.poll_all(&self.others(candidates, addr)).await {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Returns all addresses that can provide the state, except `excluded`.
    fn others(&self, candidates: &[String], excluded: &str) -> Vec<String> {
        let mut others = BTreeSet::from_iter(self.members());
        others.extend(candidates.iter().cloned());
        others.remove(excluded);
        others.into_iter().collect()
    }

    /// Polls all other nodes unless the requested version is already known. Returns true if any of them had a newer
    /// state.
    async fn poll_all(&self, others: &[String]) -> bool {
        if self.version() >= self.min_version.load(Ordering::Relaxed) {
            return false;
        }
        let mut responses: FuturesUnordered<_> = others.iter().map(|other| self.poll_node(other)).collect();
        while let Some(newer) = responses.next().await {
            if newer {
                return true;
            }
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
        false
    }

    /// Polls one node. Returns true if it had a newer state.
    async fn poll_node(&self, addr: &str) -> bool {
        let Ok(node) = self.connect(addr) else { return false };
        match timeout(REQUEST_TIMEOUT, node.snapshot(self.version())).await {
            Ok(Ok(Some(state))) => self.adopt(state).unwrap_or(false),
            _ => false,
        }
    }

    /// Returns a client for `addr`. For a member, it reuses the connection that other calls use.
    fn connect(&self, addr: &str) -> Result<Arc<StorageNodeClient>, Status> {
        let member = {
            let state = self.state.borrow();
            let members = state.iter().flat_map(|state| state.members.values());
            members.into_iter().find(|member| member.addr == addr).cloned()
        };
        if let Some(node) = member.and_then(|member| self.nodes.client_for(&member)) {
            return Ok(node);
        }
        let node = StorageNodeClient::new(addr, self.credentials.clone());
        node.map(Arc::new)
            .map_err(|error| Status::invalid_argument(error.to_string()))
    }

    fn version(&self) -> u64 {
        self.state.borrow().as_ref().map_or(0, |state| state.version)
    }

    fn adopt_frame(&self, frame: StateFrame) -> Result<(), Status> {
        if let Some(state) = state_from_frame(frame)? {
            self.adopt(state)?;
        }
        Ok(())
    }

    /// Adopts `state` if it is newer, and returns whether it was. A state of another cluster is rejected.
    fn adopt(&self, state: ClusterState) -> Result<bool, Status> {
        if !self.credentials.bind(state.cluster) {
            tracing::warn!(
                cluster = %state.cluster,
                "rejected the state of another cluster: one of the configured addresses points to that cluster"
            );
            return Err(Status::failed_precondition("another cluster"));
        }
        let state = Arc::new(state);
        let adopted = self.state.send_if_modified(|current| {
            let newer = current.as_ref().is_none_or(|current| current.version < state.version);
            if newer {
                *current = Some(state.clone());
            }
            newer
        });
        if adopted {
            self.nodes.retain_members(&state);
            member_hosts(&state).for_each(dns::prefetch);
        }
        Ok(adopted)
    }
}
