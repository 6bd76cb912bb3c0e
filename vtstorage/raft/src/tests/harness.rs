//! Test harness: an in-process cluster whose nodes can be killed and restarted.

use super::net::{MemoryPeerConnector, MemoryPeerNetwork};
use crate::disk::{MemoryDisk, MetaDisk, RocksDisk};
use crate::grpc::{self, RemotePeers};
use crate::{
    ClusterNode, ClusterNodeParams, ConsensusConfig, LocalNodeInfo, LocalStore, Peer, PeerConnector, PeerDiscovery,
    PeerResolver,
};
use common_cluster::{ClusterSettings, ClusterState, Incarnation, NodeId, NodeWeight, ResolvedFlags};
use common_macros::boxed_async;
use common_model::date::Date;
use common_server::http::{ConnectionLimits, HttpApp, ServerLifecycle, serve};
use common_server::rpc::{NodeCredentials, with_auth};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Timeout for all waits. Longer than any step should take.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two attempts of a retry loop.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until the state of `node` satisfies a condition, and returns that state.
pub(super) async fn wait_for_state(node: &ClusterNode, is_met: impl Fn(&ClusterState) -> bool) -> Arc<ClusterState> {
    let mut states = node.states();
    let met = states.wait_for(|state| state.as_deref().is_some_and(&is_met));
    let state = timeout(TEST_TIMEOUT, met)
        .await
        .expect("timed out")
        .expect("the node should be running")
        .clone();
    state.expect("the node should have a state")
}

/// Polls until a condition holds. For conditions that have no change notification.
pub(super) async fn wait_until(description: &str, mut is_met: impl AsyncFnMut() -> bool) {
    let polled = async {
        while !is_met().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TEST_TIMEOUT, polled)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {description}"));
}

/// A store whose reported contents are set by the test.
#[derive(Default)]
pub(super) struct FakeStore {
    pub(super) hints: Mutex<BTreeMap<NodeId, u64>>,
    pub(super) corrupt_parts: AtomicU32,
    pub(super) sync_marker: AtomicU64,
    pub(super) full: AtomicBool,
    pub(super) first_day: AtomicU32,
    /// Number of days that its clock is ahead of [`TODAY`].
    pub(super) days_ahead: AtomicU32,
    /// Replaces [`TODAY`] as the newest day that has spans.
    pub(super) newest_day: Mutex<Option<Date>>,
}

pub(super) const TODAY: Date = Date(20_000);

impl LocalStore for FakeStore {
    fn hints_for(&self, node: NodeId) -> u64 {
        self.hints.lock().get(&node).copied().unwrap_or(0)
    }

    fn healthy(&self) -> bool {
        true
    }

    fn corrupt_parts(&self) -> u32 {
        self.corrupt_parts.load(Ordering::Relaxed)
    }

    fn last_sync_marker(&self) -> u64 {
        self.sync_marker.load(Ordering::Relaxed)
    }

    fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    fn first_day_that_fits(&self) -> Date {
        Date(self.first_day.load(Ordering::Relaxed))
    }

    fn today(&self) -> Date {
        TODAY + self.days_ahead.load(Ordering::Relaxed)
    }

    fn last_day(&self) -> Date {
        self.today() + 2
    }

    fn newest_day(&self) -> Date {
        self.newest_day.lock().unwrap_or(TODAY)
    }
}

struct IdentityResolver;

#[boxed_async]
impl PeerResolver for IdentityResolver {
    async fn resolve(&self, peer: &str) -> Vec<String> {
        vec![peer.to_owned()]
    }
}

/// How the nodes of a test cluster are connected, and where they store their state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TestBackend {
    Memory,
    /// gRPC on the loopback interface, and RocksDB.
    Sockets,
}

/// A simulated machine: everything that outlives a node's process.
pub(super) struct TestHost {
    /// With sockets, the address of the listener that the first process gets.
    pub(super) addr: String,
    /// Replaces `addr` as the address that the node advertises.
    pub(super) advertised_addr: Option<String>,
    pub(super) disk: Arc<MemoryDisk>,
    root: TempDir,
    listener: Option<std::net::TcpListener>,
    server: Option<JoinHandle<()>>,
    pub(super) store: Arc<FakeStore>,
    pub(super) incarnation: u128,
    pub(super) standalone: bool,
    pub(super) is_restored: bool,
    pub(super) zone: &'static str,
    pub(super) weight: NodeWeight,
    pub(super) node: Option<ClusterNode>,
}

