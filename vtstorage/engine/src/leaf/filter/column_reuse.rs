//! Keeps columns that a filter has loaded, so that later stages need not load them again.

use common_plan::query::Column;
use vtstorage_format::rows::{LoadedColumn, RowSet};

/// Collects the requested columns when a filter loads them.
#[derive(Debug)]
pub struct ColumnReuse<'c> {
    requested: &'c [Column],
    /// For each requested column: the rows it was loaded for, and the loaded values.
    columns: Vec<Option<(RowSet, Option<LoadedColumn>)>>,
}

impl<'c> ColumnReuse<'c> {
    /// Creates an empty collector for the `requested` columns.
    pub fn new(requested: &'c [Column]) -> Self {
        Self {
            requested,
            columns: requested.iter().map(|_| None).collect(),
        }
    }

    /// Returns one entry per requested column. It is `Some` if the column was loaded for all of `rows`.
    pub fn into_columns(self, rows: &RowSet) -> Vec<Option<Option<LoadedColumn>>> {
        let columns = self.columns.into_iter();
        columns
            .map(|kept| {
                kept.filter(|(loaded_for, _)| loaded_for.contains_all(rows))
                    .map(|(_, loaded)| loaded)
            })
            .collect()
    }

    /// True if the column was requested.
    pub(super) fn is_requested(&self, column: &Column) -> bool {
        self.requested.contains(column)
    }

    /// Returns a column that was loaded for at least these rows. It is `Some(None)` if no row has a value.
    pub(super) fn get(&self, column: &Column, rows: &RowSet) -> Option<Option<&LoadedColumn>> {
        let index = self.requested.iter().position(|requested| requested == column)?;
        let (loaded_for, loaded) = self.columns.get(index)?.as_ref()?;
        loaded_for.contains_all(rows).then_some(loaded.as_ref())
    }

    /// Saves a column that was loaded for `rows`. If it is loaded several times, the first load is kept, because it
    /// covers the most rows.
    pub(super) fn save(&mut self, column: &Column, rows: RowSet, loaded: Option<LoadedColumn>) {
        let index = self.requested.iter().position(|requested| requested == column);
        if let Some(kept) = index.and_then(|index| self.columns.get_mut(index)) {
            kept.get_or_insert((rows, loaded));
        }
    }
}
