//! The row representation used by pipes: named columns of strings, where a missing value is the empty string.

use std::sync::Arc;

/// Approximate number of rows per block in the output of a pipe that builds its own blocks.
pub(super) const OUTPUT_BLOCK_ROWS: usize = 1_024;

/// A shared string. It is cheap to clone, because values repeat and pass through many pipes.
pub type ArcStr = Arc<str>;

/// One named column.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct RowColumn {
    pub name: ArcStr,
    /// One value per row.
    pub values: Vec<ArcStr>,
}

/// A block of rows in columnar form. Column names are unique, and their order is the output order.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct RowBlock {
    pub columns: Vec<RowColumn>,
    len: usize,
    /// Number of spans that each row represents, or empty if all weights are 1. This is not a column, so that no pipe
    /// can drop or modify it.
    weights: Vec<u32>,
}

impl RowBlock {
    /// Creates `len` rows without columns.
    pub fn new(len: usize) -> Self {
        Self {
            columns: Vec::new(),
            len,
            weights: Vec::new(),
        }
    }

    /// Builds rows from (name, value) pairs. Fields that a row lacks are empty.
    pub fn from_pairs<N: AsRef<str>, V: AsRef<str>>(rows: &[Vec<(N, V)>]) -> Self {
        let mut out = Self::new(rows.len());
        for (i, row) in rows.iter().enumerate() {
            for (name, value) in row {
                if let Some(slot) = out.column_mut(name.as_ref()).values.get_mut(i) {
                    *slot = value.as_ref().into();
                }
            }
        }
        out
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Number of spans that the row represents.
    pub fn weight(&self, row: usize) -> u32 {
        self.weights.get(row).copied().unwrap_or(1)
    }

    /// True if the block carries weights. They may still all be 1.
    pub fn has_weights(&self) -> bool {
        !self.weights.is_empty()
    }

    /// True if any row represents more than one span.
    pub fn has_weight_above_one(&self) -> bool {
        self.weights.iter().any(|weight| *weight > 1)
    }

    /// Sets the weights, which must be empty or have one entry per row.
    pub fn set_weights(&mut self, weights: Vec<u32>) {
        debug_assert!(weights.is_empty() || weights.len() == self.len);
        self.weights = weights;
    }

    /// Copies each row's weight from its source row in `other`.
    pub fn set_weights_from(&mut self, other: &Self, sources: impl Iterator<Item = usize>) {
        if other.has_weights() {
            self.set_weights(sources.map(|row| other.weight(row)).collect());
        }
    }

    /// Returns the named column, or `None` if the block lacks it.
    pub fn column(&self, name: &str) -> Option<&RowColumn> {
        self.columns.iter().find(|c| &*c.name == name)
    }

    /// Returns the named column, creating it with empty values if it is missing.
    pub fn column_mut(&mut self, name: &str) -> &mut RowColumn {
        let index = self.columns.iter().position(|c| &*c.name == name).unwrap_or_else(|| {
            let values = vec![ArcStr::default(); self.len];
            self.columns.push(RowColumn {
                name: name.into(),
                values,
            });
            self.columns.len() - 1
        });
        &mut self.columns[index]
    }

    /// Sets a whole column. `values` must have one entry per row.
    pub fn set(&mut self, name: &str, values: Vec<ArcStr>) {
        debug_assert_eq!(values.len(), self.len);
        self.column_mut(name).values = values;
    }

    /// Returns a value, or the empty string if it is missing.
    pub fn get(&self, name: &str, row: usize) -> &str {
        self.column(name).and_then(|c| c.values.get(row)).map_or("", |v| v)
    }

    /// Keeps the rows whose flag is set.
    pub fn retain(&mut self, keep: &[bool]) {
        for column in &mut self.columns {
            let mut flags = keep.iter();
            column.values.retain(|_| flags.next().copied().unwrap_or(false));
        }
        let mut flags = keep.iter();
        self.weights.retain(|_| flags.next().copied().unwrap_or(false));
        self.len = keep.iter().filter(|k| **k).count();
    }

    /// Keeps the first `rows` rows.
    pub fn truncate(&mut self, rows: usize) {
        self.columns.iter_mut().for_each(|column| column.values.truncate(rows));
        self.weights.truncate(rows);
        self.len = self.len.min(rows);
    }

    /// Drops the first `rows` rows.
    pub fn skip(&mut self, rows: usize) {
        let rows = rows.min(self.len);
        self.columns
            .iter_mut()
            .for_each(|column| drop(column.values.drain(..rows)));
        self.weights.drain(..rows.min(self.weights.len()));
        self.len -= rows;
    }

    /// Removes and returns the named column.
    pub fn remove(&mut self, name: &str) -> Option<RowColumn> {
        let index = self.columns.iter().position(|column| &*column.name == name)?;
        Some(self.columns.remove(index))
    }

    /// The non-empty (name, value) pairs of a row, in column order.
    pub fn pairs(&self, row: usize) -> impl Iterator<Item = (&ArcStr, &ArcStr)> {
        let has_value = move |c: &'_ RowColumn| c.values.get(row).is_some_and(|v| !v.is_empty());
        self.columns
            .iter()
            .filter(move |c| has_value(c))
            .filter_map(move |c| c.values.get(row).map(|v| (&c.name, v)))
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let values = self
            .columns
            .iter()
            .flat_map(|c| c.values.iter())
            .map(|v| 16 + v.len())
            .sum::<usize>();
        values + self.columns.len() * size_of::<RowColumn>()
    }
}
