//! Dictionary-encodes the values of a column as small integer codes, by which rows are grouped.

use super::columns::{ColumnWithValues, DisplayStrings};
use super::matched_rows::MatchedRows;
use common_model::invariant::DebugUnwrap;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::{GroupKey, GroupKeyValue, KeyList, displays_zero_values};
use hashbrown::HashMap;
use vtstorage_format::compact_ints::{CompactInts, OffsetInt, Offsets, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, StringList};

/// The value of each matched row, as a code. Several codes may map to the same value.
pub(super) struct CodedColumn {
    /// The code of each row, indexed by position. It is 0 if the row has no value.
    pub(super) codes: Vec<u32>,
    /// The values, indexed by code. The first one is [`GroupKeyValue::Missing`].
    pub(super) values: KeyList,
}

/// Assigns codes to the values of a column.
struct ColumnCoder<'q> {
    coded: CodedColumn,
    matched: &'q MatchedRows<'q>,
    bucket: Option<&'q GroupKey>,
}

/// Converts the offsets stored in a column back to integers.
#[derive(Clone, Copy)]
struct OffsetDecoder {
    base: u64,
    /// The result of [`displays_zero_values`] for the column. If false, 0 means that there is no value.
    displays_zero: bool,
}

impl OffsetDecoder {
    #[inline]
    fn decode(self, offset: u64) -> i64 {
        self.base.wrapping_add(offset).cast_signed()
    }

    fn key_value(self, offset: u64) -> GroupKeyValue<'static> {
        match self.decode(offset) {
            0 if !self.displays_zero => GroupKeyValue::Missing,
            int => GroupKeyValue::Int(int),
        }
    }
}

/// Codes are looked up in an array if the value range of a column is smaller than this, and in a hash map otherwise.
const MAX_TABLE_SLOTS: u64 = 1 << 16;
/// With fewer rows, clearing the array costs more than the hash map.
const MAX_SLOTS_PER_ROW: u64 = 8;

impl CodedColumn {
    /// Creates a column in which no row has a value.
    pub(super) fn without_values(row_count: usize) -> Self {
        let mut values = KeyList::default();
        values.push_with(|bytes| GroupKeyValue::Missing.write(bytes));
        let codes = vec![0; row_count];
        Self { codes, values }
    }

    /// Creates a boolean column that is true for the matched rows that are in `subset`.
    pub(super) fn from_row_set(subset: &RowSet, matched: &MatchedRows<'_>) -> Self {
        let mut values = KeyList::default();
        for value in [
            GroupKeyValue::Missing,
            GroupKeyValue::Bool(false),
            GroupKeyValue::Bool(true),
        ] {
            values.push_with(|bytes| value.write(bytes));
        }
        let mut codes = vec![1; matched.len];
        for position in subset.iter().filter_map(|row| matched.position(row)) {
            if let Some(code) = codes.get_mut(position) {
                *code = 2;
            }
        }
        Self { codes, values }
    }

    /// Encodes the values of a column.
    pub(super) fn from_values(data: ColumnWithValues<'_>, matched: &MatchedRows<'_>) -> Self {
        ColumnCoder::new(matched, None).encode(data)
    }

    /// Encodes one component of the group key, applying the key's bucketing if it has any.
    pub(super) fn from_key(key: &GroupKey, data: ColumnWithValues<'_>, matched: &MatchedRows<'_>) -> Self {
        ColumnCoder::new(matched, Some(key).filter(|key| key.bucket.is_some())).encode(data)
    }
}

impl<'q> ColumnCoder<'q> {
    fn new(matched: &'q MatchedRows<'q>, bucket: Option<&'q GroupKey>) -> Self {
        let coded = CodedColumn::without_values(matched.len);
        Self { coded, matched, bucket }
    }

    fn encode(mut self, data: ColumnWithValues<'_>) -> CodedColumn {
        let displays_zero = displays_zero_values(data.column);
        match data.loaded {
            None => {}
            Some(LoadedColumn { rows, values }) => match values {
                LoadedValues::Const { value, count } => {
                    let code = self.add_value(GroupKeyValue::from_value(data.column, value, &mut String::new()));
                    self.matched
                        .for_each_index(rows, *count, |position, _| self.set_code(position, code));
                }
                LoadedValues::Dict { dict, codes } => self.encode_dict(rows, dict, codes, displays_zero),
                LoadedValues::Int(ints) => self.encode_ints(rows, ints, displays_zero),
                LoadedValues::UInt(ints) if ints.all_fit_signed() => {
                    self.encode_times(rows, ints, displays_zero);
                }
                LoadedValues::Bool(bools) => {
                    let [no, yes] = [false, true].map(|bool| self.add_value(GroupKeyValue::Bool(bool)));
                    self.matched.for_each_value(rows, bools, |position, bool| {
                        self.set_code(position, if *bool { yes } else { no })
                    });
                }
                LoadedValues::TraceIds(ids) => self.encode_ids(rows, ids, GroupKeyValue::TraceId),
                LoadedValues::SpanIds(ids) => self.encode_ids(rows, ids, GroupKeyValue::SpanId),
                _ => self.encode_per_row(data),
            },
        }
        self.coded
    }

