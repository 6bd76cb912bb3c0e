//! A storage node as a host of the simulation: the production node over a store and a disk in memory.

use super::dice::Dice;
use super::store::{Image, Store};
use super::wire::{Callee, PORT, Wire};
use async_trait::async_trait;
use common::cluster::{GivenFlags, Incarnation, MoveLimits, NodeId, PeerNode, Settings};
use common::config::{ByteSize, Period};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use vtstorage::cluster::disk::MemoryDisk;
use vtstorage::cluster::{About, ClusterNode, ConsensusConfig, Membership, MoveConfig, Names, Search};
use vtstorage::hints::HintDelivery;
use vtstorage::node::{LocalNode, recipients};
use vtstorage::transfer::{Route, TransferConfig, Transfers};

pub const SLOTS: u16 = 16;
/// So many nodes make the cluster; others join it.
pub const FOUNDERS: usize = 3;
/// How long epochs stay open: as in production longer than requests may take.
const GRACE: Duration = Duration::from_secs(20);

/// With some seeds, others take the place of nodes that are away for so long.
const REPAIR_AFTER: Duration = Duration::from_secs(4);

/// The nodes that run, by host.
pub type Running = Arc<Mutex<BTreeMap<String, Arc<ClusterNode>>>>;

/// What a node says of itself, by the simulated clock. Outside of the hosts the real one goes on: on a slow machine that is
/// ahead, and all leases seem to have run out.
#[derive(Default)]
pub struct Said {
    in_sync: AtomicBool,
    has_all_copies: AtomicBool,
}

impl Said {
    /// The node misses nothing, and may answer reads.
    pub fn is_in_sync(&self) -> bool {
        self.in_sync.load(Ordering::Relaxed)
    }

    /// Every span has all its copies, as `/cluster/in_sync` has it.
    pub fn has_all_copies(&self) -> bool {
        self.has_all_copies.load(Ordering::Relaxed)
    }

    fn say(&self, in_sync: bool, has_all_copies: bool) {
        self.in_sync.store(in_sync, Ordering::Relaxed);
        self.has_all_copies.store(has_all_copies, Ordering::Relaxed);
    }

    /// Says again and again how it is.
    async fn follow(self: Arc<Self>, node: Arc<ClusterNode>) {
        loop {
            let copies = node.copies();
            self.say(node.in_sync(), copies.is_some_and(|copies| copies.are_complete()));
            sleep(SAY_AGAIN).await;
        }
    }
}

/// Between two looks of a node at itself.
const SAY_AGAIN: Duration = Duration::from_millis(20);

struct AsGiven;

#[async_trait]
impl Names for AsGiven {
    async fn resolve(&self, peer: &str) -> Vec<String> {
        vec![peer.to_owned()]
    }
}

