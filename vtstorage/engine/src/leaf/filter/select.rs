//! Finds the rows of a loaded column that match a predicate, without allocating per row. Dictionary entries are tested
//! once, and simple numeric comparisons are loops that auto-vectorize.

use super::field::FieldPredicate;
use super::picker::RowPicker;
use super::string::format_hex;
use super::value::{IdPredicate, IntPredicate, ValuePredicate};
use common_model::invariant::DebugUnwrap;
use hashbrown::HashSet;
use vtstorage_format::compact_ints::{CompactInts, OffsetInt, Offsets, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, StringList};

/// Returns the rows that have a value matching `predicate`. Rows outside `candidates` may or may not be included.
pub(super) fn select(loaded: &LoadedColumn, predicate: &ValuePredicate, candidates: &RowSet) -> RowSet {
    let picker = RowPicker {
        rows: &loaded.rows,
        candidates,
    };
    let mut scratch = String::new();
    match &loaded.values {
        LoadedValues::Const { value, count } => {
            if predicate.matches_value(value, &mut scratch) {
                picker.all(*count)
            } else {
                picker.none()
            }
        }
        LoadedValues::Dict { dict, codes } => select_dict(dict, codes, predicate, &picker),
        LoadedValues::Str(strings) => select_strings(strings, predicate, &picker),
        LoadedValues::Int(ints) => select_ints(
            &IntColumn {
                numbers: ints,
                signed: true,
            },
            predicate.for_ints(),
            &picker,
        ),
        LoadedValues::UInt(ints) => select_ints(
            &IntColumn {
                numbers: ints,
                signed: false,
            },
            predicate.for_ints(),
            &picker,
        ),
        LoadedValues::Double(doubles) => match predicate {
            ValuePredicate::Number { min, max } => picker.where_value(doubles, |d| *min <= d && d <= *max),
            ValuePredicate::Field(field) if let Some((min, max)) = field.bounds() => {
                picker.where_value(doubles, |d| min <= d && d <= max)
            }
            _ => picker.where_candidate(doubles, |d| predicate.matches_double(*d, &mut scratch)),
        },
        LoadedValues::Bool(bools) => {
            let if_false = predicate.matches_bool(false);
            let if_true = predicate.matches_bool(true);
            picker.where_value(bools, |b| if b { if_true } else { if_false })
        }
        LoadedValues::TraceIds(ids) => select_ids(ids, |id| id.0, predicate, &picker),
        LoadedValues::SpanIds(ids) => select_ids(ids, |id| id.0, predicate, &picker),
        LoadedValues::Mixed(values) => {
            picker.where_candidate(values, |value| predicate.matches_value(value, &mut scratch))
        }
    }
}

/// Returns the rows that have a value.
pub(super) fn rows_with_value(loaded: &LoadedColumn, rows: u32) -> RowSet {
    let candidates = RowSet::empty(rows);
    RowPicker {
        rows: &loaded.rows,
        candidates: &candidates,
    }
    .all(loaded.values.len())
}

fn select_dict(dict: &StringList, codes: &CompactInts, predicate: &ValuePredicate, picker: &RowPicker<'_>) -> RowSet {
    if is_ruled_out(dict, predicate, picker) {
        return picker.none();
    }
    let matching = match_dict_entries(dict, codes, predicate, picker);
    let match_count = matching.iter().filter(|hit| **hit).count();
    if match_count == 0 {
        return picker.none();
    }
    if match_count == dict.len() {
        return picker.all(codes.len());
    }
    let base = codes.base();
    if match_count == 1 {
        let only = matching.iter().position(|hit| *hit).debug_unwrap_or_default() as u64;
        let bounds = (i128::from(only), i128::from(only));
        let codes = IntColumn {
            numbers: codes,
            signed: false,
        };
        return select_within(&codes, bounds, picker);
    }
    with_offsets!(codes, offsets => picker.where_value(offsets, |offset| {
        let code = base.wrapping_add(offset.to_u64());
        matching.get(code as usize).copied().unwrap_or_default()
    }))
}

