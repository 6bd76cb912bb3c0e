//! Lists the traces that may have a parent on another node: those with a span whose parent is not in its source, and
//! without a root close to it. The list of a block is cached, so a repeated query reads no block.

use super::cache::{self, CachedValueKind};
use super::{MEMORY_PURPOSE, map_in_parallel};
use crate::leaf::fragments::{FoundTraces, FragmentSearch, blocks_per_search};
use crate::leaf::parts::BYTES_PER_LISTED_TRACE;
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::parts::TimeRanges;
use hashbrown::HashSet;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{RowSet, RowSource as _};

/// A root is close to a source if it starts at most this long before or after its spans. That covers the duration of
/// most traces, and clock skew.
const ROOT_MARGIN: Duration = Duration::from_secs(120);

/// Executes [`common_plan::query::parts::PartQuery::Rootless`].
pub(in crate::leaf) fn rootless_traces(
    query: &Arc<LeafQuery>,
    starts: &TimeRanges,
    limit: usize,
) -> Result<Vec<TraceId>, StorageError> {
    let mut blocks = query.blocks_near(Duration::ZERO);
    blocks.retain(|block| starts.overlaps(block.summary.starts()));
    blocks.sort_by_key(|block| block.summary.max_start);
    let keys = WindowKeys::new(query, &blocks);

    let memory = query.context.scoped();
    let mut found = rootless_in_heads(query, starts)?;
    for blocks in blocks_per_search(query, &blocks) {
        if found.len() > limit {
            break;
        }
        for traces in rootless_in_blocks(query, blocks, &keys)? {
            memory.reserve(traces.len() * BYTES_PER_LISTED_TRACE, MEMORY_PURPOSE)?;
            found.extend(traces.iter().copied());
        }
    }
    Ok(found.into_iter().take(limit.saturating_add(1)).collect())
}

fn root_window(starts: TimeRange) -> TimeRange {
    starts.widened(ROOT_MARGIN)
}

/// True if the search has found a root of the trace in `window`.
fn has_root(search: &FragmentSearch, id: TraceId, window: TimeRange) -> bool {
    let trace = search.traces.number(&id, id.hash());
    trace.is_some_and(|trace| search.has_root_in(trace, window))
}

fn rootless_in_heads(query: &Arc<LeafQuery>, starts: &TimeRanges) -> Result<HashSet<TraceId>, StorageError> {
    let mut traces = HashSet::new();
    let mut all_starts: Option<TimeRange> = None;
    for head in query.candidate_heads() {
        for row in &head.batch.rows {
            let start = UnixNanos(row.start);
            if starts.contains(start) && query.is_in_extent(head.batch.epoch, row.hash) {
                traces.insert(row.trace_id);
                let start = TimeRange::new(start, start);
                all_starts = Some(all_starts.map_or(start, |known| known.hull(start)));
            }
        }
    }
    if let Some(window) = all_starts.map(root_window) {
        let ids = traces.iter().copied().collect();
        let mut search = FragmentSearch::new(query, vec![FoundTraces { ids, origin: None }])?;
        search.search_window(window)?;
        traces.retain(|id| !has_root(&search, *id, window));
    }
    Ok(traces)
}

