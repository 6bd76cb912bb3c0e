//! Making and dropping partitions, and writing and deleting blocks in them, each so that a stop at any step leaves a
//! state that recovery recognises. Whoever calls holds the commit lock, where not said otherwise.

use crate::engine::block::{Block, BlockId, EncodedBlock, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::disk::blocks::{NewBlock, delete_chunks};
use crate::engine::store::disk::catalogue::Catalogue;
use crate::engine::store::disk::partition::{Partition, PartitionState};
use crate::engine::store::disk::partitions::{create, destroy, put_state};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::{PartitionView, Partitions};
use crate::engine::store::setup::failpoint::Failpoint;
use common::date::Date;
use rocksdb::WriteBatch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl StoreInner {
    /// The partition of a day; made if there is none.
    pub(crate) fn ensure_partition(
        &self,
        partitions: &mut Partitions,
        day: u32,
    ) -> Result<Arc<Partition>, StorageError> {
        if let Some(view) = partitions.get(&day) {
            return Ok(view.partition.clone());
        }
        let retired = self.take_retired(|partition| partition.day == day);
        if !retired.is_empty() {
            // New spans of a day being dropped: what an old query still reads of it goes first.
            self.delete_partition(day)?;
        }
        let partition = create(&self.rocks, &self.environment.failpoints, day)?;
        let catalogue = Arc::new(Catalogue::new(self.config.storage_max_names_per_service));
        let view = PartitionView {
            day,
            blocks: Vec::new(),
            chunk_bytes: BTreeMap::new(),
            catalogue,
            partition: partition.clone(),
        };
        partitions.insert(day, Arc::new(view));
        Ok(partition)
    }

    fn take_retired(&self, wanted: impl Fn(&Arc<Partition>) -> bool) -> Vec<Arc<Partition>> {
        let retired = &mut self.retired.lock().partitions;
        let (taken, kept) = std::mem::take(retired).into_iter().partition(wanted);
        *retired = kept;
        taken
    }

    /// Takes a partition out of sight; it is destroyed when no query sees it.
    pub(crate) fn retire_partition(&self, day: u32) -> Result<(), StorageError> {
        let mut partitions = (*self.heads.partitions()).clone();
        let Some(view) = partitions.remove(&day) else {
            return Ok(());
        };
        // First on the disk: a stop from here on has recovery finish the drop, not bring back a part of the day.
        match put_state(&self.rocks, day, PartitionState::Dropping) {
            // A full disk takes no record, and needs the day's space. After a stop the day may be back, and is dropped again.
            Err(StorageError::Full(_)) => {}
            recorded => recorded?,
        }
        self.hit(Failpoint::PartitionDropRecorded)?;
        self.retired.lock().partitions.push(view.partition.clone());
        self.heads.install(partitions, None);
        Ok(())
    }

    /// Writes the chunks of a block, marked as not belonging to any header yet.
    pub(crate) fn write_block(&self, block: EncodedBlock, new: &mut Vec<NewBlock>) -> Result<(), StorageError> {
        let id = BlockId(self.next_block.fetch_add(1, Ordering::Relaxed));
        let EncodedBlock {
            day,
            header,
            chunks,
            traces,
            catalogue,
            sources,
        } = block;
        let size = chunks.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        let chunk_bytes = u32::try_from(size).unwrap_or(u32::MAX);
        let logged = size < self.environment.logged_block;
        new.push(NewBlock {
            id,
            day,
            header: Arc::new(header),
            chunk_bytes,
            logged,
            traces,
            catalogue,
            sources,
            superseded: Arc::default(),
        });
        let family = self.rocks.family(&Partition::new(day).chunks)?;
        let mut mark = WriteBatch::default();
        mark.put_cf(&self.rocks.family(families::META)?, keys::unowned(day, id), []);
        self.rocks.write(mark)?;
        let mut batch = WriteBatch::with_capacity_bytes(size + 32 * chunks.len() + 64);
        for (chunk, bytes) in &chunks {
            batch.put_cf(&family, keys::chunk(id, *chunk), bytes);
        }
        if logged {
            self.rocks.write(batch)
        } else {
            // This block gets a file of its own. RocksDB combines only files whose key ranges overlap, and would keep one file per
            // block for ever. The tombstone deletes nothing, but makes all new files overlap. Their compaction drops it, so the
            // combined file overlaps no later one and is not rewritten.
            let (from, to) = keys::above_all_chunks();
            batch.delete_range_cf(&family, from, to);
            self.rocks.write_unlogged(batch)
        }
    }

    /// Sees to it that the chunks of blocks survive from now on: to be called before their commit.
    pub(crate) fn keep_chunks(&self, blocks: &[NewBlock]) -> Result<(), StorageError> {
        let unlogged = blocks.iter().filter(|block| !block.logged);
        let days = unlogged.map(|block| block.day).collect::<BTreeSet<_>>();
        if days.is_empty() {
            return Ok(());
        }
        let families = days
            .into_iter()
            .map(|day| Partition::new(day).chunks)
            .collect::<Vec<_>>();
        self.rocks
            .flush(&families.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Adds to a commit what makes a block of written chunks: header and index entries.
    pub(crate) fn put_block(&self, batch: &mut WriteBatch, block: &NewBlock) -> Result<(), StorageError> {
        let index = self.rocks.family(&Partition::new(block.day).index)?;
        let short = keys::short(block.id)?;
        batch.put_cf(
            &index,
            keys::header(block.id)?,
            keys::header_value(block.chunk_bytes, &block.header.to_bytes()?),
        );
        for (tenant, hash) in &block.traces {
            batch.put_cf(&index, keys::trace(*tenant, *hash, short), []);
        }
        if let Some(rows) = block.superseded.unless_stored(block.header.rows) {
            self.put_superseded(batch, block.day, block.id, &rows)?;
            // If the commit fails, nobody ever sees the block.
            block.superseded.set_stored(&rows);
        }
        batch.delete_cf(&self.rocks.family(families::META)?, keys::unowned(block.day, block.id));
        Ok(())
    }

    /// Adds to a commit which rows of a block are superseded.
    pub(crate) fn put_superseded(
        &self,
        batch: &mut WriteBatch,
        day: u32,
        block: BlockId,
        rows: &RowSet,
    ) -> Result<(), StorageError> {
        let index = self.rocks.family(&Partition::new(day).index)?;
        batch.put_cf(&index, keys::superseded(block)?, keys::superseded_value(rows));
        Ok(())
    }

    /// Adds committed blocks to what queries will see.
    pub(crate) fn add_blocks(&self, partitions: &mut Partitions, new: &[NewBlock]) {
        for block in new {
            if let Some(view) = partitions.get_mut(&block.day) {
                let view = Arc::make_mut(view);
                let at = view.blocks.partition_point(|known| known.id < block.id);
                let mut stored = StoredBlock::new(block.id, block.day, &block.header, self.chunks.clone());
                stored.superseded = block.superseded.clone();
                self.chunks.keep_header(block.id, block.header.clone());
                view.chunk_bytes.insert(block.id, block.chunk_bytes);
                view.blocks.insert(at, Arc::new(stored));
            }
        }
    }

    /// Reads a little of new blocks: queries mostly ask for what has just come.
    pub(crate) fn warm(&self, new: &[NewBlock]) {
        for block in new {
            let block = Block {
                id: block.id,
                day: block.day,
                header: block.header.clone(),
                chunks: self.chunks.clone(),
            };
            if let Err(error) = block.warm() {
                tracing::warn!(
                    %error,
                    day = %Date(block.day),
                    block = block.id.0,
                    "a block that was just written cannot be read"
                );
            }
        }
    }

    /// Deletes the chunks of blocks that were not committed, because of `why`. What fails is left to recovery.
    pub(crate) fn give_up(&self, blocks: &[NewBlock], why: &StorageError) {
        if matches!(why, StorageError::Failpoint(_)) {
            return;
        }
        let blocks = blocks.iter().map(|block| (block.day, block.id)).collect::<Vec<_>>();
        if let Err(e) = delete_chunks(&self.rocks, &blocks) {
            tracing::warn!(
                error = %e,
                "cannot delete the remains of an interrupted block write; they will be deleted at the next start"
            );
        }
    }

    /// Deletes retired blocks and partitions that no view has any more. Takes the commit lock itself.
    pub(crate) fn purge(&self) -> Result<(), StorageError> {
        let _commit = self.commit.lock();
        let blocks = self.purge_blocks();
        let free = self.take_retired(|partition| Arc::strong_count(partition) == 1);
        // All of them, also where something before has failed: on a full disk their space is needed most.
        let partitions = free.iter().map(|partition| self.delete_partition(partition.day));
        partitions.fold(blocks, Result::and)
    }

    fn purge_blocks(&self) -> Result<(), StorageError> {
        let free: Vec<Arc<StoredBlock>> = {
            let retired = &mut self.retired.lock().blocks;
            // Nobody but this list: no view has it, and none can get it again.
            let is_free = |block: &Arc<StoredBlock>| Arc::strong_count(block) == 1;
            let (free, held) = std::mem::take(retired).into_iter().partition(is_free);
            *retired = held;
            free
        };
        if free.is_empty() {
            return Ok(());
        }
        let blocks = free.iter().map(|block| (block.day, block.id)).collect::<Vec<_>>();
        let deleted = self.hit(Failpoint::MergeDelete);
        let deleted = deleted.and_then(|()| delete_chunks(&self.rocks, &blocks));
        // Otherwise their chunks would stay until the next start.
        deleted.inspect_err(|_| self.retired.lock().blocks.extend(free))
    }

    fn delete_partition(&self, day: u32) -> Result<(), StorageError> {
        destroy(&self.rocks, &self.environment.failpoints, day)?;
        self.damages.forget_files(day);
        Ok(())
    }
}
