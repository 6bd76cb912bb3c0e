//! Evaluates a computed column once for all rows that have the same inputs. Most inputs, such as the kind or the
//! address of a server, have few values in a block.

use super::{LoadedColumn, LoadedColumns, LoadedRows, LoadedValues, RankedRows};
use common_model::value::AttrValue;
use common_plan::query::eval::ColumnValue;
use common_plan::query::{Column, ColumnAccess, ComputedColumn};
use hashbrown::HashMap;
use std::cell::Cell;

/// A column is classified by its values if it has at most this many codes.
const MAX_CODES: u64 = 1_024;
/// Limits the memory of the results.
const MAX_CLASSES: usize = 4_096;

/// Rows of one class have values in the same columns, and equal values in all of them except the opaque ones.
pub(super) struct RowClasses<'c> {
    inputs: &'c LoadedColumns,
    /// For each row to evaluate, a number with one digit per column. Empty if that does not fit into 64 bits
    classes: Vec<u64>,
    /// The columns with too many values, such as URLs
    opaque: Vec<&'c Column>,
    /// Indexes into `values`, by class
    results: HashMap<u64, Option<u32>>,
    pub(super) values: Vec<AttrValue>,
}

impl<'c> RowClasses<'c> {
    /// Prepares for the evaluation of `rows`.
    pub(super) fn new(inputs: &'c LoadedColumns, rows: &RankedRows) -> Self {
        let mut classes = vec![0; rows.rows().count() as usize];
        let mut opaque = Vec::new();
        // The value of the next column's digit 1. Its digit 0 means that the row has no value.
        let mut place: u64 = 1;
        for (column, loaded) in inputs.iter().filter_map(|(column, loaded)| Some((column, loaded?))) {
            let mut codes = codes_by_position(loaded, rows);
            let code_count = code_count(&loaded.values, &codes);
            let Some(next_place) = place.checked_mul(code_count.unwrap_or(1) + 1) else {
                classes = Vec::new();
                break;
            };
            if code_count.is_none() {
                opaque.push(column);
                codes.dedup_by_key(|(position, _)| *position);
            }
            for (position, code) in codes {
                classes[position] += code_count.map_or(1, |_| code + 1) * place;
            }
            place = next_place;
        }
        Self {
            inputs,
            classes,
            opaque,
            results: HashMap::new(),
            values: Vec::new(),
        }
    }

    /// Returns the value of `column`, which must be the same in all calls, as an index into `values`. `position` is the
    /// rank of `row` among the rows to evaluate.
    pub(super) fn evaluate(&mut self, column: &ComputedColumn, position: usize, row: u32) -> Option<u32> {
        let class = self.classes.get(position);
        if let Some(known) = class.and_then(|class| self.results.get(class)) {
            return *known;
        }
        let watched = WatchedRow {
            row: &self.inputs.row(row),
            opaque: &self.opaque,
            has_read_opaque: Cell::new(false),
        };
        let index = column.evaluate(&watched).map(|value| {
            self.values.push(value);
            self.values.len() as u32 - 1
        });
        if let Some(class) = class.filter(|_| !watched.has_read_opaque.get() && self.results.len() < MAX_CLASSES) {
            self.results.insert(*class, index);
        }
        index
    }
}

/// Returns the code of each value that one of `rows` has, with the rank of that row.
fn codes_by_position(loaded: &LoadedColumn, rows: &RankedRows) -> Vec<(usize, u64)> {
    let count = loaded.values.len();
    let mut codes = Vec::with_capacity(count.min(rows.rows().count() as usize));
    let mut add = |position: Option<usize>, index: Option<usize>| {
        if let (Some(position), Some(index)) = (position, index.filter(|index| *index < count)) {
            codes.push((position, code_at(&loaded.values, index)));
        }
    };
    match &loaded.rows {
        LoadedRows::Dense { start } => {
            for (position, row) in rows.rows().iter().enumerate() {
                add(Some(position), (row as usize).checked_sub(*start as usize));
            }
        }
        LoadedRows::Sparse(members) => {
            for (index, row) in members.iter().enumerate() {
                add(rows.rank(*row), Some(index));
            }
        }
        LoadedRows::Set(members) => {
            let mut both = members.rows().clone();
            both.intersect(rows.rows());
            both.iter().for_each(|row| add(rows.rank(row), members.rank(row)));
        }
    }
    codes
}

/// Returns a number that exceeds all `codes` of a column, unless the column is opaque.
fn code_count(values: &LoadedValues, codes: &[(usize, u64)]) -> Option<u64> {
    let has_codes = matches!(
        values,
        LoadedValues::Const { .. } | LoadedValues::Dict { .. } | LoadedValues::Int(_) | LoadedValues::UInt(_)
    );
    let is_single_valued = codes.is_sorted_by(|a, b| a.0 < b.0);
    let max_code = codes.iter().map(|(_, code)| *code).fold(0, u64::max);
    (has_codes && is_single_valued && max_code < MAX_CODES).then(|| max_code + 1)
}

fn code_at(values: &LoadedValues, index: usize) -> u64 {
    match values {
        LoadedValues::Dict { codes, .. } | LoadedValues::Int(codes) | LoadedValues::UInt(codes) => {
            codes.get(index).unwrap_or_default()
        }
        _ => 0,
    }
}

/// A row that notes whether a value of an opaque column was read. If none was, the result holds for the whole class.
struct WatchedRow<'r> {
    row: &'r dyn ColumnAccess,
    opaque: &'r [&'r Column],
    has_read_opaque: Cell<bool>,
}

impl ColumnAccess for WatchedRow<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        self.row.any_value(column, &mut |value| {
            if self.opaque.contains(&column) {
                self.has_read_opaque.set(true);
            }
            test(value)
        })
    }
}
