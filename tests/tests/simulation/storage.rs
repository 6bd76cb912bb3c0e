//! A simulated storage host: the production node on top of an in-memory store and Raft disk.

use super::rng::SimRng;
use super::rpc::{PORT, RpcHandler, SimNetwork};
use super::scenario::{INITIAL_NODES, Scenario};
use super::store::{DiskImage, SimStore};
use common_base::config::{ByteSize, Period};
use common_cluster::{ClusterSettings, ExplicitFlags, Incarnation, NodeId, PeerNode, RebalanceLimits};
use common_macros::boxed_async;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use vtstorage::hints::HintDelivery;
use vtstorage::local_node::{LocalNode, hint_recipient_lookup};
use vtstorage::transfer::{PeerLookup, TransferConfig, TransferWorker};
use vtstorage_raft::disk::MemoryDisk;
use vtstorage_raft::{
    ClusterNode, ClusterNodeParams, ConsensusConfig, ConsensusView, LocalNodeInfo, PeerDiscovery, PeerResolver,
    RebalanceConfig,
};

pub const SLOTS: u16 = 16;
/// How long old epochs stay open. As in production, this is longer than any request may take.
const EPOCH_GRACE: Duration = Duration::from_secs(20);

/// With some seeds, a node that is down for this long is replaced by the others.
const REPAIR_AFTER: Duration = Duration::from_secs(4);
/// With the other seeds, few faults last this long.
const LATE_REPAIR_AFTER: Duration = Duration::from_secs(20);

/// The running nodes, by host name.
pub type RunningNodes = Arc<Mutex<BTreeMap<String, Arc<ClusterNode>>>>;

/// The status that a node reports, sampled on the simulated clock. Outside the hosts, the real clock applies; on a slow
/// machine it is ahead, and all leases would appear to have expired.
#[derive(Default)]
pub struct ReportedStatus {
    in_sync: AtomicBool,
    is_fully_replicated: AtomicBool,
    /// The terms in which the node has been the leader since they were last taken, with its id.
    led_terms: Mutex<Vec<(u64, NodeId)>>,
}

impl ReportedStatus {
    /// True if the node has missed no writes and may serve reads.
    pub fn is_in_sync(&self) -> bool {
        self.in_sync.load(Ordering::Relaxed)
    }

    /// True if every span has all its replicas, as reported by `/cluster/in_sync`.
    pub fn is_fully_replicated(&self) -> bool {
        self.is_fully_replicated.load(Ordering::Relaxed)
    }

    pub fn take_led_terms(&self) -> Vec<(u64, NodeId)> {
        std::mem::take(&mut self.led_terms.lock())
    }

    /// Follows every change of the node's Raft state, until Raft stops.
    async fn watch_leadership(self: Arc<Self>, node: Arc<ClusterNode>) {
        let record = |view: &ConsensusView| {
            self.led_terms
                .lock()
                .extend(view.is_leader.then(|| (view.term, node.id())));
            false
        };
        let _ = node.wait_for_consensus(record).await;
    }

    fn set(&self, in_sync: bool, is_fully_replicated: bool) {
        self.in_sync.store(in_sync, Ordering::Relaxed);
        self.is_fully_replicated.store(is_fully_replicated, Ordering::Relaxed);
    }

    /// Periodically samples the status of the node.
    async fn poll_node(self: Arc<Self>, node: Arc<ClusterNode>) {
        loop {
            let replication = node.replication_status();
            self.set(
                node.in_sync(),
                replication.is_some_and(|replication| replication.is_fully_replicated()),
            );
            sleep(STATUS_POLL_INTERVAL).await;
        }
    }
}

/// Interval between two samples of a node's status.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(20);

struct IdentityResolver;

#[boxed_async]
impl PeerResolver for IdentityResolver {
    async fn resolve(&self, peer: &str) -> Vec<String> {
        vec![peer.to_owned()]
    }
}

/// The machine of a storage node: the state that survives the node's crashes.
#[derive(Clone)]
pub struct SimMachine {
    pub host: String,
    zone: String,
    pub store: SimStore,
    disk: Arc<Mutex<RaftDisk>>,
    consensus: ConsensusConfig,
    slots: u16,
    rebalance_limits: RebalanceLimits,
    /// Time after which a node that is down is replaced by the others.
    repair_after: Option<Duration>,
    peers: Vec<String>,
    /// When the node first starts, relative to the start of the simulation.
    start_delay: Duration,
    shutdown: Arc<ShutdownSignals>,
    pub status: Arc<ReportedStatus>,
    /// True if `status` is kept up to date. With many slots, that would take most of the simulation's run time.
    polls_status: bool,
    snapshot: Arc<Mutex<Option<MachineSnapshot>>>,
}

