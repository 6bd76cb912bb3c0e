//! `sample`: keeps each row with a given probability.

use super::BlockTransform;
use super::random::SamplingRng;
use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) struct SampleExec {
    one_in: u64,
    random: SamplingRng,
}

impl SampleExec {
    pub(super) fn new(args: &pipes::SamplePipe) -> Self {
        Self {
            one_in: args.one_in.max(1),
            random: SamplingRng::new(),
        }
    }
}

impl BlockTransform for SampleExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let keep: Vec<bool> = (0..rows.len())
            .map(|_| self.random.next().is_multiple_of(self.one_in))
            .collect();
        rows.retain(&keep);
    }
}
