//! `offset`: skips the first N rows.

use crate::ast::pipes::RowCountPipe;
use crate::exec::{ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct OffsetExec {
    remaining: u64,
}

impl OffsetExec {
    pub(super) fn new(args: &RowCountPipe) -> Self {
        Self { remaining: args.rows }
    }
}

impl PipeExec for OffsetExec {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        if self.remaining > 0 {
            let len = rows.len() as u64;
            rows.skip(usize::try_from(self.remaining).unwrap_or(usize::MAX));
            self.remaining = self.remaining.saturating_sub(len);
        }
        out(rows)
    }
}
