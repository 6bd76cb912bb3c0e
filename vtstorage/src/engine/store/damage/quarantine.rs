//! Taking what cannot be read out of sight, in one step, and forgetting it when what it held is here again.

use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::disk::blocks::delete_chunks;
use crate::engine::store::disk::damage_record::Damaged;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::date::Date;
use rocksdb::WriteBatch;
use std::sync::Arc;

impl StoreInner {
    /// Takes a block out of sight, if it still is in it.
    pub(crate) fn quarantine_block(&self, block: &Arc<StoredBlock>, why: &StorageError) {
        let (day, id) = (block.day, block.id);
        let _commit = self.commit.lock();
        // What stands for a stop in tests may have left the view behind the disk. A process that has ended would not look.
        if self.environment.failpoints.fired() {
            return;
        }
        let mut partitions = (*self.heads.partitions()).clone();
        let Some(view) = partitions.get_mut(&day).filter(|view| view.block(id).is_some()) else {
            return;
        };
        let view = Arc::make_mut(view);
        view.blocks.retain(|known| known.id != id);
        view.chunk_bytes.remove(&id);
        let part = Damaged {
            day,
            block: Some(id.0),
            epoch: Some(block.epoch().placed().0),
            starts: Some((block.summary.min_start, block.summary.max_start)),
            why: why.to_string(),
            came: None,
        };
        self.note_damage(part, Some(block.clone()));
        // Known as missing before it is.
        self.heads.install(partitions, None);
    }

    /// The files that say which blocks and traces a day has cannot be read.
    pub(crate) fn note_index_damage(&self, day: u32, why: &StorageError) {
        self.note_damage(Damaged::index(day, why), None);
    }

    fn note_damage(&self, part: Damaged, block: Option<Arc<StoredBlock>>) {
        let (day, id, why) = (part.day, part.block, part.why.clone());
        let rows = block.as_ref().map(|block| block.summary.rows);
        if self.damages.add(part, block) {
            tracing::error!(
                day = %Date(day),
                block = id,
                spans = rows,
                why,
                "found damaged data: it is excluded from queries until it is repaired from replicas"
            );
            self.counters.damaged_blocks.increment();
            self.rocks.stop_compactions(day);
        }
    }

    /// What these parts held is here again: they are deleted, and missed no longer.
    pub(crate) fn forget_damage(&self, parts: &[Damaged]) -> Result<(), StorageError> {
        let blocks = parts.iter().filter_map(|part| Some((part.day, BlockId(part.block?))));
        let blocks = blocks.collect::<Vec<_>>();
        let _commit = self.commit.lock();
        let (meta, mut batch) = (self.rocks.family(families::META)?, WriteBatch::default());
        for (day, id) in &blocks {
            let index = Partition::new(*day).index;
            if self.rocks.has_family(&index) {
                let index = self.rocks.family(&index)?;
                batch.delete_cf(&index, keys::header(*id)?);
                batch.delete_cf(&index, keys::superseded(*id)?);
                batch.delete_cf(&index, keys::weights(*id)?);
                batch.put_cf(&meta, keys::unowned(*day, *id), []);
            }
        }
        if parts.iter().any(|part| part.came.is_some()) {
            // What the log has lost includes the records that were put aside.
            let aside = self.rocks.family(families::QUARANTINE)?;
            batch.delete_range_cf(&aside, keys::sequence(0), keys::sequence(u64::MAX));
        }
        self.rocks.write(batch)?;
        let held = self.damages.remove(parts);
        self.counters.repaired_blocks.add(parts.len() as u64);
        let is_held = |block: &(u32, BlockId)| held.iter().any(|held| (held.day, held.id) == *block);
        let free = blocks.iter().copied().filter(|block| !is_held(block));
        let free = free.collect::<Vec<_>>();
        // Older views may read the others to their end.
        self.retired.lock().blocks.extend(held);
        delete_chunks(&self.rocks, &free)
    }
}
