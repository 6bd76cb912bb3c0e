//! Merges blocks in the background, on one thread and one group of blocks at a time. A merge reads its inputs,
//! re-encodes them without their superseded rows, writes the result, and commits it together with the deletion of its
//! inputs.

use crate::store::blocks::{BlockSet, BlockSources};
use crate::store::control::background;
use crate::store::control::context::StoreContext;
use crate::store::control::merges::{MergeControl, MergeTask};
use crate::store::corruption::Scrubber;
use crate::store::disk::families;
use crate::store::disk::partition::Partition;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::memory::heads::HeadManager;
use crate::store::reclaim::{SpaceReclaimer, replacement_bytes};
use common_cluster::SlotSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// Time between checks for pending merges while the thread is not signaled.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Runs the merges in the queue.
#[derive(Debug)]
pub(crate) struct Merger {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    merges: Arc<MergeControl>,
    disk: Arc<DiskMonitor>,
    reclaimer: Arc<SpaceReclaimer>,
    scrubber: Scrubber,
    /// The space that the last merge was denied, or 0.
    awaited_bytes: AtomicU64,
}

impl Merger {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        merges: Arc<MergeControl>,
        disk: Arc<DiskMonitor>,
        reclaimer: Arc<SpaceReclaimer>,
    ) -> Self {
        Self {
            scrubber: Scrubber::new(context.clone(), blocks.clone()),
            context,
            heads,
            blocks,
            merges,
            disk,
            reclaimer,
            awaited_bytes: AtomicU64::default(),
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
        let awaited_bytes = self.awaited_bytes.load(Ordering::Relaxed);
        if awaited_bytes > 0 && self.reclaimer.admit_merge(awaited_bytes).is_err() {
            return false;
        }
        self.awaited_bytes.store(0, Ordering::Relaxed);
        !self.disk.is_read_only() && !self.context.rocks.is_full()
    }

    fn run_task(&self, task: &MergeTask) -> Result<(), StorageError> {
        if self.blocks.corruption().has_damaged_index(task.day) {
            // The list of superseded rows may not have been loaded, and a merge would make them visible for good.
            self.merges.plan_after_merge(task, true, &self.heads);
            self.merges.end_task();
            return Ok(());
        }
        let mut outcome = self.merge(task);
        if matches!(outcome, Err(StorageError::NoSpaceToRewrite(_))) {
            // Returns the task to the queue.
            self.merges.end_task();
            self.merges.plan_all(&self.heads);
            return Err(StorageError::NoSpaceToMerge);
        }
        let found_corruption = outcome.as_ref().is_err_and(StorageError::is_damage) && self.check_merge_inputs(task);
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
            outcome = outcome.and(flushed);
        }
        outcome = outcome.and_then(|()| self.reclaimer.reclaim_if_due());
        self.merges.end_task();
        outcome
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
        let tasks = outcome
            .as_ref()
            .map(|()| self.merges.forced_tasks(&self.heads.partitions()));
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
        let _pinned_partition = self.blocks.pin_partition(task.day);
        let block = |id: &BlockId| self.blocks.current_block(task.day, *id);
        let Some(inputs) = task.blocks.iter().map(block).collect::<Option<Vec<_>>>() else {
            return Ok(());
        };
        let bytes: u64 = inputs.iter().map(|block| replacement_bytes(block)).sum();
        let _reservation = self
            .reclaimer
            .admit_merge(bytes)
            .inspect_err(|_| self.awaited_bytes.store(bytes, Ordering::Relaxed))?;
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
