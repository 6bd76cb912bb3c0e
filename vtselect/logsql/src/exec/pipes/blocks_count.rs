//! `blocks_count`: counts the input blocks. The block size depends on the row source. Without input, there is no result.

use crate::ast::pipes::NamedResultPipe;
use crate::exec::{ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct BlocksCountExec {
    result: String,
    blocks: u64,
}

impl BlocksCountExec {
    pub(super) fn new(args: &NamedResultPipe) -> Self {
        let result = args.result.clone();
        Self { result, blocks: 0 }
    }
}

impl PipeExec for BlocksCountExec {
    fn push(&mut self, _: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        self.blocks += 1;
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        if self.blocks == 0 {
            return Ok(());
        }
        let mut rows = RowBlock::new(1);
        rows.set(&self.result, vec![self.blocks.to_string().into()]);
        out(rows).map(drop)
    }
}
