//! The values of a column as small numbers: what rows are grouped by.

use super::columns::{ColumnData, ShownTexts};
use super::members::Members;
use crate::engine::numbers::{Numbers, Offset, Offsets, with_offsets};
use crate::engine::rows::{Loaded, LoadedRows, RowSet, Texts, Values};
use common::query::scalar::{Bucket, BucketSize};
use common::query::{GroupKey, KeyList, KeyValue, is_always_shown};
use hashbrown::HashMap;

/// The value of each member, as a code. Several codes may stand for the same value.
pub(super) struct Coded {
    /// By place; 0 where the row has no value
    pub(super) codes: Vec<u32>,
    /// By code; the first is [`KeyValue::Nothing`]
    pub(super) values: KeyList,
}

/// Gives values their codes.
struct Coder<'q> {
    coded: Coded,
    members: &'q Members<'q>,
    bucket: Option<&'q GroupKey>,
}

/// Turns the offsets that a column stores back into its numbers.
#[derive(Clone, Copy)]
struct Number {
    base: u64,
    /// As [`is_always_shown`] says of the column: otherwise 0 is no value
    always_shown: bool,
}

impl Number {
    #[inline]
    fn of(self, offset: u64) -> i64 {
        self.base.wrapping_add(offset).cast_signed()
    }

    fn value(self, offset: u64) -> KeyValue<'static> {
        match self.of(offset) {
            0 if !self.always_shown => KeyValue::Nothing,
            int => KeyValue::Int(int),
        }
    }
}

/// Codes are looked up in a table where the numbers of a column lie closer together than this, and otherwise in a map.
const MAX_TABLE: u64 = 1 << 16;

impl Coded {
    /// No row has a value.
    pub(super) fn nothing(rows: usize) -> Self {
        let mut values = KeyList::default();
        values.push_with(|bytes| KeyValue::Nothing.write(bytes));
        let codes = vec![0; rows];
        Self { codes, values }
    }

    /// Whether each member is among some of them.
    pub(super) fn of_set(some: &RowSet, members: &Members<'_>) -> Self {
        let mut values = KeyList::default();
        for value in [KeyValue::Nothing, KeyValue::Bool(false), KeyValue::Bool(true)] {
            values.push_with(|bytes| value.write(bytes));
        }
        let mut codes = vec![1; members.len];
        for place in some.iter().filter_map(|row| members.place(row)) {
            if let Some(code) = codes.get_mut(place) {
                *code = 2;
            }
        }
        Self { codes, values }
    }

    /// The values of a column.
    pub(super) fn of_values(data: ColumnData<'_>, members: &Members<'_>) -> Self {
        Coder::new(members, None).run(data)
    }

    /// The values that are one part of the groups' keys.
    pub(super) fn of_key(key: &GroupKey, data: ColumnData<'_>, members: &Members<'_>) -> Self {
        Coder::new(members, Some(key).filter(|key| key.bucket.is_some())).run(data)
    }
}

impl<'q> Coder<'q> {
    fn new(members: &'q Members<'q>, bucket: Option<&'q GroupKey>) -> Self {
        let coded = Coded::nothing(members.len);
        Self { coded, members, bucket }
    }

    fn run(mut self, data: ColumnData<'_>) -> Coded {
        let always_shown = is_always_shown(data.column);
        match data.loaded {
            None => {}
            Some(Loaded { rows, values }) => match values {
                Values::Const { value, count } => {
                    let code = self.add(KeyValue::of(data.column, value, &mut String::new()));
                    self.members.each_index(rows, *count, |place, _| self.set(place, code));
                }
                Values::Dict { dict, codes } => self.dict(rows, dict, codes, always_shown),
                Values::Int(ints) => self.ints(rows, ints, always_shown),
                Values::UInt(ints) if ints.all_fit_signed() => {
                    self.times(rows, ints, always_shown);
                }
                Values::Bool(bools) => {
                    let [no, yes] = [false, true].map(|bool| self.add(KeyValue::Bool(bool)));
                    self.members
                        .each(rows, bools, |place, bool| self.set(place, if *bool { yes } else { no }));
                }
                Values::TraceIds(ids) => self.ids(rows, ids, KeyValue::TraceId),
                Values::SpanIds(ids) => self.ids(rows, ids, KeyValue::SpanId),
                _ => self.each_value(data),
            },
        }
        self.coded
    }

