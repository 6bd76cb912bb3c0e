//! Collects the values of a column whose type is not known in advance.

use super::{CellKind, decode_byte_string};
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, StringList};
use common_model::otlp::decode;
use common_model::otlp::view::ValueView;
use common_model::value::AttrValue;
use vtstorage_disk::error::StorageError;

/// Collects values and their row numbers. The values stay in a typed vector as long as they all have the same type.
#[derive(Debug, Default)]
pub(super) struct ColumnCollector {
    rows: Vec<u32>,
    values: Option<CollectedValues>,
}

/// The values collected so far.
#[derive(Debug)]
enum CollectedValues {
    Str(StringList),
    Int(Vec<i64>),
    Double(Vec<f64>),
    Bool(Vec<bool>),
    Mixed(Vec<AttrValue>),
}

impl ColumnCollector {
    pub(super) fn push_string(&mut self, row: u32, text: &[u8]) -> Result<(), StorageError> {
        self.rows.push(row);
        match self
            .values
            .get_or_insert_with(|| CollectedValues::Str(StringList::default()))
        {
            CollectedValues::Str(texts) => texts.push(text),
            _ => self.push_mixed(decode_byte_string(CellKind::Str, text)?),
        }
        Ok(())
    }

    pub(super) fn push_int(&mut self, row: u32, int: i64) {
        self.rows.push(row);
        match self.values.get_or_insert_with(|| CollectedValues::Int(Vec::new())) {
            CollectedValues::Int(ints) => ints.push(int),
            _ => self.push_mixed(AttrValue::Int(int)),
        }
    }

    fn push_double(&mut self, row: u32, double: f64) {
        self.rows.push(row);
        match self.values.get_or_insert_with(|| CollectedValues::Double(Vec::new())) {
            CollectedValues::Double(doubles) => doubles.push(double),
            _ => self.push_mixed(AttrValue::Double(double)),
        }
    }

    fn push_bool(&mut self, row: u32, bool: bool) {
        self.rows.push(row);
        match self.values.get_or_insert_with(|| CollectedValues::Bool(Vec::new())) {
            CollectedValues::Bool(bools) => bools.push(bool),
            _ => self.push_mixed(AttrValue::Bool(bool)),
        }
    }

    fn push_other(&mut self, row: u32, value: AttrValue) {
        self.rows.push(row);
        self.push_mixed(value);
    }

    /// Adds a value that is borrowed from an OTLP message.
    pub(super) fn push_view(&mut self, row: u32, value: &ValueView<'_>) -> Result<(), StorageError> {
        match *value {
            ValueView::Str(text) => self.push_string(row, text.as_bytes())?,
            ValueView::Bool(bool) => self.push_bool(row, bool),
            ValueView::Int(int) => self.push_int(row, int),
            ValueView::Double(double) => self.push_double(row, double),
            ref other => self.push_other(row, decode::value(other)?),
        }
        Ok(())
    }

    /// Adds a value in its cell representation: `bits` for a number, `bytes` for a byte string.
    pub(super) fn push_cell(&mut self, row: u32, kind: CellKind, bits: u64, bytes: &[u8]) -> Result<(), StorageError> {
        match kind {
            CellKind::Str => self.push_string(row, bytes)?,
            CellKind::Bool => self.push_bool(row, bits != 0),
            CellKind::Int => self.push_int(row, bits.cast_signed()),
            CellKind::Double => self.push_double(row, f64::from_bits(bits)),
            CellKind::Empty => self.push_other(row, AttrValue::Empty),
            CellKind::Bytes | CellKind::Array | CellKind::Map => self.push_other(row, decode_byte_string(kind, bytes)?),
        }
        Ok(())
    }

    fn push_mixed(&mut self, value: AttrValue) {
        let mut values = match self.values.take() {
            None => Vec::new(),
            Some(values) => into_attr_values(values),
        };
        values.push(value);
        self.values = Some(CollectedValues::Mixed(values));
    }

    /// Returns the collected column, or `None` if it is empty.
    pub(super) fn finish(self) -> Option<LoadedColumn> {
        self.values.map(|values| LoadedColumn {
            rows: LoadedRows::Sparse(self.rows),
            values: match values {
                CollectedValues::Str(texts) => LoadedValues::Str(texts.into()),
                CollectedValues::Int(ints) => LoadedValues::Int(ints.into()),
                CollectedValues::Double(doubles) => LoadedValues::Double(doubles),
                CollectedValues::Bool(bools) => LoadedValues::Bool(bools),
                CollectedValues::Mixed(values) => LoadedValues::Mixed(values),
            },
        })
    }
}

/// Converts typed values into individual `AttrValue`s.
fn into_attr_values(values: CollectedValues) -> Vec<AttrValue> {
    match values {
        CollectedValues::Str(texts) => texts
            .iter()
            .map(|t| String::from_utf8_lossy(t).into_owned().into())
            .collect(),
        CollectedValues::Int(ints) => ints.into_iter().map(AttrValue::Int).collect(),
        CollectedValues::Double(doubles) => doubles.into_iter().map(AttrValue::Double).collect(),
        CollectedValues::Bool(bools) => bools.into_iter().map(AttrValue::Bool).collect(),
        CollectedValues::Mixed(values) => values,
    }
}
