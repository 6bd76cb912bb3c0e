//! Where members are that are not where the cluster's state says.
//!
//! A node tells the cluster its new address by way of the leader. Where most nodes have moved at once, none of them can reach
//! the others to elect one: as after a restore under other addresses. So they ask their peers who they are, and call each
//! other where they were found until the state has the new addresses.

use super::peer::{Peer, Peers};
use common::cluster::{ClusterState, Member, NodeId};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a member is called where it was found, unless it is found there again. Once there is a leader, members tell it their
/// addresses within a second or so.
const FOUND: Duration = Duration::from_secs(30);

/// Stands behind addresses in a backup. What follows makes them addresses of nothing: they may be those of nodes of the cluster
/// that the backup was made of, which still runs.
const BEFORE_RESTORE: &str = " (before the restore)";

/// The address of a member of a restored cluster that has not said yet where it is now.
pub(super) fn outdated(addr: &str) -> String {
    match former(addr) {
        Some(_) => addr.to_owned(),
        None => format!("{addr}{BEFORE_RESTORE}"),
    }
}

/// Where a member was before the restore, if it has not said since where it is.
pub(super) fn former(addr: &str) -> Option<&str> {
    addr.strip_suffix(BEFORE_RESTORE)
}

/// The way to other nodes, with a detour to members that have moved.
pub(crate) struct Whereabouts {
    peers: Arc<dyn Peers>,
    states: OnceLock<watch::Receiver<Option<Arc<ClusterState>>>>,
    /// By the address that the state has of them
    moved: RwLock<BTreeMap<String, Moved>>,
}

#[derive(Clone)]
struct Moved {
    node: NodeId,
    now: String,
    until: Instant,
}

impl Whereabouts {
    pub(super) fn new(peers: Arc<dyn Peers>) -> Self {
        Self {
            peers,
            states: OnceLock::new(),
            moved: RwLock::default(),
        }
    }

    /// To be called once with the states, from when on members can be found.
    pub(super) fn follow(&self, states: watch::Receiver<Option<Arc<ClusterState>>>) {
        // The first ones count.
        let _ = self.states.set(states);
    }

    /// The node at exactly this address.
    pub(super) fn directly(&self, addr: &str) -> Arc<dyn Peer> {
        self.peers.at(addr)
    }

    /// A member that is not where the state says has said at `now` who it is.
    pub(super) fn found(&self, member: &Member, now: &str) {
        let moved = Moved {
            node: member.id,
            now: now.to_owned(),
            until: Instant::now() + FOUND,
        };
        let before = self.moved.write().insert(member.addr.clone(), moved);
        if before.is_none_or(|before| before.now != now) {
            let (node, before) = (member.id, &member.addr);
            tracing::info!(
                %node, addr = now, before,
                "found a member at an address that differs from the one in the cluster state"
            );
        }
    }

    /// Whether calls for a member reach it, as far as is known.
    pub(super) fn is_known(&self, addr: &str) -> bool {
        former(addr).is_none() || self.detour(addr).is_some()
    }

    fn state(&self) -> Option<Arc<ClusterState>> {
        self.states.get()?.borrow().clone()
    }

    /// Where to call instead; `None` as soon as the state has another address of the member.
    fn detour(&self, addr: &str) -> Option<String> {
        let moved = self.moved.read().get(addr).cloned()?;
        let state = self.state()?;
        let is_so = state.member(moved.node).is_some_and(|member| member.addr == addr);
        (is_so && moved.until > Instant::now()).then_some(moved.now)
    }
}

impl Peers for Whereabouts {
    fn at(&self, addr: &str) -> Arc<dyn Peer> {
        self.peers.at(self.detour(addr).as_deref().unwrap_or(addr))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::grpc::RemotePeers;
    use crate::cluster::testing::state_of;
    use common::rpc::Credentials;

    #[tokio::test]
    async fn a_member_is_called_where_it_was_found_until_the_state_has_its_address() {
        let peers = RemotePeers::new(Credentials::default(), Credentials::default());
        let whereabouts = Whereabouts::new(Arc::new(peers));
        let mut state = state_of(1..=2);
        let moved = state.members.get_mut(&NodeId(2)).unwrap();
        moved.addr = outdated("a:1");
        let (moved, states) = (moved.clone(), watch::Sender::new(Some(Arc::new(state.clone()))));
        whereabouts.follow(states.subscribe());
        assert_eq!(former(&moved.addr), Some("a:1"));
        assert!(!whereabouts.is_known(&moved.addr) && whereabouts.is_known("n1:1"));
        whereabouts.found(&moved, "b:1");
        assert_eq!(whereabouts.detour(&moved.addr).as_deref(), Some("b:1"));
        assert_eq!(whereabouts.detour("n1:1"), None);
        state.members.get_mut(&NodeId(2)).unwrap().addr = "b:1".into();
        states.send_replace(Some(Arc::new(state)));
        assert_eq!(whereabouts.detour(&moved.addr), None);
    }
}
