//! Flushes sealed heads to blocks: encode them, write the chunks, commit (headers, index, catalog and WAL truncation)
//! in one `WriteBatch`, then swap the snapshot that queries see.

use crate::store::blocks::{BlockSet, BlockSources, RowLineage};
use crate::store::control::arrivals::ArrivalIndex;
use crate::store::control::background::blocking;
use crate::store::control::context::StoreContext;
use crate::store::control::flushes::FlushControl;
use crate::store::control::merges::MergeControl;
use crate::store::control::retained_days::RetainedDays;
use crate::store::disk::blocks::NewBlock;
use crate::store::disk::catalog::{CatalogChange, PartitionCatalog};
use crate::store::disk::{families, keys};
use crate::store::memory::heads::{HeadManager, SealedHead};
use crate::store::memory::view::PartitionMap;
use crate::store::setup::failpoint::Failpoint;
use common_model::date::Date;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::EncodedBlock;

/// Time to wait after a failure, and between checks of the open head's age.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Turns sealed heads into blocks, oldest first. Only one thread flushes: the flush thread, or recovery before it
/// starts.
#[derive(Debug)]
pub(crate) struct Flusher {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    flushes: Arc<FlushControl>,
    merges: Arc<MergeControl>,
    retained_days: Arc<RetainedDays>,
    arrivals: ArrivalIndex,
}

