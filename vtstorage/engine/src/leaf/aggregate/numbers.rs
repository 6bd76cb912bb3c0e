//! Updates sums, minimums, maximums and quantiles. These functions read numbers, and also strings if the column has
//! any.

use super::accumulator::FunctionStates;
use super::columns::{ColumnWithValues, DisplayStrings, DisplayValue};
use super::grouping::{GroupAssignment, NO_GROUP};
use super::update::FunctionUpdate;
use common_model::invariant::DebugUnwrap;
use common_plan::query::scalar::parse_number;
use common_plan::query::states::{SharedStr, StateMut};
use common_plan::query::{FunctionKind, displays_zero_values};
use vtstorage_format::compact_ints::{CompactInts, OffsetInt, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues, StringList};

/// Adds the values of a column to the states.
pub(super) fn update<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    data: ColumnWithValues<'_>,
    states: &mut FunctionStates<'_>,
) {
    let displays_zero = displays_zero_values(data.column);
    let missing = match data.loaded {
        Some(LoadedColumn {
            rows,
            values: LoadedValues::Int(ints),
        }) => add_int_column(update, rows, ints, displays_zero, states),
        Some(LoadedColumn {
            rows,
            values: LoadedValues::UInt(ints),
        }) if ints.all_fit_signed() => add_int_column(update, rows, ints, displays_zero, states),
        Some(LoadedColumn {
            rows,
            values: LoadedValues::Dict { dict, codes },
        }) if dict.len().saturating_mul(update.counts.len()) <= MAX_TABLE_SLOTS => {
            add_dict_column(update, rows, dict, codes, displays_zero, states)
        }
        _ => add_per_row(update, data, states),
    };
    for (group, missing) in missing.into_iter().enumerate().filter(|(_, missing)| *missing > 0) {
        if let Some(state) = states.get(group) {
            add_missing(state, missing);
        }
    }
}

/// Up to this many pairs of group and string, the pairs are counted in an array, and each string is processed once per
/// group.
const MAX_TABLE_SLOTS: usize = 1 << 20;

/// Adds an integer column. Returns the number of rows without a value in each group.
fn add_int_column<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    rows: &LoadedRows,
    ints: &CompactInts,
    displays_zero: bool,
    states: &mut FunctionStates<'_>,
) -> Vec<u64> {
    let base = ints.base();
    let decode = |offset: u64| Some(base.wrapping_add(offset).cast_signed()).filter(|int| displays_zero || *int != 0);
    if matches!(update.function.kind, FunctionKind::Quantile { .. }) {
        with_offsets!(ints, offsets => {
            IntsByGroup::new(update, rows, offsets, |offset| decode(offset.to_u64())).add_to_states(update, states)
        })
    } else {
        with_offsets!(ints, offsets => add_summaries(update, rows, offsets, |offset| decode(offset.to_u64()), states))
    }
}

/// The statistics of a group's integers that sums, minimums and maximums need.
#[derive(Clone, Copy)]
struct IntSummary {
    sum: i128,
    min: i64,
    max: i64,
    count: u64,
}

const EMPTY_SUMMARY: IntSummary = IntSummary {
    sum: 0,
    min: i64::MAX,
    max: i64::MIN,
    count: 0,
};

/// Updates sum, minimum or maximum states. Returns the number of rows without a value in each group.
fn add_summaries<A: GroupAssignment, T>(
    update: &FunctionUpdate<'_, A>,
    rows: &LoadedRows,
    values: &[T],
    decode: impl Fn(&T) -> Option<i64>,
    states: &mut FunctionStates<'_>,
) -> Vec<u64> {
    let mut summaries = vec![EMPTY_SUMMARY; update.counts.len()];
    update.columns.matched.for_each_value(rows, values, |position, value| {
        if let (Some(summary), Some(int)) = (
            summaries.get_mut(update.assignment.group(position) as usize),
            decode(value),
        ) {
            summary.sum += i128::from(int);
            summary.min = summary.min.min(int);
            summary.max = summary.max.max(int);
            summary.count += 1;
        }
    });
    let mut missing = Vec::with_capacity(summaries.len());
    for (group, (summary, row_count)) in summaries.iter().zip(update.counts).enumerate() {
        match states.get(group) {
            Some(_) if summary.count == 0 => {}
            Some(StateMut::Sum(state)) => state.update_total(summary.sum, summary.count),
            Some(StateMut::Extreme(state)) => {
                state.update_i64(summary.min);
                state.update_i64(summary.max);
            }
            _ => {}
        }
        missing.push(row_count.saturating_sub(summary.count));
    }
    missing
}

/// The integers of the matched rows, partitioned by group.
struct IntsByGroup {
    numbers: Vec<i64>,
    /// The offset of each group in `numbers`. Each group has space for all of its rows.
    starts: Vec<usize>,
    ends: Vec<usize>,
}

impl IntsByGroup {
    fn new<A: GroupAssignment, T>(
        update: &FunctionUpdate<'_, A>,
        rows: &LoadedRows,
        values: &[T],
        decode: impl Fn(&T) -> Option<i64>,
    ) -> Self {
        let mut starts = Vec::with_capacity(update.counts.len());
        let mut total_rows = 0;
        for row_count in update.counts {
            starts.push(total_rows);
            total_rows += *row_count as usize;
        }
        let mut result = Self {
            numbers: vec![0; total_rows],
            ends: starts.clone(),
            starts,
        };
        update.columns.matched.for_each_value(rows, values, |position, value| {
            let group = update.assignment.group(position) as usize;
            if let (Some(int), Some(end)) = (decode(value), result.ends.get_mut(group))
                && let Some(slot) = result.numbers.get_mut(*end)
            {
                *slot = int;
                *end += 1;
            }
        });
        result
    }

