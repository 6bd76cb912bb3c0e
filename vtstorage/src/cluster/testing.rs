//! States of clusters for tests, and a node that has one for itself.

use super::disk::MemoryDisk;
use super::{
    About, ClusterNode, ConsensusConfig, ConsensusMessage, Forwarded, Introduction, Joined, LeaseReply, LeaseRequest,
    LocalStore, Membership, MoveConfig, Peer, PeerError, Peers, Search, SystemNames,
};
use async_trait::async_trait;
use common::cluster::{ClusterId, ClusterState, Command, GivenFlags, Incarnation, NewMember, NodeId, Settings};
use std::sync::Arc;

const SETTINGS: Settings = Settings {
    replication_factor: 2,
    slots: 16,
    retention_seconds: 86_400,
};

pub(crate) fn new_member(id: u64) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("n{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(u128::from(id)),
    }
}

/// A cluster of these nodes, without slots.
pub(crate) fn state_of(ids: impl IntoIterator<Item = u64>) -> ClusterState {
    let members = ids.into_iter().map(|id| (NodeId(id), new_member(id).into()));
    ClusterState {
        members: members.collect(),
        ..ClusterState::new(ClusterId(1), SETTINGS)
    }
}

/// A node that has made a cluster of its own, in memory. It reaches nobody.
pub(crate) async fn alone() -> ClusterNode {
    let node = ClusterNode::start(Membership {
        about: About {
            addr: "own:1".to_owned(),
            zone: String::new(),
            incarnation: Incarnation(1),
            standalone: false,
            settings: SETTINGS,
            given: GivenFlags::default(),
        },
        search: Search {
            peers: Vec::new(),
            expect: 1,
            names: Arc::new(SystemNames::default()),
        },
        consensus: ConsensusConfig::default(),
        moves: MoveConfig::default(),
        disk: Arc::new(MemoryDisk::default()),
        peers: Arc::new(Nobody),
        store: Arc::new(Nobody),
    });
    let node = node.await.expect("the node starts");
    let mut states = node.states();
    assert!(states.wait_for(Option::is_some).await.is_ok(), "the node runs");
    node
}

/// The others of such a node, and its store.
struct Nobody;

impl Peers for Nobody {
    fn at(&self, _: &str) -> Arc<dyn Peer> {
        Arc::new(Self)
    }
}

macro_rules! unanswered {
    ($($name:ident($($type:ty),*) -> $answer:ty;)*) => {
        #[async_trait]
        impl Peer for Nobody {
            $(async fn $name(&self $(, _: $type)*) -> Result<$answer, PeerError> {
                Err(PeerError::Unreachable("nobody is there".to_owned()))
            })*
        }
    };
}
unanswered! {
    introduce() -> Introduction;
    consensus(ConsensusMessage) -> Vec<u8>;
    lease(LeaseRequest) -> LeaseReply;
    forward(Command) -> Forwarded;
    join(NewMember) -> Joined;
    hints_for(NodeId) -> u64;
    confirm_no_hints(NodeId, u64, u64) -> bool;
}

impl LocalStore for Nobody {
    fn hints_for(&self, _: NodeId) -> u64 {
        0
    }

    fn healthy(&self) -> bool {
        true
    }

    fn full(&self) -> bool {
        false
    }

    fn today(&self) -> u32 {
        20_000
    }

    fn last_day(&self) -> u32 {
        20_000
    }
}

/// A backup that was made on 2023-11-14 at 22:13:20 UTC.
pub(crate) fn backup(name: &str, id: Option<&str>) -> super::Backup {
    super::Backup {
        name: name.to_owned(),
        made_unix_ms: 1_700_000_000_000,
        id: id.map(str::to_owned),
    }
}
