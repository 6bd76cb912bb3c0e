//! The values of single rows in columns that were loaded for many.

use super::{Loaded, LoadedRows, RowSet, RowSource, Values};
use crate::engine::error::StorageError;
use common::query::eval::ColumnValue;
use common::query::{Cells, Column, SpanField, is_always_shown};
use common::value::AttrValue;
use std::borrow::Cow;
use std::ops::Range;

/// Some columns of a source.
pub struct LoadedColumns(Vec<(Column, Option<Loaded>)>);

impl LoadedColumns {
    /// Loads `columns` for the rows of `want`.
    pub fn load(source: &mut dyn RowSource, columns: &[Column], want: &RowSet) -> Result<Self, StorageError> {
        let mut loaded = Self(Vec::with_capacity(columns.len()));
        loaded.load_more(source, columns, want)?;
        Ok(loaded)
    }

    pub(super) fn load_more(
        &mut self,
        source: &mut dyn RowSource,
        columns: &[Column],
        want: &RowSet,
    ) -> Result<(), StorageError> {
        for column in columns {
            self.0.push((column.clone(), source.load(column, want)?));
        }
        Ok(())
    }

    /// Forgets the columns without values, and says which of the source's `rows` have one.
    pub(super) fn keep_present(&mut self, rows: u32) -> RowSet {
        self.0.retain(|(_, loaded)| loaded.is_some());
        let mut present = RowSet::empty(rows);
        for Loaded { rows, values } in self.0.iter().filter_map(|(_, loaded)| loaded.as_ref()) {
            rows.row_numbers(values.len()).for_each(|row| present.insert(row));
        }
        present
    }

    /// A row as expressions read it.
    pub fn row(&self, row: u32) -> LoadedRow<'_> {
        LoadedRow { columns: self, row }
    }
}

/// One row of [`LoadedColumns`]. It has no value in other columns.
pub struct LoadedRow<'l> {
    columns: &'l LoadedColumns,
    row: u32,
}

impl LoadedRow<'_> {
    /// The row's first value in a column, as an attribute would have it.
    pub fn first(&self, column: &Column) -> Option<AttrValue> {
        let mut first = None;
        self.any_cell(column, &mut |value| {
            first = Some(value.to_value());
            true
        });
        first
    }

    /// What stands for that value in the column with this number: rows with the same code have the same value.
    pub fn code(&self, column: usize) -> Option<u64> {
        let loaded = self.columns.0.get(column)?.1.as_ref()?;
        let place = places(loaded, self.row).next()?;
        match &loaded.values {
            Values::Const { .. } => Some(0),
            Values::Dict { codes, .. } => codes.get(place),
            _ => Some(place as u64),
        }
    }
}

impl Cells for LoadedRow<'_> {
    fn any_cell(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        let Some((_, loaded)) = self.columns.0.iter().find(|(known, _)| known == column) else {
            return false;
        };
        let mut present = false;
        let mut values = loaded
            .iter()
            .flat_map(|loaded| places(loaded, self.row).filter_map(move |place| value(column, &loaded.values, place)));
        let holds = values.any(|value| {
            present = true;
            test(&value)
        });
        holds || !present && is_text_of_every_span(column) && test(&ColumnValue::Text(Cow::Borrowed("")))
    }
}

/// Whether each span has a text there, which sources leave out where it is empty.
pub fn is_text_of_every_span(column: &Column) -> bool {
    matches!(
        column,
        Column::Field(
            SpanField::TraceState | SpanField::StatusMessage | SpanField::ScopeName | SpanField::ScopeVersion
        )
    )
}

/// Which of the values belong to a row.
fn places(loaded: &Loaded, row: u32) -> Range<usize> {
    let one = |place: Option<usize>| place.map_or(0..0, |place| place..place + 1);
    match &loaded.rows {
        LoadedRows::Dense { start } => {
            let place = row.checked_sub(*start).map(|place| place as usize);
            one(place.filter(|place| *place < loaded.values.len()))
        }
        LoadedRows::Sparse(rows) => {
            let first = rows.partition_point(|known| *known < row);
            let count = rows.iter().skip(first).take_while(|known| **known == row).count();
            first..first + count
        }
        LoadedRows::Set(rows) => one(rows.place(row)),
    }
}

fn value<'v>(column: &Column, values: &'v Values, place: usize) -> Option<ColumnValue<'v>> {
    let text = |bytes: &'v [u8]| match std::str::from_utf8(bytes).ok()? {
        // An attribute that is empty is shown otherwise than a field.
        "" if is_always_shown(column) => Some(ColumnValue::Computed("".into())),
        text => Some(ColumnValue::Text(text.into())),
    };
    let whole = |number: i128| match column {
        Column::Field(SpanField::Duration) => Some(ColumnValue::Duration(u64::try_from(number).ok()?)),
        column if is_always_shown(column) => Some(ColumnValue::Computed(i64::try_from(number).ok()?.into())),
        _ => Some(ColumnValue::Int(number)),
    };
    // Numbers and texts of fields come as attributes, too, and zero and nothing mean something else there.
    let stored = |value: &'v AttrValue| match value {
        AttrValue::Int(number) => whole((*number).into()),
        AttrValue::Str(value) => text(value.as_bytes()),
        other => Some(ColumnValue::Attr(other)),
    };
    match values {
        Values::Const { value, .. } => stored(value),
        Values::Dict { dict, codes } => text(dict.get(usize::try_from(codes.get(place)?).ok()?)),
        Values::Text(texts) => text(texts.get(place)),
        Values::Int(numbers) => whole(numbers.get(place)?.cast_signed().into()),
        Values::UInt(numbers) => whole(numbers.get(place)?.into()),
        Values::Double(numbers) => Some(ColumnValue::Computed((*numbers.get(place)?).into())),
        Values::Bool(bools) => Some(ColumnValue::Computed((*bools.get(place)?).into())),
        Values::TraceIds(ids) => Some(ColumnValue::Text(ids.get(place)?.to_string().into())),
        Values::SpanIds(ids) => Some(ColumnValue::Text(ids.get(place)?.to_string().into())),
        Values::Mixed(values) => stored(values.get(place)?),
    }
}
