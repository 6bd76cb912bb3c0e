//! Blocks on their way into RocksDB and out of it. The chunks of a block are written before its header, and deleted
//! after it; in between a mark (`unowned`) tells recovery that they belong to no block.

use super::partition::Partition;
use super::rocks::Rocks;
use super::{families, keys};
use crate::engine::block::{BlockHeader, BlockId, CatalogueEntry, SourceRow};
use crate::engine::error::StorageError;
use crate::engine::rows::SupersededRows;
use common::ids::TenantId;
use rocksdb::WriteBatch;
use std::sync::Arc;

/// Index entries of a block: the tenants and hashes of its traces.
pub(crate) type Traces = Vec<(TenantId, u64)>;

/// A block whose chunks are written, before its commit.
#[derive(Debug)]
pub(crate) struct NewBlock {
    pub(crate) id: BlockId,
    pub(crate) day: u32,
    pub(crate) header: Arc<BlockHeader>,
    pub(crate) chunk_bytes: u32,
    /// Whether its chunks are in RocksDB's log: if not, they have to be in a file before the commit
    pub(crate) logged: bool,
    pub(crate) traces: Traces,
    pub(crate) catalogue: Vec<CatalogueEntry>,
    pub(crate) sources: Vec<SourceRow>,
    /// Rows that were superseded while it was made
    pub(crate) superseded: Arc<SupersededRows>,
}

/// Deletes the chunks of blocks and the marks that say they have no header.
pub(crate) fn delete_chunks(rocks: &Rocks, blocks: &[(u32, BlockId)]) -> Result<(), StorageError> {
    let meta = rocks.family(families::META)?;
    let mut batch = WriteBatch::default();
    for (day, block) in blocks {
        let partition = Partition::new(*day);
        if rocks.has_family(&partition.chunks) {
            let (from, to) = keys::chunks_of(*block);
            batch.delete_range_cf(&rocks.family(&partition.chunks)?, from, to);
        }
        batch.delete_cf(&meta, keys::unowned(*day, *block));
    }
    rocks.write(batch)
}
