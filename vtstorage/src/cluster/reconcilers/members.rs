//! What the leader does about members: who follows the consensus, who votes, who owns which slots, which day it
//! is.

use super::day::DayReconciler;
use super::is_well;
use super::key;
use super::rooms::RoomReconciler;
use super::voters::{can_agree, next_voters};
use crate::cluster::core::Core;
use crate::cluster::propose::ProposeError;
use crate::cluster::raft::{ConsensusError, ConsensusView};
use common::cluster::{ClusterState, Command, Level, Member, MemberState, NodeId, Owners, place};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A learner that is so many entries behind at most is given a vote.
const NEARLY: u64 = 100;
/// How long a change of the membership may take.
const CHANGE: Duration = Duration::from_secs(5);

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct MemberReconciler {
    /// What the owners were last computed from
    placed: Option<Inputs>,
    days: DayReconciler,
    rooms: RoomReconciler,
    /// Of those that have forgotten something the ones that the state knows of
    outdated: BTreeSet<NodeId>,
    /// Nodes that lack what one of these had kept for them, as the state does not know yet
    deprived: BTreeSet<NodeId>,
}

/// All that the owners depend on but the owners before.
#[derive(PartialEq, Eq)]
struct Inputs {
    replication_factor: u8,
    /// With its zone, whether its disk is full, and whether others have its slots for that: once there is room again, it may get
    /// what nobody could take
    members: Vec<(NodeId, String, MemberState, (bool, bool))>,
}

impl MemberReconciler {
    /// Does what there is to do, as far as it is possible now.
    pub(super) async fn step(&mut self, core: &Core, state: &ClusterState) {
        let view = core.consensus.view();
        let changed = timeout(CHANGE, async {
            match core.consensus.forgetful() {
                Some(node) => self.renew(core, &view, node).await,
                None => change_membership(core, state, &view).await,
            }
        });
        let changed = changed.await;
        if let Ok(Err(error)) = changed {
            tracing::info!(%error, "cannot change the Raft voters and learners yet");
        }
        // First: what a node gives up must not be placed on another one that is about to give up its own.
        let command = self.rooms.step(core, state).or_else(|| self.placement(core, state));
        let command = command.or_else(|| understood(core, state));
        let command = command.or_else(|| key::next(core, state));
        if let Some(command) = command.or_else(|| self.days.step(core, state))
            && let Err(error) = core.proposer.propose(command).await
        {
            tracing::info!(%error, "cannot apply a change to the cluster state; retrying");
            // The state may have changed in between: what was found for the one before is to be found anew.
            self.placed = None;
        }
    }

    /// Takes in anew a node whose disk was put back to an earlier state: one step at a time. First the state is to know that it
    /// lacks spans.
    async fn renew(&mut self, core: &Core, view: &ConsensusView, node: NodeId) -> Result<(), ConsensusError> {
        if !self.outdated.contains(&node) {
            tracing::error!(
                %node,
                "the disk of a storage node was rolled back, or a second process runs on a copy of it. The node \
                 fetches the missing data from other nodes. If two processes are running, stop one and empty its \
                 --storageDataPath"
            );
            if !outdate(core, node).await {
                return Ok(());
            }
            self.outdated.insert(node);
            // Not before: until the state knows that the node lacks spans itself, others would rely on it for what they miss.
            self.deprived.extend(relying_on(core, node));
        }
        while let Some(other) = self.deprived.first().copied() {
            if !outdate(core, other).await {
                return Ok(());
            }
            self.deprived.remove(&other);
        }
        if view.voters.contains(&node) {
            let others = view.voters.iter().copied().filter(|voter| *voter != node);
            return core.consensus.set_voters(&others.collect()).await;
        }
        if view.learners.contains(&node) {
            core.consensus.remove_learners(&BTreeSet::from([node])).await?;
        }
        core.consensus.forgive(node);
        self.outdated.remove(&node);
        Ok(())
    }

