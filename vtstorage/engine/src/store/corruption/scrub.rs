//! The scrubber detects corruption before a query hits it. It slowly reads all stored data, one item at a time, so that
//! RocksDB verifies the checksums. Blocks for which a read failed are checked immediately.

use crate::store::blocks::BlockSet;
use crate::store::control::background;
use crate::store::control::context::StoreContext;
use crate::store::disk::blocks::blocks_with_chunks;
use crate::store::disk::partition::Partition;
use crate::store::disk::{families, keys};
use common_model::date::Date;
use rocksdb::{IteratorMode, ReadOptions};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// Minimum time between two passes.
const PASS_INTERVAL: Duration = Duration::from_secs(3_600);
/// Read-ahead size for files.
const READAHEAD_BYTES: usize = 256 << 10;

/// Number of index bytes to read between two pauses.
const BYTES_BETWEEN_PAUSES: u64 = 1 << 20;

/// A restart repeats at most this many items of a pass.
const ITEMS_BETWEEN_SAVES: usize = 64;

/// The items that a pass has yet to read.
#[derive(Debug, Default)]
struct ScrubPass {
    remaining: VecDeque<ScrubItem>,
    total_items: usize,
}

#[derive(Clone, Copy, Debug)]
enum ScrubItem {
    Block(Date, BlockId),
    Index(Date),
}

impl ScrubItem {
    /// Returns a number that ascends during a pass.
    fn position(self) -> u64 {
        let (day, within_day) = match self {
            Self::Block(day, id) => (day, id.0 as u32),
            Self::Index(day) => (day, u32::MAX),
        };
        u64::from(day.0) << 32 | u64::from(within_day)
    }
}

/// Verifies stored data, and quarantines what is corrupt.
#[derive(Debug)]
pub(crate) struct Scrubber {
    context: Arc<StoreContext>,
    blocks: Arc<BlockSet>,
}

impl Scrubber {
    pub(crate) fn new(context: Arc<StoreContext>, blocks: Arc<BlockSet>) -> Self {
        Self { context, blocks }
    }

    /// Main loop of the scrubber thread.
    pub(crate) fn run(&self) {
        background::lower_thread_priority();
        let mut pass = self.resumed_pass();
        let mut pause = Duration::ZERO;
        while self.blocks.corruption().signal.wait(pause) {
            self.check_suspects();
            let rate = self.scrub_rate();
            let item = rate.and_then(|_| pass.remaining.pop_front());
            pause = match (item, rate) {
                (Some(item), Some(rate)) => {
                    let bytes = self.scrub(item);
                    self.context.counters.scrubbed_bytes.add(bytes);
                    if pass.remaining.is_empty() {
                        self.end_pass(&pass);
                        pass = self.next_pass();
                        PASS_INTERVAL
                    } else {
                        if pass.remaining.len().is_multiple_of(ITEMS_BETWEEN_SAVES) {
                            self.save_position(item.position());
                        }
                        let done = 1.0 - pass.remaining.len() as f64 / pass.total_items.max(1) as f64;
                        metrics::gauge!("vt_scrub_progress_ratio").set(done);
                        Duration::from_secs_f64(bytes as f64 / rate)
                    }
                }
                (_, rate) => {
                    if rate.is_some() {
                        self.end_pass(&pass);
                    }
                    pass = self.next_pass();
                    PASS_INTERVAL
                }
            };
        }
    }

    /// Returns the scrub rate in bytes per second, or `None` if scrubbing is disabled. The rate is unlimited while
    /// searching for a file that stopped RocksDB.
    fn scrub_rate(&self) -> Option<f64> {
        let bytes = self.context.config.storage_scrub_bytes_per_second.bytes();
        if self.blocks.corruption().is_suspect() {
            Some(f64::INFINITY)
        } else {
            Some(bytes as f64).filter(|bytes| *bytes > 0.0)
        }
    }

    fn next_pass(&self) -> ScrubPass {
        let partitions = self.blocks.partitions();
        let partition_items = |day: Date, blocks: &[Arc<StoredBlock>]| {
            let blocks = blocks.iter().map(|block| ScrubItem::Block(day, block.id));
            blocks.chain([ScrubItem::Index(day)]).collect::<Vec<_>>()
        };
        let remaining: VecDeque<ScrubItem> = partitions
            .values()
            .flat_map(|view| partition_items(view.day, &view.blocks))
            .collect();
        ScrubPass {
            total_items: remaining.len(),
            remaining,
        }
    }

    /// Returns the rest of the pass that the last process began. A pass over a large store takes days, so it would
    /// otherwise never reach the newer partitions of a node that restarts more often.
    fn resumed_pass(&self) -> ScrubPass {
        let mut pass = self.next_pass();
        // The file that stopped RocksDB may be anywhere.
        if !self.blocks.corruption().is_suspect() {
            let saved = self.saved_position();
            pass.remaining.retain(|item| saved == 0 || item.position() > saved);
        }
        pass
    }

