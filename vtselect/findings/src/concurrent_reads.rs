//! Lets independent reads share their round trips to storage.
//!
//! A *read* is a blocking function that runs a few plans. It is *replayed* against the results that it has received so
//! far, and stops with an error at the first plan without one. The missing plans of all reads then run as one batch.
//! This needs no threads, which the query scheduler would not control. A read must therefore be deterministic, have no
//! side effects, and compute little before its last plan.
//!
//! If a batch does not fit into memory, its reads start again and run one plan at a time.

use super::executor::PlanExecutor;
use super::reader::AnalysisReader;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryResult};
use common_plan::schedule::maybe_yield;
use std::cell::RefCell;
use vtselect_runner::query::result_bytes;

/// Ends the replays of a read whose plans never equal the recorded ones, as with NaN in a filter.
const MAX_BATCHES_PER_READ: usize = 12;

type ReadFunction<'a, T> = Box<dyn Fn(&AnalysisReader<'_>) -> Result<T, QueryError> + 'a>;

/// Runs `read` for all items concurrently, and returns the values in the same order.
pub(super) fn read_each<I, T>(
    reader: &AnalysisReader<'_>,
    items: &[I],
    read: impl Fn(&AnalysisReader<'_>, &I) -> Result<T, QueryError>,
) -> Result<Vec<T>, QueryError> {
    let reads = start_each(reader, items, &read)?;
    reads.iter().map(BackgroundRead::finish).collect()
}

/// Like [`read_each`], for a caller that may not need all values. If plans run one at a time, a read costs nothing
/// unless it is finished.
pub(super) fn start_each<'a, I, T: 'a>(
    reader: &'a AnalysisReader<'a>,
    items: &'a [I],
    read: &'a impl Fn(&AnalysisReader<'_>, &I) -> Result<T, QueryError>,
) -> Result<Vec<BackgroundRead<'a, T>>, QueryError> {
    let mut reads = Vec::new();
    for item in items {
        reads.push(BackgroundRead::new(reader, move |reader| read(reader, item)));
    }
    if reads.len() > 1 {
        while run_batch(reader.executor, &reads, &[])?.is_some() {}
    }
    Ok(reads)
}

/// Returns the plans with which `read` begins, without running them.
pub(super) fn first_plans<T>(
    reader: &AnalysisReader<'_>,
    read: impl FnOnce(&AnalysisReader<'_>) -> Result<T, QueryError>,
) -> Vec<QueryPlan> {
    let recorded = RecordedResults::new(reader.context);
    // The error only stops the replay.
    let _ = read(&reader.with_executor(&recorded));
    recorded.missing.take()
}

/// True if the plans of a batch with this error should run separately. If one fails again, its read may have a fallback.
pub(super) fn may_succeed_alone(error: &QueryError) -> bool {
    matches!(
        error,
        QueryError::OverBudget { .. } | QueryError::Overloaded(_) | QueryError::OverBucketLimit(_)
    )
}

/// A read whose plans run together with those of other work. It does nothing on its own until it is finished.
pub(super) struct BackgroundRead<'a, T> {
    reader: &'a AnalysisReader<'a>,
    read: ReadFunction<'a, T>,
    state: RefCell<ReadState<T>>,
}

enum ReadState<T> {
    Replaying(RecordedResults),
    Finished(Result<T, QueryError>),
    /// It runs from its start when its value is needed
    Deferred,
}

/// Answers the plans of a replay.
struct RecordedResults {
    results: Vec<(QueryPlan, QueryResult)>,
    /// Holds the memory of `results`
    memory: QueryContext,
    batches: usize,
    /// The plans at which the current replay has stopped
    missing: RefCell<Vec<QueryPlan>>,
}

impl RecordedResults {
    fn new(context: &QueryContext) -> Self {
        Self {
            results: Vec::new(),
            memory: context.scoped(),
            batches: 0,
            missing: RefCell::default(),
        }
    }
}