impl TestHost {
    fn serve(&mut self, peer: Arc<dyn Peer>) {
        let first = self.listener.take();
        let listener = first.unwrap_or_else(|| std::net::TcpListener::bind(&self.addr).unwrap());
        self.server = Some(serve_on(listener, peer));
    }

    /// Takes over the disk of another host, but not its address.
    pub(super) fn take_disk(&mut self, other: TestHost) {
        self.disk = other.disk;
        self.root = other.root;
    }
}

/// Opens the disk, with retries: the tasks of a stopped node may hold it for a moment.
async fn open_when_free(path: &Path) -> RocksDisk {
    let opened = Mutex::new(None);
    wait_until("the disk can be opened", async || {
        *opened.lock() = RocksDisk::open(path).ok();
        opened.lock().is_some()
    })
    .await;
    opened.into_inner().expect("the store should be open")
}

/// Returns a loopback address that no other cluster uses, so that nothing takes the port of a node while it is down.
fn unique_loopback_ip() -> Ipv4Addr {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Ipv4Addr::new(127, 1, high, low)
}

/// An in-process test cluster.
pub(super) struct RaftTestCluster {
    backend: TestBackend,
    pub(super) net: MemoryPeerNetwork,
    pub(super) hosts: Vec<TestHost>,
    pub(super) peers: Vec<String>,
    expected_nodes: usize,
    pub(super) config: ConsensusConfig,
    /// The flag values of nodes that are started from now on.
    pub(super) flags: ClusterSettings,
}

impl RaftTestCluster {
    /// Creates `nodes` hosts, of which `expected_nodes` bootstrap the cluster. No node is started.
    pub(super) fn new(backend: TestBackend, nodes: usize, expected_nodes: usize) -> Self {
        let ip = unique_loopback_ip();
        let listener = |_| std::net::TcpListener::bind((ip, 0)).unwrap();
        let listeners: Vec<_> = (0..nodes).map(listener).collect();
        let addrs: Vec<String> = listeners.iter().map(|l| l.local_addr().unwrap().to_string()).collect();
        let host = |(index, listener): (usize, std::net::TcpListener)| TestHost {
            addr: listener.local_addr().unwrap().to_string(),
            advertised_addr: None,
            listener: Some(listener),
            server: None,
            root: tempfile::tempdir().unwrap(),
            disk: Arc::default(),
            store: Arc::default(),
            incarnation: index as u128 + 1,
            standalone: false,
            is_restored: false,
            zone: "",
            weight: NodeWeight::default(),
            node: None,
        };
        Self {
            backend,
            net: MemoryPeerNetwork::default(),
            hosts: listeners.into_iter().enumerate().map(host).collect(),
            peers: addrs,
            expected_nodes,
            config: ConsensusConfig::default(),
            flags: ClusterSettings {
                replication_factor: 2,
                slots: 64,
                retention_seconds: 7 * 86_400,
            },
        }
    }

    /// Like [`Self::new`], but starts all nodes and waits until they are members.
    pub(super) async fn start_new(backend: TestBackend, nodes: usize) -> Self {
        let mut cluster = Self::new(backend, nodes, nodes);
        for index in 0..nodes {
            cluster.start(index).await;
        }
        for index in 0..nodes {
            wait_for_state(cluster.node(index), |state| state.members.len() == nodes).await;
        }
        cluster
    }

    pub(super) async fn start(&mut self, index: usize) {
        self.try_start(index).await.expect("the node should start");
    }

