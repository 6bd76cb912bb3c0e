//! Assigns the rows of one source to groups, which are identified by small integers.

use super::coded::CodedColumn;
use super::columns::AggregateColumns;
use super::matched_rows::MatchedRows;
use super::prepared::PreparedAggregation;
use common_model::invariant::DebugUnwrap;
use common_plan::query::KeyList;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// The group number of excluded rows.
pub(super) const NO_GROUP: u32 = u32::MAX;

/// Maps rows to their groups.
pub(super) trait GroupAssignment {
    /// Returns the group of the row at this position, or [`NO_GROUP`].
    fn group(&self, position: usize) -> u32;
}

/// Assigns all rows to group 0.
pub(super) struct SingleGroup;

/// Assigns groups from a slice indexed by row position.
pub(super) struct PerRowGroups<'a>(pub(super) &'a [u32]);

impl GroupAssignment for SingleGroup {
    #[inline]
    fn group(&self, _: usize) -> u32 {
        0
    }
}

impl GroupAssignment for PerRowGroups<'_> {
    #[inline]
    fn group(&self, position: usize) -> u32 {
        self.0.get(position).copied().unwrap_or(NO_GROUP)
    }
}

/// The groups of the rows of one source.
pub(super) struct RowGrouping {
    /// The group of each row, indexed by position. `None` if all rows are in one group.
    pub(super) row_groups: Option<Vec<u32>>,
    /// Number of rows in each group.
    pub(super) counts: Vec<u64>,
    /// The key of each group. Several groups may have the same key.
    pub(super) keys: KeyList,
}

impl RowGrouping {
    pub(super) fn new(
        aggregation: &PreparedAggregation,
        columns: &mut AggregateColumns<'_>,
        source: &mut dyn RowSource,
    ) -> Result<Self, StorageError> {
        let mut coded = Vec::with_capacity(aggregation.keys.len());
        for (key, column) in &aggregation.keys {
            columns.load(source, *column)?;
            if let Some(data) = columns.get(*column) {
                coded.push(CodedColumn::from_key(key, data, columns.matched));
            }
        }
        Ok(Self::from_keys(coded, columns.matched.len))
    }

    /// Groups `row_count` rows by the given key components.
    pub(super) fn from_keys(mut coded: Vec<CodedColumn>, row_count: usize) -> Self {
        if coded.is_empty() {
            let mut keys = KeyList::default();
            keys.push(&[]);
            return Self {
                row_groups: None,
                counts: vec![row_count as u64],
                keys,
            };
        }
        if coded.len() == 1
            && let Some(only) = coded.pop()
        {
            return Self::from_single_key(only);
        }
        let combined = CodeTuples::new(&coded, row_count);
        Self {
            keys: combined.keys(&coded),
            row_groups: Some(combined.row_tuples),
            counts: combined.counts,
        }
    }

    /// Groups by a single key component, whose codes become the group numbers.
    fn from_single_key(coded: CodedColumn) -> Self {
        let CodedColumn { codes, values } = coded;
        Self {
            counts: count_by_group(&codes, values.len()),
            row_groups: Some(codes),
            keys: values,
        }
    }

    /// Restricts the grouping to the rows for which `included` is true. Returns the group of each row and the row count
    /// of each group.
    pub(super) fn restrict_to(&self, included: &[bool]) -> (Vec<u32>, Vec<u64>) {
        let group_at = |position: usize| {
            self.row_groups
                .as_ref()
                .map_or(0, |row_groups| PerRowGroups(row_groups).group(position))
        };
        let group = |(position, is_included): (usize, &bool)| if *is_included { group_at(position) } else { NO_GROUP };
        let groups: Vec<u32> = included.iter().enumerate().map(group).collect();
        let row_counts = count_by_group(&groups, self.len());
        (groups, row_counts)
    }

    /// Returns how many rows of each group are in `subset`. This runs for every bucket of a histogram, and most buckets
    /// contain nearly all rows. In that case the complement is counted instead.
    pub(super) fn counts_within(&self, matched: &MatchedRows<'_>, subset: &RowSet) -> Vec<u64> {
        let Some(row_groups) = &self.row_groups else {
            return vec![subset.count().into()];
        };
        let count_rows = |rows: &RowSet| {
            let groups = rows.iter().filter_map(|row| row_groups.get(matched.position(row)?));
            count_by_group(groups, self.len())
        };
        if subset.count() as usize <= matched.len / 2 {
            return count_rows(subset);
        }
        let mut complement = matched.rows.clone();
        complement.subtract(subset);
        let counts = self.counts.iter().zip(count_rows(&complement));
        counts.map(|(total, excluded)| total - excluded).collect()
    }

    /// Returns the number of groups.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }
}

