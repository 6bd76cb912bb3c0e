//! Row-by-row access to columns that were loaded for many rows at once.

use super::{LoadedColumn, LoadedRows, LoadedValues, RowSet, RowSource};
use common_model::value::AttrValue;
use common_plan::query::eval::ColumnValue;
use common_plan::query::{Column, ColumnAccess, SpanField, displays_zero_values};
use std::borrow::Cow;
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// A set of columns loaded from a `RowSource`.
pub struct LoadedColumns(Vec<(Column, Option<LoadedColumn>)>);

impl LoadedColumns {
    /// Loads `columns` for the selected rows.
    pub fn load(source: &mut dyn RowSource, columns: &[Column], selection: &RowSet) -> Result<Self, StorageError> {
        let mut loaded = Self(Vec::with_capacity(columns.len()));
        loaded.load_more(source, columns, selection)?;
        Ok(loaded)
    }

    pub(super) fn load_more(
        &mut self,
        source: &mut dyn RowSource,
        columns: &[Column],
        selection: &RowSet,
    ) -> Result<(), StorageError> {
        for column in columns {
            self.0.push((column.clone(), source.load(column, selection)?));
        }
        Ok(())
    }

    /// Drops the columns without values, and returns the rows that have a value in any column. `rows` is the source's
    /// row count.
    pub(super) fn retain_present(&mut self, rows: u32) -> RowSet {
        self.0.retain(|(_, loaded)| loaded.is_some());
        let mut present = RowSet::empty(rows);
        for LoadedColumn { rows, values } in self.0.iter().filter_map(|(_, loaded)| loaded.as_ref()) {
            match rows {
                LoadedRows::Set(rows) => present.union(rows.rows()),
                LoadedRows::Dense { start } => present.insert_range(*start..start.saturating_add(values.len() as u32)),
                LoadedRows::Sparse(rows) => rows.iter().for_each(|row| present.insert(*row)),
            }
        }
        present
    }

    /// Returns each column with its values, if any row has one.
    pub fn iter(&self) -> impl Iterator<Item = (&Column, Option<&LoadedColumn>)> {
        self.0.iter().map(|(column, loaded)| (column, loaded.as_ref()))
    }

    /// Returns a view of one row for evaluating expressions.
    pub fn row(&self, row: u32) -> LoadedRow<'_> {
        LoadedRow { columns: self, row }
    }
}

/// One row of [`LoadedColumns`]. Columns that were not loaded have no value.
pub struct LoadedRow<'l> {
    columns: &'l LoadedColumns,
    row: u32,
}

impl LoadedRow<'_> {
    /// Returns the row's first value in `column` as an attribute value.
    pub fn first(&self, column: &Column) -> Option<AttrValue> {
        let mut first = None;
        self.any_value(column, &mut |value| {
            first = Some(value.to_value());
            true
        });
        first
    }

    /// Returns a code for the row's first value in the column with this index. Rows with the same code have the same
    /// value.
    pub fn code(&self, column: usize) -> Option<u64> {
        let loaded = self.columns.0.get(column)?.1.as_ref()?;
        let index = value_range(loaded, self.row).next()?;
        match &loaded.values {
            LoadedValues::Const { .. } => Some(0),
            LoadedValues::Dict { codes, .. } => codes.get(index),
            _ => Some(index as u64),
        }
    }
}

impl ColumnAccess for LoadedRow<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        let Some((_, loaded)) = self.columns.0.iter().find(|(candidate, _)| candidate == column) else {
            return false;
        };
        let mut present = false;
        let mut values = loaded.iter().flat_map(|loaded| {
            value_range(loaded, self.row).filter_map(move |index| value_at(column, &loaded.values, index))
        });
        let matches = values.any(|value| {
            present = true;
            test(&value)
        });
        matches || !present && defaults_to_empty_string(column) && test(&ColumnValue::Text(Cow::Borrowed("")))
    }
}

/// True for string fields that every span has, but that sources omit when they are empty.
pub fn defaults_to_empty_string(column: &Column) -> bool {
    matches!(
        column,
        Column::Field(
            SpanField::TraceState | SpanField::StatusMessage | SpanField::ScopeName | SpanField::ScopeVersion
        )
    )
}

/// Returns the indexes of the values that belong to `row`.
fn value_range(loaded: &LoadedColumn, row: u32) -> Range<usize> {
    let single = |index: Option<usize>| index.map_or(0..0, |index| index..index + 1);
    match &loaded.rows {
        LoadedRows::Dense { start } => {
            let index = row.checked_sub(*start).map(|index| index as usize);
            single(index.filter(|index| *index < loaded.values.len()))
        }
        LoadedRows::Sparse(rows) => {
            let first = rows.partition_point(|other| *other < row);
            let count = rows.iter().skip(first).take_while(|other| **other == row).count();
            first..first + count
        }
        LoadedRows::Set(rows) => single(rows.rank(row)),
    }
}

fn value_at<'v>(column: &Column, values: &'v LoadedValues, index: usize) -> Option<ColumnValue<'v>> {
    let text = |bytes: &'v [u8]| match std::str::from_utf8(bytes).ok()? {
        // An empty attribute is displayed differently from an empty field.
        "" if displays_zero_values(column) => Some(ColumnValue::Computed("".into())),
        text => Some(ColumnValue::Text(text.into())),
    };
    let integer = |number: i128| match column {
        Column::Field(SpanField::Duration) => Some(ColumnValue::Duration(u64::try_from(number).ok()?)),
        column if displays_zero_values(column) => Some(ColumnValue::Computed(i64::try_from(number).ok()?.into())),
        _ => Some(ColumnValue::Int(number)),
    };
    // Numeric and string fields may also arrive as `AttrValue`s, in which zero and the empty string have a different
    // meaning.
    let stored = |value: &'v AttrValue| match value {
        AttrValue::Int(number) => integer((*number).into()),
        AttrValue::Str(value) => text(value.as_bytes()),
        other => Some(ColumnValue::Attr(other)),
    };
    match values {
        LoadedValues::Const { value, .. } => stored(value),
        LoadedValues::Dict { dict, codes } => text(dict.get(usize::try_from(codes.get(index)?).ok()?)),
        LoadedValues::Str(texts) => text(texts.get(index)),
        LoadedValues::Int(numbers) => integer(numbers.get(index)?.cast_signed().into()),
        LoadedValues::UInt(numbers) => integer(numbers.get(index)?.into()),
        LoadedValues::Double(numbers) => Some(ColumnValue::Computed((*numbers.get(index)?).into())),
        LoadedValues::Bool(bools) => Some(ColumnValue::Computed((*bools.get(index)?).into())),
        LoadedValues::TraceIds(ids) => Some(ColumnValue::Text(ids.get(index)?.to_string().into())),
        LoadedValues::SpanIds(ids) => Some(ColumnValue::Text(ids.get(index)?.to_string().into())),
        LoadedValues::Mixed(values) => stored(values.get(index)?),
    }
}
