//! A test cluster of real processes: storage, insert and select nodes on the loopback interface. Each node keeps its
//! address across restarts.

use crate::load::{MAX_TRACES, throttle};
use crate::netns::IsolatedNetwork;
use crate::process::{Server, ServerBinary, ServerOptions, TEST_TIMEOUT};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The cluster secret used by [`ClusterLayout::with_secret`].
pub const SECRET: &str = "the secret of this cluster, long enough";

/// The number of slots of a production cluster.
pub const PRODUCTION_SLOTS: u16 = 1_024;

/// Number of running clusters that hold a [`ClusterPermit`].
static RUNNING_CLUSTERS: Mutex<usize> = Mutex::new(0);
static PERMIT_RELEASED: Condvar = Condvar::new();

/// A permit that a test holds while its cluster runs.
#[derive(Debug)]
#[must_use]
pub struct ClusterPermit(());

/// Blocks until this test may start a cluster. Clusters that share too few cores cause each other to time out. When
/// each test runs in its own process, `.config/nextest.toml` enforces the limit instead.
pub fn acquire_cluster_permit() -> ClusterPermit {
    let max_clusters = thread::available_parallelism().map_or(1, usize::from);
    let running = RUNNING_CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let guard = PERMIT_RELEASED.wait_while(running, |running| *running >= max_clusters);
    *guard.unwrap_or_else(PoisonError::into_inner) += 1;
    ClusterPermit(())
}

impl Drop for ClusterPermit {
    fn drop(&mut self) {
        *RUNNING_CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        PERMIT_RELEASED.notify_one();
    }
}

/// Configuration of a test cluster.
#[derive(Clone, Debug)]
pub struct ClusterLayout {
    pub storage: usize,
    pub insert: usize,
    pub select: usize,
    pub replication_factor: u8,
    /// Unoptimized binaries spend much of their time per slot, so only `make test-long` defaults to
    /// [`PRODUCTION_SLOTS`]. It is ignored with `binary_dir`, because not every release has the flag.
    pub slots: u16,
    /// Extra flags for the storage nodes.
    pub storage_flags: Vec<String>,
    /// Extra environment variables for the storage nodes.
    pub storage_env: Vec<(&'static str, PathBuf)>,
    /// Extra flags for the insert nodes.
    pub insert_flags: Vec<String>,
    /// Extra flags for the select nodes.
    pub select_flags: Vec<String>,
    /// Existing data directories for the first storage nodes, if any, including those that join later.
    pub data_dirs: Vec<PathBuf>,
    /// Snapshots or backup URLs to restore from, one per storage node.
    pub restore_from: Vec<PathBuf>,
    /// Directory of the binaries, if not those of the current build.
    pub binary_dir: Option<PathBuf>,
    /// PEM certificate of the CA to trust, if the nodes use TLS.
    pub ca_pem: Option<String>,
}

impl Default for ClusterLayout {
    fn default() -> Self {
        Self {
            storage: 3,
            insert: 1,
            select: 1,
            replication_factor: 2,
            slots: crate::short_or_long(64, PRODUCTION_SLOTS),
            storage_flags: Vec::new(),
            storage_env: Vec::new(),
            insert_flags: Vec::new(),
            ca_pem: None,
            select_flags: vec![format!("--search.maxTraces={MAX_TRACES}")],
            data_dirs: Vec::new(),
            restore_from: Vec::new(),
            binary_dir: None,
        }
    }
}

/// A running cluster. Its processes are killed when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    pub storage: Vec<Server>,
    pub insert: Vec<Server>,
    pub select: Vec<Server>,
}

impl ClusterLayout {
    pub fn replication_factor(mut self, factor: u8) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Makes each transfer move one in `one_in` of the slots.
    pub fn transfer_share(mut self, one_in: u16) -> Self {
        self.storage_flags
            .push(format!("--cluster.transferSlots={}", self.slots / one_in));
        self
    }

    /// Sets the number of insert nodes and of select nodes to `nodes` each.
    pub fn stateless_nodes(mut self, nodes: usize) -> Self {
        (self.insert, self.select) = (nodes, nodes);
        self
    }

