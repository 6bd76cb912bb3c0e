//! Test fixtures: cluster states, and a single-node cluster.

use super::disk::MemoryDisk;
use super::{
    ClusterNode, ClusterNodeParams, ConsensusConfig, ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply,
    LeaseRequest, LocalNodeInfo, LocalStore, NodeIntroduction, Peer, PeerConnector, PeerDiscovery, PeerError,
    RebalanceConfig, SystemPeerResolver,
};
use common_cluster::{
    ClusterCommand, ClusterId, ClusterSettings, ClusterState, ExplicitFlags, Incarnation, NewMember, NodeId, NodeWeight,
};
use common_macros::boxed_async;
use common_model::date::Date;
use std::sync::Arc;

const SETTINGS: ClusterSettings = ClusterSettings {
    replication_factor: 2,
    slots: 16,
    retention_seconds: 86_400,
};

pub fn new_member(id: u64) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("n{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(u128::from(id)),
    }
}

/// Returns a cluster state with these members and no slots.
pub fn state_with_members(ids: impl IntoIterator<Item = u64>) -> ClusterState {
    let members = ids.into_iter().map(|id| (NodeId(id), new_member(id).into()));
    ClusterState {
        members: members.collect(),
        ..ClusterState::new(ClusterId(1), SETTINGS)
    }
}

/// Returns a cluster state whose members, numbered from 1, are in these zones.
pub fn state_with_zones(zones: &[&str]) -> ClusterState {
    let mut state = state_with_members(1..=zones.len() as u64);
    for (member, zone) in state.members.values_mut().zip(zones) {
        member.zone = (*zone).to_owned();
    }
    state
}

/// Starts an in-memory node that bootstraps its own cluster and cannot reach any peer.
pub async fn single_node_cluster() -> ClusterNode {
    let node = ClusterNode::start(ClusterNodeParams {
        info: LocalNodeInfo {
            addr: "own:1".to_owned(),
            zone: String::new(),
            weight: NodeWeight::default(),
            incarnation: Incarnation(1),
            standalone: false,
            is_restored: false,
            settings: SETTINGS,
            flags: ExplicitFlags::default(),
        },
        discovery: PeerDiscovery {
            peers: Vec::new(),
            expected_nodes: 1,
            resolver: Arc::new(SystemPeerResolver::default()),
        },
        consensus: ConsensusConfig::default(),
        rebalancing: RebalanceConfig::default(),
        disk: Arc::new(MemoryDisk::default()),
        peers: Arc::new(NullEnvironment),
        store: Arc::new(NullEnvironment),
    });
    let node = node.await.expect("the node should start");
    let mut states = node.states();
    assert!(states.wait_for(Option::is_some).await.is_ok(), "the node stopped");
    node
}

/// A stub that acts as both the unreachable peers and the empty store of such a node.
struct NullEnvironment;

impl PeerConnector for NullEnvironment {
    fn peer_at(&self, _: &str) -> Arc<dyn Peer> {
        Arc::new(Self)
    }
}

macro_rules! unanswered {
    ($($name:ident($($type:ty),*) -> $answer:ty;)*) => {
        #[boxed_async]
        impl Peer for NullEnvironment {
            $(async fn $name(&self $(, _: $type)*) -> Result<$answer, PeerError> {
                Err(PeerError::Unreachable("nobody is there".to_owned()))
            })*
        }
    };
}
unanswered! {
    introduce() -> NodeIntroduction;
    consensus(ConsensusMessage) -> Vec<u8>;
    lease(LeaseRequest) -> LeaseReply;
    forward(ClusterCommand) -> ForwardOutcome;
    join(NewMember) -> JoinAccepted;
    hints_for(NodeId) -> u64;
    confirm_no_hints(NodeId, u64, u64) -> bool;
}

impl LocalStore for NullEnvironment {
    fn hints_for(&self, _: NodeId) -> u64 {
        0
    }

    fn healthy(&self) -> bool {
        true
    }

    fn is_full(&self) -> bool {
        false
    }

    fn today(&self) -> Date {
        Date(20_000)
    }

    fn last_day(&self) -> Date {
        Date(20_000)
    }
}

/// Returns a backup that was created on 2023-11-14 at 22:13:20 UTC.
pub fn backup(name: &str, id: Option<&str>) -> super::BackupIdentity {
    super::BackupIdentity {
        name: name.to_owned(),
        created_unix_ms: 1_700_000_000_000,
        id: id.map(str::to_owned),
        label: None,
    }
}