/// Returns whether each dictionary entry matches. If only some rows are candidates, entries that none of them uses may
/// be skipped and count as not matching.
fn match_dict_entries(
    dict: &StringList,
    codes: &CompactInts,
    predicate: &ValuePredicate,
    picker: &RowPicker<'_>,
) -> Vec<bool> {
    let strings = StringListMatcher::new(dict, predicate, picker);
    if dict.len() <= MAX_SMALL_DICT_ENTRIES || picker.candidates.count() == picker.candidates.row_count() {
        return (0..dict.len()).map(|index| strings.matches(index)).collect();
    }
    let mut used = vec![false; dict.len()];
    let base = codes.base();
    with_offsets!(codes, offsets => picker.for_each_value(offsets, |offset| {
        let code = base.wrapping_add(offset.to_u64());
        if let Some(used) = used.get_mut(code as usize) {
            *used = true;
        }
    }));
    let used = used.into_iter().enumerate();
    used.map(|(index, used)| used && strings.matches(index)).collect()
}

/// Up to this dictionary size, testing all entries is faster than finding out which are in use.
const MAX_SMALL_DICT_ENTRIES: usize = 64;

/// Applies a predicate to the entries of a string list.
struct StringListMatcher<'t> {
    strings: &'t StringList,
    predicate: &'t ValuePredicate,
    /// Fast path for field predicates: the buffer of all strings, validated as UTF-8 once, and the predicate.
    validated: Option<(&'t str, &'t FieldPredicate)>,
}

impl<'t> StringListMatcher<'t> {
    fn new(strings: &'t StringList, predicate: &'t ValuePredicate, picker: &RowPicker<'_>) -> Self {
        let validated = match predicate {
            ValuePredicate::Field(field) if picker.candidates.count() as usize > strings.len() / 16 => {
                let buffer = std::str::from_utf8(strings.parts().0).ok();
                buffer.map(|buffer| (buffer, &**field))
            }
            _ => None,
        };
        Self {
            strings,
            predicate,
            validated,
        }
    }

    fn matches(&self, index: usize) -> bool {
        let Some((buffer, field)) = self.validated else {
            return self.predicate.matches_string(self.strings.get(index));
        };
        let ends = self.strings.parts().1;
        let end = |index: usize| ends.get(index).map_or(0, |end| *end as usize);
        let start = index.checked_sub(1).map_or(0, end);
        buffer
            .get(start..end(index))
            .is_some_and(|string| field.matches(string))
    }
}

fn select_strings(strings: &StringList, predicate: &ValuePredicate, picker: &RowPicker<'_>) -> RowSet {
    let needle = match predicate {
        ValuePredicate::Text(index) => index.needle(),
        ValuePredicate::Field(field) => field.needle(),
        ValuePredicate::Typed(typed) => typed.needle(),
        _ => None,
    };
    if let Some(needle) = needle
        && should_search_buffer(strings, picker)
    {
        return select_containing(strings, needle, picker);
    }
    if is_ruled_out(strings, predicate, picker) {
        return picker.none();
    }
    let matcher = StringListMatcher::new(strings, predicate, picker);
    picker.where_index(strings.len(), |index| matcher.matches(index))
}

/// Tests the strings that `write` appends for the index of each candidate's value. In a list, they can be searched at
/// once.
fn select_formatted(
    count: usize,
    predicate: &ValuePredicate,
    picker: &RowPicker<'_>,
    mut write: impl FnMut(usize, &mut StringList),
) -> RowSet {
    let mut strings = StringList::default();
    for (index, row) in picker.rows.row_numbers(count).enumerate() {
        if picker.candidates.contains(row) {
            write(index, &mut strings);
        } else {
            strings.push(b"");
        }
    }
    select_strings(&strings, predicate, picker)
}

/// True if there are so many candidates that one search in all strings is cheaper than one in each of theirs.
fn should_search_buffer(strings: &StringList, picker: &RowPicker<'_>) -> bool {
    picker.candidates.count() as usize > strings.len() / 4
}

/// True if one search in the buffer of the strings proves that none of them matches.
fn is_ruled_out(strings: &StringList, predicate: &ValuePredicate, picker: &RowPicker<'_>) -> bool {
    let ValuePredicate::Field(field) = predicate else {
        return false;
    };
    should_search_buffer(strings, picker) && !field.may_match_any(strings.parts().0)
}

