//! Queries without pipes, in which a `QueryShape` specifies what to compute from the spans that match the filter.

use common_plan::contract::PlanHints;
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use vtselect_runner::query::checks::{ConditionSyntax, ResultContents};

use super::LogsqlEngine;
use super::engine::PlanAnnotations;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::filters::resolve_subqueries;
use vtselect_logsql::exec::{ExecError, MemoryReservation, RowDemand, distinct_subquery_values};
use vtselect_logsql::plan::{SplitFilter, apply_time_offset, split_filter};

impl LogsqlEngine {
    /// Computes `shape` over the spans that match the filter of `query`, ignoring its pipes. Returns the complete
    /// result and the reservation for its memory. The hints do not apply to subqueries. Explains an empty result.
    /// Blocks.
    ///
    /// # Errors
    /// Fails if storage fails, or if the filter has one of the few conditions that can only be evaluated on rows.
    pub fn execute_shape_with_hints(
        &self,
        query: &LogsqlQuery,
        shape: QueryShape,
        hints: PlanHints,
    ) -> Result<(QueryResult, MemoryReservation), ExecError> {
        let plan = self.plan_for_shape(query, shape)?;
        let (result, account) = self.with_hints(hints).execute_plan(plan.clone())?;
        self.wait(self.session().explain_result(
            &plan,
            ResultContents::from_result(&plan, &result),
            ConditionSyntax::LogsQl,
        ))?;
        Ok((result, account))
    }

    /// Runs a plan. Returns the complete result and the reservation for its memory. Blocks.
    ///
    /// # Errors
    /// Fails if the plan is invalid or storage fails.
    pub fn execute_plan(&self, plan: QueryPlan) -> Result<(QueryResult, MemoryReservation), ExecError> {
        let mut account = MemoryReservation::for_component(self.limits(), "the storage response");
        let mut merged = QueryResult::empty_for(&plan);
        self.for_each_part(plan.clone(), PlanAnnotations::default(), &mut |part| {
            account.grow(memory_bytes(&part))?;
            merged.merge(part);
            Ok(RowDemand::More)
        })?;
        merged.finish(&plan);
        Ok((merged, account))
    }

    /// Builds the plan that computes `shape` over the spans that match the filter of `query`.
    ///
    /// # Errors
    /// Same as [`Self::execute_shape_with_hints`].
    pub fn plan_for_shape(&self, query: &LogsqlQuery, shape: QueryShape) -> Result<QueryPlan, ExecError> {
        let shifted = apply_time_offset(query);
        let query = shifted.as_ref().unwrap_or(query);
        let context = self.exec_context(query);
        let filter = resolve_subqueries(&query.filter, &mut |subquery| {
            distinct_subquery_values(subquery, &context)
        })?;
        let SplitFilter {
            range,
            pushed,
            residual,
        } = split_filter(&self.resolve_stream_ids(filter)?);
        match residual {
            Some(residual) => Err(ExecError::Unsupported(format!("the condition [{residual}] here"))),
            None => Ok(QueryPlan {
                tenant: self.tenant(),
                range,
                filter: pushed,
                shape,
            }),
        }
    }
}

/// Estimates the memory of a partial result whose size grows with the number of spans or traces.
fn memory_bytes(part: &QueryResult) -> usize {
    match part {
        QueryResult::Summaries { found, .. } => found.iter().map(|found| found.memory_bytes()).sum(),
        QueryResult::Groups { groups, .. } => groups.memory_bytes(),
        _ => 0,
    }
}
