//! Leader task for rebalancing. It seals epochs, starts and cancels transfers, and handles nodes that have been down
//! for long, have returned, or are fully drained. [`common_cluster::plan_rebalancing`] decides what is moved where.

use super::lifecycle_turn::{LifecycleTurn, LifecycleWork};
use super::recent_shortfalls::RecentShortfalls;
use super::{is_healthy, other_members};
use crate::core::ClusterCore;
use crate::peer::{Peer, PeerError};
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, HeartbeatReports, MemberState, NodeId, RebalancePlan, ReplicaRelease,
    SlotTransfer, is_short_of_space, plan_rebalancing, transfer_sources,
};
use common_model::ids::Epoch;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A transfer is canceled if one of its nodes has been unhealthy for this long. It can be retried from another source,
/// or when the node returns.
const CANCEL_TRANSFER_AFTER: Duration = Duration::from_secs(10);
/// Timeout for asking a node for its hint count.
const HINT_COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of replica releases proposed per round.
const MAX_RELEASES_PER_ROUND: usize = 16;

/// Drives rebalancing during one term as the leader.
#[derive(Default)]
pub(super) struct RebalanceReconciler {
    /// The current epoch, and when the leader first saw it.
    epoch: Option<(Epoch, Instant)>,
    /// Since when each unhealthy member has been unhealthy.
    unhealthy_since: BTreeMap<NodeId, Instant>,
    lifecycle_turn: LifecycleTurn,
    recent_shortfalls: RecentShortfalls,
}

impl RebalanceReconciler {
    /// Performs all pending steps that are currently possible.
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        self.update_timers(core, state);
        let mut commands: Vec<ClusterCommand> = self.seal_previous_epoch(core, state).into_iter().collect();
        commands.extend(self.replace_down_nodes(core, state));
        commands.extend(reactivate_returned_nodes(core, state));
        commands.extend(self.cancel_stuck_transfers(core, state));
        commands.extend(self.next_moves(core, state));
        for command in commands {
            if let Err(error) = core.proposer.propose(command.clone()).await {
                tracing::info!(%error, ?command, "cannot complete a rebalancing step; retrying");
            }
        }
        remove_drained_nodes(core, state).await;
    }

    /// Returns the commands that continue rebalancing, or that interrupt it for downsampling or tiering.
    fn next_moves(&mut self, core: &ClusterCore, state: &ClusterState) -> Vec<ClusterCommand> {
        let reports = core.grantor.live_reports();
        let mut moves = plan_rebalancing(state, core.rebalancing.limits, &reports, |node| is_healthy(core, node));
        self.recent_shortfalls.postpone_unconfirmed(&mut moves, Instant::now());
        let has_moves = !moves.begin.is_empty() || !moves.release.is_empty() || !state.transfers.running.is_empty();
        let work = if has_moves && can_postpone_moves(core, state, &reports) {
            LifecycleWork::from_state(state)
        } else {
            LifecycleWork::Idle
        };
        if !self.lifecycle_turn.interrupts_transfers(work, Instant::now()) {
            return move_commands(moves);
        }
        // The targets keep the spans that they have copied.
        let running = state.transfers.running.keys();
        running.map(|id| ClusterCommand::CancelTransfer { id: *id }).collect()
    }

    fn update_timers(&mut self, core: &ClusterCore, state: &ClusterState) {
        let now = Instant::now();
        if self.epoch.is_none_or(|(epoch, _)| epoch != state.epoch) {
            self.epoch = Some((state.epoch, now));
        }
        self.unhealthy_since
            .retain(|node, _| state.member(*node).is_some() && !is_healthy(core, *node));
        for node in state.members.keys().filter(|node| !is_healthy(core, **node)) {
            self.unhealthy_since.entry(*node).or_insert(now);
        }
    }

    fn unhealthy_for(&self, node: NodeId) -> Duration {
        self.unhealthy_since.get(&node).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Seals the previous epoch once its grace period has passed.
    fn seal_previous_epoch(&self, core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
        let (epoch, since) = self.epoch?;
        let previous = Epoch(epoch.0.checked_sub(1)?);
        let is_due = previous > state.sealed && since.elapsed() >= core.rebalancing.grace;
        is_due.then_some(ClusterCommand::Seal { epoch: previous })
    }

    /// Returns commands that replace nodes that have been down for too long.
    fn replace_down_nodes<'a>(
        &'a self,
        core: &ClusterCore,
        state: &'a ClusterState,
    ) -> impl Iterator<Item = ClusterCommand> + 'a {
        let after = core.rebalancing.repair_after;
        let is_gone = move |member: &&ClusterMember| {
            let too_long = after.is_some_and(|after| self.unhealthy_for(member.id) >= after);
            member.state == MemberState::Active && too_long
        };
        let gone = state.members.values().filter(is_gone);
        gone.map(|member| {
            tracing::warn!(node = %member.id, "the node has been down for too long: other nodes are replacing its replicas");
            ClusterCommand::SetDown { node: member.id }
        })
    }

    /// Returns commands that cancel transfers with an unhealthy node, or with a source that is out of sync or corrupt.
    fn cancel_stuck_transfers(&self, core: &ClusterCore, state: &ClusterState) -> Vec<ClusterCommand> {
        let reports = core.grantor.live_reports();
        let is_stuck = |transfer: &&SlotTransfer| {
            let is_unhealthy = |node| self.unhealthy_for(node) >= CANCEL_TRANSFER_AFTER;
            let from = transfer.spec.from;
            let to = transfer.spec.to;
            let has_better_source = |slot| {
                let replicas = state.placement.replicas(slot, transfer.spec.epochs.0);
                let is_usable = |node| node == from || (is_healthy(core, node) && state.in_sync(node));
                replicas.contains(&from) && !transfer_sources(replicas, &reports, is_usable).contains(&from)
            };
            is_unhealthy(from)
                || is_unhealthy(to)
                || !state.in_sync(from)
                || transfer.spec.slots.iter().any(has_better_source)
        };
        let stuck = state.transfers.running.values().filter(is_stuck);
        stuck
            .map(|transfer| ClusterCommand::CancelTransfer { id: transfer.id })
            .collect()
    }
}

