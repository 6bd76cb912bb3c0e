//! Marks of nodes that miss writes, and the hints that others keep for them.

use super::ClusterNode;
use crate::cluster::hints::{HintPass, is_open};
use crate::cluster::peer::{Peer as _, PeerError};
use crate::cluster::propose::ProposeError;
use common::cluster::{ClusterState, Command, HintFate, HintFates, Member, NodeId};
use common::contract::WriteError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a mark may take, and what is needed to keep hints for one. Whoever asks tries again, and is to hear soon why not.
const MARKING: Duration = Duration::from_millis(1_800);

impl ClusterNode {
    /// Marks a node as out of sync. The generation of its mark, which may be there already.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] when that is not known to be committed.
    pub async fn mark(&self, node: NodeId) -> Result<u64, WriteError> {
        let state = self.state();
        let mark = state.as_ref().and_then(|state| state.member(node)?.mark);
        if let Some(mark) = mark.filter(|mark| !mark.closing) {
            return Ok(mark.generation);
        }
        match self.core.proposer.propose_within(Command::Mark { node }, MARKING).await {
            Ok(done) => done
                .generation
                .ok_or_else(|| WriteError::Unavailable(format!("node {node} is no longer marked as stale"))),
            Err(ProposeError::Unavailable(why)) => Err(WriteError::Unavailable(why)),
            Err(error) => Err(WriteError::Unavailable(error.to_string())),
        }
    }

    /// The permission to keep a hint, to be held until it is durable. Before the first one for a mark, the state is made to name
    /// this node as a holder.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] unless the target has the mark of this generation, and that is not closing.
    pub async fn admit_hint(&self, target: NodeId, generation: u64) -> Result<HintPass, WriteError> {
        let admit = || self.core.hints.admit(self.id(), (target, generation), || self.state());
        if let Some(pass) = admit() {
            return Ok(pass);
        }
        self.become_holder(target, generation).await;
        admit().ok_or_else(|| {
            WriteError::Unavailable(format!(
                "node {target} has no open stale mark of generation {generation}"
            ))
        })
    }

    /// Waits until the mark of this generation is applied here, then for the state to name this node as a holder of hints for
    /// it, each for a bounded time.
    async fn become_holder(&self, target: NodeId, generation: u64) {
        let mut states = self.states();
        let known = states.wait_for(|state| {
            let member = state.as_ref().and_then(|state| state.member(target));
            member.is_some_and(|member| member.generation >= generation)
        });
        drop(timeout(MARKING, known).await);
        let _naming = self.core.hints.naming.lock().await;
        let state = self.state();
        let member = state.as_ref().and_then(|state| state.member(target));
        // Hints from before it was named are given up, and dropped soon: with new ones they would count again.
        let has_old = self.core.store.hints_for(target) > 0;
        let is_missing = |member: &Member| is_open(member, generation) && !member.may_have_hints_on(self.id());
        if !has_old && member.is_some_and(is_missing) {
            let command = Command::KeepHints {
                holder: self.id(),
                target,
                generation,
            };
            match self.core.proposer.propose_within(command, MARKING).await {
                Ok(done) => drop(self.wait_version(done.applied.version, MARKING).await),
                Err(error) => tracing::info!(%error, %target, "this node cannot store hints for the target node yet"),
            }
        }
    }

    /// How many hints this node keeps for another, those that are being stored included.
    pub fn hints_for(&self, target: NodeId) -> u64 {
        self.core.hints_for_now(target)
    }

    /// Whether this node keeps no hint for `target` and takes none for the mark of `generation`; looks once the state
    /// `version`, which closes that mark, is applied.
    ///
    /// # Errors
    /// When that is not applied within a second.
    pub async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError> {
        self.core.confirm_no_hints(target, generation, version).await
    }

    /// Tells what is to become of writes that are kept here for others: see [`ClusterState::hint_fate`].
    pub fn hint_fates(self: Arc<Self>) -> HintFates {
        Arc::new(move |target, write| {
            // The leader tells who lives only to those who know its state.
            let is_newest = !self.live().is_empty();
            let state = self.state();
            state.map_or(HintFate::Wait, |state| {
                state.hint_fate(self.id(), target, write, is_newest)
            })
        })
    }

    /// Gives up the hints that a node keeps, for good: see [`Command::ForsakeHints`]. Does nothing while the leader hears of the
    /// node, unless that `leaves` the cluster now.
    ///
    /// # Errors
    /// As [`Self::propose`], and while this node does not know who lives.
    pub async fn forsake_hints(&self, holder: NodeId, leaves: bool) -> Result<(), ProposeError> {
        let live = self.wait_live().await?;
        if live.is_empty() {
            // A node that lives would be given up.
            let why = "this node has not received the list of live nodes from the leader yet. Retry in a few seconds, or \
                 use another node";
            return Err(ProposeError::Unavailable(why.to_owned()));
        }
        let is_needed = |state: Arc<ClusterState>| {
            let mut members = state.members.values();
            state.names_hint_holders() && members.any(|m| !m.in_sync() && m.may_have_hints_on(holder))
        };
        let is_there = live.contains(&holder) && !leaves;
        if is_there || !self.state().is_some_and(is_needed) {
            return Ok(());
        }
        let last_day = self.core.store.last_day();
        self.propose(Command::ForsakeHints { holder, last_day }).await.map(drop)
    }
}
