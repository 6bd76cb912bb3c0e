//! The columnar block format. A block holds up to 96 Ki spans of one day and one epoch, ordered by (tenant, trace hash,
//! trace id, start), so the rows of a trace and the rows of a slot are contiguous. The format is independent of
//! RocksDB: it only produces and reads chunks of bytes.
//!
//! | Module | Contents |
//! |---|---|
//! | `header`, `layout`, `membership`, `spilled_keys` | The metadata that a block stores in addition to its columns |
//! | `consistency` | Rejects a header whose counts contradict each other |
//! | `write` | Encodes batches as blocks |
//! | `pages` | Decoded column pages and their cache |
//! | `read` | Reads columns and rows for queries and merges |
//! | `group_filter` | A membership filter for several blocks, which rules them out without opening them |
//! | `packed` | A block as a message to another node |
//! | `stored` | The in-memory summary of a block that is not open |
//! | `usage_items`, `usage`, `usage_cache` | Attributes a block's bytes to usage categories and to groups of rows |

mod consistency;
pub mod group_filter;
pub mod header;
pub mod layout;
pub mod membership;
mod packed;
mod pages;
mod read;
mod slot_rows;
mod spilled_keys;
mod stored;
mod usage;
mod usage_cache;
mod usage_items;
mod write;

pub use header::{BLOCK_FORMAT, BlockHeader};
pub use packed::ReceivedBlock;
pub use pages::cache::PageCache;
pub use read::{BlockParentIndex, BlockRows, RowKey, TraceRows};
pub use slot_rows::SlotRowSelection;
pub use stored::{BlockLocation, BlockSummary, StoredBlock};
pub use usage::{BlockUsage, GroupedUsage, SpanUsage};
pub use usage_cache::GroupUsage;
pub use usage_items::{UsageCategory, stream_column_hashes};
pub use write::{encode, encode_excluding};

use crate::batch::SpanBatch;
use bytes::Bytes;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// The permanent id of a block. The store assigns ids in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct BlockId(pub u64);

/// Identifies a chunk within a block: one segment of one value stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ChunkId {
    pub stream: u16,
    pub segment: u16,
}

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.stream, self.segment)
    }
}

/// Whether data that is read or decoded is added to the caches. Existing cache entries are used either way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CachePolicy {
    Fill,
    /// For large scans, which would evict entries that other queries reuse.
    NoFill,
}

/// The storage that a block's chunks are read from.
pub trait ChunkSource: Send + Sync + 'static {
    /// Reads one chunk.
    fn chunk(
        &self,
        day: Date,
        block: BlockId,
        chunk: ChunkId,
        cache_policy: CachePolicy,
    ) -> Result<Bytes, StorageError>;

    /// Reads several chunks of a block in the order of `chunk_ids`, which must be ascending.
    fn chunks(
        &self,
        day: Date,
        block: BlockId,
        chunk_ids: &[ChunkId],
        cache_policy: CachePolicy,
    ) -> Result<Vec<Bytes>, StorageError> {
        chunk_ids
            .iter()
            .map(|chunk| self.chunk(day, block, *chunk, cache_policy))
            .collect()
    }

    /// Reads the header of a block.
    fn header(&self, day: Date, block: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        Err(StorageError::MissingChunk {
            block: block.0,
            chunk: format!("header, day {}", day.0),
        })
    }

    /// Returns the block's stored usage record, if it exists and is readable.
    fn usage_record(&self, _day: Date, _block: BlockId) -> Option<Vec<u8>> {
        None
    }

    /// Returns the cache for decoded pages, if there is one. Block ids must be unique within the cache.
    fn page_cache(&self) -> Option<&PageCache> {
        None
    }
}

/// The chunks of a single block that exists only in memory.
pub struct MemoryChunks(HashMap<ChunkId, Bytes>);

impl MemoryChunks {
    pub fn new(chunks: Vec<(ChunkId, Vec<u8>)>) -> Self {
        Self(chunks.into_iter().map(|(id, bytes)| (id, bytes.into())).collect())
    }
}

