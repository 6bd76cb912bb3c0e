//! Finds the newest or slowest traces with a matching span. Blocks are walked from the newest; what is found narrows
//! what can still be of use, and the walk ends where nothing older can change the answer.

use super::fanout;
use super::filter::Bound;
use super::query::Query;
use super::top::Top;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedRows, RowSet, RowSource, Values};
use crate::engine::store::HeadBatch;
use common::ids::TraceId;
use common::query::{Column, Order, SpanField};
use common::value::AttrValue;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;

/// About what a found trace takes: it is in some lists, with its hash and the places of its spans in heads.
pub(super) const BYTES_PER_TRACE: usize = 128;

/// About what an id takes in a list or a set that grows, and while that is sorted.
pub(super) const BYTES_PER_ID: usize = 40;

/// The best traces so far, and how much memory is reserved for them.
struct Best {
    top: Top,
    reserved: usize,
}

impl Best {
    fn new(limit: usize) -> Self {
        let top = Top::new(limit);
        Self { top, reserved: 0 }
    }

    fn add(&mut self, query: &Query, found: HashMap<TraceId, u64>) -> Result<(), StorageError> {
        self.top.add(found);
        let bytes = self.top.len().saturating_mul(BYTES_PER_TRACE);
        if let Some(more) = bytes.checked_sub(self.reserved) {
            self.reserved = bytes;
            query.context.reserve(more, "looking for traces")?;
        }
        Ok(())
    }
}

/// Some traces, to which a search keeps.
pub(super) type Among = Arc<HashSet<TraceId>>;

/// Which traces are wanted.
#[derive(Clone)]
pub(super) struct WantedTraces {
    pub(super) limit: usize,
    pub(super) order: Order,
    pub(super) among: Option<Among>,
}

/// The first `limit` matching traces and their ranks.
pub(super) fn search(query: &Arc<Query>, limit: usize, order: Order) -> Result<Vec<(u64, TraceId)>, StorageError> {
    let among = None;
    search_for(query, &WantedTraces { limit, order, among })
}

/// The matching traces that are wanted, and their ranks.
pub(super) fn search_for(query: &Arc<Query>, wanted: &WantedTraces) -> Result<Vec<(u64, TraceId)>, StorageError> {
    let WantedTraces { limit, order, .. } = *wanted;
    if limit == 0 {
        return Ok(Vec::new());
    }
    let mut best = Best::new(limit);
    let mut heads: Vec<&HeadBatch> = query.heads_within().collect();
    heads.sort_by_key(|head| std::cmp::Reverse(head.max_start));
    for head in heads {
        if is_over(&best.top, order, head.max_start) {
            break;
        }
        let found = of_source(query, &mut query.head_rows(head)?, wanted, best.top.threshold())?;
        best.add(query, found.unwrap_or_default())?;
    }
    let mut blocks = query.blocks_within()?;
    blocks.sort_by_key(|block| std::cmp::Reverse(block.summary.max_start));
    let Best { top, reserved } = of_blocks(query, blocks, wanted, best)?;
    // From here on whoever asks for them reserves what they take.
    query.context.release(reserved);
    Ok(top.into_best())
}

fn of_blocks(
    query: &Arc<Query>,
    blocks: Vec<Arc<StoredBlock>>,
    wanted: &WantedTraces,
    best: Best,
) -> Result<Best, StorageError> {
    let walk = Arc::new(Walk {
        query: query.clone(),
        blocks,
        wanted: wanted.clone(),
        best: Mutex::new(best),
    });
    // The newest block mostly has the whole answer: nobody need help before that is known.
    if !walk.blocks.is_empty() && walk.block(0)?.is_continue() {
        let (shared, parts) = (walk.clone(), walk.blocks.len() - 1);
        fanout::for_each(&query.pool, query.pool.threads(), parts, move |part| {
            shared.block(part + 1)
        })?;
    }
    let best = std::mem::replace(&mut *walk.best.lock(), Best::new(0));
    Ok(best)
}

/// A walk over blocks, the newest first.
struct Walk {
    query: Arc<Query>,
    blocks: Vec<Arc<StoredBlock>>,
    wanted: WantedTraces,
    best: Mutex<Best>,
}

impl Walk {
    /// Adds what block number `part` has; breaks where this and all further blocks are of no use.
    fn block(&self, part: usize) -> Result<ControlFlow<()>, StorageError> {
        let Some(block) = self.blocks.get(part) else {
            return Ok(ControlFlow::Break(()));
        };
        let threshold = {
            let best = self.best.lock();
            if is_over(&best.top, self.wanted.order, block.summary.max_start) {
                return Ok(ControlFlow::Break(()));
            }
            best.top.threshold()
        };
        let found = self.query.read_block(block, |rows| {
            let found = of_source(&self.query, rows, &self.wanted, threshold)?;
            if found.is_some() {
                self.query.count_block();
            }
            Ok(found.unwrap_or_default())
        })?;
        self.best.lock().add(&self.query, found)?;
        Ok(ControlFlow::Continue(()))
    }
}

/// Whether a search has ended: no span that starts at `max_start` or before can get into `top`.
fn is_over(top: &Top, order: Order, max_start: u64) -> bool {
    order == Order::Newest && top.threshold().is_some_and(|least| least > max_start)
}

