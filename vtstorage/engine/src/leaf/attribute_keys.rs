//! Lists attribute keys without counting spans. The keys of blocks that match entirely are read from their metadata and
//! cached per group of blocks, so a repeated query opens only the blocks of groups that have changed.

#[cfg(test)]
mod tests;

use super::query::LeafQuery;
use super::rows::{ScanSource, SourceReader};
use super::{fanout, scan};
use common_model::time::UnixNanos;
use common_plan::query::{Column, SpanField, SpanFilter};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rows::{AttributeKeySet, KeyListing, RowSet, RowSource};
use xxhash_rust::xxh3::Xxh3;

/// A group consists of the blocks of a partition whose ids fall into the same range of this size. Ids ascend, so a
/// flush changes only the last group.
const BLOCK_IDS_PER_GROUP: u64 = 64;

/// Returns the resource, scope and span attribute keys of the tenant. Covers at least the plan's time range, and
/// ignores the extent.
pub(super) fn top_level_keys(query: &Arc<LeafQuery>) -> Result<AttributeKeySet, StorageError> {
    let range = query.plan.range;
    let is_in_range = |block: &Arc<StoredBlock>| {
        let summary = &block.summary;
        range.overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
    };
    let mut blocks = Vec::new();
    for partition in query.view.partitions_within(range) {
        let has_tenant = |block: &&Arc<StoredBlock>| block.summary.tenants.binary_search(&query.tenant()).is_ok();
        // Whole groups are included, so that queries over different ranges share cache entries.
        let groups = partition.blocks.chunk_by(is_same_group);
        for group in groups.filter(|group| group.iter().any(is_in_range)) {
            blocks.extend(group.iter().filter(has_tenant).cloned());
        }
    }
    let mut keys = keys_of_blocks(query, &blocks, KeyListing::TopLevel)?;
    for head in query.heads() {
        let rows = query.unrestricted_head_rows(head)?;
        let mut current = RowSet::from_range(rows.row_count(), 0..rows.row_count());
        rows.retain_visible(&mut current);
        rows.list_keys(&current, KeyListing::TopLevel, &mut keys)?;
    }
    Ok(keys)
}

/// Computes the result of a `Columns` plan for a caller that [needs names
/// only](common_plan::contract::PlanHints::names_only).
pub(super) fn list_column_names(query: &Arc<LeafQuery>) -> Result<BTreeMap<Column, u64>, StorageError> {
    let range = query.plan.range;
    // The extent is ignored for these blocks: other nodes list their other slots, so the union is the same.
    let matches_entirely = |block: &Arc<StoredBlock>| {
        query.plan.filter == SpanFilter::All
            && range.start.0 <= block.summary.min_start
            && block.summary.max_start <= range.end.0
    };
    let (full_matches, partial_matches): (Vec<_>, Vec<_>) =
        query.matching_blocks()?.into_iter().partition(matches_entirely);
    let full_match_keys = keys_of_blocks(query, &full_matches, KeyListing::Displayed)?;
    // Stays `None` until a span matches.
    let found = Arc::new(Mutex::new((!full_matches.is_empty()).then_some(full_match_keys)));

    let heads = query.candidate_heads().cloned().map(ScanSource::Head);
    let filtered = heads
        .chain(partial_matches.into_iter().map(ScanSource::Block))
        .collect();
    let shared = found.clone();
    scan::for_each(query, filtered, move |query, reader| {
        let matching = query.matching_rows(reader.source())?;
        if let Some(matching) = matching.filter(|rows| !rows.is_empty()) {
            reader.record_scanned(query);
            let mut keys = AttributeKeySet::default();
            match reader {
                SourceReader::Head(_, rows) => rows.list_keys(&matching, KeyListing::Displayed, &mut keys)?,
                SourceReader::Block(rows) => rows.list_keys(&matching, KeyListing::Displayed, &mut keys)?,
            }
            shared.lock().get_or_insert_default().union(&keys);
        }
        Ok(ControlFlow::Continue(()))
    })?;

    let Some(keys) = found.lock().take() else {
        return Ok(BTreeMap::new());
    };
    let columns = keys.columns().chain([Column::Field(SpanField::TraceId)]);
    Ok(columns.map(|column| (column, 1)).collect())
}

fn is_same_group(a: &Arc<StoredBlock>, b: &Arc<StoredBlock>) -> bool {
    a.day == b.day && a.id.0 / BLOCK_IDS_PER_GROUP == b.id.0 / BLOCK_IDS_PER_GROUP
}

/// Returns the keys of the tenant's spans in `blocks`, which must be sorted by day and id.
fn keys_of_blocks(
    query: &Arc<LeafQuery>,
    blocks: &[Arc<StoredBlock>],
    listing: KeyListing,
) -> Result<AttributeKeySet, StorageError> {
    let groups: Vec<Vec<Arc<StoredBlock>>> = blocks.chunk_by(is_same_group).map(<[_]>::to_vec).collect();
    let all = Arc::new(Mutex::new(AttributeKeySet::default()));
    let shared_query = query.clone();
    let shared_keys = all.clone();
    fanout::map_in_parallel(query, groups, move |group| {
        let keys = keys_of_group(&shared_query, &group, listing)?;
        shared_keys.lock().union(&keys);
        Ok(())
    })?;
    Ok(std::mem::take(&mut *all.lock()))
}

fn keys_of_group(
    query: &LeafQuery,
    group: &[Arc<StoredBlock>],
    listing: KeyListing,
) -> Result<Arc<AttributeKeySet>, StorageError> {
    let Some(first) = group.first() else {
        return Ok(Arc::default());
    };
    let cache_key = cache_key(query, group, listing);
    if let Some(keys) = first.cached::<AttributeKeySet>(cache_key) {
        return Ok(keys);
    }
    let mut keys = AttributeKeySet::default();
    let mut is_complete = true;
    for block in group {
        query.record_block_scanned();
        // An unreadable block may be skipped for a partial result. The call then returns the default, `false`.
        is_complete &= query.read_unrestricted_block_with(block, CachePolicy::NoFill, |rows| {
            rows.list_tenant_keys(query.tenant(), listing, &mut keys)?;
            Ok(true)
        })?;
    }
    let keys = Arc::new(keys);
    if is_complete {
        first.cache(cache_key, keys.clone(), keys.memory_bytes());
    }
    Ok(keys)
}

/// Hashes everything that the keys of a group depend on. Blocks are immutable: a merge or an erasure replaces them with
/// blocks that have new ids. The set of superseded rows only grows, so its size identifies it.
fn cache_key(query: &LeafQuery, group: &[Arc<StoredBlock>], listing: KeyListing) -> u128 {
    let mut hasher = Xxh3::new();
    ("attribute keys", query.tenant().0, listing).hash(&mut hasher);
    for block in group {
        let current_rows = query.view.current_rows_of_block(block).map(|rows| rows.count());
        (block.id, current_rows).hash(&mut hasher);
    }
    hasher.digest128()
}
