//! One storage node's membership: started, and asked. `marks` has what concerns marks and hints, `stop` how it takes its leave.

mod marks;
mod stop;

use super::boot_instant::BootInstant;
use super::core::{About, CATCH_UP, Core, LocalStore, MoveConfig};
use super::disk::{self, MetaDisk};
use super::forced_recovery;
use super::identity::Identity;
use super::join::{self, Search};
use super::moved_members::Whereabouts;
use super::peer::{Introduction, Peer, Peers};
use super::propose::{Done, ProposeError, Proposer};
use super::raft::{Consensus, ConsensusConfig, ConsensusView};
use super::reach::reached;
use super::recall::{look_again, recall};
use super::reconcilers;
use super::reunion;
use super::witnesses::{self, Witnesses};
use common::cluster::{ClusterId, ClusterState, Command, Copies, Duty, NodeId, copies};
use common::contract::WriteError;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How long an order waits for a new leader to say who lives: the time in which all nodes report to it.
const FIRST_REPORTS: Duration = Duration::from_secs(3);

/// So many changes of the cluster others may know of that this node has not heard of, or has forgotten.
const MOST_AHEAD: u64 = 1 << 30;

/// All that a node needs to be a member.
pub struct Membership {
    pub about: About,
    pub search: Search,
    pub consensus: ConsensusConfig,
    /// What this node does about moves while it is the leader
    pub moves: MoveConfig,
    pub disk: Arc<dyn MetaDisk>,
    pub peers: Arc<dyn Peers>,
    pub store: Arc<dyn LocalStore>,
}

/// A storage node in its cluster, or on its way into one.
pub struct ClusterNode {
    core: Arc<Core>,
    tasks: Mutex<JoinSet<()>>,
}

impl ClusterNode {
    /// Starts with what is on the disk, and then comes into a cluster by itself. Its answers to others ([`Self::peer`]) must
    /// be reachable from then on.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn start(membership: Membership) -> io::Result<Self> {
        let is_anew = forced_recovery::carry_out(&membership.disk, &*membership.peers).await?;
        let (about, store) = (&membership.about, &*membership.store);
        let asked = recall(&membership.disk, &*membership.peers, &membership.search, about, store).await?;
        let kept = |disk: Arc<dyn MetaDisk>| Ok((reunion::brought(&*disk)?, Witnesses::on(&*disk)?));
        let (brings, witnesses) = disk::reading(membership.disk.clone(), kept).await?;
        let identity = Arc::new(Identity::open(membership.disk.clone()).await?);
        let whereabouts = Arc::new(Whereabouts::new(membership.peers));
        let peers: Arc<dyn Peers> = whereabouts.clone();
        let consensus =
            Consensus::start(identity.clone(), membership.disk, peers.clone(), membership.consensus).await?;
        whereabouts.follow(consensus.states());
        let proposer = Proposer {
            own: identity.node(),
            consensus: consensus.clone(),
            peers: peers.clone(),
            barriers: Default::default(),
        };
        let core = Arc::new(Core {
            about: membership.about,
            restarted: identity.cluster().is_some(),
            is_anew,
            rival: Default::default(),
            strayed: Default::default(),
            brings: Mutex::new(brings.map(Arc::new)),
            started: BootInstant::now(),
            seen: Mutex::new(BTreeSet::from([identity.node()])),
            identity,
            consensus,
            proposer,
            peers,
            whereabouts,
            store: membership.store,
            lease: Default::default(),
            grantor: Default::default(),
            live: Default::default(),
            departed: Default::default(),
            summoned: watch::Sender::new(None),
            last_called: Default::default(),
            witnesses,
            named: Default::default(),
            hints: Default::default(),
            moves: membership.moves,
            is_member: watch::Sender::new(None),
            fatal: watch::Sender::new(None),
        });
        let node = Self {
            core: core.clone(),
            tasks: Mutex::default(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(come_in(core.clone(), membership.search));
        tasks.spawn(watch_consensus(core.clone()));
        tasks.spawn(look_again(core.clone(), asked));
        tasks.spawn(witnesses::write_down(core.clone()));
        tasks.spawn(forced_recovery::follow_when_summoned(core.clone()));
        tasks.spawn(reunion::watch_others(core.clone()));
        tasks.spawn(reunion::hand_over_part(core.clone()));
        tasks.spawn(reconcilers::catch_up(core.clone()));
        tasks.spawn(reconcilers::renew_lease(core.clone()));
        tasks.spawn(reconcilers::report(core.clone()));
        tasks.spawn(reconcilers::watch_departures(core.clone()));
        tasks.spawn(reconcilers::watch_own_departure(core.clone()));
        tasks.spawn(reconcilers::stay_leader(core.clone()));
        tasks.spawn(reconcilers::lead(core));
        *node.tasks.lock() = tasks;
        Ok(node)
    }

    pub fn id(&self) -> NodeId {
        self.core.id()
    }

    /// `None` until the node has come into a cluster.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.core.identity.cluster()
    }

