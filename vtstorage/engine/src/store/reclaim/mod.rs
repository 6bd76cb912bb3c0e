//! Keeps the disk space of all rewrites bounded: merges, rebalancing, erasure, tenant retention and downsampling.
//!
//! Each of them reserves space before it replaces a block (`admission`, `budget`), and calls
//! [`SpaceReclaimer::reclaim_if_due`] afterward. Once a *step* of blocks has been replaced, that compacts just the files
//! that held them (`compact`). `policy::rewrite_space` defines the sizes.
//!
//! Garbage is found by comparing the files with the blocks, so nothing has to be recorded for a crash. A thread
//! (`worker`) reclaims what is left after a start, and what readers release late. It checks the index of a partition
//! once that has stopped changing (`settled`).

mod admission;
mod budget;
mod compact;
mod settled;
mod worker;

pub(crate) use budget::Urgency;

use crate::store::blocks::BlockSet;
use crate::store::control::context::StoreContext;
use crate::store::control::signal::WorkerSignal;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::policy::compaction_plan::FileGroup;
use crate::store::policy::rewrite_space::{max_pinned_bytes, step_bytes};
use budget::SpaceBudget;
use common_model::date::Date;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// How long a pass waits for readers to release replaced blocks. It then fails with that reason, and is retried.
const READER_TIMEOUT: Duration = Duration::from_secs(30);
const READER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Size of a trace's new index entry and of the tombstone for its old one, in RocksDB's log.
const INDEX_BYTES_PER_TRACE: u64 = 50;

type FileGroupsByDay = BTreeMap<Date, Vec<FileGroup>>;

/// Admits rewrites, and returns the space of replaced blocks to the file system.
#[derive(Debug)]
pub(crate) struct SpaceReclaimer {
    context: Arc<StoreContext>,
    blocks: Arc<BlockSet>,
    disk: Arc<DiskMonitor>,
    budget: SpaceBudget,
    signal: WorkerSignal,
    /// Held from listing files until their compactions have ended.
    compaction_lock: Mutex<()>,
    /// The partitions that have lost rows since the last step.
    rewritten_days: Mutex<BTreeSet<Date>>,
    /// The size of the deleted blocks whose space the running compaction is freeing.
    compacting_bytes: AtomicU64,
    /// The partitions whose index may have many tombstones.
    unchecked_indexes: Mutex<BTreeSet<Date>>,
    /// What rewrites and transfers have added to RocksDB's log since they last truncated it.
    logged_bytes: AtomicU64,
    /// The files as `admission` listed them during this step.
    cached_groups: Mutex<Option<Arc<FileGroupsByDay>>>,
}

impl SpaceReclaimer {
    pub(crate) fn new(context: Arc<StoreContext>, blocks: Arc<BlockSet>, disk: Arc<DiskMonitor>) -> Self {
        Self {
            budget: SpaceBudget::new(disk.clone()),
            signal: WorkerSignal::default(),
            compaction_lock: Mutex::default(),
            rewritten_days: Mutex::default(),
            compacting_bytes: AtomicU64::default(),
            unchecked_indexes: Mutex::default(),
            logged_bytes: AtomicU64::default(),
            cached_groups: Mutex::default(),
            context,
            blocks,
            disk,
        }
    }

    /// Records that a block was replaced in order to remove rows.
    pub(crate) fn record_rewrite(&self, block: &StoredBlock) {
        self.rewritten_days.lock().insert(block.day);
        self.record_logged(block.summary.bytes, block.summary.traces);
    }

    /// Records a block that was written without a flush of the heads. Its index entries go through RocksDB's log, and so
    /// do its chunks if it is small.
    pub(crate) fn record_logged(&self, block_bytes: u64, traces: u32) {
        let mut logged_bytes = index_bytes(traces);
        if block_bytes < self.context.environment.min_unlogged_block_bytes as u64 {
            logged_bytes += block_bytes;
        }
        self.logged_bytes.fetch_add(logged_bytes, Ordering::Relaxed);
    }

    /// Deletes the replaced blocks that no reader pins. Returns true if their space must be reclaimed before more
    /// blocks are replaced.
    pub(crate) fn purge_replaced(&self) -> Result<bool, StorageError> {
        self.blocks.purge()?;
        let is_short = self.disk.has_borrowed() || self.disk.is_read_only();
        Ok(is_short || self.blocks.deleted_bytes() >= self.step_bytes())
    }

    /// Call this after replacing blocks, and after dropping all references to them.
    pub(crate) fn reclaim_if_due(&self) -> Result<(), StorageError> {
        if self.purge_replaced()? {
            self.reclaim()?;
        }
        Ok(())
    }

    /// Returns the space that rewrites hold temporarily: their reservations, and the blocks that they have replaced.
    pub(crate) fn temporary_bytes(&self) -> u64 {
        let pinned_bytes: u64 = self.blocks.retired_block_bytes().values().sum();
        let deleted_bytes = self.blocks.deleted_bytes() + self.compacting_bytes.load(Ordering::Relaxed);
        pinned_bytes + deleted_bytes + self.budget.reserved_bytes()
    }

    /// True if views keep too many replaced blocks on disk.
    pub(crate) fn is_blocked_by_readers(&self) -> bool {
        let pinned_bytes: u64 = self.blocks.retired_block_bytes().values().sum();
        pinned_bytes >= max_pinned_bytes(self.disk.store_bytes())
    }

    /// Waits until readers pin few replaced blocks. The caller must hold no view and no block.
    pub(crate) fn wait_for_readers(&self) -> Result<(), StorageError> {
        let deadline = Instant::now() + READER_TIMEOUT;
        self.blocks.purge()?;
        while self.is_blocked_by_readers() {
            self.context.ensure_open()?;
            if Instant::now() >= deadline {
                return Err(StorageError::BlocksStillRead);
            }
            std::thread::sleep(READER_POLL_INTERVAL);
            self.blocks.purge()?;
        }
        Ok(())
    }

    fn step_bytes(&self) -> u64 {
        step_bytes(self.disk.store_bytes())
    }
}

/// Returns the size of the index changes that replacing a block causes.
fn index_bytes(traces: u32) -> u64 {
    u64::from(traces) * INDEX_BYTES_PER_TRACE
}

/// Returns the space that replacing a block takes until the old one is reclaimed.
pub(crate) fn replacement_bytes(block: &StoredBlock) -> u64 {
    block.summary.bytes + index_bytes(block.summary.traces)
}
