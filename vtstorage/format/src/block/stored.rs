//! The representation of a block in a view. Only the summary that queries need for pruning stays in memory. The header
//! is loaded when the block is opened, and is cached separately up to a size limit.

use super::usage_cache::GroupUsage;
use crate::block::pages::cache::{PageCacheEntry, PageCacheKey};
use crate::block::usage_items::column_bytes;
use crate::block::{Block, BlockHeader, BlockId, ChunkSource};
use crate::rows::SupersededRows;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};
use vtstorage_disk::error::StorageError;

/// The part of a block's metadata that is available without loading the header. Fields have the same meaning as in the
/// header. The store persists summaries, so a change to the fields or their meaning needs a new version of that record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BlockSummary {
    pub rows: u32,
    pub traces: u32,
    /// Size of the chunks plus the column data that is inlined in the header.
    pub bytes: u64,
    pub epoch: Epoch,
    pub min_start: u64,
    pub max_start: u64,
    pub max_duration: u64,
    /// Decoded size of the strings that are stored in the text pool.
    pub pooled_bytes: u64,
    /// The tenants that have rows in the block, in ascending order. Blocks with the same tenants may share the list.
    pub tenants: Arc<[TenantId]>,
    /// The row count of each tenant in `tenants`.
    pub tenant_rows: Box<[u32]>,
}

impl BlockSummary {
    pub fn from_header(header: &BlockHeader) -> Self {
        let with_rows = header.tenants.iter().filter(|tenant| tenant.rows > 0);
        Self {
            rows: header.rows,
            traces: header.traces,
            bytes: column_bytes(header),
            epoch: header.epoch,
            min_start: header.min_start,
            max_start: header.max_start,
            max_duration: header.max_duration,
            pooled_bytes: header.pool.as_ref().map_or(0, |pool| pool.text_bytes),
            tenants: with_rows.clone().map(|tenant| TenantId(tenant.tenant)).collect(),
            tenant_rows: with_rows.map(|tenant| tenant.rows).collect(),
        }
    }

    /// Returns the number of rows of a tenant.
    pub fn rows_of(&self, tenant: TenantId) -> u32 {
        let index = self.tenants.binary_search(&tenant).ok();
        index
            .and_then(|index| self.tenant_rows.get(index).copied())
            .unwrap_or_default()
    }

    /// Uses the list of tenants of `other` if it is equal, which saves most of the memory of a block with many tenants.
    pub fn share_tenants(&mut self, other: &Self) {
        if self.tenants == other.tenants {
            self.tenants = other.tenants.clone();
        }
    }

    /// Returns the range from the earliest to the latest start.
    pub fn starts(&self) -> TimeRange {
        TimeRange::new(UnixNanos(self.min_start), UnixNanos(self.max_start))
    }
}

/// Where a block is stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum BlockLocation {
    Local(BlockId),
    /// In object storage. The id of such a block is valid only within one process.
    Cold {
        /// The [key](Self::run_key) of its run.
        run: u64,
        object: u32,
        block: u32,
    },
}

impl BlockLocation {
    /// Returns the key that identifies a run in object storage, given the name of its manifest. Runs are immutable.
    pub fn run_key(manifest: &str) -> u64 {
        xxhash_rust::xxh3::xxh3_64(manifest.as_bytes())
    }
}

/// A block as referenced by a view. Its header is loaded on demand.
pub struct StoredBlock {
    pub id: BlockId,
    pub day: Date,
    pub location: BlockLocation,
    pub summary: BlockSummary,
    pub superseded: Arc<SupersededRows>,
    chunks: Arc<dyn ChunkSource>,
    /// Set if the stored header is about to be deleted, or was never stored.
    pinned_header: OnceLock<Arc<BlockHeader>>,
    /// The usage of a group of blocks that starts with this one.
    pub(super) group_usage: Mutex<Option<Arc<GroupUsage>>>,
}

impl fmt::Debug for StoredBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredBlock")
            .field("id", &self.id)
            .field("day", &self.day)
            .finish_non_exhaustive()
    }
}

impl StoredBlock {
    /// Creates a block whose header can be reloaded from `chunks`.
    pub fn new(id: BlockId, day: Date, header: &BlockHeader, chunks: Arc<dyn ChunkSource>) -> Self {
        Self::from_summary(id, day, BlockSummary::from_header(header), chunks)
    }

    /// Like `new`, for callers that have only the summary.
    pub fn from_summary(id: BlockId, day: Date, summary: BlockSummary, chunks: Arc<dyn ChunkSource>) -> Self {
        Self {
            id,
            day,
            location: BlockLocation::Local(id),
            summary,
            superseded: Arc::default(),
            chunks,
            pinned_header: OnceLock::new(),
            group_usage: Mutex::default(),
        }
    }

    /// Marks the block as stored in object storage.
    #[must_use]
    pub fn with_location(self, location: BlockLocation) -> Self {
        Self { location, ..self }
    }

    /// Opens the block, loading its header unless it is pinned.
    pub fn open(&self) -> Result<Block, StorageError> {
        let header = match self.pinned_header.get() {
            Some(header) => header.clone(),
            // The stored header may have been deleted since the check above, but it is always pinned first.
            None => match (self.chunks.header(self.day, self.id), self.pinned_header.get()) {
                (Ok(header), _) => header,
                (Err(_), Some(header)) => header.clone(),
                (Err(e), None) => return Err(e),
            },
        };
        Ok(Block {
            id: self.id,
            day: self.day,
            header,
            chunks: self.chunks.clone(),
        })
    }

    /// Pins the header in memory. Must be called before the stored header is deleted, because others may still open the
    /// block afterward.
    pub fn pin_header(&self, header: Arc<BlockHeader>) {
        self.pinned_header.get_or_init(|| header);
    }

    /// Returns the epoch that all its spans belong to.
    pub fn epoch(&self) -> Epoch {
        self.summary.epoch
    }

    /// Returns a value that an earlier query computed from the block, if it is still cached. `key` is a hash of all
    /// other inputs of the value.
    pub fn cached<T: Any + Send + Sync>(&self, key: u128) -> Option<Arc<T>> {
        match self.chunks.page_cache()?.get(self.id, Self::page_key(key)) {
            Some(PageCacheEntry::Computed(value, _)) => value.downcast().ok(),
            _ => None,
        }
    }

    /// Caches a value that was computed from the block and takes `bytes` of memory.
    pub fn cache<T: Any + Send + Sync>(&self, key: u128, value: Arc<T>, bytes: usize) {
        if let Some(pages) = self.chunks.page_cache() {
            pages.insert(self.id, Self::page_key(key), PageCacheEntry::Computed(value, bytes));
        }
    }

    fn page_key(key: u128) -> PageCacheKey {
        PageCacheKey::Computed {
            key: [key as u64, (key >> 64) as u64],
        }
    }

    /// Returns the source of the block's chunks.
    pub fn chunks(&self) -> &Arc<dyn ChunkSource> {
        &self.chunks
    }
}

impl From<Block> for StoredBlock {
    /// Creates a stored block with a pinned header.
    fn from(block: Block) -> Self {
        let stored = Self::new(block.id, block.day, &block.header, block.chunks);
        stored.pin_header(block.header);
        stored
    }
}
