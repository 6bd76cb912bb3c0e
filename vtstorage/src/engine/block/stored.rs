//! Blocks as views hold them: what rules a block out for a query is in memory, its header is read when the block is.
//! Headers are kept elsewhere, within a budget.

use crate::engine::block::items::column_bytes;
use crate::engine::block::pages::cache::{Cached, PageKey};
use crate::engine::block::weights::Weight;
use crate::engine::block::{Block, BlockHeader, BlockId, ChunkSource};
use crate::engine::error::StorageError;
use crate::engine::rows::SupersededRows;
use common::ids::{Epoch, TenantId};
use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// What is known of a block without its header; as there.
#[derive(Clone, Debug, PartialEq)]
pub struct BlockSummary {
    pub rows: u32,
    pub traces: u32,
    /// Of its chunks, and of the columns that stand in its header
    pub bytes: u64,
    pub epoch: Epoch,
    pub min_start: u64,
    pub max_start: u64,
    pub max_duration: u64,
    /// Bytes of its long texts when they are read
    pub pooled_bytes: u64,
    /// Those with rows in it, ascending
    pub tenants: Box<[TenantId]>,
    /// How many each of them has
    pub tenant_rows: Box<[u32]>,
}

impl BlockSummary {
    pub fn of(header: &BlockHeader) -> Self {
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

    /// Bytes of memory held.
    pub fn size(&self) -> usize {
        size_of::<Self>() + size_of_val::<[TenantId]>(&self.tenants) + size_of_val::<[u32]>(&self.tenant_rows)
    }
}

/// A block of a view.
pub struct StoredBlock {
    pub id: BlockId,
    pub day: u32,
    pub summary: BlockSummary,
    pub superseded: Arc<SupersededRows>,
    chunks: Arc<dyn ChunkSource>,
    /// Set where the stored header is about to go, or never was
    held: OnceLock<Arc<BlockHeader>>,
    pub(super) tenant_weights: OnceLock<Box<[Weight]>>,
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
    /// A block whose header `chunks` can read.
    pub fn new(id: BlockId, day: u32, header: &BlockHeader, chunks: Arc<dyn ChunkSource>) -> Self {
        Self::summarized(id, day, BlockSummary::of(header), chunks)
    }

    /// The same, where the header is not at hand.
    pub fn summarized(id: BlockId, day: u32, summary: BlockSummary, chunks: Arc<dyn ChunkSource>) -> Self {
        Self {
            id,
            day,
            summary,
            superseded: Arc::default(),
            chunks,
            held: OnceLock::new(),
            tenant_weights: OnceLock::new(),
        }
    }

    /// The block with its header.
    pub fn open(&self) -> Result<Block, StorageError> {
        let header = match self.held.get() {
            Some(header) => header.clone(),
            // It may have been taken away since then, but not before it was held.
            None => match (self.chunks.header(self.day, self.id), self.held.get()) {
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

    /// Holds the header from now on: to be called before it is deleted, as others may open the block after that.
    pub fn hold(&self, header: Arc<BlockHeader>) {
        self.held.get_or_init(|| header);
    }

    /// Epoch of all its spans.
    pub fn epoch(&self) -> Epoch {
        self.summary.epoch
    }

    /// A value that an earlier query computed from the block, if it is still cached. `key` is a hash of all other inputs of the value.
    pub fn cached<T: Any + Send + Sync>(&self, key: u128) -> Option<Arc<T>> {
        match self.chunks.pages()?.get(self.id, Self::page_key(key)) {
            Some(Cached::Computed(value, _)) => value.downcast().ok(),
            _ => None,
        }
    }

    /// Caches a value that was computed from the block and takes `bytes` of memory.
    pub fn cache<T: Any + Send + Sync>(&self, key: u128, value: Arc<T>, bytes: usize) {
        if let Some(pages) = self.chunks.pages() {
            pages.insert(self.id, Self::page_key(key), Cached::Computed(value, bytes));
        }
    }

    fn page_key(key: u128) -> PageKey {
        PageKey::Computed {
            key: [key as u64, (key >> 64) as u64],
        }
    }

    /// Where its chunks are read from.
    pub fn chunks(&self) -> &Arc<dyn ChunkSource> {
        &self.chunks
    }
}

impl From<Block> for StoredBlock {
    /// A block that holds its header.
    fn from(block: Block) -> Self {
        let stored = Self::new(block.id, block.day, &block.header, block.chunks);
        stored.hold(block.header);
        stored
    }
}
