//! Detects rollups of calls that a late span has made outdated. Such a span changes no existing block, but it can
//! complete a call: it may be the parent of a span in the rollup, or the server span for one of its client spans.

use super::validity::with_margin;
use crate::leaf::filter::FieldBound;
use crate::leaf::query::LeafQuery;
use crate::store::{Rollup, RollupIndex};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::SpanField;
use hashbrown::HashSet;
use std::collections::BTreeSet;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockLocation, StoredBlock};
use vtstorage_format::rollup::BlockBitmap;
use vtstorage_format::rows::RowSource;

/// Maximum number of late traces that are looked up for one block, or for the heads. If there are more, all rollups that
/// are close to them in time count as outdated.
const MAX_LOOKUPS: usize = 1_024;

/// Returns the numbers of the rollups that share a trace with the heads, or with a block whose rows are newer than
/// both the rollup and [`RollupIndex::checked_before`].
pub(super) fn outdated_rollups(
    query: &LeafQuery,
    rollups: &[&Rollup],
    index: &RollupIndex,
) -> Result<BTreeSet<u64>, StorageError> {
    let mut outdated = BTreeSet::new();
    for partition in query.view.partitions() {
        let first_new = partition
            .blocks
            .partition_point(|block| block.id < index.checked_before);
        let new_blocks = partition.blocks.iter().skip(first_new);
        for block in new_blocks.filter(|block| matches!(block.location, BlockLocation::Local(_))) {
            let origin = index.origin(block.id);
            if origin < index.checked_before {
                continue;
            }
            let reach = reach_of_block(block);
            let is_older = |rollup: &&Rollup| {
                let context = rollup.scope.context.as_ref();
                // After a restart, the origin of a block that the rollup was carried over to is unknown.
                context.is_some_and(|context| context.first_unseen_block <= origin)
                    && !rollup.scope.blocks.keys().contains((block.day, block.location))
            };
            let near: Vec<&Rollup> = within(rollups, from_start_of(reach)).filter(is_older).collect();
            if let Some(horizon) = horizon(near.iter().copied()).filter(|_| query.has_tenant_rows(block)) {
                let traces = late_traces_of_block(query, block, horizon)?;
                outdated.extend(rollups_with_traces(query, near, traces, reach)?);
            }
        }
    }
    if let Some((traces, reach)) =
        horizon(rollups.iter().copied()).and_then(|horizon| late_traces_of_heads(query, horizon))
    {
        outdated.extend(rollups_with_traces(
            query,
            within(rollups, from_start_of(reach)).collect(),
            traces,
            reach,
        )?);
    }
    Ok(outdated)
}

fn within<'r>(rollups: &[&'r Rollup], range: TimeRange) -> impl Iterator<Item = &'r Rollup> {
    rollups.iter().copied().filter(move |rollup| {
        let starts = rollup.scope.starts;
        range.overlaps(starts.start, starts.end)
    })
}

/// A parent can have children at any later time, for example after a message has waited in a queue.
fn from_start_of(reach: TimeRange) -> TimeRange {
    TimeRange::new(reach.start, TimeRange::ALL.end)
}

/// Returns the latest start of a span that can affect these rollups.
fn horizon<'r>(rollups: impl IntoIterator<Item = &'r Rollup>) -> Option<UnixNanos> {
    let ends = rollups.into_iter().map(|rollup| with_margin(rollup.scope.starts).end);
    ends.max()
}

/// Returns the start times of the spans that a block's spans are usually related to.
/// A long span has children until it ends.
fn reach_of_block(block: &StoredBlock) -> TimeRange {
    let summary = &block.summary;
    let last_end = summary.max_start.saturating_add(summary.max_duration);
    with_margin(TimeRange::new(UnixNanos(summary.min_start), UnixNanos(last_end)))
}

/// The hashes of the traces with late spans, or `None` if they are too many or unknown.
type LateTraces = Option<Vec<u64>>;

fn late_traces_of_block(
    query: &LeafQuery,
    block: &StoredBlock,
    horizon: UnixNanos,
) -> Result<LateTraces, StorageError> {
    let summary = &block.summary;
    // A transferred block has many traces, but usually none in the slots that this node is queried for.
    let sees_all_rows = summary.tenants.len() == 1 && query.slot_subset(block.epoch()).is_none();
    if summary.max_start <= horizon.0 && sees_all_rows && summary.traces as usize > MAX_LOOKUPS {
        return Ok(None);
    }
    let is_late = FieldBound {
        field: SpanField::Start,
        min: 0,
        max: horizon.0,
    };
    // Rollups are used only for graphs without a filter, so the query's filter selects all spans.
    query.read_unrestricted_block(block, |source| {
        let Some(rows) = query.filter.select(source, query.tenant(), &[is_late])? else {
            return Ok(Some(Vec::new()));
        };
        let traces = source.trace_runs(query.tenant(), &rows)?.into_iter();
        let hashes = traces.map(|(trace, _)| trace.hash());
        let hashes: Vec<u64> = hashes.filter(|hash| query.is_in_extent(block.epoch(), *hash)).collect();
        Ok((hashes.len() <= MAX_LOOKUPS).then_some(hashes))
    })
}

/// Also returns the reach of the late spans. Returns `None` if there are none.
fn late_traces_of_heads(query: &LeafQuery, horizon: UnixNanos) -> Option<(LateTraces, TimeRange)> {
    let mut hashes = HashSet::new();
    let mut first_start = u64::MAX;
    let mut last_end = 0;
    for head in query.heads().filter(|head| head.min_start <= horizon.0) {
        for row in &head.batch.rows {
            if row.start <= horizon.0 && query.is_in_extent(head.batch.epoch, row.hash) {
                hashes.insert(row.hash);
                first_start = first_start.min(row.start);
                last_end = last_end.max(row.start).max(row.end);
            }
        }
    }
    if hashes.is_empty() {
        return None;
    }
    let traces = (hashes.len() <= MAX_LOOKUPS).then(|| hashes.into_iter().collect());
    let reach = with_margin(TimeRange::new(UnixNanos(first_start), UnixNanos(last_end)));
    Some((traces, reach))
}

/// Returns the numbers of those `candidates` that may have spans of these traces.
fn rollups_with_traces(
    query: &LeafQuery,
    mut candidates: Vec<&Rollup>,
    traces: LateTraces,
    reach: TimeRange,
) -> Result<Vec<u64>, StorageError> {
    if let Some(hashes) = traces {
        let index = &query.index;
        let found = index.blocks_of_traces_within(&query.view, query.tenant(), &hashes, from_start_of(reach))?;
        let found: BlockBitmap = found
            .iter()
            .flatten()
            .map(|block| (block.day, block.location))
            .collect();
        candidates.retain(|rollup| found.count_shared(rollup.scope.blocks.keys()) > 0);
    } else {
        candidates.retain(|rollup| reach.overlaps(rollup.scope.starts.start, rollup.scope.starts.end));
    }
    Ok(candidates.iter().map(|rollup| rollup.number).collect())
}
