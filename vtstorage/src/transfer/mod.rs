//! A node's part in the moves of stored spans: it fetches what it is to become a replica of, and drops what it is no longer
//! one of. Both go by the cluster's state alone, so that they are taken up again after any crash; what decides on moves
//! is the leader's (see [`crate::cluster`]).

mod attempt;
mod balance;
mod config;
mod garbage;
mod metrics;
mod node;
mod refetch;
mod refill;
mod repair;
mod worker;

pub use balance::Written;
pub use config::TransferConfig;
pub use garbage::Collected;
pub use node::Route;
pub use refill::Refill;
pub use repair::Unmendable;
pub use worker::Transfers;
