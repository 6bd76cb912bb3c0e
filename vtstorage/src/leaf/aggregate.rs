//! Statistics over groups of spans. Each thread keeps the states of the groups that it has seen and adds source after
//! source to them; in the end they are merged. Within a source groups are small numbers: texts are looked at once for each
//! distinct one, and numbers never become texts. Blocks that a count need not look into are
//! answered by their headers.
//!
//! | Word | Meaning in this folder |
//! |---|---|
//! | Source | A block, or a batch of a head |
//! | Member | A row of a source that counts: it matches the filter, and is in the time range and the extent |
//! | Place | The number of a member among all members of its source. Whatever is known of members is a list by place |
//! | Code | Stands for a value within one source. Groups of a source are such codes, too |
//! | State | What a function has computed of a group so far |

mod accumulator;
mod coded;
mod columns;
pub(super) mod differences;
mod graph;
mod grouping;
mod headers;
mod members;
pub(super) mod merged;
mod numbers;
mod picked;
mod prepared;
pub(super) mod rooted;
#[cfg(test)]
pub(super) mod tests;
mod uniq;
mod update;
pub(super) mod usage;

use super::fanout;
use super::filter::ColumnReuse;
use super::query::Query;
use super::rows::Reader;
use super::weights;
use crate::engine::block::{Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::HeadBatch;
use accumulator::Accumulator;
use columns::Columns;
use common::query::{Groups, exceeds_soft_limit, soft_memory_limit};
use common::schedule::part as part_of_work;
pub(super) use graph::service_graph;
use grouping::Grouping;
use headers::HeaderCounts;
use members::Members;
use parking_lot::Mutex;
pub(super) use prepared::Aggregation;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The groups of the spans that match the plan, and how much memory was reserved for them.
pub(super) fn aggregate(query: &Arc<Query>, what: Arc<Aggregation>) -> Result<(Groups, usize), StorageError> {
    let mut first = Accumulator::new(&what);
    let mut blocks = query.blocks_within()?;
    if query.context.enough_groups().is_some() {
        blocks.sort_by_key(|block| block.summary.max_start);
    }
    if let Some(counts) = HeaderCounts::new(query, &what) {
        let mut rest = Vec::with_capacity(blocks.len());
        for block in blocks {
            if !counts.add(&mut first, &block)? {
                rest.push(block);
            }
        }
        blocks = rest;
    }
    let work = Arc::new(RunningAggregation {
        query: query.clone(),
        cached: CachedBlocks::new(&blocks, what.columns.len() + 1),
        what,
        blocks,
        heads: query.heads_within().cloned().collect(),
        idle: Mutex::new(vec![first]),
        merged: Mutex::default(),
    });
    let shared = work.clone();
    let parts = work.blocks.len() + work.heads.len().div_ceil(HEADS_PER_PART);
    fanout::for_each(&query.pool, query.pool.threads(), parts, move |part| shared.part(part))?;
    let merged = work.merged.lock().take();
    let mut done = merged.into_iter().chain(std::mem::take(&mut *work.idle.lock()));
    let mut all = done.next().unwrap_or_else(|| Accumulator::new(&work.what));
    for other in done {
        all.merge(other)?;
    }
    all.account(&query.context)?;
    Ok(all.into_groups())
}

/// Whose decoded columns are kept for the next query: those of the newest blocks, as many as fit. A query that kept more would only
/// drive out what others use, and find nothing of its own when it comes again.
struct CachedBlocks {
    first: usize,
}

impl CachedBlocks {
    /// For a query that reads so many columns of `blocks`, the oldest first.
    fn new(blocks: &[Arc<StoredBlock>], columns: usize) -> Self {
        let cache = blocks.first().and_then(|block| block.chunks().pages());
        let mut room = cache.map_or(0, |cache| cache.capacity() / 4 * 3);
        let does_not_fit = |block: &Arc<StoredBlock>| {
            let bytes = u64::from(block.summary.rows) * columns as u64 * BYTES_PER_VALUE;
            match room.checked_sub(bytes) {
                Some(left) => room = left,
                None => return true,
            }
            false
        };
        let first = blocks.iter().rposition(does_not_fit).map_or(0, |last| last + 1);
        Self { first }
    }

    /// For the block with this number.
    fn caching(&self, block: usize) -> Caching {
        match block < self.first {
            true => Caching::Skip,
            false => Caching::Keep,
        }
    }
}

/// About what a row takes of a decoded column.
const BYTES_PER_VALUE: u64 = 2;

/// Heads that are one piece of work: they are small.
const HEADS_PER_PART: usize = 8;

/// An aggregation at work.
struct RunningAggregation {
    query: Arc<Query>,
    what: Arc<Aggregation>,
    blocks: Vec<Arc<StoredBlock>>,
    cached: CachedBlocks,
    heads: Vec<HeadBatch>,
    /// What threads know that are not at work: as many as ever worked at a time
    idle: Mutex<Vec<Accumulator>>,
    /// The groups that threads have handed over because memory was short
    merged: Mutex<Option<Accumulator>>,
}

impl RunningAggregation {
    fn part(&self, mut part: usize) -> Result<ControlFlow<()>, StorageError> {
        let idle = self.idle.lock().pop();
        let mut all = idle.unwrap_or_else(|| Accumulator::new(&self.what));
        if let Some(enough) = self.query.context.enough_groups() {
            if all.groups().len() > enough {
                self.idle.lock().push(all);
                return Ok(ControlFlow::Break(()));
            }
            // In reverse order the newest spans come first: the heads, then the blocks.
            part = self.blocks.len() + self.heads.len().div_ceil(HEADS_PER_PART) - 1 - part;
        }
        match self.blocks.get(part) {
            Some(block) => self.query.read_block_with(block, self.cached.caching(part), |rows| {
                if self.add(&mut all, &mut Reader::Block(rows))? {
                    self.query.count_block();
                }
                Ok(())
            })?,
            None => {
                let first = (part - self.blocks.len()) * HEADS_PER_PART;
                for head in self.heads.iter().skip(first).take(HEADS_PER_PART) {
                    let rows = self.query.head_rows(head)?;
                    part_of_work(|| self.add(&mut all, &mut Reader::Head(head, rows)))?;
                    // The next one may have to wait for memory, with what this one has added.
                    all.account(&self.query.context)?;
                }
            }
        }
        all.account(&self.query.context)?;
        if self.exceeds_thread_share(&all) {
            self.merge_early(all)?;
        } else {
            self.idle.lock().push(all);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Over a long range every thread sees every group, so memory would grow with the number of threads.
    fn exceeds_thread_share(&self, accumulator: &Accumulator) -> bool {
        let context = &self.query.context;
        let threads = self.query.pool.threads();
        threads > 1 && exceeds_soft_limit(context, 0) && accumulator.bytes() > soft_memory_limit(context) / threads
    }

    /// Merges a thread's groups into those that all threads share.
    fn merge_early(&self, mut accumulator: Accumulator) -> Result<(), StorageError> {
        loop {
            // Merging gives way to other queries, so it must not hold the lock. Another thread may fill the slot meanwhile.
            let mut slot = self.merged.lock();
            let Some(other) = slot.take() else {
                *slot = Some(accumulator);
                return Ok(());
            };
            drop(slot);
            accumulator.merge(other)?;
            accumulator.account(&self.query.context)?;
        }
    }

    /// Adds the matching rows of a source; false if its statistics ruled it out.
    fn add(&self, all: &mut Accumulator, reader: &mut Reader<'_, '_>) -> Result<bool, StorageError> {
        let source = reader.source();
        let (query, what) = (&self.query, &*self.what);
        let mut kept = ColumnReuse::new(&what.columns);
        let found = query
            .filter
            .select_keeping(source, query.tenant(), &[query.range()], &mut kept)?;
        let Some(matching) = found else { return Ok(false) };
        query.count_rows(source);
        for (weight, rows) in weights::divide_for_groups(query, source, matching)? {
            let kept = std::mem::replace(&mut kept, ColumnReuse::new(&what.columns));
            all.add_scaled(weight, |all| self.add_rows(all, reader, &rows, kept))?;
        }
        Ok(true)
    }

    /// Adds each of the rows once. `kept` has the columns that the filter has loaded.
    fn add_rows(
        &self,
        all: &mut Accumulator,
        reader: &mut Reader<'_, '_>,
        matching: &RowSet,
        kept: ColumnReuse<'_>,
    ) -> Result<(), StorageError> {
        let (query, what) = (&self.query, &*self.what);
        let members = Members::new(matching);
        let mut columns = Columns::new(&what.columns, kept, &members);
        let grouping = Grouping::new(what, &mut columns, reader.source())?;
        let places = all.places(&grouping);
        for (number, function) in what.functions.iter().enumerate() {
            let source = reader.source();
            let condition = match &function.condition {
                Some(condition) => Some(condition.narrow(source, query.tenant(), matching.clone())?),
                None => None,
            };
            function
                .columns
                .iter()
                .try_for_each(|column| columns.load(source, *column))?;
            let mut states = all.states(number, &places);
            let candidates = update::update(function, &columns, &grouping, condition.as_ref(), &mut states);
            picked::read(candidates, reader, matching, &mut states, &query.context)?;
        }
        all.added(members.len);
        Ok(())
    }
}
