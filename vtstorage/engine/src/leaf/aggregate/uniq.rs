//! Counts distinct values and distinct tuples of values.

use super::accumulator::FunctionStates;
use super::coded::CodedColumn;
use super::columns::{ColumnWithValues, DisplayStrings, DisplayValue};
use super::grouping::{CodeTuples, GroupAssignment, NO_GROUP};
use super::update::FunctionUpdate;
use crate::leaf::filter::format_hex;
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use common_plan::query::states::{StateMut, Uniq};
use common_plan::query::{GroupKeyValue, displays_zero_values, double_text};
use hashbrown::HashSet;
use vtstorage_format::compact_ints::{CompactInts, OffsetInt, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues};

/// Adds the distinct values of one column, or the distinct tuples of several columns.
pub(super) fn update<A: GroupAssignment>(update: &FunctionUpdate<'_, A>, states: &mut FunctionStates<'_>) {
    match update.function.columns.as_slice() {
        [] => {}
        [column] => {
            if let Some(data) = update.columns.get(*column) {
                add_values(update, data, states);
            }
        }
        columns => {
            let coded: Vec<CodedColumn> = columns
                .iter()
                .filter_map(|column| update.columns.get(*column))
                .map(|data| CodedColumn::from_values(data, update.columns.matched))
                .collect();
            add_tuples(update, &coded, states);
        }
    }
}

fn add_values<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    data: ColumnWithValues<'_>,
    states: &mut FunctionStates<'_>,
) {
    match data.loaded {
        Some(LoadedColumn {
            rows,
            values: LoadedValues::Dict { dict, codes },
        }) => {
            let strings = DisplayStrings::new(dict, displays_zero_values(data.column));
            codes_by_group(update, rows, codes, dict.len()).for_each(|group, code| {
                if let Some(state) = states.get(group) {
                    add_value(state, strings.get(code));
                }
            });
        }
        Some(LoadedColumn {
            values: LoadedValues::Const { value, .. },
            ..
        }) => {
            let mut groups = vec![false; update.counts.len()];
            update.for_each_display_value(data, |group, _| {
                if let Some(seen) = groups.get_mut(group) {
                    *seen = true;
                }
            });
            let mut text = String::new();
            let mut digits = String::new();
            let displayed = data.display_value(value, &mut text, &mut digits);
            for (group, _) in groups.iter().enumerate().filter(|(_, seen)| **seen) {
                if let Some(state) = states.get(group) {
                    add_value(state, displayed);
                }
            }
        }
        Some(LoadedColumn {
            rows,
            values: LoadedValues::TraceIds(ids),
        }) => add_trace_ids(update, rows, ids, states),
        _ => update.for_each_display_value(data, |group, displayed| {
            if let Some(state) = states.get(group) {
                add_value(state, displayed);
            }
        }),
    }
}

/// Returns the dictionary codes that occur in each group. `dict_len` is the size of the dictionary.
fn codes_by_group<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    rows: &LoadedRows,
    codes: &CompactInts,
    dict_len: usize,
) -> GroupCodeSet {
    let mut pairs = GroupCodeSet::new(update.counts.len(), dict_len);
    let matched = update.columns.matched;
    let base = codes.base();
    with_offsets!(codes, offsets => matched.for_each_value(rows, offsets, |position, offset| {
        let code = base.wrapping_add(offset.to_u64());
        pairs.insert(update.assignment.group(position), code as u32);
    }));
    pairs
}

fn add_trace_ids<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    rows: &LoadedRows,
    ids: &[TraceId],
    states: &mut FunctionStates<'_>,
) {
    // The spans of a trace are adjacent, so repeated ids can be skipped.
    let mut last = None;
    let mut digits = [0; 32];
    let mut keys = Vec::new();
    update.columns.matched.for_each_value(rows, ids, |position, id| {
        let group = update.assignment.group(position);
        if group == NO_GROUP || last == Some((group, *id)) {
            return;
        }
        last = Some((group, *id));
        keys.push((group, Uniq::key_of_text(format_hex(&id.0, &mut digits))));
    });
    // In a loop of their own, the cache misses of a large set overlap.
    for keys in keys.chunk_by(|a, b| a.0 == b.0) {
        if let Some(StateMut::Uniq(state)) = states.get(keys[0].0 as usize) {
            keys.iter().for_each(|(_, key)| state.insert(*key));
        }
    }
}

