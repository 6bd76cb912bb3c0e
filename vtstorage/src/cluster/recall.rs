//! A node that is started asks the others how far it had come. If that was farther than what is on its disk, the disk was put back to
//! an earlier state: it lacks spans that count as stored here, and has forgotten votes and commands on which others rely.
//!
//! Then it goes on from what another node knows of the consensus, and has the cluster note that it lacks spans. Until that is done it
//! answers as one that misses something ([`Core::unmarked`]).

use super::core::{About, Core, LocalStore};
use super::disk::{self, Batch, MetaDisk};
use super::identity::{self, Who};
use super::join::Search;
use super::moved_members::former;
use super::peer::{ConsensusCall, ConsensusMessage, Introduction, PeerError, Peers};
use super::raft;
use super::reach::introductions;
use super::witnesses::Remembered;
use common::cluster::{ClusterState, Member, NodeId, Progress};
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long another node may take to tell all that it knows.
const TELLING: Duration = Duration::from_secs(5);
/// How long another process may take to say who it is. The address may be one of this node's own, where nobody answers yet.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// Between two questions while nobody answers.
const AGAIN: Duration = Duration::from_secs(1);

/// What came of asking.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Asked {
    /// Others have said what they remember, or there are none
    Done,
    /// Nobody has answered
    InVain,
}

/// To be called before the node takes part in the consensus.
///
/// # Errors
/// When the disk fails, another process has the same node's data, or nobody tells a node what it has forgotten.
pub(super) async fn recall(
    disk: &Arc<dyn MetaDisk>,
    peers: &dyn Peers,
    search: &Search,
    about: &About,
    store: &dyn LocalStore,
) -> io::Result<Asked> {
    let read = |disk: Arc<dyn MetaDisk>| {
        let state = raft::state_of(disk.load(disk::Family::State)?)?;
        Ok((identity::who_on(&*disk)?, state))
    };
    let (Some(who), Some(state)) = disk::reading(disk.clone(), read).await? else {
        return Ok(Asked::Done);
    };
    let Some(known) = state.member(who.node).filter(|_| state.members.len() > 1) else {
        return Ok(Asked::Done);
    };
    refuse_twin(peers, about, known).await?;
    let mut located = state.clone();
    locate_restored_members(peers, search, about, &who, &mut located).await;
    let others = of_same_cluster(peers, &located, &who).await;
    if others.is_empty() {
        let own = who.node;
        write(disk, move |disk, batch| raft::put_next_vote(disk, own, None, batch)).await?;
        return Ok(Asked::InVain);
    }
    let now = Remembered {
        node: who.node,
        incarnation: about.incarnation,
        life: who.life,
        progress: Progress {
            log_mark: store.log_mark(),
            version: state.version,
        },
    };
    let lives = ahead(&others, &now).map(|remembered| remembered.life);
    let Some(last) = lives.chain(Some(known.life).filter(|life| *life > who.life)).max() else {
        return Ok(Asked::Done);
    };
    tracing::error!(
        "disk rollback detected: this node fetches the missing data from other nodes, and serves no queries until then"
    );
    let (told, own) = (ask_for_all(peers, &located, &who, &others).await?, who.node);
    let put = move |disk: &dyn MetaDisk, batch: &mut Batch| {
        identity::put_life(disk, last.saturating_add(1), batch)?;
        match told {
            Some(told) => raft::put_recalled(disk, own, &told, batch),
            None => raft::put_next_vote(disk, own, None, batch),
        }
    };
    write(disk, put).await?;
    Ok(Asked::Done)
}

/// Gives the other members their present addresses, if `state` still has those of before a restore. A node whose disk is replaced
/// restores its snapshot again as long as it has `--storage.restoreFrom`. That is a rollback, and the node must learn of it before it
/// votes: it could otherwise elect a leader that lacks committed entries.
async fn locate_restored_members(
    peers: &dyn Peers,
    search: &Search,
    about: &About,
    who: &Who,
    state: &mut ClusterState,
) {
    let former_addrs = state.members.values().filter_map(|member| former(&member.addr));
    let mut addrs: Vec<String> = former_addrs.map(str::to_owned).collect();
    if addrs.is_empty() {
        return;
    }
    // The former addresses may be those of the old cluster, which is left alone if the flag names others.
    if !search.peers.is_empty() {
        let resolved = join_all(search.peers.iter().map(|peer| search.names.resolve(peer))).await;
        addrs = resolved.into_iter().flatten().collect();
    }
    addrs.retain(|addr| *addr != about.addr);
    let ask = |addr: String| async move {
        let answer = timeout(SIGN_OF_LIFE, peers.at(&addr).introduce()).await;
        Some((answer.ok()?.ok()?, addr))
    };
    for (other, addr) in join_all(addrs.into_iter().map(ask)).await.into_iter().flatten() {
        if other.cluster == who.cluster
            && let Some(member) = state.members.get_mut(&other.member.id)
        {
            member.addr = addr;
        }
    }
}