    /// Who the node is, for others.
    pub fn introduction(&self) -> Introduction {
        self.core.introduction()
    }

    /// What this node answers to other storage nodes.
    pub fn peer(&self) -> Arc<dyn Peer> {
        self.core.clone()
    }

    /// The state as it is applied here.
    pub fn state(&self) -> Option<Arc<ClusterState>> {
        self.core.state()
    }

    /// The state, and each new one once it is applied and durable here.
    pub fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.core.consensus.states()
    }

    /// Waits until a state of this version or a later one is applied here, for a bounded time. Whether it is.
    pub async fn wait_version(&self, version: u64, at_most: Duration) -> bool {
        self.core.wait_version(version, at_most).await
    }

    /// What this node knows of the consensus.
    pub fn consensus(&self) -> ConsensusView {
        self.core.consensus.view()
    }

    /// Waits until what [`Self::consensus`] tells satisfies a condition.
    ///
    /// # Errors
    /// When the consensus has ended.
    pub async fn wait_consensus(
        &self,
        is_met: impl FnMut(&ConsensusView) -> bool,
    ) -> Result<ConsensusView, super::ConsensusError> {
        self.core.consensus.wait(is_met).await
    }

    /// Has a command carried out, wherever the leader is.
    ///
    /// # Errors
    /// When it is refused, or not known to be carried out within some seconds.
    pub async fn propose(&self, command: Command) -> Result<Done, ProposeError> {
        self.core.proposer.propose(command).await
    }

    /// Whether the cluster knows this node, with this data, and without a mark.
    pub fn unmarked(&self) -> bool {
        self.core.unmarked()
    }

    /// The state as it is when this is called, or a later one: with all that was carried out before.
    ///
    /// # Errors
    /// When there is no leader, or this node is behind for long.
    pub async fn newest_state(&self) -> Result<Arc<ClusterState>, ProposeError> {
        self.core.newest_state().await
    }

    /// Has a process take a duty, if the beat is the last one. The duty as it is then.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] when it is not known what came of it.
    pub async fn take_duty(&self, duty: Duty) -> Result<Duty, WriteError> {
        let unavailable = |error: ProposeError| WriteError::Unavailable(error.to_string());
        let done = self.propose(Command::TakeDuty(duty)).await.map_err(unavailable)?;
        let state = match self.wait_version(done.applied.version, CATCH_UP).await {
            true => self.state(),
            false => None,
        };
        let behind = || WriteError::Unavailable("this node has not caught up with the cluster state".to_owned());
        state.map(|state| state.duty).ok_or_else(behind)
    }

    /// Whether what this node answers is complete: it has no mark, and holds a read lease.
    pub fn in_sync(&self) -> bool {
        self.core.unmarked() && self.core.lease.held()
    }

    /// As [`Self::in_sync`]; a node without a mark waits for a lease, for a bounded time: after the leader has died, there
    /// may be none for a moment.
    pub async fn wait_in_sync(&self, at_most: Duration) -> bool {
        self.in_sync() || (self.core.unmarked() && self.core.lease.wait(at_most).await && self.in_sync())
    }

    /// What is left of the read lease.
    pub fn lease(&self) -> Option<Duration> {
        self.core.lease.remaining()
    }

    /// The nodes that the leader has heard of lately; none while there is no leader.
    pub fn live(&self) -> Vec<NodeId> {
        self.core.live.nodes()
    }

    /// As [`Self::live`]; where the leader has named none lately, waits for an election, and then for the new leader to say so.
    ///
    /// # Errors
    /// When nobody leads, with the reason.
    pub async fn wait_live(&self) -> Result<Vec<NodeId>, ProposeError> {
        if self.live().is_empty() {
            self.newest_state().await?;
        }
        Ok(self.core.live.wait_nodes(FIRST_REPORTS).await)
    }

    /// How the copies of all spans stand, as far as this node knows. `None` while nobody can say: there is no majority, this node
    /// is behind, or the cluster has split.
    pub fn copies(&self) -> Option<Copies> {
        let is_one = self.has_majority() && self.rival().is_none();
        let reports = self.core.live.reports().filter(|_| is_one)?;
        Some(copies(&*self.state()?, &reports))
    }

    /// As [`Self::copies`], of the state as it is now, and with only those nodes that answer this one now: a node that came
    /// back without its disk a moment ago counts as missing, though the leader does not know of it yet.
    pub async fn confirmed_copies(&self) -> Option<Copies> {
        let state = self.newest_state().await.ok()?;
        let reached = reached(&self.core, &state).await;
        let mut reports = self.core.live.reports().filter(|_| self.rival().is_none())?;
        reports.retain(|node, _| reached.contains(node));
        Some(copies(&state, &reports))
    }

    /// Whether there was a majority of voters, and a leader that has it, a moment ago.
    pub fn has_majority(&self) -> bool {
        self.core.has_majority()
    }

    /// How long ago this node last knew of a majority: until then what it says of others was right.
    pub fn since_majority(&self) -> Option<Duration> {
        self.core.live.last_majority().map(|at| at.elapsed())
    }

    /// The address of another node that has begun the consensus anew as well, so that the cluster has split.
    pub fn rival(&self) -> Option<String> {
        self.core.rival.addr()
    }

    /// The address of a node that had begun the consensus anew though this one and others went on. It comes back by itself.
    pub fn strayed(&self) -> Option<String> {
        self.core.strayed.addr()
    }

    /// Whether this node has spans that it took while it went on without the others, and that the cluster does not know of yet.
    pub fn brings_spans(&self) -> bool {
        self.core.brings().is_some()
    }

    /// An insert or select node knows this version of the cluster's state.
    pub fn hear_version(&self, version: u64) {
        // A number that is far off is nobody's.
        if version <= self.core.version().saturating_add(MOST_AHEAD) {
            self.core.named.fetch_max(version, Ordering::Relaxed);
        }
    }

    /// The members that answer this node now, itself included. Takes a second where a host does not answer.
    pub async fn reached(&self) -> BTreeSet<NodeId> {
        match self.state() {
            Some(state) => reached(&self.core, &state).await,
            None => BTreeSet::new(),
        }
    }

    /// Whether this node knows all that was committed when its process began, a mark of its own among it.
    pub fn has_caught_up(&self) -> bool {
        self.core.lease.has_caught_up()
    }

    /// Whether this node was drained, and is no member any more.
    pub fn has_left(&self) -> bool {
        self.core.is_no_member() && !self.core.was_to_stay()
    }

    /// Whether this node was removed while it was cut off, and has not joined again yet.
    pub fn was_removed(&self) -> bool {
        self.core.is_no_member() && self.core.was_to_stay()
    }

    /// Addresses of nodes that have left since this process began: their services can be stopped.
    pub fn left(&self) -> Vec<String> {
        self.core.departed.addrs()
    }

    /// The addresses of the voters that are lost, if they are most of them and the cluster can go on from this node.
    ///
    /// # Errors
    /// Says why there is nothing to begin anew, or not here.
    pub async fn lost_voters(&self) -> Result<Vec<String>, String> {
        self.core.lost_voters().await
    }

    /// Whether this node knows that it misses what was stored while it was stopped, and that only others can have it.
    pub fn was_left_behind(&self) -> bool {
        self.core.was_left_behind()
    }

    /// Ends the node. Started again, it leads the cluster as the only voter, until others have the cluster's state. To be
    /// called only where [`Self::lost_voters`] are lost for good.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn begin_anew(&self) -> io::Result<()> {
        self.core.begin_anew().await
    }

    /// Waits until the node cannot go on, and says why.
    pub async fn failed(&self) -> String {
        let mut fatal = self.core.fatal.subscribe();
        let failed = fatal.wait_for(Option::is_some).await;
        failed.ok().and_then(|why| why.clone()).unwrap_or_default()
    }

    /// Makes a snapshot of the state soon, and drops the log before it.
    ///
    /// # Errors
    /// When the consensus has ended.
    pub async fn snapshot(&self) -> Result<(), super::ConsensusError> {
        self.core.consensus.snapshot().await
    }
}

