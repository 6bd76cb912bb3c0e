//! Commands from any node to the leader.

use super::barriers::Barriers;
use super::peer::{Forwarded, Peers};
use super::raft::{Consensus, ConsensusError, Reply};
use common::cluster::{Applied, ClusterState, Command, NodeId, Refused};
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a command may take, an election included.
const DEADLINE: Duration = Duration::from_secs(6);
/// How long one try may take: a leader that is cut off does not know it.
const TRY: Duration = Duration::from_secs(2);
/// Between tries.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a voter may take to answer when it is found out who does not.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);

/// What a command did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Done {
    pub applied: Applied,
    /// The generation of the mark that it asked for
    pub generation: Option<u64>,
}

/// Why a command did nothing, as far as is known.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The state does not allow it
    #[error(transparent)]
    Refused(#[from] Refused),
    /// Nobody could carry it out, and nobody will
    #[error("nothing was changed: {0}")]
    Unavailable(String),
    /// It was given to a leader, which did not say in time what came of it
    #[error("the outcome is unknown, and the change may still be applied: {0}")]
    Unknown(String),
}

impl Reply {
    fn done(self) -> Result<Done, ProposeError> {
        let generation = self.generation;
        match self.outcome {
            Some(Ok(applied)) => Ok(Done { applied, generation }),
            Some(Err(refused)) => Err(refused.into()),
            None => Err(ProposeError::Unavailable("the reply is empty".into())),
        }
    }
}

/// The address of a node: as the state has it, for whoever is a member.
pub(super) fn address(state: Option<&ClusterState>, node: NodeId) -> Option<String> {
    Some(state?.member(node)?.addr.clone())
}

/// Carries commands to the leader, and waits for elections.
pub(crate) struct Proposer {
    /// This node
    pub(super) own: NodeId,
    pub(super) consensus: Consensus,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) barriers: Barriers,
}

/// What came of one try.
enum Tried {
    Answered(Reply),
    /// The leader may be here
    Elsewhere(String),
    Failed(String),
}

impl Proposer {
    /// Has a command carried out, wherever the leader is. A command whose answer was lost is sent again: all of them may
    /// be carried out twice.
    ///
    /// # Errors
    /// When it is refused, or not known to be carried out within some seconds.
    pub(crate) async fn propose(&self, command: Command) -> Result<Done, ProposeError> {
        self.propose_within(command, DEADLINE).await
    }

    /// As [`Self::propose`], for so long.
    ///
    /// # Errors
    /// The same.
    pub(crate) async fn propose_within(&self, command: Command, at_most: Duration) -> Result<Done, ProposeError> {
        let deadline = Instant::now() + at_most;
        let (mut addr, mut may_happen) = (None, false);
        loop {
            // Whether this try may have put the command into the log of a leader, where it stays if nobody answers.
            let is_given = AtomicBool::new(false);
            let tried = self.attempt(&command, addr, &is_given);
            let next = match timeout_at(deadline.min(Instant::now() + TRY), tried).await {
                Ok(Tried::Answered(reply)) => return reply.done(),
                Ok(Tried::Elsewhere(addr)) => Ok(addr),
                Ok(Tried::Failed(why)) => Err(why),
                Err(_) => Err("no response from the leader".to_owned()),
            };
            may_happen |= is_given.into_inner();
            let why = next
                .as_ref()
                .err()
                .cloned()
                .unwrap_or_else(|| "no leader is known".into());
            if Instant::now() + PAUSE >= deadline {
                let why = self.who_is_silent().await.unwrap_or(why);
                return Err(match may_happen {
                    true => ProposeError::Unknown(why),
                    false => ProposeError::Unavailable(why),
                });
            }
            addr = next.ok();
            sleep(PAUSE).await;
        }
    }

