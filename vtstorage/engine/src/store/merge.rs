//! Merges blocks in the background, on one thread and one group of blocks at a time. A merge reads its inputs,
//! re-encodes them without their superseded rows, writes the result, and commits it together with the deletion of its
//! inputs.

use crate::store::blocks::{BlockSet, BlockSources};
use crate::store::control::background;
use crate::store::control::context::StoreContext;
use crate::store::control::merges::{MergeControl, MergeTask, forced_tasks};
use crate::store::corruption::Scrubber;
use crate::store::disk::families;
use crate::store::disk::partition::Partition;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::memory::heads::HeadManager;
use crate::store::memory::view::PartitionView;
use common_cluster::SlotSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// Time between checks for pending merges while the thread is not signaled.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// A partition with files up to this size is compacted to remove the garbage of merges, if that reclaims at least
/// `MIN_SMALL_PARTITION_GARBAGE`.
const SMALL_PARTITION_BYTES: u64 = 64 << 20;
const MIN_SMALL_PARTITION_GARBAGE: u64 = 64 << 10;

/// A larger partition is rewritten when its garbage is this fraction of its blocks, and at least [`MIN_GARBAGE`]. So no
/// more than eight bytes are copied for each byte that is reclaimed.
const BLOCK_BYTES_PER_GARBAGE_BYTE: u64 = 8;
const MIN_GARBAGE: u64 = 16 << 20;

/// Runs the merges in the queue.
#[derive(Debug)]
pub(crate) struct Merger {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    merges: Arc<MergeControl>,
    disk: Arc<DiskMonitor>,
    scrubber: Scrubber,
}

