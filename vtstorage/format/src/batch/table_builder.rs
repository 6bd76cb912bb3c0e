//! Builds the sparse columns of a batch's spans, events or links while a request is decoded.

use super::arena::{RecentStringCache, StringArena};
use super::intern::ColumnInterner;
use super::{ArenaSlice, BatchCell, CellColumn, CellKind, CellTable, CellValue};
use common_model::otlp::fast_path::{self, FastPathValue};
use common_model::otlp::view::{AttrView, MAX_VALUE_DEPTH, ValueView};
use common_model::otlp::wire::ProtobufError;

/// Initial column capacity. Few requests have more distinct span attribute keys.
const INITIAL_COLUMN_CAPACITY: usize = 64;

/// Limits that apply when a request is decoded into a batch.
#[derive(Clone, Copy, Debug)]
pub struct DecodeLimits {
    /// Maximum number of attribute columns per table. Further keys go to the spill column.
    pub max_columns: usize,
}

impl Default for DecodeLimits {
    fn default() -> Self {
        Self { max_columns: 1_024 }
    }
}

/// Per-column state of a table under construction.
#[derive(Clone)]
struct ColumnDecodeState {
    /// The last row with a value in this column. Used to detect keys that repeat within a row.
    last_row: u32,
    recent: RecentStringCache,
}

/// Builds the columns and cells of one table (spans, events or links).
pub(super) struct CellTableBuilder<'a> {
    interner: ColumnInterner<'a>,
    cells: Vec<BatchCell>,
    columns: Vec<ColumnDecodeState>,
    /// The current row's attributes that have no dedicated column, each as an encoded `KeyValue`.
    spill: Vec<&'a [u8]>,
}

impl<'a> CellTableBuilder<'a> {
    pub(super) fn new() -> Self {
        Self {
            interner: ColumnInterner::new(),
            cells: Vec::new(),
            columns: Vec::new(),
            spill: Vec::new(),
        }
    }

    /// Reserves capacity for `cells` cells and for a typical number of columns.
    pub(super) fn reserve(&mut self, cells: usize) {
        self.cells.reserve(cells);
        self.columns.reserve(INITIAL_COLUMN_CAPACITY);
    }

    /// Must be called before the attributes of each row.
    #[inline]
    pub(super) fn begin_row(&mut self) {
        self.interner.begin_row();
    }

    /// Adds an encoded `KeyValue` to `row`, which must be the current row.
    #[inline]
    pub(super) fn push_attribute(
        &mut self,
        row: u32,
        message: &'a [u8],
        limits: DecodeLimits,
        arena: &mut StringArena,
    ) -> Result<(), ProtobufError> {
        let Some((key, value)) = fast_path::key_value(message) else {
            return self.push_attribute_slow(row, message, limits, arena);
        };
        let Some(column) = self.column_or_spill(row, key, message, limits, arena)? else {
            return Ok(());
        };
        let scalar = match FastPathValue::parse(value) {
            Some(FastPathValue::Text(text)) => {
                CellValue::ByteString(CellKind::Str, self.store_string(column, text, arena)?)
            }
            Some(FastPathValue::Bool(value)) => CellValue::Bool(value),
            Some(FastPathValue::Int(value)) => CellValue::Int(value),
            Some(FastPathValue::Double(value)) => CellValue::Double(value),
            None => return self.push_value(column, ValueView::read(value)?, arena),
        };
        self.cells.push(BatchCell::new(column, scalar));
        Ok(())
    }

    /// Slow path for attributes in any valid encoding.
    #[inline(never)]
    fn push_attribute_slow(
        &mut self,
        row: u32,
        message: &'a [u8],
        limits: DecodeLimits,
        arena: &mut StringArena,
    ) -> Result<(), ProtobufError> {
        let attr = AttrView::read(message)?;
        if let Some(column) = self.column_or_spill(row, attr.key.as_bytes(), message, limits, arena)? {
            self.push_value(column, attr.value, arena)?;
        }
        Ok(())
    }

