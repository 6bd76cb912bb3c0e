//! Sealed heads become blocks: encode, write the chunks, commit (headers, index, catalogue, the end of the log) in one
//! WriteBatch, then swap what queries see.

use super::sources::{Lineage, Sources};
use crate::engine::block::EncodedBlock;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::disk::blocks::NewBlock;
use crate::engine::store::disk::catalogue::{Catalogue, CatalogueChange};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::heads::SealedHead;
use crate::engine::store::memory::view::Partitions;
use crate::engine::store::setup::failpoint::Failpoint;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// After a failure, and between looks at the age of the open head.
const PAUSE: Duration = Duration::from_secs(1);

impl StoreInner {
    /// Returns when all spans that were acknowledged before are in blocks.
    pub(crate) async fn flush_heads(self: &Arc<Self>) -> Result<(), StorageError> {
        let inner = self.clone();
        // Sealing waits until batches that are being logged are in the head.
        let sealed = blocking(move || inner.ensure_open().map(|()| inner.heads.seal())).await?;
        match sealed {
            Some(upto) => self.flushes.flushed(upto).await,
            None => Ok(()),
        }
    }

    /// The flush thread.
    pub(crate) fn run_flushes(&self) {
        self.flush_until_stopped();
        self.flushes.end();
    }

    fn flush_until_stopped(&self) {
        loop {
            self.heads.seal_older(self.config.storage_flush_interval.as_duration());
            let head = self.heads.first_sealed();
            if head.is_some() && self.rocks.is_full() {
                // Each attempt would encode the spans for nothing.
                self.flushes
                    .fail(StorageError::Full("spans are waiting to be flushed to blocks".into()));
            }
            let outcome = match head.filter(|_| !self.rocks.is_full()) {
                Some(head) => self.flush_head(&head),
                None => {
                    if !self.flushes.signal.wait(PAUSE) {
                        return;
                    }
                    continue;
                }
            };
            if let Err(e) = outcome {
                let stopped = matches!(e, StorageError::Failpoint(_));
                tracing::error!(error = %e, "cannot flush spans to blocks; retrying");
                self.counters.flush_failures.increment();
                self.flushes.fail(e);
                if stopped {
                    return;
                }
                self.flushes.signal.wait(PAUSE);
            }
            if self.flushes.signal.is_stopped() {
                return;
            }
        }
    }

    /// Writes a head as blocks and lets queries see these in its place.
    ///
    /// A stop at any step loses and doubles nothing. Until the commit is written, the log still has the spans: recovery deletes the
    /// chunks, which no header names, and replays the log. From then on the log ends behind them, and recovery finds the blocks.
    pub(crate) fn flush_head(&self, head: &SealedHead) -> Result<(), StorageError> {
        self.hit(Failpoint::FlushSealed)?;
        // Most of the CPU goes here: merges and the dropping of days need not wait for it.
        let (blocks, lineage, expired) = self.encode_head(head)?;
        // Held from the copy of the partitions until queries see the changed copy. In between, a merge would be undone by it, or
        // the day could be dropped that the chunks are written to.
        let commit = self.commit.lock();
        let mut partitions = (*self.heads.partitions()).clone();
        let mut new = Vec::with_capacity(blocks.len());
        let written = self.write_chunks(&mut partitions, blocks, &mut new);
        let committed = written.and_then(|()| self.commit_flush(head, &partitions, &new));
        let changes = committed.inspect_err(|e| self.give_up(&new, e))?;
        self.hit(Failpoint::FlushCommitted)?;
        self.counters.expired_rows.add(expired);
        // After the commit: names that are not on the disk would be gone with the next start. Before queries see the blocks:
        // a service without a name in the catalogue could not be found.
        for (catalogue, change) in changes {
            self.counters.refused_names.add(change.refused);
            catalogue.apply(change);
        }
        self.add_blocks(&mut partitions, &new);
        // One step for queries: they see each span once, in the head or in a block.
        self.heads.between_entries(|| {
            // What superseded these rows is in a later head, whose commit notes them.
            lineage.hand_on(&new);
            self.heads.install(partitions, Some(head));
        });
        // Whoever waits for `status` may need the lock next.
        drop(commit);
        self.counters.flushes.increment();
        self.flushes.room.notify_waiters();
        self.merges.plan_days_of(&new, &self.heads);
        self.flushes.status.send_modify(|status| status.flushed = head.upto);
        self.warm(&new);
        self.rocks.trim_wal(self.heads.head_stats().wal_bytes)?;
        self.hit(Failpoint::FlushDone)
    }

