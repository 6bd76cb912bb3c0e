//! Evaluates filters over blocks of rows.
//!
//! A [`RowFilter`] is compiled from a filter's AST after its subqueries have been replaced by their values
//! ([`resolve_subqueries`]). A test on a single field is a [`common_plan::query::text_filter::TextFilter`], both here
//! and on storage nodes. This module adds the tests that need a whole row.

mod evaluate;
mod fields;
mod lower;
mod subqueries;
#[cfg(test)]
mod tests;
mod time;

pub use lower::{label_text_filter, text_filter};
pub use subqueries::resolve_subqueries;

use super::{ExecError, RowBlock};
use crate::ast::LogsqlFilter;
use evaluate::LogsqlFilterNode;

/// A compiled filter that can be applied to many blocks of rows.
#[derive(Debug, Clone)]
pub struct RowFilter(LogsqlFilterNode);

impl RowFilter {
    /// Compiles a filter. Fails if it contains an unresolved subquery.
    pub fn new(filter: &LogsqlFilter) -> Result<Self, ExecError> {
        lower::lower_filter(filter).map(Self)
    }

    /// Returns one flag per row, true if the row matches.
    pub fn matches(&self, rows: &RowBlock) -> Vec<bool> {
        let mut keep = vec![true; rows.len()];
        self.narrow(rows, &mut keep);
        keep
    }

    /// Clears the flags of rows that do not match. Rows whose flag is already clear are skipped.
    pub fn narrow(&self, rows: &RowBlock, keep: &mut [bool]) {
        self.0.narrow(rows, keep);
    }

    /// True if the filter matches every row.
    pub fn matches_all(&self) -> bool {
        matches!(self.0, LogsqlFilterNode::Always)
    }
}
