//! How a cluster goes on after most of its voters have lost their disks: one node begins the consensus anew, as its only
//! voter, with the state that it has; the others follow it.
//!
//! The new consensus has another id, which follows from the old one and from the node that begins it. So a voter that comes
//! back after all cannot outvote that node; and by the first message that it gets, it knows that it has to follow, as does
//! every member that was away or had no say. The cluster keeps its id, and programs outside of it notice nothing.
//!
//! What a node keeps of the consensus cannot be changed while it takes part. So it notes what it has to do, ends, and does
//! it when it is started again.
//!
//! Who follows forgets what it knew. So only a node may begin of which the others know nothing newer, neither when it is told
//! to nor when it does it. Of several that know the same only the one with the lowest id may.

use super::boot_instant::BootInstant;
use super::core::Core;
use super::disk::{self, Batch, Family, MetaDisk};
use super::peer::Peers;
use super::reach::{introductions, reached};
use super::{identity, raft, reunion, split_recovery};
use common::cluster::{ClusterId, Member, NodeId, READ_LEASE};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const RECORD: &[u8] = b"anew";

/// A voter that comes back with its disk may be a majority by itself, and follows all the same. One that has been there all the
/// time was cut off only: an operator has to decide.
const JUST_STARTED: Duration = Duration::from_secs(60);

/// What a node does when it is started the next time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Anew {
    /// The id of the new consensus
    consensus: ClusterId,
    /// `None` where this node follows
    begins: Option<Beginning>,
    /// It has been in this consensus before, and goes back to it
    #[serde(default)]
    returns: bool,
}

/// What the node that begins a consensus knows of the time before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Beginning {
    /// Members that did not answer
    pub(super) lost: Vec<NodeId>,
    /// The latest day that any span may be of which was taken so far
    pub(super) last_day: u32,
    /// Others may have gone on without this node: it may miss what was stored meanwhile
    #[serde(default)]
    pub(super) was_left_behind: bool,
}

/// The id of the consensus that `node` begins after this one.
pub(super) fn next(consensus: ClusterId, node: NodeId) -> ClusterId {
    let id = xxhash_rust::xxh3::xxh3_128(format!("{consensus} anew by {node}").as_bytes());
    ClusterId(id)
}

/// Whether a consensus was begun after `own` by one of the members, or after one that was: a node may be away meanwhile.
pub(super) fn follows(own: ClusterId, consensus: ClusterId, members: &[NodeId]) -> bool {
    let after = |own: ClusterId| members.iter().map(move |member| next(own, *member));
    after(own).any(|first| first == consensus || after(first).any(|second| second == consensus))
}

/// Does what the node on `disk` has noted, if anything; wholly or not at all. To be called before it takes part in the
/// consensus. Whether that is another one now.
///
/// # Errors
/// When the disk fails, or has no state to go on from.
pub(super) async fn carry_out(disk: &Arc<dyn MetaDisk>, peers: &dyn Peers) -> io::Result<bool> {
    let Some(anew) = disk::reading(disk.clone(), |disk| noted(&*disk)).await? else {
        return Ok(false);
    };
    let is_late = anew.begins.is_some() && went_on_elsewhere(disk, peers).await?;
    let mut batch = match is_late {
        true => {
            tracing::warn!("forced recovery cancelled: another node has a newer cluster state than this one");
            Batch::default()
        }
        false => disk::reading(disk.clone(), move |disk| prepared(&*disk, anew)).await?,
    };
    batch.delete_range(Family::Node, RECORD, [RECORD, &[0]].concat());
    disk.commit(batch).await?;
    Ok(!is_late)
}

fn noted(disk: &dyn MetaDisk) -> io::Result<Option<Anew>> {
    let records = disk.load(Family::Node)?;
    let noted = records.iter().find(|(key, _)| key == RECORD);
    Ok(noted.map(|(_, value)| serde_json::from_slice(value)).transpose()?)
}

/// Whether a member knows a newer state than the node on `disk`: since that one was told to begin, voters have come back, or
/// another node has begun.
async fn went_on_elsewhere(disk: &Arc<dyn MetaDisk>, peers: &dyn Peers) -> io::Result<bool> {
    let read = |disk: Arc<dyn MetaDisk>| {
        let state = raft::state_of(disk.load(Family::State)?)?;
        Ok((identity::node_on(&*disk)?, state))
    };
    let (own, Some(state)) = disk::reading(disk.clone(), read).await? else {
        return Ok(false);
    };
    let others = introductions(peers, &state, own).await;
    Ok(others.values().any(|other| other.version > state.version))
}

