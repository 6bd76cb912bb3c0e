//! A cluster of real processes for tests: storage, insert and select nodes on the loopback interface, each on an address
//! that it keeps over restarts.

use crate::load::MAX_TRACES;
use crate::netns::Network;
use crate::process::{Options, PATIENCE, Program, Server};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// That of [`Layout::with_secret`].
pub const SECRET: &str = "the secret of this cluster, long enough";

/// The clusters that run and have a [`Turn`].
static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// Held by a test while its cluster runs.
#[derive(Debug)]
#[must_use]
pub struct Turn(());

/// Waits for the turn of a test: clusters that shared too few cores would time each other out. Where each test is a
/// process, `.config/nextest.toml` sees to that.
pub fn turn() -> Turn {
    let most = thread::available_parallelism().map_or(1, usize::from);
    let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let free = ENDED.wait_while(running, |running| *running >= most);
    *free.unwrap_or_else(PoisonError::into_inner) += 1;
    Turn(())
}

impl Drop for Turn {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        ENDED.notify_one();
    }
}

/// How a cluster is made.
#[derive(Clone, Debug)]
pub struct Layout {
    pub storage: usize,
    pub insert: usize,
    pub select: usize,
    pub replication_factor: u8,
    /// More flags for the storage nodes
    pub storage_flags: Vec<String>,
    /// More flags for the insert nodes
    pub insert_flags: Vec<String>,
    /// More flags for the select nodes
    pub select_flags: Vec<String>,
    /// The data of the first storage nodes, where they have some
    pub data: Vec<PathBuf>,
    /// The snapshots that the storage nodes begin with, one for each
    pub restore_from: Vec<PathBuf>,
    /// The folder of the programs, if they are not those of today
    pub programs: Option<PathBuf>,
    /// The certificate in PEM of the authority to trust, where all nodes speak TLS
    pub authority: Option<String>,
}

