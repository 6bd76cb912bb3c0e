//! Merging blocks in the background: one thread, one group of blocks at a time. A merge reads its inputs, encodes them
//! anew without their superseded rows, writes the result and commits it together with the end of its inputs.

use super::sources::Sources;
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::control::background;
use crate::engine::store::control::merges::{MergeTask, forced_tasks};
use crate::engine::store::disk::families;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use common::date::Date;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Between looks for something to merge when nothing tells of it.
const IDLE: Duration = Duration::from_secs(60);

/// Bytes of files up to which a day is rewritten for what merges have left in it, and the least that this must give back.
const SMALL_DAY: u64 = 64 << 20;
const WORTH_RECLAIMING: u64 = 64 << 10;

/// A larger partition is rewritten when its garbage is this fraction of its blocks, and at least [`MIN_GARBAGE`]. So no more than
/// eight bytes are copied for each byte that is reclaimed.
const BLOCK_BYTES_PER_GARBAGE_BYTE: u64 = 8;
const MIN_GARBAGE: u64 = 16 << 20;

impl StoreInner {
    /// The merge thread.
    pub(crate) fn run_merges(&self) {
        background::can_wait();
        self.merge_until_stopped();
        self.merges.end();
    }

    fn merge_until_stopped(&self) {
        loop {
            let next = match self.has_room_to_merge() {
                true => self.merges.next_task(),
                false => None,
            };
            let outcome = match next {
                Some(task) => self.run_task(&task),
                None => self.run_forced(),
            };
            if matches!(outcome, Err(StorageError::Failpoint(_))) || self.merges.signal.is_stopped() {
                return;
            }
            let idle = self.merges.counts() == (0, 0) || !self.has_room_to_merge();
            if idle && !self.merges.signal.wait(IDLE) {
                return;
            }
        }
    }

    /// A merge needs space before it gives some back.
    fn has_room_to_merge(&self) -> bool {
        !self.read_only.load(Ordering::Relaxed) && !self.rocks.is_full()
    }

    fn run_task(&self, task: &MergeTask) -> Result<(), StorageError> {
        let mut outcome = self.merge(task);
        let damaged = outcome.as_ref().is_err_and(StorageError::is_lasting_damage) && self.examine_all(task);
        if let (Err(e), false) = (&outcome, damaged) {
            tracing::error!(error = %e, day = %Date(task.day), "cannot merge small blocks; they stay as they are");
            self.counters.merge_failures.increment();
        }
        // Where only room was missing, the same merge can be made when there is some.
        let has_failed = !damaged && !matches!(outcome, Ok(()) | Err(StorageError::Full(_)));
        let others_wait = self.merges.plan_day_after(task, has_failed, &self.heads);
        if !others_wait {
            // The log keeps what was merged until it is in files.
            let partition = Partition::new(task.day);
            let flushed = self.rocks.flush(&[&partition.chunks, &partition.index, families::META]);
            outcome = outcome.and(flushed).and_then(|()| self.reclaim_merged(&partition));
        }
        self.merges.end_task();
        outcome
    }

    /// Compacts a partition whose files hold much more than its blocks. RocksDB does not do that by itself in two cases. A quiet
    /// partition gets too few files to trigger a compaction. And when merges lag behind ingestion, their inputs have already sunk
    /// to a level that the small files of deletions do not reach.
    fn reclaim_merged(&self, partition: &Partition) -> Result<(), StorageError> {
        let (files, blocks) = self.chunk_sizes(partition);
        // Without this, a partition of many tiny chunks would be rewritten after every merge, for its keys alone.
        let needed = blocks + self.merges.file_overhead(partition.day);
        if !is_worth_reclaiming(files, needed) || self.damages.is_suspect() || self.damages.spares(partition.day) {
            return Ok(());
        }
        self.purge()?;
        self.rocks.scour(&partition.chunks)?;
        let (files, blocks) = self.chunk_sizes(partition);
        if files > SMALL_DAY {
            self.merges
                .set_file_overhead(partition.day, files.saturating_sub(blocks));
        }
        Ok(())
    }

