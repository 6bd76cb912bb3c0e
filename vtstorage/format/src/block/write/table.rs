//! Builds a table of a block: the sparse columns of spans, events or links, and the shape of each row.

use super::columns::{BlockStreamWriter, ColumnBuilder};
use super::frequent_keys::{TableSelector, frequent_keys};
use crate::batch::{BatchCell, CellColumn, CellKind, CellTable, SpanBatch, SpilledAttribute, spilled_attributes};
use crate::block::header::{ColumnField, TableMeta};
use crate::block::layout::{RowShape, TableLayout};
use crate::codec::IntKind;
use crate::codec::ints::IntRole;
use common_model::invariant::DebugUnwrap;
use common_model::otlp::view::ValueView;
use common_model::span::weight::WEIGHT_KEY;
use hashbrown::{HashMap, HashSet, HashTable};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Maximum number of attribute columns per table, regardless of flags. Stream numbers have 16 bits, and a column takes
/// up to three streams in each of the three tables.
const MAX_ATTRIBUTE_COLUMNS: usize = 7_000;

/// Builds the sparse columns of one table, row by row.
pub(super) struct TableBuilder<'a> {
    max_columns: usize,
    /// The keys that get a column, or `None` if the first `max_columns` keys do.
    chosen_keys: Option<HashSet<&'a [u8]>>,
    columns: Vec<ColumnBuilder<'a>>,
    attrs: HashMap<&'a [u8], u16>,
    fields: Vec<(ColumnField, u16)>,
    /// The columns of the current row.
    shape: RowShape,
    spilled: Vec<u8>,
    shapes: Vec<RowShape>,
    by_shape: HashTable<u32>,
    row_shapes: Vec<u64>,
}

/// Maps the columns of a batch to those of the block. Filled lazily as cells are added.
#[derive(Clone, Debug, Default)]
pub(super) struct ColumnMap(Vec<ColumnTarget>);

#[derive(Clone, Copy, Debug, PartialEq)]
enum ColumnTarget {
    Unresolved,
    Column(u16),
    Spill,
}

impl ColumnMap {
    pub(super) fn for_table(table: &CellTable) -> Self {
        Self(vec![ColumnTarget::Unresolved; table.columns.len()])
    }
}

impl<'a> TableBuilder<'a> {
    /// Creates a builder for the table of `batches` that `table` selects.
    pub(super) fn new(
        batches: &'a [Arc<SpanBatch>],
        table: TableSelector,
        max_columns: usize,
    ) -> Result<Self, StorageError> {
        let max_columns = max_columns.min(MAX_ATTRIBUTE_COLUMNS);
        Ok(Self {
            max_columns,
            chosen_keys: frequent_keys(batches, table, max_columns)?,
            columns: Vec::new(),
            attrs: HashMap::new(),
            fields: Vec::new(),
            shape: Vec::new(),
            spilled: Vec::new(),
            shapes: Vec::new(),
            by_shape: HashTable::new(),
            row_shapes: Vec::new(),
        })
    }

    /// Adds cells to the current row.
    pub(super) fn push_cells(
        &mut self,
        batch: &'a SpanBatch,
        table: &'a CellTable,
        map: &mut ColumnMap,
        cells: &[BatchCell],
    ) {
        for cell in cells {
            let target = match map.0.get(usize::from(cell.column)) {
                Some(ColumnTarget::Unresolved) | None => self.resolve(batch, table, map, cell.column),
                Some(target) => *target,
            };
            let bytes = if cell.kind.is_byte_string() {
                batch.bytes(cell.slice())
            } else {
                &[]
            };
            match target {
                ColumnTarget::Column(column) => self.push(column, cell.kind, cell.bits(), bytes),
                _ => self.spill(batch, table, cell, bytes),
            }
        }
    }

    fn resolve(
        &mut self,
        batch: &'a SpanBatch,
        table: &'a CellTable,
        map: &mut ColumnMap,
        column: u16,
    ) -> ColumnTarget {
        let target = match table.columns.get(usize::from(column)) {
            Some(CellColumn::Attr(key)) => self.attribute_target(batch.bytes(*key), batch.string(*key)),
            Some(CellColumn::StatusMessage) => ColumnTarget::Column(self.field_column(ColumnField::StatusMessage)),
            Some(CellColumn::TraceState) => ColumnTarget::Column(self.field_column(ColumnField::TraceState)),
            Some(CellColumn::Flags) => ColumnTarget::Column(self.field_column(ColumnField::Flags)),
            Some(CellColumn::DroppedAttributes) => {
                ColumnTarget::Column(self.field_column(ColumnField::DroppedAttributes))
            }
            Some(CellColumn::DroppedEvents) => ColumnTarget::Column(self.field_column(ColumnField::DroppedEvents)),
            Some(CellColumn::DroppedLinks) => ColumnTarget::Column(self.field_column(ColumnField::DroppedLinks)),
            Some(CellColumn::Spill) | None => ColumnTarget::Spill,
        };
        if let Some(entry) = map.0.get_mut(usize::from(column)) {
            *entry = target;
        }
        target
    }

    fn attribute_target(&mut self, key: &'a [u8], name: &str) -> ColumnTarget {
        if let Some(column) = self.attrs.get(key) {
            return ColumnTarget::Column(*column);
        }
        let gets_column = match &self.chosen_keys {
            Some(chosen) => chosen.contains(key),
            None => self.attrs.len() < self.max_columns,
        };
        if !gets_column && name != WEIGHT_KEY {
            return ColumnTarget::Spill;
        }
        let column = self.add_column(ColumnField::Attr(name.to_owned()));
        self.attrs.insert(key, column);
        ColumnTarget::Column(column)
    }