/// Comes into a cluster, and makes sure that the peers belong to the same one as the node's data.
async fn come_in(core: Arc<Core>, search: Search) {
    tokio::join!(
        compare_with_peers(&core, &search),
        join::reject_mixed_backups(&core, &search),
        find_cluster(&core, &search)
    );
}

/// Fails the node when the data that it was started with is another cluster's.
async fn compare_with_peers(core: &Core, search: &Search) {
    if let Some(own) = core.identity.cluster()
        && let Some((addr, other)) = join::foreign_peer(core, search).await
    {
        core.fail(format!(
            "the data belongs to cluster {own}, but {addr} belongs to cluster {other}: correct --cluster.peers, or, \
             if nothing in --storageDataPath is still needed, start with an empty directory to join cluster {other}"
        ));
    }
}

async fn find_cluster(core: &Core, search: &Search) {
    if let Err(error) = join::come_in(core, search).await {
        return core.fail(format!("node record: {error}"));
    }
    if let Err(error) = join::finish_founding(core).await {
        return core.fail(format!("cannot bootstrap the cluster: {error}"));
    }
    tokio::join!(join::find_restored(core, search), join::stay_member(core, search));
}

/// Fails the node when its consensus ends: then its disk is not to be trusted.
async fn watch_consensus(core: Arc<Core>) {
    let mut leaders = core.consensus.leaders();
    while leaders.changed().await.is_some() {}
    let why = core.consensus.view().ended.unwrap_or_default();
    core.fail(format!("Raft has stopped: {why}"));
}