impl<'a, T> BackgroundRead<'a, T> {
    pub(super) fn new(
        reader: &'a AnalysisReader<'a>,
        read: impl Fn(&AnalysisReader<'_>) -> Result<T, QueryError> + 'a,
    ) -> Self {
        let state = if reader.executor.is_concurrent() {
            ReadState::Replaying(RecordedResults::new(reader.context))
        } else {
            ReadState::Deferred
        };
        Self {
            reader,
            read: Box::new(read),
            state: RefCell::new(state),
        }
    }

    /// Returns a reader of the same spans as `reader`, whose round trips also advance this read.
    pub(super) fn alongside<'r>(&'r self, reader: &AnalysisReader<'r>) -> AnalysisReader<'r> {
        reader.with_executor(self)
    }

    /// Runs the remaining plans and returns the value.
    pub(super) fn finish(&self) -> Result<T, QueryError> {
        let has_results = matches!(&*self.state.borrow(), ReadState::Replaying(recorded) if recorded.batches > 0);
        if has_results {
            while run_batch(self.reader.executor, std::slice::from_ref(self), &[])?.is_some() {}
        }
        match self.state.replace(ReadState::Deferred) {
            ReadState::Finished(value) => value,
            ReadState::Replaying(_) | ReadState::Deferred => (self.read)(self.reader),
        }
    }

    /// Replays the read, and returns the plans that it needs next.
    fn next_plans(&self) -> Vec<QueryPlan> {
        let mut state = self.state.borrow_mut();
        let ReadState::Replaying(recorded) = &*state else {
            return Vec::new();
        };
        let value = (self.read)(&self.reader.with_executor(recorded));
        let missing = recorded.missing.take();
        if missing.is_empty() {
            *state = ReadState::Finished(value);
        } else if recorded.batches >= MAX_BATCHES_PER_READ {
            *state = ReadState::Deferred;
            return Vec::new();
        }
        missing
    }

    fn record(&self, results: impl Iterator<Item = (QueryPlan, QueryResult)>) -> Result<(), QueryError> {
        if let ReadState::Replaying(recorded) = &mut *self.state.borrow_mut() {
            recorded.batches += 1;
            for (plan, result) in results {
                recorded
                    .memory
                    .reserve(result_bytes(&result), "holding the results of concurrent plans")?;
                recorded.results.push((plan, result));
            }
        }
        Ok(())
    }

    fn defer(&self) {
        let mut state = self.state.borrow_mut();
        if matches!(*state, ReadState::Replaying(_)) {
            *state = ReadState::Deferred;
        }
    }
}

/// Runs the next plans of `reads` together with `other_plans`, and returns the results of the latter. Returns `None` if
/// all reads are finished or deferred.
fn run_batch<T>(
    executor: &dyn PlanExecutor,
    reads: &[BackgroundRead<'_, T>],
    other_plans: &[QueryPlan],
) -> Result<Option<Vec<QueryResult>>, QueryError> {
    let mut plans = Vec::new();
    let mut plan_counts = Vec::new();
    for read in reads {
        maybe_yield()?;
        let next = read.next_plans();
        plan_counts.push(next.len());
        plans.extend(next);
    }
    if plans.is_empty() {
        return Ok(None);
    }
    plans.extend_from_slice(other_plans);
    let results = executor.execute_batch(&plans);
    let other_results = results.and_then(|results| {
        let mut results = plans.into_iter().zip(results);
        for (read, count) in reads.iter().zip(plan_counts) {
            read.record(results.by_ref().take(count))?;
        }
        Ok(Vec::from_iter(results.map(|(_, result)| result)))
    });
    match other_results {
        Err(error) if may_succeed_alone(&error) => {
            reads.iter().for_each(BackgroundRead::defer);
            Ok(None)
        }
        other_results => other_results.map(Some),
    }
}

impl<T> PlanExecutor for BackgroundRead<'_, T> {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        let executor = self.reader.executor;
        match run_batch(executor, std::slice::from_ref(self), std::slice::from_ref(&plan))? {
            Some(mut results) => results.pop().ok_or_else(QueryError::unexpected),
            None => executor.execute(plan),
        }
    }

    fn is_concurrent(&self) -> bool {
        self.reader.executor.is_concurrent()
    }

    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        let executor = self.reader.executor;
        match run_batch(executor, std::slice::from_ref(self), plans)? {
            Some(results) => Ok(results),
            None => executor.execute_batch(plans),
        }
    }
}

impl PlanExecutor for RecordedResults {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        if let Some((_, result)) = self.results.iter().find(|(known, _)| *known == plan) {
            return Ok(result.clone());
        }
        self.missing.borrow_mut().push(plan);
        Err(QueryError::Cancelled)
    }

    fn is_concurrent(&self) -> bool {
        true
    }

    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        // All missing plans must be noted before the first of them stops the replay.
        let results = Vec::from_iter(plans.iter().map(|plan| self.execute(plan.clone())));
        results.into_iter().collect()
    }
}
