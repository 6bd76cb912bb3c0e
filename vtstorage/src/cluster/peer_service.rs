//! What this node answers to others.

use super::core::Core;
use super::peer::{
    ConsensusMessage, Forwarded, Introduction, Joined, LeaseOutcome, LeaseReply, LeaseRequest, Peer, PeerError,
};
use super::permitted;
use super::propose::{Done, ProposeError};
use super::raft::Reply;
use super::shortening;
use async_trait::async_trait;
use common::cluster::{ClusterState, Command, Member, NewMember, NodeId, Refused, Reports};
use common::date::Date;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a node waits to come to the state that a count of hints asks for.
const CATCH_UP: Duration = Duration::from_secs(1);

#[async_trait]
impl Peer for Core {
    async fn introduce(&self) -> Result<Introduction, PeerError> {
        Ok(self.introduction())
    }

    async fn consensus(&self, message: ConsensusMessage) -> Result<Vec<u8>, PeerError> {
        if message.target != self.id() {
            return Err(PeerError::Refused(format!("this is node {}", self.id())));
        }
        self.take_part_in(message.consensus).await.map_err(PeerError::Refused)?;
        let answer = self.consensus.answer(message.call, &message.body).await;
        answer.map_err(|error| PeerError::Refused(error.to_string()))
    }

    async fn lease(&self, request: LeaseRequest) -> Result<LeaseReply, PeerError> {
        let Some(lease) = self.grantor.lease() else {
            return Ok(LeaseReply {
                outcome: LeaseOutcome::NotLeader,
                live: Reports::new(),
            });
        };
        let state = self.state();
        let known = state.as_ref().and_then(|state| state.member(request.node));
        let member = known.filter(|member| member.incarnation == request.incarnation);
        if member.is_some() {
            self.grantor.hear(&request);
        }
        // Who does not know the present epoch does not know who owns what is written now.
        let placed_at = state.as_ref().map_or(0, |state| state.placed_at);
        let up_to_date = request.version >= placed_at;
        let granted = request.healthy && up_to_date && member.is_some_and(|member| member.in_sync() && !member.stopped);
        // Who is behind would take members for in sync that are not.
        let is_current = state.as_ref().is_some_and(|state| request.version >= state.version);
        Ok(LeaseReply {
            outcome: match (granted, known) {
                (true, _) => LeaseOutcome::Granted(lease),
                (false, Some(_)) => LeaseOutcome::Denied,
                (false, None) => LeaseOutcome::NoMember,
            },
            live: if is_current {
                self.grantor.live()
            } else {
                Reports::new()
            },
        })
    }

    async fn forward(&self, command: Command) -> Result<Forwarded, PeerError> {
        // This node's clock may be behind, and then refuse for ever what a full disk needs.
        let agreed = self.state().and_then(|state| state.today).unwrap_or(0);
        let today = self.store.today().max(agreed);
        if !permitted::may_come_from_members(&command, today) {
            if let Command::SetToday { day, .. } = command {
                // An operator has mistyped it, and is to know that nothing came of it.
                let (day, today) = (Date(day).to_string(), Date(today).to_string());
                return Ok(Forwarded::Done(Reply::refused(Refused::WrongDay { day, today })));
            }
            // A leader of the first release that has just lost the lead sends its last orders here, again and again.
            tracing::debug!(?command, "rejected a command that other nodes are not allowed to send");
            return Err(PeerError::Refused("only the leader can issue this command".into()));
        }
        if let Some(refused) = self.state().and_then(|state| shortening::refusal(&state, &command)) {
            return Ok(Forwarded::Done(Reply::refused(refused)));
        }
        self.proposer.here(command).await.map_err(PeerError::Refused)
    }

    async fn join(&self, member: NewMember) -> Result<Joined, PeerError> {
        let Some(cluster) = self.identity.cluster() else {
            return Err(PeerError::Refused("this node has not joined a cluster".into()));
        };
        if self.state().is_none() && self.founds_with(&member) {
            // The cluster comes to be when it votes.
            return Ok(Joined { cluster });
        }
        if self.state().is_none() {
            // Another member may have that address, and its place.
            return Err(PeerError::Refused("this node does not know the members yet".into()));
        }
        // Whoever asks must be that node: an address where nobody answers would get slots, and a member's own would be changed.
        let is_there = self.answers(&member).await;
        if let Some(other) = self.member_at(&member) {
            self.supersede(other, member, is_there).await?;
            return Ok(Joined { cluster });
        }
        if !is_there {
            return Err(PeerError::Refused(format!(
                "node {} is unreachable at its advertised address {}",
                member.id, member.addr
            )));
        }
        if self.is_member_as_it_is(&member).await? {
            return Ok(Joined { cluster });
        }
        match self.proposer.propose(Command::AddMember(member.clone())).await {
            Ok(_) => {}
            Err(ProposeError::Refused(Refused::IsMember(_))) => self.update_member(member).await?,
            Err(error) => return Err(PeerError::Refused(error.to_string())),
        }
        Ok(Joined { cluster })
    }

