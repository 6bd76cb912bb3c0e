//! `generate_sequence`: discards the input and emits rows numbered from 0.

use crate::ast::{MESSAGE, pipes};
use crate::exec::rows::OUTPUT_BLOCK_ROWS;
use crate::exec::{ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct GenerateSequenceExec {
    rows: u64,
}

impl GenerateSequenceExec {
    pub(super) fn new(args: &pipes::GenerateSequencePipe) -> Self {
        Self { rows: args.rows }
    }
}

impl PipeExec for GenerateSequenceExec {
    fn push(&mut self, _: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        Ok(RowDemand::Enough)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let mut next = 0;
        while next < self.rows {
            let end = self.rows.min(next + OUTPUT_BLOCK_ROWS as u64);
            let numbers: Vec<_> = (next..end).map(|n| n.to_string().into()).collect();
            let mut rows = RowBlock::new(numbers.len());
            rows.set(MESSAGE, numbers);
            if out(rows)? == RowDemand::Enough {
                break;
            }
            next = end;
        }
        Ok(())
    }
}
