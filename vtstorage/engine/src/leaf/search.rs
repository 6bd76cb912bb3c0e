//! Finds the newest or slowest traces that have a matching span. Blocks are scanned in the order of their
//! latest start or longest duration. Each result raises the threshold for the remaining blocks, and the scan ends when
//! none of them can change the result.

use super::fanout;
use super::filter::FieldBound;
use super::query::LeafQuery;
use super::top::TopTraces;
use crate::store::HeadBatch;
use common_model::ids::TraceId;
use common_model::value::AttrValue;
use common_plan::query::{Column, SpanField, TraceOrder};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, RowSource};

/// Approximate memory per found trace: its entries in several lists, its hash and the positions of its spans in heads.
pub(super) const BYTES_PER_TRACE: usize = 128;

/// Approximate memory per id in a growing list or set, including while it is sorted.
pub(super) const BYTES_PER_ID: usize = 40;

/// The top traces so far, and the memory reserved for them.
struct TopTracesState {
    top: TopTraces,
    reserved_bytes: usize,
}

impl TopTracesState {
    fn new(limit: usize) -> Self {
        let top = TopTraces::new(limit);
        Self { top, reserved_bytes: 0 }
    }

    fn add(&mut self, query: &LeafQuery, found: HashMap<TraceId, u64>) -> Result<(), StorageError> {
        self.top.add(found);
        let bytes = self.top.len().saturating_mul(BYTES_PER_TRACE);
        if let Some(more) = bytes.checked_sub(self.reserved_bytes) {
            self.reserved_bytes = bytes;
            query.context.reserve(more, "looking for traces")?;
        }
        Ok(())
    }
}

/// Specifies which traces a search returns.
#[derive(Clone, Copy)]
struct TraceSearchSpec {
    limit: usize,
    order: TraceOrder,
}

/// Returns the top `limit` matching traces with their ranks.
pub(super) fn search(
    query: &Arc<LeafQuery>,
    limit: usize,
    order: TraceOrder,
) -> Result<Vec<(u64, TraceId)>, StorageError> {
    let spec = TraceSearchSpec { limit, order };
    if limit == 0 {
        return Ok(Vec::new());
    }
    let mut state = TopTracesState::new(limit);
    let mut heads: Vec<&HeadBatch> = query.candidate_heads().collect();
    heads.sort_by_key(|head| std::cmp::Reverse(head.max_start));
    for head in heads {
        if order == TraceOrder::Newest && can_stop(&state.top, head.max_start) {
            break;
        }
        let found = top_traces_in_source(query, &mut query.head_rows(head)?, spec, state.top.threshold())?;
        state.add(query, found.unwrap_or_default())?;
    }
    let scan = Arc::new(TraceSearchScan {
        query: query.clone(),
        spec,
        state: Mutex::new(state),
    });
    let shared = scan.clone();
    let blocks = query.candidate_blocks_in(order)?;
    fanout::for_each_in_order(&query.pool, blocks, move |block| shared.scan_block(block))?;
    let state = std::mem::replace(&mut *scan.state.lock(), TopTracesState::new(0));
    // From here on, the caller reserves memory for the traces.
    query.context.release(state.reserved_bytes);
    Ok(state.top.into_sorted())
}

/// Shared state of the threads that search blocks.
struct TraceSearchScan {
    query: Arc<LeafQuery>,
    spec: TraceSearchSpec,
    state: Mutex<TopTracesState>,
}

impl TraceSearchScan {
    /// Adds the top traces of a block. Breaks if neither it nor any later block can contribute.
    fn scan_block(&self, block: &StoredBlock) -> Result<ControlFlow<()>, StorageError> {
        let max_rank = match self.spec.order {
            TraceOrder::Newest => block.summary.max_start,
            TraceOrder::Slowest => block.summary.max_duration,
        };
        let threshold = {
            let state = self.state.lock();
            if can_stop(&state.top, max_rank) {
                return Ok(ControlFlow::Break(()));
            }
            state.top.threshold()
        };
        if !self.query.may_match(block) {
            return Ok(ControlFlow::Continue(()));
        }
        let found = self.query.read_block(block, |rows| {
            let found = top_traces_in_source(&self.query, rows, self.spec, threshold)?;
            if found.is_some() {
                self.query.record_block_scanned();
            }
            Ok(found.unwrap_or_default())
        })?;
        self.state.lock().add(&self.query, found)?;
        Ok(ControlFlow::Continue(()))
    }
}

/// True if no span with at most this rank can enter `top`.
fn can_stop(top: &TopTraces, max_rank: u64) -> bool {
    top.threshold().is_some_and(|min_rank| min_rank > max_rank)
}

/// Returns the top traces of a block or head batch with their ranks, or `None` if statistics rule out the source.
/// Ignores spans that rank below `threshold`.
fn top_traces_in_source(
    query: &LeafQuery,
    rows: &mut dyn RowSource,
    spec: TraceSearchSpec,
    threshold: Option<u64>,
) -> Result<Option<HashMap<TraceId, u64>>, StorageError> {
    let TraceSearchSpec { limit, order } = spec;
    let Some(matching) = rows_reaching_threshold(query, rows, order, threshold)? else {
        return Ok(None);
    };
    query.record_rows_scanned(rows);
    if matching.is_empty() {
        return Ok(Some(HashMap::new()));
    }
    let field = match order {
        TraceOrder::Newest => SpanField::Start,
        TraceOrder::Slowest => SpanField::Duration,
    };
    let ranked = load_ranks(rows, field, &matching)?;
    top_traces_from_rows(rows, ranked, limit).map(Some)
}