    #[inline]
    fn set(&mut self, place: usize, code: u32) {
        if let Some(known) = self.coded.codes.get_mut(place) {
            *known = code;
        }
    }

    /// A new code.
    #[inline]
    fn add(&mut self, value: KeyValue<'_>) -> u32 {
        if matches!(value, KeyValue::Nothing) {
            return 0;
        }
        self.coded.values.push_with(|bytes| match self.bucket {
            Some(key) => key.write(value, bytes),
            None => value.write(bytes),
        });
        self.coded.values.len() as u32 - 1
    }

    fn dict(&mut self, rows: &LoadedRows, dict: &Texts, codes: &Numbers, always_shown: bool) {
        let texts = ShownTexts::new(dict, always_shown);
        if let (Offsets::U8(offsets), LoadedRows::Dense { start }) = (codes.offsets(), rows) {
            return self.few_texts(*start, offsets, codes.base(), &texts);
        }
        let mut known: Vec<Option<u32>> = vec![None; dict.len()];
        let base = codes.base();
        with_offsets!(codes, offsets => self.members.each(rows, offsets, |place, offset| {
            let code = base.wrapping_add(offset.wide()) as usize;
            let Some(known) = known.get_mut(code) else {
                return;
            };
            let code = *known.get_or_insert_with(|| self.add(texts.value(code)));
            self.set(place, code);
        }));
    }

    /// For dictionaries of up to 256 texts. Finds out first which texts are in use, so that the loop over rows only copies codes: counts by
    /// service spend most of their time there.
    fn few_texts(&mut self, start: u32, offsets: &[u8], base: u64, texts: &ShownTexts<'_>) {
        let mut used = [false; 256];
        self.members.runs_of_dense(start, offsets, |_, offsets| {
            for offset in offsets {
                if let Some(used) = used.get_mut(usize::from(*offset)) {
                    *used = true;
                }
            }
        });
        let mut codes = [0; 256];
        for ((code, is_used), text) in codes.iter_mut().zip(used).zip(base as usize..) {
            if is_used {
                *code = self.add(texts.value(text));
            }
        }
        self.members.runs_of_dense(start, offsets, |first, offsets| {
            let rows = self.coded.codes.get_mut(first..).unwrap_or_default();
            for (row, offset) in rows.iter_mut().zip(offsets) {
                *row = codes.get(usize::from(*offset)).copied().unwrap_or_default();
            }
        });
    }

    fn ints(&mut self, rows: &LoadedRows, ints: &Numbers, always_shown: bool) {
        let Some((least, most)) = ints.signed_bounds() else {
            return;
        };
        let number = Number {
            base: ints.base(),
            always_shown,
        };
        if most.abs_diff(least) < MAX_TABLE {
            let slot = |offset| number.of(offset).abs_diff(least);
            with_offsets!(ints, offsets => self.table(rows, offsets, most.abs_diff(least), slot, number));
        } else {
            with_offsets!(ints, offsets => self.map(rows, offsets, number));
        }
    }

    /// Times and durations; none is above `i64::MAX`.
    fn times(&mut self, rows: &LoadedRows, times: &Numbers, always_shown: bool) {
        let Some((least, most)) = times.bounds() else {
            return;
        };
        let number = Number {
            base: times.base(),
            always_shown,
        };
        let bucket = self.bucket.and_then(|key| key.bucket.as_ref());
        if bucket.is_some_and(|bucket| bucket.size == BucketSize::Doubling) {
            let slot = |offset| match number.of(offset).cast_unsigned() {
                0 => 65,
                number => u64::from(64 - (number - 1).leading_zeros()),
            };
            return with_offsets!(times, offsets => self.table(rows, offsets, 65, slot, number));
        }
        let parts = bucket
            .and_then(EqualParts::new)
            .unwrap_or(EqualParts { size: 1, shift: 0 });
        let last = parts.of(most) - parts.of(least);
        // The number 0 is shown as nothing, also beside others of its bucket.
        if least == 0 || last >= MAX_TABLE {
            with_offsets!(times, offsets => self.map(rows, offsets, number));
        } else if parts.size == 1 {
            let slot = |offset| number.of(offset).cast_unsigned() - least;
            with_offsets!(times, offsets => self.table(rows, offsets, last, slot, number));
        } else {
            self.buckets(rows, times, number, parts);
        }
    }

