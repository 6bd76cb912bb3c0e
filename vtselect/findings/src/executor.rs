//! The interface through which analyses run their plans.

use common_model::span::Span;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult, ResultRowBatch};

/// Executes plans, and blocks until their results are complete. A closure executes one plan at a time.
pub trait PlanExecutor {
    /// # Errors
    /// Returns the error of the plan.
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError>;

    /// True if it implements [`Self::execute_batch`].
    fn is_concurrent(&self) -> bool {
        false
    }

    /// Executes plans concurrently, and returns their results in the same order.
    ///
    /// # Errors
    /// Returns the error of any plan, after all of them have released their memory.
    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        plans.iter().map(|plan| self.execute(plan.clone())).collect()
    }
}

impl<F: Fn(QueryPlan) -> Result<QueryResult, QueryError>> PlanExecutor for F {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        self(plan)
    }
}

/// Estimates the memory of those kinds of results that analyses read in batches.
pub fn batched_result_bytes(result: &QueryResult) -> usize {
    let span_bytes =
        |span: &Span| size_of::<Span>() + span.attributes.iter().map(Attribute::memory_bytes).sum::<usize>();
    let rows_bytes = |rows: &ResultRowBatch| match rows {
        ResultRowBatch::Spans(spans) => spans.iter().map(span_bytes).sum::<usize>(),
        ResultRowBatch::Columns(rows) => rows.len * rows.columns.len() * size_of::<AttrValue>(),
    };
    match result {
        QueryResult::Groups { groups, .. } => groups.memory_bytes(),
        QueryResult::Summaries { found, .. } => found.iter().map(|found| found.memory_bytes()).sum(),
        QueryResult::Rows { parts, .. } => parts.iter().map(rows_bytes).sum(),
        _ => 0,
    }
}