/// Returns the number of rows in each group.
pub(super) fn count_by_group<'g>(groups: impl IntoIterator<Item = &'g u32>, group_count: usize) -> Vec<u64> {
    let mut counts = vec![0; group_count];
    groups.into_iter().for_each(|group| {
        if let Some(count) = counts.get_mut(*group as usize) {
            *count += 1;
        }
    });
    counts
}

/// Numbers the distinct tuples of codes that rows have in several columns.
pub(super) struct CodeTuples {
    /// The tuple number of each row, indexed by position.
    pub(super) row_tuples: Vec<u32>,
    /// Number of rows with each tuple.
    pub(super) counts: Vec<u64>,
    /// For each tuple, the position of the first row that has it.
    pub(super) first_positions: Vec<usize>,
}

impl CodeTuples {
    /// Numbers the tuples of `row_count` rows.
    pub(super) fn new(coded: &[CodedColumn], row_count: usize) -> Self {
        let mut result = Self {
            row_tuples: Vec::new(),
            counts: Vec::new(),
            first_positions: Vec::new(),
        };
        let sizes = coded.iter().map(|column| column.values.len());
        let possible_tuples = sizes.clone().try_fold(1usize, usize::checked_mul);
        match possible_tuples.filter(|possible_tuples| *possible_tuples <= MAX_TABLE_SLOTS.max(2 * row_count)) {
            Some(possible_tuples) => result.assign_with_table(coded, possible_tuples, row_count),
            None => result.assign_with_map(coded, row_count),
        }
        result.counts = count_by_group(&result.row_tuples, result.first_positions.len());
        result
    }

    fn assign_with_table(&mut self, coded: &[CodedColumn], possible_tuples: usize, row_count: usize) {
        let mut slots = vec![0; row_count];
        for column in coded {
            let size = column.values.len();
            slots
                .iter_mut()
                .zip(&column.codes)
                .for_each(|(slot, code)| *slot = *slot * size + *code as usize);
        }
        let mut table = vec![NO_GROUP; possible_tuples];
        self.row_tuples = Vec::with_capacity(row_count);
        for (position, slot) in slots.into_iter().enumerate() {
            let Some(tuple) = table.get_mut(slot) else { continue };
            if *tuple == NO_GROUP {
                *tuple = self.first_positions.len() as u32;
                self.first_positions.push(position);
            }
            self.row_tuples.push(*tuple);
        }
    }

    /// Packs the codes of each row into one key. If a further column would overflow the keys, they are first replaced
    /// with their tuple numbers.
    fn assign_with_map(&mut self, coded: &[CodedColumn], row_count: usize) {
        let mut keys = vec![0u64; row_count];
        let mut possible_keys = 1u64;
        for column in coded {
            let size = column.values.len() as u64;
            if possible_keys.checked_mul(size).is_none() {
                self.number_keys(&keys);
                keys = self.row_tuples.iter().copied().map(u64::from).collect();
                possible_keys = self.first_positions.len() as u64;
            }
            possible_keys *= size;
            for (key, code) in keys.iter_mut().zip(&column.codes) {
                *key = *key * size + u64::from(*code);
            }
        }
        self.number_keys(&keys);
    }

    fn number_keys(&mut self, keys: &[u64]) {
        let mut tuples: HashMap<u64, u32> = HashMap::new();
        self.first_positions.clear();
        let number = |(position, key): (usize, &u64)| {
            *tuples.entry(*key).or_insert_with(|| {
                self.first_positions.push(position);
                self.first_positions.len() as u32 - 1
            })
        };
        self.row_tuples = keys.iter().enumerate().map(number).collect();
    }

    /// Returns the concatenated values of each tuple.
    pub(super) fn keys(&self, coded: &[CodedColumn]) -> KeyList {
        let mut keys = KeyList::default();
        for position in &self.first_positions {
            keys.push_with(|bytes| {
                for column in coded {
                    let code = column.codes.get(*position).copied().debug_unwrap_or_default();
                    bytes.extend_from_slice(column.values.get(code as usize));
                }
            });
        }
        keys
    }
}

/// Tuples are looked up in an array of up to this many slots, and in a hash map otherwise.
const MAX_TABLE_SLOTS: usize = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuples_stay_distinct_when_their_codes_exceed_64_bits() {
        let column = |codes: [u32; 4]| {
            let mut column = CodedColumn::without_values(0);
            (1..1 << 16).for_each(|_| column.values.push(&[]));
            column.codes = codes.into();
            column
        };
        let columns = [[1, 2, 1, 1], [7; 4], [7; 4], [7; 4], [7; 4], [5, 5, 5, 6]].map(column);
        let tuples = CodeTuples::new(&columns, 4);
        assert_eq!(tuples.row_tuples, [0, 1, 0, 2]);
        assert_eq!(tuples.first_positions, [0, 1, 3]);
    }
}