    fn field_column(&mut self, field: ColumnField) -> u16 {
        if let Some((_, column)) = self.fields.iter().find(|(existing, _)| *existing == field) {
            return *column;
        }
        let column = self.add_column(field.clone());
        self.fields.push((field, column));
        column
    }

    fn add_column(&mut self, field: ColumnField) -> u16 {
        self.columns.push(ColumnBuilder::new(field));
        (self.columns.len() - 1) as u16
    }

    #[inline]
    fn push(&mut self, column: u16, kind: CellKind, bits: u64, bytes: &'a [u8]) {
        if let Some(builder) = self.columns.get_mut(usize::from(column)) {
            builder.push(kind, bits, bytes);
            self.shape.push(column);
        }
    }

    /// Adds a value of an intrinsic field to the current row.
    pub(super) fn push_field(&mut self, field: ColumnField, kind: CellKind, bits: u64, bytes: &'a [u8]) {
        let column = self.field_column(field);
        self.push(column, kind, bits, bytes);
    }

    /// Adds a cell without a dedicated column to the row's spill list.
    fn spill(&mut self, batch: &SpanBatch, table: &CellTable, cell: &BatchCell, bytes: &'a [u8]) {
        match table.columns.get(usize::from(cell.column)) {
            Some(CellColumn::Attr(key)) => batch.write_cell(batch.string(*key), cell, &mut self.spilled),
            _ if self.chosen_keys.is_some() => {
                // Parsing cannot fail, because `frequent_keys` has already parsed every list.
                for attribute in spilled_attributes(bytes).map_while(Result::ok) {
                    self.add_spilled(attribute);
                }
            }
            _ => self.spilled.extend_from_slice(bytes),
        }
    }

    /// Adds an attribute that was spilled in its batch. The block may have a column for it.
    fn add_spilled(&mut self, attribute: SpilledAttribute<'a>) {
        let target = match attribute.key {
            // A sampling weight is never spilled, so this is a repeated key, which must not count as a weight.
            WEIGHT_KEY => ColumnTarget::Spill,
            key => self.attribute_target(key.as_bytes(), key),
        };
        match target {
            // Only the first value of a repeated key goes into its column.
            ColumnTarget::Column(column) if !self.shape.contains(&column) => {
                let (bits, bytes) = match attribute.value {
                    ValueView::Empty => (0, &[][..]),
                    ValueView::Bool(value) => (u64::from(value), &[][..]),
                    ValueView::Int(value) => (value.cast_unsigned(), &[][..]),
                    ValueView::Double(value) => (value.to_bits(), &[][..]),
                    ValueView::Str(text) => (0, text.as_bytes()),
                    ValueView::Bytes(bytes) | ValueView::Array(bytes) | ValueView::Map(bytes) => (0, bytes),
                };
                self.push(column, CellKind::from_value(&attribute.value), bits, bytes);
            }
            _ => attribute.append_to(&mut self.spilled),
        }
    }

    /// Finishes the current row.
    pub(super) fn end_row(&mut self) {
        if !self.spilled.is_empty() {
            let column = self.field_column(ColumnField::Spill);
            let bytes = std::mem::take(&mut self.spilled);
            if let Some(builder) = self.columns.get_mut(usize::from(column)) {
                builder.push_owned(CellKind::Map, bytes);
                self.shape.push(column);
            }
        }
        let hash = shape_hash(&self.shape);
        let shapes = &self.shapes;
        let shape = &self.shape;
        let found = self
            .by_shape
            .find(hash, |c| shapes.get(*c as usize).is_some_and(|s| s == shape))
            .copied();
        let code = found.unwrap_or_else(|| {
            let code = self.shapes.len() as u32;
            self.shapes.push(self.shape.clone());
            let shapes = &self.shapes;
            self.by_shape.insert_unique(hash, code, |c| {
                shapes.get(*c as usize).map(|s| shape_hash(s)).debug_unwrap_or_default()
            });
            code
        });
        self.row_shapes.push(u64::from(code));
        self.shape.clear();
    }

    /// Encodes all columns.
    pub(super) fn encode(self, streams: &mut BlockStreamWriter) -> Result<TableMeta, StorageError> {
        let rows = self.row_shapes.len() as u32;
        let shapes = streams.write_ints(IntKind::Unsigned, IntRole::Codes, &self.row_shapes)?;
        let layout = TableLayout::new(self.shapes, self.columns.len(), &self.row_shapes);
        let layout = layout.to_bytes()?;
        let layout = streams.write_blob(&layout);
        let mut columns = Vec::with_capacity(self.columns.len());
        for column in self.columns {
            columns.push(match column.field {
                ColumnField::ExternalParent | ColumnField::LinkSpan => column.encode_fixed(8, streams),
                ColumnField::LinkTrace => column.encode_fixed(16, streams),
                _ => column.encode(streams)?.meta,
            });
        }
        Ok(TableMeta {
            rows,
            shapes,
            layout,
            columns,
        })
    }
}

fn shape_hash(shape: &[u16]) -> u64 {
    shape.iter().fold(0x9e37_79b9_7f4a_7c15, |hash: u64, column| {
        (hash ^ u64::from(*column))
            .wrapping_mul(0x2545_f491_4f6c_dd1d)
            .rotate_left(23)
    })
}