impl Flusher {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        flushes: Arc<FlushControl>,
        merges: Arc<MergeControl>,
        retained_days: Arc<RetainedDays>,
        arrivals: ArrivalIndex,
    ) -> Self {
        Self {
            arrivals,
            context,
            heads,
            blocks,
            flushes,
            merges,
            retained_days,
        }
    }

    pub(crate) fn arrivals(&self) -> &ArrivalIndex {
        &self.arrivals
    }

    pub(crate) fn are_writes_stalled(&self) -> bool {
        self.flushes.status.borrow().are_writes_stalled
    }

    pub(crate) fn stop(&self) {
        self.flushes.signal.stop();
    }

    /// Returns once all previously acknowledged spans are in blocks.
    pub(crate) async fn flush_heads(self: &Arc<Self>) -> Result<(), StorageError> {
        let flusher = self.clone();
        // Sealing waits until batches that are being written to the WAL are in the head.
        let sealed = blocking(move || flusher.context.ensure_open().map(|()| flusher.heads.seal())).await?;
        match sealed {
            Some(upto) => self.flushes.wait_for_flush(upto).await,
            None => Ok(()),
        }
    }

    /// Main loop of the flush thread.
    pub(crate) fn run(&self) {
        self.flush_until_stopped();
        self.flushes.end();
    }

    fn flush_until_stopped(&self) {
        loop {
            self.heads
                .seal_if_older(self.context.config.storage_flush_interval.as_duration());
            let head = self.heads.first_sealed();
            if head.is_some() && self.context.rocks.is_full() {
                // Each attempt would encode the spans only to fail.
                self.flushes.fail(StorageError::DiskFull(
                    "spans are waiting to be flushed to blocks".into(),
                ));
            }
            let outcome = match head.filter(|_| !self.context.rocks.is_full()) {
                Some(head) => self.flush_head(&head),
                None => {
                    if !self.flushes.signal.wait(POLL_INTERVAL) {
                        return;
                    }
                    continue;
                }
            };
            if let Err(e) = outcome {
                let stopped = matches!(e, StorageError::Failpoint(_));
                tracing::error!(error = %e, "cannot flush spans to blocks; retrying");
                self.context.counters.flush_failures.increment();
                self.flushes.fail(e);
                if stopped {
                    return;
                }
                self.flushes.signal.wait(POLL_INTERVAL);
            }
            if self.flushes.signal.is_stopped() {
                return;
            }
        }
    }

    /// Writes a head as blocks, and makes them visible in its place.
    ///
    /// A crash at any step neither loses nor duplicates spans. Until the commit is written, the WAL still has the
    /// spans: recovery deletes the chunks, which no header refers to, and replays the WAL. After the commit, the WAL is
    /// truncated past them, and recovery finds the blocks.
    fn flush_head(&self, head: &SealedHead) -> Result<(), StorageError> {
        self.context.hit_failpoint(Failpoint::FlushSealed)?;
        // Encoding takes most of the CPU time. It runs without the lock, so merges and partition drops need not wait
        // for it.
        let (blocks, lineage) = self.encode_head(head)?;
        // Held from copying the partitions until queries see the changed copy. Otherwise the copy could undo a
        // concurrent merge, or the partition that the chunks are written to could be dropped.
        let commit = self.blocks.lock_commit();
        let mut partitions = (*self.heads.partitions()).clone();
        let mut new = Vec::with_capacity(blocks.len());
        let written = self.write_chunks(&mut partitions, blocks, &mut new);
        let committed = written.and_then(|()| self.commit_flush(head, &partitions, &new));
        let changes = committed.inspect_err(|e| self.blocks.abort_blocks(&new, e))?;
        self.context.hit_failpoint(Failpoint::FlushCommitted)?;
        // Applied after the commit, because names that are not on disk would be lost at the next start. Applied before
        // queries see the blocks, because a service that is not in the catalog could not be found.
        for (catalog, change) in changes {
            self.context.counters.refused_names.add(change.rejected);
            catalog.apply(change);
        }
        self.blocks.add_blocks(&mut partitions, &new);
        // Atomic for queries: they see each span once, in the head or in a block.
        self.heads.with_inserts_paused(|| {
            // The records that superseded these rows are in a later head, whose commit persists the superseded rows.
            lineage.propagate_superseded(&new);
            self.heads.install(partitions, Some(head));
        });
        // A thread that waits for `status` may need the lock next.
        drop(commit);
        self.heads.readers.record_flush(&head.list);
        self.context.counters.flushes.increment();
        self.flushes.memory_freed.notify_waiters();
        self.merges.plan_after_flush(&new, &self.heads);
        self.flushes.record_flush(head.last_sequence);
        self.blocks.warm(&new);
        self.context.rocks.trim_wal(self.heads.head_stats().wal_bytes)?;
        self.context.hit_failpoint(Failpoint::FlushDone)
    }

    /// Encodes the blocks of a head, without those of partitions that have expired or left the disk since their spans
    /// arrived.
    fn encode_head(&self, head: &SealedHead) -> Result<(Vec<EncodedBlock>, RowLineage), StorageError> {
        let mut sources = BlockSources::default();
        head.list.iter().for_each(|batch| sources.add_head(batch));
        let (mut blocks, lineage) = sources.encode(&self.context.block_options())?;
        let first_day = self.retained_days.first_day_on_disk();
        blocks.retain(|block| block.day >= first_day);
        Ok((blocks, lineage))
    }

    /// Writes the chunks of blocks, for a limited number of partitions at a time to bound their memtables. A block is
    /// added to `new` as soon as any part of it may be stored.
    fn write_chunks(
        &self,
        partitions: &mut PartitionMap,
        blocks: Vec<EncodedBlock>,
        new: &mut Vec<NewBlock>,
    ) -> Result<(), StorageError> {
        let mut by_day: BTreeMap<Date, Vec<EncodedBlock>> = BTreeMap::new();
        for block in blocks {
            by_day.entry(block.day).or_default().push(block);
        }
        let max_open_partitions = self.context.config.storage_max_open_partitions.max(1);
        let needs_flush_per_group = by_day.len() > max_open_partitions;
        let mut days = by_day.into_iter().peekable();
        while days.peek().is_some() {
            let mut families = Vec::new();
            for (day, blocks) in days.by_ref().take(max_open_partitions) {
                let partition = self.blocks.ensure_partition(partitions, day)?;
                for block in blocks {
                    self.blocks.write_block(block, new)?;
                    self.context.hit_failpoint(Failpoint::FlushChunk)?;
                }
                families.push(partition);
            }
            if needs_flush_per_group {
                self.context
                    .rocks
                    .flush(&families.iter().map(|p| p.chunks.as_str()).collect::<Vec<_>>())?;
            }
        }
        self.blocks.persist_chunks(new)
    }

    /// Atomically commits the headers, index, catalog and WAL truncation. Returns the changes to apply to the in-memory
    /// catalogs.
    fn commit_flush(
        &self,
        head: &SealedHead,
        partitions: &PartitionMap,
        new: &[NewBlock],
    ) -> Result<Vec<(Arc<PartitionCatalog>, CatalogChange)>, StorageError> {
        self.context.hit_failpoint(Failpoint::FlushChunks)?;
        let mut batch = WriteBatch::default();
        let mut changes = Vec::new();
        for block in new {
            self.blocks.put_block(&mut batch, block)?;
        }
        // The blocks were written in the order of their days.
        for blocks in new.chunk_by(|left, right| left.day == right.day) {
            let view = &partitions[&blocks[0].day];
            let entries = blocks.iter().flat_map(|block| &block.catalog);
            let change = view.catalog.compute_change(entries);
            self.put_names(&mut batch, &view.partition.index, &change)?;
            changes.push((view.catalog.clone(), change));
        }
        let flushed = self.flushes.status.borrow().flushed;
        let meta = self.context.rocks.family(families::META)?;
        let wal = self.context.rocks.family(families::WAL)?;
        if let Some(first) = new.first() {
            self.arrivals.record(self.context.now(), first.id, &meta, &mut batch);
        }
        batch.put_cf(&meta, keys::FLUSHED, keys::sequence(head.last_sequence));
        batch.put_cf(&meta, keys::NEXT_BLOCK, keys::sequence(self.blocks.next_block_id().0));
        batch.delete_range_cf(
            &wal,
            keys::sequence(flushed + 1),
            keys::sequence(head.last_sequence + 1),
        );
        self.write_with_superseded(batch, partitions)?;
        Ok(changes)
    }

    /// Writes a commit that truncates the WAL, together with the block rows that were superseded since the last commit.
    /// Until now, a replay would have found these again.
    fn write_with_superseded(&self, mut batch: WriteBatch, partitions: &PartitionMap) -> Result<(), StorageError> {
        let blocks = partitions.values().flat_map(|view| &view.blocks);
        let changed = blocks.filter_map(|block| Some((block, block.superseded.snapshot_if_dirty(block.summary.rows)?)));
        let changed: Vec<_> = changed.collect();
        for (block, rows) in &changed {
            self.blocks.put_superseded(&mut batch, block.day, block.id, rows)?;
        }
        self.context.rocks.write(batch)?;
        changed
            .iter()
            .for_each(|(block, rows)| block.superseded.mark_persisted(rows));
        Ok(())
    }

    /// Adds the changed entries of a catalog to a commit.
    pub(crate) fn put_names(
        &self,
        batch: &mut WriteBatch,
        index: &str,
        change: &CatalogChange,
    ) -> Result<(), StorageError> {
        if change.entries.is_empty() {
            return Ok(());
        }
        let index = self.context.rocks.family(index)?;
        for (tenant, service, name, seen) in &change.entries {
            batch.put_cf(&index, keys::name(*tenant, service, name), keys::seen_value(*seen));
        }
        Ok(())
    }

    /// Recreates the WAL, because RocksDB stops when it compacts a corrupt file. The replayed records are flushed to
    /// blocks first.
    pub(crate) fn recreate_wal(&self) -> Result<(), StorageError> {
        self.heads.seal();
        while let Some(head) = self.heads.first_sealed() {
            self.flush_head(&head)?;
        }
        self.context.rocks.recreate_family(families::WAL)
    }
}
