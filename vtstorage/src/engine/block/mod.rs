//! Blocks: up to 96 Ki spans of one day and one epoch as columns, ordered by (tenant, trace hash, trace id, start), so
//! that a trace is a run of rows and a slot a range of them. The format knows nothing of RocksDB: it makes and reads
//! chunks of bytes.
//!
//! | Part | What is in it |
//! |---|---|
//! | `header`, `layout`, `membership`, `spilled_keys` | What stands in a block beside its columns |
//! | `write` | Makes blocks of batches |
//! | `pages` | Decoded pages of columns, and their cache |
//! | `read` | Columns and rows of a block, for queries and merges |
//! | `stored` | What is known of a block while nobody reads it |
//! | `items`, `weights`, `weighed` | What its bytes hold, and whose they are |

pub mod header;
mod items;
pub mod layout;
pub mod membership;
mod pages;
mod read;
mod slot_rows;
mod spilled_keys;
mod stored;
mod weighed;
mod weights;
mod write;

pub use header::BlockHeader;
pub use items::{Purpose, columns_of_streams};
pub use pages::cache::PageCache;
pub use read::{BlockRows, Parents};
pub use slot_rows::KeptRows;
pub use stored::{BlockSummary, StoredBlock};
pub use weights::{BlockWeights, GroupWeights, Weight};
pub use write::{encode, encode_without};

use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use bytes::Bytes;
use common::ids::{Epoch, TenantId};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// Names a block for ever; given out by the store in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct BlockId(pub u64);

/// Names a chunk of a block: a segment of a stream of values.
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

/// Whether the caches keep what had to be read or decoded. What they have is used in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caching {
    Keep,
    /// For whoever reads so much that it would drive out what others use again
    Skip,
}

/// Where a block's chunks are read from.
pub trait ChunkSource: Send + Sync + 'static {
    /// The bytes of a chunk.
    fn chunk(&self, day: u32, block: BlockId, chunk: ChunkId, caching: Caching) -> Result<Bytes, StorageError>;

    /// The bytes of several chunks of a block, in their order; `wanted` is ascending.
    fn chunks(
        &self,
        day: u32,
        block: BlockId,
        wanted: &[ChunkId],
        caching: Caching,
    ) -> Result<Vec<Bytes>, StorageError> {
        wanted
            .iter()
            .map(|chunk| self.chunk(day, block, *chunk, caching))
            .collect()
    }

    /// The header of a block.
    fn header(&self, day: u32, block: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        Err(StorageError::MissingChunk {
            block: block.0,
            chunk: format!("header, day {day}"),
        })
    }

    /// The record of a block's weights, if there is one that can be read.
    fn weights(&self, _day: u32, _block: BlockId) -> Option<Vec<u8>> {
        None
    }

    /// Where decoded pages are kept, if anywhere. Block ids must be unique in it.
    fn pages(&self) -> Option<&PageCache> {
        None
    }
}

/// The chunks of one block that is not stored.
pub(crate) struct MemoryChunks(HashMap<ChunkId, Bytes>);

impl MemoryChunks {
    pub(crate) fn new(chunks: Vec<(ChunkId, Vec<u8>)>) -> Self {
        Self(chunks.into_iter().map(|(id, bytes)| (id, bytes.into())).collect())
    }
}

impl ChunkSource for MemoryChunks {
    fn chunk(&self, _: u32, block: BlockId, chunk: ChunkId, _: Caching) -> Result<Bytes, StorageError> {
        let missing = || StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        };
        self.0.get(&chunk).cloned().ok_or_else(missing)
    }
}

/// A service's span name with its kind, for the catalogue.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CatalogueEntry {
    pub tenant: TenantId,
    pub service: String,
    pub name: String,
    pub kind: i32,
    /// Earliest and latest start of such spans in the block, in nanoseconds
    pub first_seen: u64,
    pub last_seen: u64,
}

/// A block on its way to the store: all of it is written in one step, or nothing.
#[derive(Clone, Debug)]
pub struct EncodedBlock {
    /// Days since 1970-01-01 of the starts of all its spans
    pub day: u32,
    pub header: BlockHeader,
    pub chunks: Vec<(ChunkId, Vec<u8>)>,
    /// Each trace in it: tenant and trace hash, ascending
    pub traces: Vec<(TenantId, u64)>,
    pub catalogue: Vec<CatalogueEntry>,
    /// What its rows were made of, in their order
    pub sources: Vec<SourceRow>,
}

/// A row of one of the batches that were encoded.
#[derive(Clone, Copy, Debug)]
pub struct SourceRow {
    pub batch: u32,
    pub row: u32,
    /// Which row of the block it is, or is a record of
    pub becomes: u32,
}

/// How blocks are cut and encoded.
#[derive(Clone, Copy, Debug)]
pub struct BlockOptions {
    pub max_rows: u32,
    /// Attribute columns per block and level; further keys go to the spill column.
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

/// A sample of so many rows has most columns, and names most resources.
const WARM_ROWS: u32 = 256;

/// A block that is being read: its header, and where to read the rest.
#[derive(Clone)]
pub struct Block {
    pub id: BlockId,
    pub day: u32,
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
    /// A reader of its rows and columns, for one request.
    pub fn rows(&self, caching: Caching) -> BlockRows<'_> {
        BlockRows::new(self, caching)
    }

    /// Reads a few rows, so that what all rows need is decoded when the first query comes: layouts, small dictionaries,
    /// resources and scopes.
    pub fn warm(&self) -> Result<(), StorageError> {
        let middle = self.header.rows / 2;
        let tenant = self.header.tenants.iter().rfind(|tenant| tenant.first_row <= middle);
        let end = tenant.map_or(0, |tenant| tenant.first_row + tenant.rows);
        let rows = middle..end.min(middle + WARM_ROWS);
        self.rows(Caching::Keep)
            .read_rows(std::slice::from_ref(&rows))
            .map(drop)
    }

    /// All rows of the block as batches, one per tenant: for merging.
    pub fn to_batches(&self) -> Result<Vec<SpanBatch>, StorageError> {
        let mut rows = self.rows(Caching::Skip);
        let tenants = self.header.tenants.iter();
        tenants
            .map(|t| rows.read_rows(std::slice::from_ref(&(t.first_row..t.first_row + t.rows))))
            .collect()
    }

    /// Epoch of all its spans.
    pub fn epoch(&self) -> Epoch {
        self.header.epoch
    }
}

#[cfg(test)]
mod tests;