    async fn hints_for(&self, target: NodeId) -> Result<u64, PeerError> {
        Ok(self.hints_for_now(target))
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError> {
        if !self.wait_version(version, CATCH_UP).await {
            return Err(PeerError::Refused(format!(
                "this node has not reached cluster state version {version} yet"
            )));
        }
        let state = self.state();
        let mark = state.as_ref().and_then(|state| state.member(target)?.mark);
        let closing = mark.is_some_and(|mark| mark.generation == generation && mark.closing);
        Ok(closing && self.hints_for_now(target) == 0)
    }
}

impl Core {
    /// What is being stored is counted first: a hint that becomes durable in between is counted twice, not missed.
    pub(super) fn hints_for_now(&self, target: NodeId) -> u64 {
        let under_way = self.hints.under_way(target);
        // What it kept may be forgotten, and nobody is to go by that before the cluster knows it.
        let forgotten = u64::from(self.is_set_back());
        under_way
            .saturating_add(self.store.hints_for(target))
            .saturating_add(forgotten)
    }

    /// Whether this node makes a cluster with that one, as it is.
    fn founds_with(&self, member: &NewMember) -> bool {
        let founding = self.identity.founding();
        founding.is_some_and(|founding| founding.contains(member))
    }

    /// So are all that the cluster was made with. They join at the same time, and no command is needed for any of them.
    async fn is_member_as_it_is(&self, new: &NewMember) -> Result<bool, PeerError> {
        let is_same =
            |known: &Member| known.addr == new.addr && known.zone == new.zone && known.incarnation == new.incarnation;
        let has_it = |state: Arc<ClusterState>| state.member(new.id).is_some_and(is_same);
        if !self.state().is_some_and(has_it) {
            return Ok(false);
        }
        // This node may not have heard of its removal yet.
        let newest = self.newest_state().await;
        newest
            .map(has_it)
            .map_err(|error| PeerError::Refused(error.to_string()))
    }

    /// Another member that is reached where this one would be: calls for it would come to the wrong node.
    fn member_at(&self, new: &NewMember) -> Option<NodeId> {
        let state = self.state()?;
        let mut members = state.members.values();
        let other = members.find(|member| member.addr == new.addr && member.id != new.id);
        other.map(|member| member.id)
    }

    /// Whether that node, and no other, answers at its address.
    async fn answers(&self, member: &NewMember) -> bool {
        let answering = timeout(CATCH_UP, self.whereabouts.directly(&member.addr).introduce()).await;
        matches!(&answering, Ok(Ok(there)) if there.member.id == member.id && there.member.incarnation == member.incarnation)
    }

    /// Lets a node take the place of the member whose address it has, if that member is not heard of: its disk is lost. It
    /// must be there (`is_there`).
    async fn supersede(&self, old: NodeId, member: NewMember, is_there: bool) -> Result<(), PeerError> {
        if !is_there || self.live.nodes().contains(&old) {
            return Err(PeerError::Refused(format!(
                "another storage node, {old}, has the address {0}. Give each node a unique address \
                 (--cluster.advertiseAddr). To replace the other node with this one, stop the other node first",
                member.addr
            )));
        }
        let last_day = self.last_day();
        tracing::warn!(%old, new = %member.id, addr = member.addr, "node rejoined with an empty disk and a new id");
        let command = Command::Supersede { old, member, last_day };
        let superseded = self.proposer.propose(command).await;
        superseded
            .map(|_: Done| ())
            .map_err(|error| PeerError::Refused(error.to_string()))
    }

    async fn update_member(&self, member: NewMember) -> Result<(), PeerError> {
        let last_day = self.last_day();
        let updated = self.proposer.propose(Command::UpdateMember { member, last_day }).await;
        updated
            .map(|_: Done| ())
            .map_err(|error| PeerError::Refused(error.to_string()))
    }
}
