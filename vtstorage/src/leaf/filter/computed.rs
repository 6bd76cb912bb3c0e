//! Conditions over several columns at once: they are loaded, and looked at row by row.

use crate::engine::error::StorageError;
use crate::engine::rows::{LoadedColumns, RowSet, RowSource};
use common::contract::QueryError;
use common::query::eval::{CompiledFilter, matches};
use common::query::{Column, Filter};
use common::schedule::give_way;

/// Rows between pauses. They are few: one may have thousands of events, each of which is compared with each link.
const ROWS_PER_TURN: usize = 64;

/// A compiled condition on the value of an expression, or on a column that is compared with a list.
#[derive(Clone, Debug)]
pub(super) struct Computed {
    condition: CompiledFilter,
    columns: Vec<Column>,
}

impl Computed {
    /// Fails on a bad regular expression.
    pub(super) fn new(filter: &Filter) -> Result<Self, QueryError> {
        let mut columns = Vec::new();
        filter.each_column(&mut |column| columns.push(column.clone()));
        columns.sort();
        columns.dedup();
        let condition = filter.compile()?;
        Ok(Self { condition, columns })
    }

    /// Those of `candidates` that it holds for.
    pub(super) fn select(&self, source: &mut dyn RowSource, candidates: &RowSet) -> Result<RowSet, StorageError> {
        let columns = LoadedColumns::load(source, &self.columns, candidates)?;
        let mut found = RowSet::empty(candidates.rows());
        for (number, row) in candidates.iter().enumerate() {
            if number % ROWS_PER_TURN == 0 {
                give_way()?;
            }
            if matches(&self.condition, &columns.row(row)) {
                found.insert(row);
            }
        }
        Ok(found)
    }

    pub(super) fn columns(&self) -> &[Column] {
        &self.columns
    }
}
