//! How a node comes into a cluster: it asks its peers, joins theirs, or makes one with them.

mod ask;
mod back;
mod decide;
mod mixed_backups;
mod names;

use super::core::Core;
use super::moved_members::former;
use super::peer::{Introduction, PeerError};
use super::reconcilers;
use ask::{Answers, ask_around, ask_at};
use common::cluster::{ClusterId, Command, Member, NewMember, NodeId, Settings, place};
use decide::{Step, next_step};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) use back::stay_member;
pub(super) use mixed_backups::reject_mixed_backups;
pub use names::{Names, SystemNames};

/// Between rounds of asking.
const ROUND: Duration = Duration::from_millis(300);
/// How long joining may take.
const JOINING: Duration = Duration::from_secs(8);
/// A node that hears of no leader for so long asks its peers to be a member.
const UNHEARD: Duration = Duration::from_secs(5);
/// The longest pause between rounds while no peer answers.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// The reason to wait is logged when it changes, again after so many rounds, and then each so many.
const LASTS: u32 = 30;
const SAY_AGAIN: u32 = 100;

/// Where a node looks for others.
#[derive(Clone)]
pub struct Search {
    /// Addresses, or names that may stand for several
    pub peers: Vec<String>,
    /// So many nodes make a cluster
    pub expect: usize,
    pub names: Arc<dyn Names>,
}

/// Returns when the node belongs to a cluster.
///
/// # Errors
/// When the disk fails.
pub(super) async fn come_in(core: &Core, search: &Search) -> io::Result<()> {
    let mut by_addr: BTreeMap<String, NodeId> = BTreeMap::new();
    let mut waiting = Waiting::default();
    while core.identity.cluster().is_none() {
        let asked = ask_around(core, search).await;
        let answers = &asked.answers;
        let empty = answers.iter().filter(|(_, answer)| answer.cluster.is_none());
        by_addr.extend(empty.map(|(addr, answer)| (addr.clone(), answer.member.id)));
        *core.seen.lock() = by_addr.values().copied().chain([core.id()]).collect();
        let given: Vec<Introduction> = answers.values().cloned().collect();
        match next_step(&core.introduction(), &given, search.expect) {
            Step::Join(cluster) => join(core, cluster, answers, &mut waiting).await?,
            Step::Found { members, standalone } => found(core, members, standalone).await?,
            Step::Wait(why) => waiting.say(&format!("{why}{}", asked.who_is_silent())),
        }
        if core.identity.cluster().is_none() {
            sleep(ROUND).await;
        }
    }
    Ok(())
}

/// Keeps the log short while nothing changes. Nodes that start together wait for each other for a moment; what lasts longer needs
/// somebody, and is a warning.
#[derive(Default)]
struct Waiting {
    said: String,
    rounds: u32,
}

impl Waiting {
    fn say(&mut self, why: &str) {
        if self.said != why {
            tracing::info!("waiting for a cluster: {why}");
            why.clone_into(&mut self.said);
            self.rounds = 0;
            return;
        }
        self.rounds = self.rounds.saturating_add(1);
        if self.rounds == LASTS || self.rounds.is_multiple_of(SAY_AGAIN) {
            tracing::warn!("still waiting for a cluster: {why}");
        }
    }
}

/// Asks the peers of a cluster, one after the other, to become a member.
async fn join(
    core: &Core,
    cluster: ClusterId,
    answers: &BTreeMap<String, Introduction>,
    waiting: &mut Waiting,
) -> io::Result<()> {
    if core.about.standalone {
        waiting.say(
            "this node contains spans from standalone use, so it can only bootstrap a new cluster. To join an \
             existing cluster, empty its --storageDataPath",
        );
        return Ok(());
    }
    let mut refusals = Vec::new();
    for (addr, _) in answers.iter().filter(|(_, answer)| answer.cluster == Some(cluster)) {
        match timeout(JOINING, core.whereabouts.directly(addr).join(core.as_member())).await {
            Ok(Ok(joined)) => {
                core.identity.enter(joined.cluster, None).await?;
                tracing::info!(cluster = %joined.cluster, by = addr, "this node has joined a cluster");
                return Ok(());
            }
            Ok(Err(error)) => {
                // Mostly all members say the same.
                let why = error.to_string();
                if !refusals.iter().any(|said: &String| said.ends_with(&why)) {
                    refusals.push(format!("{addr}: {why}"));
                }
            }
            Err(_) => refusals.push(format!("{addr} is unreachable")),
        }
    }
    waiting.say(&refusals.join("; "));
    Ok(())
}

/// Makes the cluster. That this node does so is durable before anybody is told.
async fn found(core: &Core, members: Vec<NewMember>, standalone: Option<NodeId>) -> io::Result<()> {
    debug_assert!(
        standalone.is_none_or(|node| node == core.id()),
        "only that node makes the cluster"
    );
    let cluster = ClusterId(super::identity::random()?);
    core.identity.enter(cluster, Some(members)).await?;
    tracing::info!(%cluster, "this node is bootstrapping a new cluster with its peers");
    Ok(())
}

