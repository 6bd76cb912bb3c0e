//! Forced recovery after a majority of the voters has lost its disks. One node starts a new Raft group from its own
//! copy of the cluster state, as the only voter, and the other nodes join that group.
//!
//! The new group's id is derived from the old id and the id of the initiating node. A voter that unexpectedly returns
//! therefore cannot outvote the initiator. The first message that it receives tells it to join the new group, and the
//! same holds for members that were down or had no vote. The cluster id does not change, so other components notice
//! nothing.
//!
//! A node cannot modify its Raft state while Raft is running. It therefore persists the pending switch, exits, and
//! performs the switch at its next start.
//!
//! Nodes that join the new group discard their own state. A node may therefore initiate only if no other node has a
//! newer state, both when the recovery is requested and when it is performed. Among nodes with the same state, only the
//! one with the lowest id may.

use super::boot_instant::BootInstant;
use super::core::ClusterCore;
use super::disk::{self, MetaBatch, MetaDisk, MetaFamily};
use super::member_probe::{probe_members, reachable_members};
use super::peer::PeerConnector;
use super::{identity, raft, rejoin, split_brain};
use common_cluster::{ClusterId, ClusterMember, NodeId, READ_LEASE_DURATION};
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const PENDING_SWITCH_KEY: &[u8] = b"anew";

/// How long a node counts as just started. A voter that returns with its disk may form a quorum by itself, but still
/// joins the new group. A voter that has been running all along was only partitioned, and an operator has to decide.
const RECENT_START_WINDOW: Duration = Duration::from_secs(60);

/// A switch to another Raft group, which the node performs at its next start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct PendingGroupSwitch {
    /// Id of the Raft group to switch to.
    #[serde(rename = "consensus")]
    group_id: ClusterId,
    /// Set if this node initiates the group; `None` if it joins it.
    #[serde(rename = "begins")]
    recovery: Option<ForcedRecoveryParams>,
    /// True if the node returns to a group that it belonged to before.
    #[serde(default)]
    #[serde(rename = "returns")]
    is_rejoin: bool,
}

/// The situation before a forced recovery, as seen by the initiating node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ForcedRecoveryParams {
    /// Members that did not respond.
    pub(super) lost: Vec<NodeId>,
    /// The latest day of any span that may have been accepted so far.
    pub(super) last_day: Date,
    /// True if other nodes may have continued without this one, so that it may lack spans stored in the meantime.
    #[serde(default)]
    #[serde(rename = "was_left_behind")]
    pub(super) may_have_missed_writes: bool,
}

/// Returns the id of the Raft group that `node` creates by a forced recovery from `group_id`.
pub(super) fn next_group_id(group_id: ClusterId, node: NodeId) -> ClusterId {
    let id = xxhash_rust::xxh3::xxh3_128(format!("{group_id} anew by {node}").as_bytes());
    ClusterId(id)
}

/// True if `group_id` descends from `ancestor` through one or two forced recoveries by `members`. Two are allowed
/// because a node may be down during the first one.
pub(super) fn is_successor_group(ancestor: ClusterId, group_id: ClusterId, members: &[NodeId]) -> bool {
    let successors = |parent: ClusterId| members.iter().map(move |member| next_group_id(parent, *member));
    successors(ancestor).any(|first| first == group_id || successors(first).any(|second| second == group_id))
}

/// Atomically performs the pending Raft group switch on `disk`, if there is one. Must be called before Raft starts.
/// Returns true if the node has switched groups.
///
/// # Errors
/// Fails if the disk fails or has no cluster state to recover from.
pub(super) async fn apply_pending_switch(disk: &Arc<dyn MetaDisk>, peers: &dyn PeerConnector) -> io::Result<bool> {
    let Some(switch) = disk::read_blocking(disk.clone(), |disk| load_pending_switch(&*disk)).await? else {
        return Ok(false);
    };
    let is_obsolete = switch.recovery.is_some() && peer_has_newer_state(disk, peers).await?;
    let mut batch = if is_obsolete {
        tracing::warn!("forced recovery cancelled: another node has a newer cluster state than this one");
        MetaBatch::default()
    } else {
        disk::read_blocking(disk.clone(), move |disk| prepare_switch(&*disk, switch)).await?
    };
    batch.delete_range(
        MetaFamily::Node,
        PENDING_SWITCH_KEY,
        [PENDING_SWITCH_KEY, &[0]].concat(),
    );
    disk.commit(batch).await?;
    Ok(!is_obsolete)
}

