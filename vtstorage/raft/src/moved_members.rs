//! Routing to members whose address differs from the one in the cluster state.
//!
//! A node reports its new address to the cluster through the leader. If most nodes have moved at once, as after a
//! restore at other addresses, they cannot reach each other to elect one. They therefore probe their peers, and use the
//! addresses found until the state has the new ones.

use super::address_gate::AddressGate;
use super::peer::{Peer, PeerConnector};
use common_cluster::{ClusterMember, ClusterState, NodeId};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a redirect stays valid unless the member is found at that address again. Once there is a leader, members
/// report their addresses to it within about a second.
const REDIRECT_TTL: Duration = Duration::from_secs(30);

/// Appended to the addresses from a backup to make them invalid. They may belong to nodes of the original cluster,
/// which may still be running.
const PRE_RESTORE_SUFFIX: &str = " (before the restore)";

/// Marks `addr` as the pre-restore address of a member that has not reported its new address yet.
pub(super) fn mark_pre_restore(addr: &str) -> String {
    match pre_restore_addr(addr) {
        Some(_) => addr.to_owned(),
        None => format!("{addr}{PRE_RESTORE_SUFFIX}"),
    }
}

/// Returns a member's address before the restore, or `None` if it has reported a new one since.
pub fn pre_restore_addr(addr: &str) -> Option<&str> {
    addr.strip_suffix(PRE_RESTORE_SUFFIX)
}

/// Connections to other nodes, with redirects for members that have moved.
pub(crate) struct PeerRouter {
    peers: Arc<dyn PeerConnector>,
    gate: AddressGate,
    states: OnceLock<watch::Receiver<Option<Arc<ClusterState>>>>,
    /// Redirects, keyed by the member's address in the cluster state.
    redirects: RwLock<BTreeMap<String, MemberRedirect>>,
}

#[derive(Clone)]
struct MemberRedirect {
    node: NodeId,
    new_addr: String,
    expires_at: Instant,
}

impl PeerRouter {
    pub(super) fn new(peers: Arc<dyn PeerConnector>) -> Self {
        Self {
            peers,
            gate: AddressGate::default(),
            states: OnceLock::new(),
            redirects: RwLock::default(),
        }
    }

    pub(super) fn gate(&self) -> &AddressGate {
        &self.gate
    }

    /// Sets the source of cluster states. Call it once; redirects take effect from then on.
    pub(super) fn set_state_receiver(&self, states: watch::Receiver<Option<Arc<ClusterState>>>) {
        // Later calls are ignored.
        let _ = self.states.set(states);
    }

    /// Returns the node at exactly this address, ignoring redirects and the gate.
    pub(super) fn direct_peer(&self, addr: &str) -> Arc<dyn Peer> {
        self.peers.peer_at(addr)
    }

    /// Records that `member` was found at `new_addr` instead of its address in the cluster state.
    pub(super) fn add_redirect(&self, member: &ClusterMember, new_addr: &str) {
        let redirect = MemberRedirect {
            node: member.id,
            new_addr: new_addr.to_owned(),
            expires_at: Instant::now() + REDIRECT_TTL,
        };
        let before = self.redirects.write().insert(member.addr.clone(), redirect);
        if before.is_none_or(|before| before.new_addr != new_addr) {
            let node = member.id;
            let before = &member.addr;
            tracing::info!(
                %node, addr = new_addr, before,
                "found a member at an address that differs from the one in the cluster state"
            );
        }
    }

    /// True if requests to this member address are expected to reach the member.
    pub(super) fn is_routable(&self, addr: &str) -> bool {
        pre_restore_addr(addr).is_none() || self.redirect_for(addr).is_some()
    }

    fn state(&self) -> Option<Arc<ClusterState>> {
        self.states.get()?.borrow().clone()
    }

    /// Returns the address to use instead of `addr`. Returns `None` as soon as the state has another address for the
    /// member.
    fn redirect_for(&self, addr: &str) -> Option<String> {
        let redirect = self.redirects.read().get(addr).cloned()?;
        let state = self.state()?;
        let is_still_listed = state.member(redirect.node).is_some_and(|member| member.addr == addr);
        (is_still_listed && redirect.expires_at > Instant::now()).then_some(redirect.new_addr)
    }
}

impl PeerConnector for PeerRouter {
    fn peer_at(&self, addr: &str) -> Arc<dyn Peer> {
        let peer = self.peers.peer_at(self.redirect_for(addr).as_deref().unwrap_or(addr));
        self.gate.guard(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::RemotePeers;
    use crate::testing::state_with_members;
    use common_server::rpc::NodeCredentials;

    #[tokio::test]
    async fn member_is_redirected_until_the_state_has_its_new_address() {
        let peers = RemotePeers::new(NodeCredentials::default(), NodeCredentials::default());
        let router = PeerRouter::new(Arc::new(peers));
        let mut state = state_with_members(1..=2);
        let moved = state.members.get_mut(&NodeId(2)).unwrap();
        moved.addr = mark_pre_restore("a:1");
        let moved = moved.clone();
        let states = watch::Sender::new(Some(Arc::new(state.clone())));
        router.set_state_receiver(states.subscribe());
        assert_eq!(pre_restore_addr(&moved.addr), Some("a:1"));
        assert!(!router.is_routable(&moved.addr) && router.is_routable("n1:1"));
        router.add_redirect(&moved, "b:1");
        assert_eq!(router.redirect_for(&moved.addr).as_deref(), Some("b:1"));
        assert_eq!(router.redirect_for("n1:1"), None);
        state.members.get_mut(&NodeId(2)).unwrap().addr = "b:1".into();
        states.send_replace(Some(Arc::new(state)));
        assert_eq!(router.redirect_for(&moved.addr), None);
    }
}
