//! Converts rows of a block back into a batch. Used to read whole traces and to merge blocks.

use super::cells::{CellReader, RowReferences, append_to_arena};
use super::relations;
use crate::batch::{ArenaSlice, CellColumn, CellValue, EncodedOrigin, EventRow, LinkRow, SpanBatch, SpanRow};
use crate::block::Block;
use crate::block::header::{ColumnField, TableMeta};
use crate::block::pages::{PageReader, prefetch};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::invariant::DebugUnwrap;
use std::collections::BTreeSet;
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Reads the rows of `ranges` into a batch, in order. The ranges must be ascending and belong to one tenant.
pub(super) fn read_rows(
    block: &Block,
    pages: &mut PageReader<'_>,
    ranges: &[Range<u32>],
) -> Result<SpanBatch, StorageError> {
    let mut reader = RowMaterializer::new(block, pages)?;
    for range in ranges {
        reader.append_spans(range.clone())?;
    }
    reader.finish(ranges)
}

struct RowMaterializer<'p, 'b> {
    block: &'p Block,
    cells: CellReader<'p, 'b>,
    batch: SpanBatch,
}

/// Events that were read in bulk for several spans, and are assigned to those spans in order.
struct PendingEvents {
    /// The index of the next unassigned event in the block (`next`) and in the batch (`end`).
    next: u32,
    end: u32,
}

impl PendingEvents {
    /// Assigns `events` to the next span, and converts their times from relative to absolute by adding the span's
    /// `start`.
    fn assign_to_span(
        &mut self,
        events: Range<u32>,
        start: u64,
        batch_events: &mut [EventRow],
    ) -> Result<(), StorageError> {
        let count = events.end.wrapping_sub(events.start);
        let span_events = batch_events.get_mut(self.end as usize..).debug_unwrap_or_default();
        let (Some(span_events), true) = (span_events.get_mut(..count as usize), events.start == self.next) else {
            return Err(StorageError::corrupt("block", "a span's events are missing"));
        };
        span_events
            .iter_mut()
            .for_each(|event| event.time = event.time.wrapping_add(start));
        (self.next, self.end) = (events.end, self.end + count);
        Ok(())
    }
}

impl<'p, 'b> RowMaterializer<'p, 'b> {
    fn new(block: &'p Block, pages: &'p mut PageReader<'b>) -> Result<Self, StorageError> {
        let mut reader = Self {
            block,
            cells: CellReader::new(pages),
            batch: SpanBatch::default(),
        };
        let columns = &block.header.columns;
        reader.batch.spans.columns = reader.cell_columns(&columns.spans);
        reader.batch.event_cells.columns = reader.cell_columns(&columns.events);
        reader.batch.link_cells.columns = reader.cell_columns(&columns.links);
        reader
            .batch
            .resources
            .resize(columns.resources.count as usize, EncodedOrigin::new());
        reader
            .batch
            .scopes
            .resize(columns.scopes.count as usize, EncodedOrigin::new());
        Ok(reader)
    }

    fn cell_columns(&mut self, table: &TableMeta) -> Vec<CellColumn> {
        let columns = table.columns.iter().map(|column| match &column.field {
            ColumnField::Attr(key) => CellColumn::Attr(append_to_arena(&mut self.cells.arena, key.as_bytes())),
            ColumnField::StatusMessage => CellColumn::StatusMessage,
            ColumnField::TraceState => CellColumn::TraceState,
            ColumnField::Flags => CellColumn::Flags,
            ColumnField::DroppedAttributes => CellColumn::DroppedAttributes,
            ColumnField::DroppedEvents => CellColumn::DroppedEvents,
            ColumnField::DroppedLinks => CellColumn::DroppedLinks,
            // The remaining fields never become cells, so this is only a placeholder.
            _ => CellColumn::Spill,
        });
        columns.collect()
    }

    /// Reads the resources and scopes that the rows refer to. The others stay empty.
    fn read_origins(&mut self) -> Result<(), StorageError> {
        let columns = &self.block.header.columns;
        let resources = self.batch.rows.iter().map(|r| r.resource);
        let scopes = self.batch.rows.iter().map(|r| r.scope);
        let streams = [
            (
                &columns.resources,
                resources.collect::<BTreeSet<_>>(),
                &mut self.batch.resources,
            ),
            (&columns.scopes, scopes.collect(), &mut self.batch.scopes),
        ];
        for (stream, used, list) in streams {
            prefetch::strings(self.cells.pages, stream, used.iter().copied())?;
            for number in used {
                let entry = list
                    .get_mut(number as usize)
                    .ok_or_else(|| StorageError::corrupt("block", "no such origin"))?;
                self.cells.pages.for_each_string(stream, number..number + 1, |origin| {
                    *entry = EncodedOrigin::copy_from_slice(origin)
                })?;
            }
        }
        Ok(())
    }

    fn finish(mut self, ranges: &[Range<u32>]) -> Result<SpanBatch, StorageError> {
        self.read_origins()?;
        if u32::try_from(self.cells.arena.len()).is_err() {
            return Err(StorageError::corrupt(
                "rows of a block",
                "more than 4 GiB of strings at once",
            ));
        }
        let first = ranges.first().map_or(0, |range| range.start);
        let tenant = self.block.header.tenants.iter().rfind(|t| t.first_row <= first);
        self.batch.tenant = TenantId(tenant.map_or(0, |t| t.tenant));
        self.batch.epoch = self.block.header.epoch;
        self.batch.arena = self.cells.arena;
        Ok(self.batch)
    }

