//! Loads the event and link columns of a batch.

use super::collector::ColumnCollector;
use super::lookup::{AttributeLookup, count_or_zero, find_cell};
use super::source::BatchRows;
use super::{CellColumn, LinkRow};
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet};
use common_model::invariant::DebugUnwrap;
use common_plan::query::{EventField, LinkField};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

impl BatchRows<'_> {
    pub(super) fn event_column(
        &self,
        field: &EventField,
        index: Option<u32>,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let batch = self.batch;
        let events = |row| batch.row_events(row);
        let mut collector = ColumnCollector::default();
        match field {
            EventField::Name => {
                for_each_child(selection, index, events, |row, e| {
                    let name = batch.events.get(e).map(|e| e.name).debug_unwrap_or_default();
                    collector.push_string(row, batch.bytes(name))
                })?;
            }
            EventField::Time => return self.event_times(index, selection),
            EventField::DroppedAttributesCount => {
                let column = batch.event_cells.column(CellColumn::DroppedAttributes);
                for_each_child(selection, index, events, |row, e| {
                    collector.push_int(row, count_or_zero(batch.event_cells(e), column));
                    Ok(())
                })?;
            }
            EventField::Attr(key) => {
                let lookup = AttributeLookup::new(batch, &batch.event_cells, key);
                for_each_child(selection, index, events, |row, e| {
                    lookup.collect_value(row, batch.event_cells(e), &mut collector)
                })?;
            }
        }
        Ok(collector.finish())
    }

    fn event_times(&self, index: Option<u32>, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let batch = self.batch;
        let mut rows = Vec::new();
        let mut times = Vec::new();
        let events = |row| batch.row_events(row);
        for_each_child(selection, index, events, |row, e| {
            rows.push(row);
            times.push(batch.events.get(e).map(|e| e.time).debug_unwrap_or_default());
            Ok(())
        })?;
        Ok((!rows.is_empty()).then_some(LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: LoadedValues::UInt(times.into()),
        }))
    }

    pub(super) fn link_column(
        &self,
        field: &LinkField,
        index: Option<u32>,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let batch = self.batch;
        let links = |row| batch.row_links(row);
        let mut collector = ColumnCollector::default();
        match field {
            LinkField::TraceId => {
                let id = |link: &LinkRow| (!link.trace_id.is_zero()).then_some(link.trace_id);
                return self.link_ids(index, selection, id, LoadedValues::TraceIds);
            }
            LinkField::SpanId => {
                let id = |link: &LinkRow| (!link.span_id.is_zero()).then_some(link.span_id);
                return self.link_ids(index, selection, id, LoadedValues::SpanIds);
            }
            LinkField::TraceState => {
                let column = batch.link_cells.column(CellColumn::TraceState);
                for_each_child(selection, index, links, |row, l| {
                    let cell = column.and_then(|column| find_cell(batch.link_cells(l), column));
                    collector.push_string(row, cell.map_or(&[], |cell| batch.bytes(cell.slice())))
                })?;
            }
            LinkField::Flags | LinkField::DroppedAttributesCount => {
                let is_flags = *field == LinkField::Flags;
                let cell = if is_flags {
                    CellColumn::Flags
                } else {
                    CellColumn::DroppedAttributes
                };
                let column = batch.link_cells.column(cell);
                for_each_child(selection, index, links, |row, l| {
                    collector.push_int(row, count_or_zero(batch.link_cells(l), column));
                    Ok(())
                })?;
            }
            LinkField::Attr(key) => {
                let lookup = AttributeLookup::new(batch, &batch.link_cells, key);
                for_each_child(selection, index, links, |row, l| {
                    lookup.collect_value(row, batch.link_cells(l), &mut collector)
                })?;
            }
        }
        Ok(collector.finish())
    }

    /// Returns the row of each link that points to a span other than the row's parent.
    pub fn non_parent_link_rows(&self) -> Vec<u32> {
        let batch = self.batch;
        let rows = (0..).zip(&batch.rows).filter(|_| !batch.links.is_empty());
        rows.flat_map(|(row_index, row)| {
            let links = batch
                .links
                .get(batch.row_links(row_index as usize))
                .debug_unwrap_or_default();
            let non_parent_links = links.iter().filter(|link| link.span_id != row.parent);
            non_parent_links.map(move |_| row_index)
        })
        .collect()
    }

    /// Loads one id per link, skipping links for which `id` returns `None`.
    fn link_ids<T>(
        &self,
        index: Option<u32>,
        selection: &RowSet,
        id: impl Fn(&LinkRow) -> Option<T>,
        values: fn(Vec<T>) -> LoadedValues,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let batch = self.batch;
        let mut rows = Vec::new();
        let mut ids = Vec::new();
        let links = |row| batch.row_links(row);
        for_each_child(selection, index, links, |row, l| {
            if let Some(id) = batch.links.get(l).and_then(&id) {
                rows.push(row);
                ids.push(id);
            }
            Ok(())
        })?;
        Ok((!rows.is_empty()).then_some(LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: values(ids),
        }))
    }
}

/// Calls `visit` for each event or link of each selected row, or only for the one at `index` if that is set.
fn for_each_child(
    selection: &RowSet,
    index: Option<u32>,
    items: impl Fn(usize) -> Range<usize>,
    mut visit: impl FnMut(u32, usize) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    for row in selection.iter() {
        let items = items(row as usize);
        let chosen = match index {
            None => items,
            Some(index) => {
                let position = items.start.saturating_add(index as usize);
                if position < items.end {
                    position..position + 1
                } else {
                    0..0
                }
            }
        };
        for item in chosen {
            visit(row, item)?;
        }
    }
    Ok(())
}
