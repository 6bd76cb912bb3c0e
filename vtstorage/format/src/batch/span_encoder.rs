//! Encodes rows of a batch in the inter-node span format, without building owned spans.

use super::cell_fields::{CellFields, is_attribute};
use super::{BatchCell, CellColumn, CellKind, CellTable, SpanBatch, SpanRow};
use common_model::otlp::view::ValueView;
use common_plan::wire::{SpanTableWriter, WireAttrValue, WireSpanFields};
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

/// Encodes rows of one batch. Shared resources, scopes and key lists are written once per result and then referenced by
/// number.
pub struct SpanEncoder<'b> {
    batch: &'b SpanBatch,
    resources: Vec<Option<u32>>,
    scopes: Vec<Option<u32>>,
    /// For spans, events and links: maps a list of columns to the number of its key list in the output.
    key_lists: [HashMap<Vec<u16>, u64>; 3],
    /// The attribute columns of the current row. Reused to avoid allocations.
    columns: Vec<u16>,
}

/// Selects one of the three cell tables of a batch.
#[derive(Clone, Copy)]
enum CellTableKind {
    Span,
    Event,
    Link,
}

impl<'b> SpanEncoder<'b> {
    pub fn new(batch: &'b SpanBatch) -> Self {
        Self {
            batch,
            resources: vec![None; batch.resources.len()],
            scopes: vec![None; batch.scopes.len()],
            key_lists: Default::default(),
            columns: Vec::new(),
        }
    }

    /// Appends the span in `row` to the current trace of `out`.
    ///
    /// # Errors
    /// Fails if the batch has no such row, or if the row refers to missing data.
    pub fn write_span(&mut self, row: usize, out: &mut SpanTableWriter<'b>) -> Result<(), StorageError> {
        let batch = self.batch;
        let found = batch.rows.get(row);
        let r = found.ok_or_else(|| StorageError::corrupt("batch", "no such row"))?;
        let cells = batch.row_cells(row);
        let fields = self.read_fields(CellTableKind::Span, cells)?;
        let events = batch.row_events(row);
        let links = batch.row_links(row);
        let span = WireSpanFields {
            span_id: r.span_id,
            parent: Some(r.parent).filter(|id| !id.is_zero()),
            name: batch.bytes(r.name),
            kind: r.kind,
            start: r.start,
            end: r.end,
            trace_state: batch.bytes(fields.trace_state),
            status: r.status,
            status_message: batch.bytes(fields.status_message),
            counts: [
                fields.flags,
                fields.dropped_attributes,
                fields.dropped_events,
                fields.dropped_links,
            ],
            events: events.len(),
            links: links.len(),
        };
        out.begin_span(&span);
        let resource = self.resource_number(r, out)?;
        let scope = self.scope_number(r, out)?;
        out.write_origin(resource, scope);
        self.write_attributes(CellTableKind::Span, cells, out);
        out.write_optional_fields(&span);
        out.begin_list(span.events);
        events
            .into_iter()
            .try_for_each(|event| self.write_event(event, r.start, out))?;
        out.begin_list(span.links);
        links.into_iter().try_for_each(|link| self.write_link(link, out))
    }

    fn write_event(&mut self, event: usize, start: u64, out: &mut SpanTableWriter<'b>) -> Result<(), StorageError> {
        let batch = self.batch;
        let found = batch.events.get(event);
        let e = found.ok_or_else(|| StorageError::corrupt("batch", "no such event"))?;
        let cells = batch.event_cells(event);
        let fields = self.read_fields(CellTableKind::Event, cells)?;
        out.write_event(start, e.time, batch.bytes(e.name), fields.dropped_attributes);
        self.write_attributes(CellTableKind::Event, cells, out);
        Ok(())
    }

