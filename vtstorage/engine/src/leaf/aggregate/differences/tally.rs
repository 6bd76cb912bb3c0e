//! Counts how many matched rows of one source have each value of a field. The cost is proportional to the number of
//! values of the field in the source, no matter how many spans lack it.

use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::columns::ColumnWithValues;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::invariant::DebugUnwrap;
use common_model::value::find_path;
use common_plan::query::{Column, DifferencesQuery, GroupKeyValue, KeyList, KeyTable, present_keys};
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_format::compact_ints::{OffsetInt, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedOrigins, LoadedRows, RowSet};

/// The number of spans with one combination of value code and key suffix code.
#[derive(Clone, Copy)]
pub(super) struct TallyEntry {
    pub(super) value: u32,
    pub(super) suffix: u32,
    pub(super) spans: u32,
}

/// The span counts of one field in one source, by value and key suffix.
pub(super) struct FieldTally {
    /// The values, indexed by code. Several codes may map to the same value, and code 0 may mean no value.
    pub(super) values: KeyList,
    pub(super) entries: Vec<TallyEntry>,
}

impl FieldTally {
    /// Counts the values of a column. `suffixes` holds the key suffix of each matched row.
    pub(super) fn from_column(
        column: &Column,
        loaded: LoadedColumn,
        matched: &MatchedRows<'_>,
        suffixes: &CodedColumn,
    ) -> Self {
        let suffix_count = suffixes.values.len();
        if matches!(loaded.rows, LoadedRows::Dense { .. }) {
            return Self::from_values(column, &loaded, matched, &suffixes.codes, suffix_count);
        }
        // Treat the counted values as the rows. For events and links, only the first value of each span is counted.
        let count = loaded.values.len();
        let mut counted = RowSet::empty(count as u32);
        let mut counted_suffixes = Vec::with_capacity(count);
        let mut last_position = None;
        matched.for_each_index(&loaded.rows, count, |position, value| {
            if last_position.replace(position) != Some(position) {
                counted.insert(value as u32);
                counted_suffixes.push(suffixes.codes.get(position).copied().unwrap_or_default());
            }
        });
        let rows = LoadedRows::Dense { start: 0 };
        Self::from_values(
            column,
            &LoadedColumn { rows, ..loaded },
            &MatchedRows::new(&counted),
            &counted_suffixes,
            suffix_count,
        )
    }

    fn from_values(
        column: &Column,
        loaded: &LoadedColumn,
        matched: &MatchedRows<'_>,
        suffixes: &[u32],
        suffix_count: usize,
    ) -> Self {
        let loaded = Some(loaded);
        let CodedColumn { codes, values } =
            dedup_codes(CodedColumn::from_values(ColumnWithValues { column, loaded }, matched));
        let mut table = PairCounts::new(values.len(), suffix_count, codes.len());
        table.add(codes.iter().zip(suffixes).map(|(value, suffix)| (*value, *suffix, 1)));
        let mut entries = table.into_entries();
        entries.retain(|entry| entry.value != 0);
        Self { values, entries }
    }

    /// Counts every resource or scope attribute. Returns the tallies by attribute key.
    pub(super) fn from_origins(
        origins: &LoadedOrigins,
        matched: &MatchedRows<'_>,
        suffixes: &CodedColumn,
    ) -> BTreeMap<Arc<str>, Self> {
        let mut origin_indexes = vec![0; matched.len];
        let base = origins.indexes.base();
        with_offsets!(origins.indexes, offsets => matched.for_each_value(&origins.rows, offsets, |position, offset| {
            if let Some(origin_index) = origin_indexes.get_mut(position) {
                *origin_index = base.wrapping_add(offset.to_u64()) as u32;
            }
        }));
        let mut table = PairCounts::new(origins.attributes.len(), suffixes.values.len(), matched.len);
        table.add(
            origin_indexes
                .iter()
                .zip(&suffixes.codes)
                .map(|(origin, suffix)| (*origin, *suffix, 1)),
        );
        let mut tallies = BTreeMap::<Arc<str>, Self>::new();
        let mut text = String::new();
        // Use any attribute column: as for all attributes, empty strings and zeros count as values.
        let column = Column::span("");
        for entries in table.into_entries().chunk_by(|a, b| a.value == b.value) {
            let origin = entries
                .first()
                .and_then(|entry| origins.attributes.get(entry.value as usize));
            let attributes = origin.map_or(&[][..], Vec::as_slice);
            present_keys(attributes, &mut |key| {
                if let Some(value) = find_path(attributes, &key) {
                    let tally = tallies.entry(key).or_insert_with(Self::new);
                    tally.push(GroupKeyValue::from_value(&column, value, &mut text), entries);
                }
            });
        }
        for tally in tallies.values_mut() {
            *tally = tally.with_distinct_values(suffixes.values.len());
        }
        tallies
    }

    /// Combines the codes that have the same value. Most attributes have few values among hundreds of resources.
    fn with_distinct_values(&self, suffix_count: usize) -> Self {
        let mut distinct = KeyTable::default();
        let codes: Vec<usize> = self.values.iter().map(|value| distinct.get_or_insert(value)).collect();
        self.recoded(distinct.list().clone(), suffix_count, |entry| {
            codes[entry.value as usize] as u32
        })
    }

