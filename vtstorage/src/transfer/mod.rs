//! A node's part in rebalancing: it fetches the spans of slots that are assigned to it, and drops the spans of slots
//! that have moved away. Both depend only on the cluster state, so they resume after any crash. The leader decides on
//! the transfers (see [`vtstorage_raft`]). Repairs fetch spans in the same way. `docs/internals/replication.md` defines
//! the terms.
//!
//! | Module | Purpose |
//! |---|---|
//! | `worker`, `context` | The background tasks, and the state that they share |
//! | `pull`, `source` | The stream of spans from another replica, and the side that sends it |
//! | `attempt`, `cursor`, `slot_locks` | One attempt at a transfer, its position, and the mutual exclusion of attempts |
//! | `step`, `batch` | One step of a transfer, and several at once |
//! | `rate`, `throttle`, `space`, `progress` | The limits on speed and disk space, and the metrics of waiting work |
//! | `garbage`, `foreign_slots`, `gc_progress` | Count or drop the spans that have moved to other nodes |
//! | `event_forwarding` | Sends the detached events that wait for their span to other replicas |
//! | `anti_entropy` | Fetches the spans of a partition that this node lacks |
//! | `verification`, `verification_schedule` | Compares all replicas, and decides when |
//! | `block_repair`, `wal_repair` | Replace spans that were lost from corrupt blocks, or from the WAL |
//! | `loss_recovery` | Fetches the remaining copies of spans that have no replica, before their loss is accepted |

mod anti_entropy;
mod attempt;
mod batch;
mod block_repair;
mod config;
mod context;
mod cursor;
mod error;
mod event_forwarding;
mod foreign_slots;
mod garbage;
mod gc_progress;
mod loss_recovery;
mod metrics;
mod progress;
mod pull;
mod rate;
mod slot_locks;
mod source;
mod space;
mod step;
#[cfg(test)]
mod test_store;
#[cfg(test)]
mod testing;
mod throttle;
mod verification;
mod verification_schedule;
mod wal_repair;
mod worker;

pub use anti_entropy::AntiEntropySync;
pub use block_repair::UnrepairablePartitions;
pub use config::TransferConfig;
pub use context::PeerLookup;
pub use gc_progress::ReplicaGcProgress;
pub(crate) use source::serve_pull;
pub use throttle::ClientWriteCounter;
pub use worker::TransferWorker;