    fn write_link(&mut self, link: usize, out: &mut SpanTableWriter<'b>) -> Result<(), StorageError> {
        let batch = self.batch;
        let found = batch.links.get(link);
        let l = found.ok_or_else(|| StorageError::corrupt("batch", "no such link"))?;
        let cells = batch.link_cells(link);
        let fields = self.read_fields(CellTableKind::Link, cells)?;
        let flags = fields.flags;
        let dropped = fields.dropped_attributes;
        let state = batch.bytes(fields.trace_state);
        out.write_link(l.trace_id, l.span_id, state, flags, dropped);
        self.write_attributes(CellTableKind::Link, cells, out);
        Ok(())
    }

    fn table(&self, level: CellTableKind) -> &'b CellTable {
        match level {
            CellTableKind::Span => &self.batch.spans,
            CellTableKind::Event => &self.batch.event_cells,
            CellTableKind::Link => &self.batch.link_cells,
        }
    }

    /// Reads the intrinsic fields of a row, and records its attribute columns in `self.columns`.
    fn read_fields(&mut self, level: CellTableKind, cells: &[BatchCell]) -> Result<CellFields, StorageError> {
        self.columns.clear();
        CellFields::read(self.table(level), cells, |_, cell| {
            self.columns.push(cell.column);
            Ok(())
        })
    }

    /// Writes the attributes of a row. `read_fields` must have been called for the same cells just before.
    fn write_attributes(&mut self, level: CellTableKind, cells: &'b [BatchCell], out: &mut SpanTableWriter<'b>) {
        let batch = self.batch;
        let table = self.table(level);
        let Some(lists) = self.key_lists.get_mut(level as usize) else {
            return;
        };
        let keys = match lists.get(self.columns.as_slice()) {
            Some(keys) => *keys,
            None => {
                let key = |column: &u16| match table.columns.get(usize::from(*column)) {
                    Some(CellColumn::Attr(key)) => Some(batch.bytes(*key)),
                    _ => None,
                };
                let keys = out.add_key_list(self.columns.iter().map(key));
                lists.insert(self.columns.clone(), keys);
                keys
            }
        };
        let is_written = |cell: &&BatchCell| {
            let column = table.columns.get(usize::from(cell.column));
            column.is_some_and(|column| is_attribute(column, cell))
        };
        let value = |cell: &'b BatchCell| match cell.kind {
            CellKind::Str => WireAttrValue::Text(batch.bytes(cell.slice())),
            _ => WireAttrValue::View(batch.view(cell)),
        };
        out.write_attributes(keys, cells.iter().filter(is_written).map(value));
    }

    fn resource_number(&mut self, row: &SpanRow, out: &mut SpanTableWriter<'b>) -> Result<u32, StorageError> {
        let index = row.resource as usize;
        match (self.resources.get_mut(index), self.batch.resources.get(index)) {
            (Some(cached), Some(origin)) => Ok(*cached.get_or_insert_with(|| out.intern_resource(origin))),
            _ => Err(StorageError::corrupt("batch", "no such resource")),
        }
    }

    fn scope_number(&mut self, row: &SpanRow, out: &mut SpanTableWriter<'b>) -> Result<u32, StorageError> {
        let index = row.scope as usize;
        match (self.scopes.get_mut(index), self.batch.scopes.get(index)) {
            (Some(cached), Some(origin)) => Ok(*cached.get_or_insert_with(|| out.intern_scope(origin))),
            _ => Err(StorageError::corrupt("batch", "no such scope")),
        }
    }
}

impl SpanBatch {
    /// Returns a borrowed view of a cell's value.
    pub fn view(&self, cell: &BatchCell) -> ValueView<'_> {
        match cell.kind {
            CellKind::Empty => ValueView::Empty,
            CellKind::Bool => ValueView::Bool(cell.bits() != 0),
            CellKind::Int => ValueView::Int(cell.bits().cast_signed()),
            CellKind::Double => ValueView::Double(f64::from_bits(cell.bits())),
            CellKind::Str => ValueView::Str(self.string(cell.slice())),
            CellKind::Bytes => ValueView::Bytes(self.bytes(cell.slice())),
            CellKind::Array => ValueView::Array(self.bytes(cell.slice())),
            CellKind::Map => ValueView::Map(self.bytes(cell.slice())),
        }
    }
}
