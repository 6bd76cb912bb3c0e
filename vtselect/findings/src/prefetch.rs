//! Sends the plans that an analysis will probably need with an earlier round trip to storage.
//!
//! The analysis keeps its order and its early returns. A wrong guess costs an unused plan, because a result only
//! answers an equal plan. If the executor runs one plan at a time, nothing is prefetched.

use super::concurrent_reads::{first_plans, may_succeed_alone};
use super::executor::PlanExecutor;
use super::reader::AnalysisReader;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryResult};
use std::cell::RefCell;
use vtselect_runner::query::result_bytes;

/// An executor that adds the queued plans to its next round trip, and holds their results until they are requested.
pub(super) struct Prefetcher<'a> {
    executor: &'a dyn PlanExecutor,
    context: &'a QueryContext,
    queued: RefCell<Vec<QueryPlan>>,
    results: RefCell<Vec<PrefetchedResult>>,
}

struct PrefetchedResult {
    plan: QueryPlan,
    result: QueryResult,
    /// Holds the memory of `result`
    _memory: QueryContext,
}

impl<'a> Prefetcher<'a> {
    pub(super) fn new(reader: &AnalysisReader<'a>) -> Self {
        Self {
            executor: reader.executor,
            context: reader.context,
            queued: RefCell::default(),
            results: RefCell::default(),
        }
    }

    /// Queues the plans with which `read` begins. It must have no side effects.
    pub(super) fn queue<T>(
        &self,
        reader: &AnalysisReader<'_>,
        read: impl FnOnce(&AnalysisReader<'_>) -> Result<T, QueryError>,
    ) {
        if self.executor.is_concurrent() {
            let plans = first_plans(reader, read);
            self.queued.borrow_mut().extend(plans);
        }
    }

    /// Returns `None` if the plans must run without prefetching.
    fn try_execute(&self, plans: &[QueryPlan]) -> Result<Option<Vec<QueryResult>>, QueryError> {
        if self.queued.borrow().is_empty() && self.results.borrow().is_empty() {
            return Ok(None);
        }
        match self.fetch_missing(plans) {
            Ok(()) => Ok(plans.iter().map(|plan| self.take_result(plan)).collect()),
            // A guess must not fail a plan that is needed, or take its memory.
            Err(error) if may_succeed_alone(&error) => {
                self.results.borrow_mut().clear();
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// If some of the `needed` plans have no result yet, runs them together with the queued ones.
    fn fetch_missing(&self, needed: &[QueryPlan]) -> Result<(), QueryError> {
        let mut plans = Vec::from_iter(needed.iter().filter(|plan| self.position(plan).is_none()).cloned());
        if plans.is_empty() {
            return Ok(());
        }
        plans.extend(self.queued.take().into_iter().filter(|plan| !needed.contains(plan)));
        let results = self.executor.execute_batch(&plans)?;
        for (plan, result) in plans.into_iter().zip(results) {
            let memory = self.context.scoped();
            memory.reserve(result_bytes(&result), "holding prefetched results")?;
            self.results.borrow_mut().push(PrefetchedResult {
                plan,
                result,
                _memory: memory,
            });
        }
        Ok(())
    }

    fn position(&self, plan: &QueryPlan) -> Option<usize> {
        self.results.borrow().iter().position(|known| known.plan == *plan)
    }

    fn take_result(&self, plan: &QueryPlan) -> Option<QueryResult> {
        let index = self.position(plan)?;
        Some(self.results.borrow_mut().swap_remove(index).result)
    }
}

impl PlanExecutor for Prefetcher<'_> {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        match self.try_execute(std::slice::from_ref(&plan))? {
            Some(mut results) => results.pop().ok_or_else(QueryError::unexpected),
            None => self.executor.execute(plan),
        }
    }

    fn is_concurrent(&self) -> bool {
        self.executor.is_concurrent()
    }

    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        match self.try_execute(plans)? {
            Some(results) => Ok(results),
            None => self.executor.execute_batch(plans),
        }
    }
}