impl Default for Layout {
    fn default() -> Self {
        Self {
            storage: 3,
            insert: 1,
            select: 1,
            replication_factor: 2,
            storage_flags: Vec::new(),
            insert_flags: Vec::new(),
            authority: None,
            select_flags: vec![format!("--search.maxTraces={MAX_TRACES}")],
            data: Vec::new(),
            restore_from: Vec::new(),
            programs: None,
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

impl Layout {
    pub fn replication_factor(mut self, factor: u8) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Insert and select nodes, as many of each.
    pub fn front_nodes(mut self, nodes: usize) -> Self {
        (self.insert, self.select) = (nodes, nodes);
        self
    }

    /// All nodes prove to each other that they know [`SECRET`], which is written into `folder`.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn with_secret(mut self, folder: &Path) -> Self {
        let file = folder.join("secret");
        std::fs::write(&file, SECRET).expect("a file for the secret");
        for flags in [&mut self.storage_flags, &mut self.insert_flags, &mut self.select_flags] {
            flags.push(format!("--cluster.secretFile={}", file.display()));
        }
        self
    }

    /// Starts the cluster on the loopback interface and waits until it is formed and all nodes serve.
    ///
    /// # Panics
    /// With the log of a node that does not come up.
    pub fn start(self) -> Cluster {
        self.start_at(&mut Place::on_loopback)
    }

    /// As [`Self::start`], on hosts of `network`: those of the storage nodes, then of the insert, then of the select nodes.
    ///
    /// # Panics
    /// With the log of a node that does not come up.
    pub fn start_on(self, network: &Network, hosts: &[u8]) -> Cluster {
        let mut places = hosts.iter().zip(FIRST_PORT..);
        self.start_at(&mut move || {
            let (host, port) = places.next().expect("a host for each node");
            Place {
                addr: (network.addr(*host), port).into(),
                prefix: network.prefix(*host).into(),
            }
        })
    }

    fn start_at(self, next: &mut dyn FnMut() -> Place) -> Cluster {
        let mut take = |count: usize| -> Vec<Place> { (0..count).map(|_| next()).collect() };
        let (storage, insert, select) = (take(self.storage), take(self.insert), take(self.select));
        let peers: Vec<String> = storage.iter().map(|place| place.addr.to_string()).collect();
        let peers = peers.join(",");
        let storage = start_all(storage.iter().enumerate().map(|(at, place)| {
            let options = self.storage_node(place, &peers);
            let snapshot = self.restore_from.get(at).map(|path| path.display());
            let restore = snapshot.map(|path| format!("--storage.restoreFrom={path}"));
            let options = restore.into_iter().fold(options, Options::flag);
            match self.data.get(at) {
                Some(data) => options.data_dir(data),
                None => options,
            }
        }));
        let insert = insert
            .iter()
            .map(|place| front_node(Program::Insert, place, &peers, &self.insert_flags));
        let select = select
            .iter()
            .map(|place| front_node(Program::Select, place, &peers, &self.select_flags));
        let mut front = start_all(insert.chain(select).map(|options| self.as_all(options)));
        let select = front.split_off(self.insert);
        let cluster = Cluster {
            storage,
            insert: front,
            select,
        };
        cluster.wait_in_sync();
        cluster
    }

    fn storage_node(&self, place: &Place, peers: &str) -> Options {
        let options = place
            .options(Program::Storage)
            .flag(format!("--cluster.peers={peers}"))
            .flag(format!("--cluster.advertiseAddr={}", place.addr))
            .flag(format!("--replicationFactor={}", self.replication_factor));
        self.as_all(self.storage_flags.iter().fold(options, Options::flag))
    }

    /// With what all nodes have in common.
    fn as_all(&self, options: Options) -> Options {
        let options = match &self.authority {
            Some(authority) => options.trusting(authority),
            None => options,
        };
        match &self.programs {
            Some(folder) => options.from_folder(folder),
            None => options,
        }
    }
}

/// Starts servers at the same time, and waits until all of them listen.
fn start_all(servers: impl Iterator<Item = Options>) -> Vec<Server> {
    thread::scope(|scope| {
        let starting: Vec<_> = servers.map(|options| scope.spawn(move || options.start())).collect();
        let started = starting.into_iter().map(|server| server.join().expect("a server"));
        started.collect()
    })
}

/// The port of the first node, where nodes have hosts of their own.
const FIRST_PORT: u16 = 10_491;

/// Where a node runs.
struct Place {
    addr: SocketAddr,
    prefix: Vec<String>,
}

/// An address of the loopback interface that this process has for itself. Its nodes listen there: at an address that all
/// use, others could take a node's port while it is away.
pub fn own_host() -> Ipv4Addr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, 128 | high, middle, low)
}

impl Place {
    /// Each time at another port.
    fn on_loopback() -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(20_000);
        let port = NEXT.fetch_add(1, Ordering::Relaxed);
        Self {
            addr: (own_host(), port).into(),
            prefix: Vec::new(),
        }
    }

    fn options(&self, program: Program) -> Options {
        Options::of(program).addr(self.addr).prefix(self.prefix.clone())
    }
}

fn front_node(program: Program, place: &Place, peers: &str, flags: &[String]) -> Options {
    let options = place.options(program).flag(format!("--storageNode={peers}"));
    flags.iter().fold(options, Options::flag)
}

impl Cluster {
    /// Starts another select node, on any free port.
    ///
    /// # Panics
    /// With its log, when it does not come up.
    pub fn another_select(&self, flags: &[String]) -> Server {
        let peers: Vec<String> = self.storage.iter().map(|node| node.http_addr().to_string()).collect();
        let options = Options::of(Program::Select).flag(format!("--storageNode={}", peers.join(",")));
        flags.iter().fold(options, Options::flag).start()
    }