    #[inline]
    fn set_code(&mut self, position: usize, code: u32) {
        if let Some(slot) = self.coded.codes.get_mut(position) {
            *slot = code;
        }
    }

    /// Assigns a new code to `value`. A missing value always has code 0.
    #[inline]
    fn add_value(&mut self, value: GroupKeyValue<'_>) -> u32 {
        if matches!(value, GroupKeyValue::Missing) {
            return 0;
        }
        self.coded.values.push_with(|bytes| match self.bucket {
            Some(key) => key.write(value, bytes),
            None => value.write(bytes),
        });
        self.coded.values.len() as u32 - 1
    }

    fn encode_dict(&mut self, rows: &LoadedRows, dict: &StringList, codes: &CompactInts, displays_zero: bool) {
        let strings = DisplayStrings::new(dict, displays_zero);
        if let (Offsets::U8(offsets), LoadedRows::Dense { start }) = (codes.offsets(), rows) {
            return self.encode_small_dict(*start, offsets, codes.base(), &strings);
        }
        let mut cached: Vec<Option<u32>> = vec![None; dict.len()];
        let base = codes.base();
        with_offsets!(codes, offsets => self.matched.for_each_value(rows, offsets, |position, offset| {
            let code = base.wrapping_add(offset.to_u64()) as usize;
            let Some(cached) = cached.get_mut(code) else {
                return;
            };
            let code = *cached.get_or_insert_with(|| self.add_value(strings.key_value(code)));
            self.set_code(position, code);
        }));
    }

    /// Fast path for dictionaries of up to 256 strings. It first finds the strings in use, so that the loop over rows
    /// only copies codes. Counts by service spend most of their time in that loop.
    fn encode_small_dict(&mut self, start: u32, offsets: &[u8], base: u64, strings: &DisplayStrings<'_>) {
        let mut used = [false; 256];
        self.matched.for_each_dense_run(start, offsets, |_, offsets| {
            for offset in offsets {
                if let Some(used) = used.get_mut(usize::from(*offset)) {
                    *used = true;
                }
            }
        });
        let mut codes = [0; 256];
        for ((code, is_used), dict_index) in codes.iter_mut().zip(used).zip(base as usize..) {
            if is_used {
                *code = self.add_value(strings.key_value(dict_index));
            }
        }
        self.matched.for_each_dense_run(start, offsets, |first, offsets| {
            let rows = self.coded.codes.get_mut(first..).unwrap_or_default();
            for (row, offset) in rows.iter_mut().zip(offsets) {
                *row = codes.get(usize::from(*offset)).copied().debug_unwrap_or_default();
            }
        });
    }

    fn encode_ints(&mut self, rows: &LoadedRows, ints: &CompactInts, displays_zero: bool) {
        let Some((min, max)) = ints.signed_bounds() else {
            return;
        };
        let decoder = OffsetDecoder {
            base: ints.base(),
            displays_zero,
        };
        if max.abs_diff(min) < MAX_TABLE_SLOTS.min(MAX_SLOTS_PER_ROW * self.matched.len as u64) {
            let slot = |offset| decoder.decode(offset).abs_diff(min);
            with_offsets!(ints, offsets => self.encode_with_table(rows, offsets, max.abs_diff(min), slot, decoder));
        } else {
            with_offsets!(ints, offsets => self.encode_with_map(rows, offsets, decoder));
        }
    }

    /// Encodes timestamps and durations. No value may exceed `i64::MAX`.
    fn encode_times(&mut self, rows: &LoadedRows, times: &CompactInts, displays_zero: bool) {
        let Some((min, max)) = times.bounds() else {
            return;
        };
        let decoder = OffsetDecoder {
            base: times.base(),
            displays_zero,
        };
        let bucket = self.bucket.and_then(|key| key.bucket.as_ref());
        if bucket.is_some_and(|bucket| bucket.size == BucketSize::Doubling) {
            let slot = |offset| match decoder.decode(offset).cast_unsigned() {
                0 => 65,
                nanos => u64::from(64 - (nanos - 1).leading_zeros()),
            };
            return with_offsets!(times, offsets => self.encode_with_table(rows, offsets, 65, slot, decoder));
        }
        let buckets = bucket
            .filter(|bucket| !bucket.is_fractional())
            .and_then(FixedWidthBuckets::new)
            .unwrap_or(FixedWidthBuckets { size: 1, shift: 0 });
        let last_slot = buckets.bucket_index(max) - buckets.bucket_index(min);
        // The value 0 is displayed as missing, so it must not share a code with other values of its bucket.
        if min == 0 || last_slot >= MAX_TABLE_SLOTS {
            with_offsets!(times, offsets => self.encode_with_map(rows, offsets, decoder));
        } else if buckets.size == 1 {
            let slot = |offset| decoder.decode(offset).cast_unsigned() - min;
            with_offsets!(times, offsets => self.encode_with_table(rows, offsets, last_slot, slot, decoder));
        } else {
            self.encode_by_bucket(rows, times, decoder, buckets);
        }
    }

