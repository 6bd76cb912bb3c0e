//! `if (...)`: selects the rows that a pipe modifies.

use std::collections::HashSet;

use crate::ast::{LogsqlFilter, ValueSubquery};
use crate::exec::filters::{RowFilter, resolve_subqueries};
use crate::exec::{ExecContext, ExecError, MemoryReservation, RowBlock, RowDemand};

/// The compiled `if` condition of a pipe. Without a condition, every row is modified.
pub(super) struct PipeCondition(Option<RowFilter>);

/// The rows that satisfy a condition.
pub(super) enum ConditionMask {
    All,
    Some(Vec<bool>),
}

impl PipeCondition {
    pub(super) fn new(filter: &Option<LogsqlFilter>, context: &ExecContext) -> Result<Self, ExecError> {
        let filter = filter
            .as_ref()
            .map(|filter| compile_filter(filter, context))
            .transpose()?;
        Ok(Self(filter.filter(|filter| !filter.matches_all())))
    }

    pub(super) fn mask(&self, rows: &RowBlock) -> ConditionMask {
        self.0
            .as_ref()
            .map_or(ConditionMask::All, |filter| ConditionMask::Some(filter.matches(rows)))
    }
}

impl ConditionMask {
    /// True if the row satisfies the condition.
    pub(super) fn contains(&self, row: usize) -> bool {
        match self {
            Self::All => true,
            Self::Some(flags) => flags.get(row).copied().unwrap_or(false),
        }
    }
}

/// Executes the filter's subqueries and compiles it.
pub(super) fn compile_filter(filter: &LogsqlFilter, context: &ExecContext) -> Result<RowFilter, ExecError> {
    RowFilter::new(&resolve_subqueries(filter, &mut |subquery| {
        distinct_subquery_values(subquery, context)
    })?)
}

/// Executes a subquery and returns its distinct values. The filter retains them, so their memory stays reserved.
pub fn distinct_subquery_values(subquery: &ValueSubquery, context: &ExecContext) -> Result<Vec<String>, ExecError> {
    let mut memory = MemoryReservation::new(&context.query, "filter");
    let mut values = HashSet::new();
    context.subqueries.run(&subquery.query, &mut |rows| {
        for value in rows.column(&subquery.field).iter().flat_map(|column| &column.values) {
            if !values.contains(value) {
                memory.grow(size_of::<String>() + 16 + value.len())?;
                values.insert(value.clone());
            }
        }
        Ok(RowDemand::More)
    })?;
    memory.hold_until_query_ends();
    Ok(values.iter().map(|value| value.as_ref().to_owned()).collect())
}
