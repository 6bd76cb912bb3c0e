//! `limit`: keeps the first N rows.

use crate::ast::pipes::RowCountPipe;
use crate::exec::{ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct LimitExec {
    remaining: u64,
}

impl LimitExec {
    pub(super) fn new(args: &RowCountPipe) -> Self {
        Self { remaining: args.rows }
    }
}

impl PipeExec for LimitExec {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        if self.remaining == 0 {
            return Ok(RowDemand::Enough);
        }
        rows.truncate(usize::try_from(self.remaining).unwrap_or(usize::MAX));
        self.remaining = self.remaining.saturating_sub(rows.len() as u64);
        let demand = out(rows)?;
        Ok(if self.remaining == 0 { RowDemand::Enough } else { demand })
    }
}
