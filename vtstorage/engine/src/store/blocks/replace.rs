//! Replaces blocks with new ones, atomically on disk and then atomically for queries. Used by merges, and to drop rows
//! from a block.

use super::{BlockSet, BlockSources};
use crate::store::disk::blocks::{NewBlock, TraceIndexEntries};
use crate::store::disk::partition::Partition;
use crate::store::disk::{families, keys};
use crate::store::setup::failpoint::Failpoint;
use common_model::date::Date;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

impl BlockSet {
    /// Encodes the rows that were read from some blocks of a partition, and atomically replaces those blocks with the
    /// result. Returns false if they no longer exist.
    pub(crate) fn replace_blocks(
        &self,
        day: Date,
        inputs: &[(Arc<StoredBlock>, TraceIndexEntries)],
        sources: BlockSources,
    ) -> Result<bool, StorageError> {
        let dropped_slots = sources.dropped_slots.clone();
        let source_rows = sources.row_count();
        let (blocks, lineage) = sources.encode(&self.context.block_options())?;
        // The inputs were read and encoded without the lock, so that flushes could continue. Now check that they still
        // exist.
        let commit = self.commit.lock();
        let mut partitions = (*self.heads.partitions()).clone();
        let Some(view) = partitions.get_mut(&day) else {
            return Ok(false);
        };
        if inputs.iter().any(|(input, _)| view.block(input.id).is_none()) {
            return Ok(false);
        }
        let mut new = Vec::new();
        let written = blocks
            .into_iter()
            .try_for_each(|block| self.write_block(block, &mut new))
            .and_then(|()| self.persist_chunks(&new));
        // In the meantime, a flush may have persisted superseded rows of the inputs, and truncated the WAL past the
        // records that superseded them.
        lineage.propagate_superseded(&new);
        let input_ids = inputs.iter().map(|(input, _)| input.id);
        let committed = written
            .and_then(|()| self.remove_group_filters(day, input_ids))
            .and_then(|()| self.commit_merge(inputs, &new));
        committed.inspect_err(|e| self.abort_blocks(&new, e))?;
        self.context.hit_failpoint(Failpoint::MergeCommitted)?;
        let view = Arc::make_mut(view);
        let is_input = |id: &BlockId| inputs.iter().any(|(input, _)| input.id == *id);
        view.blocks.retain(|block| !is_input(&block.id));
        view.chunk_bytes.retain(|id, _| !is_input(id));
        self.add_blocks(&mut partitions, &new);
        // Encoding joins the records of a span into one row, which changes the counts.
        let has_same_rows = new.iter().map(|block| u64::from(block.header.rows)).sum::<u64>() == source_rows;
        if has_same_rows
            && let Some(dropped_slots) = dropped_slots
            && let Some(view) = partitions.get(&day)
        {
            let inputs: Vec<&StoredBlock> = inputs.iter().map(|(input, _)| &**input).collect();
            let outputs: Vec<&StoredBlock> = new
                .iter()
                .filter_map(|block| view.block(block.id))
                .map(Arc::as_ref)
                .collect();
            self.rollups.carry_over(&inputs, &outputs, dropped_slots);
        }
        self.heads.with_inserts_paused(|| {
            lineage.propagate_superseded(&new);
            self.heads.install(partitions, None);
        });
        drop(commit);
        self.warm(&new);
        Ok(true)
    }

    /// A corrupt index must not block an erasure. The filters stay true, and the erasure warns of the damaged files.
    fn remove_group_filters(&self, day: Date, blocks: impl Iterator<Item = BlockId>) -> Result<(), StorageError> {
        match self.group_filters.remove_for_blocks(day, blocks) {
            Err(error) if error.is_damage() => {
                self.record_index_corruption(day, &error);
                Ok(())
            }
            removed => removed,
        }
    }

    /// Atomically commits the new headers and index entries, and deletes the old ones.
    fn commit_merge(
        &self,
        inputs: &[(Arc<StoredBlock>, TraceIndexEntries)],
        new: &[NewBlock],
    ) -> Result<(), StorageError> {
        self.context.hit_failpoint(Failpoint::MergeChunks)?;
        let mut batch = WriteBatch::default();
        for block in new {
            self.put_block(&mut batch, block)?;
        }
        let meta = self.context.rocks.family(families::META)?;
        for (input, traces) in inputs {
            let index = self.context.rocks.family(&Partition::new(input.day).index)?;
            let short_id = keys::short_block_id(input.id)?;
            batch.delete_cf(&index, keys::header(input.id)?);
            batch.delete_cf(&index, keys::summary(input.id)?);
            batch.delete_cf(&index, keys::block_usage(input.id)?);
            if !input.superseded.is_empty() {
                batch.delete_cf(&index, keys::superseded(input.id)?);
            }
            // An entry is written once, because its key has the block's id. So a single delete is allowed, which
            // disappears together with the entry. An ordinary tombstone is as large as the entry, and stays until the
            // whole index is compacted.
            for (tenant, hash) in traces {
                batch.single_delete_cf(&index, keys::trace(*tenant, *hash, short_id));
            }
            // Older views still read these chunks. Without this marker, a crash before their deletion would leak them.
            batch.put_cf(&meta, keys::orphan(input.day, input.id), []);
        }
        batch.put_cf(
            &meta,
            keys::NEXT_BLOCK,
            keys::sequence(self.next_block.load(Ordering::Relaxed)),
        );
        // Retire the inputs before their index entries are deleted: see the module documentation of `trace_index`.
        self.retired
            .lock()
            .blocks
            .extend(inputs.iter().map(|(input, _)| input.clone()));
        self.context.rocks.write(batch).inspect_err(|_| {
            self.retired
                .lock()
                .blocks
                .retain(|retired| inputs.iter().all(|(input, _)| input.id != retired.id));
        })
    }
}
