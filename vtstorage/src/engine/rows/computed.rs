//! Computed columns: what they read is loaded, and the rows that have some of it are looked at one by one.

use super::{Loaded, LoadedColumns, LoadedRows, RowSet, RowSource, Texts, Values};
use crate::engine::error::StorageError;
use common::query::ComputedColumn;
use common::schedule::give_way;
use common::value::AttrValue;
use hashbrown::HashMap;

const ROWS_PER_TURN: usize = 256;

/// [`RowSource::load`] of a computed column.
pub fn load_computed(
    source: &mut dyn RowSource,
    column: &ComputedColumn,
    want: &RowSet,
) -> Result<Option<Loaded>, StorageError> {
    column.check()?;
    let mut read = LoadedColumns::load(source, column.attributes(), want)?;
    let mut candidates = read.keep_present(want.rows());
    candidates.intersect(want);
    if candidates.is_empty() {
        return Ok(None);
    }
    read.load_more(source, column.others(), &candidates)?;
    let (mut rows, mut values) = (Vec::new(), Vec::new());
    for (number, row) in candidates.iter().enumerate() {
        if number % ROWS_PER_TURN == 0 {
            give_way()?;
        }
        if let Some(value) = column.value_of(&read.row(row)) {
            rows.push(row);
            values.push(value);
        }
    }
    Ok((!rows.is_empty()).then(|| Loaded {
        rows: LoadedRows::Sparse(rows),
        values: of_one_type(&values).unwrap_or(Values::Mixed(values)),
    }))
}

/// The values in the form that filters and groups are fastest with, if they have one type.
fn of_one_type(values: &[AttrValue]) -> Option<Values> {
    let int = |value: &AttrValue| match value {
        AttrValue::Int(number) => Some(*number),
        _ => None,
    };
    let double = |value: &AttrValue| match value {
        AttrValue::Double(number) => Some(*number),
        _ => None,
    };
    match values.first()? {
        AttrValue::Int(_) => Some(Values::Int(
            values.iter().map(int).collect::<Option<Vec<i64>>>()?.into(),
        )),
        AttrValue::Double(_) => values.iter().map(double).collect::<Option<_>>().map(Values::Double),
        _ => dictionary(values),
    }
}

fn dictionary(values: &[AttrValue]) -> Option<Values> {
    let (mut dict, mut known) = (Texts::default(), HashMap::<&str, u32>::new());
    let mut codes = Vec::with_capacity(values.len());
    for value in values {
        let (text, next) = (value.as_str()?, u32::try_from(known.len()).ok()?);
        codes.push(*known.entry(text).or_insert_with(|| {
            dict.push(text.as_bytes());
            next
        }));
    }
    Some(Values::Dict {
        dict: dict.into(),
        codes: codes.into(),
    })
}
