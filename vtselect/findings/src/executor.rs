//! The interface through which analyses run their plans.

use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult};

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
