//! How many members of one source have each value of a field. It takes as long as the field has values there, however many spans lack it.

use super::super::coded::Coded;
use super::super::columns::ColumnData;
use super::super::members::Members;
use crate::engine::numbers::{Offset, with_offsets};
use crate::engine::rows::{Loaded, LoadedRows, Origins, RowSet};
use common::query::{Column, DifferencesQuery, KeyList, KeyValue, present_keys};
use common::value::find_path;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Spans with one value and one end of their key.
#[derive(Clone, Copy)]
pub(super) struct Pair {
    pub(super) value: u32,
    pub(super) end: u32,
    pub(super) spans: u32,
}

/// The spans that have a value of a field.
pub(super) struct Tally {
    /// By code. Several codes may stand for the same value, and 0 for none
    pub(super) values: KeyList,
    pub(super) pairs: Vec<Pair>,
}

impl Tally {
    /// Of a column. `ends` are those of the members' keys.
    pub(super) fn of_column(column: &Column, loaded: Loaded, members: &Members<'_>, ends: &Coded) -> Self {
        let width = ends.values.len();
        if matches!(loaded.rows, LoadedRows::Dense { .. }) {
            return Self::of_values(column, &loaded, members, &ends.codes, width);
        }
        // The values that count take the place of rows: of a span's events and links the first one.
        let count = loaded.values.len();
        let (mut counted, mut their_ends) = (RowSet::empty(count as u32), Vec::with_capacity(count));
        let mut last = None;
        members.each_index(&loaded.rows, count, |place, value| {
            if last.replace(place) != Some(place) {
                counted.insert(value as u32);
                their_ends.push(ends.codes.get(place).copied().unwrap_or_default());
            }
        });
        let rows = LoadedRows::Dense { start: 0 };
        Self::of_values(
            column,
            &Loaded { rows, ..loaded },
            &Members::new(&counted),
            &their_ends,
            width,
        )
    }

    fn of_values(column: &Column, loaded: &Loaded, members: &Members<'_>, ends: &[u32], width: usize) -> Self {
        let loaded = Some(loaded);
        let Coded { codes, values } = distinct(Coded::of_values(ColumnData { column, loaded }, members));
        let mut table = PairCounts::new(values.len(), width, codes.len());
        table.add(codes.iter().zip(ends).map(|(value, end)| (*value, *end, 1)));
        let mut pairs = table.into_pairs();
        pairs.retain(|pair| pair.value != 0);
        Self { values, pairs }
    }

    /// Of each attribute of resources or scopes, by its key.
    pub(super) fn of_origins(origins: &Origins, members: &Members<'_>, ends: &Coded) -> BTreeMap<Arc<str>, Self> {
        let (mut numbers, base) = (vec![0; members.len], origins.numbers.base());
        with_offsets!(origins.numbers, offsets => members.each(&origins.rows, offsets, |place, offset| {
            if let Some(number) = numbers.get_mut(place) {
                *number = base.wrapping_add(offset.wide()) as u32;
            }
        }));
        let mut table = PairCounts::new(origins.attributes.len(), ends.values.len(), members.len);
        table.add(numbers.iter().zip(&ends.codes).map(|(origin, end)| (*origin, *end, 1)));
        let (mut all, mut text) = (BTreeMap::new(), String::new());
        // As of all attributes, empty texts and zeros are values.
        let column = Column::span("");
        for pairs in table.into_pairs().chunk_by(|a, b| a.value == b.value) {
            let origin = pairs
                .first()
                .and_then(|pair| origins.attributes.get(pair.value as usize));
            let attributes = origin.map_or(&[][..], Vec::as_slice);
            present_keys(attributes, &mut |key| {
                if let Some(value) = find_path(attributes, &key) {
                    let tally: &mut Self = all.entry(key).or_insert_with(Self::new);
                    tally.push(KeyValue::of(&column, value, &mut text), pairs);
                }
            });
        }
        all
    }

    /// Without the pairs that have no spans.
    pub(super) fn of(values: KeyList, mut pairs: Vec<Pair>) -> Self {
        pairs.retain(|pair| pair.spans > 0);
        Self { values, pairs }
    }

    fn new() -> Self {
        Self {
            values: Coded::nothing(0).values,
            pairs: Vec::new(),
        }
    }