/// What outlives the crashes of a node.
#[derive(Clone)]
pub struct Seat {
    pub host: String,
    pub store: Store,
    disk: Arc<Mutex<Disk>>,
    consensus: ConsensusConfig,
    slots: u16,
    move_limits: MoveLimits,
    /// After how long others take the place of a node that is away
    repair_after: Option<Duration>,
    peers: Vec<String>,
    /// When it comes, after the start of the simulation
    comes: Duration,
    leave: Arc<Leave>,
    pub said: Arc<Said>,
    /// With many slots, that takes most of a simulation's time
    keeps_saying: bool,
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

/// Of a machine: the store, and the disk below the consensus.
type Snapshot = (Image, Arc<MemoryDisk>);

/// The disk below the consensus, and who the node is by what lies on it.
#[derive(Clone)]
struct Disk {
    meta: Arc<MemoryDisk>,
    incarnation: Incarnation,
    /// Numbers for the next disk
    dice: Dice,
}

impl Disk {
    /// An empty one. Incarnations are numbers, so that each has its own.
    fn new(mut dice: Dice, incarnation: Incarnation) -> Self {
        let node = NodeId(dice.next());
        Self {
            meta: Arc::new(MemoryDisk::of_node(node, Duration::from_millis(2))),
            incarnation,
            dice,
        }
    }
}

/// How a node is told to stop, and says that it may be switched off.
#[derive(Default)]
struct Leave {
    told: Notify,
    taken: AtomicBool,
    /// The process has ended by itself
    failed: AtomicBool,
}

impl Leave {
    /// The process has ended: nothing happens here until the host is switched off and on.
    async fn fail(&self) -> turmoil::Result {
        self.failed.store(true, Ordering::Relaxed);
        std::future::pending().await
    }
}

pub fn addr(host: &str) -> String {
    format!("{host}:{PORT}")
}

impl Seat {
    pub fn new(seed: u64, at: usize, hosts: &[String]) -> Self {
        let mut dice = Dice::new(seed, 300 + at as u64);
        let disk = Disk::new(dice.clone(), Incarnation(at as u128 + 1));
        // What the disk has drawn is not drawn again.
        dice.next();
        // The consensus library draws a node's election timeout at each start, between bounds. Here the seed fixes it. Two nodes'
        // differ by much, so that they seldom stand against each other.
        let election = Duration::from_millis(250 * at as u64) + dice.millis(525, 535);
        Self {
            host: hosts[at].clone(),
            store: Store::new(Dice::new(seed, 100 + at as u64)),
            disk: Arc::new(Mutex::new(disk)),
            repair_after: (seed % 4 == 2).then_some(REPAIR_AFTER),
            consensus: ConsensusConfig {
                election_min: election,
                election_max: election + Duration::from_millis(1),
                ..ConsensusConfig::default()
            },
            slots: SLOTS,
            move_limits: MoveLimits { per_node: 2, slots: 3 },
            peers: hosts.iter().take(FOUNDERS).map(|host| addr(host)).collect(),
            comes: match at < FOUNDERS {
                true => Duration::ZERO,
                false => Duration::from_secs(10) + Dice::new(seed, 200 + at as u64).millis(1, 20_000),
            },
            leave: Arc::default(),
            said: Arc::default(),
            keeps_saying: true,
            snapshot: Arc::default(),
        }
    }

    /// One that comes at once, with the slots, limits and timers that programs have by default. All hosts but the last make the cluster.
    pub fn as_in_production(seed: u64, at: usize, hosts: &[String]) -> Self {
        Self {
            peers: hosts[..hosts.len() - 1].iter().map(|host| addr(host)).collect(),
            keeps_saying: false,
            consensus: ConsensusConfig::default(),
            slots: 1_024,
            move_limits: MoveLimits { per_node: 1, slots: 64 },
            repair_after: None,
            comes: Duration::ZERO,
            ..Self::new(seed, at, hosts)
        }
    }

    /// The power goes.
    pub fn crash(&self) {
        self.disk.lock().meta.crash();
        self.store.crash();
    }

    /// The disk is replaced by an empty one; the node must not run.
    pub fn lose_disk(&self) {
        self.store.lose();
        let mut disk = self.disk.lock();
        let incarnation = Incarnation(disk.incarnation.0 + 100);
        *disk = Disk::new(disk.dice.clone(), incarnation);
    }

    /// Makes a snapshot of the machine.
    pub fn copy_machine(&self) {
        let meta = Arc::new(self.disk.lock().meta.copy());
        *self.snapshot.lock() = Some((self.store.image(), meta));
    }

    /// The machine is as it was then; the node must not run.
    pub fn set_back(&self) {
        if let Some((image, meta)) = self.snapshot.lock().take() {
            self.store.set_back(image);
            self.disk.lock().meta = meta;
        }
    }

    /// Writes below the consensus fail from now on, or work again.
    pub fn set_disk_full(&self, full: bool) {
        self.disk.lock().meta.set_failing(full);
    }

    /// Whether the process has ended by itself since this was asked last.
    pub fn has_failed(&self) -> bool {
        self.leave.failed.swap(false, Ordering::Relaxed)
    }

