//! Hash table for grouping rows. Distinct key tuples are numbered in order of first appearance.

use common_model::invariant::DebugUnwrap;
use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use super::{ArcStr, RowBlock};

/// True if grouping by this field puts a single trace in each group. Its rows then [count
/// once](common_plan::query::AggregateQuery::groups_by_trace), regardless of their weight.
pub(super) fn is_trace_id_field(field: &str) -> bool {
    field == "trace_id"
}

/// Borrowed values of a column. A missing column reads as empty strings.
#[derive(Debug, Clone, Copy)]
pub(super) struct ColumnSlice<'a>(&'a [ArcStr]);

impl<'a> ColumnSlice<'a> {
    /// Borrows the named column.
    pub(super) fn for_field(rows: &'a RowBlock, name: &str) -> Self {
        Self(rows.column(name).map_or(&[], |column| &column.values))
    }

    /// Borrows the named columns.
    pub(super) fn for_fields(rows: &'a RowBlock, names: &[String]) -> Vec<Self> {
        names.iter().map(|name| Self::for_field(rows, name)).collect()
    }

    pub(super) fn get(self, row: usize) -> &'a str {
        self.0.get(row).map_or("", |value| value)
    }

    pub(super) fn from_slice(values: &'a [ArcStr]) -> Self {
        Self(values)
    }

    /// Returns the row's value, or `None` if the column is missing.
    pub(super) fn value(self, row: usize) -> Option<&'a ArcStr> {
        self.0.get(row)
    }

    pub(super) fn get_cloned(self, row: usize) -> ArcStr {
        self.0.get(row).cloned().unwrap_or_default()
    }

    fn equals_at(self, row: usize, other: &ArcStr) -> bool {
        self.0
            .get(row)
            .map_or(other.is_empty(), |value| Arc::ptr_eq(value, other) || value == other)
    }
}

/// A set of distinct key tuples, all with the same number of values.
#[derive(Debug)]
pub(super) struct GroupKeyTable {
    width: usize,
    table: HashTable<usize>,
    hashes: Vec<u64>,
    keys: Vec<ArcStr>,
    hasher: DefaultHashBuilder,
    last_group: Option<usize>,
}

impl GroupKeyTable {
    /// Creates an empty table for tuples of `width` values.
    pub(super) fn new(width: usize) -> Self {
        Self {
            width,
            table: HashTable::new(),
            hashes: Vec::new(),
            keys: Vec::new(),
            hasher: DefaultHashBuilder::default(),
            last_group: None,
        }
    }

    /// Number of groups.
    pub(super) fn len(&self) -> usize {
        self.hashes.len()
    }

    /// Returns the key tuple of a group.
    pub(super) fn key(&self, group: usize) -> &[ArcStr] {
        self.keys
            .get(group * self.width..(group + 1) * self.width)
            .unwrap_or(&[])
    }

    /// Returns the index of the row's group, if it exists.
    pub(super) fn find(&self, columns: &[ColumnSlice<'_>], row: usize) -> Option<usize> {
        self.find_hash(self.hash(columns, row), columns, row)
    }

    /// Finds or creates the row's group. Returns its index and the number of bytes added, which is 0 for an existing
    /// group.
    pub(super) fn add(&mut self, columns: &[ColumnSlice<'_>], row: usize) -> (usize, usize) {
        // Consecutive rows often have the same key.
        if let Some(last) = self.last_group.filter(|last| self.matches(*last, columns, row)) {
            return (last, 0);
        }
        let hash = self.hash(columns, row);
        if let Some(group) = self.find_hash(hash, columns, row) {
            self.last_group = Some(group);
            return (group, 0);
        }
        let group = self.hashes.len();
        let Self { hashes, table, .. } = self;
        hashes.push(hash);
        table.insert_unique(hash, group, |group| {
            hashes.get(*group).copied().debug_unwrap_or_default()
        });
        self.keys.extend(columns.iter().map(|column| column.get_cloned(row)));
        self.last_group = Some(group);
        let key_bytes: usize = columns
            .iter()
            .map(|column| size_of::<ArcStr>() + column.get(row).len())
            .sum();
        (group, key_bytes + 4 * size_of::<usize>())
    }

    fn find_hash(&self, hash: u64, columns: &[ColumnSlice<'_>], row: usize) -> Option<usize> {
        let found = self.table.find(hash, |group| self.matches(*group, columns, row));
        found.copied()
    }

    fn matches(&self, group: usize, columns: &[ColumnSlice<'_>], row: usize) -> bool {
        let key = self.key(group);
        columns
            .iter()
            .zip(key)
            .all(|(column, value)| column.equals_at(row, value))
    }

    fn hash(&self, columns: &[ColumnSlice<'_>], row: usize) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        for column in columns {
            hasher.write(column.get(row).as_bytes());
            hasher.write_u8(0xff);
        }
        hasher.finish()
    }

    /// Returns one row per given group, with the key values in the columns `names`. If a name is repeated, the last
    /// value wins.
    pub(super) fn to_rows(&self, names: &[String], groups: &[usize]) -> RowBlock {
        let mut rows = RowBlock::new(groups.len());
        for (i, name) in names.iter().enumerate() {
            let values = groups
                .iter()
                .map(|group| self.key(*group).get(i).cloned().unwrap_or_default());
            rows.set(name, values.collect());
        }
        rows
    }

    /// Returns the groups in `partition by` order: each value is compared by length, then bytewise.
    pub(super) fn in_partition_order(&self) -> Vec<usize> {
        let mut groups: Vec<usize> = (0..self.len()).collect();
        let sort_key = |group: &usize| self.key(*group).iter().map(|value| (value.len(), value.clone()));
        groups.sort_by(|a, b| sort_key(a).cmp(sort_key(b)));
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_numbered_in_order_of_first_appearance() {
        let rows = RowBlock::from_pairs(&[
            vec![("a", "x"), ("b", "yz")],
            vec![("a", "xy"), ("b", "z")],
            vec![("a", "x"), ("b", "yz")],
            vec![("b", "yz")],
        ]);
        let columns = ColumnSlice::for_fields(&rows, &["a".into(), "b".into(), "none".into()]);
        let mut groups = GroupKeyTable::new(3);
        let numbers: Vec<usize> = (0..4).map(|row| groups.add(&columns, row).0).collect();
        assert_eq!(numbers, [0, 1, 0, 2]);
        assert_eq!(groups.add(&columns, 3), (2, 0));
        assert_eq!(groups.find(&columns, 1), Some(1));
        assert_eq!(groups.key(2).iter().map(|v| &**v).collect::<Vec<_>>(), ["", "yz", ""]);
        assert_eq!(groups.in_partition_order(), [2, 0, 1]);
    }
}