impl Merger {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        merges: Arc<MergeControl>,
        disk: Arc<DiskMonitor>,
    ) -> Self {
        Self {
            scrubber: Scrubber::new(context.clone(), blocks.clone()),
            context,
            heads,
            blocks,
            merges,
            disk,
        }
    }

    /// Main loop of the merge thread.
    pub(crate) fn run(&self) {
        background::lower_thread_priority();
        self.merge_until_stopped();
        self.merges.end();
    }

    fn merge_until_stopped(&self) {
        loop {
            let next = if self.has_space_to_merge() {
                self.merges.next_task()
            } else {
                None
            };
            let outcome = match next {
                Some(task) => self.run_task(&task),
                None => self.run_forced(),
            };
            if matches!(outcome, Err(StorageError::Failpoint(_))) || self.merges.signal.is_stopped() {
                return;
            }
            let idle = self.merges.counts() == (0, 0) || !self.has_space_to_merge();
            if idle && !self.merges.signal.wait(IDLE_POLL_INTERVAL) {
                return;
            }
        }
    }

    /// A merge temporarily needs extra disk space.
    fn has_space_to_merge(&self) -> bool {
        !self.disk.is_read_only() && !self.context.rocks.is_full()
    }

    fn run_task(&self, task: &MergeTask) -> Result<(), StorageError> {
        let mut outcome = self.merge(task);
        let found_corruption =
            outcome.as_ref().is_err_and(StorageError::is_corruption) && self.check_merge_inputs(task);
        if let (Err(e), false) = (&outcome, found_corruption) {
            tracing::error!(error = %e, day = %task.day, "cannot merge small blocks; they stay as they are");
            self.context.counters.merge_failures.increment();
        }
        // A merge that failed only for lack of space can be retried later.
        let has_failed = !found_corruption && !matches!(outcome, Ok(()) | Err(StorageError::DiskFull(_)));
        let has_pending = self.merges.plan_after_merge(task, has_failed, &self.heads);
        if !has_pending {
            // RocksDB's log retains the merged data until it is flushed to files.
            let partition = Partition::new(task.day);
            let flushed = self
                .context
                .rocks
                .flush(&[&partition.chunks, &partition.index, families::META]);
            outcome = outcome.and(flushed).and_then(|()| self.reclaim_merged(&partition));
        }
        self.merges.end_task();
        outcome
    }

    /// Compacts a partition whose files hold much more than its blocks. RocksDB does not do that by itself in two
    /// cases. A quiet partition gets too few files to trigger a compaction. And when merges lag behind ingestion, their
    /// inputs have already sunk to a level that the small files of deletions do not reach.
    fn reclaim_merged(&self, partition: &Partition) -> Result<(), StorageError> {
        let (files, blocks) = self.chunk_sizes(partition);
        // Without this, a partition of many tiny chunks would be rewritten after every merge, for its keys alone.
        let needed = blocks + self.merges.file_overhead(partition.day);
        if !is_worth_reclaiming(files, needed)
            || self.blocks.corruption().is_suspect()
            || self.blocks.corruption().is_compaction_blocked(partition.day)
        {
            return Ok(());
        }
        self.blocks.purge()?;
        self.context.rocks.compact_family(&partition.chunks)?;
        let (files, blocks) = self.chunk_sizes(partition);
        if files > SMALL_PARTITION_BYTES {
            self.merges
                .set_file_overhead(partition.day, files.saturating_sub(blocks));
        }
        Ok(())
    }

    /// The bytes of a partition's chunk files, and those of its live chunks.
    fn chunk_sizes(&self, partition: &Partition) -> (u64, u64) {
        let files = self.context.rocks.family_size(&partition.chunks);
        let live_bytes = |view: &Arc<PartitionView>| view.chunk_bytes.values().copied().map(u64::from).sum::<u64>();
        let blocks = self.heads.partitions().get(&partition.day).map_or(files, live_bytes);
        (files, blocks)
    }

    /// Checks the blocks of a task and quarantines corrupt ones. Returns true if any of them is quarantined.
    fn check_merge_inputs(&self, task: &MergeTask) -> bool {
        task.blocks
            .iter()
            .for_each(|id| self.scrubber.check_block(task.day, *id));
        task.blocks
            .iter()
            .any(|id| self.blocks.corruption().contains_block(task.day, *id))
    }

    /// Runs a requested forced merge, once no other merge is pending.
    fn run_forced(&self) -> Result<(), StorageError> {
        let forced = self.merges.take_forced();
        if forced.is_empty() {
            return Ok(());
        }
        let mut outcome = if self.has_space_to_merge() {
            Ok(())
        } else {
            Err(StorageError::NoSpaceToMerge)
        };
        let tasks = outcome.as_ref().map(|()| forced_tasks(&self.heads.partitions()));
        for task in tasks.unwrap_or_default() {
            self.merges.begin_task(&task);
            outcome = outcome.and(self.run_task(&task));
        }
        outcome = outcome.and(self.blocks.purge());
        for waiter in forced {
            // The caller may have stopped waiting.
            let _ = waiter.send(outcome.clone());
        }
        outcome
    }

    /// Merges the blocks of a task, if all of them still exist.
    fn merge(&self, task: &MergeTask) -> Result<(), StorageError> {
        let started = Instant::now();
        let partitions = self.heads.partitions();
        let block = |id: &BlockId| partitions.get(&task.day).and_then(|view| view.block(*id)).cloned();
        let Some(inputs) = task.blocks.iter().map(block).collect::<Option<Vec<_>>>() else {
            return Ok(());
        };
        // A block does not keep its partition on disk, and retention may drop that during the merge. Holding all of
        // `partitions` would also delay the deletion of unrelated data.
        let _pinned_partition = partitions.get(&task.day).map(|view| view.partition.clone());
        drop(partitions);
        let rows = inputs.iter().map(|block| u64::from(block.summary.rows)).sum();
        let mut sources = BlockSources::default();
        sources.set_dropped_slots(SlotSet::new());
        let read = |block: Arc<StoredBlock>| sources.add_block(&block, None).map(|traces| (block, traces));
        let inputs = inputs.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
        if !self.blocks.replace_blocks(task.day, &inputs, sources)? {
            return Ok(());
        }
        self.context.counters.merges.increment();
        self.context.counters.merged_rows.add(rows);
        tracing::debug!(day = %task.day, inputs = inputs.len(), rows, took = ?started.elapsed(), "merged blocks");
        Ok(())
    }
}

/// True if a partition whose files take `files` bytes for `blocks` bytes of live chunks should be compacted now.
fn is_worth_reclaiming(files: u64, blocks: u64) -> bool {
    let garbage = files.saturating_sub(blocks);
    let in_small_partition = files <= SMALL_PARTITION_BYTES && garbage >= (blocks / 2).max(MIN_SMALL_PARTITION_GARBAGE);
    in_small_partition || garbage >= (blocks / BLOCK_BYTES_PER_GARBAGE_BYTE).max(MIN_GARBAGE)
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