    /// Returns the column of an attribute. If it gets none, spills the attribute and returns `None`.
    #[inline]
    fn column_or_spill(
        &mut self,
        row: u32,
        key: &'a [u8],
        message: &'a [u8],
        limits: DecodeLimits,
        arena: &mut StringArena,
    ) -> Result<Option<u16>, ProtobufError> {
        let column = self
            .interner
            .intern_attribute(key, limits.max_columns, || arena.add_utf8(key))?;
        if let Some(column) = column {
            let index = usize::from(column);
            if index >= self.columns.len() {
                let recent = RecentStringCache::default();
                self.columns.resize(
                    index + 1,
                    ColumnDecodeState {
                        last_row: u32::MAX,
                        recent,
                    },
                );
            }
            if let Some(state) = self.columns.get_mut(index)
                && std::mem::replace(&mut state.last_row, row) != row
            {
                return Ok(Some(column));
            }
        }
        self.spill.push(message);
        Ok(None)
    }

    #[inline]
    fn store_string(&mut self, column: u16, text: &[u8], arena: &mut StringArena) -> Result<ArenaSlice, ProtobufError> {
        match self.columns.get_mut(usize::from(column)) {
            Some(column) => arena.add_deduplicated(&mut column.recent, text),
            None => arena.add_utf8(text),
        }
    }

    /// Adds a cell for a value of any type.
    #[inline(never)]
    fn push_value(&mut self, column: u16, value: ValueView<'_>, arena: &mut StringArena) -> Result<(), ProtobufError> {
        value.check(MAX_VALUE_DEPTH)?;
        let scalar = match value {
            ValueView::Empty => CellValue::Empty,
            ValueView::Bool(b) => CellValue::Bool(b),
            ValueView::Int(i) => CellValue::Int(i),
            ValueView::Double(d) => CellValue::Double(d),
            ValueView::Str(s) => CellValue::ByteString(CellKind::Str, self.store_string(column, s.as_bytes(), arena)?),
            ValueView::Bytes(b) => CellValue::ByteString(CellKind::Bytes, arena.add(b)),
            ValueView::Array(list) => CellValue::ByteString(CellKind::Array, arena.add(list)),
            ValueView::Map(list) => CellValue::ByteString(CellKind::Map, arena.add(list)),
        };
        self.cells.push(BatchCell::new(column, scalar));
        Ok(())
    }

    /// Finishes the attributes of a row by putting the spilled ones into a single cell.
    #[inline]
    pub(super) fn end_attributes(&mut self, arena: &mut StringArena) -> Result<(), ProtobufError> {
        if self.spill.is_empty() {
            Ok(())
        } else {
            self.flush_spill(arena)
        }
    }

    #[inline(never)]
    fn flush_spill(&mut self, arena: &mut StringArena) -> Result<(), ProtobufError> {
        let mut list = Vec::new();
        for message in self.spill.drain(..) {
            let attr = AttrView::read(message)?;
            attr.value.check(MAX_VALUE_DEPTH)?;
            super::spans::write_attribute(&attr, &mut list);
        }
        let text = arena.add(&list);
        self.push_field(CellColumn::Spill, CellValue::ByteString(CellKind::Map, text));
        Ok(())
    }

    fn push_field(&mut self, field: CellColumn, value: CellValue) {
        let column = self.interner.intern_field(field);
        self.cells.push(BatchCell::new(column, value));
    }

    /// Adds a string field unless it is empty.
    #[inline]
    pub(super) fn push_string_field(
        &mut self,
        field: CellColumn,
        text: &[u8],
        arena: &mut StringArena,
    ) -> Result<(), ProtobufError> {
        if !text.is_empty() {
            let text = arena.add_utf8(text)?;
            self.push_field(field, CellValue::ByteString(CellKind::Str, text));
        }
        Ok(())
    }

    #[inline]
    pub(super) fn push_count_field(&mut self, field: CellColumn, count: u32) {
        if count != 0 {
            self.push_field(field, CellValue::Int(i64::from(count)));
        }
    }

    pub(super) fn cell_count(&self) -> u32 {
        self.cells.len() as u32
    }

    pub(super) fn into_table(mut self) -> CellTable {
        self.cells.shrink_to_fit();
        CellTable {
            columns: self.interner.into_columns(),
            cells: self.cells,
        }
    }
}