    pub(super) async fn try_start(&mut self, index: usize) -> std::io::Result<()> {
        let host = &mut self.hosts[index];
        let disk: Arc<dyn MetaDisk> = match self.backend {
            TestBackend::Memory => host.disk.clone(),
            TestBackend::Sockets => Arc::new(open_when_free(&host.root.path().join("meta")).await),
        };
        let peers: Arc<dyn PeerConnector> = match self.backend {
            TestBackend::Memory => Arc::new(MemoryPeerConnector {
                net: self.net.clone(),
                from: host.addr.clone(),
            }),
            TestBackend::Sockets => Arc::new(RemotePeers::new(NodeCredentials::default(), NodeCredentials::default())),
        };
        let node = ClusterNode::start(ClusterNodeParams {
            info: LocalNodeInfo {
                addr: host.advertised_addr.as_ref().unwrap_or(&host.addr).clone(),
                zone: host.zone.to_owned(),
                weight: host.weight,
                incarnation: Incarnation(host.incarnation),
                standalone: host.standalone,
                is_restored: host.is_restored,
                settings: self.flags.clone(),
                flags: ResolvedFlags::from(&self.flags).into(),
            },
            discovery: PeerDiscovery {
                peers: self.peers.clone(),
                expected_nodes: self.expected_nodes,
                resolver: Arc::new(IdentityResolver),
            },
            consensus: self.config.clone(),
            rebalancing: Default::default(),
            disk,
            peers,
            store: host.store.clone(),
        });
        let node = node.await?;
        match self.backend {
            TestBackend::Memory => self.net.register(&host.addr, node.peer()),
            TestBackend::Sockets => host.serve(node.peer()),
        }
        host.node = Some(node);
        Ok(())
    }

    pub(super) fn node(&self, index: usize) -> &ClusterNode {
        self.hosts[index].node.as_ref().expect("the node should be running")
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &ClusterNode> {
        self.hosts.iter().filter_map(|host| host.node.as_ref())
    }

    /// Stops a node as if by a power failure.
    pub(super) async fn kill(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        self.net.unregister(&host.addr);
        if let Some(server) = host.server.take() {
            server.abort();
            assert!(
                server.await.is_err_and(|end| end.is_cancelled()),
                "the server must run until it is aborted"
            );
        }
        if let Some(node) = host.node.take() {
            node.shutdown().await;
        }
        host.disk.crash();
    }

    /// Makes nodes start without configured peers from now on.
    pub(super) fn clear_peers(&mut self) {
        self.peers.clear();
    }

    /// Returns the index of the leader, once all running nodes agree on it.
    pub(super) async fn leader(&self) -> usize {
        let common_leader = || {
            let leaders: BTreeSet<Option<NodeId>> = self.running().map(|node| node.consensus().leader).collect();
            let leader = leaders.first().copied().flatten().filter(|_| leaders.len() == 1)?;
            let is_leader = |host: &TestHost| host.node.as_ref().is_some_and(|node| node.id() == leader);
            self.hosts.iter().position(is_leader)
        };
        let found = Mutex::new(None);
        wait_until("all nodes agree on a leader", async || {
            *found.lock() = common_leader();
            found.lock().is_some()
        })
        .await;
        found.into_inner().expect("a leader should be elected")
    }

    /// Waits until every running node sees this number of voters and has a state.
    pub(super) async fn wait_for_voters(&self, voters: usize) {
        for node in self.running() {
            let waited = node.wait_for_consensus(|view| view.voters.len() == voters && !view.changing);
            timeout(TEST_TIMEOUT, waited)
                .await
                .expect("timed out")
                .expect("Raft should be running");
            wait_for_state(node, |_| true).await;
        }
    }

    pub(super) async fn wait_until_in_sync(&self) {
        wait_until("all nodes are in sync", async || {
            self.running().all(ClusterNode::in_sync)
        })
        .await;
    }
}

/// Serves `peer` over gRPC.
pub(super) fn serve_on(listener: std::net::TcpListener, peer: Arc<dyn Peer>) -> JoinHandle<()> {
    listener.set_nonblocking(true).unwrap();
    let listener = TcpListener::from_std(listener).unwrap();
    let app = HttpApp::bare(with_auth(
        grpc::routes(peer).into_axum_router(),
        NodeCredentials::default(),
    ));
    let limits = ConnectionLimits {
        idle_timeout: TEST_TIMEOUT,
        drain_timeout: TEST_TIMEOUT,
        max_connections: 1_000,
        ..ConnectionLimits::DEFAULT
    };
    tokio::spawn(serve("test", listener, app, ServerLifecycle::new(), limits))
}
