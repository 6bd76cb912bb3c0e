//! Stores group filters in the index of their partition, and finds the filter of a block.
//!
//! Blocks are immutable, so a filter is true for as long as it exists. It holds hashes of values, so it is deleted
//! before any of its blocks is replaced. The compaction after an erasure then removes it from the files too.

use super::keys;
use super::partition::Partition;
use super::rocks::RocksStore;
use common_model::date::Date;
use hashbrown::HashMap;
use parking_lot::Mutex;
use rocksdb::{ReadOptions, WriteBatch};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;
use vtstorage_format::block::group_filter::{BlockMask, EncodedGroupFilter, GroupFilter, GroupFilterBuilder, Token};
use xxhash_rust::xxh3::xxh3_64;

/// A filter whose shards are in RocksDB.
#[derive(Debug)]
pub(crate) struct StoredFilter {
    /// A hash of the list of blocks, which determines the shards. So a query that still has a deleted filter finds
    /// either the right shards or none.
    pub(crate) id: u64,
    pub(crate) filter: GroupFilter,
    day: Date,
    is_damaged: AtomicBool,
}

impl StoredFilter {
    fn new(id: u64, day: Date, filter: GroupFilter) -> Arc<Self> {
        Arc::new(Self {
            id,
            filter,
            day,
            is_damaged: AtomicBool::new(false),
        })
    }

    fn shard_key(&self, shard: u32) -> Vec<u8> {
        keys::filter_shard(self.id, self.filter.shard_count(), shard)
    }

    /// True if one of its shards could not be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    fn mark_damaged(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }
}

/// The filters of a partition at one moment.
#[derive(Debug, Default)]
pub(crate) struct PartitionFilters {
    /// Ascending by first block.
    pub(crate) filters: Vec<Arc<StoredFilter>>,
    /// Ascending by block: the index of its filter, and its position in that filter.
    blocks: Vec<(BlockId, u32, u8)>,
    /// True if a record is damaged or of another version.
    pub(crate) has_unreadable_records: bool,
}

impl PartitionFilters {
    fn new(mut filters: Vec<Arc<StoredFilter>>, has_unreadable_records: bool) -> Self {
        filters.sort_by_key(|stored| stored.filter.blocks.first().copied());
        let mut blocks = Vec::with_capacity(filters.iter().map(|stored| stored.filter.blocks.len()).sum());
        for (stored, index) in filters.iter().zip(0u32..) {
            let positions = stored.filter.blocks.iter().zip(0u8..);
            blocks.extend(positions.map(|(block, position)| (*block, index, position)));
        }
        blocks.sort_unstable();
        Self {
            filters,
            blocks,
            has_unreadable_records,
        }
    }

    /// Returns the filter that lists a block, and the block's bit in the results of its lookups.
    pub(crate) fn find(&self, block: BlockId) -> Option<(&Arc<StoredFilter>, BlockMask)> {
        let found = self.blocks.binary_search_by_key(&block, |entry| entry.0).ok()?;
        let (_, index, position) = *self.blocks.get(found)?;
        Some((self.filters.get(index as usize)?, 1 << position))
    }

    pub(crate) fn block_count(&self) -> usize {
        self.blocks.len()
    }

    pub(crate) fn newest_block(&self) -> Option<BlockId> {
        self.blocks.last().map(|entry| entry.0)
    }
}

/// The group filters of all partitions. The records of a partition are loaded when they are first needed.
#[derive(Debug)]
pub(crate) struct GroupFilterStore {
    rocks: Arc<RocksStore>,
    partitions: Mutex<BTreeMap<Date, Arc<PartitionFilters>>>,
}

impl GroupFilterStore {
    pub(crate) fn new(rocks: Arc<RocksStore>) -> Self {
        Self {
            rocks,
            partitions: Mutex::default(),
        }
    }

    pub(crate) fn partition(&self, day: Date) -> Result<Arc<PartitionFilters>, StorageError> {
        if let Some(loaded) = self.partitions.lock().get(&day) {
            return Ok(loaded.clone());
        }
        let mut filters = Vec::new();
        let mut has_unreadable_records = false;
        self.rocks
            .scan(&Partition::new(day).index, &[keys::GROUP_FILTER], |key, value| {
                if let Some(id) = keys::parse_group_filter(key).filter(|id| *id != keys::FILTER_MARKER_ID) {
                    match GroupFilter::from_bytes(value) {
                        Some(filter) => filters.push(StoredFilter::new(id, day, filter)),
                        None => has_unreadable_records = true,
                    }
                }
                Ok(())
            })?;
        let loaded = Arc::new(PartitionFilters::new(filters, has_unreadable_records));
        // Another thread may have loaded and changed them in the meantime.
        Ok(self.partitions.lock().entry(day).or_insert(loaded).clone())
    }

    /// Frees the memory for partitions that have been dropped.
    pub(crate) fn retain_days(&self, mut exists: impl FnMut(Date) -> bool) {
        self.partitions.lock().retain(|day, _| exists(*day));
    }

    /// Returns the size of the loaded partitions' filters on disk.
    pub(crate) fn bytes(&self) -> u64 {
        let partitions = self.partitions.lock();
        let filters = partitions.values().flat_map(|partition| &partition.filters);
        filters.map(|stored| stored.filter.bytes).sum()
    }