    /// Encodes times by bucket. Adjacent rows usually share a bucket, so few divisions are needed.
    fn encode_by_bucket(
        &mut self,
        rows: &LoadedRows,
        times: &CompactInts,
        decoder: OffsetDecoder,
        buckets: FixedWidthBuckets,
    ) {
        let mut code_cache: HashMap<u64, u32> = HashMap::new();
        let mut bucket_start = 0;
        let mut width = 0;
        let mut code = 0;
        with_offsets!(times, offsets => self.matched.for_each_value(rows, offsets, |position, offset| {
            let offset = offset.to_u64();
            let time = decoder.decode(offset).cast_unsigned();
            if time.wrapping_sub(bucket_start) >= width {
                let bucket = buckets.bucket_index(time);
                (bucket_start, width) = buckets.range(bucket);
                code = *code_cache.entry(bucket).or_insert_with(|| self.add_value(decoder.key_value(offset)));
            }
            self.set_code(position, code);
        }));
    }

    /// Encodes integers through a lookup table with the slots `0..=last_slot`. All integers in one slot must have the
    /// same key value.
    fn encode_with_table<T: OffsetInt>(
        &mut self,
        rows: &LoadedRows,
        offsets: &[T],
        last_slot: u64,
        slot: impl Fn(u64) -> u64,
        decoder: OffsetDecoder,
    ) {
        let mut cached: Vec<Option<u32>> = vec![None; last_slot as usize + 1];
        self.matched.for_each_value(rows, offsets, |position, offset| {
            let offset = offset.to_u64();
            let Some(cached) = cached.get_mut(slot(offset) as usize) else {
                return;
            };
            let code = *cached.get_or_insert_with(|| self.add_value(decoder.key_value(offset)));
            self.set_code(position, code);
        });
    }

    fn encode_with_map<T: OffsetInt>(&mut self, rows: &LoadedRows, offsets: &[T], decoder: OffsetDecoder) {
        let mut code_cache: HashMap<u64, u32> = HashMap::new();
        self.matched.for_each_value(rows, offsets, |position, offset| {
            let offset = offset.to_u64();
            let code = *code_cache
                .entry(offset)
                .or_insert_with(|| self.add_value(decoder.key_value(offset)));
            self.set_code(position, code);
        });
    }

    /// Adjacent rows often have the same id, and then share a code. An id that reappears later gets a new code. Both
    /// codes lead to the same group, because the accumulator looks groups up by their key bytes.
    fn encode_ids<T: Copy + Eq>(&mut self, rows: &LoadedRows, ids: &[T], value: impl Fn(T) -> GroupKeyValue<'static>) {
        let mut previous: Option<(T, u32)> = None;
        self.matched.for_each_value(rows, ids, |position, id| {
            let code = match previous {
                Some((previous, code)) if previous == *id => code,
                _ => self.add_value(value(*id)),
            };
            previous = Some((*id, code));
            self.set_code(position, code);
        });
    }

    /// Fallback for values that are mostly distinct or of mixed types: each row gets its own code.
    fn encode_per_row(&mut self, data: ColumnWithValues<'_>) {
        data.for_each_key_value(self.matched, |position, value| {
            let code = self.add_value(value);
            self.set_code(position, code);
        });
    }
}

/// Buckets that all have the same width.
#[derive(Clone, Copy)]
struct FixedWidthBuckets {
    size: u64,
    /// Added to a value before the division, so that all values of a bucket have the same quotient.
    shift: u64,
}

impl FixedWidthBuckets {
    /// Returns `None` if the buckets vary in width.
    fn new(bucket: &BucketSpec) -> Option<Self> {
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

    /// Returns the bucket of a time. The time must be below 2^63, so that the sum stays below 2^64.
    fn bucket_index(self, time: u64) -> u64 {
        (time + self.shift) / self.size
    }

    /// Returns the start and the width of a bucket. A negative start wraps around.
    fn range(self, bucket: u64) -> (u64, u64) {
        ((bucket * self.size).wrapping_sub(self.shift), self.size)
    }
}