/// Searches all strings at once in their contiguous buffer.
fn select_containing(strings: &StringList, needle: &memchr::memmem::Finder<'_>, picker: &RowPicker<'_>) -> RowSet {
    let mut set = picker.none();
    let (bytes, ends) = strings.parts();
    let mut from = 0;
    let mut index = 0;
    let mut rows = picker.rows.row_numbers(strings.len());
    let mut rows_consumed = 0;
    while let Some(position) = bytes
        .get(from..)
        .and_then(|rest| needle.find(rest))
        .map(|position| from + position)
    {
        while ends.get(index).is_some_and(|end| *end as usize <= position) {
            index += 1;
        }
        let Some(end) = ends.get(index).map(|end| *end as usize) else {
            break;
        };
        if position + needle.needle().len() <= end {
            if let Some(row) = rows.nth(index - rows_consumed) {
                set.insert(row);
            }
            rows_consumed = index + 1;
            from = end;
        } else {
            from = position + 1;
        }
    }
    set
}

/// The integers of a column, with their signedness.
struct IntColumn<'n> {
    numbers: &'n CompactInts,
    signed: bool,
}

impl IntColumn<'_> {
    fn base(&self) -> i128 {
        self.to_i128(self.numbers.base())
    }

    fn to_i128(&self, number: u64) -> i128 {
        if self.signed {
            i128::from(number.cast_signed())
        } else {
            i128::from(number)
        }
    }

    /// Returns the least and the greatest integer, or zeros if there is none.
    fn bounds(&self) -> (i128, i128) {
        if self.signed && !self.numbers.all_fit_signed() {
            let (min, max) = self.numbers.signed_bounds().unwrap_or_default();
            return (min.into(), max.into());
        }
        // Unlike the signed bounds, these are cached with the column.
        let (min, max) = self.numbers.bounds().unwrap_or_default();
        (min.into(), max.into())
    }

    /// Returns the length of the longest decimal form.
    fn max_length(&self) -> usize {
        let (min, max) = self.bounds();
        min.to_string().len().max(max.to_string().len())
    }

    /// Returns the rows whose integer satisfies a cheap condition.
    fn pick(&self, picker: &RowPicker<'_>, is_match: impl Fn(i128) -> bool) -> RowSet {
        let base = self.numbers.base();
        with_offsets!(self.numbers, offsets => {
            picker.where_value(offsets, |offset| is_match(self.to_i128(base.wrapping_add(offset.to_u64()))))
        })
    }

    /// Returns the rows whose integer, converted to a double, satisfies a condition.
    fn pick_double(&self, picker: &RowPicker<'_>, is_match: impl Fn(f64) -> bool) -> RowSet {
        let base = self.numbers.base();
        if self.signed {
            let double = |offset| base.wrapping_add(offset).cast_signed() as f64;
            with_offsets!(self.numbers, offsets => picker.where_value(offsets, |o| is_match(double(o.to_u64()))))
        } else {
            let double = |offset| base.wrapping_add(offset) as f64;
            with_offsets!(self.numbers, offsets => picker.where_value(offsets, |o| is_match(double(o.to_u64()))))
        }
    }
}

fn select_ints(ints: &IntColumn<'_>, predicate: IntPredicate<'_>, picker: &RowPicker<'_>) -> RowSet {
    match predicate {
        IntPredicate::Never => picker.none(),
        IntPredicate::Always => picker.all(ints.numbers.len()),
        IntPredicate::Within(min, max) => select_within(ints, (min, max), picker),
        IntPredicate::Except(other) => ints.pick(picker, |int| int != other),
        IntPredicate::WithinDoubles(min, max) => ints.pick_double(picker, |double| min <= double && double <= max),
        IntPredicate::WithinDoublesNonZero(min, max) => {
            ints.pick_double(picker, |double| double != 0.0 && min <= double && double <= max)
        }
        IntPredicate::OneOf(allowed) => select_one_of(ints, allowed, picker),
        IntPredicate::Text(text, _) if text.min_length() > ints.max_length() => picker.none(),
        IntPredicate::Text(text, zero) => {
            let mut buffer = itoa::Buffer::new();
            select_formatted(ints.numbers.len(), text, picker, |index, strings| {
                let digits = match ints.numbers.get(index).debug_unwrap_or_default() {
                    // A zero with an outcome of its own is displayed as an empty string.
                    0 if zero.is_some() => "",
                    number if ints.signed => buffer.format(number.cast_signed()),
                    number => buffer.format(number),
                };
                strings.push(digits.as_bytes());
            })
        }
    }
}

