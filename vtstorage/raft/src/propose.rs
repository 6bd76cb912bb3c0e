//! Proposes commands from any node by forwarding them to the leader.

use super::barriers::BarrierCoalescer;
use super::moved_members::pre_restore_addr;
use super::peer::{ForwardOutcome, PeerConnector, PeerError};
use super::raft::{CommandReply, ConsensusError, RaftConsensus};
use common_cluster::{ClusterCommand, ClusterState, CommandOutcome, CommandRejection, NodeId};
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Total time limit for a command, including an election.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(6);
/// Time limit for one attempt. A partitioned leader does not know that it is cut off.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for probing a voter to find out whether it is reachable.
const VOTER_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a command that was applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProposeOutcome {
    pub applied: CommandOutcome,
    /// Generation of the stale marker, if the command requested one.
    pub generation: Option<u64>,
}

/// The reason why a command is not known to have been applied.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The cluster state does not allow the command.
    #[error(transparent)]
    Rejected(#[from] CommandRejection),
    /// The command was not applied and never will be.
    #[error("nothing was changed: {0}")]
    Unavailable(String),
    /// The command was sent to a leader, which did not report the outcome in time.
    #[error("the outcome is unknown, and the change may still be applied: {0}")]
    Unknown(String),
}

impl CommandReply {
    fn into_outcome(self) -> Result<ProposeOutcome, ProposeError> {
        let generation = self.generation;
        match self.outcome {
            Some(Ok(applied)) => Ok(ProposeOutcome { applied, generation }),
            Some(Err(rejection)) => Err(rejection.into()),
            None => Err(ProposeError::Unavailable("the reply is empty".into())),
        }
    }
}

/// Returns the address of `node` according to the cluster state, or `None` if it is not a member.
pub(super) fn member_addr(state: Option<&ClusterState>, node: NodeId) -> Option<String> {
    Some(state?.member(node)?.addr.clone())
}

/// Sends commands to the leader, and retries across elections.
pub(crate) struct CommandProposer {
    /// Id of this node.
    pub(super) own_id: NodeId,
    pub(super) consensus: RaftConsensus,
    pub(super) peers: Arc<dyn PeerConnector>,
    pub(super) barriers: BarrierCoalescer,
}

/// The result of one attempt to propose a command.
enum ProposeAttempt {
    Replied(CommandReply),
    /// The leader may be at this address.
    Redirect(String),
    Failed(String),
}

impl CommandProposer {
    /// Proposes a command, forwarding it to the leader if necessary. A command is resent if its response is lost, so
    /// all commands must be safe to apply twice.
    ///
    /// # Errors
    /// Fails if the command is rejected, or is not known to be applied within a few seconds.
    pub(crate) async fn propose(&self, command: ClusterCommand) -> Result<ProposeOutcome, ProposeError> {
        self.propose_within(command, PROPOSE_TIMEOUT).await
    }

