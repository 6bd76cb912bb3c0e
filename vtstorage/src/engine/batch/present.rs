//! Which attributes the spans of a batch have.

use super::{BatchRows, Cell, CellColumn, CellKind, CellTable, SpanReader};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use common::query::{Column, own_attributes};
use std::collections::BTreeSet;

impl BatchRows<'_> {
    /// The attributes of spans, events and links that `wanted` rows may have.
    pub fn attributes(&self, wanted: &RowSet) -> Result<BTreeSet<Column>, StorageError> {
        let batch = self.batch;
        let mut found: BTreeSet<Column> = self.keys(&batch.spans).map(Column::span).collect();
        found.extend(self.keys(&batch.event_cells).map(Column::event));
        found.extend(self.keys(&batch.link_cells).map(Column::link));
        // Only the span itself tells the keys of what has no column of its own.
        let mut reader = SpanReader::new(batch);
        for row in wanted.iter().map(|row| row as usize) {
            let of_event = |event| hides_keys(&batch.event_cells, batch.event_cells(event));
            let of_link = |link| hides_keys(&batch.link_cells, batch.link_cells(link));
            if hides_keys(&batch.spans, batch.row_cells(row))
                || batch.row_events(row).any(of_event)
                || batch.row_links(row).any(of_link)
            {
                found.extend(own_attributes(&reader.span(row)?));
            }
        }
        Ok(found)
    }

    fn keys(&self, table: &CellTable) -> impl Iterator<Item = &str> {
        table.columns.iter().filter_map(|column| match column {
            CellColumn::Attr(key) => Some(self.batch.text(*key)),
            _ => None,
        })
    }
}

/// Whether some cells have keys that are no columns of their table.
fn hides_keys(table: &CellTable, cells: &[Cell]) -> bool {
    let is_spill = |cell: &Cell| matches!(table.columns.get(cell.column as usize), Some(CellColumn::Spill));
    cells.iter().any(|cell| cell.kind == CellKind::Map || is_spill(cell))
}
