//! Reports resource usage: the bytes that spans occupy in blocks and in the index, and the CPU time of queries. It
//! covers everything in the store, regardless of the requested extent. Spans that have moved to other nodes are taken
//! out in proportion, because traces are spread evenly over the slots.
//!
//! Most queries are served from the usage record stored with each block (`recorded`). A block is read (`rows`) if spans
//! are distinguished by more than their resources, or by intervals shorter than an hour. Both kinds of result are
//! cached. `rewritten` estimates how much space a set of traces would need on its own.

pub(in crate::leaf) mod cpu;
mod recorded;
mod rewritten;
mod rows;
#[cfg(test)]
mod tests;

use super::prepared::PreparedAggregation;
use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use crate::store::UsageMeter;
use common_model::time::UnixNanos;
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::eval::CompiledFilter;
use common_plan::query::usage::{SpanUsageQuery, UsageQuery, UsageTotals};
use common_plan::query::{AggregateGroups, AggregateQuery, Column, GroupKey, GroupKeyValue};
use parking_lot::Mutex;
use std::io::Write as _;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, GroupedUsage, SpanUsage, StoredBlock};
use xxhash_rust::xxh3::xxh3_128;

/// The name under which the trace index appears in a breakdown by part.
const INDEX_PART_NAME: &str = "(index)";

const MEMORY_PURPOSE: &str = "counting usage";

const FOREIGN_ROWS_WARNING: &str = "usage is estimated, because storage nodes still hold spans that have moved to other \
    nodes. `vtctl transfers reclaim` removes those";

/// Runs a usage query. Returns the groups and the number of bytes reserved for them.
pub(in crate::leaf) fn compute_usage(
    query: &Arc<LeafQuery>,
    span_query: &UsageQuery,
) -> Result<(AggregateGroups, usize), StorageError> {
    let no_meter = || QueryError::Invalid("this storage backend does not report usage".into());
    let meter = query.meter.as_ref().ok_or_else(no_meter)?;
    let mut groups = span_query.empty_groups();
    match span_query {
        UsageQuery::Disk => {
            for (key, totals) in meter.disk_usage()? {
                totals.add_to(&mut groups, &key.to_bytes());
            }
        }
        UsageQuery::Rewritten(traces) => rewritten::rewritten_usage(query, meter, traces)?.add_to(&mut groups, &[]),
        UsageQuery::Spans(span_query) => {
            let prepared = Arc::new(PreparedUsageQuery::new(query, span_query)?);
            prepared.add_blocks(meter, &mut groups)?;
            if !span_query.by_part {
                prepared.add_heads(&mut groups)?;
                cpu::add_cpu_time(query, span_query, meter, &mut groups);
            }
        }
    }
    let bytes = groups.memory_bytes();
    query.context.reserve(bytes, MEMORY_PURPOSE)?;
    Ok((groups, bytes))
}

/// A span usage query compiled for execution.
struct PreparedUsageQuery {
    query: Arc<LeafQuery>,
    usage_query: SpanUsageQuery,
    /// The grouping columns of `usage_query`.
    keys: PreparedAggregation,
    /// The plan's filter, compiled for individual spans.
    filter: CompiledFilter,
    /// All columns that the keys and the filter read.
    columns: Vec<Column>,
    /// The serialized query without its times. It is the common prefix of all blocks' cache keys.
    cache_key_prefix: Vec<u8>,
}

/// The total usage of the blocks processed so far. The byte counts include the index.
#[derive(Default)]
struct UsageAccumulator {
    usage: GroupedUsage,
    reserved_bytes: usize,
    /// The fraction of a span that rounding has left out so far. Carrying it over keeps the total exact.
    span_remainder: f64,
}

/// A block, and how its usage counts.
struct WeightedBlock {
    block: Arc<StoredBlock>,
    index_bytes_per_trace: f64,
    /// See [`UsageMeter::own_share`].
    own_share: f64,
}

impl PreparedUsageQuery {
    fn new(query: &Arc<LeafQuery>, usage_query: &SpanUsageQuery) -> Result<Self, StorageError> {
        let plan = &query.plan;
        let mut columns = usage_query.by.clone();
        plan.filter.for_each_column(&mut |column| columns.push(column.clone()));
        let by = usage_query
            .by
            .iter()
            .cloned()
            .map(|column| GroupKey { column, bucket: None });
        let cache_key_prefix = postcard::to_stdvec(&(plan.tenant, &plan.filter, usage_query.by_part, &usage_query.by));
        Ok(Self {
            query: query.clone(),
            usage_query: usage_query.clone(),
            keys: PreparedAggregation::new(&AggregateQuery {
                by: by.collect(),
                functions: Vec::new(),
            })?,
            filter: plan.filter.compile()?,
            columns,
            cache_key_prefix: cache_key_prefix.map_err(|error| QueryError::Invalid(error.to_string()))?,
        })
    }

