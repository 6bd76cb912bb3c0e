//! What spans use: their bytes in blocks and in the index, and the CPU time of queries. It is about all that the store holds, whatever
//! extent is asked for.
//!
//! Most questions are answered by the weights that are written down of each block (`recorded`). A block is read (`rows`) where spans
//! are told apart by more than their resources, or by parts of an hour. Either is kept for the next time. `rewritten` says what some
//! traces would take by themselves.

pub(in crate::leaf) mod cpu;
mod recorded;
mod rewritten;
mod rows;
#[cfg(test)]
mod tests;

use super::prepared::Aggregation;
use crate::engine::block::{Caching, GroupWeights, StoredBlock, Weight};
use crate::engine::error::StorageError;
use crate::engine::store::Meter;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use common::contract::QueryError;
use common::query::eval::CompiledFilter;
use common::query::usage::{SpanUsage, UsageQuery, Used};
use common::query::{AggregateQuery, Column, GroupKey, Groups, KeyValue};
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The name of the part that is the index.
const INDEX: &str = "(index)";

const PURPOSE: &str = "counting usage";

/// The groups of the answer, and how much memory was reserved for them.
pub(in crate::leaf) fn answer(query: &Arc<Query>, what: &UsageQuery) -> Result<(Groups, usize), StorageError> {
    let no_meter = || QueryError::Invalid("this storage backend does not report usage".into());
    let meter = query.meter.as_ref().ok_or_else(no_meter)?;
    let mut groups = what.empty_groups();
    match what {
        UsageQuery::Disk => {
            for (key, used) in meter.disk()? {
                used.add_to(&mut groups, &key.to_bytes());
            }
        }
        UsageQuery::Rewritten(traces) => rewritten::used(query, meter, traces)?.add_to(&mut groups, &[]),
        UsageQuery::Spans(what) => {
            let weighing = Arc::new(Weighing::new(query, what)?);
            weighing.add_blocks(meter, &mut groups)?;
            if !what.by_part {
                weighing.add_heads(&mut groups)?;
                cpu::add(query, what, meter, &mut groups);
            }
        }
    }
    let bytes = groups.memory_bytes();
    query.context.reserve(bytes, PURPOSE)?;
    Ok((groups, bytes))
}

/// A question about spans, made ready.
struct Weighing {
    query: Arc<Query>,
    what: SpanUsage,
    /// The columns of `what`
    keys: Aggregation,
    /// The plan's, for single spans
    filter: CompiledFilter,
    /// All that keys and filter read
    columns: Vec<Column>,
    /// What is asked of every block, but for times
    question: Vec<u8>,
}

/// The weights of all blocks so far, with the index among their bytes.
#[derive(Default)]
struct Total {
    weights: GroupWeights,
    reserved: usize,
}

impl Weighing {
    fn new(query: &Arc<Query>, what: &SpanUsage) -> Result<Self, StorageError> {
        let (plan, mut columns) = (&query.plan, what.by.clone());
        plan.filter.each_column(&mut |column| columns.push(column.clone()));
        let by = what.by.iter().cloned().map(|column| GroupKey { column, bucket: None });
        let question = postcard::to_stdvec(&(plan.tenant, &plan.filter, what.by_part, &what.by));
        Ok(Self {
            query: query.clone(),
            what: what.clone(),
            keys: Aggregation::new(&AggregateQuery {
                by: by.collect(),
                functions: Vec::new(),
            })?,
            filter: plan.filter.compile()?,
            columns,
            question: question.map_err(|error| QueryError::Invalid(error.to_string()))?,
        })
    }