    /// Makes all nodes authenticate each other with [`SECRET`], which is written to a file in `folder`.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn with_secret(mut self, folder: &Path) -> Self {
        let file = folder.join("secret");
        std::fs::write(&file, SECRET).expect("a file for the secret");
        for flags in [&mut self.storage_flags, &mut self.insert_flags, &mut self.select_flags] {
            flags.push(format!("--cluster.secretFile={}", file.display()));
        }
        self
    }

    /// Starts the cluster on the loopback interface and waits until it has formed and all nodes are serving.
    ///
    /// # Panics
    /// If a node fails to start. The message includes its log.
    pub fn start(self) -> Cluster {
        self.start_at(&mut NodeLocation::on_loopback)
    }

    /// Like [`Self::start`], but on hosts of `network`. `hosts` lists those of the storage nodes, then the insert
    /// nodes, then the select nodes. Nodes of the current build get a secret, and queries need no token.
    ///
    /// # Panics
    /// If a node fails to start. The message includes its log.
    pub fn start_on(mut self, network: &IsolatedNetwork, hosts: &[u8]) -> Cluster {
        if self.binary_dir.is_none() {
            self.select_flags.push("--auth.anonymousQueries".to_owned());
            self = self.with_secret(network.folder());
        }
        let mut endpoints = hosts.iter().zip(FIRST_PORT..);
        self.start_at(&mut move || {
            let (host, port) = endpoints.next().expect("a host for each node");
            NodeLocation {
                addr: (network.addr(*host), port).into(),
                prefix: network.command_prefix(*host).into(),
            }
        })
    }

    fn start_at(self, next_location: &mut dyn FnMut() -> NodeLocation) -> Cluster {
        let mut allocate = |count: usize| -> Vec<NodeLocation> { (0..count).map(|_| next_location()).collect() };
        let storage = allocate(self.storage);
        let insert = allocate(self.insert);
        let select = allocate(self.select);
        let peers: Vec<String> = storage.iter().map(|location| location.addr.to_string()).collect();
        let peers = peers.join(",");
        let storage = start_all(storage.iter().enumerate().map(|(index, location)| {
            let options = self.storage_options(location, &peers);
            let options = self.restore_flags(index).into_iter().fold(options, ServerOptions::flag);
            self.with_data_dir(options, index)
        }));
        let insert = insert
            .iter()
            .map(|location| stateless_node_options(ServerBinary::Insert, location, &peers, &self.insert_flags));
        let select = select
            .iter()
            .map(|location| stateless_node_options(ServerBinary::Select, location, &peers, &self.select_flags));
        let mut stateless = start_all(insert.chain(select).map(|options| self.with_common_options(options)));
        let select = stateless.split_off(self.insert);
        let cluster = Cluster {
            storage,
            insert: stateless,
            select,
        };
        cluster.wait_in_sync();
        cluster
    }

    fn with_data_dir(&self, options: ServerOptions, index: usize) -> ServerOptions {
        match self.data_dirs.get(index) {
            Some(data) => options.data_dir(data),
            None => options,
        }
    }

    fn restore_flags(&self, index: usize) -> Vec<String> {
        let Some(source) = self.restore_from.get(index).map(|path| path.display().to_string()) else {
            return Vec::new();
        };
        let mut flags = vec![format!("--storage.restoreFrom={source}")];
        if source.contains("://") {
            flags.push(format!("--storage.restoreNode=vtstorage-{index}"));
        }
        flags
    }

    fn storage_options(&self, location: &NodeLocation, peers: &str) -> ServerOptions {
        let mut options = location
            .options(ServerBinary::Storage)
            .flag(format!("--cluster.peers={peers}"))
            .flag(format!("--cluster.advertiseAddr={}", location.addr))
            .flag(format!("--replicationFactor={}", self.replication_factor));
        if self.binary_dir.is_none() && self.slots != PRODUCTION_SLOTS {
            options = options.flag(format!("--debug.slots={}", self.slots));
        }
        for (name, value) in &self.storage_env {
            options = options.env(name, value);
        }
        self.with_common_options(self.storage_flags.iter().fold(options, ServerOptions::flag))
    }

    /// Applies the options that are common to all nodes.
    fn with_common_options(&self, options: ServerOptions) -> ServerOptions {
        let options = match &self.ca_pem {
            Some(authority) => options.trust_ca(authority),
            None => options,
        };
        match &self.binary_dir {
            Some(folder) => options.binary_dir(folder),
            None => options,
        }
    }
}

