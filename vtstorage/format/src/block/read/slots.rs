//! Loads the row range of each slot.

use crate::block::Block;
use crate::block::pages::PageReader;
use crate::block::pages::cache::{PageCacheEntry, PageCacheKey};
use crate::block::slot_rows::SlotRows;
use common_model::ids::{TenantId, TraceId};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Computes the slot row ranges of a tenant from its trace ids, or returns them from the cache.
pub(super) fn load_slot_rows(
    block: &Block,
    pages: &mut PageReader<'_>,
    tenant: TenantId,
    slot_count: u16,
) -> Result<Arc<SlotRows>, StorageError> {
    let Some(rows) = block.header.tenants.iter().find(|t| t.tenant == tenant.0) else {
        return Ok(SlotRows::new(slot_count, 0, std::iter::empty()).into());
    };
    let key = PageCacheKey::Slots {
        first_row: rows.first_row,
    };
    let cache = block.chunks.page_cache();
    if let Some(PageCacheEntry::Slots(cached)) = cache.and_then(|cache| cache.get(block.id, key))
        && cached.slot_count() == slot_count
    {
        return Ok(cached);
    }
    let columns = &block.header.columns.trace;
    let traces = rows.first_trace..rows.first_trace + rows.traces;
    let ids = pages.read_fixed(&columns.trace_id, traces.clone())?;
    let mut ends = Vec::with_capacity(traces.len());
    pages.read_ints(&columns.rows_end, traces, &mut ends)?;
    let ids = ids.as_chunks::<16>().0.iter().map(|id| TraceId(*id));
    let ends = ends.into_iter().map(|end| end as u32);
    let found = Arc::new(SlotRows::new(slot_count, rows.first_row, ids.zip(ends)));
    if let Some(cache) = cache {
        cache.insert(block.id, key, PageCacheEntry::Slots(found.clone()));
    }
    Ok(found)
}
