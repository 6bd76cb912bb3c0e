//! Sorts rows into block order and splits them into blocks. Does no I/O.

use crate::batch::{SpanBatch, SpanRow};
use crate::block::{BlockOptions, SourceRow};
use crate::rows::RowSet;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::time::UnixNanos;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A reference to a row of one of the input batches, with its sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowRef {
    hash: u64,
    pub(super) start: u64,
    pub(super) batch: u32,
    pub(super) row: u32,
}

impl RowRef {
    pub(super) fn to_source_row(self, block_row: u32) -> SourceRow {
        SourceRow {
            batch: self.batch,
            row: self.row,
            block_row,
        }
    }
}

/// The sorted rows of one block that is about to be encoded.
#[derive(Debug)]
pub(super) struct PlannedBlock {
    pub(super) day: Date,
    pub(super) epoch: Epoch,
    pub(super) tenants: Vec<(TenantId, Vec<RowRef>)>,
    /// Pairs of a row in `tenants` and another row of the same span, in the order of `tenants`.
    pub(super) duplicates: Vec<(RowRef, RowRef)>,
}

/// Resolves a row reference.
#[inline]
pub(super) fn resolve_row(batches: &[Arc<SpanBatch>], row_ref: RowRef) -> Option<(&SpanBatch, &SpanRow)> {
    let batch = batches.get(row_ref.batch as usize)?;
    Some((batch, batch.rows.get(row_ref.row as usize)?))
}

/// Sorts all rows except `excluded_rows`, separates duplicates, and splits the rows into blocks at trace boundaries. A
/// trace is split only if it is too large for a block by itself.
pub(super) fn plan_blocks(
    batches: &[Arc<SpanBatch>],
    excluded_rows: &[Option<RowSet>],
    options: &BlockOptions,
) -> Vec<PlannedBlock> {
    let mut groups: BTreeMap<(Date, Epoch), BTreeMap<TenantId, Vec<RowRef>>> = BTreeMap::new();
    for (number, batch) in batches.iter().enumerate() {
        let mut current: Option<(Date, &mut Vec<RowRef>)> = None;
        let excluded_rows = excluded_rows.get(number).and_then(Option::as_ref);
        for (row, span) in batch.rows.iter().enumerate() {
            if excluded_rows.is_some_and(|rows| rows.contains(row as u32)) {
                continue;
            }
            let day = UnixNanos(span.start).day();
            let row_ref = RowRef {
                hash: span.hash,
                start: span.start,
                batch: number as u32,
                row: row as u32,
            };
            match &mut current {
                Some((current_day, rows)) if *current_day == day => rows.push(row_ref),
                _ => {
                    let group = groups.entry((day, batch.epoch)).or_default();
                    let rows = group.entry(batch.tenant).or_default();
                    rows.push(row_ref);
                    // The second lookup satisfies the borrow checker, and happens only when the day changes.
                    current = groups
                        .get_mut(&(day, batch.epoch))
                        .and_then(|g| g.get_mut(&batch.tenant))
                        .map(|r| (day, r));
                }
            }
        }
    }
    let mut out = Vec::new();
    let mut duplicates: HashMap<(u32, u32), Vec<RowRef>> = HashMap::new();
    for ((day, epoch), mut tenants) in groups {
        for rows in tenants.values_mut() {
            sort(batches, rows);
            rows.dedup_by(|next, first| {
                let is_duplicate = supersedes(batches, *first, *next);
                if is_duplicate {
                    duplicates.entry((first.batch, first.row)).or_default().push(*next);
                }
                is_duplicate
            });
        }
        split_into_blocks(day, epoch, tenants, options.max_rows.max(1) as usize, &mut out);
    }
    for block in out.iter_mut().filter(|_| !duplicates.is_empty()) {
        for first in block.tenants.iter().flat_map(|(_, rows)| rows) {
            let others = duplicates.get(&(first.batch, first.row)).into_iter().flatten();
            block.duplicates.extend(others.map(|duplicate| (*first, *duplicate)));
        }
    }
    out
}

