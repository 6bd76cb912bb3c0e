//! Support for writing blocks to RocksDB and deleting them. The chunks of a block are written before its header and
//! deleted after it. In between, an orphan marker (`keys::orphan`) tells recovery that they belong to no block.

use super::partition::Partition;
use super::rocks::RocksStore;
use super::{families, keys};
use common_model::date::Date;
use common_model::ids::TenantId;
use rocksdb::{Range, ReadOptions, WriteBatch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, BlockId, CatalogEntry, SourceRow};
use vtstorage_format::rows::SupersededRows;

/// Maximum size of the other blocks that the key range of a file with tombstones may span.
const MAX_SPANNED_BYTES: u64 = 256 << 10;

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

/// Returns the ids of the blocks that have chunks in a partition, ascending. An error is the last item.
pub(crate) fn blocks_with_chunks(rocks: &RocksStore, day: Date) -> impl Iterator<Item = Result<BlockId, StorageError>> {
    let first_from = move |key: &[u8]| {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.fill_cache(false);
        let family = rocks.family(&Partition::new(day).chunks)?;
        let mut entries = rocks.db().raw_iterator_cf_opt(&family, options);
        entries.seek(key);
        entries.status()?;
        Ok(entries.key().and_then(keys::chunk_block))
    };
    std::iter::successors(first_from(&[]).transpose(), move |previous| {
        first_from(&keys::chunk_range(*previous.as_ref().ok()?).1).transpose()
    })
}

/// Deletes the chunks of blocks, and then their orphan markers. No chunks may be written concurrently.
pub(crate) fn delete_chunks(rocks: &RocksStore, blocks: &[(Date, BlockId)]) -> Result<(), StorageError> {
    let meta = rocks.family(families::META)?;
    let mut markers = WriteBatch::default();
    let mut blocks_by_day: BTreeMap<Date, BTreeSet<BlockId>> = BTreeMap::new();
    for (day, block) in blocks {
        blocks_by_day.entry(*day).or_default().insert(*block);
        markers.delete_cf(&meta, keys::orphan(*day, *block));
    }
    for (day, blocks) in blocks_by_day {
        let partition = Partition::new(day);
        if rocks.has_family(&partition.chunks) {
            write_tombstones(rocks, &partition.chunks, &blocks)?;
        }
    }
    rocks.write(markers)
}

/// Writes tombstones so that they share no file with distant keys, such as those of new blocks. That file would overlap
/// all files in between, and RocksDB could only compact them all at once.
fn write_tombstones(rocks: &RocksStore, name: &str, blocks: &BTreeSet<BlockId>) -> Result<(), StorageError> {
    let family = rocks.family(name)?;
    // The memtable may hold new blocks, which have the highest keys.
    let (mut previous_key, _) = keys::chunk_range(BlockId(u64::MAX));
    let mut spanned_bytes = 0;
    let mut is_far_from_new_blocks = false;
    for block in blocks.iter().rev() {
        let (from, to) = keys::chunk_range(*block);
        let gap = [Range::new(&to, &previous_key)];
        spanned_bytes += rocks.db().get_approximate_sizes_cf(&family, &gap).iter().sum::<u64>();
        if spanned_bytes > MAX_SPANNED_BYTES {
            rocks.flush(&[name])?;
            spanned_bytes = 0;
            is_far_from_new_blocks = true;
        }
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(&family, &from, &to);
        rocks.write(batch)?;
        previous_key = from;
    }
    if is_far_from_new_blocks {
        rocks.flush(&[name])?;
    }
    Ok(())
}