    /// Adds spans that have this value.
    fn push(&mut self, value: KeyValue<'_>, pairs: &[Pair]) {
        let code = self.values.len() as u32;
        self.values.push_with(|bytes| value.write(bytes));
        self.pairs
            .extend(pairs.iter().map(|pair| Pair { value: code, ..*pair }));
    }

    /// The same, where all values but these are one, which stands for all others. Keys have `width` different ends.
    pub(super) fn only(&self, told_apart: &[Vec<u8>], width: usize) -> Self {
        let mut values = Self::new().values;
        told_apart.iter().for_each(|value| values.push(value));
        values.push_with(DifferencesQuery::write_other);
        let other = told_apart.len() as u32 + 1;
        let known: HashMap<&[u8], u32> = told_apart.iter().map(Vec::as_slice).zip(1..).collect();
        let code = |pair: &Pair| {
            known
                .get(self.values.get(pair.value as usize))
                .copied()
                .unwrap_or(other)
        };
        let mut table = PairCounts::new(values.len(), width, self.pairs.len());
        table.add(self.pairs.iter().map(|pair| (code(pair), pair.end, pair.spans)));
        let pairs = table.into_pairs();
        Self { values, pairs }
    }
}

/// The same with one code for each value. A column of texts that mostly differ has a code for each row, and a group for each code would cost
/// more than looking the value up.
fn distinct(coded: Coded) -> Coded {
    if coded.values.len() < FEW_VALUES {
        return coded;
    }
    let (mut known, mut values) = (HashMap::new(), KeyList::default());
    let mut code = |value| {
        *known.entry(value).or_insert_with(|| {
            values.push(value);
            values.len() as u32 - 1
        })
    };
    let codes: Vec<u32> = coded.values.iter().map(&mut code).collect();
    let code = |of: &u32| codes.get(*of as usize).copied().unwrap_or_default();
    let codes = coded.codes.iter().map(code).collect();
    Coded { codes, values }
}

/// With fewer values than this, it costs little if several codes stand for one value.
const FEW_VALUES: usize = 1 << 10;

/// Up to this size, pairs are counted in a table, and otherwise in a map.
const MAX_TABLE: usize = 1 << 16;

/// A larger table pays, too, where it has at most so many slots for each pair that is added: a map has to be sorted.
const SLOTS_PER_PAIR: usize = 16;

/// Spans by the codes of a value and of an end.
enum PairCounts {
    Table { width: usize, spans: Vec<u32> },
    Map(HashMap<(u32, u32), u32>),
}

impl PairCounts {
    /// For so many codes of each, where `coming` pairs will be added.
    fn new(values: usize, width: usize, coming: usize) -> Self {
        match values
            .checked_mul(width)
            .filter(|size| *size <= MAX_TABLE.max(SLOTS_PER_PAIR * coming))
        {
            Some(size) => Self::Table {
                width,
                spans: vec![0; size],
            },
            None => Self::Map(HashMap::new()),
        }
    }

    /// Adds a number of spans to each pair.
    fn add(&mut self, pairs: impl Iterator<Item = (u32, u32, u32)>) {
        match self {
            Self::Table { width, spans } => pairs.for_each(|(value, end, more)| {
                if let Some(spans) = spans.get_mut(value as usize * *width + end as usize) {
                    *spans += more;
                }
            }),
            Self::Map(spans) => pairs.for_each(|(value, end, more)| *spans.entry((value, end)).or_default() += more),
        }
    }

    /// Those with spans, in the order of their values.
    fn into_pairs(self) -> Vec<Pair> {
        let pair = |((value, end), spans)| Pair { value, end, spans };
        match self {
            Self::Table { width, spans } => {
                let used = spans.into_iter().enumerate().filter(|(_, spans)| *spans > 0);
                let codes = |slot: usize| ((slot / width) as u32, (slot % width) as u32);
                used.map(|(slot, spans)| pair((codes(slot), spans))).collect()
            }
            Self::Map(spans) => {
                let mut pairs: Vec<Pair> = spans.into_iter().map(pair).collect();
                pairs.sort_unstable_by_key(|pair| pair.value);
                pairs
            }
        }
    }
}
