//! `union`: emits the rows of a subquery or of `rows(...)` after the input rows.

use crate::ast::pipes::{self, AddedRows};
use crate::exec::{ExecContext, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct UnionExec {
    added: AddedRows,
    context: ExecContext,
    demand: RowDemand,
}

impl UnionExec {
    pub(super) fn new(args: &pipes::UnionPipe, context: &ExecContext) -> Self {
        Self {
            added: args.rows.clone(),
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
        if self.demand == RowDemand::Enough {
            return Ok(());
        }
        match &self.added {
            AddedRows::Query(query) => self.context.subqueries.run_with_weights(query, out),
            AddedRows::Literal(rows) => out(RowBlock::from_pairs(rows)).map(drop),
        }
    }
}
