//! Support for writing blocks to RocksDB and deleting them. The chunks of a block are written before its header and
//! deleted after it. In between, an orphan marker (`keys::orphan`) tells recovery that they belong to no block.

use super::partition::Partition;
use super::rocks::RocksStore;
use super::{families, keys};
use common_model::date::Date;
use common_model::ids::TenantId;
use rocksdb::WriteBatch;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, BlockId, CatalogEntry, SourceRow};
use vtstorage_format::rows::SupersededRows;

/// The trace index entries of a block: the tenant and trace id hash of each trace.
pub(crate) type TraceIndexEntries = Vec<(TenantId, u64)>;

/// A block whose chunks have been written, but that is not committed yet.
#[derive(Debug)]
pub(crate) struct NewBlock {
    pub(crate) id: BlockId,
    pub(crate) day: Date,
    pub(crate) header: Arc<BlockHeader>,
    pub(crate) chunk_bytes: u32,
    /// True if its chunks are in RocksDB's log. Otherwise they must be flushed to a file before the commit.
    pub(crate) logged: bool,
    pub(crate) traces: TraceIndexEntries,
    pub(crate) catalog: Vec<CatalogEntry>,
    pub(crate) sources: Vec<SourceRow>,
    /// Rows that were superseded while the block was being built.
    pub(crate) superseded: Arc<SupersededRows>,
}

/// Deletes the chunks of blocks, and their orphan markers.
pub(crate) fn delete_chunks(rocks: &RocksStore, blocks: &[(Date, BlockId)]) -> Result<(), StorageError> {
    let meta = rocks.family(families::META)?;
    let mut batch = WriteBatch::default();
    for (day, block) in blocks {
        let partition = Partition::new(*day);
        if rocks.has_family(&partition.chunks) {
            let (from, to) = keys::chunk_range(*block);
            batch.delete_range_cf(&rocks.family(&partition.chunks)?, from, to);
        }
        batch.delete_cf(&meta, keys::orphan(*day, *block));
    }
    rocks.write(batch)
}
