//! Evaluates a computed column once for all rows that have the same inputs. Most inputs, such as the kind or the
//! address of a server, have few values in a block.
//!
//! Results are cached by the row's *class*: a mixed-radix number with one digit per input column.
//!
//! | Column | Digit of a row with a value | Without a value |
//! |---|---|---|
//! | Few values, each with a small *code*, such as its dictionary index | The code plus 1 | 0 |
//! | *Opaque*: no codes, too many, or several values per row | 1 | 0 |
//!
//! Rows of one class can differ in an opaque column, so a result is not cached if it has read a value of one.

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
    /// The class of each row to evaluate. Empty if classes do not fit into 64 bits, which disables the cache.
    classes: Vec<u64>,
    opaque: Vec<&'c Column>,
    /// The cached result of each class: an index into `values`, or `None` if the computed column has no value.
    results: HashMap<u64, Option<u32>>,
    pub(super) values: Vec<AttrValue>,
}

impl<'c> RowClasses<'c> {
    /// Prepares for the evaluation of `rows`.
    pub(super) fn new(inputs: &'c LoadedColumns, rows: &RankedRows) -> Self {
        let mut classes = vec![0; rows.rows().count() as usize];
        let mut opaque = Vec::new();
        // The product of the radixes of the previous columns.
        let mut place_value: u64 = 1;
        for (column, loaded) in inputs.iter().filter_map(|(column, loaded)| Some((column, loaded?))) {
            let digits = ColumnDigits::new(loaded, rows);
            let Some(next_place_value) = place_value.checked_mul(digits.radix) else {
                classes = Vec::new();
                break;
            };
            if digits.is_opaque {
                opaque.push(column);
            }
            for (position, code) in digits.codes {
                classes[position] += (code + 1) * place_value;
            }
            place_value = next_place_value;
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
        let holds_for_class = !watched.has_read_opaque.get();
        if let Some(class) = class
            && holds_for_class
            && self.results.len() < MAX_CLASSES
        {
            self.results.insert(*class, index);
        }
        index
    }
}

/// The contribution of one input column to the classes.
struct ColumnDigits {
    /// The position and the code of each row that has a value.
    codes: Vec<(usize, u64)>,
    /// The number of different digits: one per code, and one for rows without a value.
    radix: u64,
    is_opaque: bool,
}

impl ColumnDigits {
    fn new(loaded: &LoadedColumn, rows: &RankedRows) -> Self {
        let mut codes = codes_by_position(loaded, rows);
        if let Some(count) = code_count(&loaded.values, &codes) {
            return Self {
                codes,
                radix: count + 1,
                is_opaque: false,
            };
        }
        // Only the presence of a value counts, so all values share one code.
        codes.dedup_by_key(|(position, _)| *position);
        for (_, code) in &mut codes {
            *code = 0;
        }
        Self {
            codes,
            radix: 2,
            is_opaque: true,
        }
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

/// Returns 0 for a constant column, and for one that has no codes.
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
