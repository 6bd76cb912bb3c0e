//! Handles requests from other storage nodes.

use super::core::ClusterCore;
use super::peer::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseOutcome, LeaseReply, LeaseRequest, NodeIntroduction, Peer,
    PeerError,
};
use super::permitted;
use super::propose::ProposeError;
use super::raft::CommandReply;
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, CommandRejection, HeartbeatReports, NewMember, NodeId,
};
use common_macros::boxed_async;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time to wait for the state version that a hint count requires. Also the timeout for probing a joining node.
const HANDLER_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

fn rejected(error: ProposeError) -> PeerError {
    PeerError::Rejected(error.to_string())
}

#[boxed_async]
impl Peer for ClusterCore {
    async fn introduce(&self) -> Result<NodeIntroduction, PeerError> {
        Ok(self.introduction())
    }

    async fn consensus(&self, message: ConsensusMessage) -> Result<Vec<u8>, PeerError> {
        if message.target != self.id() {
            return Err(PeerError::Rejected(format!("this is node {}", self.id())));
        }
        // The message proves that this process is the one at the address of its node.
        self.router.gate().open();
        self.check_raft_group(message.raft_group)
            .await
            .map_err(|rejection| PeerError::Rejected(rejection.to_string()))?;
        let response = self.consensus.handle_message(message.kind, &message.body).await;
        response.map_err(|error| PeerError::Rejected(error.to_string()))
    }

    async fn lease(&self, request: LeaseRequest) -> Result<LeaseReply, PeerError> {
        // The first leader is elected before the state exists. It must not tell the members that they were removed.
        let (Some(lease), Some(state)) = (self.grantor.grantable_lease(), self.state()) else {
            return Ok(LeaseReply {
                outcome: LeaseOutcome::NotLeader,
                live: HeartbeatReports::new(),
            });
        };
        let known = state.member(request.node);
        let member = known.filter(|member| member.incarnation == request.incarnation);
        if member.is_some() {
            self.grantor.record_heartbeat(&request);
        }
        // A node that does not know the current epoch does not know the owners of new writes.
        let up_to_date = request.version >= state.placed_at;
        let granted = request.healthy && up_to_date && member.is_some_and(|member| member.in_sync() && !member.stopped);
        // A node that is behind would consider members in sync that are not.
        let is_current = request.version >= state.version;
        Ok(LeaseReply {
            outcome: match (granted, known) {
                (true, _) => LeaseOutcome::Granted(lease),
                (false, Some(_)) => LeaseOutcome::Denied,
                (false, None) => LeaseOutcome::NotMember,
            },
            live: if is_current {
                self.grantor.live_reports()
            } else {
                HeartbeatReports::new()
            },
        })
    }

    async fn forward(&self, command: ClusterCommand) -> Result<ForwardOutcome, PeerError> {
        self.count_slow_report(&command);
        // This node's clock may be behind. It would then keep rejecting the deletions that a full disk needs.
        let cluster_today = self.state().and_then(|state| state.today).unwrap_or_default();
        let today = self.store.today().max(cluster_today);
        if !permitted::is_allowed_from_members(&command, today) {
            if let ClusterCommand::SetToday { day, .. } = command {
                // An operator has mistyped the date, and must learn that nothing was changed.
                let day = day.to_string();
                let today = today.to_string();
                return Ok(ForwardOutcome::Done(CommandReply::rejected(
                    CommandRejection::WrongDay { day, today },
                )));
            }
            tracing::debug!(?command, "rejected a command that other nodes are not allowed to send");
            return Err(PeerError::Rejected("only the leader can issue this command".into()));
        }
        if let ClusterCommand::UpdateMember { member, .. } = &command {
            self.check_addr_change(member).await?;
        }
        self.proposer.handle_forwarded(command).await
    }

    async fn join(&self, member: NewMember) -> Result<JoinAccepted, PeerError> {
        if self.identity.current().is_provisional() {
            return Err(PeerError::Rejected("the restored cluster has not formed yet".into()));
        }
        let Some(cluster) = self.identity.cluster() else {
            return Err(PeerError::Rejected("this node has not joined a cluster".into()));
        };
        if self.state().is_none() && self.is_bootstrap_member(&member) {
            // The cluster can only be bootstrapped once that node votes.
            return Ok(JoinAccepted { cluster });
        }
        if self.state().is_none() {
            // Without a state, this node cannot check whether another member has that address and must be replaced.
            return Err(PeerError::Rejected("this node does not know the members yet".into()));
        }
        // Verify that the node really runs at its address. Otherwise an unreachable address could be assigned slots, or
        // a member's address could be overwritten.
        let is_reachable = self.responds_at_addr(&member).await;
        if let Some(other) = self.member_with_same_addr(&member) {
            self.supersede(other, member, is_reachable).await?;
            return Ok(JoinAccepted { cluster });
        }
        if !is_reachable {
            return Err(PeerError::Rejected(format!(
                "node {} is unreachable at its advertised address {}",
                member.id, member.addr
            )));
        }
        if self.is_unchanged_member(&member).await? {
            return Ok(JoinAccepted { cluster });
        }
        match self.proposer.propose(ClusterCommand::AddMember(member.clone())).await {
            Ok(_) => {}
            Err(ProposeError::Rejected(CommandRejection::IsMember(_))) => self.update_member(member).await?,
            Err(error) => return Err(rejected(error)),
        }
        Ok(JoinAccepted { cluster })
    }