fn prepared(disk: &dyn MetaDisk, anew: Anew) -> io::Result<Batch> {
    let mut batch = Batch::default();
    if anew.returns {
        reunion::put_return(disk, anew.consensus, &mut batch)?;
        tracing::warn!("this node is rejoining the other nodes, which continued without it");
        return Ok(batch);
    }
    if let Some(own) = identity::who_on(disk)?.and_then(|who| who.consensus) {
        raft::keep_before(disk, own, &mut batch)?;
    }
    let node = identity::put_consensus(disk, anew.consensus, &mut batch)?;
    if let Some(beginning) = &anew.begins {
        raft::put_sole_voter(disk, node, beginning, &mut batch)?;
        tracing::warn!("forced recovery: this node starts a new Raft group from its own copy of the cluster state");
    } else {
        raft::forget(&mut batch);
        tracing::warn!("another node performed a forced recovery; this node joins its new Raft group");
    }
    Ok(batch)
}

impl Core {
    /// The addresses of the voters that do not answer, or not with the disks that they had, if the cluster can go on only
    /// from this node.
    ///
    /// # Errors
    /// Says why there is nothing to begin anew, or not here.
    pub(super) async fn lost_voters(&self) -> Result<Vec<String>, String> {
        let state = self.state().ok_or("this node has not joined a cluster yet")?;
        if state.member(self.id()).is_none() {
            return Err("this node has left the cluster: use --addr to send the request to a member".to_owned());
        }
        let voters = self.consensus.view().voters;
        let others = introductions(&*self.peers, &state, self.id()).await;
        let answers = |node: &NodeId| *node == self.id() || others.contains_key(node);
        let (present, lost): (Vec<NodeId>, Vec<NodeId>) = voters.iter().partition(|voter| answers(voter));
        if present.len() > lost.len() {
            return Err(format!(
                "{} of the {} voting storage nodes are reachable, so no forced recovery is needed. If there is no \
                 leader yet, they will elect one within seconds",
                present.len(),
                voters.len()
            ));
        }
        let addr = |node: &NodeId| {
            state
                .member(*node)
                .map_or_else(|| node.to_string(), |member: &Member| member.addr.clone())
        };
        let knows = |node: &NodeId, version: u64| (version, voters.contains(node), Reverse(*node));
        let other = others.iter().max_by_key(|(node, other)| knows(node, other.version));
        match other {
            Some((node, other)) if knows(node, other.version) > knows(&self.id(), state.version) => Err(format!(
                "forced recovery must run on one node only, and {} has the newest cluster state: use --addr to send \
                 the request to that node",
                addr(node)
            )),
            _ => Ok(lost.iter().map(addr).collect()),
        }
    }

    /// Whether others may have stored something that this node has not got: it has not heard from them since it was started, or insert
    /// and select nodes know a later state.
    pub(super) fn was_left_behind(&self) -> bool {
        !self.lease.has_caught_up() || self.named.load(Ordering::Relaxed) > self.version()
    }

    /// Has this node begin the consensus anew when it is started again, and ends it.
    ///
    /// # Errors
    /// When the disk fails, or the node is in no cluster.
    pub(super) async fn begin_anew(&self) -> io::Result<()> {
        let own = self.identity.consensus();
        let own = own.ok_or_else(|| io::Error::other("this node has not joined a cluster yet"))?;
        let state = self.state();
        let reached = match &state {
            Some(state) => reached(self, state).await,
            None => BTreeSet::new(),
        };
        let members = state.iter().flat_map(|state| state.members.keys());
        let beginning = Beginning {
            lost: members.filter(|member| !reached.contains(member)).copied().collect(),
            last_day: self.last_day(),
            was_left_behind: self.was_left_behind(),
        };
        let consensus = next(own, self.id());
        self.note(Anew {
            consensus,
            begins: Some(beginning),
            returns: false,
        })
        .await?;
        self.fail("forced recovery was requested; restart this node to start a new Raft group".to_owned());
        Ok(())
    }