/// Starts the servers concurrently and waits until all of them are listening.
fn start_all(servers: impl Iterator<Item = ServerOptions>) -> Vec<Server> {
    thread::scope(|scope| {
        let starting: Vec<_> = servers.map(|options| scope.spawn(move || options.start())).collect();
        let started = starting.into_iter().map(|server| server.join().expect("a server"));
        started.collect()
    })
}

/// Port of the first node when each node has its own host.
const FIRST_PORT: u16 = 10_491;

/// The address of a node, and the command prefix that runs it on its host.
struct NodeLocation {
    addr: SocketAddr,
    prefix: Vec<String>,
}

/// Returns a loopback address that is unique to this process. Its nodes listen there: on a shared address, another
/// process could take a node's port while the node is down.
pub fn unique_loopback_ip() -> Ipv4Addr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, 128 | high, middle, low)
}

/// Allocates a new port of [`unique_loopback_ip`] on each call.
pub fn next_loopback_addr() -> SocketAddr {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(20_000);
    (unique_loopback_ip(), NEXT_PORT.fetch_add(1, Ordering::Relaxed)).into()
}

impl NodeLocation {
    fn on_loopback() -> Self {
        Self {
            addr: next_loopback_addr(),
            prefix: Vec::new(),
        }
    }

    fn options(&self, binary: ServerBinary) -> ServerOptions {
        ServerOptions::for_binary(binary)
            .addr(self.addr)
            .prefix(self.prefix.clone())
    }
}

fn stateless_node_options(
    binary: ServerBinary,
    location: &NodeLocation,
    peers: &str,
    flags: &[String],
) -> ServerOptions {
    let options = location.options(binary).flag(format!("--storageNode={peers}"));
    flags.iter().fold(options, ServerOptions::flag)
}

impl Cluster {
    /// Starts an additional select node on any free port.
    ///
    /// # Panics
    /// If it fails to start. The message includes its log.
    pub fn start_extra_select(&self, flags: &[String]) -> Server {
        let peers: Vec<String> = self.storage.iter().map(|node| node.http_addr().to_string()).collect();
        let options =
            ServerOptions::for_binary(ServerBinary::Select).flag(format!("--storageNode={}", peers.join(",")));
        flags.iter().fold(options, ServerOptions::flag).start()
    }

    /// Starts an additional storage node with the same flags as the others. It joins the cluster.
    ///
    /// # Panics
    /// If it fails to start. The message includes its log.
    pub fn join(&mut self, layout: &ClusterLayout) {
        let peers: Vec<String> = self.storage.iter().map(|node| node.http_addr().to_string()).collect();
        let location = NodeLocation::on_loopback();
        let options = layout.storage_options(&location, &peers.join(","));
        self.storage.push(layout.with_data_dir(options, peers.len()).start());
    }

    /// Sends an admin request to the first storage node and returns the response.
    ///
    /// # Panics
    /// If the request is rejected.
    pub fn admin_request(&self, path: &str, body: &Value) -> Value {
        let (status, response) = self.storage[0].admin_request(path, "application/json", body.to_string().as_bytes());
        assert_eq!(status, 200, "{path}: {response}");
        serde_json::from_str(&response).expect("a JSON response")
    }