    async fn hints_for(&self, target: NodeId) -> Result<u64, PeerError> {
        Ok(self.count_hints(target))
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError> {
        if !self.wait_for_version(version, HANDLER_WAIT_TIMEOUT).await {
            return Err(PeerError::Rejected(format!(
                "this node has not reached cluster state version {version} yet"
            )));
        }
        let state = self.state();
        let marker = state.as_ref().and_then(|state| state.member(target)?.stale_marker);
        let closing = marker.is_some_and(|marker| marker.generation == generation && marker.closing);
        Ok(closing && self.count_hints(target) == 0)
    }
}

impl ClusterCore {
    /// Counts the hints for `target`. In-flight hints are counted first, so that one that becomes durable in between is
    /// counted twice instead of being missed.
    pub(super) fn count_hints(&self, target: NodeId) -> u64 {
        let in_flight = self.hints.in_flight(target);
        // After a disk rollback, hints may be lost. Do not report zero until the cluster knows of the rollback.
        let possibly_lost = u64::from(self.has_unreported_rollback());
        in_flight
            .saturating_add(self.store.hints_for(target))
            .saturating_add(possibly_lost)
    }

    /// True if exactly this `member` is one of the nodes with which this node bootstraps the cluster.
    fn is_bootstrap_member(&self, member: &NewMember) -> bool {
        let members = self.identity.bootstrap_members();
        members.is_some_and(|members| members.contains(member))
    }

    /// True if the node is already a member with the same address, zone and incarnation. This holds for all bootstrap
    /// members: they join at the same time, and none of them needs a command.
    async fn is_unchanged_member(&self, new: &NewMember) -> Result<bool, PeerError> {
        let is_same = |known: &ClusterMember| {
            known.addr == new.addr && known.zone == new.zone && known.incarnation == new.incarnation
        };
        let contains_member = |state: Arc<ClusterState>| state.member(new.id).is_some_and(is_same);
        if !self.state().is_some_and(contains_member) {
            return Ok(false);
        }
        // This node may not have applied the member's removal yet.
        self.newest_state().await.map(contains_member).map_err(rejected)
    }

    /// Returns another member that has the same address as `new`. Requests for it would reach the wrong node.
    fn member_with_same_addr(&self, new: &NewMember) -> Option<NodeId> {
        let state = self.state()?;
        let mut members = state.members.values();
        let other = members.find(|member| member.addr == new.addr && member.id != new.id);
        other.map(|member| member.id)
    }

    /// True if this exact node and incarnation responds at the member's address.
    async fn responds_at_addr(&self, member: &NewMember) -> bool {
        let response = timeout(HANDLER_WAIT_TIMEOUT, self.router.direct_peer(&member.addr).introduce()).await;
        matches!(&response, Ok(Ok(introduction)) if introduction.member.id == member.id && introduction.member.incarnation == member.incarnation)
    }

    /// Replaces the member `old`, whose disk is lost, with a new node at the same address. Requires that `old` is not
    /// live and that the new node `is_reachable`.
    async fn supersede(&self, old: NodeId, member: NewMember, is_reachable: bool) -> Result<(), PeerError> {
        if !is_reachable || self.live_nodes.nodes().contains(&old) {
            return Err(PeerError::Rejected(format!(
                "another storage node, {old}, has the address {0}. Give each node a unique address \
                 (--cluster.advertiseAddr). To replace the other node with this one, stop the other node first",
                member.addr
            )));
        }
        let last_day = self.last_day();
        tracing::warn!(%old, new = %member.id, addr = member.addr, "node rejoined with an empty disk and a new id");
        let command = ClusterCommand::Supersede { old, member, last_day };
        self.proposer.propose(command).await.map(drop).map_err(rejected)
    }

    async fn update_member(&self, member: NewMember) -> Result<(), PeerError> {
        self.check_addr_change(&member).await?;
        let last_day = self.last_day();
        let command = ClusterCommand::UpdateMember { member, last_day };
        self.proposer.propose(command).await.map(drop).map_err(rejected)
    }
}
