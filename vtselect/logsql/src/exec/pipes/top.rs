//! `top`: returns the most frequent values of the given fields.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::CountedTuples;
use crate::ast::pipes;
use crate::exec::groups::{ColumnSlice, GroupKeyTable, is_trace_id_field};
use crate::exec::{ArcStr, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};
use common_model::invariant::DebugUnwrap;

pub(super) struct TopExec {
    args: pipes::TopPipe,
    groups: GroupKeyTable,
    counts: Vec<u64>,
    memory: MemoryReservation,
}

impl TopExec {
    pub(super) fn new(args: &pipes::TopPipe, memory: MemoryReservation) -> Self {
        Self {
            groups: GroupKeyTable::new(args.by.len()),
            args: args.clone(),
            counts: Vec::new(),
            memory,
        }
    }

    fn hits(&self, group: usize) -> u64 {
        self.counts.get(group).copied().debug_unwrap_or_default()
    }

    /// Orders by descending row count, then by value.
    fn compare(&self, a: usize, b: usize) -> Ordering {
        let by_values = || tie_key(self.groups.key(a)).cmp(tie_key(self.groups.key(b)));
        self.hits(b).cmp(&self.hits(a)).then_with(by_values)
    }

    fn top_groups(&self) -> Vec<usize> {
        let limit = usize::try_from(self.args.limit).unwrap_or(usize::MAX);
        let mut groups: Vec<usize> = (0..self.groups.len()).collect();
        if limit < groups.len() {
            groups.select_nth_unstable_by(limit, |a, b| self.compare(*a, *b));
            groups.truncate(limit);
        }
        groups.sort_unstable_by(|a, b| self.compare(*a, *b));
        groups
    }
}

/// Returns the key that orders equally frequent tuples as VictoriaTraces does, so that a limit keeps the same ones.
/// Single values are compared bytewise. The values of longer tuples are compared by their length first.
fn tie_key(values: &[ArcStr]) -> impl Iterator<Item = (usize, &ArcStr)> {
    let is_single = values.len() == 1;
    values
        .iter()
        .map(move |value| (if is_single { 0 } else { value.len() }, value))
}

/// A tuple that may be among the most frequent. More frequent tuples sort first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TopTupleCandidate {
    hits: Reverse<u64>,
    /// The [`tie_key`], which holds the values.
    values: Vec<(usize, ArcStr)>,
}

/// Number of tuples that are materialized at a time.
const TUPLES_PER_BATCH: usize = 1_024;

/// Emits the most frequent tuples from precomputed counts. Only tuples that are frequent enough are materialized.
pub(super) fn emit_from_counts(
    args: &pipes::TopPipe,
    counted: &mut dyn CountedTuples,
    mut memory: MemoryReservation,
    out: &mut RowBlockSink<'_>,
) -> Result<(), ExecError> {
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let mut best: BinaryHeap<TopTupleCandidate> = BinaryHeap::new();
    for block in most_frequent_with_ties(counted.counts(), limit).chunks(TUPLES_PER_BATCH) {
        memory.check_and_yield()?;
        let rows = counted.rows(block);
        let columns = ColumnSlice::for_fields(&rows, &args.by);
        for (row, tuple) in block.iter().enumerate() {
            let values: Vec<ArcStr> = columns.iter().map(|column| column.get_cloned(row)).collect();
            let candidate = TopTupleCandidate {
                hits: Reverse(counted.counts().get(*tuple).copied().debug_unwrap_or_default()),
                values: tie_key(&values)
                    .map(|(length, value)| (length, value.clone()))
                    .collect(),
            };
            if best.len() < limit {
                let value_bytes: usize = values.iter().map(|value| value.len()).sum();
                memory.grow(
                    size_of::<TopTupleCandidate>() + value_bytes + args.by.len() * CANDIDATE_VALUE_OVERHEAD_BYTES,
                )?;
                best.push(candidate);
            } else if let Some(mut last) = best.peek_mut().filter(|last| candidate < **last) {
                *last = candidate;
            }
        }
    }
    let best = best.into_sorted_vec();
    let mut rows = RowBlock::new(best.len());
    for (i, name) in args.by.iter().enumerate() {
        let values = best.iter().map(|tuple| {
            tuple
                .values
                .get(i)
                .map(|(_, value)| value.clone())
                .debug_unwrap_or_default()
        });
        rows.set(name, values.collect());
    }
    set_hits(args, &mut rows, best.iter().map(|tuple| tuple.hits.0));
    out(rows).map(drop)
}

/// Approximate memory overhead per candidate value, excluding the string's bytes.
const CANDIDATE_VALUE_OVERHEAD_BYTES: usize = size_of::<(usize, ArcStr)>() + 16;

/// Returns the `limit` most frequent tuples, plus any that tie with the last of them.
fn most_frequent_with_ties(counts: &[u64], limit: usize) -> Vec<usize> {
    let min_count = match limit.checked_sub(1) {
        None => return Vec::new(),
        Some(last) if last < counts.len() => *counts.to_vec().select_nth_unstable_by(last, |a, b| b.cmp(a)).1,
        Some(_) => 0,
    };
    let counts = counts.iter().enumerate();
    counts
        .filter(|(_, count)| **count >= min_count)
        .map(|(tuple, _)| tuple)
        .collect()
}

/// Sets the row count column and, if requested, the rank column.
fn set_hits(args: &pipes::TopPipe, rows: &mut RowBlock, hits: impl Iterator<Item = u64>) {
    rows.set(&args.hits, hits.map(|hits| ArcStr::from(hits.to_string())).collect());
    if let Some(rank) = &args.rank {
        let ranks = 1..=rows.len();
        rows.set(rank, ranks.map(|rank| ArcStr::from(rank.to_string())).collect());
    }
}

impl PipeExec for TopExec {
    fn push(&mut self, mut rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        if self.args.by.iter().any(|field| is_trace_id_field(field)) {
            rows.set_weights(Vec::new());
        }
        let columns = ColumnSlice::for_fields(&rows, &self.args.by);
        for row in 0..rows.len() {
            let (group, bytes) = self.groups.add(&columns, row);
            let weight = u64::from(rows.weight(row));
            if let Some(count) = self.counts.get_mut(group) {
                *count += weight;
            } else {
                self.counts.push(weight);
                self.memory.grow(bytes + size_of::<u64>())?;
            }
        }
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let groups = self.top_groups();
        let mut rows = self.groups.to_rows(&self.args.by, &groups);
        set_hits(&self.args, &mut rows, groups.iter().map(|group| self.hits(*group)));
        out(rows).map(drop)
    }
}
