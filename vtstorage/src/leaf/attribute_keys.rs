//! Lists attribute keys without counting spans. Blocks that count as a whole are answered from their metadata, in groups whose keys are
//! cached: a repeated query opens only the blocks of groups that have changed.

#[cfg(test)]
mod tests;

use super::query::Query;
use super::rows::{Reader, Source};
use super::{fanout, sources};
use crate::engine::block::{Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{KeyListing, KeySet, RowSet, RowSource};
use common::query::{Column, Filter, SpanField};
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::ops::ControlFlow;
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// The blocks of a partition whose ids lie in the same range of this size form a group. Ids ascend, so a flush changes only the last one.
const IDS_PER_GROUP: u64 = 64;

/// The keys of the tenant's resources, scopes and spans: at least of those in the plan's time range, whatever the extent.
pub(super) fn top_level(query: &Arc<Query>) -> Result<KeySet, StorageError> {
    let range = query.plan.range;
    let is_in_range = |block: &Arc<StoredBlock>| {
        let summary = &block.summary;
        range.overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
    };
    let mut blocks = Vec::new();
    for partition in query.view.partitions_within(range) {
        let has_tenant = |block: &&Arc<StoredBlock>| block.summary.tenants.binary_search(&query.tenant()).is_ok();
        // Groups are taken whole, so that queries over different ranges share their cache entries.
        let groups = partition.blocks.chunk_by(is_same_group);
        for group in groups.filter(|group| group.iter().any(is_in_range)) {
            blocks.extend(group.iter().filter(has_tenant).cloned());
        }
    }
    let mut keys = keys_of_blocks(query, &blocks, KeyListing::TopLevel)?;
    for head in query.heads() {
        let rows = query.whole_head(head)?;
        let mut current = RowSet::of_range(rows.rows(), 0..rows.rows());
        rows.keep_within(&mut current);
        rows.list_keys(&current, KeyListing::TopLevel, &mut keys)?;
    }
    Ok(keys)
}

/// The result of a `Columns` plan for a caller that [needs names only](common::contract::QueryContext::set_names_only).
pub(super) fn shown_columns(query: &Arc<Query>) -> Result<BTreeMap<Column, u64>, StorageError> {
    let range = query.plan.range;
    // The extent is ignored for these blocks: their other slots are listed by other nodes, and the union is the same.
    let matches_whole = |block: &Arc<StoredBlock>| {
        query.plan.filter == Filter::All
            && range.start.0 <= block.summary.min_start
            && block.summary.max_start <= range.end.0
    };
    let (whole, partly): (Vec<_>, Vec<_>) = query.blocks_within()?.into_iter().partition(matches_whole);
    let whole_keys = keys_of_blocks(query, &whole, KeyListing::Shown)?;
    // It stays `None` until a span matches.
    let found = Arc::new(Mutex::new((!whole.is_empty()).then_some(whole_keys)));

    let heads = query.heads_within().cloned().map(Source::Head);
    let filtered = heads.chain(partly.into_iter().map(Source::Block)).collect();
    let shared = found.clone();
    sources::for_each(query, filtered, move |query, reader| {
        let matching = query.filter.select(reader.source(), query.tenant(), &[query.range()])?;
        if let Some(matching) = matching.filter(|rows| !rows.is_empty()) {
            reader.count(query);
            let mut keys = KeySet::default();
            match reader {
                Reader::Head(_, rows) => rows.list_keys(&matching, KeyListing::Shown, &mut keys)?,
                Reader::Block(rows) => rows.list_keys(&matching, KeyListing::Shown, &mut keys)?,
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
    a.day == b.day && a.id.0 / IDS_PER_GROUP == b.id.0 / IDS_PER_GROUP
}

/// The keys of the tenant's spans in `blocks`, which are ordered by day and id.
fn keys_of_blocks(
    query: &Arc<Query>,
    blocks: &[Arc<StoredBlock>],
    listing: KeyListing,
) -> Result<KeySet, StorageError> {
    let groups: Vec<Vec<Arc<StoredBlock>>> = blocks.chunk_by(is_same_group).map(<[_]>::to_vec).collect();
    let all = Arc::new(Mutex::new(KeySet::default()));
    let shared_query = query.clone();
    let shared_keys = all.clone();
    fanout::for_each(&query.pool, query.pool.threads(), groups.len(), move |part| {
        if let Some(group) = groups.get(part) {
            let keys = keys_of_group(&shared_query, group, listing)?;
            shared_keys.lock().union(&keys);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(std::mem::take(&mut *all.lock()))
}

fn keys_of_group(query: &Query, group: &[Arc<StoredBlock>], listing: KeyListing) -> Result<Arc<KeySet>, StorageError> {
    let Some(first) = group.first() else {
        return Ok(Arc::default());
    };
    let cache_key = cache_key(query, group, listing);
    if let Some(keys) = first.cached::<KeySet>(cache_key) {
        return Ok(keys);
    }
    let mut keys = KeySet::default();
    let mut is_complete = true;
    for block in group {
        query.count_block();
        // An unreadable block may be left out of a partial result, which returns the default.
        is_complete &= query.read_whole_block_with(block, Caching::Skip, |rows| {
            rows.list_tenant_keys(query.tenant(), listing, &mut keys)?;
            Ok(true)
        })?;
    }
    let keys = Arc::new(keys);
    if is_complete {
        first.cache(cache_key, keys.clone(), keys.size());
    }
    Ok(keys)
}

/// A hash of everything that the keys of a group depend on. Blocks never change: a merge or an erasure replaces them by blocks with
/// other ids. Superseded rows only become more, so their number identifies them.
fn cache_key(query: &Query, group: &[Arc<StoredBlock>], listing: KeyListing) -> u128 {
    let mut hasher = Xxh3::new();
    ("attribute keys", query.tenant().0, listing).hash(&mut hasher);
    for block in group {
        let current_rows = query.view.current_rows_of_block(block).map(|rows| rows.count());
        (block.id, current_rows).hash(&mut hasher);
    }
    hasher.digest128()
}
