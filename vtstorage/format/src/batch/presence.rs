//! Lists the attribute columns that are present in a batch.

use super::{BatchCell, BatchRows, CellColumn, CellKind, CellTable, SpanReader};
use crate::rows::RowSet;
use common_plan::query::{Column, span_event_and_link_attributes};
use std::collections::BTreeSet;
use vtstorage_disk::error::StorageError;

impl BatchRows<'_> {
    /// Returns the span, event and link attributes that the selected rows may have.
    pub fn attribute_columns(&self, selection: &RowSet) -> Result<BTreeSet<Column>, StorageError> {
        let batch = self.batch;
        let mut found: BTreeSet<Column> = self.keys(&batch.spans).map(Column::span).collect();
        found.extend(self.keys(&batch.event_cells).map(Column::event));
        found.extend(self.keys(&batch.link_cells).map(Column::link));
        // Keys without a dedicated column can only be found by decoding the span.
        let mut reader = SpanReader::new(batch);
        for row in selection.iter().map(|row| row as usize) {
            let event_has_nested_keys = |event| has_nested_keys(&batch.event_cells, batch.event_cells(event));
            let link_has_nested_keys = |link| has_nested_keys(&batch.link_cells, batch.link_cells(link));
            if has_nested_keys(&batch.spans, batch.row_cells(row))
                || batch.row_events(row).any(event_has_nested_keys)
                || batch.row_links(row).any(link_has_nested_keys)
            {
                found.extend(span_event_and_link_attributes(&reader.span(row)?));
            }
        }
        Ok(found)
    }

    fn keys(&self, table: &CellTable) -> impl Iterator<Item = &str> {
        table.columns.iter().filter_map(|column| match column {
            CellColumn::Attr(key) => Some(self.batch.string(*key)),
            _ => None,
        })
    }
}

/// True if a cell holds keys that are not columns of the table: it is a map or a spill list.
fn has_nested_keys(table: &CellTable, cells: &[BatchCell]) -> bool {
    let is_spill = |cell: &BatchCell| matches!(table.columns.get(cell.column as usize), Some(CellColumn::Spill));
    cells.iter().any(|cell| cell.kind == CellKind::Map || is_spill(cell))
}