/// Selects the `allowed` integers, which are sorted. Those beyond the bounds of the column are not compared.
fn select_one_of(ints: &IntColumn<'_>, allowed: &[i128], picker: &RowPicker<'_>) -> RowSet {
    let (min, max) = ints.bounds();
    let within = allowed.partition_point(|int| *int < min)..allowed.partition_point(|int| *int <= max);
    match allowed.get(within).unwrap_or_default() {
        [] => picker.none(),
        [only] => select_within(ints, (*only, *only), picker),
        several => ints.pick(picker, |int| several.binary_search(&int).is_ok()),
    }
}

/// Selects the integers in an inclusive range by comparing their stored offsets, in the offsets' own width if they
/// cannot wrap.
fn select_within(ints: &IntColumn<'_>, (min, max): (i128, i128), picker: &RowPicker<'_>) -> RowSet {
    let lower = min.saturating_sub(ints.base());
    let upper = max.saturating_sub(ints.base());
    match ints.numbers.offsets() {
        Offsets::U8(offsets) => offsets_within(offsets, lower, upper.min(i128::from(u8::MAX)), picker),
        Offsets::U16(offsets) => offsets_within(offsets, lower, upper.min(i128::from(u16::MAX)), picker),
        Offsets::U32(offsets) => offsets_within(offsets, lower, upper.min(i128::from(u32::MAX)), picker),
        Offsets::U64(offsets) => {
            let base = ints.numbers.base();
            // Flipping the sign bit maps unsigned order to signed order.
            let flip = if ints.signed { 0 } else { 1 << 63 };
            let to_signed_order = |number: u64| (number ^ flip).cast_signed();
            let (lower, upper) = if ints.signed {
                (i128::from(i64::MIN), i128::from(i64::MAX))
            } else {
                (0, i128::from(u64::MAX))
            };
            if min > upper || max < lower || min > max {
                return picker.none();
            }
            let min = to_signed_order(min.max(lower) as u64);
            let max = to_signed_order(max.min(upper) as u64);
            picker.where_value(offsets, |offset| {
                let number = to_signed_order(base.wrapping_add(offset));
                min <= number && number <= max
            })
        }
    }
}

fn offsets_within<T: Copy + PartialOrd + TryFrom<i128>>(
    offsets: &[T],
    lower: i128,
    upper: i128,
    picker: &RowPicker<'_>,
) -> RowSet {
    match (T::try_from(lower.max(0)), T::try_from(upper)) {
        (Ok(lower), Ok(upper)) => picker.where_value(offsets, |offset| lower <= offset && offset <= upper),
        _ => picker.none(),
    }
}

/// Maximum number of ids that are compared linearly.
const MAX_LINEAR_SEARCH_IDS: usize = 8;

fn select_ids<T: Copy, const N: usize>(
    ids: &[T],
    bytes: impl Fn(T) -> [u8; N],
    predicate: &ValuePredicate,
    picker: &RowPicker<'_>,
) -> RowSet {
    match predicate.for_ids::<N>() {
        IdPredicate::Never => picker.none(),
        IdPredicate::Always => picker.all(ids.len()),
        IdPredicate::OneOf(allowed) => match allowed.as_slice() {
            [] => picker.none(),
            [only] => picker.where_value(ids, |id| bytes(id) == *only),
            few if few.len() <= MAX_LINEAR_SEARCH_IDS => picker.where_value(ids, |id| few.contains(&bytes(id))),
            many => {
                let many: HashSet<[u8; N]> = many.iter().copied().collect();
                picker.where_candidate(ids, |id| many.contains(&bytes(*id)))
            }
        },
        IdPredicate::Text => {
            let mut buffer = [0; 32];
            select_formatted(ids.len(), predicate, picker, |index, strings| {
                let id = ids.get(index).map_or([0; N], |id| bytes(*id));
                strings.push(format_hex(&id, &mut buffer));
            })
        }
    }
}