fn load_pending_switch(disk: &dyn MetaDisk) -> io::Result<Option<PendingGroupSwitch>> {
    let records = disk.load(MetaFamily::Node)?;
    let record = records.iter().find(|(key, _)| key == PENDING_SWITCH_KEY);
    Ok(record.map(|(_, value)| serde_json::from_slice(value)).transpose()?)
}

/// True if a member has a newer state than the node on `disk`. This means that voters have returned since the recovery
/// was requested, or that another node has performed a recovery.
async fn peer_has_newer_state(disk: &Arc<dyn MetaDisk>, peers: &dyn PeerConnector) -> io::Result<bool> {
    let read = |disk: Arc<dyn MetaDisk>| {
        let state = raft::decode_state(disk.load(MetaFamily::State)?)?;
        Ok((identity::load_node_id(&*disk)?, state))
    };
    let (own_id, Some(state)) = disk::read_blocking(disk.clone(), read).await? else {
        return Ok(false);
    };
    let others = probe_members(peers, &state, own_id).await;
    Ok(others.values().any(|other| other.version > state.version))
}

fn prepare_switch(disk: &dyn MetaDisk, switch: PendingGroupSwitch) -> io::Result<MetaBatch> {
    let mut batch = MetaBatch::default();
    if switch.is_rejoin {
        rejoin::prepare_rejoin(disk, switch.group_id, &mut batch)?;
        tracing::warn!("this node is rejoining the other nodes, which continued without it");
        return Ok(batch);
    }
    if let Some(current_group) = identity::load_identity(disk)?.and_then(|ids| ids.raft_group) {
        raft::save_previous_group(disk, current_group, &mut batch)?;
    }
    let node = identity::put_raft_group(disk, switch.group_id, &mut batch)?;
    if let Some(recovery) = &switch.recovery {
        raft::put_sole_voter(disk, node, recovery, &mut batch)?;
        tracing::warn!("forced recovery: this node starts a new Raft group from its own copy of the cluster state");
    } else {
        raft::clear_raft_state(&mut batch);
        tracing::warn!("another node performed a forced recovery; this node joins its new Raft group");
    }
    Ok(batch)
}

/// The reason why no forced recovery is needed, or why it must run on another node.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoveryRejection {
    #[error("this node has not joined a cluster yet")]
    NoCluster,
    #[error("this node has left the cluster: use --addr to send the request to a member")]
    NotAMember,
    #[error(
        "{reachable} of the {voters} voting storage nodes are reachable, so no forced recovery is needed. If there is \
         no leader yet, they will elect one within seconds"
    )]
    HasQuorum { reachable: usize, voters: usize },
    #[error(
        "forced recovery must run on one node only, and {0} has the newest cluster state: use --addr to send the \
         request to that node"
    )]
    NewerStateOn(String),
}

