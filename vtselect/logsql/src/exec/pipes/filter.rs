//! `filter`: keeps the rows that match.

use super::condition::compile_filter;
use crate::ast::pipes;
use crate::exec::filters::RowFilter;
use crate::exec::{ExecContext, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct FilterExec {
    filter: RowFilter,
}

impl FilterExec {
    pub(super) fn new(args: &pipes::FilterPipe, context: &ExecContext) -> Result<Self, ExecError> {
        let filter = compile_filter(&args.filter, context)?;
        Ok(Self { filter })
    }
}

impl PipeExec for FilterExec {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let keep = self.filter.matches(&rows);
        if keep.contains(&false) {
            rows.retain(&keep);
        }
        out(rows)
    }
}
