//! Putting blocks in the place of others, in one step for the disk and in one for queries: for merges, and where some rows
//! of a block are dropped.

use super::sources::Sources;
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::disk::blocks::{NewBlock, Traces};
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::setup::failpoint::Failpoint;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl StoreInner {
    /// Encodes what was read of some blocks of a day, and puts it in their place in one step. False if these are no longer there.
    pub(super) fn replace_blocks(
        &self,
        day: u32,
        inputs: &[(Arc<StoredBlock>, Traces)],
        sources: Sources,
    ) -> Result<bool, StorageError> {
        let (blocks, lineage) = sources.encode(&self.block_options())?;
        // The inputs were read and encoded without the lock, so that flushes went on. Whether they are still there shows now.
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
            .and_then(|()| self.keep_chunks(&new));
        // A flush may have noted superseded rows of the inputs meanwhile, and ended the log behind what superseded them.
        lineage.hand_on(&new);
        let committed = written.and_then(|()| self.commit_merge(inputs, &new));
        committed.inspect_err(|e| self.give_up(&new, e))?;
        self.hit(Failpoint::MergeCommitted)?;
        let view = Arc::make_mut(view);
        let is_input = |id: &BlockId| inputs.iter().any(|(input, _)| input.id == *id);
        view.blocks.retain(|block| !is_input(&block.id));
        view.chunk_bytes.retain(|id, _| !is_input(id));
        self.add_blocks(&mut partitions, &new);
        self.heads.between_entries(|| {
            lineage.hand_on(&new);
            self.heads.install(partitions, None);
        });
        drop(commit);
        self.warm(&new);
        Ok(true)
    }

    /// The commit: new headers and index entries in, old ones out, at once.
    fn commit_merge(&self, inputs: &[(Arc<StoredBlock>, Traces)], new: &[NewBlock]) -> Result<(), StorageError> {
        self.hit(Failpoint::MergeChunks)?;
        let mut batch = WriteBatch::default();
        for block in new {
            self.put_block(&mut batch, block)?;
        }
        let meta = self.rocks.family(families::META)?;
        for (input, traces) in inputs {
            let index = self.rocks.family(&Partition::new(input.day).index)?;
            let short = keys::short(input.id)?;
            batch.delete_cf(&index, keys::header(input.id)?);
            batch.delete_cf(&index, keys::weights(input.id)?);
            if !input.superseded.is_empty() {
                batch.delete_cf(&index, keys::superseded(input.id)?);
            }
            // An entry is written once, because its key has the block's id. So a single delete is allowed, which disappears together
            // with the entry. An ordinary tombstone is as large as the entry, and stays until the whole index is compacted.
            for (tenant, hash) in traces {
                batch.single_delete_cf(&index, keys::trace(*tenant, *hash, short));
            }
            // Older views still read these chunks. A stop before they are deleted would leave them for ever without this note.
            batch.put_cf(&meta, keys::unowned(input.day, input.id), []);
        }
        batch.put_cf(
            &meta,
            keys::NEXT_BLOCK,
            keys::sequence(self.next_block.load(Ordering::Relaxed)),
        );
        // Before the index entries go: see the head of `trace_index`.
        self.retired
            .lock()
            .blocks
            .extend(inputs.iter().map(|(input, _)| input.clone()));
        self.rocks.write(batch).inspect_err(|_| {
            self.retired
                .lock()
                .blocks
                .retain(|retired| inputs.iter().all(|(input, _)| input.id != retired.id));
        })
    }
}