    /// The blocks of a head, and the number of spans that are in none because they have grown too old on the way here, during a
    /// long stop above all.
    fn encode_head(&self, head: &SealedHead) -> Result<(Vec<EncodedBlock>, Lineage, u64), StorageError> {
        let mut sources = Sources::default();
        head.list.iter().for_each(|batch| sources.add_head(batch));
        let (blocks, lineage) = sources.encode(&self.block_options())?;
        let first = self.first_day_on_disk();
        let (kept, expired): (Vec<_>, Vec<_>) = blocks.into_iter().partition(|block| block.day >= first);
        let expired_rows = expired.iter().map(|block| u64::from(block.header.rows)).sum();
        Ok((kept, lineage, expired_rows))
    }

    /// Writes the chunks of blocks; so many partitions at a time that their memtables stay within bounds. The blocks
    /// are in `new` as soon as anything of them may be stored.
    fn write_chunks(
        &self,
        partitions: &mut Partitions,
        blocks: Vec<EncodedBlock>,
        new: &mut Vec<NewBlock>,
    ) -> Result<(), StorageError> {
        let mut by_day: BTreeMap<u32, Vec<EncodedBlock>> = BTreeMap::new();
        for block in blocks {
            by_day.entry(block.day).or_default().push(block);
        }
        let at_a_time = self.config.storage_max_open_partitions.max(1);
        let many = by_day.len() > at_a_time;
        let mut days = by_day.into_iter().peekable();
        while days.peek().is_some() {
            let mut families = Vec::new();
            for (day, blocks) in days.by_ref().take(at_a_time) {
                let partition = self.ensure_partition(partitions, day)?;
                for block in blocks {
                    self.write_block(block, new)?;
                    self.hit(Failpoint::FlushChunk)?;
                }
                families.push(partition);
            }
            if many {
                self.rocks
                    .flush(&families.iter().map(|p| p.chunks.as_str()).collect::<Vec<_>>())?;
            }
        }
        self.keep_chunks(new)
    }

    /// The commit: headers, index, catalogue and the end of the log at once. Gives what it adds to the catalogues.
    fn commit_flush(
        &self,
        head: &SealedHead,
        partitions: &Partitions,
        new: &[NewBlock],
    ) -> Result<Vec<(Arc<Catalogue>, CatalogueChange)>, StorageError> {
        self.hit(Failpoint::FlushChunks)?;
        let mut batch = WriteBatch::default();
        let mut changes = Vec::new();
        for block in new {
            self.put_block(&mut batch, block)?;
        }
        for (day, view) in partitions {
            let entries = new
                .iter()
                .filter(|block| block.day == *day)
                .flat_map(|block| &block.catalogue);
            let change = view.catalogue.change(entries);
            self.put_names(&mut batch, &view.partition.index, &change)?;
            changes.push((view.catalogue.clone(), change));
        }
        let flushed = self.flushes.status.borrow().flushed;
        let (meta, wal) = (self.rocks.family(families::META)?, self.rocks.family(families::WAL)?);
        if let Some(first) = new.first() {
            self.arrivals
                .note((self.environment.now)(), first.id, &meta, &mut batch);
        }
        batch.put_cf(&meta, keys::FLUSHED, keys::sequence(head.upto));
        batch.put_cf(
            &meta,
            keys::NEXT_BLOCK,
            keys::sequence(self.next_block.load(Ordering::Relaxed)),
        );
        batch.delete_range_cf(&wal, keys::sequence(flushed + 1), keys::sequence(head.upto + 1));
        self.write_with_superseded(batch, partitions)?;
        Ok(changes)
    }

    /// Writes a commit that ends the log, with the rows of blocks that were superseded since the last one: until now a replay would have
    /// found them.
    fn write_with_superseded(&self, mut batch: WriteBatch, partitions: &Partitions) -> Result<(), StorageError> {
        let blocks = partitions.values().flat_map(|view| &view.blocks);
        let changed = blocks.filter_map(|block| Some((block, block.superseded.unless_stored(block.summary.rows)?)));
        let changed: Vec<_> = changed.collect();
        for (block, rows) in &changed {
            self.put_superseded(&mut batch, block.day, block.id, rows)?;
        }
        self.rocks.write(batch)?;
        changed
            .iter()
            .for_each(|(block, rows)| block.superseded.set_stored(rows));
        Ok(())
    }

    fn put_names(&self, batch: &mut WriteBatch, index: &str, change: &CatalogueChange) -> Result<(), StorageError> {
        if change.entries.is_empty() {
            return Ok(());
        }
        let index = self.rocks.family(index)?;
        for (tenant, service, name, seen) in &change.entries {
            batch.put_cf(&index, keys::name(*tenant, service, name), keys::seen(*seen));
        }
        Ok(())
    }
}
