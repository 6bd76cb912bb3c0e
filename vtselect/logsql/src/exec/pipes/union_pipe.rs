//! `union`: emits the rows of a subquery after the input rows.

use crate::ast::{LogsqlQuery, pipes};
use crate::exec::{ExecContext, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct UnionExec {
    query: LogsqlQuery,
    context: ExecContext,
    demand: RowDemand,
}

impl UnionExec {
    pub(super) fn new(args: &pipes::UnionPipe, context: &ExecContext) -> Self {
        Self {
            query: args.query.clone(),
            context: context.clone(),
            demand: RowDemand::More,
        }
    }
}

impl PipeExec for UnionExec {
    fn push(&mut self, rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        self.demand = out(rows)?;
        Ok(self.demand)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        match self.demand {
            RowDemand::More => self.context.subqueries.run_with_weights(&self.query, out),
            RowDemand::Enough => Ok(()),
        }
    }
}