    /// Creates a tally from `entries`, dropping those without spans.
    pub(super) fn from_entries(values: KeyList, mut entries: Vec<TallyEntry>) -> Self {
        entries.retain(|entry| entry.spans > 0);
        Self { values, entries }
    }

    fn new() -> Self {
        Self {
            values: CodedColumn::without_values(0).values,
            entries: Vec::new(),
        }
    }

    /// Adds `entries` under a new code for `value`.
    fn push(&mut self, value: GroupKeyValue<'_>, entries: &[TallyEntry]) {
        let code = self.values.len() as u32;
        self.values.push_with(|bytes| value.write(bytes));
        self.entries
            .extend(entries.iter().map(|entry| TallyEntry { value: code, ..*entry }));
    }

    /// Returns a tally in which all values except `tracked_values` are combined into one "other" value. `suffix_count`
    /// is the number of distinct key suffixes.
    pub(super) fn restrict_to(&self, tracked_values: &[Vec<u8>], suffix_count: usize) -> Self {
        let mut values = Self::new().values;
        tracked_values.iter().for_each(|value| values.push(value));
        values.push_with(DifferencesQuery::write_other);
        let other = tracked_values.len() as u32 + 1;
        let tracked_codes: HashMap<&[u8], u32> = tracked_values.iter().map(Vec::as_slice).zip(1..).collect();
        let code = |entry: &TallyEntry| {
            tracked_codes
                .get(self.values.get(entry.value as usize))
                .copied()
                .unwrap_or(other)
        };
        self.recoded(values, suffix_count, code)
    }

    /// Sums up the entries under new codes, which are indexes into `values`.
    fn recoded(&self, values: KeyList, suffix_count: usize, code: impl Fn(&TallyEntry) -> u32) -> Self {
        let mut table = PairCounts::new(values.len(), suffix_count, self.entries.len());
        table.add(
            self.entries
                .iter()
                .map(|entry| (code(entry), entry.suffix, entry.spans)),
        );
        let entries = table.into_entries();
        Self { values, entries }
    }
}

/// Re-encodes a column with one code per distinct value. A column of mostly distinct strings has one code per row, and
/// a group for each code would cost more than looking the value up.
fn dedup_codes(coded: CodedColumn) -> CodedColumn {
    if coded.values.len() < MIN_CODES_TO_DEDUP {
        return coded;
    }
    let mut codes_by_value = HashMap::new();
    let mut values = KeyList::default();
    let mut code = |value| {
        *codes_by_value.entry(value).or_insert_with(|| {
            values.push(value);
            values.len() as u32 - 1
        })
    };
    let codes: Vec<u32> = coded.values.iter().map(&mut code).collect();
    let code = |old_code: &u32| codes.get(*old_code as usize).copied().debug_unwrap_or_default();
    let codes = coded.codes.iter().map(code).collect();
    CodedColumn { codes, values }
}

/// Below this number of codes, duplicate codes for one value are too cheap to be worth removing.
const MIN_CODES_TO_DEDUP: usize = 1 << 10;

/// Pairs are counted in an array of up to this many slots, and in a hash map otherwise.
const MAX_TABLE_SLOTS: usize = 1 << 16;

/// A larger array is still used if it has at most this many slots per added pair, because a hash map has to be sorted
/// afterward.
const MAX_SLOTS_PER_PAIR: usize = 16;

/// Span counts by pair of value code and suffix code.
enum PairCounts {
    Table { suffix_count: usize, spans: Vec<u32> },
    Map(HashMap<(u32, u32), u32>),
}

impl PairCounts {
    /// Creates the counts for the given numbers of codes. `expected_pairs` is the number of pairs that will be added.
    fn new(value_count: usize, suffix_count: usize, expected_pairs: usize) -> Self {
        match value_count
            .checked_mul(suffix_count)
            .filter(|size| *size <= MAX_TABLE_SLOTS.max(MAX_SLOTS_PER_PAIR * expected_pairs))
        {
            Some(size) => Self::Table {
                suffix_count,
                spans: vec![0; size],
            },
            None => Self::Map(HashMap::new()),
        }
    }

    /// Adds `(value, suffix, span count)` triples.
    fn add(&mut self, pairs: impl Iterator<Item = (u32, u32, u32)>) {
        match self {
            Self::Table { suffix_count, spans } => pairs.for_each(|(value, suffix, count)| {
                if let Some(spans) = spans.get_mut(value as usize * *suffix_count + suffix as usize) {
                    *spans += count;
                }
            }),
            Self::Map(spans) => {
                pairs.for_each(|(value, suffix, count)| *spans.entry((value, suffix)).or_default() += count)
            }
        }
    }

    /// Returns the pairs that have spans, ordered by value code.
    fn into_entries(self) -> Vec<TallyEntry> {
        let entry = |((value, suffix), spans)| TallyEntry { value, suffix, spans };
        match self {
            Self::Table { suffix_count, spans } => {
                let used = spans.into_iter().enumerate().filter(|(_, spans)| *spans > 0);
                let codes = |slot: usize| ((slot / suffix_count) as u32, (slot % suffix_count) as u32);
                used.map(|(slot, spans)| entry((codes(slot), spans))).collect()
            }
            Self::Map(spans) => {
                let mut entries: Vec<TallyEntry> = spans.into_iter().map(entry).collect();
                entries.sort_unstable_by_key(|entry| entry.value);
                entries
            }
        }
    }
}
