//! Raft consensus among the storage nodes on the cluster state. All use of openraft is confined to this module; other
//! code uses [`RaftConsensus`].

mod ack_tracker;
mod consensus;
mod forced_recovery;
mod leadership;
mod log;
mod network;
mod reachability;
mod reply;
mod restore;
mod rollback;
mod runtime;
mod state_machine;
mod state_records;
#[cfg(test)]
mod tests;
mod timing;
mod types;

pub(crate) use consensus::RaftConsensus;
pub use consensus::{ConsensusConfig, ConsensusError, ConsensusView};
pub(crate) use forced_recovery::{clear_raft_state, put_sole_voter, restore_previous_group, save_previous_group};
pub use reply::CommandReply;
pub(crate) use restore::put_restored;
pub(crate) use rollback::{import_state, put_next_vote};
pub(crate) use state_records::decode_state;
#[cfg(test)]
pub(crate) use state_records::to_record;