    /// Adds the integers to the states. Returns the number of rows without a value in each group.
    fn add_to_states<A>(&self, update: &FunctionUpdate<'_, A>, states: &mut FunctionStates<'_>) -> Vec<u64> {
        let mut missing = Vec::with_capacity(update.counts.len());
        let ranges = self.starts.iter().zip(&self.ends);
        for (group, ((start, end), row_count)) in ranges.zip(update.counts).enumerate() {
            let numbers = self.numbers.get(*start..*end).debug_unwrap_or_default();
            if let Some(state) = states.get(group) {
                add_ints(state, numbers);
            }
            missing.push(row_count.saturating_sub(numbers.len() as u64));
        }
        missing
    }
}

/// Adds a dictionary column, processing each string once per group that contains it. Returns the number of rows without
/// a value in each group.
fn add_dict_column<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    rows: &LoadedRows,
    dict: &StringList,
    codes: &CompactInts,
    displays_zero: bool,
    states: &mut FunctionStates<'_>,
) -> Vec<u64> {
    let mut counts = vec![0u32; dict.len() * update.counts.len()];
    let mut missing = update.counts.to_vec();
    let base = codes.base();
    with_offsets!(codes, offsets => update.columns.matched.for_each_value(rows, offsets, |position, offset| {
        let code = base.wrapping_add(offset.to_u64()) as usize;
        let group = update.assignment.group(position);
        if group != NO_GROUP
            && let Some(count) = counts.get_mut(group as usize * dict.len() + code)
        {
            *count += 1;
        }
    }));
    let displayed = DisplayStrings::new(dict, displays_zero);
    let mut strings: Vec<Option<SharedStr>> = vec![None; dict.len()];
    for (group, counts) in counts.chunks(dict.len().max(1)).enumerate() {
        for ((code, count), text) in counts
            .iter()
            .enumerate()
            .zip(&mut strings)
            .filter(|((_, count), _)| **count > 0)
        {
            let text = text.get_or_insert_with(|| match displayed.get(code) {
                DisplayValue::Text(text) => text.into(),
                _ => SharedStr::default(),
            });
            if text.is_empty() {
                continue;
            }
            if let (Some(state), Some(missing)) = (states.get(group), missing.get_mut(group)) {
                add_text(state, text, u64::from(*count));
                *missing = missing.saturating_sub(u64::from(*count));
            }
        }
    }
    missing
}

/// Adds any column one value at a time. Returns the number of rows without a value in each group.
fn add_per_row<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    data: ColumnWithValues<'_>,
    states: &mut FunctionStates<'_>,
) -> Vec<u64> {
    let mut missing = update.counts.to_vec();
    update.for_each_display_value(data, |group, value| {
        let (Some(state), Some(missing)) = (states.get(group), missing.get_mut(group)) else {
            return;
        };
        match value {
            DisplayValue::Missing => return,
            DisplayValue::Int(int) => add_ints(state, &[int]),
            DisplayValue::Double(double) => add_double(state, double),
            DisplayValue::Text(text) => add_text(state, &text.into(), 1),
        }
        *missing = missing.saturating_sub(1);
    });
    missing
}

fn add_ints(state: StateMut<'_>, ints: &[i64]) {
    match state {
        StateMut::Quantile(state) => state.update_i64s(ints),
        StateMut::Sum(state) => state.update_total(ints.iter().map(|int| i128::from(*int)).sum(), ints.len() as u64),
        StateMut::Extreme(state) => {
            let extremes = ints.iter().min().into_iter().chain(ints.iter().max());
            extremes.for_each(|int| state.update_i64(*int));
        }
        _ => {}
    }
}

/// Adds a double whose display form has no exponent.
fn add_double(state: StateMut<'_>, double: f64) {
    match state {
        // Treat a whole number as an integer, as parsing its display form would.
        StateMut::Quantile(state) if double.fract() == 0.0 && double.abs() < EXACT_INT_LIMIT => {
            state.update_i64(double as i64)
        }
        StateMut::Quantile(state) => state.update_f64(double),
        StateMut::Sum(state) => state.update_f64(double),
        StateMut::Extreme(state) => state.update_f64(double),
        _ => {}
    }
}

/// Doubles represent all integers below this value exactly.
const EXACT_INT_LIMIT: f64 = (1u64 << 53) as f64;

fn add_text(state: StateMut<'_>, text: &SharedStr, count: u64) {
    match state {
        StateMut::Quantile(state) => (0..count).for_each(|_| state.update_text(text)),
        StateMut::Sum(state) => {
            if let Some(number) = parse_number(text) {
                state.update_f64_times(number, count);
            }
        }
        StateMut::Extreme(state) => state.update_text(text),
        _ => {}
    }
}

fn add_missing(state: StateMut<'_>, count: u64) {
    match state {
        StateMut::Quantile(state) => state.update_missing(count),
        StateMut::Extreme(state) => state.update_text(&SharedStr::default()),
        _ => {}
    }
}
