//! A node's part in rebalancing: it fetches the spans of which it is to become a replica, and drops those of which it
//! no longer is one. Both depend only on the cluster state, so they resume after any crash. The leader decides on the
//! transfers (see [`crate::cluster`]).

mod anti_entropy;
mod attempt;
mod block_repair;
mod config;
mod context;
mod garbage;
mod metrics;
mod throttle;
mod wal_repair;
mod worker;

pub use anti_entropy::AntiEntropySync;
pub use block_repair::UnrepairablePartitions;
pub use config::TransferConfig;
pub use context::PeerLookup;
pub use garbage::ReplicaGcProgress;
pub use throttle::ClientWriteCounter;
pub use worker::TransferWorker;
