//! Replicated writes to a cluster. Each request is split by slot, parts for the same nodes are coalesced, and the
//! result is sent to all replicas. A replica that is down is marked as stale and its writes are stored as hints.
//! A persistently slow replica gets hints too (`bypass`).
//! Storage nodes are accessed only through [`common_cluster::ClusterView`], so this module is independent of the
//! transport and the storage format.
//!
//! The decision logic is pure: which nodes receive a slot ([`routing`]), how a request is split ([`split`](mod@split)),
//! which replicas are missing after a write (`outcomes`), which stale marker applies (`stale_markers`), and which nodes
//! to skip (`health`).

mod bypass;
mod coalesce;
mod config;
mod contents;
mod epoch_switch;
mod full_disks;
mod health;
mod hinted_handoff;
mod message;
mod metrics;
mod outcomes;
mod peers;
pub mod routing;
mod sink;
pub mod split;
mod stale_markers;
#[cfg(test)]
mod tests;
mod unfinished_requests;

pub use config::ReplicationConfig;
pub use sink::ReplicatedSink;