    /// Owners anew, where members, their zones or the replication factor have changed.
    fn placement(&mut self, core: &Core, state: &ClusterState) -> Option<Command> {
        let owners = state.placement.all_owners();
        let holders: BTreeSet<NodeId> = owners.iter().flatten().copied().collect();
        let ready = |member: &&Member| holders.contains(&member.id) || is_well(core, member.id);
        let members: Vec<&Member> = state.members.values().filter(ready).collect();
        let inputs = Inputs {
            replication_factor: state.settings.replication_factor,
            members: members
                .iter()
                .map(|m| (m.id, m.zone.clone(), m.state, (m.full, m.crowded)))
                .collect(),
        };
        if self.placed.as_ref() == Some(&inputs) {
            return None;
        }
        let next = placed(&owners, &members, state);
        self.placed = Some(inputs);
        (next != owners).then(|| Command::Place {
            epoch: state.epoch,
            owners: next,
            last_day: core.last_day(),
        })
    }
}

/// Has the state note that a node lacks spans and does not know which. False if that is to be tried again.
async fn outdate(core: &Core, node: NodeId) -> bool {
    let last_day = core.last_day();
    match core.proposer.propose(Command::Outdate { node, last_day }).await {
        Ok(_) => true,
        // It is no member any more, or another one runs an earlier release: it must not hold up the others.
        Err(ProposeError::Refused(why)) => {
            tracing::warn!(%why, %node, "the cluster refused to mark the node as stale");
            true
        }
        Err(error) => {
            tracing::warn!(%error, %node, "cannot mark the node as stale; retrying");
            false
        }
    }
}

/// The nodes that may get what they missed from hints of this one.
fn relying_on(core: &Core, holder: NodeId) -> BTreeSet<NodeId> {
    let state = core.state();
    let members = state.iter().flat_map(|state| state.members.values());
    let relies = |member: &&Member| member.id != holder && !member.in_sync() && member.may_have_hints_on(holder);
    members.filter(relies).map(|member| member.id).collect()
}

fn placed(owners: &Owners, members: &[&Member], state: &ClusterState) -> Owners {
    place(owners, members.iter().copied(), &state.settings)
}

/// The level that all members have come to. One that is away may come back with the release that it had.
fn understood(core: &Core, state: &ClusterState) -> Option<Command> {
    let heard = |node: &NodeId| core.grantor.heard(*node).map(|heard| heard.level);
    let levels: Option<Vec<Level>> = state.members.keys().map(heard).collect();
    let level = levels?.into_iter().min()?.min(Level::NEWEST);
    (level > state.level).then(|| Command::RaiseLevel {
        level,
        members: state.members.keys().copied().collect(),
    })
}

/// At most one change: each is a commit, or two.
async fn change_membership(core: &Core, state: &ClusterState, view: &ConsensusView) -> Result<(), ConsensusError> {
    let follows = |id: &NodeId| view.voters.contains(id) || view.learners.contains(id);
    // All at once: each change names all nodes, and goes to all of them.
    let new = state.members.values().filter(|member| !follows(&member.id));
    let new: BTreeMap<NodeId, String> = new.map(|member| (member.id, member.addr.clone())).collect();
    if !new.is_empty() {
        return core.consensus.add_learners(new).await;
    }
    let ready = ready(core, state, view);
    if let Some(voters) = next_voters(state, &view.voters, &ready).filter(|voters| can_agree(voters, &ready)) {
        tracing::info!(?voters, "changing the Raft voters");
        return core.consensus.set_voters(&voters).await;
    }
    let gone = view.learners.iter().filter(|id| !state.members.contains_key(id));
    let gone: BTreeSet<NodeId> = gone.copied().collect();
    match gone.is_empty() {
        true => Ok(()),
        false => core.consensus.remove_learners(&gone).await,
    }
}

/// The members that live and have nearly all of the log.
fn ready(core: &Core, state: &ClusterState, view: &ConsensusView) -> BTreeSet<NodeId> {
    let last = view.last_log.unwrap_or(0);
    let has_log = |id: &NodeId| {
        let matched = view.matched.get(id).copied().flatten();
        matched.is_some_and(|matched| matched + NEARLY >= last)
    };
    let members = state.members.keys().copied();
    members
        .filter(|id| *id == core.id() || (is_well(core, *id) && has_log(id)))
        .collect()
}