/// The reason why this node does not accept messages from a Raft group.
#[derive(Debug, thiserror::Error)]
pub(super) enum RaftGroupRejection {
    #[error("node {0} is not a member of this cluster")]
    NotAMember(NodeId),
    #[error("split brain: {own_addr} and {other_addr} have both performed a forced recovery, and run independently")]
    SplitBrain { own_addr: String, other_addr: String },
    #[error("node {0} has a quorum that kept running: the force-recovered node must rejoin it")]
    HasQuorum(NodeId),
    #[error("this node will join the new Raft group after a restart")]
    JoinsAfterRestart,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl ClusterCore {
    /// Checks that a forced recovery is needed and must run on this node. Returns the addresses of the voters that are
    /// unreachable or have lost their disks.
    ///
    /// # Errors
    /// Explains why no forced recovery is needed, or why it must run on another node.
    pub(super) async fn lost_voters(&self) -> Result<Vec<String>, RecoveryRejection> {
        let state = self.state().ok_or(RecoveryRejection::NoCluster)?;
        if state.member(self.id()).is_none() {
            return Err(RecoveryRejection::NotAMember);
        }
        let voters = self.consensus.view().voters;
        let others = probe_members(&*self.peers, &state, self.id()).await;
        let is_reachable = |node: &NodeId| *node == self.id() || others.contains_key(node);
        let (present, lost): (Vec<NodeId>, Vec<NodeId>) = voters.iter().partition(|voter| is_reachable(voter));
        if present.len() > lost.len() {
            return Err(RecoveryRejection::HasQuorum {
                reachable: present.len(),
                voters: voters.len(),
            });
        }
        let addr = |node: &NodeId| {
            state
                .member(*node)
                .map_or_else(|| node.to_string(), |member: &ClusterMember| member.addr.clone())
        };
        let rank = |node: &NodeId, version: u64| (version, voters.contains(node), Reverse(*node));
        let other = others.iter().max_by_key(|(node, other)| rank(node, other.version));
        match other {
            Some((node, other)) if rank(node, other.version) > rank(&self.id(), state.version) => {
                Err(RecoveryRejection::NewerStateOn(addr(node)))
            }
            _ => Ok(lost.iter().map(addr).collect()),
        }
    }

    /// True if other nodes may have stored spans that this node lacks: it has not caught up with them since it started,
    /// or insert and select nodes know a newer state.
    pub(super) fn may_have_missed_writes(&self) -> bool {
        !self.lease.has_caught_up() || self.max_client_version.load(Ordering::Relaxed) > self.version()
    }

    /// Schedules a forced recovery for this node's next start, and makes the node exit.
    ///
    /// # Errors
    /// Fails if the disk fails or the node has not joined a cluster.
    pub(super) async fn request_forced_recovery(&self) -> io::Result<()> {
        if self.identity.current().is_provisional() {
            // The other nodes recognize the new group by its descent from the cluster id, so that must not change later.
            let cluster = ClusterId(rand::random());
            self.identity.set_final_cluster(cluster).await?;
        }
        let own_group = self.identity.raft_group();
        let own_group = own_group.ok_or_else(|| io::Error::other("this node has not joined a cluster yet"))?;
        let state = self.state();
        let reachable = match &state {
            Some(state) => reachable_members(self, state).await,
            None => BTreeSet::new(),
        };
        let members = state.iter().flat_map(|state| state.members.keys());
        let recovery = ForcedRecoveryParams {
            lost: members.filter(|member| !reachable.contains(member)).copied().collect(),
            last_day: self.last_day(),
            may_have_missed_writes: self.may_have_missed_writes(),
        };
        let group_id = next_group_id(own_group, self.id());
        self.persist_switch(PendingGroupSwitch {
            group_id,
            recovery: Some(recovery),
            is_rejoin: false,
        })
        .await?;
        self.fail("forced recovery was requested; restart this node to start a new Raft group".to_owned());
        Ok(())
    }

    /// Fails unless this node accepts messages from the Raft group `group_id`. If that group succeeds this node's
    /// group, the node exits and joins it at its next start.
    pub(super) async fn check_raft_group(&self, group_id: ClusterId) -> Result<(), RaftGroupRejection> {
        let own_group = self.identity.raft_group();
        if own_group == Some(group_id) {
            *self.last_raft_message_at.lock() = Some(BootInstant::now());
            return Ok(());
        }
        let not_a_member = || RaftGroupRejection::NotAMember(self.id());
        let own_group = own_group.ok_or_else(not_a_member)?;
        let state = self.state();
        // A new member only knows the cluster id. It learns the Raft group id from the leader that adds it.
        let has_no_raft_state = state.is_none() && self.consensus.view().last_log.is_none();
        if has_no_raft_state
            && self.identity.bootstrap_members().is_none()
            && self.identity.cluster() == Some(own_group)
        {
            return Ok(self.identity.set_raft_group(group_id).await?);
        }
        let members: Vec<NodeId> = state.iter().flat_map(|state| state.members.keys()).copied().collect();
        let just_started = self.started.elapsed() <= RECENT_START_WINDOW;
        if !is_successor_group(own_group, group_id, &members) {
            let cluster = self.identity.cluster().unwrap_or(own_group);
            let initiators = split_brain::find_initiators(cluster, (own_group, group_id), &members);
            let (own_initiator, other_initiator) = initiators.ok_or_else(not_a_member)?;
            // Both nodes were force-recovered at the same time. While nothing depends on its group yet, the node with
            // the higher id yields.
            let should_yield = self.switched_raft_group && just_started && own_initiator > other_initiator;
            if !should_yield {
                let initiator = state.as_ref().and_then(|state| state.member(other_initiator));
                let addr = initiator.map_or_else(|| other_initiator.to_string(), |member| member.addr.clone());
                if self.split_brain_peer.record_contact(&addr) {
                    tracing::error!(
                        addr,
                        "split brain: another node has also performed a forced recovery. See `vtctl status`"
                    );
                }
                return Err(RaftGroupRejection::SplitBrain {
                    own_addr: self.info.addr.clone(),
                    other_addr: addr,
                });
            }
        }
        if self.has_stable_quorum() {
            if let Some(node) = members
                .iter()
                .find(|member| next_group_id(own_group, **member) == group_id)
            {
                let initiator = state.as_ref().and_then(|state| state.member(*node));
                let addr = initiator.map_or("", |member| &member.addr);
                if self.rejoining_peer.record_contact(addr) {
                    tracing::warn!(
                        addr,
                        "a node that was force-recovered without the others (`vtctl unsafe-force-recovery`) is \
                         rejoining the cluster"
                    );
                }
            }
            return Err(RaftGroupRejection::HasQuorum(self.id()));
        }
        // A background task checks with the other members, so that the caller does not wait for that.
        self.successor_group.send_replace(Some(group_id));
        Err(RaftGroupRejection::JoinsAfterRestart)
    }

    /// Schedules a return to the former Raft group `group_id` for this node's next start.
    pub(super) async fn schedule_rejoin(&self, group_id: ClusterId) -> io::Result<()> {
        self.persist_switch(PendingGroupSwitch {
            group_id,
            recovery: None,
            is_rejoin: true,
        })
        .await
    }

    async fn persist_switch(&self, switch: PendingGroupSwitch) -> io::Result<()> {
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::Node, PENDING_SWITCH_KEY, serde_json::to_vec(&switch)?);
        self.identity.disk().commit(batch).await
    }

