//! Leader task that manages the members: Raft learners and voters, slot ownership, and the cluster's current day.

use super::day::DayReconciler;
use super::disk_pressure::DiskPressureReconciler;
use super::is_healthy;
use super::members_key;
use super::voter_spread::VoterSpreader;
use super::voters::{has_ready_quorum, next_voters};
use crate::core::ClusterCore;
use crate::propose::ProposeError;
use crate::raft::{ConsensusError, ConsensusView};
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, FeatureLevel, MemberState, NodeId, NodeWeight, next_placement,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A learner may become a voter if it is at most this many entries behind.
const MAX_PROMOTION_LAG: u64 = 100;
/// Timeout of a Raft membership change.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Manages the members during one term as the leader.
#[derive(Default)]
pub(super) struct MemberReconciler {
    /// The inputs from which the owners were last computed.
    last_inputs: Option<PlacementInputs>,
    days: DayReconciler,
    voter_spreader: VoterSpreader,
    disk_pressure: DiskPressureReconciler,
    /// The rolled-back followers that the state already records as lacking spans.
    reported_rollbacks: BTreeSet<NodeId>,
    /// Nodes whose hints were on a rolled-back follower, and that the state does not yet record as lacking spans.
    lost_hint_targets: BTreeSet<NodeId>,
}

/// Everything that the owners depend on, apart from the previous owners.
#[derive(PartialEq, Eq)]
struct PlacementInputs {
    replication_factor: u8,
    members: Vec<MemberPlacementInputs>,
}

#[derive(PartialEq, Eq)]
struct MemberPlacementInputs {
    id: NodeId,
    zone: String,
    weight: NodeWeight,
    state: MemberState,
    /// Once the node has free space again, it may get slots that no other node could take.
    full: bool,
    disk_pressure: bool,
}

impl From<&ClusterMember> for MemberPlacementInputs {
    fn from(member: &ClusterMember) -> Self {
        Self {
            id: member.id,
            zone: member.zone.clone(),
            weight: member.weight,
            state: member.state,
            full: member.full,
            disk_pressure: member.disk_pressure,
        }
    }
}

impl MemberReconciler {
    /// Performs all pending changes that are currently possible.
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        let view = core.consensus.view();
        let changed = timeout(MEMBERSHIP_CHANGE_TIMEOUT, async {
            match core.consensus.rolled_back_follower() {
                Some(node) => self.readmit_rolled_back(core, &view, node).await,
                None => change_membership(core, state, &view, &mut self.voter_spreader).await,
            }
        });
        let changed = changed.await;
        if let Ok(Err(error)) = changed {
            tracing::info!(%error, "cannot change the Raft voters and learners yet");
        }
        // The placement comes after its inputs: slots must not be moved to a node that is about to give up its own.
        let command = update_weights(core, state)
            .or_else(|| self.disk_pressure.step(core, state))
            .or_else(|| self.update_placement(core, state));
        let command = command.or_else(|| raise_feature_level(core, state));
        let command = command.or_else(|| members_key::next_command(core, state));
        if let Some(command) = command.or_else(|| self.days.step(core, state))
            && let Err(error) = core.proposer.propose(command).await
        {
            tracing::info!(%error, "cannot apply a change to the cluster state; retrying");
            // The state may have changed in the meantime, so the placement must be recomputed.
            self.last_inputs = None;
        }
    }

    /// Re-adds a follower whose disk was rolled back, one step per call. The state must first record that it lacks
    /// spans.
    async fn readmit_rolled_back(
        &mut self,
        core: &ClusterCore,
        view: &ConsensusView,
        node: NodeId,
    ) -> Result<(), ConsensusError> {
        if !self.reported_rollbacks.contains(&node) {
            tracing::error!(
                %node,
                "the disk of a storage node was rolled back, or a second process runs on a copy of it. The node \
                 fetches the missing data from other nodes. If two processes are running, stop the copy, and keep \
                 its --storageDataPath: it may have spans that the other lacks"
            );
            if !record_data_loss(core, node).await {
                return Ok(());
            }
            self.reported_rollbacks.insert(node);
            // Only now: until the state records that this node lacks spans, the others would rely on it for their
            // missing data.
            self.lost_hint_targets.extend(hint_targets(core, node));
        }
        while let Some(other) = self.lost_hint_targets.first().copied() {
            if !record_data_loss(core, other).await {
                return Ok(());
            }
            self.lost_hint_targets.remove(&other);
        }
        if view.voters.contains(&node) {
            let others = view.voters.iter().copied().filter(|voter| *voter != node);
            return core.consensus.set_voters(&others.collect()).await;
        }
        if view.learners.contains(&node) {
            core.consensus.remove_learners(&BTreeSet::from([node])).await?;
        }
        core.consensus.reset_follower(node);
        self.reported_rollbacks.remove(&node);
        Ok(())
    }

    /// Recomputes the owners if the members, their zones, their weights or the replication factor have changed.
    fn update_placement(&mut self, core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
        let owners = state.placement.all_owners();
        let holders: BTreeSet<NodeId> = owners.iter().flatten().copied().collect();
        // A new node waits until its weight is recorded, so that it gets its share in one placement change.
        let ready = |member: &&ClusterMember| {
            holders.contains(&member.id) || (is_healthy(core, member.id) && changed_weight(core, member).is_none())
        };
        let members: Vec<&ClusterMember> = state.members.values().filter(ready).collect();
        let inputs = PlacementInputs {
            replication_factor: state.settings.replication_factor,
            members: members.iter().copied().map(MemberPlacementInputs::from).collect(),
        };
        if self.last_inputs.as_ref() == Some(&inputs) {
            return None;
        }
        let next = next_placement(state, members);
        self.last_inputs = Some(inputs);
        (next != owners).then(|| ClusterCommand::Place {
            epoch: state.epoch,
            owners: next,
            last_day: core.last_day(),
        })
    }
}