/// Returns commands that reactivate members that were down and are healthy again.
fn reactivate_returned_nodes<'a>(
    core: &'a ClusterCore,
    state: &'a ClusterState,
) -> impl Iterator<Item = ClusterCommand> + 'a {
    let is_back = |member: &&ClusterMember| member.state == MemberState::Down && is_healthy(core, member.id);
    let returned = state.members.values().filter(is_back);
    returned.map(|member| ClusterCommand::Rejoin { node: member.id })
}

/// False if transfers may be needed to replace a node that is down, or to relieve a disk.
fn can_postpone_moves(core: &ClusterCore, state: &ClusterState, reports: &HeartbeatReports) -> bool {
    let mut holders = state.placement.replica_nodes().into_iter();
    holders.all(|node| is_healthy(core, node) && !is_short_of_space(state, reports, node))
}

fn move_commands(moves: RebalancePlan) -> Vec<ClusterCommand> {
    let release = |ReplicaRelease { slots, epochs, node }| ClusterCommand::Release { slots, epochs, node };
    let mut commands: Vec<ClusterCommand> = moves
        .release
        .into_iter()
        .take(MAX_RELEASES_PER_ROUND)
        .map(release)
        .collect();
    if !moves.begin.is_empty() {
        commands.push(ClusterCommand::PlanTransfers(moves.begin));
    }
    commands
}

/// Removes drained nodes that have neither spans nor hints left. They must lose their vote first: a node that has left
/// is stopped, and its missing vote would count against the quorum.
async fn remove_drained_nodes(core: &ClusterCore, state: &ClusterState) {
    let voters = core.consensus.view().voters;
    let is_done = |member: &&ClusterMember| {
        let is_drained = member.state == MemberState::Draining && !state.placement.references(member.id);
        // The node may still have copies of lost spans.
        is_drained && !voters.contains(&member.id) && state.placement.slots_with_loss().is_empty()
    };
    for member in state.members.values().filter(is_done) {
        if holds_no_hints(core, state, member).await {
            let node = member.id;
            match core.proposer.propose(ClusterCommand::Remove { node }).await {
                Ok(_) => tracing::info!(
                    %node,
                    addr = member.addr,
                    "the drained node has left the cluster, and its data is no longer needed: you can stop and \
                     disable its service"
                ),
                Err(error) => {
                    tracing::info!(%error, %node, "the drained node could not be removed from the cluster yet")
                }
            }
        }
    }
}

/// True if `holder` has no hints; false if it does not respond. It is asked twice about each target: while it holds
/// hints for one node, it still accepts hints for others, including one that was already checked.
async fn holds_no_hints(core: &ClusterCore, state: &ClusterState, holder: &ClusterMember) -> bool {
    for (target, _) in other_members(state, holder.id).chain(other_members(state, holder.id)) {
        let counted = if holder.id == core.id() {
            timeout(HINT_COUNT_TIMEOUT, count_hints(core, state, target)).await
        } else {
            timeout(
                HINT_COUNT_TIMEOUT,
                count_hints(&*core.peers.peer_at(&holder.addr), state, target),
            )
            .await
        };
        if !matches!(counted, Ok(Ok(0))) {
            return false;
        }
    }
    true
}

/// Counts the hints on a drained node, once it has applied the state in which it holds no data. Before that, it might
/// accept a hint right after being asked, and would never be asked again.
async fn count_hints(holder: &dyn Peer, state: &ClusterState, target: NodeId) -> Result<u64, PeerError> {
    // This call only waits for the state version. Its result is irrelevant here.
    holder.confirm_no_hints(target, 0, state.version).await?;
    holder.hints_for(target).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::single_node_cluster;

    #[tokio::test(start_paused = true)]
    async fn hints_are_counted_only_after_the_node_has_applied_the_state() {
        let node = single_node_cluster().await;
        let mut state = ClusterState::clone(&node.state().unwrap());
        assert_eq!(count_hints(&*node.peer(), &state, NodeId(2)).await, Ok(0));
        state.version = u64::MAX;
        assert!(
            count_hints(&*node.peer(), &state, NodeId(2)).await.is_err(),
            "the node has not applied the state yet"
        );
    }
}