    fn add_blocks(self: &Arc<Self>, meter: &Meter, groups: &mut Groups) -> Result<(), StorageError> {
        let (query, blocks) = (&self.query, self.blocks(meter));
        let total = Arc::new(Mutex::new(Total::default()));
        let (weighing, shared) = (self.clone(), total.clone());
        fanout::for_each(&query.pool, query.pool.threads(), blocks.len(), move |part| {
            if let Some((block, per_trace)) = blocks.get(part) {
                let found = weighing.of_block(block)?;
                let more = shared.lock().add(&found, *per_trace);
                weighing.query.context.reserve(more, PURPOSE)?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let total = std::mem::take(&mut *total.lock());
        for (key, Weight { spans, bytes, .. }) in total.weights.iter() {
            let bytes = bytes.round() as u64;
            Used {
                spans,
                bytes,
                ..Used::default()
            }
            .add_to(groups, key);
        }
        query.context.release(total.reserved);
        Ok(())
    }

    /// The tenant's blocks in the time range, each with what the index of its day takes for a trace.
    fn blocks(&self, meter: &Meter) -> Vec<(Arc<StoredBlock>, f64)> {
        let (query, mut found) = (&self.query, Vec::new());
        let counts = |block: &&Arc<StoredBlock>| {
            let summary = &block.summary;
            query
                .plan
                .range
                .overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
                && summary.tenants.binary_search(&query.tenant()).is_ok()
        };
        for day in query.view.partitions_within(query.plan.range) {
            let per_trace = meter.index_per_trace(day);
            found.extend(day.blocks.iter().filter(counts).map(|block| (block.clone(), per_trace)));
        }
        found
    }

    fn of_block(&self, block: &StoredBlock) -> Result<Arc<GroupWeights>, StorageError> {
        block.weighed(self.question_of(block), || {
            self.query.read_whole_block_with(block, Caching::Skip, |rows| {
                let open = block.open()?;
                let weights = open.weights()?;
                match self.of_record(&open, &weights, rows)? {
                    Some(found) => Ok(Some(found)),
                    None => self.of_rows(&open.header, &weights, rows).map(Some),
                }
            })
        })
    }

    /// A hash of all that the answer of a block depends on.
    fn question_of(&self, block: &StoredBlock) -> u128 {
        let (summary, range, what) = (&block.summary, self.query.plan.range, &self.what);
        let (first, last) = (range.start.0.max(summary.min_start), range.end.0.min(summary.max_start));
        let bounds = what.bounds.get(what.passed(first).saturating_sub(1)..what.passed(last));
        let current = self.query.view.current_rows_of_block(block).map(|rows| rows.count());
        let mut asked = self.question.clone();
        // Writing to a Vec does not fail.
        let _ = write!(asked, " {first} {last} {bounds:?} {current:?}");
        xxh3_128(&asked)
    }

    /// Spans that are in no block yet are counted. Their bytes are the log's.
    fn add_heads(&self, groups: &mut Groups) -> Result<(), StorageError> {
        let (query, mut reserved) = (&self.query, 0);
        for head in query.heads() {
            let Some((_, grouping)) = self.grouped(&mut query.whole_head(head)?)? else {
                continue;
            };
            let before = groups.own_bytes();
            for (key, spans) in grouping.keys.iter().zip(grouping.counts.iter().copied()) {
                if spans > 0 {
                    Used {
                        spans,
                        spans_in_log: spans,
                        ..Used::default()
                    }
                    .add_to(groups, key);
                }
            }
            let more = groups.own_bytes().saturating_sub(before);
            reserved += more;
            query.context.reserve(more, PURPOSE)?;
        }
        query.context.release(reserved);
        Ok(())
    }
}

impl Total {
    /// Gives how much more memory it takes now.
    fn add(&mut self, block: &GroupWeights, per_trace: f64) -> usize {
        for (key, weight) in block.iter() {
            let bytes = weight.bytes + weight.traces * per_trace;
            self.weights.add(key, Weight { bytes, ..weight });
        }
        let before = std::mem::replace(&mut self.reserved, self.weights.size());
        self.reserved.saturating_sub(before)
    }
}

/// Adds to a part of a group, by the part's level and name.
fn add_part(all: &mut GroupWeights, (level, name): (Option<&str>, &str), group: &[u8], bytes: f64, traces: f64) {
    let mut key = Vec::with_capacity(16 + name.len() + group.len());
    level.map_or(KeyValue::Nothing, KeyValue::Text).write(&mut key);
    KeyValue::Text(name).write(&mut key);
    key.extend_from_slice(group);
    all.add(
        &key,
        Weight {
            spans: 0,
            bytes,
            traces,
        },
    );
}
