//! Keeps two running processes from acting as one node. `rollback_detection` has the checks at startup.
//!
//! A copy that starts while the original is unreachable can look like a node that has moved. The original is then
//! *displaced*: the node's writes go to the copy, so the original's disk counts as rolled back.

use crate::core::ClusterCore;
use crate::identity::NodeIdentity;
use crate::member_probe::{probe, probe_members};
use crate::peer::{NodeIntroduction, PeerError};
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, NewMember, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Added to the rollback count of a displaced node. The cluster only notices a count that differs from the last one,
/// and the other process may have reported rollbacks of its own.
pub(crate) const DISPLACED_ROLLBACK_GAP: u64 = 1_000;

const SELF_PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
/// A node that has received no Raft message for this long checks whether its messages go to another process.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the reason why a node exits when the process at `addr` has its id.
pub(crate) fn duplicate_node_message(addr: &str) -> String {
    format!(
        "{addr} runs with the same data as this node: one disk is a copy of the other, or both were restored as the \
         same node. Move this node's --storageDataPath aside and keep it: it may have spans that the other lacks. To \
         join it as a new node, start it without restore flags. To restore it, give it its own --storage.restoreNode \
         or snapshot, and list only the hosts of this restore in --cluster.peers"
    )
}

/// Returns the address of the `local` node according to the newest of `others`, if that is ahead of `state`.
pub(crate) fn newest_addr<'a>(
    local: &NodeIdentity,
    state: &ClusterState,
    others: impl Iterator<Item = &'a NodeIntroduction>,
) -> Option<&'a str> {
    let ahead = others.filter(|other| other.cluster == local.cluster && other.version > state.version);
    let newest = ahead.max_by_key(|other| other.version)?;
    newest.member_addrs.get(&local.node).map(String::as_str)
}

/// Probes the advertised address until this process responds there, and then opens the address gate. `responders` are
/// the members that were running when this node started.
pub(crate) async fn verify_own_addr(core: Arc<ClusterCore>, responders: BTreeSet<NodeId>) {
    if !core.restarted {
        // The cluster verifies the address of a node that joins.
        return;
    }
    let addr = &core.info.addr;
    let gate = core.router.gate();
    let mut backoff = SELF_PROBE_BACKOFF;
    loop {
        match probe(core.router.direct_peer(addr)).await {
            Some(found) if found.process == core.process => return gate.open(),
            Some(found) if found.member.id == core.id() || core.identity.current().is_provisional() => {
                return core.fail(format!(
                    "another process responds at {addr}, which this node advertises: a restored or cloned node needs \
                     its own --cluster.advertiseAddr"
                ));
            }
            // The host name may still resolve to a former IP address.
            Some(_) => {}
            None => {
                // Behind NAT, a node may be unable to reach itself. A Raft message then opens the gate, but only voters
                // send those, so the first voter cannot wait for one.
                let voters = core.consensus.view().voters;
                if voters.contains(&core.id()) && voters.is_disjoint(&responders) {
                    gate.open();
                }
            }
        }
        if !gate.is_open() && core.started.elapsed() > SILENCE_TIMEOUT {
            tracing::warn!(
                addr,
                "waiting until this node is reachable at its --cluster.advertiseAddr"
            );
        }
        sleep(backoff.next_delay()).await;
    }
}

/// Makes the node exit if it was displaced while it was frozen or partitioned. The Raft log does not tell it, because
/// the leader sends that to the new address.
pub(crate) async fn watch_for_displacement(core: Arc<ClusterCore>) {
    loop {
        sleep(SILENCE_TIMEOUT).await;
        let last_message_at = *core.last_raft_message_at.lock();
        let is_leader = core.grantor.grantable_lease().is_some();
        if is_leader || last_message_at.is_some_and(|at| at.elapsed() < SILENCE_TIMEOUT) {
            continue;
        }
        let Some(state) = core.state() else { continue };
        if let Some(addr) = core.find_duplicate(&core.as_member()).await {
            return core.fail(duplicate_node_message(&addr));
        }
        let others = probe_members(&*core.peers, &state, core.id()).await;
        if let Some(addr) = core.displaced_by(others.values()) {
            return core.exit_as_displaced(&addr).await;
        }
    }
}

impl ClusterCore {
    /// Returns the address of `member` in the cluster state, if another process with its id responds there.
    async fn find_duplicate(&self, member: &NewMember) -> Option<String> {
        let known_addr = self.state()?.member(member.id)?.addr.clone();
        if known_addr == member.addr {
            return None;
        }
        let found = probe(self.router.direct_peer(&known_addr)).await?;
        let is_same_node = found.member.id == member.id && found.cluster == self.identity.cluster();
        // Both addresses may lead to one process.
        (is_same_node && found.member.addr != member.addr).then_some(known_addr)
    }

    /// Rejects a member's new address unless the member has moved there from its address in the cluster state.
    pub(crate) async fn check_addr_change(&self, member: &NewMember) -> Result<(), PeerError> {
        let Some(state) = self.state() else { return Ok(()) };
        let Some(known) = state.member(member.id).filter(|known| known.addr != member.addr) else {
            return Ok(());
        };
        let (duplicate, found) = tokio::join!(
            self.find_duplicate(member),
            probe(self.router.direct_peer(&member.addr))
        );
        if let Some(addr) = duplicate {
            return Err(PeerError::Rejected(duplicate_node_message(&addr)));
        }
        // The node would never receive the change, and so count as displaced once its address is corrected.
        let Some(found) = found.filter(|found| found.member.id == member.id) else {
            return Err(PeerError::Rejected(format!(
                "node {} is unreachable at its advertised address {}",
                member.id, member.addr
            )));
        };
        // A node that reached no member at startup does not know yet that it was displaced, and lacks spans.
        let has_missed_move = found
            .member_addrs
            .get(&member.id)
            .is_some_and(|addr| *addr != known.addr);
        if has_missed_move && found.version < state.version {
            return Err(PeerError::Rejected(format!(
                "{} has taken this node's place",
                known.addr
            )));
        }
        Ok(())
    }

    /// Returns the address of the process that has taken this node's place, according to `others`.
    pub(crate) fn displaced_by<'a>(&self, others: impl Iterator<Item = &'a NodeIntroduction>) -> Option<String> {
        let state = self.state()?;
        let known = state.member(self.id())?;
        let addr = newest_addr(&self.identity.current(), &state, others)?;
        (addr != self.info.addr && addr != known.addr).then(|| addr.to_owned())
    }

    /// Records a rollback before the node exits. Its next start could otherwise look like a move back from `addr`.
    pub(crate) async fn exit_as_displaced(&self, addr: &str) {
        let reported = self
            .state()
            .and_then(|state| Some(state.member(self.id())?.rollback_count));
        let last_count = self.identity.rollback_count().max(reported.unwrap_or(0));
        let rollback_count = last_count.saturating_add(DISPLACED_ROLLBACK_GAP);
        if let Err(error) = self.identity.set_rollback_count(rollback_count).await {
            return self.fail(format!("node record: {error}"));
        }
        self.fail(format!(
            "{addr} has taken this node's place with a copy of its data. To use this node again, stop that process and \
             restart this one, which then fetches its data from the other replicas"
        ));
    }
}