    /// Appends the spans of `rows` to the batch.
    fn append_spans(&mut self, rows: Range<u32>) -> Result<(), StorageError> {
        let header = &self.block.header;
        let span = &header.columns.span;
        prefetch::span_rows(self.cells.pages, header, &rows)?;
        let mut ints = |stream| {
            let mut out = Vec::with_capacity(rows.len());
            self.cells.pages.read_ints(stream, rows.clone(), &mut out).map(|()| out)
        };
        let starts = ints(&span.start)?;
        let durations = ints(&span.duration)?;
        let kinds = ints(&span.kind)?;
        let statuses = ints(&span.status)?;
        let resources = ints(&span.resource)?;
        let scopes = ints(&span.scope)?;
        let parents = ints(&span.parent)?;
        let traces = relations::traces_for_rows(self.block, self.cells.pages, rows.clone())?;
        let first_row = traces.first().map_or(rows.start, |t| t.rows.start);
        let ids = self
            .cells
            .pages
            .read_fixed(&span.span_id, first_row..traces.last().map_or(rows.end, |t| t.rows.end))?;
        let span_id = |row: u32| span_id_at(&ids, row.wrapping_sub(first_row));
        let names = self.cells.read_values(&span.name, rows.clone())?;
        let references = self
            .cells
            .read_table(&header.columns.spans, rows.clone(), &mut self.batch.spans.cells)?;
        let mut events = self.append_events(&references)?;
        let mut trace = traces.iter().peekable();
        let value_at = |list: &[u64], i: usize| list.get(i).copied().unwrap_or_default();
        for (i, (row, (references, cells_end))) in rows.zip(references).enumerate() {
            while trace.peek().is_some_and(|t| t.rows.end <= row) {
                trace.next();
            }
            let Some(trace) = trace.peek() else {
                return Err(StorageError::corrupt("block", "a row without a trace"));
            };
            let start = trace.start.wrapping_add(value_at(&starts, i));
            let parent = match value_at(&parents, i) {
                0 => references.external_parent.unwrap_or_default(),
                parent_offset => span_id(trace.rows.start.wrapping_add((parent_offset - 1) as u32)),
            };
            if let Some(span_events) = references.events {
                events.assign_to_span(span_events, start, &mut self.batch.events)?;
            }
            if let Some(links) = references.links {
                self.append_links(links, trace.id, parent)?;
            }
            self.batch.rows.push(SpanRow {
                trace_id: trace.id,
                hash: trace.id.hash(),
                span_id: span_id(row),
                parent,
                start,
                end: start.wrapping_add(value_at(&durations, i)),
                kind: value_at(&kinds, i) as i32,
                status: value_at(&statuses, i) as i32,
                name: names.get(i).map_or(ArenaSlice::default(), slice_of),
                resource: value_at(&resources, i) as u32,
                scope: value_at(&scopes, i) as u32,
                cells_end,
                events_end: events.end,
                links_end: self.batch.links.len() as u32,
            });
        }
        Ok(())
    }

    /// Appends the events of consecutive rows in bulk. Their times are still relative to the start of their span.
    fn append_events(&mut self, rows: &[(RowReferences, u32)]) -> Result<PendingEvents, StorageError> {
        let end = self.batch.events.len() as u32;
        let mut ranges = rows.iter().filter_map(|(references, _)| references.events.as_ref());
        let Some(first) = ranges.next() else {
            return Ok(PendingEvents { next: 0, end });
        };
        let block = self.block;
        let table = &block.header.columns.events;
        let events = table.checked_rows(first.start..ranges.next_back().unwrap_or(first).end)?;
        let next = events.start;
        let event = &block.header.columns.event;
        let mut times = Vec::with_capacity(events.len());
        self.cells.pages.read_ints(&event.time, events.clone(), &mut times)?;
        let names = self.cells.read_values(&event.name, events.clone())?;
        let cells = self
            .cells
            .read_table(table, events, &mut self.batch.event_cells.cells)?;
        for ((time, name), (_, cells_end)) in times.into_iter().zip(names).zip(cells) {
            let name = slice_of(&name);
            self.batch.events.push(EventRow { time, name, cells_end });
        }
        Ok(PendingEvents { next, end })
    }

    fn append_links(&mut self, links: Range<u32>, trace: TraceId, parent: SpanId) -> Result<(), StorageError> {
        let table = &self.block.header.columns.links;
        let cells = &mut self.batch.link_cells.cells;
        for (references, cells_end) in self.cells.read_table(table, table.checked_rows(links)?, cells)? {
            self.batch.links.push(LinkRow {
                trace_id: references.link_trace.unwrap_or(trace),
                span_id: references.link_span.unwrap_or(parent),
                cells_end,
            });
        }
        Ok(())
    }
}

fn slice_of(value: &CellValue) -> ArenaSlice {
    match value {
        CellValue::ByteString(_, text) => *text,
        _ => ArenaSlice::default(),
    }
}

fn span_id_at(ids: &[u8], index: u32) -> SpanId {
    let offset = index as usize * 8;
    ids.get(offset..)
        .and_then(|ids| ids.first_chunk::<8>())
        .map(|id| SpanId(*id))
        .unwrap_or_default()
}