    /// Like [`Self::propose`], with a time limit of `max_wait`.
    ///
    /// # Errors
    /// See `propose`.
    pub(crate) async fn propose_within(
        &self,
        command: ClusterCommand,
        max_wait: Duration,
    ) -> Result<ProposeOutcome, ProposeError> {
        let deadline = Instant::now() + max_wait;
        let mut addr = None;
        let mut may_be_applied = false;
        loop {
            // True if this attempt may have appended the command to a leader's log, where it remains even without a
            // response.
            let maybe_appended = AtomicBool::new(false);
            let attempt = self.attempt(&command, addr, &maybe_appended);
            let next = match timeout_at(deadline.min(Instant::now() + ATTEMPT_TIMEOUT), attempt).await {
                Ok(ProposeAttempt::Replied(reply)) => return reply.into_outcome(),
                Ok(ProposeAttempt::Redirect(addr)) => Ok(addr),
                Ok(ProposeAttempt::Failed(reason)) => Err(reason),
                Err(_) => Err("no response from the leader".to_owned()),
            };
            may_be_applied |= maybe_appended.into_inner();
            let reason = next
                .as_ref()
                .err()
                .cloned()
                .unwrap_or_else(|| "no leader is known".into());
            if Instant::now() + RETRY_INTERVAL >= deadline {
                let reason = self.describe_missing_quorum().await.unwrap_or(reason);
                return Err(if may_be_applied {
                    ProposeError::Unknown(reason)
                } else {
                    ProposeError::Unavailable(reason)
                });
            }
            addr = next.ok();
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Sends the command to `addr`. Without an address, tries this node and then the leader that it knows.
    async fn attempt(
        &self,
        command: &ClusterCommand,
        addr: Option<String>,
        maybe_appended: &AtomicBool,
    ) -> ProposeAttempt {
        let addr = match addr {
            Some(addr) => addr,
            None => match self.propose_as_leader(command.clone(), maybe_appended).await {
                Ok(reply) => return ProposeAttempt::Replied(reply),
                Err(ConsensusError::NotLeader(Some(leader))) => match self.resolve_addr(Some(leader)) {
                    Some(addr) => addr,
                    None => return ProposeAttempt::Failed(format!("the address of the leader {leader} is not known")),
                },
                Err(ConsensusError::NotLeader(None)) => return ProposeAttempt::Failed("there is no leader".into()),
                Err(error) => return ProposeAttempt::Failed(error.to_string()),
            },
        };
        maybe_appended.store(true, Ordering::Relaxed);
        let response = self.peers.peer_at(&addr).forward(command.clone()).await;
        // A node that is not the leader has not appended the command to its log.
        maybe_appended.store(!matches!(response, Ok(ForwardOutcome::NotLeader(_))), Ordering::Relaxed);
        match response {
            Ok(ForwardOutcome::Done(reply)) => ProposeAttempt::Replied(reply),
            Ok(ForwardOutcome::NotLeader(Some(addr))) => ProposeAttempt::Redirect(addr),
            Ok(ForwardOutcome::NotLeader(None)) => ProposeAttempt::Failed("there is no leader".into()),
            Err(error) => ProposeAttempt::Failed(format!("the leader at {addr}: {error}")),
        }
    }

    /// Proposes a command if this node is the leader. Sets `maybe_appended` once the command may be in the log.
    async fn propose_as_leader(
        &self,
        command: ClusterCommand,
        maybe_appended: &AtomicBool,
    ) -> Result<CommandReply, ConsensusError> {
        if let Some(reason) = self.consensus.admit(&command).await? {
            return Ok(CommandReply::rejected(reason));
        }
        maybe_appended.store(true, Ordering::Relaxed);
        let written = match command {
            // A node that is no longer the leader must not wait for a barrier from its earlier term.
            ClusterCommand::Barrier if self.consensus.watch_leadership().current().is_leader => {
                self.barriers.join_or_write(self.consensus.write(command)).await
            }
            command => self.consensus.write(command).await,
        };
        let not_appended = matches!(written, Err(ConsensusError::NotLeader(_)));
        maybe_appended.store(!not_appended, Ordering::Relaxed);
        written
    }

    /// Proposes a command forwarded by another node, if this node is the leader.
    pub(crate) async fn handle_forwarded(&self, command: ClusterCommand) -> Result<ForwardOutcome, PeerError> {
        match timeout(
            PROPOSE_TIMEOUT,
            self.propose_as_leader(command, &AtomicBool::new(false)),
        )
        .await
        {
            Ok(Ok(reply)) => Ok(ForwardOutcome::Done(reply)),
            Ok(Err(ConsensusError::NotLeader(leader))) => Ok(ForwardOutcome::NotLeader(self.resolve_addr(leader))),
            // Respond as if there were no leader, so that the caller knows that the command will not be applied.
            Ok(Err(ConsensusError::NoQuorum)) => Ok(ForwardOutcome::NotLeader(None)),
            Ok(Err(error)) => Err(PeerError::Rejected(error.to_string())),
            Err(_) => Err(PeerError::Rejected("a quorum of voters is unreachable".into())),
        }
    }

    /// Probes all voters. If the reachable ones are not a quorum, returns a message that lists the unreachable ones.
    async fn describe_missing_quorum(&self) -> Option<String> {
        let voters = self.consensus.view().voters;
        let others = voters.iter().filter(|id| **id != self.own_id);
        let others: Vec<String> = others.filter_map(|id| self.resolve_addr(Some(*id))).collect();
        let probe = |addr: String| async move {
            let response = timeout(VOTER_PROBE_TIMEOUT, self.peers.peer_at(&addr).introduce()).await;
            (!matches!(response, Ok(Ok(_)))).then_some(addr)
        };
        let unreachable_addrs: Vec<String> = join_all(others.into_iter().map(probe))
            .await
            .into_iter()
            .flatten()
            .collect();
        (!unreachable_addrs.is_empty() && unreachable_addrs.len() * 2 >= voters.len()).then(|| {
            // The addresses from a backup may belong to the original cluster, which needs no recovery.
            if unreachable_addrs.iter().all(|addr| pre_restore_addr(addr).is_some()) {
                return "no quorum: the other nodes of the backup have not been found yet. Start them, with the current \
                        addresses of all nodes in --cluster.peers".to_owned();
            }
            format!(
                "no quorum: {} of the {} voting storage nodes are unreachable ({}), so the cluster state cannot be \
                 changed. Start them again; if their disks are lost, see `vtctl unsafe-force-recovery`",
                unreachable_addrs.len(),
                voters.len(),
                unreachable_addrs.join(", ")
            )
        })
    }

    /// Returns the address of `node` from the cluster state or, before there is one, from the Raft membership.
    fn resolve_addr(&self, node: Option<NodeId>) -> Option<String> {
        let node = node?;
        let known = member_addr(self.consensus.states().borrow().as_deref(), node);
        known.or_else(|| self.consensus.initial_addr(node))
    }
}