    /// Tells the node to stop.
    pub fn leave(&self) {
        self.leave.told.notify_waiters();
    }

    /// Whether the node has taken leave since this was asked last.
    pub fn has_left(&self) -> bool {
        self.leave.taken.swap(false, Ordering::Relaxed)
    }

    /// Runs the node until it cannot go on.
    pub async fn run(self, wire: Wire, running: Running) -> turmoil::Result {
        wire.runs(addr(&self.host), true);
        sleep(self.comes.saturating_sub(turmoil::sim_elapsed().unwrap_or_default())).await;
        let disk = self.disk.lock().clone();
        let membership = Membership {
            about: About {
                addr: addr(&self.host),
                zone: String::new(),
                incarnation: disk.incarnation,
                standalone: false,
                settings: Settings {
                    replication_factor: 2,
                    slots: self.slots,
                    retention_seconds: 7 * 86_400,
                },
                given: GivenFlags::default(),
            },
            search: Search {
                expect: self.peers.len(),
                peers: self.peers,
                names: Arc::new(AsGiven),
            },
            consensus: self.consensus,
            moves: MoveConfig {
                limits: self.move_limits,
                grace: GRACE,
                repair_after: self.repair_after,
            },
            disk: disk.meta,
            peers: Arc::new(wire.clone()),
            store: Arc::new(self.store.clone()),
        };
        let Ok(cluster) = ClusterNode::start(membership).await.map(Arc::new) else {
            return self.leave.fail().await;
        };
        self.said.say(false, false);
        if self.keeps_saying {
            tokio::spawn(self.said.follow(cluster.clone()));
        }
        running.lock().insert(self.host.clone(), cluster.clone());
        let local = Arc::new(LocalNode::new(
            Arc::new(self.store.clone()),
            self.store.clone(),
            cluster.clone(),
            GRACE,
        ));
        let route = route(cluster.clone(), wire.clone());
        let transfers = transfers();
        let _transfers = Transfers::start(
            cluster.clone(),
            Arc::new(self.store.clone()),
            route.clone(),
            local.written(),
            &transfers,
        );
        tokio::spawn(follow(cluster.clone(), local.clone(), self.store.clone()));
        let recipients = recipients(route, cluster.clone());
        let _delivery = HintDelivery::start(self.store, recipients, cluster.clone().hint_fates(), 0);
        let callee = Arc::new(Callee {
            cluster: cluster.clone(),
            local,
        });
        let leave = async {
            self.leave.told.notified().await;
            cluster.hand_over().await;
            cluster.give_up_lease().await;
            self.leave.taken.store(true, Ordering::Relaxed);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            served = wire.serve(addr(&self.host), callee) => Ok(served?),
            _ = cluster.failed() => self.leave.fail().await,
            () = leave => Ok(()),
        }
    }
}

/// As fast as it goes.
fn transfers() -> TransferConfig {
    TransferConfig {
        cluster_transfer_bytes_per_second: ByteSize::mib(0),
        cluster_balance_share: 0.0,
        cluster_restore_share: 0.0,
        cluster_transfers_per_node: 2,
        cluster_transfer_slots: 3,
        cluster_repair_after: Period::from_secs(0),
        cluster_epoch_grace: Period::from_secs(GRACE.as_secs()),
        cluster_max_disk_usage_percent: 0,
    }
}

async fn follow(cluster: Arc<ClusterNode>, local: Arc<LocalNode>, store: Store) {
    let mut states = cluster.states();
    loop {
        let state = states.borrow_and_update().clone();
        if let Some(state) = state {
            local.applied(&state);
            store.keep_from(state.oldest_day);
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

fn route(cluster: Arc<ClusterNode>, wire: Wire) -> Route {
    Arc::new(move |id| {
        let state = cluster.state()?;
        Some(wire.to(&state.member(id)?.addr) as Arc<dyn PeerNode>)
    })
}
