//! Query fan-out to a cluster of storage nodes: selects the nodes to query, decides which responses to accept, and
//! fails over when a node fails mid-response. It does not manage connections; nodes come from a
//! [`ClusterView`](common_cluster::ClusterView). An *extent* is a set of (slot, epoch) pairs that a query reads.
//!
//! | File | Purpose |
//! |---|---|
//! | `source` | Entry point |
//! | `search` | Ranks matching traces, then fetches the spans of the best ones |
//! | `whole_traces` | Runs plans that need whole traces, also if no single node holds them. Merges the records that a span has on both sides of a placement change |
//! | `extent_reader` | Runs one plan until its whole extent has been read exactly once |
//! | `attempt` | Queries one node |
//! | `hedge`, `latency` | Query other replicas if a node is late, and find persistently slow nodes |
//! | `usage` | Queries every node for its storage usage |
//! | `every_replica` | Queries every replica, for the search of an erasure |
//! | `response_buffer` | Buffers a node's response until it is accepted |
//! | `turns` | Limits the number of responses with groups that are held at a time |
//! | `zone` | Prefers replicas in the zone of this node |
//! | `sent_rows` | Tracks rows that were forwarded early, so that another node can take over |
//! | `health`, `plans` | Track node health and cache the assignment of slots to nodes |
//! | `tiered` | Skips lost replicas of partitions that are in object storage |
//! | `verification` | Reports known and possible differences between replicas |
//! | `unavailable` | Explains why data cannot be read |

mod attempt;
mod every_replica;
mod extent_reader;
mod health;
mod hedge;
mod latency;
mod plans;
mod response_buffer;
mod search;
pub(super) mod sent_rows;
mod source;
#[cfg(test)]
mod tests;
mod tiered;
mod turns;
mod unavailable;
mod usage;
mod verification;
mod whole_traces;
mod zone;

pub use source::ClusterSource;
