//! Resolves the relations between a block's tables: the trace and parent of a span row, and the span row of an event or
//! link.

use crate::block::Block;
use crate::block::header::{BlockColumns, ColumnData, ColumnField, TableMeta, TraceColumns};
use crate::block::pages::PageReader;
use crate::block::pages::selection::leading_rows;
use crate::codec::PAGE_VALUES;
use crate::rows::RowSet;
use common_model::ids::{SpanId, TenantId, TraceId};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Reading the trace ids of this many rows costs about as much as searching for the trace of one.
const MAX_SKIPPED_ROWS: u32 = 512;

/// The id, rows and start time of one trace in a block.
#[derive(Clone, Debug, PartialEq)]
pub struct TraceRows {
    pub id: TraceId,
    pub rows: Range<u32>,
    /// Start time of its earliest span, in nanoseconds.
    pub start: u64,
}

/// Returns the traces that `rows` belong to, in order.
pub(super) fn traces_for_rows(
    block: &Block,
    pages: &mut PageReader<'_>,
    rows: Range<u32>,
) -> Result<Vec<TraceRows>, StorageError> {
    let (traces, ends) = trace_ends(block, pages, rows)?;
    read_traces(block, pages, traces.start, &ends)
}

/// Returns the indexes of the traces that `rows` belong to, and the end (exclusive) of the rows of each.
fn trace_ends(
    block: &Block,
    pages: &mut PageReader<'_>,
    rows: Range<u32>,
) -> Result<(Range<u32>, Vec<u64>), StorageError> {
    let trace = &block.header.columns.trace;
    let (mut low, mut high) = trace_search_range(block, rows.start);
    while low < high {
        let middle = low + (high - low) / 2;
        if trace_rows_end(pages, trace, middle)? <= rows.start {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    let first = low;
    let mut ends = Vec::new();
    while ends.last().is_none_or(|end| *end < u64::from(rows.end)) && low < block.header.traces {
        let step = (rows.len() as u32 / 8 + 1).min(block.header.traces - low);
        pages.read_ints(&trace.rows_end, low..low + step, &mut ends)?;
        low += step;
    }
    let needed = ends
        .iter()
        .position(|end| *end >= u64::from(rows.end))
        .map_or(ends.len(), |i| i + 1);
    ends.truncate(needed);
    Ok((first..first + needed as u32, ends))
}

/// Returns all traces of a tenant with their row ranges, in order.
pub(super) fn tenant_traces(
    block: &Block,
    pages: &mut PageReader<'_>,
    tenant: TenantId,
) -> Result<Vec<(TraceId, Range<u32>)>, StorageError> {
    let Some(tenant) = block.header.tenants.iter().find(|t| t.tenant == tenant.0) else {
        return Ok(Vec::new());
    };
    let trace = &block.header.columns.trace;
    let range = tenant.first_trace..tenant.first_trace + tenant.traces;
    let ids = pages.read_fixed(&trace.trace_id, range.clone())?;
    let mut ends = Vec::with_capacity(range.len());
    pages.read_ints(&trace.rows_end, range, &mut ends)?;
    let mut start = tenant.first_row;
    let mut traces = Vec::with_capacity(ends.len());
    for (id, end) in ids.as_chunks::<16>().0.iter().zip(ends) {
        let rows = block.header.columns.spans.checked_rows(start..end as u32)?;
        start = rows.end;
        traces.push((TraceId(*id), rows));
    }
    Ok(traces)
}

/// Returns the range of trace indexes that contains the trace of `row`, based on the hash range offsets in the header.
fn trace_search_range(block: &Block, row: u32) -> (u32, u32) {
    let Some(tenant) = block.header.tenants.iter().rfind(|t| t.first_row <= row) else {
        return (0, block.header.traces);
    };
    let parts = &tenant.hash_parts;
    let after = parts.partition_point(|(rows, _)| tenant.first_row + rows <= row);
    let before = after.checked_sub(1).and_then(|part| parts.get(part));
    let traces = before.map_or(0, |part| part.1)..parts.get(after).map_or(tenant.traces, |part| part.1);
    (tenant.first_trace + traces.start, tenant.first_trace + traces.end)
}

/// Returns the first row of the trace with this index.
fn trace_rows_start(pages: &mut PageReader<'_>, trace: &TraceColumns, index: u32) -> Result<u32, StorageError> {
    match index.checked_sub(1) {
        Some(previous) => trace_rows_end(pages, trace, previous),
        None => Ok(0),
    }
}

/// Returns the end (exclusive) of the rows of the trace with this index.
fn trace_rows_end(pages: &mut PageReader<'_>, trace: &TraceColumns, index: u32) -> Result<u32, StorageError> {
    let mut end = Vec::with_capacity(1);
    pages.read_ints(&trace.rows_end, index..index + 1, &mut end)?;
    Ok(end.first().map_or(u32::MAX, |end| *end as u32))
}

/// Reads consecutive traces, starting at index `first`, whose rows end at `ends`.
fn read_traces(
    block: &Block,
    pages: &mut PageReader<'_>,
    first: u32,
    ends: &[u64],
) -> Result<Vec<TraceRows>, StorageError> {
    let trace = &block.header.columns.trace;
    let range = first..first + ends.len() as u32;
    let ids = pages.read_fixed(&trace.trace_id, range.clone())?;
    let mut starts = Vec::with_capacity(ends.len());
    pages.read_ints(&trace.start, range, &mut starts)?;
    let mut begin = trace_rows_start(pages, trace, first)?;
    let mut out = Vec::with_capacity(ends.len());
    for ((id, end), start) in ids.as_chunks::<16>().0.iter().zip(ends).zip(starts) {
        let end = *end as u32;
        out.push(TraceRows {
            id: TraceId(*id),
            rows: block.header.columns.spans.checked_rows(begin..end)?,
            start: block.header.min_start.wrapping_add(start),
        });
        begin = end;
    }
    Ok(out)
}

/// Converts the trace-relative start offsets of consecutive rows, from `first_row` on, into absolute times.
pub(super) fn add_trace_starts(
    block: &Block,
    pages: &mut PageReader<'_>,
    first_row: u32,
    starts: &mut [u64],
) -> Result<(), StorageError> {
    let columns = &block.header.columns.trace;
    let rows = first_row..first_row + starts.len() as u32;
    let (ends, trace_starts) = if rows == (0..block.header.rows) {
        // The caller caches the result, so these pages are not needed again.
        (
            pages.read_all_ints(&columns.rows_end)?,
            pages.read_all_ints(&columns.start)?,
        )
    } else {
        let (traces, ends) = trace_ends(block, pages, rows.clone())?;
        let mut trace_starts = Vec::with_capacity(ends.len());
        pages.read_ints(&columns.start, traces, &mut trace_starts)?;
        (ends, trace_starts)
    };
    for (start, trace) in starts.iter_mut().zip(trace_of_each_row(rows, &ends)) {
        let trace_start = trace_starts.get(trace).copied().unwrap_or_default();
        *start = start.wrapping_add(block.header.min_start).wrapping_add(trace_start);
    }
    Ok(())
}

/// Returns, for each of `rows`, the position of its trace in `ends`, as returned by [`trace_ends`].
fn trace_of_each_row(rows: Range<u32>, ends: &[u64]) -> impl Iterator<Item = usize> + use<> {
    // Traces have a few rows each, so a loop per trace would mispredict a branch for each of them.
    let mut begins_trace = vec![false; rows.len()];
    for end in ends {
        if let Some(begins) = begins_trace.get_mut(end.wrapping_sub(rows.start.into()) as usize) {
            *begins = true;
        }
    }
    let mut trace = 0;
    begins_trace.into_iter().map(move |begins| {
        trace += usize::from(begins);
        trace
    })
}

/// Returns the selected rows and their trace ids.
pub(super) fn lookup_trace_ids(
    block: &Block,
    pages: &mut PageReader<'_>,
    selection: &RowSet,
) -> Result<(Vec<u32>, Vec<TraceId>), StorageError> {
    let rows: Vec<u32> = selection.iter().collect();
    let mut ids = Vec::with_capacity(rows.len());
    for nearby in rows.chunk_by(|row, next| next - row <= MAX_SKIPPED_ROWS) {
        let range = nearby[0]..nearby[nearby.len() - 1] + 1;
        let (traces, ends) = trace_ends(block, pages, range)?;
        let bytes = pages.read_fixed(&block.header.columns.trace.trace_id, traces)?;
        let mut traces = ends.iter().zip(bytes.as_chunks::<16>().0).peekable();
        for row in nearby {
            while traces.next_if(|(end, _)| **end <= u64::from(*row)).is_some() {}
            let (_, id) = traces
                .peek()
                .ok_or_else(|| StorageError::corrupt("block", "a row without a trace"))?;
            ids.push(TraceId(**id));
        }
    }
    Ok((rows, ids))
}

/// Returns the rows of a trace, if the block contains it.
pub(super) fn find_trace(
    block: &Block,
    pages: &mut PageReader<'_>,
    tenant: TenantId,
    id: TraceId,
) -> Result<Option<Range<u32>>, StorageError> {
    let Some(rows) = block.header.tenants.iter().find(|t| t.tenant == tenant.0) else {
        return Ok(None);
    };
    let part = (id.hash() >> 58) as usize;
    let from = rows.hash_parts.get(part).map_or(0, |p| p.1);
    let to = rows.hash_parts.get(part + 1).map_or(rows.traces, |p| p.1);
    let first = rows.first_trace + from;
    let ids = pages.read_fixed(&block.header.columns.trace.trace_id, first..rows.first_trace + to)?;
    let Some(position) = ids.as_chunks::<16>().0.iter().position(|candidate| *candidate == id.0) else {
        return Ok(None);
    };
    let index = first + position as u32;
    let end = trace_rows_end(pages, &block.header.columns.trace, index)?;
    let start = trace_rows_start(pages, &block.header.columns.trace, index)?;
    block.header.columns.spans.checked_rows(start..end).map(Some)
}

/// Returns, for each event (or link) of the block, the row of its span and its index within that span.
pub(super) fn child_owners(
    pages: &mut PageReader<'_>,
    columns: &BlockColumns,
    ends: &ColumnField,
) -> Result<Vec<(u32, u32)>, StorageError> {
    let rows = columns.spans.rows;
    selected_child_owners(pages, columns, ends, &RowSet::from_range(rows, 0..rows))
}

/// Like [`child_owners`], but may omit those after the last selected span.
pub(super) fn selected_child_owners(
    pages: &mut PageReader<'_>,
    columns: &BlockColumns,
    ends: &ColumnField,
    selection: &RowSet,
) -> Result<Vec<(u32, u32)>, StorageError> {
    let spans = &columns.spans;
    let children = match ends {
        ColumnField::EventsEnd => &columns.events,
        _ => &columns.links,
    };
    let Some(column) = spans.columns.iter().position(|c| c.field == *ends) else {
        return Ok(Vec::new());
    };
    let Some(ColumnData::Numbers(stream)) = spans.columns.get(column).map(|c| &c.data) else {
        return Ok(Vec::new());
    };
    let (rows, ends) = if let Some(count) = leading_rows(selection).filter(|count| *count < spans.rows) {
        let rows = page_rows_with_column(pages, spans, column as u16, 0..count)?;
        let mut ends = Vec::with_capacity(rows.len());
        pages.read_ints(stream, 0..rows.len() as u32, &mut ends)?;
        (rows, ends.into())
    } else {
        let rows = pages.rows_with_column(spans, column as u16)?;
        (rows.rows().iter().collect(), pages.whole_ints(stream)?)
    };
    let mut out = Vec::with_capacity(ends.len());
    for (row, end) in rows.into_iter().zip(ends.iter()) {
        let first = out.len() as u32;
        out.extend(children.checked_rows(first..end as u32)?.map(|i| (row, i - first)));
    }
    Ok(out)
}

/// Returns the rows of `range` that have a value in `column`. `range` must start at a page boundary.
pub(super) fn page_rows_with_column(
    pages: &mut PageReader<'_>,
    table: &TableMeta,
    column: u16,
    range: Range<u32>,
) -> Result<Vec<u32>, StorageError> {
    let shape_matches = pages.layout(table)?.shapes_containing(column);
    let mut codes = Vec::with_capacity(range.len());
    let mut rows = Vec::new();
    append_rows_with_shapes(pages, table, &shape_matches, range, &mut codes, &mut rows)?;
    Ok(rows)
}

/// Appends the rows of `range` whose shape is true in `shape_matches`. `range` must start at a page boundary. `codes`
/// is a reusable buffer.
pub(super) fn append_rows_with_shapes(
    pages: &mut PageReader<'_>,
    table: &TableMeta,
    shape_matches: &[bool],
    range: Range<u32>,
    codes: &mut Vec<u64>,
    rows: &mut Vec<u32>,
) -> Result<(), StorageError> {
    debug_assert_eq!(range.start as usize % PAGE_VALUES, 0);
    codes.clear();
    pages.read_ints(&table.shapes, range.clone(), codes)?;
    // Branchless filter: every row is written, and is overwritten by the next one unless it matches.
    let mut end = rows.len();
    rows.resize(end + codes.len(), 0);
    for (row, code) in range.zip(codes) {
        if let Some(slot) = rows.get_mut(end) {
            *slot = row;
        }
        end += usize::from(shape_matches.get(*code as usize).copied().unwrap_or_default());
    }
    rows.truncate(end);
    Ok(())
}

/// Returns the parent id of each selected row of a page, except for roots.
pub(super) fn page_parent_ids(
    block: &Block,
    pages: &mut PageReader<'_>,
    page: Range<u32>,
    selection: &RowSet,
) -> Result<Vec<(u32, SpanId)>, StorageError> {
    let columns = &block.header.columns;
    let (traces, ends) = trace_ends(block, pages, page.clone())?;
    let first_row = trace_rows_start(pages, &columns.trace, traces.start)?;
    let last_end = ends.last().map_or(page.end, |end| *end as u32);
    let ids = pages.read_fixed(&columns.span.span_id, columns.spans.checked_rows(first_row..last_end)?)?;
    let ids = ids.as_chunks::<8>().0;
    let mut parents = Vec::with_capacity(page.len());
    pages.read_ints(&columns.span.parent, page.clone(), &mut parents)?;
    let mut out = Vec::new();
    let mut may_have_external = false;
    let rows = page.clone().zip(parents).zip(trace_of_each_row(page.clone(), &ends));
    for ((row, parent), trace) in rows.filter(|((row, _), _)| selection.contains(*row)) {
        let Some(offset) = parent.checked_sub(1) else {
            may_have_external = true;
            continue;
        };
        let previous_end = trace.checked_sub(1).and_then(|previous| ends.get(previous));
        let first_id = previous_end.map_or(0, |end| end.saturating_sub(first_row.into()));
        out.extend(
            ids.get(first_id.saturating_add(offset) as usize)
                .map(|id| (row, SpanId(*id))),
        );
    }
    if may_have_external {
        let external = external_parents(pages, &columns.spans, page)?;
        out.extend(external.into_iter().filter(|(row, _)| selection.contains(*row)));
        // The stable sort merges the two ascending runs.
        out.sort_by_key(|(row, _)| *row);
    }
    Ok(out)
}

/// Returns the ids of the parents that are not among their trace's rows in this block.
fn external_parents(
    pages: &mut PageReader<'_>,
    spans: &TableMeta,
    page: Range<u32>,
) -> Result<Vec<(u32, SpanId)>, StorageError> {
    let Some(number) = spans
        .columns
        .iter()
        .position(|c| c.field == ColumnField::ExternalParent)
    else {
        return Ok(Vec::new());
    };
    let Some(ColumnData::Fixed(stream)) = spans.columns.get(number).map(|c| &c.data) else {
        return Ok(Vec::new());
    };
    let layout = pages.layout(spans)?;
    let page_index = page.start as usize / PAGE_VALUES;
    let ids = pages.read_fixed(
        stream,
        layout.rank(number as u16, page_index)..layout.rank(number as u16, page_index + 1),
    )?;
    let rows = page_rows_with_column(pages, spans, number as u16, page)?;
    Ok(rows
        .into_iter()
        .zip(ids.as_chunks::<8>().0.iter().map(|id| SpanId(*id)))
        .collect())
}
