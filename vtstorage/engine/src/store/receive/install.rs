//! Stores a block that another node has encoded. It bypasses the WAL and the heads, and is committed like the blocks of
//! a flush: a crash leaves all of it or nothing.

use crate::store::disk::blocks::NewBlock;
use crate::store::disk::catalog::CatalogChange;
use crate::store::disk::{families, keys};
use crate::store::inner::StoreInner;
use crate::store::memory::view::PartitionView;
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use rocksdb::WriteBatch;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{EncodedBlock, ReceivedBlock, encode};

impl StoreInner {
    /// Stores a block without its erased data. Its spans are not compared with stored ones, so the store must have none
    /// of them under the block's epoch.
    pub(crate) fn install_block(&self, block: ReceivedBlock) -> Result<(), StorageError> {
        if block.encoded.header.epoch.is_downsampled() {
            self.rocks.directory().enable_variants()?;
        }
        let day = block.encoded.day;
        loop {
            self.context.ensure_open()?;
            // This may encode the block again, so it runs before the locks are taken.
            let applied_tombstones = self.erasures.tombstones();
            let filtered = self.without_erased(&block, &applied_tombstones)?;

            let commit = self.blocks.lock_commit();
            // Held until the blocks are visible, so that the pass of any later erasure finds them.
            let tombstones = self.erasures.lock_tombstones();
            if !Arc::ptr_eq(&tombstones, &applied_tombstones) {
                continue;
            }
            let blocks = filtered.unwrap_or_else(|| vec![block.encoded]);
            if blocks.is_empty() || day < self.retained_days.first_day_on_disk() {
                return Ok(());
            }
            let new = self.store_received(day, blocks)?;
            drop(commit);
            for (tenant, keys) in &block.keys {
                let spans = keys.iter().map(|key| ((key.trace_hash, key.span_id), key.start));
                self.writer.events().join_events_for_spans(*tenant, spans, &tombstones);
            }
            drop(tombstones);
            self.merges.plan_after_flush(&new, &self.heads);
            for block in &new {
                self.reclaimer
                    .record_logged(block.chunk_bytes.into(), block.header.traces);
            }
            return self.reclaimer.truncate_log_if_due();
        }
    }

    /// Applies the tombstones to the rows of a block. Returns `None` if they change nothing.
    fn without_erased(
        &self,
        block: &ReceivedBlock,
        tombstones: &TombstoneSet,
    ) -> Result<Option<Vec<EncodedBlock>>, StorageError> {
        if !block
            .encoded
            .traces
            .iter()
            .any(|(_, hash)| tombstones.may_contain(*hash))
        {
            return Ok(None);
        }
        let mut remaining = Vec::new();
        let mut is_changed = false;
        for batch in block.to_batches()? {
            let filtered = self.writer.codec().filter_erased(&batch, tombstones)?;
            is_changed |= filtered.is_some();
            remaining.push(Arc::new(filtered.unwrap_or(batch)));
        }
        if is_changed {
            encode(&remaining, &self.context.block_options()).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Writes blocks and makes them visible. The caller holds the commit lock.
    fn store_received(&self, day: Date, blocks: Vec<EncodedBlock>) -> Result<Vec<NewBlock>, StorageError> {
        let mut partitions = (*self.heads.partitions()).clone();
        self.blocks.ensure_partition(&mut partitions, day)?;
        let partition = partitions.get(&day).cloned();
        let partition = partition.ok_or_else(|| StorageError::corrupt("partition", "it was not created"))?;
        let mut new = Vec::new();
        let written = blocks
            .into_iter()
            .try_for_each(|block| self.blocks.write_block(block, &mut new));
        let committed = written.and_then(|()| self.commit_received(&partition, &new));
        let names = committed.inspect_err(|error| self.blocks.abort_blocks(&new, error))?;
        self.context.counters.refused_names.add(names.rejected);
        partition.catalog.apply(names);
        for block in &new {
            self.heads
                .record_stored(&(block.header.min_start..=block.header.max_start));
        }
        self.blocks.add_blocks(&mut partitions, &new);
        self.heads.install(partitions, None);
        Ok(new)
    }

    /// Atomically commits the headers, index and catalog. Returns the change to apply to the in-memory catalog.
    fn commit_received(&self, partition: &PartitionView, new: &[NewBlock]) -> Result<CatalogChange, StorageError> {
        self.blocks.persist_chunks(new)?;
        let mut batch = WriteBatch::default();
        for block in new {
            self.blocks.put_block(&mut batch, block)?;
        }
        let names = partition
            .catalog
            .compute_change(new.iter().flat_map(|block| &block.catalog));
        self.flusher.put_names(&mut batch, &partition.partition.index, &names)?;
        let meta = self.rocks.family(families::META)?;
        batch.put_cf(&meta, keys::NEXT_BLOCK, keys::sequence(self.blocks.next_block_id().0));
        self.rocks.write(batch)?;
        Ok(names)
    }
}