/// A snapshot of a machine: its store and its Raft disk.
type MachineSnapshot = (DiskImage, Arc<MemoryDisk>);

/// The Raft disk, and the node identity that is stored on it.
#[derive(Clone)]
struct RaftDisk {
    meta: Arc<MemoryDisk>,
    incarnation: Incarnation,
    /// Generates the node id of the next disk.
    rng: SimRng,
}

impl RaftDisk {
    /// Creates an empty disk. The caller numbers the incarnations, so that each is unique.
    fn new(mut rng: SimRng, incarnation: Incarnation) -> Self {
        let node = NodeId(rng.next());
        Self {
            meta: Arc::new(MemoryDisk::for_node(node, Duration::from_millis(2))),
            incarnation,
            rng,
        }
    }
}

/// Signals for a graceful shutdown: the request, and the node's confirmation that it can be powered off.
#[derive(Default)]
struct ShutdownSignals {
    requested: Notify,
    completed: AtomicBool,
    /// True if the process has exited on its own.
    failed: AtomicBool,
}

impl ShutdownSignals {
    /// Marks the process as exited, and blocks until the host is restarted.
    async fn fail(&self) -> turmoil::Result {
        self.failed.store(true, Ordering::Relaxed);
        std::future::pending().await
    }
}

pub fn addr(host: &str) -> String {
    format!("{host}:{PORT}")
}

impl SimMachine {
    pub fn new(seed: u64, index: usize, hosts: &[String]) -> Self {
        let scenario = Scenario { seed };
        let mut rng = SimRng::new(seed, 300 + index as u64);
        let disk = RaftDisk::new(rng.clone(), Incarnation(index as u128 + 1));
        // Skip the number that the disk has used.
        rng.next();
        // The Raft library picks a random election timeout between two bounds at each start. Here the seed fixes it.
        // The timeouts of different nodes are far apart, so that split votes are rare.
        let election = Duration::from_millis(250 * index as u64) + rng.millis(525, 535);
        Self {
            host: hosts[index].clone(),
            zone: scenario.zone(index),
            store: SimStore::new(SimRng::new(seed, 100 + index as u64), scenario.disk(index)),
            disk: Arc::new(Mutex::new(disk)),
            repair_after: Some(if scenario.repairs() {
                REPAIR_AFTER
            } else {
                LATE_REPAIR_AFTER
            }),
            consensus: ConsensusConfig {
                election_min: election,
                election_max: election + Duration::from_millis(1),
                ..ConsensusConfig::default()
            },
            slots: SLOTS,
            rebalance_limits: RebalanceLimits { per_node: 2, slots: 3 },
            peers: hosts.iter().take(INITIAL_NODES).map(|host| addr(host)).collect(),
            start_delay: if index < INITIAL_NODES {
                Duration::ZERO
            } else {
                Duration::from_secs(10) + SimRng::new(seed, 200 + index as u64).millis(1, 20_000)
            },
            shutdown: Arc::default(),
            status: Arc::default(),
            polls_status: true,
            snapshot: Arc::default(),
        }
    }

    /// Creates a machine that starts immediately, with the production defaults for slots, limits and timers. All hosts
    /// except the last bootstrap the cluster.
    pub fn with_production_defaults(seed: u64, index: usize, hosts: &[String]) -> Self {
        Self {
            peers: hosts[..hosts.len() - 1].iter().map(|host| addr(host)).collect(),
            polls_status: false,
            consensus: ConsensusConfig::default(),
            slots: 1_024,
            rebalance_limits: RebalanceLimits { per_node: 1, slots: 64 },
            repair_after: None,
            start_delay: Duration::ZERO,
            ..Self::new(seed, index, hosts)
        }
    }

    /// Simulates a power loss.
    pub fn crash(&self) {
        self.disk.lock().meta.crash();
        self.store.crash();
    }

    /// Replaces the disk with an empty one. The node must not be running.
    pub fn wipe_disk(&self) {
        self.store.wipe();
        let mut disk = self.disk.lock();
        let incarnation = Incarnation(disk.incarnation.0 + 100);
        *disk = RaftDisk::new(disk.rng.clone(), incarnation);
    }

    /// Takes a snapshot of the machine.
    pub fn take_snapshot(&self) {
        let meta = Arc::new(self.disk.lock().meta.copy());
        *self.snapshot.lock() = Some((self.store.image(), meta));
    }

    /// Rolls the machine back to its snapshot. The node must not be running.
    pub fn roll_back(&self) {
        if let Some((image, meta)) = self.snapshot.lock().take() {
            self.store.roll_back(image);
            self.disk.lock().meta = meta;
        }
    }

    /// Makes writes to the Raft disk fail, or succeed again.
    pub fn set_disk_full(&self, full: bool) {
        self.disk.lock().meta.set_failing(full);
    }