async fn write(
    disk: &Arc<dyn MetaDisk>,
    put: impl FnOnce(&dyn MetaDisk, &mut Batch) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let prepare = |disk: Arc<dyn MetaDisk>| {
        let mut batch = Batch::default();
        put(&*disk, &mut batch).map(|()| batch)
    };
    let batch = disk::reading(disk.clone(), prepare).await?;
    disk.commit(batch).await
}

/// What others remember of a node that has come less far now.
fn ahead<'a>(others: &'a BTreeMap<NodeId, Introduction>, now: &'a Remembered) -> impl Iterator<Item = &'a Remembered> {
    let remembered = others.values().flat_map(|other| &other.remembered);
    remembered.filter(|remembered| remembered.is_ahead_of(now))
}

async fn of_same_cluster(peers: &dyn Peers, state: &ClusterState, who: &Who) -> BTreeMap<NodeId, Introduction> {
    let mut others = introductions(peers, state, who.node).await;
    others.retain(|_, other| other.cluster == who.cluster);
    others
}

/// Two processes with the same node's data would undo what the other one says, and answer for each other.
async fn refuse_twin(peers: &dyn Peers, about: &About, known: &Member) -> io::Result<()> {
    if known.addr == about.addr {
        return Ok(());
    }
    let there = timeout(SIGN_OF_LIFE, peers.at(&known.addr).introduce()).await;
    match there {
        Ok(Ok(twin)) if twin.member.id == known.id && twin.member.addr != about.addr => Err(io::Error::other(format!(
            "{} runs with the same data as this node: one disk is a copy of the other. To join this node as a new \
             node, start it with an empty --storageDataPath",
            known.addr
        ))),
        _ => Ok(()),
    }
}

/// All that the one knows that knows most. `None` where the others run an earlier release, or go on in another consensus, which this
/// node hears of once it takes part.
async fn ask_for_all(
    peers: &dyn Peers,
    state: &ClusterState,
    who: &Who,
    others: &BTreeMap<NodeId, Introduction>,
) -> io::Result<Option<Vec<u8>>> {
    let Some(consensus) = who.consensus else {
        return Ok(None);
    };
    let mut by_version: Vec<(&NodeId, &Introduction)> = others.iter().collect();
    by_version.sort_by_key(|(_, other)| Reverse(other.version));
    let mut silent = None;
    for (target, _) in by_version {
        let Some(member) = state.member(*target) else { continue };
        let message = ConsensusMessage {
            consensus,
            target: *target,
            call: ConsensusCall::Recall,
            body: Vec::new(),
        };
        match timeout(TELLING, peers.at(&member.addr).consensus(message)).await {
            Ok(Ok(told)) => return Ok(Some(told)),
            Ok(Err(PeerError::Refused(why))) => {
                tracing::info!(
                    why,
                    addr = member.addr,
                    "the node rejected the request for its Raft state"
                )
            }
            Ok(Err(PeerError::Unreachable(_))) | Err(_) => silent = Some(&member.addr),
        }
    }
    match silent {
        None => Ok(None),
        Some(addr) => Err(io::Error::other(format!(
            "this node's disk was rolled back, and {addr} did not respond to the request for the lost Raft state: \
             restart this node"
        ))),
    }
}

/// Asks again until somebody answers, where nobody did before the node took part.
pub(super) async fn look_again(core: Arc<Core>, asked: Asked) {
    if asked == Asked::Done {
        return;
    }
    loop {
        sleep(AGAIN).await;
        let Some(state) = core.state() else {
            continue;
        };
        let others = of_same_cluster(&*core.peers, &state, &core.identity.who()).await;
        if others.is_empty() {
            continue;
        }
        let mut now = core.remembered();
        // They may remember what it has said since it was started.
        now.progress.log_mark = now.progress.log_mark.saturating_add(1);
        if ahead(&others, &now).next().is_some() {
            core.fail(
                "disk rollback detected; restart this node to fetch the missing data from other nodes".to_owned(),
            );
        }
        return;
    }
}
