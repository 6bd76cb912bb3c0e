//! Extracts the intrinsic (non-attribute) fields from the cells of a span, event or link.

use super::{ArenaSlice, BatchCell, CellColumn, CellKind, CellTable};
use vtstorage_disk::error::StorageError;

/// Intrinsic fields that most rows do not have. A missing field is empty or 0.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CellFields {
    pub(super) status_message: ArenaSlice,
    pub(super) trace_state: ArenaSlice,
    pub(super) flags: u32,
    pub(super) dropped_attributes: u32,
    pub(super) dropped_events: u32,
    pub(super) dropped_links: u32,
}

impl CellFields {
    /// Reads the cells of a row. Calls `on_attribute` for each cell that holds an attribute or a list of spilled
    /// attributes.
    ///
    /// # Errors
    /// Fails if `on_attribute` fails, or if a cell refers to an unknown column.
    #[inline]
    pub(super) fn read<'c>(
        table: &'c CellTable,
        cells: &'c [BatchCell],
        mut on_attribute: impl FnMut(&'c CellColumn, &'c BatchCell) -> Result<(), StorageError>,
    ) -> Result<Self, StorageError> {
        let mut fields = Self::default();
        for cell in cells {
            match table.columns.get(usize::from(cell.column)) {
                Some(column) if is_attribute(column, cell) => on_attribute(column, cell)?,
                Some(CellColumn::Attr(_) | CellColumn::Spill) => {}
                Some(CellColumn::StatusMessage) => fields.status_message = cell.slice(),
                Some(CellColumn::TraceState) => fields.trace_state = cell.slice(),
                Some(CellColumn::Flags) => fields.flags = low32(cell),
                Some(CellColumn::DroppedAttributes) => fields.dropped_attributes = low32(cell),
                Some(CellColumn::DroppedEvents) => fields.dropped_events = low32(cell),
                Some(CellColumn::DroppedLinks) => fields.dropped_links = low32(cell),
                None => return Err(StorageError::corrupt("batch", "no such column")),
            }
        }
        Ok(fields)
    }
}

/// True if the cell holds an attribute or a list of spilled attributes.
pub(super) fn is_attribute(column: &CellColumn, cell: &BatchCell) -> bool {
    match column {
        CellColumn::Attr(_) => true,
        CellColumn::Spill => cell.kind == CellKind::Map,
        _ => false,
    }
}

fn low32(cell: &BatchCell) -> u32 {
    (cell.bits() & 0xffff_ffff) as u32
}
