//! Locates all rows that conditions and summaries see of some traces. It applies the
//! [horizon](common_plan::query::traces::TraceHorizon) to each span, so it does not matter which source holds the span.

use super::distant;
use super::load::load_nodes;
use super::locate::{BlockTraceParts, NumberedTraces, TracePart};
use super::window::TraceWindow;
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_plan::query::SpanField;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{RowSet, RowSource as _};

/// Maps a trace number to its rows in the heads, as pairs of head index and row.
pub(super) type HeadRowsByTrace = HashMap<u32, Vec<(usize, u32)>>;

/// The rows of some traces within the query's extent.
pub(super) struct TraceLocations {
    pub(super) head_rows: HeadRowsByTrace,
    /// Ordered by day and id.
    pub(super) blocks: Vec<BlockTraceParts>,
}

/// What a block has of some traces since the horizon.
#[derive(Default)]
struct RecentRows {
    rooted_traces: Vec<u32>,
    /// `None` if the whole block is recent.
    rows: Option<RowSet>,
}

impl TraceLocations {
    /// `window` only affects the cost: its blocks may be scanned, while all others are found by the index.
    pub(super) fn find(
        query: &Arc<LeafQuery>,
        window: TraceWindow,
        traces: &Arc<NumberedTraces>,
    ) -> Result<Self, StorageError> {
        let mut candidates = distant::blocks_since_horizon(query, window, &traces.ids)?;
        let later = distant::blocks_after(query, window, &traces.ids)?;
        candidates.extend(later.into_iter().filter(|found| !window.overlaps(&found.block)));
        let has_earlier_spans = distant::has_earlier_spans(query);
        let found = BlockTraceParts::find(query, candidates, traces, move |query, rows, parts| {
            if has_earlier_spans {
                RecentRows::read(query, rows, parts)
            } else {
                Ok(RecentRows::default())
            }
        })?;
        let (blocks, recent): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let head_rows = find_head_rows(query, traces)?;
        let mut locations = Self { head_rows, blocks };
        if has_earlier_spans {
            let begins_earlier = locations.traces_beginning_earlier(query, traces, &recent)?;
            locations.remove_earlier_rows(query, &recent, &begins_earlier);
            locations.add_earlier_blocks(query, traces, &begins_earlier)?;
        }
        // Of two equal records of a span, the one loaded first is used. The order must be fixed so that every slice
        // uses the same one.
        locations.blocks.sort_by_key(|found| (found.block.day, found.block.id));
        Ok(locations)
    }

    /// Returns the numbers of the traces whose spans before the horizon are visible.
    fn traces_beginning_earlier(
        &self,
        query: &LeafQuery,
        traces: &NumberedTraces,
        recent: &[RecentRows],
    ) -> Result<RowSet, StorageError> {
        let horizon = distant::horizon(query).time.0;
        let mut rooted = RowSet::empty(traces.ids.len() as u32);
        for trace in recent.iter().flat_map(|block| &block.rooted_traces) {
            rooted.insert(*trace);
        }
        let heads: Vec<_> = query.heads().collect();
        let mut current_rows = HashMap::new();
        let mut is_recent_root = |&(index, row): &(usize, u32)| {
            let head = heads[index];
            let span = &head.batch.rows[row as usize];
            if !span.parent.is_zero() || span.start < horizon {
                return false;
            }
            let current = current_rows
                .entry(index)
                .or_insert_with(|| query.view.current_rows_of_head(head));
            current.as_ref().is_none_or(|current| current.contains(row))
        };
        for (trace, rows) in &self.head_rows {
            if rows.iter().any(&mut is_recent_root) {
                rooted.insert(*trace);
            }
        }
        let mut begins_earlier = rooted.complement();
        for trace in distant::bridging_traces(query)?
            .iter()
            .filter_map(|id| traces.number(id))
        {
            begins_earlier.insert(trace);
        }
        Ok(begins_earlier)
    }