    fn saved_position(&self) -> u64 {
        self.context.rocks.meta_number(keys::SCRUB_POSITION).unwrap_or_default()
    }

    fn save_position(&self, position: u64) {
        let rocks = &self.context.rocks;
        if rocks.is_full() || position == self.saved_position() {
            return;
        }
        if let Err(error) = rocks.put(families::META, keys::SCRUB_POSITION, position.to_be_bytes()) {
            tracing::debug!(%error, "cannot save the position of the scrub");
        }
    }

    fn end_pass(&self, pass: &ScrubPass) {
        self.save_position(0);
        self.context.counters.scrubs.increment();
        metrics::gauge!("vt_scrub_progress_ratio").set(1.0);
        tracing::debug!(parts = pass.total_items, "finished scrubbing all stored data");
        if self.blocks.corruption().is_suspect() {
            self.blocks.corruption().set_suspect(false);
            if self.blocks.corruption().was_suspect {
                // They were disabled for all partitions while it was unknown which one has the corrupt file.
                let days: Vec<Date> = self.blocks.partitions().keys().rev().copied().collect();
                days.into_iter()
                    .for_each(|day| self.resume_compactions(day, f64::INFINITY));
            }
        }
    }

    /// Re-enables the compactions of a partition if they were disabled, and all its files are readable now. `rate` is in
    /// bytes per second.
    pub(crate) fn resume_compactions(&self, day: Date, rate: f64) {
        let corruption = self.blocks.corruption();
        let rocks = &self.context.rocks;
        let is_blocked = corruption.is_compaction_blocked(day);
        let is_disabled = is_blocked || rocks.are_compactions_stopped(day);
        if !is_disabled || corruption.is_suspect() || corruption.has_hidden_parts(day) {
            return;
        }
        // A compaction also reads the entries of deleted blocks.
        let partition = Partition::new(day);
        let mut families = [&partition.index, &partition.chunks].into_iter();
        let mut read = families.try_for_each(|name| self.read_family(name, None, Some(rate)).map(drop));
        if is_blocked {
            read = read.and_then(|()| self.check_for_stray_chunks(day));
        }
        match read {
            _ if corruption.signal.is_stopped() => {}
            Err(error) if error.is_damage() => corruption.block_compaction(day),
            Err(error) => tracing::debug!(%error, %day, "cannot check the files of a partition"),
            Ok(()) => {
                corruption.allow_compaction(day);
                rocks.resume_compactions(day);
                // A query may have found corruption in the meantime. It records the corruption before it disables
                // compactions, so either that thread or this one disables them last.
                if corruption.is_compaction_blocked(day) {
                    rocks.stop_compactions(day);
                }
            }
        }
    }

    /// Fails if a partition has chunks of unknown blocks, as after the loss of a file with tombstones. No compaction
    /// removes them, so an erasure must keep reporting the partition as damaged.
    fn check_for_stray_chunks(&self, day: Date) -> Result<(), StorageError> {
        // Under this lock, no block is partly written or partly deleted.
        let _commit = self.blocks.lock_commit();
        let retired = self.blocks.retired_in(&[day]);
        for id in blocks_with_chunks(&self.context.rocks, day) {
            let id = id?;
            if self.blocks.current_block(day, id).is_none() && !retired.contains(&(day, Some(id))) {
                return Err(StorageError::corrupt("partition", "chunks without a block"));
            }
        }
        Ok(())
    }

    /// Reads one item and returns its size in bytes.
    fn scrub(&self, item: ScrubItem) -> u64 {
        match item {
            ScrubItem::Block(day, id) => {
                let Some(block) = self.blocks.current_block(day, id) else {
                    return 0;
                };
                let size = self.chunk_bytes(day, id);
                if let Err(error) = self.verify_stored(&block) {
                    self.handle_read_error(&block, &error);
                }
                u64::from(size)
            }
            ScrubItem::Index(day) => {
                let name = Partition::new(day).index;
                match self.read_family(&name, None, self.scrub_rate()) {
                    Ok(bytes) => {
                        if let Some(rate) = self.scrub_rate() {
                            self.resume_compactions(day, rate);
                        }
                        bytes
                    }
                    Err(error) if error.is_damage() && self.context.rocks.has_family(&name) => {
                        self.blocks.record_index_corruption(day, &error);
                        0
                    }
                    Err(_) => 0,
                }
            }
        }
    }

    /// Checks the blocks for which a read failed. Must be called after each wait on the signal, which is raised only
    /// once for them.
    fn check_suspects(&self) {
        for (day, id) in self.blocks.corruption().take_suspects() {
            self.check_block(day, id);
        }
    }

    /// Reads and decodes a whole block for which a read failed, and quarantines it if it is corrupt.
    pub(crate) fn check_block(&self, day: Date, id: BlockId) {
        let Some(block) = self.blocks.current_block(day, id) else {
            return;
        };
        let decoded = || block.open()?.to_batches().map(drop);
        match self.verify_stored(&block).and_then(|()| decoded()) {
            Ok(()) => tracing::warn!(%day, block = id.0, "a previously unreadable block is readable again"),
            Err(error) => self.handle_read_error(&block, &error),
        }
    }