    /// Fails unless messages of the consensus with this id are for this node. If it is the one that follows this node's, the
    /// node ends, to take part in it from its next start on.
    pub(super) async fn take_part_in(&self, consensus: ClusterId) -> Result<(), String> {
        let own = self.identity.consensus();
        if own == Some(consensus) {
            *self.last_called.lock() = Some(BootInstant::now());
            return Ok(());
        }
        let is_foreign = || format!("node {} is not a member of this cluster", self.id());
        let own = own.ok_or_else(is_foreign)?;
        let state = self.state();
        // A new member knows the cluster's id only: who takes it in tells it the rest.
        let knows_nothing = state.is_none() && self.consensus.view().last_log.is_none();
        if knows_nothing && self.identity.founding().is_none() && self.identity.cluster() == Some(own) {
            let taken = self.identity.take_part_in(consensus).await;
            return taken.map_err(|error| error.to_string());
        }
        let members: Vec<NodeId> = state.iter().flat_map(|state| state.members.keys()).copied().collect();
        let is_new = self.started.elapsed() <= JUST_STARTED;
        if !follows(own, consensus, &members) {
            let cluster = self.identity.cluster().unwrap_or(own);
            let both = split_recovery::beginners(cluster, (own, consensus), &members);
            let (beginner, other) = both.ok_or_else(is_foreign)?;
            // Both were told in the same moment: as long as nothing is built on it, the one with the higher id gives way.
            let gives_way = self.is_anew && is_new && beginner > other;
            if !gives_way {
                let known = state.as_ref().and_then(|state| state.member(other));
                let addr = known.map_or_else(|| other.to_string(), |member| member.addr.clone());
                if self.rival.heard(&addr) {
                    tracing::error!(
                        addr,
                        "split brain: another node has also performed a forced recovery. See `vtctl status`"
                    );
                }
                return Err(format!(
                    "split brain: {} and {addr} have both performed a forced recovery, and run independently",
                    self.about.addr
                ));
            }
        }
        if self.goes_on() {
            if let Some(node) = members.iter().find(|member| next(own, **member) == consensus) {
                let known = state.as_ref().and_then(|state| state.member(*node));
                let addr = known.map_or("", |member| &member.addr);
                if self.strayed.heard(addr) {
                    tracing::warn!(
                        addr,
                        "a node that was force-recovered without the others (`vtctl unsafe-force-recovery`) is \
                         rejoining the cluster"
                    );
                }
            }
            return Err(format!(
                "node {} has a quorum that kept running: the force-recovered node must rejoin it",
                self.id()
            ));
        }
        // Whoever calls does not wait until the others are asked.
        self.summoned.send_replace(Some(consensus));
        Err("this node will join the new Raft group after a restart".to_owned())
    }

    /// Has this node go back to a consensus that it had left, when it is started again.
    pub(super) async fn note_return(&self, consensus: ClusterId) -> io::Result<()> {
        self.note(Anew {
            consensus,
            begins: None,
            returns: true,
        })
        .await
    }

    async fn note(&self, anew: Anew) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.put(Family::Node, RECORD, serde_json::to_vec(&anew)?);
        self.identity.disk().commit(batch).await
    }

    /// Whether the cluster works here, and has done so without those who may have begun the consensus anew. A single voter that is
    /// just back with its disk has a majority by itself.
    pub(super) fn goes_on(&self) -> bool {
        let is_back = self.restarted && self.started.elapsed() <= JUST_STARTED;
        let view = self.consensus.view();
        // A node that does not vote goes on asking the old leader for leases. If that has begun anew, it answers for another majority.
        let is_led = view.is_leader || self.last_called.lock().is_some_and(|at| at.elapsed() < READ_LEASE);
        self.has_majority() && is_led && (!is_back || view.voters.len() > 1)
    }

    /// Whether another member says so: this node may have been started a moment ago.
    async fn others_go_on(&self) -> bool {
        let Some(state) = self.state() else { return false };
        let others = introductions(&*self.peers, &state, self.id()).await;
        let mut going_on = others.values().filter(|other| other.goes_on);
        going_on.any(|other| other.consensus == self.identity.consensus())
    }
}

/// Has a node that is called from another consensus follow it, unless another one says that its own goes on: this node may have been
/// started a moment ago.
pub(super) async fn follow_when_summoned(core: Arc<Core>) {
    let mut summoned = core.summoned.subscribe();
    loop {
        let Ok(Some(consensus)) = summoned.wait_for(Option::is_some).await.map(|summoned| *summoned) else {
            return;
        };
        if !core.goes_on() && !core.others_go_on().await {
            let follows = Anew {
                consensus,
                begins: None,
                returns: false,
            };
            return match core.note(follows).await {
                Ok(()) => {
                    core.fail(
                        "another node performed a forced recovery; restart this node to join the new Raft group"
                            .to_owned(),
                    );
                }
                Err(error) => core.fail(format!("cluster metadata: {error}")),
            };
        }
        core.summoned.send_replace(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_nodes_come_to_the_same_id() {
        let id = next(ClusterId(1), NodeId(2));
        crate::golden::same_text("metadata.txt", "consensus anew", &id.to_string());
        assert!(id != next(ClusterId(1), NodeId(3)) && id != next(id, NodeId(2)) && id != ClusterId(1));
    }

    #[test]
    fn a_node_knows_what_follows_also_after_two_losses() {
        let members = [NodeId(1), NodeId(2), NodeId(3)];
        let first = next(ClusterId(1), NodeId(3));
        let second = next(first, NodeId(2));
        assert!(follows(ClusterId(1), first, &members) && follows(ClusterId(1), second, &members));
        assert!(!follows(first, ClusterId(1), &members));
        assert!(!follows(ClusterId(1), next(ClusterId(1), NodeId(9)), &members));
        assert!(!follows(ClusterId(1), next(ClusterId(2), NodeId(1)), &members));
    }
}