    /// The bytes of a partition's chunk files, and those of its live chunks.
    fn chunk_sizes(&self, partition: &Partition) -> (u64, u64) {
        let files = self.rocks.family_size(&partition.chunks);
        let of_blocks = |view: &Arc<PartitionView>| view.chunk_bytes.values().copied().map(u64::from).sum::<u64>();
        let blocks = self.heads.partitions().get(&partition.day).map_or(files, of_blocks);
        (files, blocks)
    }

    /// Puts damaged blocks aside. Whether one of these was.
    fn examine_all(&self, task: &MergeTask) -> bool {
        task.blocks.iter().for_each(|id| self.examine(task.day, *id));
        task.blocks.iter().any(|id| self.damages.has(task.day, *id))
    }

    /// Merges all that can be merged for those who asked, once nothing else waits.
    fn run_forced(&self) -> Result<(), StorageError> {
        let forced = self.merges.take_forced();
        if forced.is_empty() {
            return Ok(());
        }
        let mut outcome = match self.has_room_to_merge() {
            true => Ok(()),
            false => Err(StorageError::Directory(
                "no merges while the disk is nearly full".into(),
            )),
        };
        let tasks = outcome.as_ref().map(|()| forced_tasks(&self.heads.partitions()));
        for task in tasks.unwrap_or_default() {
            self.merges.begin_task(&task);
            outcome = outcome.and(self.run_task(&task));
        }
        outcome = outcome.and(self.purge());
        for waiting in forced {
            // Whoever asked may have gone.
            let _ = waiting.send(outcome.clone());
        }
        outcome
    }

    /// Merges blocks that are still there.
    pub(crate) fn merge(&self, task: &MergeTask) -> Result<(), StorageError> {
        let started = Instant::now();
        let partitions = self.heads.partitions();
        let block = |id: &BlockId| partitions.get(&task.day).and_then(|view| view.block(*id)).cloned();
        let Some(inputs) = task.blocks.iter().map(block).collect::<Option<Vec<_>>>() else {
            return Ok(());
        };
        drop(partitions);
        let rows = inputs.iter().map(|block| u64::from(block.summary.rows)).sum();
        let mut sources = Sources::default();
        let read = |block: Arc<StoredBlock>| sources.add_block(&block, None).map(|traces| (block, traces));
        let inputs = inputs.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
        if !self.replace_blocks(task.day, &inputs, sources)? {
            return Ok(());
        }
        self.counters.merges.increment();
        self.counters.merged_rows.add(rows);
        tracing::debug!(day = %Date(task.day), inputs = inputs.len(), rows, took = ?started.elapsed(), "merged blocks");
        Ok(())
    }
}

/// True if a day whose files take `files` bytes for `blocks` bytes of live chunks should be compacted now.
fn is_worth_reclaiming(files: u64, blocks: u64) -> bool {
    let garbage = files.saturating_sub(blocks);
    let in_small_day = files <= SMALL_DAY && garbage >= (blocks / 2).max(WORTH_RECLAIMING);
    in_small_day || garbage >= (blocks / BLOCK_BYTES_PER_GARBAGE_BYTE).max(MIN_GARBAGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn garbage_is_reclaimed_early_only_where_it_is_a_large_share() {
        let is_worth =
            |blocks_mib: u64, garbage_mib: u64| is_worth_reclaiming((blocks_mib + garbage_mib) << 20, blocks_mib << 20);
        assert!(is_worth(4, 2) && !is_worth(4, 1));
        assert!(is_worth(100, 16) && !is_worth(100, 15));
        assert!(is_worth(640, 80) && !is_worth(640, 79));
        assert!(is_worth(30_000, 3_750) && !is_worth(30_000, 48));
    }
}
