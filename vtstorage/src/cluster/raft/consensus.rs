//! The consensus as the rest of the node sees it: no type of the library in its signatures.

use super::Reply;
use super::confirmed::Confirmed;
use super::leaders::Leaders;
use super::log::LogStore;
use super::machine::StateMachine;
use super::network::{self, Network};
use super::recall;
use super::split_votes::stagger_elections;
use super::types::Raft;
use crate::cluster::disk::{self, MetaDisk};
use crate::cluster::identity::Identity;
use crate::cluster::peer::{ConsensusCall, Peers};
use common::cluster::{ClusterState, Command, Level, NodeId, Refused, may_drain};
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

/// Pace of the consensus. A voter that hears nothing for `election_max` and then a random time between the two bounds
/// stands for election; so with these there is a new leader 1.1 s to 1.4 s after the old one has died. The leader's signs of
/// life are given from outside, in `reconcilers`.
#[derive(Clone, Debug)]
pub struct ConsensusConfig {
    /// The deadline of one message, and two thirds of the time between two looks at whether there is a leader
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// So many entries are applied before a snapshot is made, and the log before it dropped
    pub snapshot_after: u64,
    /// So many entries stay in the log then, for nodes that are a little behind
    pub keep: u64,
}

impl Default for ConsensusConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(350),
            election_max: Duration::from_millis(700),
            snapshot_after: 1_000,
            keep: 500,
        }
    }
}

/// Snapshots are sent in pieces of so many bytes, which JSON makes about four times as long.
const SNAPSHOT_PIECE: u64 = 256 << 10;

/// Why a command was not carried out here.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConsensusError {
    /// Another node is the leader, or nobody
    #[error("not the leader")]
    NotLeader(Option<NodeId>),
    /// This node leads, and most of the voters do not answer it
    #[error("a quorum of voting storage nodes is unreachable")]
    NoMajority,
    /// Another change of the membership is under way, or it asks for something impossible
    #[error("{0}")]
    Membership(String),
    /// It has ended, by an error of the disk or because the node stops
    #[error("Raft has stopped: {0}")]
    Ended(String),
}

/// What one node knows of the consensus.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ConsensusView {
    pub term: u64,
    pub leader: Option<NodeId>,
    pub is_leader: bool,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// Voters are being changed: the old and the new ones must agree
    pub changing: bool,
    pub last_log: Option<u64>,
    pub applied: Option<u64>,
    /// The last entry in the newest snapshot
    pub snapshot: Option<u64>,
    /// The last entry that is no longer in the log
    pub purged: Option<u64>,
    /// On the leader: the last entry that each node is known to have
    pub matched: BTreeMap<NodeId, Option<u64>>,
    /// Why it has ended, if it has
    pub ended: Option<String>,
}

/// The consensus of one node. Clones share it.
#[derive(Clone)]
pub(crate) struct Consensus {
    raft: Raft,
    states: watch::Receiver<Option<Arc<ClusterState>>>,
    /// As the leader, it takes no more commands: another node shall lead
    leaving: Arc<AtomicBool>,
    confirmed: Arc<Confirmed>,
    log: LogStore,
    machine: StateMachine,
    /// They end with the last clone, and would keep the consensus running otherwise
    _tasks: Arc<JoinSet<()>>,
}