    /// Times by their bucket. Neighbours mostly share one, so that few have to be divided.
    fn buckets(&mut self, rows: &LoadedRows, times: &Numbers, number: Number, parts: EqualParts) {
        let mut known: HashMap<u64, u32> = HashMap::new();
        let (mut first, mut width, mut code) = (0, 0, 0);
        with_offsets!(times, offsets => self.members.each(rows, offsets, |row, offset| {
            let offset = offset.wide();
            let time = number.of(offset).cast_unsigned();
            if time.wrapping_sub(first) >= width {
                let bucket = parts.of(time);
                (first, width) = parts.range(bucket);
                code = *known.entry(bucket).or_insert_with(|| self.add(number.value(offset)));
            }
            self.set(row, code);
        }));
    }

    /// Numbers by their place in a table that ends with `last`; those of one place have one text.
    fn table<T: Offset>(
        &mut self,
        rows: &LoadedRows,
        offsets: &[T],
        last: u64,
        slot: impl Fn(u64) -> u64,
        number: Number,
    ) {
        let mut known: Vec<Option<u32>> = vec![None; last as usize + 1];
        self.members.each(rows, offsets, |place, offset| {
            let offset = offset.wide();
            let Some(known) = known.get_mut(slot(offset) as usize) else {
                return;
            };
            let code = *known.get_or_insert_with(|| self.add(number.value(offset)));
            self.set(place, code);
        });
    }

    fn map<T: Offset>(&mut self, rows: &LoadedRows, offsets: &[T], number: Number) {
        let mut known: HashMap<u64, u32> = HashMap::new();
        self.members.each(rows, offsets, |place, offset| {
            let offset = offset.wide();
            let code = *known.entry(offset).or_insert_with(|| self.add(number.value(offset)));
            self.set(place, code);
        });
    }

    /// The ids of neighbours are often the same, and then share a code. An id that comes again later gets another code: both lead to
    /// one group, since a thread finds groups by the bytes of their keys.
    fn ids<T: Copy + Eq>(&mut self, rows: &LoadedRows, ids: &[T], value: impl Fn(T) -> KeyValue<'static>) {
        let mut last: Option<(T, u32)> = None;
        self.members.each(rows, ids, |place, id| {
            let code = match last {
                Some((last, code)) if last == *id => code,
                _ => self.add(value(*id)),
            };
            last = Some((*id, code));
            self.set(place, code);
        });
    }

    /// Values that mostly differ, or are of several types.
    fn each_value(&mut self, data: ColumnData<'_>) {
        data.each_value(self.members, |place, value| {
            let code = self.add(value);
            self.set(place, code);
        });
    }
}

/// Buckets of one size.
#[derive(Clone, Copy)]
struct EqualParts {
    size: u64,
    /// What is added to a number so that those of one bucket have one quotient
    shift: u64,
}

impl EqualParts {
    /// `None` for sizes that are not the same everywhere.
    fn new(bucket: &Bucket) -> Option<Self> {
        let BucketSize::Number(size) = bucket.size else {
            return None;
        };
        let size = (size as i64).max(1);
        let shift = (bucket.offset as i64).checked_neg()?.rem_euclid(size);
        Some(Self {
            size: size.cast_unsigned(),
            shift: shift.cast_unsigned(),
        })
    }

    /// The bucket of a time below 2^63, so that the sum is below 2^64.
    fn of(self, time: u64) -> u64 {
        (time + self.shift) / self.size
    }

    /// The bucket's first time, and how many times it has. The first may be negative: it wraps.
    fn range(self, bucket: u64) -> (u64, u64) {
        ((bucket * self.size).wrapping_sub(self.shift), self.size)
    }
}
