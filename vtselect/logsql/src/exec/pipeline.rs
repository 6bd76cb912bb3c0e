//! A push-based chain of pipes that processes blocks of rows.
//!
//! A pipe emits rows as early as it can, charges any rows it buffers to the query's memory budget, and signals when it
//! needs no more input so that upstream stages can stop. It does not know the source or the destination of the rows.

use common_plan::contract::QueryContext;
use common_plan::schedule::maybe_yield;
use std::sync::Arc;

use super::{ExecError, RowBlock, pipes};
use crate::ast::{self, LogsqlQuery};

/// Maximum number of pipes in a query. Each pipe uses stack space while rows are pushed through it.
const MAX_PIPES: usize = 256;

/// Tells the producer whether to send more rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowDemand {
    /// More rows may change the result.
    More,
    /// More rows would be dropped.
    Enough,
}

/// Callback that consumes blocks of rows.
pub type RowBlockSink<'a> = dyn FnMut(RowBlock) -> Result<RowDemand, ExecError> + 'a;

/// The executable form of a pipe: one stage of a pipeline.
pub trait PipeExec: Send {
    /// Processes a block and sends any output that is ready to `out`. Returns whether more input is needed.
    fn push(&mut self, rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError>;

    /// Sends the remaining output to `out`. Called once, at the end of the input.
    fn finish(&mut self, _out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        Ok(())
    }
}

/// Executes the subqueries that appear in pipes.
pub trait SubqueryRunner: Send + Sync {
    /// Sends the query's rows to `out` until they are exhausted or `out` needs no more.
    fn run(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError>;

    /// Like `run`, but preserves row weights, because the rows continue through pipes that may count them.
    fn run_with_weights(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        self.run(query, out)
    }
}

/// Rejects every subquery.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoSubqueries;

impl SubqueryRunner for NoSubqueries {
    fn run(&self, _: &LogsqlQuery, _: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        Err(ExecError::Unsupported("a subquery at this position".to_owned()))
    }
}

/// The environment in which a query is executed.
#[derive(Clone)]
pub struct ExecContext {
    /// Deadline, cancellation and memory budget.
    pub query: QueryContext,
    /// Evaluation time of the query, in Unix nanoseconds.
    pub now: i64,
    /// Number of seconds by which `rate()` and `rate_sum()` divide.
    pub rate_seconds: f64,
    /// Executes the subqueries that appear in pipes.
    pub subqueries: Arc<dyn SubqueryRunner>,
}

impl ExecContext {
    /// Creates a context that rejects subqueries and computes rates over one second.
    pub fn new(query: QueryContext, now: i64) -> Self {
        Self {
            query,
            now,
            rate_seconds: 1.0,
            subqueries: Arc::new(NoSubqueries),
        }
    }
}

/// The executable pipes of a query.
pub struct LogsqlPipeline {
    pipes: Vec<Box<dyn PipeExec>>,
    query: QueryContext,
    demand: RowDemand,
}

impl LogsqlPipeline {
    /// Builds the pipeline. Fails if a pipe is not supported.
    pub fn new(pipes: &[ast::Pipe], context: &ExecContext) -> Result<Self, ExecError> {
        if pipes.len() > MAX_PIPES {
            let reason = format!("the query has {} pipes, at most {MAX_PIPES} are allowed", pipes.len());
            return Err(ExecError::Invalid(reason));
        }
        let pipes = pipes.iter().map(|pipe| pipes::build(pipe, context));
        Ok(Self {
            pipes: pipes.collect::<Result<_, _>>()?,
            query: context.query.clone(),
            demand: RowDemand::More,
        })
    }

    /// Pushes a block of rows through the pipes and sends the output of the last one to `out`. Once this has returned
    /// [`RowDemand::Enough`], further blocks are dropped.
    pub fn push(&mut self, rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        self.query.check()?;
        maybe_yield()?;
        if self.demand == RowDemand::More && !rows.is_empty() {
            self.demand = push_through(&mut self.pipes, rows, out)?;
        }
        Ok(self.demand)
    }

    /// Signals the end of the input and sends the remaining output to `out`.
    pub fn finish(mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let mut pipes = self.pipes.as_mut_slice();
        while let Some((first, rest)) = pipes.split_first_mut() {
            self.query.check()?;
            maybe_yield()?;
            let query = &self.query;
            first.finish(&mut |rows| {
                query.check()?;
                maybe_yield()?;
                push_through(rest, rows, out)
            })?;
            pipes = rest;
        }
        Ok(())
    }
}

fn push_through(
    pipes: &mut [Box<dyn PipeExec>],
    rows: RowBlock,
    out: &mut RowBlockSink<'_>,
) -> Result<RowDemand, ExecError> {
    if rows.is_empty() {
        return Ok(RowDemand::More);
    }
    match pipes.split_first_mut() {
        None => out(rows),
        Some((first, rest)) => first.push(rows, &mut |rows| push_through(rest, rows, out)),
    }
}
