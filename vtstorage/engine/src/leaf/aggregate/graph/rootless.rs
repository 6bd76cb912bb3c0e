//! Lists the traces that may have a parent on another node: those that the search for neighbors leaves unresolved. The
//! list of a block is cached, so a repeated query reads no block.

use super::cache::{self, CachedValueKind};
use super::directory::TraceDirectory;
use super::neighbors::{NeighborFinder, start_range};
use super::partners::{distance_from_range, fitting_prefix_len, head_starts, max_fragments_per_search};
use super::{MEMORY_PURPOSE, map_in_parallel};
use crate::leaf::parts::BYTES_PER_LISTED_TRACE;
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::time::UnixNanos;
use common_plan::query::parts::TimeRanges;
use common_plan::schedule::maybe_yield;
use hashbrown::HashSet;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// Executes [`common_plan::query::parts::PartQuery::Rootless`].
pub(in crate::leaf) fn rootless_traces(
    query: &Arc<LeafQuery>,
    starts: &TimeRanges,
    limit: usize,
) -> Result<Vec<TraceId>, StorageError> {
    let mut blocks = query.blocks_near(Duration::ZERO);
    blocks.retain(|block| starts.overlaps(start_range(block)));
    blocks.sort_by_key(|block| block.summary.max_start);
    let finder = NeighborFinder::new(query, distance_from_range(query.plan.range, &blocks)).exhaustive();

    let memory = query.context.scoped();
    let mut found = rootless_in_heads(query, &finder, starts)?;
    let mut rest = blocks.as_slice();
    while !rest.is_empty() && found.len() <= limit {
        maybe_yield()?;
        let sizes = rest.iter().map(|block| block.summary.traces as usize);
        let (chunk, later) = rest.split_at(fitting_prefix_len(sizes, max_fragments_per_search(query)));
        rest = later;
        let tasks: Vec<_> = chunk.iter().cloned().zip(finder.neighbors_of_blocks(chunk)?).collect();
        let shared = query.clone();
        let lists = map_in_parallel(query, tasks, move |(block, neighbors)| {
            ids_for_hashes(&shared, &block, &neighbors.unresolved)
        })?;
        for traces in lists {
            memory.reserve(traces.len() * BYTES_PER_LISTED_TRACE, MEMORY_PURPOSE)?;
            found.extend(traces.iter().copied());
        }
    }
    Ok(found.into_iter().take(limit.saturating_add(1)).collect())
}

fn rootless_in_heads(
    query: &LeafQuery,
    finder: &NeighborFinder,
    starts: &TimeRanges,
) -> Result<HashSet<TraceId>, StorageError> {
    let mut found = HashSet::new();
    if query.candidate_heads().next().is_none() {
        return Ok(found);
    }
    let Some(bounds) = head_starts(query, query.plan.range) else {
        return Ok(found);
    };
    let neighbors = finder.neighbors_of_heads(&TraceDirectory::from_heads(query), bounds)?;
    for head in query.candidate_heads() {
        for row in &head.batch.rows {
            if neighbors.unresolved.binary_search(&row.hash).is_ok()
                && starts.contains(UnixNanos(row.start))
                && query.is_in_extent(head.batch.epoch, row.hash)
            {
                found.insert(row.trace_id);
            }
        }
    }
    Ok(found)
}

/// Returns the ids of a block's traces with these hashes, which must be in ascending order.
fn ids_for_hashes(query: &LeafQuery, block: &StoredBlock, hashes: &[u64]) -> Result<Arc<Vec<TraceId>>, StorageError> {
    if hashes.is_empty() {
        return Ok(Arc::default());
    }
    let key = cache::key(query, CachedValueKind::TraceIds, hashes);
    if let Some(ids) = block.cached(key) {
        return Ok(ids);
    }
    query.read_unrestricted_block(block, |rows| {
        let all = rows.traces(query.tenant())?.into_iter().map(|(id, _)| id);
        let ids: Arc<Vec<TraceId>> = Arc::new(all.filter(|id| hashes.binary_search(&id.hash()).is_ok()).collect());
        block.cache(key, ids.clone(), size_of_val(ids.as_slice()));
        Ok(ids)
    })
}
