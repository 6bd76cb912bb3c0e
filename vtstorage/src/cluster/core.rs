//! What the parts of a node's membership share: who the node is, the consensus, the way to other nodes, the lease.

use super::boot_instant::BootInstant;
use super::departed::Departed;
use super::hints::HintGate;
use super::identity::Identity;
use super::lease::{Grantor, LiveNodes, ReadLease};
use super::moved_members::Whereabouts;
use super::peer::{Introduction, Peers};
use super::propose::{ProposeError, Proposer};
use super::raft::Consensus;
use super::split_recovery::Rival;
use super::witnesses::{Remembered, Witnesses};
use common::cluster::{
    AskedLimit, ClusterId, ClusterState, Command, DiskLimit, Erasures, GivenFlags, Incarnation, Member, MemberState,
    MoveLimits, NewMember, NodeId, Part, Progress, READ_LEASE, Room, Settings, TieringSchedule,
};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a node waits until what was committed is applied here.
pub(super) const CATCH_UP: Duration = Duration::from_secs(5);

/// The node's own store, as far as the cluster asks for it. The calls are short and do not block.
pub trait LocalStore: Send + Sync + 'static {
    /// How many hints for another node are kept here.
    fn hints_for(&self, node: NodeId) -> u64;

    /// It works, and holds all that it was given.
    fn healthy(&self) -> bool;

    /// How many parts of it cannot be read and were not fetched from a replica yet.
    fn damaged(&self) -> u32 {
        0
    }

    /// It answers no reads until it has carried out an erasure that the others have.
    fn is_behind_with(&self, _erasures: &Erasures) -> bool {
        false
    }
    /// Its disk does not answer, so that nothing can be stored now.
    fn disk_hangs(&self) -> bool {
        false
    }

    /// A number that grows while spans come, and with each start, and is on the disk; 0 where the store does not say.
    fn log_mark(&self) -> u64 {
        0
    }

    /// Its disk is nearly full: it takes no spans.
    fn full(&self) -> bool;

    /// How much room its disk has; `None` where nobody looks.
    fn room(&self) -> Option<Room> {
        None
    }

    /// Tells it how many thousandths of their disks files of others take on all nodes. What one host has beyond that does not
    /// count where days have to make room.
    fn tolerate_foreign(&self, _permille: u32) {}

    /// The first day that there is room for; 0 where there is for all.
    fn first_day_with_room(&self) -> u32 {
        0
    }

    /// It needs the space of the days in the bin before this one; 0 where it needs none.
    fn bin_needed_before(&self) -> u32 {
        0
    }

    /// This node's flag for the trash period. See [`ClusterState::trash_period`] for the one in effect.
    fn bin_period(&self) -> Duration {
        Duration::ZERO
    }

    /// This node's flags for tiered storage; `None` without a bucket.
    fn tiering_schedule(&self) -> Option<TieringSchedule> {
        None
    }

    /// A limit of its disk that would delete days and waits for an operator.
    fn asked_limit(&self) -> Option<AskedLimit> {
        None
    }

    /// An operator accepts what is asked for. To be said again until the store no longer asks.
    fn accept_limit(&self, _limit: DiskLimit) {}

    /// Today, in days since 1970-01-01, UTC.
    fn today(&self) -> u32;

    /// The latest day that a span may be of which it takes now.
    fn last_day(&self) -> u32;

    /// The newest day that it has spans of; 0 where it has none.
    fn newest_day(&self) -> u32 {
        0
    }

    /// Whether it has spans that started on this day.
    fn has_spans_of(&self, _day: u32) -> bool {
        false
    }
}

/// What a node says of itself.
#[derive(Clone, Debug)]
pub struct About {
    /// `host:port` where other nodes reach it
    pub addr: String,
    /// May be empty
    pub zone: String,
    /// Of its `data/`
    pub incarnation: Incarnation,
    /// It holds spans from when it was a node of its own
    pub standalone: bool,
    /// Of a cluster that it makes
    pub settings: Settings,
    /// The flags that it was started with, which may ask for other settings
    pub given: GivenFlags,
}

/// What the leader goes by when spans are moved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveConfig {
    pub limits: MoveLimits,
    /// How long an epoch takes writes after its successor began
    pub grace: Duration,
    /// A node that is away for longer is replaced; `None` for never
    pub repair_after: Option<Duration>,
}

impl Default for MoveConfig {
    fn default() -> Self {
        Self {
            limits: MoveLimits { per_node: 1, slots: 64 },
            grace: Duration::from_secs(20),
            repair_after: Some(Duration::from_secs(15 * 60)),
        }
    }
}

/// See the module.
pub(crate) struct Core {
    pub(crate) about: About,
    /// It belonged to its cluster already when the process began
    pub(crate) restarted: bool,
    /// When it was started it took up another consensus, which it or another node has begun anew
    pub(crate) is_anew: bool,
    pub(crate) rival: Rival,
    /// A node that went on without this one and its majority, and is about to come back
    pub(crate) strayed: Rival,
    /// What this node took while it went on without the others, until the cluster has it
    pub(crate) brings: Mutex<Option<Arc<Part>>>,
    pub(crate) started: BootInstant,
    pub(crate) identity: Arc<Identity>,
    pub(crate) consensus: Consensus,
    pub(crate) proposer: Proposer,
    /// The way to members: the same as `whereabouts`
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) whereabouts: Arc<Whereabouts>,
    pub(crate) store: Arc<dyn LocalStore>,
    pub(crate) lease: ReadLease,
    pub(crate) grantor: Grantor,
    pub(crate) live: LiveNodes,
    pub(crate) departed: Departed,
    /// The consensus from which this node is called, if that was begun after its own
    pub(crate) summoned: watch::Sender<Option<ClusterId>>,
    /// When the last message of its own consensus came
    pub(crate) last_called: Mutex<Option<BootInstant>>,
    pub(crate) witnesses: Witnesses,
    /// The highest version of the state that an insert or select node has named
    pub(crate) named: AtomicU64,
    pub(crate) hints: HintGate,
    pub(crate) moves: MoveConfig,
    /// Nodes without a cluster that this one has seen while it had none, itself included
    pub(crate) seen: Mutex<BTreeSet<NodeId>>,
    /// What a leader said last: whether this node is a member
    pub(crate) is_member: watch::Sender<Option<bool>>,
    /// Why the node must end
    pub(crate) fatal: watch::Sender<Option<String>>,
}

