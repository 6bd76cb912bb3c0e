//! Rows of a block back into a batch: for whole traces and for merging.

use super::cells::{CellReader, References, append};
use super::nested;
use crate::engine::batch::{CellColumn, EventRow, LinkRow, Origin, Scalar, SpanBatch, SpanRow, Text};
use crate::engine::block::Block;
use crate::engine::block::header::{Field, TableMeta};
use crate::engine::block::pages::{Pages, prefetch};
use crate::engine::error::StorageError;
use common::ids::{SpanId, TenantId, TraceId};
use std::collections::BTreeSet;
use std::ops::Range;

/// Reads the rows of `ranges` (ascending, of one tenant) into a batch, in that order.
pub(super) fn read_rows(
    block: &Block,
    pages: &mut Pages<'_>,
    ranges: &[Range<u32>],
) -> Result<SpanBatch, StorageError> {
    let mut reader = Materializer::new(block, pages)?;
    for range in ranges {
        reader.rows(range.clone())?;
    }
    reader.finish(ranges)
}

struct Materializer<'p, 'b> {
    block: &'p Block,
    cells: CellReader<'p, 'b>,
    batch: SpanBatch,
}

/// Events that were read for several spans, and are given to one after the other.
struct ReadEvents {
    /// The number of the next event in the block, and its place in the batch
    next: u32,
    end: u32,
}

impl ReadEvents {
    /// Gives the next span its events: from now on their times count from when its times do.
    fn add_start(&mut self, events: Range<u32>, start: u64, read: &mut [EventRow]) -> Result<(), StorageError> {
        let count = events.end.wrapping_sub(events.start);
        let here = read.get_mut(self.end as usize..).unwrap_or_default();
        let (Some(here), true) = (here.get_mut(..count as usize), events.start == self.next) else {
            return Err(StorageError::corrupt("block", "a span's events are missing"));
        };
        here.iter_mut()
            .for_each(|event| event.time = event.time.wrapping_add(start));
        (self.next, self.end) = (events.end, self.end + count);
        Ok(())
    }
}

impl<'p, 'b> Materializer<'p, 'b> {
    fn new(block: &'p Block, pages: &'p mut Pages<'b>) -> Result<Self, StorageError> {
        let mut reader = Self {
            block,
            cells: CellReader::new(pages),
            batch: SpanBatch::default(),
        };
        let columns = &block.header.columns;
        reader.batch.spans.columns = reader.columns(&columns.spans);
        reader.batch.event_cells.columns = reader.columns(&columns.events);
        reader.batch.link_cells.columns = reader.columns(&columns.links);
        reader
            .batch
            .resources
            .resize(columns.resources.count as usize, Origin::new());
        reader.batch.scopes.resize(columns.scopes.count as usize, Origin::new());
        Ok(reader)
    }

    fn columns(&mut self, table: &TableMeta) -> Vec<CellColumn> {
        let columns = table.columns.iter().map(|column| match &column.field {
            Field::Attr(key) => CellColumn::Attr(append(&mut self.cells.arena, key.as_bytes())),
            Field::StatusMessage => CellColumn::StatusMessage,
            Field::TraceState => CellColumn::TraceState,
            Field::Flags => CellColumn::Flags,
            Field::DroppedAttributes => CellColumn::DroppedAttributes,
            Field::DroppedEvents => CellColumn::DroppedEvents,
            Field::DroppedLinks => CellColumn::DroppedLinks,
            // The others never become cells.
            _ => CellColumn::Spill,
        });
        columns.collect()
    }

    /// Reads the resources and scopes that the rows refer to; the others stay empty.
    fn origins(&mut self) -> Result<(), StorageError> {
        let columns = &self.block.header.columns;
        let (resources, scopes) = (
            self.batch.rows.iter().map(|r| r.resource),
            self.batch.rows.iter().map(|r| r.scope),
        );
        let streams = [
            (
                &columns.resources,
                resources.collect::<BTreeSet<_>>(),
                &mut self.batch.resources,
            ),
            (&columns.scopes, scopes.collect(), &mut self.batch.scopes),
        ];
        for (stream, wanted, list) in streams {
            prefetch::texts(self.cells.pages, stream, wanted.iter().copied())?;
            for number in wanted {
                let place = list
                    .get_mut(number as usize)
                    .ok_or_else(|| StorageError::corrupt("block", "no such origin"))?;
                self.cells.pages.each_text(stream, number..number + 1, |origin| {
                    *place = Origin::copy_from_slice(origin)
                })?;
            }
        }
        Ok(())
    }