fn add_tuples<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    coded: &[CodedColumn],
    states: &mut FunctionStates<'_>,
) {
    let combined = CodeTuples::new(coded, update.columns.matched.len);
    let tuples = combined.keys(coded);
    let mut pairs = GroupCodeSet::new(update.counts.len(), tuples.len());
    for (position, tuple) in combined.row_tuples.iter().enumerate() {
        pairs.insert(update.assignment.group(position), *tuple);
    }
    let mut buffer = String::new();
    pairs.for_each(|group, tuple| {
        let strings: Vec<_> = GroupKeyValue::decode_key(tuples.get(tuple))
            .map(GroupKeyValue::text)
            .collect();
        if strings.iter().all(|text| text.is_empty()) {
            return;
        }
        if let Some(StateMut::Uniq(state)) = states.get(group) {
            state.update_tuple(strings.iter().map(|text| &**text), &mut buffer);
        }
    });
}

fn add_value(state: StateMut<'_>, displayed: DisplayValue<'_>) {
    let StateMut::Uniq(state) = state else { return };
    match displayed {
        DisplayValue::Missing => {}
        DisplayValue::Int(int) => state.update_i64(int),
        DisplayValue::Double(double) => state.update_text(&double_text(double)),
        DisplayValue::Text(text) => state.update_text(text),
    }
}

/// A set of pairs of a group and a code.
enum GroupCodeSet {
    Table { code_count: usize, seen: Vec<bool> },
    Set(HashSet<(u32, u32)>),
}

/// Up to this many possible pairs, the set is stored as an array of flags, and as a hash set otherwise.
const MAX_TABLE_SLOTS: usize = 1 << 20;

impl GroupCodeSet {
    fn new(group_count: usize, code_count: usize) -> Self {
        match group_count
            .checked_mul(code_count)
            .filter(|pairs| *pairs <= MAX_TABLE_SLOTS)
        {
            Some(pairs) => Self::Table {
                code_count,
                seen: vec![false; pairs],
            },
            None => Self::Set(HashSet::new()),
        }
    }

    /// Adds a pair, unless the group is [`NO_GROUP`].
    #[inline]
    fn insert(&mut self, group: u32, code: u32) {
        if group == NO_GROUP {
            return;
        }
        match self {
            Self::Table { code_count, seen } => {
                if let Some(seen) = seen.get_mut(group as usize * *code_count + code as usize) {
                    *seen = true;
                }
            }
            Self::Set(pairs) => {
                pairs.insert((group, code));
            }
        }
    }

    fn for_each(&self, mut visit: impl FnMut(usize, usize)) {
        match self {
            Self::Table { code_count, seen } => {
                let mut found = vec![0; *code_count];
                for (group, seen) in seen.chunks((*code_count).max(1)).enumerate() {
                    let found = true_indexes(seen, &mut found);
                    found.iter().for_each(|code| visit(group, *code as usize));
                }
            }
            Self::Set(pairs) => pairs
                .iter()
                .for_each(|(group, code)| visit(*group as usize, *code as usize)),
        }
    }
}

/// Writes the indexes of the true entries of `flags` to `buffer`, which must be equally long, and returns them. The
/// loop is branchless: when the rows are divided among nodes, about half of the flags are set, in an unpredictable
/// pattern.
fn true_indexes<'f>(flags: &[bool], buffer: &'f mut [u32]) -> &'f [u32] {
    let mut count = 0;
    for (index, is_set) in (0..).zip(flags) {
        if let Some(slot) = buffer.get_mut(count) {
            *slot = index;
        }
        count += usize::from(*is_set);
    }
    buffer.get(..count).debug_unwrap_or_default()
}
