//! Atomically hides unreadable data from queries, and deletes it once its spans have been repaired.

use super::BlockSet;
use crate::store::disk::blocks::delete_chunks;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::disk::partition::Partition;
use crate::store::disk::{families, keys};
use common_model::date::Date;
use rocksdb::WriteBatch;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

impl BlockSet {
    /// Hides a block from queries, if it is still visible.
    pub(crate) fn quarantine_block(&self, block: &Arc<StoredBlock>, error: &StorageError) {
        let day = block.day;
        let id = block.id;
        let _commit = self.commit.lock();
        // After a failpoint has simulated a crash, the view may lag behind the disk. A process that really crashed
        // would not get here.
        if self.context.environment.failpoints.fired() {
            return;
        }
        let mut partitions = (*self.heads.partitions()).clone();
        let Some(view) = partitions.get_mut(&day).filter(|view| view.block(id).is_some()) else {
            return;
        };
        let view = Arc::make_mut(view);
        view.blocks.retain(|known| known.id != id);
        view.chunk_bytes.remove(&id);
        let part = CorruptPart {
            day,
            block: Some(id.0),
            epoch: Some(block.epoch().placement_epoch().0),
            starts: Some((block.summary.min_start, block.summary.max_start)),
            reason: error.to_string(),
            received_between: None,
        };
        self.record_corruption(part, Some(block.clone()));
        // The block is recorded as missing before it disappears from the view.
        self.heads.install(partitions, None);
    }

    /// Records that the index of a partition, which lists its blocks and traces, is unreadable.
    pub(crate) fn record_index_corruption(&self, day: Date, error: &StorageError) {
        self.record_corruption(CorruptPart::index(day, error), None);
    }

    fn record_corruption(&self, part: CorruptPart, block: Option<Arc<StoredBlock>>) {
        let day = part.day;
        let id = part.block;
        let why = part.reason.clone();
        let rows = block.as_ref().map(|block| block.summary.rows);
        if self.corruption.add(part, block) {
            tracing::error!(
                %day,
                block = id,
                spans = rows,
                why,
                "found damaged data: it is excluded from queries until it is readable again, or repaired from replicas"
            );
            self.context.counters.damaged_blocks.increment();
            self.context.rocks.stop_compactions(day);
        }
    }

    /// Deletes corrupt parts whose spans have been repaired, and stops reporting them as missing.
    pub(crate) fn delete_repaired(&self, parts: &[CorruptPart]) -> Result<(), StorageError> {
        let _commit = self.commit.lock();
        // A block that is no longer recorded is served again, and must stay.
        let is_hidden = |part: &&CorruptPart| part.block.is_none() || self.corruption.contains(part);
        let parts: &[CorruptPart] = &Vec::from_iter(parts.iter().filter(is_hidden).cloned());
        let blocks = parts.iter().filter_map(|part| Some((part.day, BlockId(part.block?))));
        let blocks = blocks.collect::<Vec<_>>();
        let meta = self.context.rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        for (day, id) in &blocks {
            let index = Partition::new(*day).index;
            if self.context.rocks.has_family(&index) {
                let index = self.context.rocks.family(&index)?;
                batch.delete_cf(&index, keys::header(*id)?);
                batch.delete_cf(&index, keys::summary(*id)?);
                batch.delete_cf(&index, keys::superseded(*id)?);
                batch.delete_cf(&index, keys::block_usage(*id)?);
                batch.put_cf(&meta, keys::orphan(*day, *id), []);
            }
        }
        if parts.iter().any(|part| part.received_between.is_some()) {
            // A WAL loss includes the quarantined WAL records.
            let quarantine = self.context.rocks.family(families::QUARANTINE)?;
            batch.delete_range_cf(&quarantine, keys::sequence(0), keys::sequence(u64::MAX));
        }
        // Synced, or a power failure could bring back the blocks without their entries in the record.
        self.context.rocks.write_synced(batch)?;
        let referenced = self.corruption.remove(parts);
        self.context.counters.repaired_blocks.add(parts.len() as u64);
        let is_referenced = |block: &(Date, BlockId)| {
            referenced
                .iter()
                .any(|referenced| (referenced.day, referenced.id) == *block)
        };
        let unreferenced = blocks.iter().copied().filter(|block| !is_referenced(block));
        let unreferenced = unreferenced.collect::<Vec<_>>();
        // Older views may still finish reading the referenced blocks.
        self.retired.lock().blocks.extend(referenced);
        delete_chunks(&self.context.rocks, &unreferenced)
    }
}