    fn add_blocks(self: &Arc<Self>, meter: &UsageMeter, groups: &mut AggregateGroups) -> Result<(), StorageError> {
        let query = &self.query;
        let blocks = self.blocks(meter);
        if blocks.iter().any(|block| block.own_share < 1.0) {
            let caveats = query.context.caveats();
            caveats.add(CaveatReason::Interpretation, FOREIGN_ROWS_WARNING);
        }
        let total = Arc::new(Mutex::new(UsageAccumulator::default()));
        let prepared = self.clone();
        let shared = total.clone();
        fanout::map_in_parallel(query, blocks, move |weighted| {
            let found = prepared.block_usage(&weighted.block)?;
            let additional = shared.lock().add(&found, &weighted);
            Ok(prepared.query.context.reserve(additional, MEMORY_PURPOSE)?)
        })?;
        let total = std::mem::take(&mut *total.lock());
        for (key, SpanUsage { spans, bytes, .. }) in total.usage.iter() {
            let bytes = bytes.round() as u64;
            UsageTotals {
                spans,
                bytes,
                ..UsageTotals::default()
            }
            .add_to(groups, key);
        }
        query.context.release(total.reserved_bytes);
        Ok(())
    }

    /// Returns the tenant's blocks in the time range.
    fn blocks(&self, meter: &UsageMeter) -> Vec<WeightedBlock> {
        let query = &self.query;
        let mut found = Vec::new();
        let is_relevant = |block: &&Arc<StoredBlock>| {
            let summary = &block.summary;
            query
                .plan
                .range
                .overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
                && summary.tenants.binary_search(&query.tenant()).is_ok()
        };
        for partition in query.view.partitions_within(query.plan.range) {
            let index_bytes_per_trace = meter.index_bytes_per_trace(partition);
            found.extend(partition.blocks.iter().filter(is_relevant).map(|block| WeightedBlock {
                block: block.clone(),
                index_bytes_per_trace,
                own_share: meter.own_share(partition, block.epoch(), query.tenant()),
            }));
        }
        found
    }

    fn block_usage(&self, block: &StoredBlock) -> Result<Arc<GroupedUsage>, StorageError> {
        block.grouped_usage(self.cache_key(block), || {
            self.query
                .read_unrestricted_block_with(block, CachePolicy::NoFill, |rows| {
                    let open = block.open()?;
                    let record = open.usage()?;
                    match self.usage_from_record(&open, &record, rows)? {
                        Some(found) => Ok(Some(found)),
                        None => self.usage_from_rows(&open.header, &record, rows).map(Some),
                    }
                })
        })
    }

    /// Returns a hash of all inputs that a block's result depends on.
    fn cache_key(&self, block: &StoredBlock) -> u128 {
        let summary = &block.summary;
        let range = self.query.plan.range;
        let usage_query = &self.usage_query;
        let first = range.start.0.max(summary.min_start);
        let last = range.end.0.min(summary.max_start);
        let bounds = usage_query
            .bounds
            .get(usage_query.interval_index(first).saturating_sub(1)..usage_query.interval_index(last));
        let current = self.query.view.current_rows_of_block(block).map(|rows| rows.count());
        let mut key_bytes = self.cache_key_prefix.clone();
        // Writing to a Vec does not fail.
        let _ = write!(key_bytes, " {first} {last} {bounds:?} {current:?}");
        xxh3_128(&key_bytes)
    }

    /// Counts the spans that are not in a block yet. Their bytes are attributed to the WAL.
    fn add_heads(&self, groups: &mut AggregateGroups) -> Result<(), StorageError> {
        let query = &self.query;
        let mut reserved = 0;
        for head in query.heads() {
            let Some((_, grouping)) = self.group_matching_rows(&mut query.unrestricted_head_rows(head)?)? else {
                continue;
            };
            let before = groups.shallow_bytes();
            for (key, spans) in grouping.keys.iter().zip(grouping.counts.iter().copied()) {
                if spans > 0 {
                    UsageTotals {
                        spans,
                        spans_in_wal: spans,
                        ..UsageTotals::default()
                    }
                    .add_to(groups, key);
                }
            }
            let additional = groups.shallow_bytes().saturating_sub(before);
            reserved += additional;
            query.context.reserve(additional, MEMORY_PURPOSE)?;
        }
        query.context.release(reserved);
        Ok(())
    }
}

impl UsageAccumulator {
    /// Adds the usage of a block. Returns by how many bytes the accumulator has grown.
    fn add(&mut self, block: &GroupedUsage, weights: &WeightedBlock) -> usize {
        for (key, mut usage) in block.iter() {
            usage.bytes = (usage.bytes + usage.traces * weights.index_bytes_per_trace) * weights.own_share;
            if weights.own_share < 1.0 && usage.spans > 0 {
                let spans = usage.spans as f64 * weights.own_share + self.span_remainder;
                usage.spans = spans.round() as u64;
                self.span_remainder = spans - usage.spans as f64;
            }
            self.usage.add(key, usage);
        }
        let before = std::mem::replace(&mut self.reserved_bytes, self.usage.memory_bytes());
        self.reserved_bytes.saturating_sub(before)
    }
}

/// Adds usage to one part of a group. The part is identified by its level and name.
fn add_part(usage: &mut GroupedUsage, (level, name): (Option<&str>, &str), group: &[u8], bytes: f64, traces: f64) {
    let mut key = Vec::with_capacity(16 + name.len() + group.len());
    level
        .map_or(GroupKeyValue::Missing, GroupKeyValue::Text)
        .write(&mut key);
    GroupKeyValue::Text(name).write(&mut key);
    key.extend_from_slice(group);
    usage.add(
        &key,
        SpanUsage {
            spans: 0,
            bytes,
            traces,
        },
    );
}