    fn handle_read_error(&self, block: &Arc<StoredBlock>, error: &StorageError) {
        if error.is_damage() {
            self.blocks.quarantine_block(block, error)
        } else {
            // A transient error, such as too many open files.
            tracing::error!(error = %error, ?block, "a block is currently unreadable")
        }
    }

    fn chunk_bytes(&self, day: Date, id: BlockId) -> u32 {
        let partitions = self.blocks.partitions();
        let known = partitions.get(&day).and_then(|view| view.chunk_bytes.get(&id).copied());
        known.unwrap_or_default()
    }

    /// Reads the header and all chunks of a block, bypassing the caches.
    fn verify_stored(&self, block: &StoredBlock) -> Result<(), StorageError> {
        let day = block.day;
        let id = block.id;
        let expected = self.chunk_bytes(day, id);
        let header = self.blocks.chunks().read_header(day, id);
        match header.and_then(|_| self.verify_chunks(day, id, expected)) {
            // The block was merged away in the meantime.
            _ if self.blocks.current_block(day, id).is_none() => Ok(()),
            verified => verified,
        }
    }

    /// Reads all entries of a partition's index, bypassing the caches.
    pub(crate) fn verify_index(&self, day: Date) -> Result<(), StorageError> {
        self.read_family(&Partition::new(day).index, None, Some(f64::INFINITY))?;
        // The read ends early during a shutdown.
        self.context.ensure_open()
    }

    /// Reads all chunks of a block, bypassing the caches. `expected` is their total size.
    pub(crate) fn verify_chunks(&self, day: Date, id: BlockId, expected: u32) -> Result<(), StorageError> {
        let found = self.read_family(&Partition::new(day).chunks, Some(id), None)?;
        let complete = expected == u32::MAX || found >= u64::from(expected);
        complete.then_some(()).ok_or_else(|| StorageError::MissingChunk {
            block: id.0,
            chunk: format!("data (found {found} of {expected} bytes)"),
        })
    }

    /// Reads the chunks of a block or, without one, all entries of a column family including the deleted ones
    /// that are still in its files. `rate` is in bytes per second. Returns the bytes read, excluding those already
    /// counted and throttled here.
    #[expect(
        deprecated,
        reason = "RocksDB would rather have no range deletions ignored, but a compaction reads behind them"
    )]
    fn read_family(&self, name: &str, block: Option<BlockId>, rate: Option<f64>) -> Result<u64, StorageError> {
        let rocks = &self.context.rocks;
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READAHEAD_BYTES);
        match block {
            Some(block) => {
                let (from, to) = keys::chunk_range(block);
                options.set_iterate_lower_bound(from);
                options.set_iterate_upper_bound(to);
                // The filters then exclude the files of other blocks, which the bounds alone do not.
                options.set_prefix_same_as_start(true);
            }
            None => {
                options.set_total_order_seek(true);
                options.set_ignore_range_deletions(true);
            }
        }
        let family = rocks.family(name)?;
        let mut bytes = 0;
        let mut keys = 0;
        for entry in rocks.db().iterator_cf_opt(&family, options, IteratorMode::Start) {
            let (key, value) = entry?;
            (bytes, keys) = (bytes + value.len() as u64, keys + key.len() as u64);
            let Some(rate) = rate else { continue };
            if bytes + keys > BYTES_BETWEEN_PAUSES {
                self.context.counters.scrubbed_bytes.add(bytes);
                (bytes, keys) = (0, 0);
                if !self
                    .blocks
                    .corruption()
                    .signal
                    .wait(Duration::from_secs_f64(BYTES_BETWEEN_PAUSES as f64 / rate))
                {
                    break;
                }
                self.check_suspects();
            }
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::{message, open, spans, write};

    #[tokio::test]
    async fn a_pass_resumes_after_a_restart_and_the_next_one_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let start = || {
            let engine = open(dir.path(), &["--storage.scrubBytesPerSecond=0"]);
            let scrubber = Scrubber::new(engine.inner.context.clone(), engine.inner.blocks.clone());
            (engine, scrubber)
        };
        let (engine, scrubber) = start();
        for block in 0..3 {
            write(&engine, message("shop", spans(block * 10, 10, 2))).await.unwrap();
            engine.force_flush().await.unwrap();
        }
        scrubber.save_position(scrubber.resumed_pass().remaining[1].position());
        drop((scrubber, engine));

        let (_engine, scrubber) = start();
        let pass = scrubber.resumed_pass();
        assert_eq!((pass.remaining.len(), pass.total_items), (2, 4));
        scrubber.end_pass(&pass);
        assert_eq!(scrubber.resumed_pass().remaining.len(), 4);
    }
}