/// Returns the list of each block, in any order.
fn rootless_in_blocks(
    query: &Arc<LeafQuery>,
    blocks: &[Arc<StoredBlock>],
    keys: &WindowKeys,
) -> Result<Vec<Arc<Vec<TraceId>>>, StorageError> {
    let mut lists = Vec::new();
    let mut uncached = Vec::new();
    for block in blocks {
        match block.cached(keys.key(query, block)) {
            Some(traces) => lists.push(traces),
            None => uncached.push(block.clone()),
        }
    }
    if uncached.is_empty() {
        return Ok(lists);
    }
    let shared = query.clone();
    let open = map_in_parallel(query, uncached.clone(), move |block| open_traces(&shared, &block))?;
    let found = uncached.iter().zip(&open).map(|(block, ids)| FoundTraces {
        ids: ids.clone().unwrap_or_default(),
        origin: Some(block.clone()),
    });
    // A root in the heads does not count, because the cache key does not cover them.
    let mut search = FragmentSearch::in_blocks_only(query, found.collect())?;
    let windows = uncached.iter().map(|block| root_window(block.summary.starts()));
    for window in TimeRange::disjoint_union(windows.collect()) {
        search.search_window(window)?;
    }
    for (block, traces) in uncached.iter().zip(open) {
        let Some(mut traces) = traces else { continue };
        traces.retain(|id| !has_root(&search, *id, root_window(block.summary.starts())));
        traces.shrink_to_fit();
        let traces = Arc::new(traces);
        if search.is_complete {
            block.cache(keys.key(query, block), traces.clone(), size_of_val(traces.as_slice()));
        }
        lists.push(traces);
    }
    Ok(lists)
}

/// Returns the traces in the extent that have a superseded row in a block, or one whose parent is elsewhere. Returns
/// `None` if the block cannot be read.
fn open_traces(query: &LeafQuery, block: &StoredBlock) -> Result<Option<Vec<TraceId>>, StorageError> {
    query.read_unrestricted_block(block, |rows| {
        let superseded = rows.visible_rows().map(RowSet::complement);
        let mut open = superseded.unwrap_or_else(|| RowSet::empty(rows.row_count()));
        if let Some(orphans) = rows.rows_with_external_parent()? {
            open.union(orphans.rows());
        }
        let mut traces = rows.traces(query.tenant())?;
        traces.retain(|(id, rows)| open.contains_any(rows) && query.is_in_extent(block.epoch(), id.hash()));
        Ok(Some(traces.into_iter().map(|(id, _)| id).collect()))
    })
}

/// Builds cache keys that change when a block enters or leaves the window of another one, or has a row superseded.
struct WindowKeys {
    by_first_start: FingerprintSums,
    by_last_start: FingerprintSums,
}

impl WindowKeys {
    fn new(query: &LeafQuery, blocks: &[Arc<StoredBlock>]) -> Self {
        let starts = blocks.iter().map(|block| block.summary.starts());
        let window = starts.reduce(TimeRange::hull).map(root_window);
        let near = window.map_or_else(Vec::new, |window| query.view.blocks_overlapping(query.tenant(), window));
        let fingerprints: Vec<u64> = near.iter().map(|block| cache::fingerprint(query, block)).collect();
        Self {
            by_first_start: FingerprintSums::new(near.iter().map(|block| block.summary.min_start), &fingerprints),
            by_last_start: FingerprintSums::new(near.iter().map(|block| block.summary.max_start), &fingerprints),
        }
    }

    fn key(&self, query: &LeafQuery, block: &StoredBlock) -> u128 {
        let window = root_window(block.summary.starts());
        let started = self.by_first_start.sum_while(|start| start <= window.end.0);
        let ended = self.by_last_start.sum_while(|start| start < window.start.0);
        cache::key(query, CachedValueKind::RootlessTraces, started.wrapping_sub(ended))
    }
}

/// Prefix sums of block fingerprints, ordered by a timestamp of each block.
struct FingerprintSums(Vec<(u64, u64)>);

impl FingerprintSums {
    fn new(times: impl Iterator<Item = u64>, fingerprints: &[u64]) -> Self {
        let mut sums: Vec<(u64, u64)> = times.zip(fingerprints.iter().copied()).collect();
        sums.sort_unstable();
        let mut total = 0u64;
        for (_, sum) in &mut sums {
            total = total.wrapping_add(*sum);
            *sum = total;
        }
        Self(sums)
    }

    fn sum_while(&self, is_included: impl Fn(u64) -> bool) -> u64 {
        let count = self.0.partition_point(|(time, _)| is_included(*time));
        let last = count.checked_sub(1).and_then(|last| self.0.get(last));
        last.map_or(0, |(_, sum)| *sum)
    }
}
