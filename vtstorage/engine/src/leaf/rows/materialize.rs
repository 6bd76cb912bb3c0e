//! Builds result batches from rows.

use super::source::SourceReader;
use common_model::invariant::DebugUnwrap;
use common_model::value::AttrValue;
use common_plan::query::{Column, ColumnRows, ResultRowBatch, RowValues};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::compact_ints::CompactInts;
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, RowSource, StringList};

/// Materializes rows as spans. Also returns their approximate size in bytes.
pub(super) fn read_spans(
    reader: &mut SourceReader<'_, '_>,
    rows: &[u32],
) -> Result<(ResultRowBatch, usize), StorageError> {
    let (spans, bytes) = reader.spans(rows)?;
    Ok((ResultRowBatch::Spans(spans), bytes))
}

/// Materializes columns of `rows`, which must be sorted ascending. Also returns their approximate size in bytes.
pub(super) fn read_columns(
    source: &mut dyn RowSource,
    columns: &[Column],
    rows: &[u32],
) -> Result<(ResultRowBatch, usize), StorageError> {
    Ok(LoadedProjection::load(source, columns, rows)?.materialize(rows))
}

/// Columns that are loaded once for several result parts.
pub(super) struct LoadedProjection {
    row_count: u32,
    columns: Vec<Option<LoadedColumn>>,
}

impl LoadedProjection {
    pub(super) fn load(source: &mut dyn RowSource, columns: &[Column], rows: &[u32]) -> Result<Self, StorageError> {
        let row_count = source.row_count();
        let selection = to_row_set(row_count, rows);
        let loaded = columns.iter().map(|column| source.load(column, &selection));
        Ok(Self {
            row_count,
            columns: loaded.collect::<Result<_, _>>()?,
        })
    }

    /// Like [`read_columns`], for some of the loaded rows.
    pub(super) fn materialize(&self, rows: &[u32]) -> (ResultRowBatch, usize) {
        let selection = to_row_set(self.row_count, rows);
        let values_of = |column: &Option<LoadedColumn>| match column {
            None => RowValues::Values(vec![None; rows.len()]),
            Some(loaded) => row_values(loaded, &selection),
        };
        let columns: Vec<RowValues> = self.columns.iter().map(values_of).collect();
        let bytes = columns.iter().map(RowValues::memory_bytes).sum();
        let part = ColumnRows {
            len: rows.len(),
            columns,
        };
        (ResultRowBatch::Columns(part), bytes)
    }
}

fn to_row_set(row_count: u32, rows: &[u32]) -> RowSet {
    let mut set = RowSet::empty(row_count);
    rows.iter().for_each(|row| set.insert(*row));
    set
}

fn row_values(loaded: &LoadedColumn, selection: &RowSet) -> RowValues {
    let selected = SelectedValues {
        rows: &loaded.rows,
        selection,
    };
    match &loaded.values {
        LoadedValues::Const {
            value: AttrValue::Str(text),
            count,
        } => RowValues::Dict {
            values: vec![text.clone()],
            codes: selected.values(*count, |_| Some(0)),
        },
        LoadedValues::Const { value, count } => RowValues::Values(selected.values(*count, |_| Some(value.clone()))),
        LoadedValues::Dict { dict, codes } => dictionary(dict, codes, &selected),
        LoadedValues::Str(strings) => selected.map_indexes(strings.len(), |i| as_str(strings.get(i)).into()),
        LoadedValues::Int(ints) => selected.map_indexes(ints.len(), |i| {
            AttrValue::Int(ints.get(i).debug_unwrap_or_default().cast_signed())
        }),
        LoadedValues::UInt(ints) => selected.map_indexes(ints.len(), |i| {
            let int = ints.get(i).debug_unwrap_or_default();
            i64::try_from(int).map_or_else(|_| int.to_string().into(), AttrValue::Int)
        }),
        LoadedValues::Double(doubles) => selected.map_values(doubles, |double| AttrValue::Double(*double)),
        LoadedValues::Bool(bools) => selected.map_values(bools, |bool| AttrValue::Bool(*bool)),
        LoadedValues::TraceIds(ids) => selected.map_values(ids, |id| id.to_string().into()),
        LoadedValues::SpanIds(ids) => selected.map_values(ids, |id| id.to_string().into()),
        LoadedValues::Mixed(values) => selected.map_values(values, AttrValue::clone),
    }
}

/// Stored strings are valid UTF-8.
fn as_str(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

/// Builds a dictionary column that contains only the entries in use.
fn dictionary(dict: &StringList, codes: &CompactInts, selected: &SelectedValues<'_>) -> RowValues {
    let mut new_codes: Vec<Option<u32>> = vec![None; dict.len()];
    let mut values: Vec<Arc<str>> = Vec::new();
    let codes = selected.values(codes.len(), |i| {
        let code = codes.get(i)? as usize;
        let new_code = new_codes.get_mut(code)?;
        Some(*new_code.get_or_insert_with(|| {
            values.push(as_str(dict.get(code)).into());
            values.len() as u32 - 1
        }))
    });
    RowValues::Dict { values, codes }
}

/// Extracts the values of the selected rows from a loaded column.
struct SelectedValues<'a> {
    rows: &'a LoadedRows,
    selection: &'a RowSet,
}

impl SelectedValues<'_> {
    /// Returns the value of each selected row, if it has one. `value` maps an index among the `count` loaded values to
    /// a value.
    fn values<T: Clone>(&self, count: usize, mut value: impl FnMut(usize) -> Option<T>) -> Vec<Option<T>> {
        if let LoadedRows::Dense { start } = self.rows {
            // Few of the loaded rows are selected, so each is looked up directly.
            let index = |row: u32| Some(row.checked_sub(*start)? as usize).filter(|index| *index < count);
            return self
                .selection
                .iter()
                .map(|row| index(row).and_then(&mut value))
                .collect();
        }
        let mut out = Vec::with_capacity(self.selection.count() as usize);
        let mut selected_rows = self.selection.iter().peekable();
        for (i, row) in self.rows.row_numbers(count).enumerate() {
            while selected_rows.next_if(|next| *next < row).is_some() {
                out.push(None);
            }
            if selected_rows.next_if(|next| *next == row).is_some() {
                out.push(value(i));
            }
        }
        out.extend(selected_rows.map(|_| None));
        out
    }

    fn map_indexes(&self, count: usize, mut value: impl FnMut(usize) -> AttrValue) -> RowValues {
        RowValues::Values(self.values(count, |i| Some(value(i))))
    }

    fn map_values<T>(&self, values: &[T], value: impl Fn(&T) -> AttrValue) -> RowValues {
        RowValues::Values(self.values(values.len(), |i| values.get(i).map(&value)))
    }
}
