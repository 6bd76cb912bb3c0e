//! Locates all rows that conditions and summaries see of some traces. It applies the
//! [horizon](common_plan::query::traces::TraceHorizon) to each span, so it does not matter which source holds the span.

use super::distant;
use super::load::load_nodes;
use super::locate::{LocatedParts, SourceParts, map_sources, trace_set, traces_with, visible_rows};
use crate::leaf::fragments::{NumberedTraces, TraceFragment, TraceWindow};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use common_model::time::TimeRange;
use common_plan::query::SpanField;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Returns the rows of `traces` within the query's extent: the heads, and then the blocks by day and id.
///
/// `window` only affects the cost, unless `needs_later_spans` is false. Then the partitions after it are searched only
/// for the traces that have no root so far.
pub(super) fn locate_traces(
    query: &Arc<LeafQuery>,
    window: TraceWindow,
    traces: &Arc<NumberedTraces>,
    needs_later_spans: bool,
) -> Result<LocatedParts, StorageError> {
    let last = window.starts().end.day().end().max(window.starts().end);
    let first = distant::first_searched_start(query, window, traces.ids.len());
    let blocks = window.search(query, TimeRange::new(first, last), traces)?;
    let mut blocks = SourceParts::in_blocks(query, blocks, traces)?;
    if distant::has_spans_after(query, last) {
        let wanted = if needs_later_spans {
            RowSet::from_range(traces.len(), 0..traces.len())
        } else {
            traces_with_recent_roots(query, &blocks, traces)?.complement()
        };
        let later = distant::blocks_after(query, last, traces, &wanted)?;
        blocks.extend(SourceParts::in_blocks(query, later, traces)?);
    }
    let mut sources = SourceParts::in_heads(query, traces)?;
    sources.extend(blocks);
    if distant::has_earlier_spans(query) {
        let mut earlier_traces = traces_with_recent_roots(query, &sources, traces)?.complement();
        let bridging = distant::bridging_traces(query)?;
        let bridging = bridging.iter().filter_map(|id| traces.number(id, id.hash()));
        bridging.for_each(|trace| earlier_traces.insert(trace));
        let earlier = distant::blocks_before_horizon(query, traces, &earlier_traces)?;
        let earlier = SourceParts::in_blocks(query, earlier, traces)?;
        sources = remove_earlier_rows(query, sources, &earlier_traces)?;
        sources.extend(earlier.iter().filter_map(|block| block.restricted_to(&earlier_traces)));
    }
    // Of two equal records of a span, the one loaded first is used. The order must be fixed so that every slice uses
    // the same one.
    sources.sort_by_key(|found| match &found.source {
        ScanSource::Head(_) => None,
        ScanSource::Block(block) => Some((block.day, block.id)),
    });
    Ok(sources)
}

/// Returns the numbers of the traces that have a root since the horizon in `sources`.
fn traces_with_recent_roots(
    query: &Arc<LeafQuery>,
    sources: &LocatedParts,
    traces: &NumberedTraces,
) -> Result<RowSet, StorageError> {
    let rooted = map_sources(query, sources, |query, found| {
        found.read(query, |source| {
            let recent = recent_rows(query, source, &found.parts)?;
            Ok(traces_with(&found.parts, &source.root_rows(&recent)?))
        })
    })?;
    Ok(trace_set(traces.len(), rooted.into_iter().flatten()))
}

/// Removes the rows before the horizon, except those of `kept_traces`.
fn remove_earlier_rows(
    query: &LeafQuery,
    sources: LocatedParts,
    kept_traces: &RowSet,
) -> Result<LocatedParts, StorageError> {
    let horizon = distant::horizon(query).time.0;
    let mut remaining = Vec::with_capacity(sources.len());
    for found in sources {
        if found.source.min_start() >= horizon {
            remaining.push(found);
            continue;
        }
        let parts = found.read(query, |source| {
            let recent = recent_rows(query, source, &found.parts)?;
            let mut parts = Vec::new();
            for TraceFragment { trace, rows } in found.parts.iter().cloned() {
                let kept = rows.filter(|row| kept_traces.contains(trace) || recent.contains(*row));
                kept.for_each(|row| TraceFragment::append_row(&mut parts, trace, row));
            }
            Ok(parts)
        })?;
        remaining.extend(SourceParts::unless_empty(found.source.clone(), parts));
    }
    Ok(remaining)
}

/// Returns the rows of `parts` that start since the horizon, and are not superseded.
fn recent_rows(query: &LeafQuery, source: &mut dyn RowSource, parts: &[TraceFragment]) -> Result<RowSet, StorageError> {
    let horizon = distant::horizon(query).time.0;
    let (first_start, _) = source.start_range();
    if first_start >= horizon {
        return Ok(visible_rows(source, parts));
    }
    let mut recent = RowSet::empty(source.row_count());
    let runs = parts.iter().map(|part| (part.rows.clone(), part.trace)).collect();
    load_nodes(source, &runs, &[SpanField::Start])?
        .filter(|(_, node)| node.start >= horizon)
        .for_each(|(row, _)| recent.insert(row));
    Ok(recent)
}
