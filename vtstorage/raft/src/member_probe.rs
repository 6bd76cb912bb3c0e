//! Probes which members respond to this node right now. The leader's list of live nodes is up to two seconds old, and
//! is unavailable without a quorum.

use super::core::ClusterCore;
use super::peer::{NodeIntroduction, Peer, PeerConnector};
use common_cluster::{ClusterState, NodeId};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the introduction of `peer`, or `None` if it does not respond in time.
pub(super) async fn probe(peer: Arc<dyn Peer>) -> Option<NodeIntroduction> {
    timeout(PROBE_TIMEOUT, peer.introduce()).await.ok()?.ok()
}

/// Returns the members that respond at their addresses, including this node. A node that has returned with an empty
/// disk does not count as the member in the state.
pub(super) async fn reachable_members(core: &ClusterCore, state: &ClusterState) -> BTreeSet<NodeId> {
    let others = probe_members(&*core.peers, state, core.id()).await;
    let own_member = state.member(core.id());
    let own_member = own_member.filter(|own_member| own_member.incarnation == core.info.incarnation);
    others
        .into_keys()
        .chain(own_member.map(|own_member| own_member.id))
        .collect()
}

/// Returns the introductions of all members other than `own_id` that respond at their addresses. A node that has
/// returned with an empty disk responds with another id or incarnation, and is left out.
pub(super) async fn probe_members(
    peers: &dyn PeerConnector,
    state: &ClusterState,
    own_id: NodeId,
) -> BTreeMap<NodeId, NodeIntroduction> {
    let others = state.members.values().filter(|member| member.id != own_id);
    let responses = join_all(others.map(|member| async move {
        let found = probe(peers.peer_at(&member.addr)).await?;
        (found.member.id == member.id && found.member.incarnation == member.incarnation).then_some((member.id, found))
    }))
    .await;
    responses.into_iter().flatten().collect()
}