impl Consensus {
    /// Starts it on what is on the disk. On an empty disk it waits for [`Self::initialise`], or for a leader.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn start(
        identity: Arc<Identity>,
        disk: Arc<dyn MetaDisk>,
        peers: Arc<dyn Peers>,
        config: ConsensusConfig,
    ) -> io::Result<Self> {
        let open = |disk: Arc<dyn MetaDisk>| Ok((LogStore::open(disk.clone())?, StateMachine::open(disk)?));
        let (log, machine) = disk::reading(disk, open).await?;
        let states = machine.states();
        let (id, confirmed) = (identity.node().0, Arc::<Confirmed>::default());
        let network = Network {
            peers,
            identity,
            states: states.clone(),
            contacts: Arc::default(),
            confirmed: confirmed.clone(),
        };
        let of_library = library_config(&config).validate().map_err(io::Error::other)?;
        let raft = Raft::new(id, Arc::new(of_library), network, log.clone(), machine.clone()).await;
        let raft = raft.map_err(io::Error::other)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(stagger_elections(raft.clone(), 2 * config.election_max));
        Ok(Self {
            raft,
            states,
            leaving: Arc::default(),
            confirmed,
            log,
            machine,
            _tasks: Arc::new(tasks),
        })
    }

    /// The applied state, and each new one once it is durable; `None` before there is a cluster.
    pub(crate) fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.states.clone()
    }

    /// Who leads, and each change of that.
    pub(crate) fn leaders(&self) -> Leaders {
        Leaders::new(&self.raft)
    }

    /// Begins a consensus of these voters, with their addresses; this node is one of them. Nothing happens if it was done
    /// before.
    ///
    /// # Errors
    /// When the consensus has ended.
    pub(crate) async fn initialise(&self, voters: BTreeMap<NodeId, String>) -> Result<(), ConsensusError> {
        // Asked to do it twice, the library logs an error.
        if self.raft.is_initialized().await.is_ok_and(|done| done) {
            return Ok(());
        }
        match self.raft.initialize(library_nodes(voters)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::Ended(error.to_string())),
        }
    }

    /// Whether a command may be written into the log now, if this node is the leader. If not, nothing comes of it, also
    /// later; `Some` says why where that is not a matter of who leads.
    ///
    /// # Errors
    /// When another node is the leader, or this one has no majority and the command must not take effect late.
    pub(crate) async fn admit(&self, command: &Command) -> Result<Option<Refused>, ConsensusError> {
        self.refuse_when_leaving()?;
        if !command.may_be_late() {
            self.confirm_leadership().await?;
        }
        if command.level() > Level::FIRST {
            // Followers may be behind, and only who has applied all can tell.
            let view = self.view();
            if !view.is_leader {
                return Err(ConsensusError::NotLeader(view.leader));
            }
            return Ok(self.not_known_to_all(command));
        }
        Ok(self.impossible(command))
    }

    /// Writes a command into the log, if this node is the leader; returns when it is applied here. To be called right after
    /// [`Self::admit`].
    ///
    /// # Errors
    /// [`ConsensusError::NotLeader`] when it is not carried out; with any other, or when this takes too long, that is not known.
    pub(crate) async fn write(&self, command: Command) -> Result<Reply, ConsensusError> {
        let written = self.raft.client_write(command).await;
        written.map(|written| written.data).map_err(refused)
    }

    /// A command in the log that one of the members cannot read would stop that node.
    fn not_known_to_all(&self, command: &Command) -> Option<Refused> {
        let known = self.states.borrow().as_ref().map_or(Level::FIRST, |state| state.level);
        let raises = matches!(command, Command::RaiseLevel { .. });
        (!raises && command.level() > known).then_some(Refused::NotAllKnow(command.level()))
    }

    /// What the state would take and could never come to its end. Two orders of one moment may both be let through.
    fn impossible(&self, command: &Command) -> Option<Refused> {
        match (command, self.states.borrow().as_ref()) {
            (Command::Drain { node }, Some(state)) => may_drain(state, *node).err(),
            _ => None,
        }
    }

    /// Makes sure that this node is the leader, and has applied all that was committed before the call. It is a sign of
    /// life to the voters.
    ///
    /// # Errors
    /// When most of the voters do not confirm it.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), ConsensusError> {
        let confirmed = self.raft.ensure_linearizable().await;
        confirmed.map(|_| ()).map_err(|error| match error {
            RaftError::Fatal(fatal) => ConsensusError::Ended(fatal.to_string()),
            RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_)) => ConsensusError::NoMajority,
            RaftError::APIError(CheckIsLeaderError::ForwardToLeader(leader)) => {
                ConsensusError::NotLeader(leader.leader_id.map(NodeId))
            }
        })
    }

    /// As the leader: gives a sign of life to all who follow.
    pub(crate) async fn give_sign_of_life(&self) {
        // It fails only where the consensus has ended, which others watch.
        let _ = self.raft.trigger().heartbeat().await;
    }

    /// Lets the nodes at these addresses follow, without a vote. Returns once that is committed; they may be behind.
    ///
    /// # Errors
    /// When this node is not the leader, or another change is under way.
    pub(crate) async fn add_learners(&self, nodes: BTreeMap<NodeId, String>) -> Result<(), ConsensusError> {
        self.refuse_when_leaving()?;
        let nodes = ChangeMembers::AddNodes(library_nodes(nodes));
        let added = self.raft.change_membership(nodes, true).await;
        added.map(|_| ()).map_err(refused)
    }

    /// Gives the vote to these nodes; those that lose it stay as learners.
    ///
    /// # Errors
    /// As [`Self::add_learners`]; and when one of them is no learner.
    pub(crate) async fn set_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        self.refuse_when_leaving()?;
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        let changed = self.raft.change_membership(voters, true).await;
        changed.map(|_| ()).map_err(refused)
    }

    /// Lets learners go.
    ///
    /// # Errors
    /// As [`Self::add_learners`]; and when one of them has a vote.
    pub(crate) async fn remove_learners(&self, nodes: &BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        self.refuse_when_leaving()?;
        let nodes = ChangeMembers::RemoveNodes(nodes.iter().map(|node| node.0).collect());
        let changed = self.raft.change_membership(nodes, true).await;
        changed.map(|_| ()).map_err(refused)
    }

    /// As the leader: a node that has forgotten what it had confirmed, as its disk was put back to an earlier state. It gets
    /// nothing more until it is removed and [forgiven](Self::forgive).
    pub(crate) fn forgetful(&self) -> Option<NodeId> {
        self.confirmed.forgetful(self.view().term)
    }

    /// The node may follow again, like a new one.
    pub(crate) fn forgive(&self, node: NodeId) {
        self.confirmed.forgive(node);
    }

    /// Whether this node takes no more commands while it is the leader, so that its log stays as it is. Who has one is to
    /// look for another leader.
    pub(crate) fn set_leaving(&self, leaving: bool) {
        self.leaving.store(leaving, Ordering::Relaxed);
    }

    fn refuse_when_leaving(&self) -> Result<(), ConsensusError> {
        match self.leaving.load(Ordering::Relaxed) && self.view().is_leader {
            true => Err(ConsensusError::NotLeader(None)),
            false => Ok(()),
        }
    }

    /// Answers a message of another node's consensus.
    ///
    /// # Errors
    /// When it is no such message.
    pub(crate) async fn answer(&self, call: ConsensusCall, body: &[u8]) -> io::Result<Vec<u8>> {
        match call {
            ConsensusCall::Recall => recall::tell(&self.log, &self.machine),
            call => network::answer(&self.raft, call, body).await,
        }
    }

    /// The address that a node had when it began to follow the consensus.
    pub(crate) fn first_address(&self, node: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        membership.get_node(&node.0).map(|node| node.addr.clone())
    }

    /// What this node knows now.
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

    /// Waits until what [`Self::view`] tells satisfies a condition.
    ///
    /// # Errors
    /// When the consensus has ended before.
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
            if let Some(ended) = view.ended {
                return Err(ConsensusError::Ended(ended));
            }
            if metrics.changed().await.is_err() {
                return Err(ConsensusError::Ended("shutdown was requested".into()));
            }
        }
    }

    /// Makes a snapshot soon.
    pub(crate) async fn snapshot(&self) -> Result<(), ConsensusError> {
        let triggered = self.raft.trigger().snapshot().await;
        triggered.map_err(|fatal| ConsensusError::Ended(fatal.to_string()))
    }

    /// Ends it. Nothing is written when it returns; its last tasks may hold the disk a moment longer.
    pub(crate) async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(%error, "Raft did not shut down cleanly");
        }
    }
}

fn refused(error: RaftError<u64, ClientWriteError<u64, BasicNode>>) -> ConsensusError {
    match error {
        RaftError::Fatal(fatal) => ConsensusError::Ended(fatal.to_string()),
        RaftError::APIError(ClientWriteError::ForwardToLeader(leader)) => {
            ConsensusError::NotLeader(leader.leader_id.map(NodeId))
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            ConsensusError::Membership(error.to_string())
        }
    }
}

fn library_nodes(addrs: BTreeMap<NodeId, String>) -> BTreeMap<u64, BasicNode> {
    let nodes = addrs.into_iter().map(|(node, addr)| (node.0, BasicNode { addr }));
    nodes.collect()
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn library_config(config: &ConsensusConfig) -> Config {
    Config {
        cluster_name: "vt".into(),
        heartbeat_interval: millis(config.heartbeat),
        enable_heartbeat: false,
        election_timeout_min: millis(config.election_min),
        election_timeout_max: millis(config.election_max),
        install_snapshot_timeout: 5_000,
        snapshot_max_chunk_size: SNAPSHOT_PIECE,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
        max_in_snapshot_log_to_keep: config.keep,
        ..Config::default()
    }
}