    /// True if this node's Raft group has a working quorum that does not depend on nodes that may have been
    /// force-recovered. A sole voter that has just returned with its disk does not count, because it forms a quorum by
    /// itself.
    pub(super) fn has_stable_quorum(&self) -> bool {
        let just_restarted = self.restarted && self.started.elapsed() <= RECENT_START_WINDOW;
        let view = self.consensus.view();
        // A learner keeps requesting leases from the old leader. If that node was force-recovered, its responses
        // reflect a different quorum.
        let has_leader = view.is_leader
            || self
                .last_raft_message_at
                .lock()
                .is_some_and(|at| at.elapsed() < READ_LEASE_DURATION);
        self.has_quorum() && has_leader && (!just_restarted || view.voters.len() > 1)
    }

    /// True if another member reports a stable quorum in this node's Raft group. This node may have started too
    /// recently to know.
    async fn peer_has_stable_quorum(&self) -> bool {
        let Some(state) = self.state() else { return false };
        let others = probe_members(&*self.peers, &state, self.id()).await;
        let mut with_quorum = others.values().filter(|other| other.has_stable_quorum);
        with_quorum.any(|other| other.raft_group == self.identity.raft_group())
    }
}

/// Schedules the switch to a successor Raft group that has contacted this node, unless the current group still has a
/// quorum. Other members are consulted too, because this node may have only just started.
pub(super) async fn join_successor_group(core: Arc<ClusterCore>) {
    let mut successor = core.successor_group.subscribe();
    loop {
        let Ok(Some(group_id)) = successor.wait_for(Option::is_some).await.map(|successor| *successor) else {
            return;
        };
        if !core.has_stable_quorum() && !core.peer_has_stable_quorum().await {
            let switch = PendingGroupSwitch {
                group_id,
                recovery: None,
                is_rejoin: false,
            };
            return match core.persist_switch(switch).await {
                Ok(()) => {
                    core.fail(
                        "another node performed a forced recovery; restart this node to join the new Raft group"
                            .to_owned(),
                    );
                }
                Err(error) => core.fail(format!("cluster metadata: {error}")),
            };
        }
        core.successor_group.send_replace(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_group_id_is_deterministic() {
        let id = next_group_id(ClusterId(1), NodeId(2));
        common_testing::golden::assert_text_matches("metadata.txt", "consensus anew", &id.to_string());
        assert!(
            id != next_group_id(ClusterId(1), NodeId(3)) && id != next_group_id(id, NodeId(2)) && id != ClusterId(1)
        );
    }

    #[test]
    fn successor_group_is_recognized_after_two_recoveries() {
        let members = [NodeId(1), NodeId(2), NodeId(3)];
        let first = next_group_id(ClusterId(1), NodeId(3));
        let second = next_group_id(first, NodeId(2));
        assert!(
            is_successor_group(ClusterId(1), first, &members) && is_successor_group(ClusterId(1), second, &members)
        );
        assert!(!is_successor_group(first, ClusterId(1), &members));
        assert!(!is_successor_group(
            ClusterId(1),
            next_group_id(ClusterId(1), NodeId(9)),
            &members
        ));
        assert!(!is_successor_group(
            ClusterId(1),
            next_group_id(ClusterId(2), NodeId(1)),
            &members
        ));
    }
}