    /// Removes the rows before the horizon, except those of `kept_traces`.
    fn remove_earlier_rows(&mut self, query: &LeafQuery, recent: &[RecentRows], kept_traces: &RowSet) {
        let horizon = distant::horizon(query).time.0;
        let heads: Vec<_> = query.heads().collect();
        if heads.iter().any(|head| head.min_start < horizon) {
            for (_, rows) in self
                .head_rows
                .iter_mut()
                .filter(|(trace, _)| !kept_traces.contains(**trace))
            {
                rows.retain(|(head, row)| heads[*head].batch.rows[*row as usize].start >= horizon);
            }
        }
        for (block, recent) in self.blocks.iter_mut().zip(recent) {
            let Some(recent) = &recent.rows else { continue };
            for TracePart { trace, rows } in std::mem::take(&mut block.parts) {
                for row in rows.filter(|row| kept_traces.contains(trace) || recent.contains(*row)) {
                    match block.parts.last_mut() {
                        Some(last) if last.trace == trace && last.rows.end == row => last.rows.end += 1,
                        _ => block.parts.push(TracePart {
                            trace,
                            rows: row..row + 1,
                        }),
                    }
                }
            }
        }
    }

    /// Adds the parts of the `selected` traces in the blocks that end before the horizon.
    fn add_earlier_blocks(
        &mut self,
        query: &Arc<LeafQuery>,
        traces: &Arc<NumberedTraces>,
        selected: &RowSet,
    ) -> Result<(), StorageError> {
        let horizon = distant::horizon(query).time.0;
        let numbers: Vec<u32> = selected.iter().collect();
        let ids: Vec<TraceId> = numbers.iter().map(|trace| traces.ids[*trace as usize]).collect();
        let mut candidates = distant::blocks_before_horizon(query, &ids)?;
        candidates.retain(|found| found.block.summary.max_start < horizon);
        for trace in candidates
            .iter_mut()
            .filter_map(|found| found.traces.as_mut())
            .flatten()
        {
            *trace = numbers[*trace as usize];
        }
        for (mut block, ()) in BlockTraceParts::find(query, candidates, traces, |_, _, _| Ok(()))? {
            block.parts.retain(|part| selected.contains(part.trace));
            self.blocks.push(block);
        }
        Ok(())
    }
}

impl RecentRows {
    fn read(query: &LeafQuery, source: &mut BlockRows<'_>, parts: &[TracePart]) -> Result<Self, StorageError> {
        let horizon = distant::horizon(query).time.0;
        let (first_start, _) = source.start_range();
        let has_earlier_rows = first_start < horizon;
        let mut recent = RowSet::empty(source.row_count());
        if has_earlier_rows {
            let runs = parts.iter().map(|part| (part.rows.clone(), part.trace)).collect();
            let nodes = load_nodes(source, &runs, &[SpanField::Start])?;
            nodes
                .filter(|(_, node)| node.start >= horizon)
                .for_each(|(row, _)| recent.insert(row));
        } else {
            recent.insert_range(0..source.row_count());
            source.retain_visible(&mut recent);
        }
        let roots = source.root_rows(&recent)?;
        let rooted = parts.iter().filter(|part| roots.contains_any(&part.rows));
        Ok(Self {
            rooted_traces: rooted.map(|part| part.trace).collect(),
            rows: has_earlier_rows.then_some(recent),
        })
    }
}

/// Finds the rows of `traces` in the heads, within the query's extent.
fn find_head_rows(query: &LeafQuery, traces: &NumberedTraces) -> Result<HeadRowsByTrace, StorageError> {
    let mut found = HeadRowsByTrace::new();
    for (head_index, head) in query.heads().enumerate() {
        maybe_yield()?;
        for (row_index, row) in (0..).zip(&head.batch.rows) {
            if let Some(trace) = traces.number(&row.trace_id)
                && query.is_in_extent(head.batch.epoch, row.hash)
            {
                found.entry(trace).or_default().push((head_index, row_index));
            }
        }
    }
    Ok(found)
}
