//! Rules out blocks by the leading bits of their trace hashes. Most blocks in a window have none of the traces that are
//! searched for, and the next search has nearly the same window. So these bits are cached, which take a quarter of the
//! space of the ids.

use super::NumberedTraces;
use crate::leaf::query::LeafQuery;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// True if the block has none of the traces.
pub(super) fn rules_out(query: &LeafQuery, block: &StoredBlock, traces: &NumberedTraces) -> Result<bool, StorageError> {
    let prefixes = hash_prefixes(query, block)?;
    Ok(prefixes.is_some_and(|prefixes| !traces.has_any_prefix(&prefixes)))
}

/// Returns the prefixes of the tenant's traces in ascending order, or `None` if the block cannot be read.
fn hash_prefixes(query: &LeafQuery, block: &StoredBlock) -> Result<Option<Arc<Vec<u32>>>, StorageError> {
    let key = xxh3_128_with_seed(b"prefixes of trace hashes", query.tenant().0);
    if let Some(prefixes) = block.cached(key) {
        return Ok(Some(prefixes));
    }
    query.read_unrestricted_block_with(block, CachePolicy::NoFill, |rows| {
        let ids = rows.trace_ids(query.tenant())?;
        let prefixes: Arc<Vec<u32>> = Arc::new(ids.iter().map(|id| NumberedTraces::prefix(id.hash())).collect());
        block.cache(key, prefixes.clone(), size_of_val(prefixes.as_slice()));
        Ok(Some(prefixes))
    })
}
