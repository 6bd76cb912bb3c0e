//! Rows of one source by group: each group a small number.

use super::coded::Coded;
use super::columns::Columns;
use super::members::Members;
use super::prepared::Aggregation;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use common::query::KeyList;
use hashbrown::HashMap;

/// The group of rows that do not count.
pub(super) const NONE: u32 = u32::MAX;

/// Which group rows belong to.
pub(super) trait Assign {
    /// The group of the row at this place, or [`NONE`].
    fn group(&self, place: usize) -> u32;
}

/// All rows are one group.
pub(super) struct One;

/// By place of the row.
pub(super) struct ByPlace<'a>(pub(super) &'a [u32]);

impl Assign for One {
    #[inline]
    fn group(&self, _: usize) -> u32 {
        0
    }
}

impl Assign for ByPlace<'_> {
    #[inline]
    fn group(&self, place: usize) -> u32 {
        self.0.get(place).copied().unwrap_or(NONE)
    }
}

/// The groups of the rows of one source.
pub(super) struct Grouping {
    /// By place of the row; `None` if all are one group
    pub(super) by_place: Option<Vec<u32>>,
    /// Rows by group
    pub(super) counts: Vec<u64>,
    /// By group; several groups may have one key
    pub(super) keys: KeyList,
}

impl Grouping {
    pub(super) fn new(
        what: &Aggregation,
        columns: &mut Columns<'_>,
        source: &mut dyn RowSource,
    ) -> Result<Self, StorageError> {
        let mut coded = Vec::with_capacity(what.keys.len());
        for (key, column) in &what.keys {
            columns.load(source, *column)?;
            if let Some(data) = columns.get(*column) {
                coded.push(Coded::of_key(key, data, columns.members));
            }
        }
        Ok(Self::of_keys(coded, columns.members.len))
    }

    /// So many rows by the parts of their keys.
    pub(super) fn of_keys(mut coded: Vec<Coded>, rows: usize) -> Self {
        if coded.is_empty() {
            let mut keys = KeyList::default();
            keys.push(&[]);
            return Self {
                by_place: None,
                counts: vec![rows as u64],
                keys,
            };
        }
        if coded.len() == 1
            && let Some(only) = coded.pop()
        {
            return Self::of_one_key(only);
        }
        let combined = Combined::new(&coded, rows);
        Self {
            keys: combined.keys(&coded),
            by_place: Some(combined.by_place),
            counts: combined.counts,
        }
    }

    /// The codes are the groups.
    fn of_one_key(coded: Coded) -> Self {
        let Coded { codes, values } = coded;
        Self {
            counts: count(&codes, values.len()),
            by_place: Some(codes),
            keys: values,
        }
    }

    /// The groups of those rows for which `counts` holds, where not all do.
    pub(super) fn only(&self, counts: &[bool]) -> (Vec<u32>, Vec<u64>) {
        let one = |place: usize| {
            self.by_place
                .as_ref()
                .map_or(0, |by_place| ByPlace(by_place).group(place))
        };
        let group = |(place, counts): (usize, &bool)| if *counts { one(place) } else { NONE };
        let groups: Vec<u32> = counts.iter().enumerate().map(group).collect();
        let counts = count(&groups, self.len());
        (groups, counts)
    }

    /// How many rows of each group are among `some` members. Each bucket of a histogram asks that, and most have nearly all rows: then
    /// the others are counted.
    pub(super) fn counts_within(&self, members: &Members<'_>, some: &RowSet) -> Vec<u64> {
        let Some(by_place) = &self.by_place else {
            return vec![some.count().into()];
        };
        let count_rows = |rows: &RowSet| {
            let groups = rows.iter().filter_map(|row| by_place.get(members.place(row)?));
            count(groups, self.len())
        };
        if some.count() as usize <= members.len / 2 {
            return count_rows(some);
        }
        let mut others = members.rows.clone();
        others.subtract(some);
        let counts = self.counts.iter().zip(count_rows(&others));
        counts.map(|(all, others)| all - others).collect()
    }

    /// The number of groups.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }
}

/// Rows by group.
pub(super) fn count<'g>(groups: impl IntoIterator<Item = &'g u32>, len: usize) -> Vec<u64> {
    let mut counts = vec![0; len];
    groups.into_iter().for_each(|group| {
        if let Some(count) = counts.get_mut(*group as usize) {
            *count += 1;
        }
    });
    counts
}

/// Rows by the tuple of their codes.
pub(super) struct Combined {
    /// The number of the tuple by place of the row
    pub(super) by_place: Vec<u32>,
    /// Rows by tuple
    pub(super) counts: Vec<u64>,
    /// The place of a row with the tuple
    first: Vec<usize>,
}

impl Combined {
    /// The tuples of `rows` rows.
    pub(super) fn new(coded: &[Coded], rows: usize) -> Self {
        let mut all = Self {
            by_place: Vec::new(),
            counts: Vec::new(),
            first: Vec::new(),
        };
        let sizes = coded.iter().map(|c| c.values.len());
        let tuples = sizes.clone().try_fold(1usize, usize::checked_mul);
        match tuples.filter(|tuples| *tuples <= MAX_TABLE.max(2 * rows)) {
            Some(tuples) => all.by_table(coded, tuples, rows),
            None => all.by_map(coded, rows),
        }
        all.counts = count(&all.by_place, all.first.len());
        all
    }

    fn by_table(&mut self, coded: &[Coded], tuples: usize, rows: usize) {
        let mut slots = vec![0; rows];
        for c in coded {
            let size = c.values.len();
            slots
                .iter_mut()
                .zip(&c.codes)
                .for_each(|(slot, code)| *slot = *slot * size + *code as usize);
        }
        let mut known = vec![NONE; tuples];
        self.by_place = Vec::with_capacity(rows);
        for (place, slot) in slots.into_iter().enumerate() {
            let Some(known) = known.get_mut(slot) else { continue };
            if *known == NONE {
                *known = self.first.len() as u32;
                self.first.push(place);
            }
            self.by_place.push(*known);
        }
    }

    /// Tuples are made of a tuple of all codes but one and that one.
    fn by_map(&mut self, coded: &[Coded], rows: usize) {
        self.by_place = vec![0; rows];
        for c in coded {
            let mut known: HashMap<u64, u32> = HashMap::new();
            self.first.clear();
            for (place, (tuple, code)) in self.by_place.iter_mut().zip(&c.codes).enumerate() {
                let key = u64::from(*tuple) << 32 | u64::from(*code);
                *tuple = *known.entry(key).or_insert_with(|| {
                    self.first.push(place);
                    self.first.len() as u32 - 1
                });
            }
        }
    }

    /// The values of each tuple, one after the other.
    pub(super) fn keys(&self, coded: &[Coded]) -> KeyList {
        let mut keys = KeyList::default();
        for place in &self.first {
            keys.push_with(|bytes| {
                for c in coded {
                    let code = c.codes.get(*place).copied().unwrap_or_default();
                    bytes.extend_from_slice(c.values.get(code as usize));
                }
            });
        }
        keys
    }
}

/// Up to this size, tuples are looked up in a table, and otherwise in a map.
const MAX_TABLE: usize = 1 << 16;
