//! `sort`, `first`, `last`: sort rows by the given fields.
//!
//! With a limit, only the rows that can still be in the result are buffered ([`limited`]). Without one, all rows are
//! ([`full`]). The sort is stable.

mod full;
mod key;
mod limited;

use crate::ast::pipes;
use crate::exec::{ArcStr, MemoryReservation, PipeExec, RowBlock};
use full::FullSortExec;
use key::RowSortSpec;
use limited::LimitedSortExec;

/// Builds the executor for a `sort`.
pub(super) fn new(args: &pipes::SortPipe, memory: MemoryReservation) -> Box<dyn PipeExec> {
    let order = RowSortSpec::new(&args.by, args.descending);
    let output = SortOutputOptions {
        offset: saturating_usize(args.offset),
        rank: args.rank.clone(),
    };
    if args.limit == 0 {
        Box::new(FullSortExec::new(order, output, memory))
    } else {
        Box::new(LimitedSortExec::new(
            order,
            output,
            saturating_usize(args.limit),
            &args.partition_by,
            memory,
        ))
    }
}

fn saturating_usize(rows: u64) -> usize {
    usize::try_from(rows).unwrap_or(usize::MAX)
}

/// Output options of a sort: the number of sorted rows to skip, and the field that receives each row's rank.
struct SortOutputOptions {
    offset: usize,
    rank: Option<String>,
}

impl SortOutputOptions {
    /// Sets the rank field of a block whose first row has the position `first`, counted from 0 after the offset. The
    /// rank restarts at each position in `partition_starts`.
    fn set_rank(&self, rows: &mut RowBlock, first: usize, partition_starts: &[usize]) {
        let Some(rank) = &self.rank else {
            return;
        };
        let rank_at = |position: usize| {
            let start = partition_starts
                .partition_point(|start| *start <= position)
                .checked_sub(1);
            let start = start.and_then(|i| partition_starts.get(i)).copied().unwrap_or(0);
            ArcStr::from((self.offset.saturating_add(position - start).saturating_add(1)).to_string())
        };
        rows.set(rank, (first..first + rows.len()).map(rank_at).collect());
    }
}