/// Sorts rows by (hash, trace id, start, span id, kind, name), then by descending ending.
fn sort(batches: &[Arc<SpanBatch>], rows: &mut [RowRef]) {
    let full_key = |row_ref: &RowRef| {
        resolve_row(batches, *row_ref).map(|(b, r)| {
            (
                r.trace_id,
                r.start,
                r.span_id,
                r.kind,
                b.bytes(r.name),
                Reverse(r.ending()),
            )
        })
    };
    rows.sort_unstable_by(|a, b| {
        (a.hash, a.start)
            .cmp(&(b.hash, b.start))
            .then_with(|| full_key(a).cmp(&full_key(b)))
    });
    // Traces whose hashes collide must not interleave.
    for run in rows.chunk_by_mut(|a, b| a.hash == b.hash) {
        let id = |row_ref: &RowRef| resolve_row(batches, *row_ref).map(|(_, r)| r.trace_id);
        if run.iter().any(|row_ref| id(row_ref) != run.first().and_then(id)) {
            run.sort_unstable_by(|a, b| full_key(a).cmp(&full_key(b)));
        }
    }
}

/// True if `next` is another record of the span whose first row in sort order is `first`.
fn supersedes(batches: &[Arc<SpanBatch>], first: RowRef, next: RowRef) -> bool {
    if (first.hash, first.start) != (next.hash, next.start) {
        return false;
    }
    let identity =
        |row_ref| resolve_row(batches, row_ref).map(|(b, r)| (r.trace_id, r.span_id, r.kind, b.bytes(r.name)));
    let ending = |row_ref| {
        resolve_row(batches, row_ref)
            .map(|(_, row)| row.ending())
            .unwrap_or_default()
    };
    identity(first) == identity(next) && ending(first).supersedes(ending(next))
}

/// Splits the rows evenly into the smallest number of blocks that can hold them.
fn split_into_blocks(
    day: Date,
    epoch: Epoch,
    tenants: BTreeMap<TenantId, Vec<RowRef>>,
    max_rows: usize,
    out: &mut Vec<PlannedBlock>,
) {
    let total: usize = tenants.values().map(Vec::len).sum();
    let target = total.div_ceil(total.div_ceil(max_rows).max(1)).max(1);
    let mut block = Vec::new();
    let mut block_rows = 0;
    for (tenant, rows) in tenants {
        let mut rest = rows.as_slice();
        while !rest.is_empty() {
            let remaining = target.saturating_sub(block_rows);
            let n = if rest.len() <= max_rows - block_rows {
                rest.len()
            } else {
                trace_boundary(rest, remaining, max_rows - block_rows)
            };
            let (head, tail) = rest.split_at(n);
            if n > 0 {
                block.push((tenant, head.to_vec()));
                block_rows += n;
            }
            rest = tail;
            if !rest.is_empty() || block_rows >= target {
                out.push(PlannedBlock {
                    day,
                    epoch,
                    tenants: std::mem::take(&mut block),
                    duplicates: Vec::new(),
                });
                block_rows = 0;
            }
        }
    }
    if !block.is_empty() {
        out.push(PlannedBlock {
            day,
            epoch,
            tenants: block,
            duplicates: Vec::new(),
        });
    }
    out.retain(|block| !block.tenants.is_empty());
}

/// Returns a split position near `target` and at most `limit`, preferring a trace boundary.
fn trace_boundary(rows: &[RowRef], target: usize, limit: usize) -> usize {
    let limit = limit.min(rows.len());
    let is_boundary = |index: usize| match (index.checked_sub(1).and_then(|b| rows.get(b)), rows.get(index)) {
        (Some(before), Some(after)) => before.hash != after.hash,
        _ => true,
    };
    let target = target.clamp(1.min(limit), limit);
    (target..=limit)
        .find(|index| is_boundary(*index))
        .or_else(|| (1..target).rev().find(|index| is_boundary(*index)))
        .unwrap_or(limit)
}
