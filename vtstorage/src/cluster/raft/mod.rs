//! The consensus of the storage nodes over the cluster's state. Everything of the consensus library stays in here;
//! outside there is [`Consensus`].

mod confirmed;
mod consensus;
mod contacts;
mod forced_recovery;
mod leaders;
mod log;
mod machine;
mod network;
mod recall;
mod reply;
mod restore;
mod split_votes;
mod state_records;
#[cfg(test)]
mod tests;
mod types;

pub(crate) use consensus::Consensus;
pub use consensus::{ConsensusConfig, ConsensusError, ConsensusView};
pub(crate) use forced_recovery::{forget, keep_before, put_before, put_sole_voter};
pub(crate) use recall::{put_next_vote, put_recalled};
pub use reply::Reply;
pub(crate) use restore::put_restored;
#[cfg(test)]
pub(crate) use state_records::record_of;
pub(crate) use state_records::state_of;