/// Returns the matching rows of a block or head batch whose rank is at least `threshold`, or `None` if statistics rule
/// out the source.
pub(super) fn rows_reaching_threshold(
    query: &LeafQuery,
    rows: &mut dyn RowSource,
    order: TraceOrder,
    threshold: Option<u64>,
) -> Result<Option<RowSet>, StorageError> {
    let range = query.search_range();
    let mut start = query.start_time_bound();
    start.min = range.starts(rows.max_duration()).start.0;
    let min_rank = threshold.unwrap_or_default();
    let bounds: &[FieldBound] = match order {
        TraceOrder::Newest => {
            start.min = start.min.max(min_rank);
            &[start]
        }
        TraceOrder::Slowest => {
            let duration = FieldBound {
                field: SpanField::Duration,
                min: min_rank,
                max: u64::MAX,
            };
            &[duration, start]
        }
    };
    let (first_start, _) = rows.start_range();
    let range_start = range.times.start.0;
    if first_start.max(start.min) < range_start {
        query
            .filter
            .select_lasting_until(rows, query.tenant(), bounds, range_start)
    } else {
        query.filter.select(rows, query.tenant(), bounds)
    }
}

/// Returns the value of `field` for each row of `selection`, paired with the row number.
fn load_ranks(rows: &mut dyn RowSource, field: SpanField, selection: &RowSet) -> Result<Vec<(u64, u32)>, StorageError> {
    let Some(LoadedColumn {
        rows: loaded_rows,
        values,
    }) = rows.load(&Column::Field(field), selection)?
    else {
        return Ok(Vec::new());
    };
    let mut out = Vec::with_capacity(selection.count() as usize);
    let mut keep = |row: u32, number: u64| {
        if selection.contains(row) {
            out.push((number, row));
        }
    };
    match values {
        LoadedValues::UInt(numbers) => match loaded_rows {
            // Few of the loaded rows are selected, so each is looked up directly.
            LoadedRows::Dense { start } => {
                let number = |row: u32| Some((numbers.get(row.checked_sub(start)? as usize)?, row));
                out.extend(selection.iter().filter_map(number));
            }
            loaded_rows => {
                let rows = loaded_rows.row_numbers(numbers.len());
                rows.zip(numbers.iter()).for_each(|(row, number)| keep(row, number));
            }
        },
        LoadedValues::Const {
            value: AttrValue::Int(number),
            count,
        } => {
            loaded_rows
                .row_numbers(count)
                .for_each(|row| keep(row, number.cast_unsigned()));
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

/// Returns the `limit` highest-ranked traces, and possibly more. Trace ids are the most expensive column, so they are
/// read only for the top rows, and for more rows as long as those cover too few traces.
fn top_traces_from_rows(
    rows: &mut dyn RowSource,
    mut ranked: Vec<(u64, u32)>,
    limit: usize,
) -> Result<HashMap<TraceId, u64>, StorageError> {
    let mut row_count = limit.saturating_mul(ESTIMATED_ROWS_PER_TRACE).max(MIN_TRACE_ID_ROWS);
    loop {
        let boundary = match row_count.checked_sub(1) {
            Some(last) if last < ranked.len() => ranked.select_nth_unstable_by(last, |a, b| b.cmp(a)).1.0,
            _ => 0,
        };
        let top_rows = ranked.iter().filter(|(rank, _)| *rank >= boundary);
        let traces = group_by_trace(rows, top_rows)?;
        if traces.len() >= limit || boundary == 0 {
            return Ok(traces);
        }
        row_count = row_count.saturating_mul(8);
    }
}

/// Estimated number of matching spans per trace.
const ESTIMATED_ROWS_PER_TRACE: usize = 4;
const MIN_TRACE_ID_ROWS: usize = 64;

/// Returns the traces that the rows belong to, each with its highest rank.
fn group_by_trace<'a>(
    rows: &mut dyn RowSource,
    ranked: impl Iterator<Item = &'a (u64, u32)>,
) -> Result<HashMap<TraceId, u64>, StorageError> {
    let mut by_row: Vec<(u32, u64)> = ranked.map(|(rank, row)| (*row, *rank)).collect();
    by_row.sort_unstable();
    let mut selection = RowSet::empty(rows.row_count());
    by_row.iter().for_each(|(row, _)| selection.insert(*row));
    let mut traces = HashMap::new();
    let Some(LoadedColumn {
        rows: loaded_rows,
        values: LoadedValues::TraceIds(ids),
    }) = rows.load(&Column::Field(SpanField::TraceId), &selection)?
    else {
        return Err(StorageError::corrupt("column", "a row has no trace id"));
    };
    let mut pending = by_row.iter().peekable();
    for (row, id) in loaded_rows.row_numbers(ids.len()).zip(&ids) {
        while pending.next_if(|(next, _)| *next < row).is_some() {}
        if let Some((_, rank)) = pending.next_if(|(next, _)| *next == row) {
            let max_rank = traces.entry(*id).or_insert(*rank);
            *max_rank = (*max_rank).max(*rank);
        }
    }
    Ok(traces)
}