impl ChunkSource for MemoryChunks {
    fn chunk(&self, _: Date, block: BlockId, chunk: ChunkId, _: CachePolicy) -> Result<Bytes, StorageError> {
        let missing = || StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        };
        self.0.get(&chunk).cloned().ok_or_else(missing)
    }
}

/// A catalog entry: one span name and kind of a service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CatalogEntry {
    pub tenant: TenantId,
    pub service: String,
    pub name: String,
    pub kind: i32,
    /// Earliest and latest start time of such spans in the block, in nanoseconds.
    pub first_seen: u64,
    pub last_seen: u64,
}

/// An encoded block that is ready to be stored. It is committed atomically.
#[derive(Clone, Debug)]
pub struct EncodedBlock {
    /// The day on which all its spans start.
    pub day: Date,
    pub header: BlockHeader,
    pub chunks: Vec<(ChunkId, Vec<u8>)>,
    /// The tenant and trace hash of each trace, in ascending order.
    pub traces: Vec<(TenantId, u64)>,
    pub catalog: Vec<CatalogEntry>,
    /// The batch rows that the block's rows were built from, in block order.
    pub sources: Vec<SourceRow>,
}

/// Maps a row of an input batch to a row of the encoded block.
#[derive(Clone, Copy, Debug)]
pub struct SourceRow {
    pub batch: u32,
    pub row: u32,
    /// The block row that this row became, or was merged into.
    pub block_row: u32,
}

/// Limits for splitting and encoding blocks.
#[derive(Clone, Copy, Debug)]
pub struct BlockOptions {
    pub max_rows: u32,
    /// Maximum number of attribute columns per table of a block. Further keys go to the spill column.
    pub max_columns: usize,
}

impl Default for BlockOptions {
    fn default() -> Self {
        Self {
            max_rows: 98_304,
            max_columns: 1_024,
        }
    }
}

/// Number of rows read to warm up a block. A sample of this size touches most columns and most resources.
const WARMUP_ROWS: u32 = 256;

/// An open block: its header and the source of its chunks.
#[derive(Clone)]
pub struct Block {
    pub id: BlockId,
    pub day: Date,
    pub header: Arc<BlockHeader>,
    pub chunks: Arc<dyn ChunkSource>,
}

impl fmt::Debug for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Block")
            .field("id", &self.id)
            .field("day", &self.day)
            .finish_non_exhaustive()
    }
}

impl Block {
    /// Returns a reader of the block's rows and columns for one query.
    pub fn rows(&self, cache_policy: CachePolicy) -> BlockRows<'_> {
        BlockRows::new(self, cache_policy)
    }

    /// Reads a few rows, so that the data that all rows need (layouts, small dictionaries, resources and scopes) is
    /// already decoded when the first query arrives.
    pub fn warm_up(&self) -> Result<(), StorageError> {
        let middle = self.header.rows / 2;
        let tenant = self.header.tenants.iter().rfind(|tenant| tenant.first_row <= middle);
        let end = tenant.map_or(0, |tenant| tenant.first_row + tenant.rows);
        let rows = middle..end.min(middle + WARMUP_ROWS);
        self.rows(CachePolicy::Fill)
            .read_rows(std::slice::from_ref(&rows))
            .map(drop)
    }

    /// Reads all rows into one batch per tenant. Used by merges.
    pub fn to_batches(&self) -> Result<Vec<SpanBatch>, StorageError> {
        let mut rows = self.rows(CachePolicy::NoFill);
        let tenants = self.header.tenants.iter();
        tenants
            .map(|t| rows.read_rows(std::slice::from_ref(&(t.first_row..t.first_row + t.rows))))
            .collect()
    }

    /// Returns the epoch that all its spans belong to.
    pub fn epoch(&self) -> Epoch {
        self.header.epoch
    }
}

#[cfg(test)]
mod tests;
