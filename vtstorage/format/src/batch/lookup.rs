//! Looks up attribute values in the cells of a span, event or link, including values nested in maps.

use super::collector::ColumnCollector;
use super::{BatchCell, CellColumn, CellKind, CellTable, SpanBatch};
use common_model::otlp::view::{AttrView, ValueView};
use common_model::otlp::wire::{ProtobufError, ProtobufReader};
use common_model::value::map_keys;
use memchr::memmem::Finder;
use vtstorage_disk::error::StorageError;

impl CellTable {
    /// Returns the column index of an intrinsic field.
    pub(super) fn column(&self, field: CellColumn) -> Option<u16> {
        self.columns
            .iter()
            .position(|c| *c == field)
            .and_then(|index| u16::try_from(index).ok())
    }
}

/// Looks up the value of one attribute key in the cells of a span, event or link.
pub(super) struct AttributeLookup<'a, 'k> {
    batch: &'a SpanBatch,
    direct: KeyLocation<'k>,
    /// Map attributes that may contain the key, each with the remaining path inside the map.
    maps: Vec<(KeyLocation<'k>, &'k str)>,
}

/// The columns that may hold the values of a key.
struct KeyLocation<'k> {
    key: &'k str,
    column: Option<u16>,
    /// The spill column, and a substring searcher for the key that rules out most spill lists without parsing them.
    spill: Option<(u16, Finder<'k>)>,
}

impl<'a, 'k> AttributeLookup<'a, 'k> {
    pub(super) fn new(batch: &'a SpanBatch, table: &CellTable, key: &'k str) -> Self {
        let maps = map_keys(key).map(|(map, inner)| (KeyLocation::new(batch, table, map), inner));
        Self {
            batch,
            direct: KeyLocation::new(batch, table, key),
            maps: maps.filter(|(location, _)| location.may_exist()).collect(),
        }
    }

    pub(super) fn may_exist(&self) -> bool {
        self.direct.may_exist() || !self.maps.is_empty()
    }

    /// Adds the key's value in `row` to `collector`. If the key is repeated, uses the first value.
    pub(super) fn collect_value(
        &self,
        row: u32,
        cells: &[BatchCell],
        gather: &mut ColumnCollector,
    ) -> Result<(), StorageError> {
        if let Some(cell) = self.direct.column.and_then(|column| find_cell(cells, column)) {
            let bytes = if cell.kind.is_byte_string() {
                self.batch.bytes(cell.slice())
            } else {
                &[]
            };
            return gather.push_cell(row, cell.kind, cell.bits(), bytes);
        }
        if let Some(value) = self.direct.find_spilled(self.batch, cells)? {
            return gather.push_view(row, &value);
        }
        for (location, inner) in &self.maps {
            if let Some(map) = location.find_map(self.batch, cells)?
                && let Some(value) = find_path_in_list(map, inner)?
            {
                return gather.push_view(row, &value);
            }
        }
        Ok(())
    }
}

impl<'k> KeyLocation<'k> {
    fn new(batch: &SpanBatch, table: &CellTable, key: &'k str) -> Self {
        let is_key = |c: &CellColumn| matches!(c, CellColumn::Attr(text) if batch.bytes(*text) == key.as_bytes());
        let column = table.columns.iter().position(is_key);
        Self {
            key,
            column: column.and_then(|index| u16::try_from(index).ok()),
            spill: table.column(CellColumn::Spill).map(|spill| (spill, Finder::new(key))),
        }
    }

    fn may_exist(&self) -> bool {
        self.column.is_some() || self.spill.is_some()
    }

    fn find_spilled<'a>(
        &self,
        batch: &'a SpanBatch,
        cells: &[BatchCell],
    ) -> Result<Option<ValueView<'a>>, ProtobufError> {
        let Some((column, finder)) = &self.spill else {
            return Ok(None);
        };
        match find_cell(cells, *column).map(|cell| batch.bytes(cell.slice())) {
            Some(list) if finder.find(list).is_some() => find_in_list(list, self.key),
            _ => Ok(None),
        }
    }

    /// Returns the encoded `KeyValueList` if the key's value is a map.
    fn find_map<'a>(&self, batch: &'a SpanBatch, cells: &[BatchCell]) -> Result<Option<&'a [u8]>, ProtobufError> {
        match self.column.and_then(|column| find_cell(cells, column)) {
            Some(cell) if cell.kind == CellKind::Map => Ok(Some(batch.bytes(cell.slice()))),
            Some(_) => Ok(None),
            None => Ok(match self.find_spilled(batch, cells)? {
                Some(ValueView::Map(map)) => Some(map),
                _ => None,
            }),
        }
    }
}

/// Like [`common_model::value::find_path`], for borrowed attributes.
pub(super) fn find_path<'a>(attributes: &[AttrView<'a>], key: &str) -> Result<Option<ValueView<'a>>, ProtobufError> {
    let find = |key: &str| attributes.iter().find(|attr| attr.key == key).map(|attr| attr.value);
    if let Some(value) = find(key) {
        return Ok(Some(value));
    }
    for (map, inner) in map_keys(key) {
        if let Some(ValueView::Map(map)) = find(map)
            && let Some(value) = find_path_in_list(map, inner)?
        {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// Like [`common_model::value::find_path`], for an encoded `KeyValueList`.
fn find_path_in_list<'a>(list: &'a [u8], key: &str) -> Result<Option<ValueView<'a>>, ProtobufError> {
    if let Some(value) = find_in_list(list, key)? {
        return Ok(Some(value));
    }
    for (map, inner) in map_keys(key) {
        if let Some(ValueView::Map(map)) = find_in_list(list, map)?
            && let Some(value) = find_path_in_list(map, inner)?
        {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// Returns the first value of `key` in an encoded `KeyValueList`.
fn find_in_list<'a>(list: &'a [u8], key: &str) -> Result<Option<ValueView<'a>>, ProtobufError> {
    let mut fields = ProtobufReader::new(list);
    while let Some(field) = fields.next_field()? {
        if field.number == 1 {
            let attr = AttrView::read(field.bytes()?)?;
            if attr.key == key {
                return Ok(Some(attr.value));
            }
        }
    }
    Ok(None)
}

#[inline]
pub(super) fn find_cell(cells: &[BatchCell], column: u16) -> Option<&BatchCell> {
    cells.iter().find(|cell| cell.column == column)
}

/// Returns the low 32 bits of a cell. Counts and flags are 32 bits wide.
pub(super) fn low32(cell: &BatchCell) -> i64 {
    (cell.bits() & 0xffff_ffff) as i64
}

/// Returns the count or flags stored in `column`, or 0 if the row has no such cell.
pub(super) fn count_or_zero(cells: &[BatchCell], column: Option<u16>) -> i64 {
    column.and_then(|column| find_cell(cells, column)).map_or(0, low32)
}
