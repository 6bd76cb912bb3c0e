//! `sample`: keeps each row with a given probability.

use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) fn apply(args: &pipes::SamplePipe, rows: &mut RowBlock) {
    let keep: Vec<bool> = (0..rows.len())
        .map(|_| rand::random_range(0..args.one_in.max(1)) == 0)
        .collect();
    rows.retain(&keep);
}
