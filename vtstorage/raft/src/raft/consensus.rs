//! The Raft interface for the rest of the node. No openraft type appears in its signatures.

use super::CommandReply;
use super::ack_tracker::FollowerAckTracker;
use super::leadership::LeadershipWatcher;
use super::log::RaftLogStore;
use super::network::{self, RaftPeerNetwork};
use super::rollback;
use super::state_machine::ClusterStateMachine;
use super::timing::{MAX_BACKOFF_FACTOR, RaftTiming, pace_elections};
use super::types::Raft;
use crate::disk::{self, MetaDisk};
use crate::identity::IdentityStore;
use crate::peer::{PeerConnector, RaftMessageKind};
use common_cluster::{ClusterCommand, ClusterState, CommandRejection, FeatureLevel, NodeId, check_drain};
use openraft::error::{CheckIsLeaderError, ClientWriteError, InitializeError, RaftError};
use openraft::{BasicNode, ChangeMembers, Config, ServerState, SnapshotPolicy};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Raft timing and snapshot settings. A voter starts an election after hearing nothing for `election_max` plus a random
/// time between the two bounds. With the defaults, there is a new leader 1.1 s to 1.4 s after the old one has died.
/// Heartbeats are not sent by openraft, but by `reconcilers`. `timing` lengthens these times while nodes are slow.
#[derive(Clone, Debug)]
pub struct ConsensusConfig {
    /// The timeout of an append. Also two thirds of the interval at which a node checks for an election timeout.
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// Number of applied entries after which a snapshot is created and the log before it is purged.
    pub snapshot_after: u64,
    /// Number of entries that remain in the log after a purge, for followers that lag slightly.
    pub retained_entries: u64,
}

impl Default for ConsensusConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(350),
            election_max: Duration::from_millis(700),
            snapshot_after: 1_000,
            retained_entries: 500,
        }
    }
}

/// Size of the chunks in which snapshots are sent. JSON encoding makes them about four times as large.
const SNAPSHOT_CHUNK_BYTES: u64 = 256 << 10;
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a Raft operation failed on this node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConsensusError {
    /// This node is not the leader. Contains the leader, if there is one.
    #[error("not the leader")]
    NotLeader(Option<NodeId>),
    /// This node is the leader, but cannot reach a quorum.
    #[error("a quorum of voting storage nodes is unreachable")]
    NoQuorum,
    /// Another membership change is in progress, or the requested one is impossible.
    #[error("{0}")]
    Membership(String),
    /// Raft has stopped, because of a disk error or because the node is shutting down.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// One node's view of the Raft group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ConsensusView {
    pub term: u64,
    pub leader: Option<NodeId>,
    pub is_leader: bool,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// True during joint consensus, when both the old and the new voters must agree.
    pub changing: bool,
    pub last_log: Option<u64>,
    pub applied: Option<u64>,
    /// Index of the last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// Index of the last entry that was purged from the log.
    pub purged: Option<u64>,
    /// On the leader: index of the last entry that each node is known to have.
    pub matched: BTreeMap<NodeId, Option<u64>>,
    /// The reason why Raft has stopped, if it has.
    pub ended: Option<String>,
}

/// A handle to this node's Raft instance. Clones share the instance.
#[derive(Clone)]
pub(crate) struct RaftConsensus {
    raft: Raft,
    states: watch::Receiver<Option<Arc<ClusterState>>>,
    /// True during a leadership transfer, when the leader accepts no more commands.
    transferring_leadership: Arc<AtomicBool>,
    ack_tracker: Arc<FollowerAckTracker>,
    timing: Arc<RaftTiming>,
    log: RaftLogStore,
    machine: ClusterStateMachine,
    /// Background tasks. They are aborted when the last clone is dropped, because they would otherwise keep Raft
    /// running.
    _tasks: Arc<JoinSet<()>>,
}

