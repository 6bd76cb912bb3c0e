//! Conditions that involve several columns. All columns are loaded, and the condition is evaluated row by row.

use common_plan::contract::QueryError;
use common_plan::query::eval::{CompiledFilter, matches};
use common_plan::query::{Column, SpanFilter};
use common_plan::schedule::maybe_yield;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumns, RowSet, RowSource};

/// Number of rows between yield points. It is small because one row may have thousands of events, each compared with
/// each link.
const ROWS_PER_YIELD: usize = 64;

/// A compiled condition on the value of an expression, or a comparison of a column with an array.
#[derive(Clone, Debug)]
pub(super) struct ComputedCondition {
    condition: CompiledFilter,
    columns: Vec<Column>,
}

impl ComputedCondition {
    /// Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter) -> Result<Self, QueryError> {
        let mut columns = Vec::new();
        filter.for_each_column(&mut |column| columns.push(column.clone()));
        columns.sort();
        columns.dedup();
        let condition = filter.compile()?;
        Ok(Self { condition, columns })
    }

    /// Returns the `candidates` that match.
    pub(super) fn select(&self, source: &mut dyn RowSource, candidates: &RowSet) -> Result<RowSet, StorageError> {
        let columns = LoadedColumns::load(source, &self.columns, candidates)?;
        let mut found = RowSet::empty(candidates.row_count());
        for (index, row) in candidates.iter().enumerate() {
            if index % ROWS_PER_YIELD == 0 {
                maybe_yield()?;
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
