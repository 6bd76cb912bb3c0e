//! Queries over a cluster of storage nodes: who is asked for what, what of their answers counts, and who is asked
//! instead when a node fails in the middle. It knows no connections: nodes come from a
//! [`ClusterView`](common::cluster::ClusterView).
//!
//! | File | What it does |
//! |---|---|
//! | `source` | The entrance |
//! | `search` | Asks first which traces match, then for the spans of the best ones |
//! | `summaries`, `span_groups` | Have traces judged as a whole |
//! | `reading` | Sees one plan through until all of its extent is read once |
//! | `attempt` | One node's answer |
//! | `usage` | Asks every node for all that it holds |
//! | `answer_buffer` | Keeps it back until it counts |
//! | `sent_rows` | Remembers what was let go before, so that another node can take over |
//! | `weight` | How much memory an answer takes |
//! | `health`, `plans` | Which nodes are worth asking, and which of them reads what |
//! | `tiered` | Skips lost replicas where the bucket has the partitions |
//! | `refusal` | Says why something cannot be read |

mod answer_buffer;
mod attempt;
mod candidates;
mod health;
mod plans;
mod reading;
mod refusal;
mod search;
mod sent_rows;
mod source;
mod span_groups;
mod summaries;
#[cfg(test)]
mod tests;
mod tiered;
mod usage;
mod weight;

pub use source::ClusterSource;
