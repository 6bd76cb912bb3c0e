//! What the leader does about spans that lie where they no longer belong: it seals epochs, begins moves and gives them up,
//! and sees to nodes that are away for long, are back, or have nothing left. What is moved where is decided by
//! [`common::cluster::plan_moves`].

use super::{is_well, others};
use crate::cluster::core::Core;
use crate::cluster::peer::{Peer, PeerError};
use common::cluster::{ClusterState, Command, Member, MemberState, NodeId, Release, Transfer, plan_moves};
use common::ids::Epoch;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A transfer with a node that has not been well for so long is given up: another source may do, or the node comes back.
const UNWELL: Duration = Duration::from_secs(10);
/// How long a node may take to say what it holds.
const COUNT: Duration = Duration::from_secs(2);
/// How many releases are proposed at a time.
const RELEASES: usize = 16;

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct MoveReconciler {
    /// The present epoch, and since when it is
    epoch: Option<(Epoch, Instant)>,
    /// Since when members have not been well
    unwell: BTreeMap<NodeId, Instant>,
}

impl MoveReconciler {
    /// Does what there is to do, as far as it is possible now.
    pub(super) async fn step(&mut self, core: &Core, state: &ClusterState) {
        self.look(core, state);
        let mut commands: Vec<Command> = self.seal(core, state).into_iter().collect();
        commands.extend(self.away(core, state));
        commands.extend(back(core, state));
        commands.extend(self.hopeless(state));
        commands.extend(begin(core, state));
        for command in commands {
            if let Err(error) = core.proposer.propose(command.clone()).await {
                tracing::info!(%error, ?command, "cannot complete a rebalancing step; retrying");
            }
        }
        remove_empty(core, state).await;
    }

    fn look(&mut self, core: &Core, state: &ClusterState) {
        let now = Instant::now();
        if self.epoch.is_none_or(|(epoch, _)| epoch != state.epoch) {
            self.epoch = Some((state.epoch, now));
        }
        self.unwell
            .retain(|node, _| state.member(*node).is_some() && !is_well(core, *node));
        for node in state.members.keys().filter(|node| !is_well(core, **node)) {
            self.unwell.entry(*node).or_insert(now);
        }
    }

    fn unwell_for(&self, node: NodeId) -> Duration {
        self.unwell.get(&node).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Seals what has had its time.
    fn seal(&self, core: &Core, state: &ClusterState) -> Option<Command> {
        let (epoch, since) = self.epoch?;
        let before = Epoch(epoch.0.checked_sub(1)?);
        let is_due = before > state.sealed && since.elapsed() >= core.moves.grace;
        is_due.then_some(Command::Seal { epoch: before })
    }

    /// Gives up on nodes that are away for too long.
    fn away<'a>(&'a self, core: &Core, state: &'a ClusterState) -> impl Iterator<Item = Command> + 'a {
        let after = core.moves.repair_after;
        let is_gone = move |member: &&Member| {
            let too_long = after.is_some_and(|after| self.unwell_for(member.id) >= after);
            member.state == MemberState::Active && too_long
        };
        let gone = state.members.values().filter(is_gone);
        gone.map(|member| {
            tracing::warn!(node = %member.id, "the node has been down for too long: other nodes are replacing its replicas");
            Command::SetAway { node: member.id }
        })
    }

    /// Gives up transfers with nodes that are not well, or out of sync.
    fn hopeless<'a>(&'a self, state: &'a ClusterState) -> impl Iterator<Item = Command> + 'a {
        let is_hopeless = |transfer: &&Transfer| {
            let unwell = |node| self.unwell_for(node) >= UNWELL;
            let (from, to) = (transfer.of.from, transfer.of.to);
            unwell(from) || unwell(to) || !state.in_sync(from)
        };
        let hopeless = state.transfers.running.values().filter(is_hopeless);
        hopeless.map(|transfer| Command::CancelTransfer { id: transfer.id })
    }
}

/// Members that were away and are back.
fn back<'a>(core: &'a Core, state: &'a ClusterState) -> impl Iterator<Item = Command> + 'a {
    let is_back = |member: &&Member| member.state == MemberState::Away && is_well(core, member.id);
    let back = state.members.values().filter(is_back);
    back.map(|member| Command::Rejoin { node: member.id })
}

fn begin(core: &Core, state: &ClusterState) -> Vec<Command> {
    let moves = plan_moves(state, core.moves.limits, |node| is_well(core, node));
    let release = |Release { slots, epochs, node }| Command::Release { slots, epochs, node };
    let mut commands: Vec<Command> = moves.release.into_iter().take(RELEASES).map(release).collect();
    if !moves.begin.is_empty() {
        commands.push(Command::PlanMoves(moves.begin));
    }
    commands
}

/// Removes drained nodes of which nothing is left, nor of hints that they keep. Their votes go first: whoever has left is stopped,
/// and a vote that nobody gives would count against the others.
async fn remove_empty(core: &Core, state: &ClusterState) {
    let voters = core.consensus.view().voters;
    let is_done = |member: &&Member| {
        let is_drained = member.state == MemberState::Draining && !state.placement.names(member.id);
        is_drained && !voters.contains(&member.id)
    };
    for member in state.members.values().filter(is_done) {
        if keeps_no_hints(core, state, member).await {
            let node = member.id;
            match core.proposer.propose(Command::Remove { node }).await {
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

/// A node that does not answer may keep some. It is asked twice for each: while it keeps hints for one node it still takes them for
/// others, also for one that it was asked about before.
async fn keeps_no_hints(core: &Core, state: &ClusterState, holder: &Member) -> bool {
    for (target, _) in others(state, holder.id).chain(others(state, holder.id)) {
        let counted = match holder.id == core.id() {
            true => timeout(COUNT, count(core, state, target)).await,
            false => timeout(COUNT, count(&*core.peers.at(&holder.addr), state, target)).await,
        };
        if !matches!(counted, Ok(Ok(0))) {
            return false;
        }
    }
    true
}

/// The hints that a drained node keeps, once it has applied the state by which it holds nothing: while it does not know that, it might
/// take the first one right after it was asked, and nobody asks it again.
async fn count(holder: &dyn Peer, state: &ClusterState, target: NodeId) -> Result<u64, PeerError> {
    // Only to wait for that: what it says of the mark is of no matter here.
    holder.confirm_no_hints(target, 0, state.version).await?;
    holder.hints_for(target).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::alone;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn hints_are_counted_only_when_the_node_knows_that_it_leaves() {
        let node = alone().await;
        let mut state = ClusterState::clone(&node.state().unwrap());
        assert_eq!(count(&*node.peer(), &state, NodeId(2)).await, Ok(0));
        state.version = u64::MAX;
        assert!(count(&*node.peer(), &state, NodeId(2)).await.is_err(), "it is behind");
    }
}
