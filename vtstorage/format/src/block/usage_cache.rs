//! Provides a block's storage usage from the cache, from its stored usage record, or by computing it from the block.

use super::pages::cache::{PageCacheEntry, PageCacheKey};
use super::usage::{BlockUsage, GroupedUsage, SpanUsage};
use super::{Block, BlockId, CachePolicy, StoredBlock};
use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Maximum size of a cached result. Larger results would evict entries that other queries read.
const MAX_CACHED_RESULT_BYTES: usize = 256 << 10;

impl Block {
    /// Returns the block's storage usage. Reads the whole block if it has no usage record, as is the case for small and
    /// new blocks.
    pub fn usage(&self) -> Result<Arc<BlockUsage>, StorageError> {
        let cache = self.chunks.page_cache();
        if let Some(PageCacheEntry::Usage(usage)) = cache.and_then(|cache| cache.get(self.id, PageCacheKey::Usage)) {
            return Ok(usage);
        }
        let usage = Arc::new(match self.recorded_usage() {
            Some(usage) => usage,
            None => self.rows(CachePolicy::NoFill).compute_usage()?,
        });
        if let Some(cache) = cache {
            cache.insert(self.id, PageCacheKey::Usage, PageCacheEntry::Usage(usage.clone()));
        }
        Ok(usage)
    }

    /// Returns the usage from the block's stored record, if there is one.
    pub fn recorded_usage(&self) -> Option<BlockUsage> {
        BlockUsage::from_bytes(&self.chunks.usage_record(self.day, self.id)?)
    }
}

/// The usage of each tenant in some blocks, including superseded rows.
#[derive(Debug, Default)]
pub struct GroupUsage {
    /// The blocks that were readable. A corrupt block is charged to no tenant until it is quarantined.
    blocks: Vec<BlockId>,
    pub tenants: Vec<(TenantId, SpanUsage)>,
}

impl GroupUsage {
    /// Reads the blocks that have several tenants, unless the last call with the same first block had the same blocks.
    /// Remembering the usage of each block instead would take more memory than all other metadata.
    pub fn of_blocks(blocks: &[&StoredBlock]) -> Result<Arc<Self>, StorageError> {
        let Some(first) = blocks.first() else {
            return Ok(Arc::default());
        };
        if let Some(known) = &*first.group_usage.lock()
            && known.blocks.iter().eq(blocks.iter().map(|block| &block.id))
        {
            return Ok(known.clone());
        }
        let mut readable = Vec::with_capacity(blocks.len());
        let mut tenants: BTreeMap<TenantId, SpanUsage> = BTreeMap::new();
        for block in blocks {
            let usages = match block.tenant_usage() {
                Err(error) if error.is_unreadable_data() => continue,
                usages => usages?,
            };
            readable.push(block.id);
            for (tenant, usage) in block.summary.tenants.iter().zip(usages) {
                tenants.entry(*tenant).or_default().add(usage);
            }
        }
        let usage = Arc::new(Self {
            blocks: readable,
            tenants: tenants.into_iter().collect(),
        });
        *first.group_usage.lock() = Some(usage.clone());
        Ok(usage)
    }
}

impl StoredBlock {
    /// Returns the usage of each tenant of the block, in tenant order.
    fn tenant_usage(&self) -> Result<Vec<SpanUsage>, StorageError> {
        let summary = &self.summary;
        if summary.tenants.len() == 1 {
            return Ok(vec![SpanUsage {
                spans: summary.rows.into(),
                bytes: summary.bytes as f64,
                traces: summary.traces.into(),
            }]);
        }
        let block = self.open()?;
        let mut tenants = vec![SpanUsage::default(); block.header.tenants.len()];
        for hour in &block.usage()?.hours {
            if let Some(tenant) = tenants.get_mut(hour.tenant as usize) {
                tenant.add(hour.usage());
            }
        }
        tenants.retain(|tenant| tenant.spans > 0);
        Ok(tenants)
    }

    /// Returns the cached result for `query_hash`, or calls `compute`. `query_hash` must cover everything that the
    /// result depends on.
    ///
    /// Group keys contain span data, as decoded pages do. Both become unreachable once the block is replaced.
    pub fn grouped_usage(
        &self,
        query_hash: u128,
        compute: impl FnOnce() -> Result<Option<GroupedUsage>, StorageError>,
    ) -> Result<Arc<GroupedUsage>, StorageError> {
        let query_hash = [query_hash as u64, (query_hash >> 64) as u64];
        let cache = self.chunks().page_cache();
        let key = PageCacheKey::GroupedUsage { query_hash };
        if let Some(PageCacheEntry::GroupedUsage(found)) = cache.and_then(|cache| cache.get(self.id, key)) {
            return Ok(found);
        }
        // A failed read is not cached, so that every query detects it.
        let Some(found) = compute()?.map(Arc::new) else {
            return Ok(Arc::default());
        };
        if let Some(cache) = cache.filter(|_| found.memory_bytes() <= MAX_CACHED_RESULT_BYTES) {
            cache.insert(self.id, key, PageCacheEntry::GroupedUsage(found.clone()));
        }
        Ok(found)
    }
}
