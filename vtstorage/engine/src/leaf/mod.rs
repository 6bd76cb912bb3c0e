//! Leaf query execution. The *leaf* is the part of a distributed query that runs on one storage node, over its blocks
//! and heads. Independent of any query language.
//!
//! `filter` evaluates a plan's filter to the set of matching rows of a *source*, which is a block or a head batch. One
//! module per query shape then processes those rows: `search`, `traces`, `catalog`, `columns`,
//! `attribute_keys`, `rows`, `aggregate`, `summaries`. `group_filters` rules out blocks before they are opened, and
//! `fragments` finds the other rows of their traces.
//!
//! `weights` applies sampling weights, and `extent` restricts rows to the requested slots and epochs. `execute` runs a
//! plan on the query pool, `fanout` parallelizes it over the pool's threads, and `stream` returns the result to the
//! caller. `replication` compares and exchanges spans with other replicas. `cold` adds partitions in object storage to
//! a query. `parts` finds the traces that continue on another node, and `hidden` leaves them out.

mod aggregate;
mod attribute_keys;
mod catalog;
mod cold;
mod columns;
mod execute;
mod extent;
mod fanout;
pub mod filter;
mod fragments;
mod group_filters;
mod hidden;
mod parts;
mod query;
mod replication;
mod rows;
mod scan;
mod search;
mod span_counts;
mod span_source;
mod stream;
mod summaries;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod top;
mod traces;
mod weights;

use crate::store::Engine;

pub use aggregate::rollup::{ReaderRole, RollupMaintenance, RollupSources};
pub use cold::{ColdPartitions, NEEDS_UNREAD_PARTITIONS, UnreadPartitions};
pub use query::{CorruptionFlag, TraceIndex};
pub use replication::{
    DigestBuilder, DownsampleRequest, DuplicateSearch, ExportStream, KnownSpans, TenantTraceSet, WalRepairState,
    downsample_block, identity_hashes, traces_in_block,
};
pub use span_counts::{SpanCounter, SpansByTenant};
pub use vtstorage_format::rollup::RollupKind;

/// Approximate memory size of owned spans, as a multiple of the size of the batch rows they are built from.
const OWNED_SPAN_SIZE_FACTOR: usize = 3;

/// Reads an engine on behalf of other nodes, and restores missing spans from their replicas. For queries that are not
/// restricted to an extent, the engine itself is a [`SpanSource`](common_plan::contract::SpanSource).
#[derive(Clone, Copy, Debug)]
pub struct Leaf<'a>(pub &'a Engine);
