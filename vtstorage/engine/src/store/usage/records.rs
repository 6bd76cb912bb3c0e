//! Computes and persists the size breakdown of each large block once, so that a usage query over the whole disk reads
//! no blocks. The records can be recomputed at any time, so a missing one only costs time.

use super::UsageMeter;
use crate::store::control::background;
use crate::store::disk::{families, keys};
use common_model::date::Date;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockUsage, CachePolicy};

/// Time between checks for new blocks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which query CPU time is persisted. It is also persisted at shutdown.
const CPU_SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The breakdown of smaller blocks is computed on demand: that is fast, and most of them are soon merged.
pub(super) const MIN_RECORDED_BLOCK_BYTES: u32 = 128 << 10;

/// After a block that existed at startup, the thread sleeps this many times as long as it worked. After an upgrade,
/// that applies to all blocks.
const THROTTLE_FACTOR: u32 = 3;

fn warn_on_error(outcome: Result<(), StorageError>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot read or write the records of query CPU time");
    }
}

impl UsageMeter {
    /// Main loop of the usage thread. It holds no block of a view, so it never delays the deletion of one.
    pub(crate) fn run(&self) {
        warn_on_error(self.restore_query_cpu());
        background::lower_thread_priority();
        let mut saved = Instant::now();
        let first_new = self.blocks.next_block_id();
        let mut queue = BTreeMap::new();
        let mut next_unseen = self.recorded_before().min(first_new);
        let mut first_unrecorded = BlockId(u64::MAX);
        let mut pause = POLL_INTERVAL;
        while self.signal.wait(pause) {
            if saved.elapsed() >= CPU_SAVE_INTERVAL {
                warn_on_error(self.save_query_cpu());
                saved = Instant::now();
            }
            queue.extend(self.large_blocks_from(&mut next_unseen));
            pause = match queue.pop_last() {
                None => POLL_INTERVAL,
                Some((id, day)) => {
                    let started = Instant::now();
                    if !self.try_record_block_usage(day, id) {
                        first_unrecorded = first_unrecorded.min(id);
                    }
                    if queue.is_empty()
                        && let Err(error) = self.save_recorded_before(next_unseen.min(first_unrecorded))
                    {
                        tracing::debug!(%error, "cannot record which blocks have a size breakdown");
                    }
                    started.elapsed() * if id < first_new { THROTTLE_FACTOR } else { 0 }
                }
            };
        }
        warn_on_error(self.save_query_cpu());
    }

    /// Returns the large blocks from `next_unseen` on, with their days, and advances it past them. Blocks become
    /// visible in the order of their ids.
    fn large_blocks_from(&self, next_unseen: &mut BlockId) -> Vec<(BlockId, Date)> {
        let from = *next_unseen;
        let mut found = Vec::new();
        for view in self.heads.partitions().values() {
            for (id, bytes) in view.chunk_bytes.range(from..) {
                *next_unseen = (*next_unseen).max(BlockId(id.0 + 1));
                found.extend((*bytes >= MIN_RECORDED_BLOCK_BYTES).then_some((*id, view.day)));
            }
        }
        found
    }

    /// Returns the id below which no block needs a record. Checking each block would cost every start two reads of it.
    pub(crate) fn recorded_before(&self) -> BlockId {
        let key = keys::usage_recorded_before(BlockUsage::VERSION);
        BlockId(self.context.rocks.meta_number(&key).unwrap_or_default())
    }

    fn save_recorded_before(&self, id: BlockId) -> Result<(), StorageError> {
        if self.disk.is_read_only() {
            return Ok(());
        }
        let key = keys::usage_recorded_before(BlockUsage::VERSION);
        self.context.rocks.put(families::META, key, keys::sequence(id.0))
    }

    /// Returns false if the block still needs a record.
    fn try_record_block_usage(&self, day: Date, id: BlockId) -> bool {
        // A write to the index of a corrupt partition could trigger a compaction of it.
        if self.disk.is_read_only()
            || self.blocks.corruption().is_suspect()
            || self.blocks.corruption().is_compaction_blocked(day)
        {
            return false;
        }
        let Err(error) = self.record_block_usage(day, id) else {
            return true;
        };
        // Usually the block was merged in the meantime. Queries and the scrubber report corruption.
        tracing::debug!(%error, block = id.0, "cannot compute the size breakdown of a block");
        // A merge deletes the header before it changes the view, and holds this lock for both.
        let _commit = self.blocks.lock_commit();
        self.blocks.current_block(day, id).is_none()
    }

    /// Persists the size breakdown of a block, unless it already has one.
    fn record_block_usage(&self, day: Date, id: BlockId) -> Result<(), StorageError> {
        let block = self.blocks.chunks().open_uncached(day, id)?;
        if block.recorded_usage().is_some() {
            return Ok(());
        }
        let record = block.rows(CachePolicy::NoFill).compute_usage()?.to_bytes();
        // A thread that replaces the block deletes its record while holding this lock, so no record is written after
        // that.
        let _commit = self.blocks.lock_commit();
        let partitions = self.heads.partitions();
        let view = partitions.get(&day).filter(|view| view.block(id).is_some());
        let Some((view, record)) = view.zip(record) else {
            return Ok(());
        };
        let key = keys::block_usage(id)?;
        self.context.rocks.put(&view.partition.index, key, record)
    }
}