/// Finishes what [`found`] began, also after a crash in between: the state is there when it returns. Most of the voters agree
/// on it from the beginning, so that this node may end as soon as others serve.
///
/// # Errors
/// When the consensus has ended.
pub(super) async fn finish_founding(core: &Core) -> Result<(), PeerError> {
    let (Some(cluster), Some(members)) = (core.identity.cluster(), core.identity.founding()) else {
        return Ok(());
    };
    let refused = |error: &dyn std::fmt::Display| PeerError::Refused(error.to_string());
    core.consensus
        .initialise(first_voters(core, &members))
        .await
        .map_err(|e| refused(&e))?;
    while core.state().is_none() {
        let command = init(core, cluster, members.clone());
        if let Err(error) = core.proposer.propose(command).await
            && core.state().is_none()
        {
            tracing::info!(%error, "the cluster is not bootstrapped yet");
            let view = core.consensus.view();
            view.ended.map_or(Ok(()), |ended| Err(refused(&ended)))?;
        }
    }
    Ok(())
}

/// With the addresses by which they are reached. The others can vote as soon as they have joined.
fn first_voters(core: &Core, members: &[NewMember]) -> BTreeMap<NodeId, String> {
    let voters = reconcilers::first_voters(core.id(), members);
    let others = members.iter().filter(|member| voters.contains(&member.id));
    let others = others.map(|member| (member.id, member.addr.clone()));
    others.chain([(core.id(), core.about.addr.clone())]).collect()
}

fn init(core: &Core, cluster: ClusterId, members: Vec<NewMember>) -> Command {
    let settings: Settings = core.about.settings.clone();
    let placed: Vec<Member> = members.iter().cloned().map(Member::from).collect();
    let owners = place(&Vec::new(), &placed, &settings);
    Command::Init {
        cluster,
        settings,
        members,
        owners,
        standalone: core.about.standalone.then(|| core.id()),
        last_day: core.store.last_day(),
    }
}

/// Members of this node's cluster that do not answer where the state has them are called where they did.
fn find_members(core: &Core, asked: &Answers) {
    let own = core.introduction();
    let Some(state) = core.state().filter(|_| own.cluster.is_some()) else {
        return;
    };
    let is_there = |member: &Member| {
        let there = asked.answers.get(&member.addr);
        there.is_some_and(|answer| answer.member.id == member.id)
    };
    let answers = asked
        .answers
        .iter()
        .filter(|(_, answer)| own.shares_cluster_with(answer));
    for (addr, answer) in answers {
        // A name stays right when the address behind it changes: nobody is called by another one without need.
        let member = state.member(answer.member.id).filter(|member| !is_there(member));
        if let Some(member) = member.filter(|member| member.id != core.id()) {
            core.whereabouts.found(member, addr);
        }
    }
}

/// After a restore the state has the members' addresses of before, where those of the old cluster may still run. Looks for
/// the members among the peers, or, without any, where they were, until all have told the cluster where they are.
pub(super) async fn find_restored(core: &Core, search: &Search) {
    let mut waiting = Waiting::default();
    while let Some(state) = core.state() {
        let members = state.members.values();
        let moved: Vec<(&Member, &str)> = members.filter_map(|m| Some((m, former(&m.addr)?))).collect();
        if moved.is_empty() {
            return;
        }
        let asked = if search.peers.is_empty() {
            let before = moved.iter().map(|(_, addr)| ((*addr).to_owned(), (*addr).to_owned()));
            ask_at(core, before.collect()).await
        } else {
            ask_around(core, search).await
        };
        find_members(core, &asked);
        if *core.is_member.borrow() == Some(true) {
            // There is a leader. Who is still missing may be away for long.
            sleep(UNHEARD).await;
            continue;
        }
        let is_lost = |member: &Member| member.id != core.id() && !core.whereabouts.is_known(&member.addr);
        let lost = moved.iter().filter(|(member, _)| is_lost(member));
        let lost: Vec<String> = lost.map(|(m, addr)| format!("{} (was {addr})", m.id)).collect();
        if !lost.is_empty() {
            waiting.say(&format!(
                "the other nodes of the backup have not been found yet: {}{}. Start each node from its own snapshot, \
                 with the current addresses of all nodes in --cluster.peers",
                lost.join(", "),
                asked.who_is_silent()
            ));
        }
        sleep(ROUND).await;
    }
}

/// Compares the cluster of a node that has one with its peers', until one of them has told its own. Gives the peer that
/// belongs to another one.
pub(super) async fn foreign_peer(core: &Core, search: &Search) -> Option<(String, ClusterId)> {
    let own = core.identity.cluster()?;
    let mut pause = ROUND;
    loop {
        let mut others = ask_around(core, search).await.answers;
        others.retain(|_, answer| answer.member.id != core.id());
        if core.identity.restored_from().is_some() {
            // `reject_mixed_backups` decides between restored nodes.
            others.retain(|_, answer| answer.restored_from.is_none() || answer.cluster == Some(own));
        }
        let clusters: Vec<_> = others
            .into_iter()
            .filter_map(|(addr, answer)| Some((addr, answer.cluster?)))
            .collect();
        if !clusters.is_empty() {
            return clusters.into_iter().find(|(_, cluster)| *cluster != own);
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}