    /// True if the process has exited on its own since the last call.
    pub fn take_failed(&self) -> bool {
        self.shutdown.failed.swap(false, Ordering::Relaxed)
    }

    /// Asks the node to shut down gracefully.
    pub fn request_shutdown(&self) {
        self.shutdown.requested.notify_waiters();
    }

    /// True if the node has completed a graceful shutdown since the last call.
    pub fn take_shutdown_completed(&self) -> bool {
        self.shutdown.completed.swap(false, Ordering::Relaxed)
    }

    /// Runs the node until it fails or is stopped.
    pub async fn run(self, network: SimNetwork, running: RunningNodes) -> turmoil::Result {
        network.set_running(addr(&self.host), true);
        sleep(
            self.start_delay
                .saturating_sub(turmoil::sim_elapsed().unwrap_or_default()),
        )
        .await;
        let disk = self.disk.lock().clone();
        let params = ClusterNodeParams {
            info: LocalNodeInfo {
                addr: addr(&self.host),
                zone: self.zone,
                weight: Default::default(),
                incarnation: disk.incarnation,
                standalone: false,
                is_restored: false,
                settings: ClusterSettings {
                    replication_factor: 2,
                    slots: self.slots,
                    retention_seconds: 7 * 86_400,
                },
                flags: ExplicitFlags::default(),
            },
            discovery: PeerDiscovery {
                expected_nodes: self.peers.len(),
                peers: self.peers,
                resolver: Arc::new(IdentityResolver),
            },
            consensus: self.consensus,
            rebalancing: RebalanceConfig {
                limits: self.rebalance_limits,
                grace: EPOCH_GRACE,
                repair_after: self.repair_after,
            },
            disk: disk.meta,
            peers: Arc::new(network.clone()),
            store: Arc::new(self.store.clone()),
        };
        let Ok(cluster) = ClusterNode::start(params).await.map(Arc::new) else {
            return self.shutdown.fail().await;
        };
        self.status.set(false, false);
        if self.polls_status {
            tokio::spawn(self.status.clone().watch_leadership(cluster.clone()));
            tokio::spawn(self.status.poll_node(cluster.clone()));
        }
        running.lock().insert(self.host.clone(), cluster.clone());
        let local = Arc::new(LocalNode::new(
            Arc::new(self.store.clone()),
            self.store.clone(),
            cluster.clone(),
            EPOCH_GRACE,
        ));
        let peers = peer_lookup(cluster.clone(), network.clone());
        let config = transfer_config();
        let _transfers = TransferWorker::start(
            cluster.clone(),
            Arc::new(self.store.clone()),
            peers.clone(),
            local.written_bytes(),
            &config,
        );
        tokio::spawn(apply_state_changes(cluster.clone(), local.clone(), self.store.clone()));
        tokio::spawn(self.store.clone().report_erasures(cluster.clone()));
        let recipients = hint_recipient_lookup(peers, cluster.clone());
        let _delivery = HintDelivery::start(self.store, recipients, cluster.clone().hint_actions(), 0);
        let handler = Arc::new(RpcHandler {
            cluster: cluster.clone(),
            local,
        });
        let shutdown = async {
            self.shutdown.requested.notified().await;
            cluster.transfer_leadership().await;
            cluster.relinquish_lease().await;
            self.shutdown.completed.store(true, Ordering::Relaxed);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            served = network.serve(addr(&self.host), handler) => Ok(served?),
            _ = cluster.failed() => self.shutdown.fail().await,
            () = shutdown => Ok(()),
        }
    }
}

/// Returns a transfer configuration without rate limits.
fn transfer_config() -> TransferConfig {
    TransferConfig {
        cluster_transfer_bytes_per_second: ByteSize::mib(0),
        cluster_balance_share: 0.0,
        cluster_restore_share: 0.0,
        cluster_transfers_per_node: 2,
        cluster_transfer_slots: 3,
        cluster_repair_after: Period::from_secs(0),
        cluster_epoch_grace: Period::from_secs(EPOCH_GRACE.as_secs()),
        cluster_max_disk_usage_percent: 0,
    }
}

async fn apply_state_changes(cluster: Arc<ClusterNode>, local: Arc<LocalNode>, store: SimStore) {
    let mut states = cluster.states();
    loop {
        let state = states.borrow_and_update().clone();
        if let Some(state) = state {
            local.on_state_applied(&state);
            store.drop_days_before(state.oldest_day);
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

fn peer_lookup(cluster: Arc<ClusterNode>, network: SimNetwork) -> PeerLookup {
    Arc::new(move |id| {
        let state = cluster.state()?;
        Some(network.client(&state.member(id)?.addr) as Arc<dyn PeerNode>)
    })
}
