//! Evaluates computed columns: loads their input columns, then computes the value row by row for the rows that have any
//! of the input attributes.

use super::row_classes::RowClasses;
use super::{LoadedColumn, LoadedColumns, LoadedRows, LoadedValues, RankedRows, RowSet, RowSource, StringList};
use common_model::value::AttrValue;
use common_plan::query::ComputedColumn;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

const ROWS_PER_YIELD_CHECK: usize = 256;

/// Implements [`RowSource::load`] for a computed column.
pub fn load_computed(
    source: &mut dyn RowSource,
    column: &ComputedColumn,
    selection: &RowSet,
) -> Result<Option<LoadedColumn>, StorageError> {
    column.check()?;
    let mut inputs = LoadedColumns::load(source, column.attributes(), selection)?;
    let mut candidates = inputs.retain_present(selection.row_count());
    candidates.intersect(selection);
    if candidates.is_empty() {
        return Ok(None);
    }
    inputs.load_more(source, column.other_columns(), &candidates)?;
    let candidates = RankedRows::new(candidates);
    let mut classes = RowClasses::new(&inputs, &candidates);
    let mut rows = Vec::new();
    let mut indexes = Vec::new();
    for (position, row) in candidates.rows().iter().enumerate() {
        if position % ROWS_PER_YIELD_CHECK == 0 {
            maybe_yield()?;
        }
        if let Some(index) = classes.evaluate(column, position, row) {
            rows.push(row);
            indexes.push(index);
        }
    }
    if rows.is_empty() {
        return Ok(None);
    }
    let values = dictionary_encode(&classes.values, &indexes).unwrap_or_else(|| {
        let value = |index: &u32| classes.values[*index as usize].clone();
        let values: Vec<AttrValue> = indexes.iter().map(value).collect();
        to_typed_numbers(&values).unwrap_or(LoadedValues::Mixed(values))
    });
    let rows = LoadedRows::Sparse(rows);
    Ok(Some(LoadedColumn { rows, values }))
}

/// Converts numbers of a single type to the typed form, which is fastest for filtering and grouping. Returns `None` if
/// the types are mixed.
fn to_typed_numbers(values: &[AttrValue]) -> Option<LoadedValues> {
    let int = |value: &AttrValue| match value {
        AttrValue::Int(number) => Some(*number),
        _ => None,
    };
    let double = |value: &AttrValue| match value {
        AttrValue::Double(number) => Some(*number),
        _ => None,
    };
    match values.first()? {
        AttrValue::Int(_) => Some(LoadedValues::Int(
            values.iter().map(int).collect::<Option<Vec<i64>>>()?.into(),
        )),
        AttrValue::Double(_) => values
            .iter()
            .map(double)
            .collect::<Option<_>>()
            .map(LoadedValues::Double),
        _ => None,
    }
}

/// Encodes the values at `indexes`. Returns `None` unless all are strings.
fn dictionary_encode(values: &[AttrValue], indexes: &[u32]) -> Option<LoadedValues> {
    let mut dict = StringList::default();
    let mut codes_by_string = HashMap::<&str, u32>::new();
    let mut codes = Vec::with_capacity(values.len());
    for value in values {
        let text = value.as_str()?;
        let next = u32::try_from(codes_by_string.len()).ok()?;
        codes.push(*codes_by_string.entry(text).or_insert_with(|| {
            dict.push(text.as_bytes());
            next
        }));
    }
    let codes: Vec<u32> = indexes.iter().map(|index| codes[*index as usize]).collect();
    Some(LoadedValues::Dict {
        dict: dict.into(),
        codes: codes.into(),
    })
}
