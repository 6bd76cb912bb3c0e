//! Maps attribute keys to column indexes while a batch is decoded. Spans from one library have the same keys in the
//! same order, so the interner first tries the column that followed the previous column last time. It rarely needs to
//! hash a key.

use super::arena::bytes_equal;
use super::{ArenaSlice, CellColumn};
use common_model::invariant::DebugUnwrap;
use common_model::otlp::wire::ProtobufError;
use common_model::span::weight::WEIGHT_KEY;
use hashbrown::HashTable;
use rapidhash::v3::rapidhash_v3;

/// Assigns the column indexes of one table (spans, events or links) of a batch under construction.
#[derive(Debug, Default)]
pub(super) struct ColumnInterner<'a> {
    keys: Vec<&'a [u8]>,
    columns: Vec<CellColumn>,
    by_key: HashTable<u16>,
    fields: Vec<(CellColumn, u16)>,
    /// For each column, the column that followed it last time. `first_column` is the same prediction for the start of a
    /// row.
    next_column: Vec<u16>,
    first_column: u16,
    previous: Option<u16>,
}

const NO_COLUMN: u16 = u16::MAX;

/// Maximum number of attribute columns. A few indexes are reserved for the intrinsic fields.
const MAX_ATTRIBUTE_COLUMNS: usize = NO_COLUMN as usize - 16;

impl<'a> ColumnInterner<'a> {
    pub(super) fn new() -> Self {
        Self {
            first_column: NO_COLUMN,
            ..Self::default()
        }
    }

    /// Must be called before the keys of each row.
    pub(super) fn begin_row(&mut self) {
        self.previous = None;
    }

    /// Returns the column of an attribute, or `None` if a new column would exceed `limit`. For a new key, calls
    /// `store_key` to validate and store it.
    #[inline]
    pub(super) fn intern_attribute(
        &mut self,
        key: &'a [u8],
        limit: usize,
        store_key: impl FnOnce() -> Result<ArenaSlice, ProtobufError>,
    ) -> Result<Option<u16>, ProtobufError> {
        let guess = match self.previous {
            Some(previous) => self.next_column.get(previous as usize).copied().unwrap_or(NO_COLUMN),
            None => self.first_column,
        };
        let column = match self.keys.get(guess as usize) {
            Some(predicted_key) if bytes_equal(predicted_key, key) => Some(guess),
            _ => self.find_or_insert(key, limit, store_key)?,
        };
        if column.is_some() {
            self.previous = column;
        }
        Ok(column)
    }

    fn find_or_insert(
        &mut self,
        key: &'a [u8],
        limit: usize,
        store_key: impl FnOnce() -> Result<ArenaSlice, ProtobufError>,
    ) -> Result<Option<u16>, ProtobufError> {
        let hash = rapidhash_v3(key);
        let keys = &self.keys;
        let found = self
            .by_key
            .find(hash, |c| keys.get(*c as usize).is_some_and(|k| bytes_equal(k, key)))
            .copied();
        let column = match found {
            Some(column) => column,
            None => {
                if self.columns.len() >= limit.min(MAX_ATTRIBUTE_COLUMNS) && key != WEIGHT_KEY.as_bytes() {
                    return Ok(None);
                }
                let Some(column) = self.add(key, CellColumn::Attr(store_key()?)) else {
                    return Ok(None);
                };
                let keys = &self.keys;
                self.by_key.insert_unique(hash, column, |c| {
                    rapidhash_v3(keys.get(*c as usize).copied().debug_unwrap_or_default())
                });
                column
            }
        };
        match self.previous.and_then(|p| self.next_column.get_mut(p as usize)) {
            Some(next) => *next = column,
            None => self.first_column = column,
        }
        Ok(Some(column))
    }

    /// Returns the column of an intrinsic field. The column limit does not apply, because there are only a few such
    /// fields.
    pub(super) fn intern_field(&mut self, field: CellColumn) -> u16 {
        if let Some((_, column)) = self.fields.iter().find(|(f, _)| *f == field) {
            return *column;
        }
        let column = self.add(&[], field).unwrap_or(NO_COLUMN - 1);
        self.fields.push((field, column));
        column
    }

    fn add(&mut self, key: &'a [u8], column: CellColumn) -> Option<u16> {
        let number = u16::try_from(self.columns.len()).ok()?;
        self.columns.push(column);
        self.keys.push(key);
        self.next_column.push(NO_COLUMN);
        Some(number)
    }

    pub(super) fn into_columns(self) -> Vec<CellColumn> {
        self.columns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_maps_to_same_column_in_any_order() {
        let mut interner = ColumnInterner::new();
        let slice = ArenaSlice::default();
        let mut row = |keys: &[&'static str]| {
            interner.begin_row();
            keys.iter()
                .map(|k| {
                    interner
                        .intern_attribute(k.as_bytes(), 3, || Ok(slice))
                        .unwrap()
                        .unwrap_or(NO_COLUMN)
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(row(&["a", "b", "c"]), [0, 1, 2]);
        assert_eq!(row(&["c", "a", "b"]), [2, 0, 1]);
        assert_eq!(row(&["a", "d", "c"]), [0, NO_COLUMN, 2]);
        assert_eq!(interner.intern_field(CellColumn::Flags), 3);
        assert_eq!(interner.intern_field(CellColumn::Flags), 3);
        interner.begin_row();
        assert_eq!(
            interner.intern_attribute(b"", 9, || Ok(slice)).unwrap(),
            Some(4),
            "an empty key is not an intrinsic field"
        );
    }
}