    /// Starts another storage node, which joins the cluster, with the flags of the others.
    ///
    /// # Panics
    /// With its log, when it does not come up.
    pub fn join(&mut self, layout: &Layout) {
        let peers: Vec<String> = self.storage.iter().map(|node| node.http_addr().to_string()).collect();
        let place = Place::on_loopback();
        self.storage.push(layout.storage_node(&place, &peers.join(",")).start());
    }

    /// Has the first storage node carry out an order, and its answer.
    ///
    /// # Panics
    /// When it is refused.
    pub fn order(&self, path: &str, body: &Value) -> Value {
        let (status, answer) = self.storage[0].order(path, "application/json", body.to_string().as_bytes());
        assert_eq!(status, 200, "{path}: {answer}");
        serde_json::from_str(&answer).expect("an answer in JSON")
    }

    /// Waits until all spans lie where their slots' owners are, and nowhere else.
    ///
    /// # Panics
    /// When they do not within [`PATIENCE`].
    pub fn wait_until_moved(&self) {
        self.wait("all is moved", || {
            let transfers = self.status("/cluster/transfers");
            let left = transfers["slots_left"].as_u64();
            let epochs = (transfers["epoch"].as_u64(), transfers["sealed"].as_u64());
            left == Some(0) && epochs.0 == epochs.1.map(|sealed| sealed + 1)
        });
        self.wait("nobody holds what is not his", || {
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

    /// The spans that each storage node holds.
    pub fn spans(&self) -> Vec<u64> {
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

    /// What the first storage node that answers says at `path`.
    ///
    /// # Panics
    /// When none answers.
    pub fn status(&self, path: &str) -> Value {
        let answers = self.storage.iter().filter_map(|node| node.try_get(path));
        let mut answers = answers.filter(|(status, _)| *status == 200);
        let (_, body) = answers
            .next()
            .unwrap_or_else(|| panic!("no storage node answers {path}"));
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
    }

    /// Waits until all members are live and in sync.
    ///
    /// # Panics
    /// When they are not within [`PATIENCE`].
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
    /// When they do not within [`PATIENCE`].
    pub fn wait_for_equal_digests(&self) {
        self.wait("replicas hold the same", || {
            let digests: BTreeMap<String, Value> = self.storage.iter().map(digest).collect();
            let placement = self.status("/cluster/slots");
            let slots = placement["slots"].as_array().expect("slots");
            slots.iter().all(|slot| {
                let replicas = slot["replicas"].as_array().expect("replicas").iter();
                // The node that was asked may not know yet who has taken the place of another one.
                let held = |id: &Value| Some(&digests.get(id.as_str()?)?[slot["slot"].to_string()]);
                let held: Option<Vec<&Value>> = replicas.map(held).collect();
                held.is_some_and(|held| held.iter().all(|one| *one == held[0]))
            })
        });
    }

    /// Waits for a condition.
    ///
    /// # Panics
    /// With what the cluster says of its members, when it does not hold within [`PATIENCE`].
    pub fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !holds() {
            let status = || self.status("/cluster/members");
            assert!(Instant::now() < deadline, "not so in time: {what}: {}", status());
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// The place of the storage node that leads. For a moment there may be none: see [`Self::wait_for_leader`].
    pub fn leader(&self) -> Option<usize> {
        // Its metric is behind.
        let leads = |view: &str| view.contains(r#""is_leader":true"#);
        self.storage
            .iter()
            .position(|node| node.try_get("/cluster/raft").is_some_and(|(_, view)| leads(&view)))
    }

    /// Waits until a storage node leads, and gives its place.
    ///
    /// # Panics
    /// When none does within [`PATIENCE`].
    pub fn wait_for_leader(&self) -> usize {
        let mut leader = None;
        self.wait("a node leads", || {
            leader = self.leader();
            leader.is_some()
        });
        leader.expect("a leader")
    }
}

/// A node's id with the digest of what it holds, by slot.
fn digest(node: &Server) -> (String, Value) {
    let mut answer = node.get_json("/internal/digest");
    (
        answer["node"].as_str().expect("an id").to_owned(),
        answer["slots"].take(),
    )
}