    /// Tries this node, or the node at the address.
    async fn attempt(&self, command: &Command, addr: Option<String>, is_given: &AtomicBool) -> Tried {
        let addr = match addr {
            Some(addr) => addr,
            None => match self.lead(command.clone(), is_given).await {
                Ok(reply) => return Tried::Answered(reply),
                Err(ConsensusError::NotLeader(Some(leader))) => match self.address_of(Some(leader)) {
                    Some(addr) => addr,
                    None => return Tried::Failed(format!("the address of the leader {leader} is not known")),
                },
                Err(ConsensusError::NotLeader(None)) => return Tried::Failed("there is no leader".into()),
                Err(error) => return Tried::Failed(error.to_string()),
            },
        };
        is_given.store(true, Ordering::Relaxed);
        let answer = self.peers.at(&addr).forward(command.clone()).await;
        // Who is not the leader has not written it into its log.
        is_given.store(!matches!(answer, Ok(Forwarded::NotLeader(_))), Ordering::Relaxed);
        match answer {
            Ok(Forwarded::Done(reply)) => Tried::Answered(reply),
            Ok(Forwarded::NotLeader(Some(addr))) => Tried::Elsewhere(addr),
            Ok(Forwarded::NotLeader(None)) => Tried::Failed("there is no leader".into()),
            Err(error) => Tried::Failed(format!("the leader at {addr}: {error}")),
        }
    }

    /// Carries out a command if this node is the leader. `is_given` is set once it may stand in the log.
    async fn lead(&self, command: Command, is_given: &AtomicBool) -> Result<Reply, ConsensusError> {
        if let Some(why) = self.consensus.admit(&command).await? {
            return Ok(Reply::refused(why));
        }
        is_given.store(true, Ordering::Relaxed);
        let written = match command {
            // Who no longer leads is not to wait for a barrier from when he did.
            Command::Barrier if self.consensus.leaders().now().own => {
                self.barriers.pass(self.consensus.write(command)).await
            }
            command => self.consensus.write(command).await,
        };
        let is_void = matches!(written, Err(ConsensusError::NotLeader(_)));
        is_given.store(!is_void, Ordering::Relaxed);
        written
    }

    /// Carries out a command of another node, if this one is the leader.
    pub(crate) async fn here(&self, command: Command) -> Result<Forwarded, String> {
        match timeout(DEADLINE, self.lead(command, &AtomicBool::new(false))).await {
            Ok(Ok(reply)) => Ok(Forwarded::Done(reply)),
            Ok(Err(ConsensusError::NotLeader(leader))) => Ok(Forwarded::NotLeader(self.address_of(leader))),
            // Whoever asks is to know that nothing comes of it: as if nobody led.
            Ok(Err(ConsensusError::NoMajority)) => Ok(Forwarded::NotLeader(None)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("a quorum of voters is unreachable".into()),
        }
    }

    /// Asks all voters whether they are there. Names those that are not, if the others are no majority.
    async fn who_is_silent(&self) -> Option<String> {
        let voters = self.consensus.view().voters;
        let others = voters.iter().filter(|id| **id != self.own);
        let others: Vec<String> = others.filter_map(|id| self.address_of(Some(*id))).collect();
        let ask = |addr: String| async move {
            let answer = timeout(SIGN_OF_LIFE, self.peers.at(&addr).introduce()).await;
            (!matches!(answer, Ok(Ok(_)))).then_some(addr)
        };
        let silent: Vec<String> = join_all(others.into_iter().map(ask))
            .await
            .into_iter()
            .flatten()
            .collect();
        (!silent.is_empty() && silent.len() * 2 >= voters.len()).then(|| {
            format!(
                "no quorum: {} of the {} voting storage nodes are unreachable ({}), so the cluster state cannot be \
                 changed. Start them again; if their disks are lost, see `vtctl unsafe-force-recovery`",
                silent.len(),
                voters.len(),
                silent.join(", ")
            )
        })
    }

    /// Before there is a state, as the consensus knows it.
    fn address_of(&self, node: Option<NodeId>) -> Option<String> {
        let node = node?;
        let known = address(self.consensus.states().borrow().as_deref(), node);
        known.or_else(|| self.consensus.first_address(node))
    }
}