    fn finish(mut self, ranges: &[Range<u32>]) -> Result<SpanBatch, StorageError> {
        self.origins()?;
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

    /// Appends the spans of `rows`.
    fn rows(&mut self, rows: Range<u32>) -> Result<(), StorageError> {
        let header = &self.block.header;
        let span = &header.columns.span;
        prefetch::spans(self.cells.pages, header, &rows)?;
        let mut ints = |stream| {
            let mut out = Vec::with_capacity(rows.len());
            self.cells.pages.ints(stream, rows.clone(), &mut out).map(|()| out)
        };
        let (starts, durations) = (ints(&span.start)?, ints(&span.duration)?);
        let (kinds, statuses) = (ints(&span.kind)?, ints(&span.status)?);
        let (resources, scopes, parents) = (ints(&span.resource)?, ints(&span.scope)?, ints(&span.parent)?);
        let traces = nested::traces_of(self.block, self.cells.pages, rows.clone())?;
        let first_row = traces.first().map_or(rows.start, |t| t.rows.start);
        let ids = self
            .cells
            .pages
            .fixed(&span.span_id, first_row..traces.last().map_or(rows.end, |t| t.rows.end))?;
        let span_id = |row: u32| span_id_at(&ids, row.wrapping_sub(first_row));
        let names = self.cells.values(&span.name, rows.clone())?;
        let references = self
            .cells
            .table(&header.columns.spans, rows.clone(), &mut self.batch.spans.cells)?;
        let mut events = self.events(&references)?;
        let mut trace = traces.iter().peekable();
        let number = |list: &[u64], i: usize| list.get(i).copied().unwrap_or_default();
        for (i, (row, (references, cells_end))) in rows.zip(references).enumerate() {
            while trace.peek().is_some_and(|t| t.rows.end <= row) {
                trace.next();
            }
            let Some(trace) = trace.peek() else {
                return Err(StorageError::corrupt("block", "a row without a trace"));
            };
            let start = trace.start.wrapping_add(number(&starts, i));
            let parent = match number(&parents, i) {
                0 => references.outer_parent.unwrap_or_default(),
                place => span_id(trace.rows.start.wrapping_add((place - 1) as u32)),
            };
            if let Some(here) = references.events {
                events.add_start(here, start, &mut self.batch.events)?;
            }
            if let Some(links) = references.links {
                self.links(links, trace.id, parent)?;
            }
            self.batch.rows.push(SpanRow {
                trace_id: trace.id,
                hash: trace.id.hash(),
                span_id: span_id(row),
                parent,
                start,
                end: start.wrapping_add(number(&durations, i)),
                kind: number(&kinds, i) as i32,
                status: number(&statuses, i) as i32,
                name: names.get(i).map_or(Text::default(), text_of),
                resource: number(&resources, i) as u32,
                scope: number(&scopes, i) as u32,
                cells_end,
                events_end: events.end,
                links_end: self.batch.links.len() as u32,
            });
        }
        Ok(())
    }

    /// Appends the events of rows that follow each other, all at once; their times are still those since their span began.
    fn events(&mut self, rows: &[(References, u32)]) -> Result<ReadEvents, StorageError> {
        let end = self.batch.events.len() as u32;
        let mut ranges = rows.iter().filter_map(|(references, _)| references.events.as_ref());
        let Some(first) = ranges.next() else {
            return Ok(ReadEvents { next: 0, end });
        };
        let events = first.start..ranges.next_back().unwrap_or(first).end;
        let next = events.start;
        let block = self.block;
        let event = &block.header.columns.event;
        let mut times = Vec::with_capacity(events.len());
        self.cells.pages.ints(&event.time, events.clone(), &mut times)?;
        let names = self.cells.values(&event.name, events.clone())?;
        let table = &block.header.columns.events;
        let cells = self.cells.table(table, events, &mut self.batch.event_cells.cells)?;
        for ((time, name), (_, cells_end)) in times.into_iter().zip(names).zip(cells) {
            let name = text_of(&name);
            self.batch.events.push(EventRow { time, name, cells_end });
        }
        Ok(ReadEvents { next, end })
    }

    fn links(&mut self, links: Range<u32>, trace: TraceId, parent: SpanId) -> Result<(), StorageError> {
        let table = &self.block.header.columns.links;
        let cells = &mut self.batch.link_cells.cells;
        for (references, cells_end) in self.cells.table(table, links, cells)? {
            self.batch.links.push(LinkRow {
                trace_id: references.link_trace.unwrap_or(trace),
                span_id: references.link_span.unwrap_or(parent),
                cells_end,
            });
        }
        Ok(())
    }
}

fn text_of(value: &Scalar) -> Text {
    match value {
        Scalar::Text(_, text) => *text,
        _ => Text::default(),
    }
}

fn span_id_at(ids: &[u8], place: u32) -> SpanId {
    let at = place as usize * 8;
    ids.get(at..)
        .and_then(|ids| ids.first_chunk::<8>())
        .map(|id| SpanId(*id))
        .unwrap_or_default()
}