    /// Waits until rebalancing is complete: all spans are on the owners of their slots, and the other nodes have given
    /// them up.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_until_rebalanced(&self) {
        self.wait("rebalancing is complete", || {
            let transfers = self.status("/cluster/transfers");
            let left = transfers["slots_left"].as_u64();
            let epochs = (transfers["epoch"].as_u64(), transfers["sealed"].as_u64());
            left == Some(0) && epochs.0 == epochs.1.map(|sealed| sealed + 1)
        });
        self.wait_throttled("each node reports only the slots that it owns", || {
            let digests: BTreeMap<String, Value> = self.storage.iter().map(digest).collect();
            let placement = self.status("/cluster/slots");
            let slots = placement["slots"].as_array().cloned().unwrap_or_default();
            slots.iter().all(|slot| {
                let is_owner = |id: &str| {
                    slot["replicas"]
                        .as_array()
                        .is_some_and(|ids| ids.iter().any(|r| r == id))
                };
                let held = |held: &Value| !held[slot["slot"].to_string()].is_null();
                digests.iter().all(|(id, slots)| is_owner(id) || !held(slots))
            })
        });
    }

    /// Returns the number of spans on each storage node.
    pub fn span_counts(&self) -> Vec<u64> {
        let count = |node: &Server| {
            let (_, slots) = digest(node);
            let slots = slots.as_object().expect("slots");
            slots
                .values()
                .map(|slot| slot["spans"].as_u64().expect("a number"))
                .sum()
        };
        self.storage.iter().map(count).collect()
    }

    /// Base URLs of the insert nodes.
    pub fn insert_urls(&self) -> Vec<String> {
        self.insert.iter().map(|node| node.url("")).collect()
    }

    /// Returns the JSON response for `path` from the first storage node that responds with status 200.
    ///
    /// # Panics
    /// If no node does.
    pub fn status(&self, path: &str) -> Value {
        let responses = self.storage.iter().filter_map(|node| node.try_get(path));
        let mut responses = responses.filter(|(status, _)| *status == 200);
        let (_, body) = responses
            .next()
            .unwrap_or_else(|| panic!("no storage node responds to {path}"));
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
    }

    /// Waits until all members are live and in sync.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_in_sync(&self) {
        self.wait("all nodes are in sync", || {
            let members = self.status("/cluster/members");
            let members = members["members"].as_array().cloned().unwrap_or_default();
            members.len() == self.storage.len()
                && members
                    .iter()
                    .all(|member| member["in_sync"] == true && member["live"] == true)
        });
    }

    /// Waits until the replicas of each slot hold the same spans.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_for_equal_digests(&self) {
        self.wait_throttled("the replicas have equal digests", || {
            let digests: BTreeMap<String, Value> = self.storage.iter().map(digest).collect();
            let placement = self.status("/cluster/slots");
            let slots = placement["slots"].as_array().expect("slots");
            slots.iter().all(|slot| {
                let replicas = slot["replicas"].as_array().expect("replicas").iter();
                // The queried node may not know yet that one node has replaced another.
                let held = |id: &Value| Some(&digests.get(id.as_str()?)?[slot["slot"].to_string()]);
                let held: Option<Vec<&Value>> = replicas.map(held).collect();
                held.is_some_and(|held| held.iter().all(|slot_digest| *slot_digest == held[0]))
            })
        });
    }

    /// Polls until `condition` returns true.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`]. The message includes the status of the members.
    pub fn wait(&self, description: &str, mut condition: impl FnMut() -> bool) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !condition() {
            let status = || self.status("/cluster/members");
            assert!(
                Instant::now() < deadline,
                "timed out waiting until {description}: {}",
                status()
            );
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Like [`Self::wait`], for an expensive condition. Checking it continuously would starve the awaited work.
    fn wait_throttled(&self, description: &str, mut condition: impl FnMut() -> bool) {
        self.wait(description, || {
            let started = Instant::now();
            let is_met = condition();
            if !is_met {
                throttle(started.elapsed(), Duration::from_millis(50));
            }
            is_met
        });
    }

    /// Returns the index of the storage node that is the Raft leader. There may briefly be none: see
    /// [`Self::wait_for_leader`].
    pub fn leader(&self) -> Option<usize> {
        // The leader metric lags behind, so query the Raft status instead.
        let is_leader = |view: &str| view.contains(r#""is_leader":true"#);
        self.storage
            .iter()
            .position(|node| node.try_get("/cluster/raft").is_some_and(|(_, view)| is_leader(&view)))
    }

    /// Waits until a storage node is the leader and returns its index.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_for_leader(&self) -> usize {
        let mut leader = None;
        self.wait("a leader is elected", || {
            leader = self.leader();
            leader.is_some()
        });
        leader.expect("a leader")
    }
}

/// Returns a node's id and the per-slot digests of its spans.
fn digest(node: &Server) -> (String, Value) {
    let mut response = node.get_json("/internal/digest");
    (
        response["node"].as_str().expect("an id").to_owned(),
        response["slots"].take(),
    )
}
