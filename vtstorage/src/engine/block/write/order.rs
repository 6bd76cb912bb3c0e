//! The order of rows in a block, and how many rows are cut into blocks. Pure.

use crate::engine::batch::{SpanBatch, SpanRow};
use crate::engine::block::{BlockOptions, SourceRow};
use crate::engine::rows::RowSet;
use common::ids::{Epoch, TenantId};
use common::time::UnixNanos;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A row of one of the batches that are encoded together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowRef {
    hash: u64,
    pub(super) start: u64,
    pub(super) batch: u32,
    pub(super) row: u32,
}

impl RowRef {
    pub(super) fn source(self, becomes: u32) -> SourceRow {
        SourceRow {
            batch: self.batch,
            row: self.row,
            becomes,
        }
    }
}

/// The rows of one block to be.
#[derive(Debug)]
pub(super) struct BlockRows {
    pub(super) day: u32,
    pub(super) epoch: Epoch,
    pub(super) tenants: Vec<(TenantId, Vec<RowRef>)>,
    /// Further rows of some spans, each behind the one that `tenants` has, in the order of those
    pub(super) repeats: Vec<(RowRef, RowRef)>,
}

/// The row a reference names.
#[inline]
pub(super) fn row_of(batches: &[Arc<SpanBatch>], at: RowRef) -> Option<(&SpanBatch, &SpanRow)> {
    let batch = batches.get(at.batch as usize)?;
    Some((batch, batch.rows.get(at.row as usize)?))
}

/// Sorts all rows but those that are left out of each batch, sets repeats aside, and cuts blocks between traces (within one only if it
/// alone is too large).
pub(super) fn blocks(
    batches: &[Arc<SpanBatch>],
    left_out: &[Option<RowSet>],
    options: &BlockOptions,
) -> Vec<BlockRows> {
    let mut groups: BTreeMap<(u32, Epoch), BTreeMap<TenantId, Vec<RowRef>>> = BTreeMap::new();
    for (number, batch) in batches.iter().enumerate() {
        let mut current: Option<(u32, &mut Vec<RowRef>)> = None;
        let left_out = left_out.get(number).and_then(Option::as_ref);
        for (row, span) in batch.rows.iter().enumerate() {
            if left_out.is_some_and(|rows| rows.contains(row as u32)) {
                continue;
            }
            let day = UnixNanos(span.start).day();
            let at = RowRef {
                hash: span.hash,
                start: span.start,
                batch: number as u32,
                row: row as u32,
            };
            match &mut current {
                Some((known, rows)) if *known == day => rows.push(at),
                _ => {
                    let group = groups.entry((day, batch.epoch)).or_default();
                    let rows = group.entry(batch.tenant).or_default();
                    rows.push(at);
                    // Looked up again for the borrow checker's sake only when the day changes.
                    current = groups
                        .get_mut(&(day, batch.epoch))
                        .and_then(|g| g.get_mut(&batch.tenant))
                        .map(|r| (day, r));
                }
            }
        }
    }
    let mut out = Vec::new();
    let mut repeats: HashMap<(u32, u32), Vec<RowRef>> = HashMap::new();
    for ((day, epoch), mut tenants) in groups {
        for rows in tenants.values_mut() {
            sort(batches, rows);
            rows.dedup_by(|next, first| {
                let is_repeat = is_same_span(batches, *next, *first);
                if is_repeat {
                    repeats.entry((first.batch, first.row)).or_default().push(*next);
                }
                is_repeat
            });
        }
        cut(day, epoch, tenants, options.max_rows.max(1) as usize, &mut out);
    }
    for block in out.iter_mut().filter(|_| !repeats.is_empty()) {
        for first in block.tenants.iter().flat_map(|(_, rows)| rows) {
            let others = repeats.get(&(first.batch, first.row)).into_iter().flatten();
            block.repeats.extend(others.map(|repeat| (*first, *repeat)));
        }
    }
    out
}

/// Orders rows by (hash, trace id, start, span id, kind, name).
fn sort(batches: &[Arc<SpanBatch>], rows: &mut [RowRef]) {
    let full =
        |at: &RowRef| row_of(batches, *at).map(|(b, r)| (r.trace_id, r.start, r.span_id, r.kind, b.bytes(r.name)));
    rows.sort_unstable_by(|a, b| {
        (a.hash, a.start)
            .cmp(&(b.hash, b.start))
            .then_with(|| full(a).cmp(&full(b)))
    });
    // Traces whose hashes collide must not interleave.
    for run in rows.chunk_by_mut(|a, b| a.hash == b.hash) {
        let id = |at: &RowRef| row_of(batches, *at).map(|(_, r)| r.trace_id);
        if run.iter().any(|at| id(at) != run.first().and_then(id)) {
            run.sort_unstable_by(|a, b| full(a).cmp(&full(b)));
        }
    }
}

fn is_same_span(batches: &[Arc<SpanBatch>], a: RowRef, b: RowRef) -> bool {
    if (a.hash, a.start) != (b.hash, b.start) {
        return false;
    }
    let identity = |at| row_of(batches, at).map(|(b, r)| (r.trace_id, r.span_id, r.kind, b.bytes(r.name)));
    identity(a) == identity(b)
}

/// Fills blocks evenly: the fewest that hold all rows.
fn cut(day: u32, epoch: Epoch, tenants: BTreeMap<TenantId, Vec<RowRef>>, max_rows: usize, out: &mut Vec<BlockRows>) {
    let total: usize = tenants.values().map(Vec::len).sum();
    let target = total.div_ceil(total.div_ceil(max_rows).max(1)).max(1);
    let (mut block, mut held) = (Vec::new(), 0);
    for (tenant, rows) in tenants {
        let mut rest = rows.as_slice();
        while !rest.is_empty() {
            let room = target.saturating_sub(held);
            let n = if rest.len() <= max_rows - held {
                rest.len()
            } else {
                trace_boundary(rest, room, max_rows - held)
            };
            let (now, later) = rest.split_at(n);
            if n > 0 {
                block.push((tenant, now.to_vec()));
                held += n;
            }
            rest = later;
            if !rest.is_empty() || held >= target {
                out.push(BlockRows {
                    day,
                    epoch,
                    tenants: std::mem::take(&mut block),
                    repeats: Vec::new(),
                });
                held = 0;
            }
        }
    }
    if !block.is_empty() {
        out.push(BlockRows {
            day,
            epoch,
            tenants: block,
            repeats: Vec::new(),
        });
    }
    out.retain(|block| !block.tenants.is_empty());
}

/// Where to cut near `target`, at most `limit`: between traces if one ends there.
fn trace_boundary(rows: &[RowRef], target: usize, limit: usize) -> usize {
    let limit = limit.min(rows.len());
    let is_boundary = |at: usize| match (at.checked_sub(1).and_then(|b| rows.get(b)), rows.get(at)) {
        (Some(before), Some(after)) => before.hash != after.hash,
        _ => true,
    };
    let target = target.clamp(1.min(limit), limit);
    (target..=limit)
        .find(|at| is_boundary(*at))
        .or_else(|| (1..target).rev().find(|at| is_boundary(*at)))
        .unwrap_or(limit)
}