/// The best traces of a block or head batch with their ranks; `None` where its statistics rule it out. Spans with a rank below
/// `threshold` are left out.
fn of_source(
    query: &Query,
    rows: &mut dyn RowSource,
    wanted: &WantedTraces,
    threshold: Option<u64>,
) -> Result<Option<HashMap<TraceId, u64>>, StorageError> {
    let WantedTraces { limit, order, .. } = *wanted;
    let Some(mut matching) = ranking_rows(query, rows, order, threshold)? else {
        return Ok(None);
    };
    query.count_rows(rows);
    if let Some(among) = &wanted.among {
        let mut kept = RowSet::empty(matching.rows());
        let traces = rows.traces_of(query.tenant(), &matching)?.into_iter();
        let traces = traces.filter(|(trace, _)| among.contains(trace));
        traces.for_each(|(_, rows)| kept.insert_range(rows));
        matching.intersect(&kept);
    }
    if matching.is_empty() {
        return Ok(Some(HashMap::new()));
    }
    let field = match order {
        Order::Newest => SpanField::Start,
        Order::Slowest => SpanField::Duration,
    };
    let ranked = numbers(rows, field, &matching)?;
    best_traces(rows, ranked, limit).map(Some)
}

/// The matching rows of a block or head batch whose rank is at least `threshold`; `None` where its statistics rule it out.
pub(super) fn ranking_rows(
    query: &Query,
    rows: &mut dyn RowSource,
    order: Order,
    threshold: Option<u64>,
) -> Result<Option<RowSet>, StorageError> {
    let mut range = query.range();
    let least = threshold.unwrap_or_default();
    match order {
        Order::Newest => {
            range.min = range.min.max(least);
            query.filter.select(rows, query.tenant(), &[range])
        }
        Order::Slowest => {
            let duration = Bound {
                field: SpanField::Duration,
                min: least,
                max: u64::MAX,
            };
            query.filter.select(rows, query.tenant(), &[duration, range])
        }
    }
}

/// The number that `field` is in each row of `want`.
fn numbers(rows: &mut dyn RowSource, field: SpanField, want: &RowSet) -> Result<Vec<(u64, u32)>, StorageError> {
    let Some(Loaded { rows: at, values }) = rows.load(&Column::Field(field), want)? else {
        return Ok(Vec::new());
    };
    let mut out = Vec::with_capacity(want.count() as usize);
    let mut keep = |row: u32, number: u64| {
        if want.contains(row) {
            out.push((number, row));
        }
    };
    match values {
        Values::UInt(numbers) => match at {
            // Few of many: each is looked up.
            LoadedRows::Dense { start } => {
                let number = |row: u32| Some((numbers.get(row.checked_sub(start)? as usize)?, row));
                out.extend(want.iter().filter_map(number));
            }
            at => {
                let rows = at.row_numbers(numbers.len());
                rows.zip(numbers.iter()).for_each(|(row, number)| keep(row, number));
            }
        },
        Values::Const {
            value: AttrValue::Int(number),
            count,
        } => {
            at.row_numbers(count).for_each(|row| keep(row, number.cast_unsigned()));
        }
        _ => {
            return Err(StorageError::corrupt(
                "column",
                "times and durations must be unsigned numbers",
            ));
        }
    }
    Ok(out)
}

/// The `limit` traces with the best ranks, and perhaps some more. Trace ids cost most, so they are read of the best rows only, and of
/// more rows while these belong to too few traces.
fn best_traces(
    rows: &mut dyn RowSource,
    mut ranked: Vec<(u64, u32)>,
    limit: usize,
) -> Result<HashMap<TraceId, u64>, StorageError> {
    let mut take = limit.saturating_mul(ROWS_PER_TRACE).max(MIN_ROWS);
    loop {
        let boundary = match take.checked_sub(1) {
            Some(last) if last < ranked.len() => ranked.select_nth_unstable_by(last, |a, b| b.cmp(a)).1.0,
            _ => 0,
        };
        let best = ranked.iter().filter(|(rank, _)| *rank >= boundary);
        let traces = traces_of(rows, best)?;
        if traces.len() >= limit || boundary == 0 {
            return Ok(traces);
        }
        take = take.saturating_mul(8);
    }
}

/// A guess: how many matching spans a trace has.
const ROWS_PER_TRACE: usize = 4;
const MIN_ROWS: usize = 64;

/// The traces that rows belong to, each with its best rank.
fn traces_of<'a>(
    rows: &mut dyn RowSource,
    ranked: impl Iterator<Item = &'a (u64, u32)>,
) -> Result<HashMap<TraceId, u64>, StorageError> {
    let mut by_row: Vec<(u32, u64)> = ranked.map(|(rank, row)| (*row, *rank)).collect();
    by_row.sort_unstable();
    let mut want = RowSet::empty(rows.rows());
    by_row.iter().for_each(|(row, _)| want.insert(*row));
    let mut traces = HashMap::new();
    let Some(Loaded {
        rows: at,
        values: Values::TraceIds(ids),
    }) = rows.load(&Column::Field(SpanField::TraceId), &want)?
    else {
        return Err(StorageError::corrupt("column", "a row has no trace id"));
    };
    let mut wanted = by_row.iter().peekable();
    for (row, id) in at.row_numbers(ids.len()).zip(&ids) {
        while wanted.next_if(|(wanted, _)| *wanted < row).is_some() {}
        if let Some((_, rank)) = wanted.next_if(|(wanted, _)| *wanted == row) {
            let best = traces.entry(*id).or_insert(*rank);
            *best = (*best).max(*rank);
        }
    }
    Ok(traces)
}
