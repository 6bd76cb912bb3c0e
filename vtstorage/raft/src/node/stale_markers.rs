//! Stale markers of nodes that miss writes, and the hints that other nodes store for them.

use super::ClusterNode;
use crate::hints::{HintPermit, accepts_hints, is_registered};
use crate::peer::{Peer as _, PeerError};
use crate::propose::ProposeError;
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, HintAction, HintActionFn, NodeId, NodeOperation, SlownessChange,
};
use common_plan::contract::WriteError;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for marking a node as stale, and for each step needed before hints can be stored for it. Callers retry, and
/// should learn of a failure quickly.
const MARK_STALE_TIMEOUT: Duration = Duration::from_millis(1_800);

impl ClusterNode {
    /// Marks a node as stale. Returns the generation of its stale marker, which may have existed already.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] if the marker is not known to be committed.
    pub async fn mark_stale(&self, node: NodeId) -> Result<u64, WriteError> {
        let state = self.state();
        let marker = state.as_ref().and_then(|state| state.member(node)?.stale_marker);
        if let Some(marker) = marker.filter(|marker| !marker.closing) {
            return Ok(marker.generation);
        }
        match self
            .core
            .proposer
            .propose_within(ClusterCommand::MarkStale { node }, MARK_STALE_TIMEOUT)
            .await
        {
            Ok(result) => result
                .generation
                .ok_or_else(|| WriteError::Unavailable(format!("node {node} is no longer marked as stale"))),
            Err(ProposeError::Unavailable(reason)) => Err(WriteError::Unavailable(reason)),
            Err(error) => Err(WriteError::Unavailable(error.to_string())),
        }
    }

    /// Returns a permit to store a hint. Hold it until the hint is durable. Before the first hint for a stale marker,
    /// registers this node as a hint holder in the cluster state.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] unless the target has a stale marker of this generation that is not closing.
    pub async fn admit_hint(&self, target: NodeId, generation: u64) -> Result<HintPermit, WriteError> {
        let admit = || self.core.hints.admit(self.id(), (target, generation), || self.state());
        if let Some(permit) = admit() {
            return Ok(permit);
        }
        self.register_as_hint_holder(target, generation).await;
        admit().ok_or_else(|| {
            WriteError::Unavailable(format!(
                "node {target} has no open stale mark of generation {generation}"
            ))
        })
    }

    /// Like [`Self::admit_hint`], for a hint that the other holder of the target's bypass stores too.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] unless this node is a holder of an active bypass of this generation.
    pub fn admit_mirrored_hint(&self, target: NodeId, generation: u64) -> Result<HintPermit, WriteError> {
        let permit = self
            .core
            .hints
            .admit_mirrored(self.id(), (target, generation), || self.state());
        permit.ok_or_else(|| WriteError::Unavailable(format!("node {target} is not bypassed")))
    }

    /// Records that a node is a latency outlier. The leader then decides whether to mark it as stale.
    ///
    /// # Errors
    /// [`WriteError::Unavailable`] if the report is not known to be committed.
    pub async fn report_slow(&self, node: NodeId, operation: NodeOperation) -> Result<(), WriteError> {
        let change = SlownessChange::Report(operation);
        let command = ClusterCommand::Slowness { node, change };
        self.core.count_slow_report(&command);
        let result = self.propose(command).await;
        result
            .map(drop)
            .map_err(|error| WriteError::Unavailable(error.to_string()))
    }

    /// Waits until the stale marker of this generation is applied locally, then registers this node as a hint holder
    /// for it. Each step has a timeout.
    async fn register_as_hint_holder(&self, target: NodeId, generation: u64) {
        let has_marker = |state: &ClusterState| {
            state
                .member(target)
                .is_some_and(|member| member.generation >= generation)
        };
        self.wait_for_state(MARK_STALE_TIMEOUT, has_marker).await;
        let _registration = self.core.hints.registration_lock.lock().await;
        let state = self.state();
        let member = state.as_ref().and_then(|state| state.member(target));
        // Hints from before the registration are abandoned and will be deleted soon. Registering now would make them
        // count again.
        let is_holder = member.is_some_and(|member| member.may_have_hints_on(self.id()));
        let has_abandoned_hints = !is_holder && self.core.store.hints_for(target) > 0;
        let needs_registration =
            |member: &ClusterMember| accepts_hints(member, generation) && !is_registered(member, self.id());
        if !has_abandoned_hints && member.is_some_and(needs_registration) {
            let command = ClusterCommand::RegisterHintHolder {
                holder: self.id(),
                target,
                generation,
            };
            match self.core.proposer.propose_within(command, MARK_STALE_TIMEOUT).await {
                Ok(result) => drop(self.wait_for_version(result.applied.version, MARK_STALE_TIMEOUT).await),
                Err(error) => tracing::info!(%error, %target, "this node cannot store hints for the target node yet"),
            }
        }
    }

    /// Returns the number of hints that this node holds for `target`, including those being stored.
    pub fn hints_for(&self, target: NodeId) -> u64 {
        self.core.count_hints(target)
    }

    /// True if this node holds no hints for `target` and accepts none for the stale marker of `generation`. Checks only
    /// after applying the state `version`, which closes that marker.
    ///
    /// # Errors
    /// Fails if that state is not applied within a second.
    pub async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError> {
        self.core.confirm_no_hints(target, generation, version).await
    }

    /// Returns a function that decides what to do with each hint stored here. See [`ClusterState::hint_action`].
    pub fn hint_actions(self: Arc<Self>) -> HintActionFn {
        Arc::new(move |target, write| {
            // The leader lists live nodes only to nodes that have its current state.
            let is_newest = !self.live_nodes().is_empty();
            let state = self.state();
            state.map_or(HintAction::Wait, |state| {
                state.hint_action(self.id(), target, write, is_newest)
            })
        })
    }

    /// Permanently abandons the hints on `holder`: see [`ClusterCommand::AbandonHints`]. Does nothing while the leader
    /// receives heartbeats from that node, unless it `is_leaving` the cluster now.
    ///
    /// # Errors
    /// See [`Self::propose`]. Also fails while this node does not know which nodes are live.
    pub async fn abandon_hints(&self, holder: NodeId, is_leaving: bool) -> Result<(), ProposeError> {
        let live = self.wait_for_live_nodes().await?;
        if live.is_empty() {
            // Otherwise the hints of a live node could be abandoned.
            let reason = "this node has not received the list of live nodes from the leader yet. Retry in a few seconds, or \
                 use another node";
            return Err(ProposeError::Unavailable(reason.to_owned()));
        }
        let is_needed = |state: Arc<ClusterState>| {
            let mut members = state.members.values();
            members.any(|m| !m.in_sync() && m.may_have_hints_on(holder))
        };
        let is_available = live.contains(&holder) && !is_leaving;
        if is_available || !self.state().is_some_and(is_needed) {
            return Ok(());
        }
        let last_day = self.core.store.last_day();
        self.propose(ClusterCommand::AbandonHints { holder, last_day })
            .await
            .map(drop)
    }
}