impl RaftConsensus {
    /// Starts Raft from the state on `disk`. On an empty disk, it waits for [`Self::initialize`] or for a leader.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub(crate) async fn start(
        identity: Arc<IdentityStore>,
        disk: Arc<dyn MetaDisk>,
        peers: Arc<dyn PeerConnector>,
        config: ConsensusConfig,
    ) -> io::Result<Self> {
        let open = |disk: Arc<dyn MetaDisk>| Ok((RaftLogStore::open(disk.clone())?, ClusterStateMachine::open(disk)?));
        let (log, machine) = disk::read_blocking(disk, open).await?;
        let machine = machine.with_identity(identity.clone());
        let states = machine.states();
        let id = identity.node().0;
        let ack_tracker = Arc::<FollowerAckTracker>::default();
        let timing = Arc::new(RaftTiming::new(config.clone()));
        let network = RaftPeerNetwork {
            peers,
            identity,
            states: states.clone(),
            reachability: Arc::default(),
            ack_tracker: ack_tracker.clone(),
            timing: timing.clone(),
        };
        let raft_config = to_openraft_config(&config).validate().map_err(io::Error::other)?;
        let raft = Raft::new(id, Arc::new(raft_config), network, log.clone(), machine.clone()).await;
        let raft = raft.map_err(io::Error::other)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(pace_elections(raft.clone(), timing.clone()));
        Ok(Self {
            raft,
            states,
            transferring_leadership: Arc::default(),
            ack_tracker,
            timing,
            log,
            machine,
            _tasks: Arc::new(tasks),
        })
    }

    /// Subscribes to the applied state. Each new state is published once it is durable. The state is `None` before
    /// there is a cluster.
    pub(crate) fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.states.clone()
    }

    /// Like [`Self::states`], but only the states that other components may use.
    pub(crate) fn final_states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.machine.final_states()
    }

    /// Returns a watcher for the current leader and for leadership changes.
    pub(crate) fn watch_leadership(&self) -> LeadershipWatcher {
        LeadershipWatcher::new(&self.raft)
    }

    /// Initializes a Raft group with these voters and their addresses. This node must be one of them. Does nothing if
    /// the group is already initialized.
    ///
    /// # Errors
    /// Fails if Raft has stopped.
    pub(crate) async fn initialize(&self, voters: BTreeMap<NodeId, String>) -> Result<(), ConsensusError> {
        // openraft logs an error if it is initialized twice.
        if self.raft.is_initialized().await.is_ok_and(|done| done) {
            return Ok(());
        }
        match self.raft.initialize(to_openraft_nodes(voters)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::Stopped(error.to_string())),
        }
    }

    /// Checks whether the leader may append `command` to the log now. A command that fails this check has no effect,
    /// even later. Returns `Some` with the reason if the command itself is rejected.
    ///
    /// # Errors
    /// Fails if another node is the leader, or if this one has no quorum and the command must not take effect late.
    pub(crate) async fn admit(&self, command: &ClusterCommand) -> Result<Option<CommandRejection>, ConsensusError> {
        self.reject_during_transfer()?;
        if !command.is_safe_to_commit_late() {
            self.confirm_leadership().await?;
        }
        // Followers may be behind. Only a node that has applied everything knows the feature level.
        let view = self.view();
        if !view.is_leader {
            return Err(ConsensusError::NotLeader(view.leader));
        }
        self.raise_to_baseline().await?;
        let state = self.states.borrow().clone();
        Ok(state.and_then(|state| check_command(&state, command)))
    }

    /// Raises a new, upgraded or restored cluster to [`FeatureLevel::BASELINE`]. This does not wait for members that are
    /// down: one that returns with a release below that level is not sent the log.
    async fn raise_to_baseline(&self) -> Result<(), ConsensusError> {
        let level = FeatureLevel::BASELINE;
        // The command is rejected if an entry that was not applied yet has changed the members.
        loop {
            let Some(state) = self.states.borrow().clone().filter(|state| state.level < level) else {
                return Ok(());
            };
            // Without a quorum, each attempt would add an entry.
            self.confirm_leadership().await?;
            let members = state.members.keys().copied().collect();
            self.write(ClusterCommand::RaiseLevel { level, members }).await?;
        }
    }

    /// Appends a command to the log if this node is the leader, and returns once it is applied locally. Call it right
    /// after [`Self::admit`].
    ///
    /// # Errors
    /// [`ConsensusError::NotLeader`] means that the command will not be applied. After any other error, or a timeout,
    /// the outcome is unknown.
    pub(crate) async fn write(&self, command: ClusterCommand) -> Result<CommandReply, ConsensusError> {
        let written = self.raft.client_write(command).await;
        written.map(|written| written.data).map_err(map_write_error)
    }

    /// Confirms that this node is the leader and has applied everything that was committed before the call. Also serves
    /// as a heartbeat to the voters.
    ///
    /// # Errors
    /// Fails if no quorum confirms the leadership.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), ConsensusError> {
        // See `send_heartbeat`.
        self.machine.wait_while_stalled().await;
        let started_at = Instant::now();
        let confirmed = self.raft.ensure_linearizable().await;
        self.timing.record_confirmation(started_at.elapsed());
        confirmed.map(|_| ()).map_err(|error| match error {
            RaftError::Fatal(fatal) => ConsensusError::Stopped(fatal.to_string()),
            RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_)) => ConsensusError::NoQuorum,
            RaftError::APIError(CheckIsLeaderError::ForwardToLeader(leader)) => {
                ConsensusError::NotLeader(leader.leader_id.map(NodeId))
            }
        })
    }

    /// On the leader: sends a heartbeat to all voters and learners.
    pub(crate) async fn send_heartbeat(&self) {
        // A leader whose disk hangs must fall silent, so that the others elect a new one. openraft stops by itself when
        // a log write hangs, but not when applying an entry does.
        self.machine.wait_while_stalled().await;
        // This only fails if Raft has stopped, which another task detects.
        let _ = self.raft.trigger().heartbeat().await;
    }

    /// Adds the nodes at these addresses as learners. Returns once the change is committed; they may not have caught up
    /// yet.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or another membership change is in progress.
    pub(crate) async fn add_learners(&self, nodes: BTreeMap<NodeId, String>) -> Result<(), ConsensusError> {
        self.reject_during_transfer()?;
        let nodes = ChangeMembers::AddNodes(to_openraft_nodes(nodes));
        let added = self.raft.change_membership(nodes, true).await;
        added.map(|_| ()).map_err(map_write_error)
    }

    /// Makes exactly these nodes the voters. Former voters become learners.
    ///
    /// # Errors
    /// See [`Self::add_learners`]. Also fails if a new voter is not a learner yet.
    pub(crate) async fn set_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        self.reject_during_transfer()?;
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        let changed = self.raft.change_membership(voters, true).await;
        changed.map(|_| ()).map_err(map_write_error)
    }

    /// Removes learners from the Raft group.
    ///
    /// # Errors
    /// See [`Self::add_learners`]. Also fails if one of the nodes is a voter.
    pub(crate) async fn remove_learners(&self, nodes: &BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        self.reject_during_transfer()?;
        let nodes = ChangeMembers::RemoveNodes(nodes.iter().map(|node| node.0).collect());
        let changed = self.raft.change_membership(nodes, true).await;
        changed.map(|_| ()).map_err(map_write_error)
    }

    /// On the leader: returns a follower that has lost acknowledged entries because its disk was rolled back.
    /// Replication to it is stopped until it is removed and [reset](Self::reset_follower).
    pub(crate) fn rolled_back_follower(&self) -> Option<NodeId> {
        self.ack_tracker.rolled_back_follower(self.view().term)
    }

    /// Allows `node` to follow again, like a new node.
    pub(crate) fn reset_follower(&self, node: NodeId) {
        self.ack_tracker.reset(node);
    }

    /// While set, this node accepts no commands as the leader, so that its log does not grow. Proposers are told to
    /// look for another leader.
    pub(crate) fn set_transferring_leadership(&self, is_transferring: bool) {
        self.transferring_leadership.store(is_transferring, Ordering::Relaxed);
    }

    fn reject_during_transfer(&self) -> Result<(), ConsensusError> {
        if self.transferring_leadership.load(Ordering::Relaxed) && self.view().is_leader {
            Err(ConsensusError::NotLeader(None))
        } else {
            Ok(())
        }
    }

    /// Handles a Raft message from another node.
    ///
    /// # Errors
    /// Fails if the body is not a valid message of that kind.
    pub(crate) async fn handle_message(&self, kind: RaftMessageKind, body: &[u8]) -> io::Result<Vec<u8>> {
        match kind {
            RaftMessageKind::FetchState => rollback::export_state(&self.log, &self.machine),
            kind => network::handle_message(&self.raft, kind, body).await,
        }
    }

    /// Returns the address that `node` had when it was added to the Raft group.
    pub(crate) fn initial_addr(&self, node: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        membership.get_node(&node.0).map(|node| node.addr.clone())
    }

    /// Returns this node's current view of the Raft group.
    pub(crate) fn view(&self) -> ConsensusView {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let matched = metrics.replication.iter().flatten();
        ConsensusView {
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            is_leader: metrics.state == ServerState::Leader,
            voters: membership.voter_ids().map(NodeId).collect(),
            learners: membership.learner_ids().map(NodeId).collect(),
            changing: membership.get_joint_config().len() > 1,
            last_log: metrics.last_log_index,
            applied: metrics.last_applied.map(|last| last.index),
            snapshot: metrics.snapshot.map(|last| last.index),
            purged: metrics.purged.map(|last| last.index),
            matched: matched
                .map(|(node, last)| (NodeId(*node), last.map(|last| last.index)))
                .collect(),
            ended: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }

    /// Waits until [`Self::view`] satisfies a condition.
    ///
    /// # Errors
    /// Fails if Raft stops first.
    pub(crate) async fn wait(
        &self,
        mut is_met: impl FnMut(&ConsensusView) -> bool,
    ) -> Result<ConsensusView, ConsensusError> {
        let mut metrics = self.raft.metrics();
        loop {
            metrics.borrow_and_update();
            let view = self.view();
            if is_met(&view) {
                return Ok(view);
            }
            if let Some(reason) = view.ended {
                return Err(ConsensusError::Stopped(reason));
            }
            if metrics.changed().await.is_err() {
                return Err(ConsensusError::Stopped("shutdown was requested".into()));
            }
        }
    }

    /// Stops Raft. Nothing more is written once this returns, but its last tasks may hold on to the disk a moment
    /// longer.
    pub(crate) async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(%error, "Raft did not shut down cleanly");
        }
    }
}

