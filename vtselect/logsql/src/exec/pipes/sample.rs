//! `sample`: keeps each row with a given probability.

use super::BlockTransform;
use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) struct SampleExec {
    one_in: u64,
}

impl SampleExec {
    pub(super) fn new(args: &pipes::SamplePipe) -> Self {
        Self {
            one_in: args.one_in.max(1),
        }
    }
}

impl BlockTransform for SampleExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let keep: Vec<bool> = (0..rows.len())
            .map(|_| rand::random_range(0..self.one_in) == 0)
            .collect();
        rows.retain(&keep);
    }
}