impl Core {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.node()
    }

    /// The state as it is applied here.
    pub(crate) fn state(&self) -> Option<Arc<ClusterState>> {
        self.consensus.states().borrow().clone()
    }

    pub(crate) fn as_member(&self) -> NewMember {
        NewMember {
            id: self.id(),
            addr: self.about.addr.clone(),
            zone: self.about.zone.clone(),
            incarnation: self.about.incarnation,
        }
    }

    pub(crate) fn introduction(&self) -> Introduction {
        Introduction {
            member: self.as_member(),
            cluster: self.identity.cluster(),
            seen: self.seen.lock().iter().copied().collect(),
            standalone: self.about.standalone,
            version: self.brings().map_or(0, |part| part.version).max(self.version()),
            remembered: self.witnesses.all(),
            consensus: self.identity.consensus(),
            goes_on: self.goes_on(),
            restored_from: self.identity.restored_from(),
        }
    }

    /// What this node took while it went on without the others, if the cluster does not have it yet.
    pub(crate) fn brings(&self) -> Option<Arc<Part>> {
        self.brings.lock().clone()
    }

    /// Of the state as it is applied here; 0 where there is none.
    pub(crate) fn version(&self) -> u64 {
        self.state().map_or(0, |state| state.version)
    }

    /// What others are to remember of this node.
    pub(crate) fn remembered(&self) -> Remembered {
        Remembered {
            node: self.id(),
            incarnation: self.about.incarnation,
            life: self.identity.life(),
            progress: Progress {
                log_mark: self.store.log_mark(),
                version: self.version(),
            },
        }
    }

    /// Whether the disk was put back to an earlier state, and the cluster does not know yet that this node lacks spans.
    pub(crate) fn is_set_back(&self) -> bool {
        let state = self.state();
        let own = state.as_ref().and_then(|state| state.member(self.id()));
        own.is_some_and(|own| own.life != self.identity.life())
    }

    /// Whether the state knows this node, with this data and where it is now, without a mark, and not as one that stops.
    pub(crate) fn unmarked(&self) -> bool {
        let state = self.state();
        let own = state.as_ref().and_then(|state| state.member(self.id()));
        let is_known = |own: &Member| {
            let is_same_disk = own.incarnation == self.about.incarnation && own.life == self.identity.life();
            is_same_disk && own.addr == self.about.addr
        };
        self.brings().is_none() && own.is_some_and(|own| own.in_sync() && !own.stopped && is_known(own))
    }

    /// Whether the leader says so.
    pub(crate) fn is_no_member(&self) -> bool {
        *self.is_member.borrow() == Some(false)
    }

    /// Whether this node was to stay a member by the last state that it knows. Whoever leaves in order hears that it is to leave, or even
    /// that it has left.
    pub(crate) fn was_to_stay(&self) -> bool {
        let state = self.state();
        let own = state.as_ref().and_then(|state| state.member(self.id()));
        own.is_some_and(|own| own.state != MemberState::Draining)
    }

    /// The latest day that any span may be of which was taken so far. This node's clock may be behind those of others.
    pub(crate) fn last_day(&self) -> u32 {
        let by_clock = self.store.last_day();
        let ahead = by_clock.saturating_sub(self.store.today());
        let today = self.state().and_then(|state| state.today).unwrap_or(0);
        let stored = self.grantor.newest_day().max(self.store.newest_day());
        by_clock.max(today.saturating_add(ahead)).max(stored)
    }

    /// Whether there was a majority of voters, and a leader that has it, a moment ago.
    pub(crate) fn has_majority(&self) -> bool {
        self.live.last_majority().is_some_and(|at| at.elapsed() < READ_LEASE)
    }

    /// Waits until a state of this version or a later one is applied here, for a bounded time.
    pub(crate) async fn wait_version(&self, version: u64, at_most: Duration) -> bool {
        let mut states = self.consensus.states();
        let reached = states.wait_for(|state| state.as_ref().map_or(0, |state| state.version) >= version);
        matches!(timeout(at_most, reached).await, Ok(Ok(_)))
    }

    /// See [`super::ClusterNode::newest_state`].
    pub(crate) async fn newest_state(&self) -> Result<Arc<ClusterState>, ProposeError> {
        let done = self.proposer.propose(Command::Barrier).await;
        let done = done.map_err(|error| match error {
            // Whatever becomes of it changes nothing.
            ProposeError::Unknown(why) => ProposeError::Unavailable(why),
            error => error,
        })?;
        let behind = || ProposeError::Unavailable("this node has not caught up with the cluster state".into());
        match self.wait_version(done.applied.version, CATCH_UP).await {
            true => self.state().ok_or_else(behind),
            false => Err(behind()),
        }
    }

    /// Ends the node, for this reason.
    pub(crate) fn fail(&self, why: String) {
        tracing::error!("the node must exit: {why}");
        self.fatal.send_if_modified(|fatal| {
            let first = fatal.is_none();
            fatal.get_or_insert(why);
            first
        });
    }
}
