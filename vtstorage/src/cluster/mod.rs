//! The storage node as a member of a cluster: the agreement on the cluster's state, how a node comes into it, who may
//! answer reads, and how marks are lifted. It knows nothing of spans, and outside of [`grpc`]
//! nothing of sockets: other nodes are [`Peer`]s.

mod backup;
mod barriers;
mod boot_instant;
mod config;
mod core;
mod departed;
pub mod disk;
mod forced_recovery;
pub mod grpc;
mod handover;
mod hints;
mod identity;
mod join;
mod lease;
pub(crate) mod metadata;
mod moved_members;
mod node;
mod peer;
mod peer_service;
mod permitted;
mod propose;
mod raft;
mod reach;
mod recall;
mod reconcilers;
mod restore;
mod reunion;
mod shortening;
mod split_recovery;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod witnesses;

pub use self::core::{About, LocalStore, MoveConfig};
pub use backup::Backup;
pub use config::ClusterConfig;
pub(crate) use config::MOST_COPIES;
pub use hints::HintPass;
pub use identity::cluster_of;
pub use join::{Names, Search, SystemNames};
pub use node::{ClusterNode, Membership};
pub use peer::{
    Calendar, ConsensusCall, ConsensusMessage, Forwarded, Introduction, Joined, LeaseOutcome, LeaseReply, LeaseRequest,
    Peer, PeerError, Peers,
};
pub use propose::{Done, ProposeError};
pub use raft::{ConsensusConfig, ConsensusError, ConsensusView, Reply};
pub use restore::enter_restored;
pub use witnesses::Remembered;