/// Rejects a command that the state machine would accept, but that must not enter the log.
fn check_command(state: &ClusterState, command: &ClusterCommand) -> Option<CommandRejection> {
    match command {
        // The drain could never complete. Two concurrent commands may both pass this check.
        ClusterCommand::Drain { node } => check_drain(state, *node).err(),
        // A member that cannot decode a log entry would stop.
        _ => (command.level() > state.level).then_some(CommandRejection::UnsupportedLevel(command.level())),
    }
}

fn map_write_error(error: RaftError<u64, ClientWriteError<u64, BasicNode>>) -> ConsensusError {
    match error {
        RaftError::Fatal(fatal) => ConsensusError::Stopped(fatal.to_string()),
        RaftError::APIError(ClientWriteError::ForwardToLeader(leader)) => {
            ConsensusError::NotLeader(leader.leader_id.map(NodeId))
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            ConsensusError::Membership(error.to_string())
        }
    }
}

fn to_openraft_nodes(addrs: BTreeMap<NodeId, String>) -> BTreeMap<u64, BasicNode> {
    let nodes = addrs.into_iter().map(|(node, addr)| (node.0, BasicNode { addr }));
    nodes.collect()
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn to_openraft_config(config: &ConsensusConfig) -> Config {
    Config {
        cluster_name: "vt".into(),
        heartbeat_interval: millis(config.heartbeat),
        enable_heartbeat: false,
        election_timeout_min: millis(config.election_min),
        election_timeout_max: millis(config.election_max),
        // The runtime multiplies it again.
        install_snapshot_timeout: millis(SNAPSHOT_CHUNK_TIMEOUT / MAX_BACKOFF_FACTOR),
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
        max_in_snapshot_log_to_keep: config.retained_entries,
        ..Config::default()
    }
}