/// Returns the weight in the member's heartbeat, if it differs from the recorded one.
fn changed_weight(core: &ClusterCore, member: &ClusterMember) -> Option<NodeWeight> {
    let weight = core.grantor.recent_heartbeat(member.id)?.weight;
    (weight != member.weight).then_some(weight)
}

/// Records all changed weights in one command, so that no placement is computed from only some of them.
fn update_weights(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    let change = |member: &ClusterMember| Some((member.id, changed_weight(core, member)?));
    let weights: BTreeMap<NodeId, NodeWeight> = state.members.values().filter_map(change).collect();
    (!weights.is_empty()).then_some(ClusterCommand::SetWeights(weights))
}

/// Records in the state that `node` lacks an unknown set of spans. Returns false if this must be retried.
async fn record_data_loss(core: &ClusterCore, node: NodeId) -> bool {
    let last_day = core.last_day();
    match core
        .proposer
        .propose(ClusterCommand::MarkRolledBack { node, last_day })
        .await
    {
        Ok(_) => true,
        // The node is no longer a member. This must not block the other nodes.
        Err(ProposeError::Rejected(reason)) => {
            tracing::warn!(why = %reason, %node, "the cluster refused to mark the node as stale");
            true
        }
        Err(error) => {
            tracing::warn!(%error, %node, "cannot mark the node as stale; retrying");
            false
        }
    }
}

/// Returns the stale nodes for which `holder` may have hints.
fn hint_targets(core: &ClusterCore, holder: NodeId) -> BTreeSet<NodeId> {
    let state = core.state();
    let members = state.iter().flat_map(|state| state.members.values());
    let relies = |member: &&ClusterMember| member.id != holder && !member.in_sync() && member.may_have_hints_on(holder);
    members.filter(relies).map(|member| member.id).collect()
}

/// Raises the feature level to the highest one that all members support. It waits for members that are down, because
/// they may return with their old release.
fn raise_feature_level(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    let supported_level = |node: &NodeId| core.grantor.recent_heartbeat(*node).map(|heartbeat| heartbeat.level);
    let levels: Option<Vec<FeatureLevel>> = state.members.keys().map(supported_level).collect();
    let level = levels?.into_iter().min()?.min(FeatureLevel::NEWEST);
    (level > state.level).then(|| ClusterCommand::RaiseLevel {
        level,
        members: state.members.keys().copied().collect(),
    })
}

/// Makes at most one Raft membership change, because each takes one or two commits.
async fn change_membership(
    core: &ClusterCore,
    state: &ClusterState,
    view: &ConsensusView,
    spreader: &mut VoterSpreader,
) -> Result<(), ConsensusError> {
    let is_in_group = |id: &NodeId| view.voters.contains(id) || view.learners.contains(id);
    // Add all learners at once, because each change lists all nodes and is sent to all of them.
    let new = state.members.values().filter(|member| !is_in_group(&member.id));
    let new: BTreeMap<NodeId, String> = new.map(|member| (member.id, member.addr.clone())).collect();
    if !new.is_empty() {
        return core.consensus.add_learners(new).await;
    }
    let ready = ready_members(core, state, view);
    spreader.observe(&ready);
    let next = next_voters(state, &view.voters, &ready, core.id())
        // An interrupted change leaves a joint configuration, which Raft does not complete by itself.
        // `view.voters` is then the union of both halves. `next_voters` has already reduced one that is too large.
        .or_else(|| view.changing.then(|| view.voters.clone()))
        .or_else(|| spreader.next_swap(state, &view.voters, core.id()));
    if let Some(voters) = next.filter(|voters| has_ready_quorum(voters, &ready)) {
        tracing::info!(?voters, "changing the Raft voters");
        return core.consensus.set_voters(&voters).await;
    }
    let removed = view.learners.iter().filter(|id| !state.members.contains_key(id));
    let removed: BTreeSet<NodeId> = removed.copied().collect();
    if removed.is_empty() {
        Ok(())
    } else {
        core.consensus.remove_learners(&removed).await
    }
}

/// Returns the members that are healthy and have nearly the whole log.
fn ready_members(core: &ClusterCore, state: &ClusterState, view: &ConsensusView) -> BTreeSet<NodeId> {
    let last = view.last_log.unwrap_or(0);
    let has_log = |id: &NodeId| {
        let matched = view.matched.get(id).copied().flatten();
        matched.is_some_and(|matched| matched + MAX_PROMOTION_LAG >= last)
    };
    let members = state.members.keys().copied();
    members
        .filter(|id| *id == core.id() || (is_healthy(core, *id) && has_log(id)))
        .collect()
}