    /// Returns the blocks of a filter that may have `token`. If the filter is unreadable, that is all of them.
    pub(crate) fn lookup(&self, stored: &StoredFilter, token: Token) -> BlockMask {
        let found = stored.filter.lookup(token, |shard| self.read_shard(stored, shard));
        found.inspect_err(|_| stored.mark_damaged()).unwrap_or(BlockMask::MAX)
    }

    /// Like [`Self::lookup`], for all filters of a partition that have as many shards as `stored`, by their id. Leaves
    /// out those that it cannot read.
    pub(crate) fn lookup_all(
        &self,
        partition: &PartitionFilters,
        stored: &StoredFilter,
        token: Token,
    ) -> HashMap<u64, BlockMask> {
        let mut found = HashMap::new();
        let Some(shard) = stored.filter.shard_of(token) else {
            return found;
        };
        let shard_count = stored.filter.shard_count();
        let all = partition.filters.iter().map(|other| (other.id, &other.filter));
        let filters: HashMap<_, _> = all.filter(|(_, filter)| filter.shard_count() == shard_count).collect();
        let bytes = filters.values().map(|filter| filter.bytes).sum::<u64>() / u64::from(shard_count);
        let mut options = ReadOptions::default();
        // Shards vary in size, and have keys.
        options.set_readahead_size((bytes + bytes / 4) as usize);
        let prefix = keys::filter_shard_prefix(shard_count, shard);
        let index = Partition::new(stored.day).index;
        let scanned = self.rocks.scan_with(&index, &prefix, options, |key, shard| {
            let id = keys::parse_u64(key.get(prefix.len()..).unwrap_or_default())?;
            if let Some(filter) = filters.get(&id) {
                found.insert(id, filter.search_shard(shard, token)?);
            }
            Ok(())
        });
        if let Err(error) = scanned {
            tracing::debug!(%error, day = %stored.day, "cannot read all group filters of a partition");
        }
        found
    }

    /// Adds the contents of a filter to `builder`.
    pub(crate) fn add_to(&self, builder: &mut GroupFilterBuilder, stored: &StoredFilter) -> Result<(), StorageError> {
        let added = builder.add_filter(&stored.filter, |shard| self.read_shard(stored, shard));
        added.inspect_err(|_| stored.mark_damaged())
    }

    fn read_shard(&self, stored: &StoredFilter, shard: u32) -> Result<Vec<u8>, StorageError> {
        let index = self.rocks.family(&Partition::new(stored.day).index)?;
        let value = self.rocks.db().get_cf(&index, stored.shard_key(shard))?;
        value.ok_or_else(|| StorageError::corrupt("group filter", "a shard is missing"))
    }

    /// Deletes the filters that list any of these blocks. The caller must hold the commit lock.
    pub(crate) fn remove_for_blocks(
        &self,
        day: Date,
        blocks: impl Iterator<Item = BlockId>,
    ) -> Result<(), StorageError> {
        let current = self.partition(day)?;
        let listing = blocks.filter_map(|block| current.find(block));
        let removed: Vec<u64> = listing.map(|(stored, _)| stored.id).collect();
        self.replace(day, &removed, None)
    }

    /// Atomically deletes the filters with these ids, and stores a new filter. If a record is unreadable, its shards
    /// are unknown, so all filters are deleted. The caller must hold the commit lock.
    pub(crate) fn replace(
        &self,
        day: Date,
        removed: &[u64],
        added: Option<EncodedGroupFilter>,
    ) -> Result<(), StorageError> {
        let current = self.partition(day)?;
        let index = self.rocks.family(&Partition::new(day).index)?;
        let mut batch = WriteBatch::default();
        let mut existing = current.filters.as_slice();
        if current.has_unreadable_records {
            for prefix in [keys::GROUP_FILTER, keys::FILTER_SHARD] {
                batch.delete_range_cf(&index, [prefix], [prefix + 1]);
            }
            existing = &[];
        }
        let mut filters = Vec::with_capacity(existing.len() + 1);
        for stored in existing {
            if removed.contains(&stored.id) {
                batch.delete_cf(&index, keys::group_filter(stored.id));
                // Range tombstones would slow down every lookup of a trace.
                for shard in 0..stored.filter.shard_count() {
                    batch.delete_cf(&index, stored.shard_key(shard));
                }
            } else {
                filters.push(stored.clone());
            }
        }
        if let Some(EncodedGroupFilter { filter, shards }) = added {
            let blocks: Vec<u8> = filter.blocks.iter().flat_map(|block| block.0.to_be_bytes()).collect();
            let id = xxh3_64(&blocks);
            batch.put_cf(&index, keys::group_filter(id), filter.to_bytes()?);
            for (bytes, shard) in shards.into_iter().zip(0u32..) {
                batch.put_cf(&index, keys::filter_shard(id, filter.shard_count(), shard), bytes);
            }
            filters.push(StoredFilter::new(id, day, filter));
        }
        if batch.is_empty() {
            return Ok(());
        }
        self.rocks.write(batch)?;
        let changed = Arc::new(PartitionFilters::new(filters, false));
        self.partitions.lock().insert(day, changed);
        Ok(())
    }
}
