//! Cluster membership of a storage node: Raft consensus on the cluster state, bootstrapping and joining, read leases,
//! and clearing of stale markers. This crate knows nothing about spans. Only [`grpc`] uses sockets; everywhere else,
//! other nodes are [`Peer`]s.

mod address_gate;
mod backup;
mod barriers;
mod boot_instant;
mod config;
mod core;
mod departed;
pub mod disk;
mod duplicates;
mod forced_recovery;
pub mod grpc;
mod hints;
mod identity;
mod join;
mod leadership_transfer;
mod lease;
mod log_positions;
mod member_probe;
pub mod metadata;
mod moved_members;
mod node;
mod peer;
mod peer_service;
mod permitted;
mod planned_stop;
mod propose;
mod raft;
mod reconcilers;
mod rejoin;
mod restore;
mod rollback_detection;
mod slow_reports;
mod split_brain;
#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "only tests use it"
)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use self::core::{LocalNodeInfo, LocalStore, RebalanceConfig};
pub use backup::BackupIdentity;
pub use config::{ClusterConfig, MAX_REPLICATION_FACTOR, UnknownClusterSize};
pub use forced_recovery::RecoveryRejection;
pub use hints::HintPermit;
pub use identity::describe_cluster_at;
pub use join::{PeerDiscovery, PeerResolver, SystemPeerResolver, has_run_in_restored_cluster};
pub use log_positions::LogPositionReport;
pub use moved_members::pre_restore_addr;
pub use node::{ClusterNode, ClusterNodeParams};
pub use peer::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseOutcome, LeaseReply, LeaseRequest, NodeDates,
    NodeIntroduction, Peer, PeerConnector, PeerError, RaftMessageKind,
};
pub use planned_stop::{STOP_PERMISSION_PERIOD, StopRefusal};
pub use propose::{ProposeError, ProposeOutcome};
pub use raft::{CommandReply, ConsensusConfig, ConsensusError, ConsensusView};
pub use restore::enter_restored_cluster;
