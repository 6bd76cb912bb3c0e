//! Watches the free disk space and the health of RocksDB, which decide whether the store can accept writes.

use crate::store::control::context::StoreContext;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::control::merges::MergeControl;
use crate::store::disk::families;
use crate::store::disk::rocks::RESUME_FREE_BYTES;
use crate::store::memory::heads::HeadManager;
use crate::store::policy::capacity::{DeletionThresholds, growth_bytes};
use crate::store::policy::disk_floor::{free_bytes_to_resume, is_read_only};
use crate::store::policy::rewrite_space::{RewriteSpace, working_bytes};
use crate::store::setup::disk_space::DiskSpace;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;

/// The margin above the floor that counts as near. A disk cannot write more than this within a second.
const LOW_SPACE_MARGIN_BYTES: u64 = 1 << 30;
/// Spans take at most their memory in heads, divided by this, once they are in blocks.
const MIN_COMPRESSION_RATIO: u64 = 2;

/// How long RocksDB may keep rejecting writes although there is ample free space.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// The same with little free space. It is longer, because more space may be freed, which makes a restart unnecessary.
const LOW_SPACE_RESUME_TIMEOUT: Duration = Duration::from_secs(120);
/// The same if the last restart has not helped. Kubernetes delays the start of a container that keeps exiting within
/// ten minutes.
const REPEATED_RESUME_TIMEOUT: Duration = Duration::from_secs(900);

/// The state of the disk as of the last check.
#[derive(Debug)]
pub(crate) struct DiskMonitor {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    merges: Arc<MergeControl>,
    corruption: Arc<CorruptionTracker>,
    space: Mutex<DiskSpace>,
    thresholds: Mutex<DeletionThresholds>,
    read_only: AtomicBool,
    /// True if the free space has been above the floor at any check since the start.
    has_had_space: AtomicBool,
    /// The size of the files of all partitions.
    store_bytes: AtomicU64,
    /// The space beyond the spare space that rewrites have taken, and will give back at the end of their step.
    borrowed_bytes: AtomicU64,
    /// The error after which the store accepts no writes until it is reopened.
    failure: watch::Sender<Option<StorageError>>,
}

impl DiskMonitor {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        merges: Arc<MergeControl>,
        corruption: Arc<CorruptionTracker>,
    ) -> Self {
        Self {
            space: Mutex::default(),
            thresholds: Mutex::default(),
            read_only: AtomicBool::default(),
            has_had_space: AtomicBool::default(),
            store_bytes: AtomicU64::default(),
            borrowed_bytes: AtomicU64::default(),
            failure: watch::Sender::new(None),
            context,
            heads,
            merges,
            corruption,
        }
    }

    pub(crate) fn space(&self) -> DiskSpace {
        *self.space.lock()
    }

    /// Overrides the free space until the next check.
    pub(crate) fn set_free_bytes(&self, free: u64) {
        self.space.lock().free = free;
    }

    /// True if writes are rejected because the disk is nearly full.
    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::Relaxed)
    }

    /// Explains why writes are rejected, and how much free space they need.
    pub(crate) fn read_only_reason(&self) -> String {
        let DiskSpace { free, total } = self.space();
        let floor = self.floor();
        let needed = free_bytes_to_resume(floor);
        if self.context.rocks.is_full() {
            let needed = needed.max(free_bytes_to_reopen(total, floor));
            return format!(
                "a write has failed for lack of disk space: a fast recovery needs {needed} free bytes, \
                 and there are {free}"
            );
        }
        let configured = self.context.config.storage_min_free_disk_space_bytes;
        let min_free = self.min_free_bytes();
        let minimum = if min_free > configured.bytes() {
            format!("the {min_free} bytes that are kept for rewriting data")
        } else {
            format!("{configured} (--storage.minFreeDiskSpaceBytes)")
        };
        format!(
            "free disk space is below {minimum} plus the space for unflushed spans: writes need {needed} free bytes, \
             and there are {free}"
        )
    }

    /// True if the free space is so close to the floor that it must be checked more than once a second.
    pub(crate) fn is_near_floor(&self) -> bool {
        self.space().free.saturating_sub(self.floor()) < LOW_SPACE_MARGIN_BYTES
    }

    /// Returns the free bytes below which writes are rejected: the minimum, plus space for in-memory data that has yet
    /// to be written.
    pub(crate) fn floor(&self) -> u64 {
        self.min_free_bytes().saturating_add(self.unwritten_bytes())
    }

    /// Returns the configured minimum, or the working space of rewrites if that is more.
    pub(crate) fn min_free_bytes(&self) -> u64 {
        let configured = self.context.config.storage_min_free_disk_space_bytes.bytes();
        configured.max(working_bytes(self.store_bytes()))
    }

    fn unwritten_bytes(&self) -> u64 {
        self.context.rocks.memtable_size() + self.heads.memory_bytes() as u64 / MIN_COMPRESSION_RATIO
    }

    /// Returns the space that flushing all memtables takes. Of the WAL, only the records of the heads are written, and
    /// then compacted.
    pub(crate) fn memtable_flush_bytes(&self) -> u64 {
        let rocks = &self.context.rocks;
        let without_wal = rocks
            .memtable_size()
            .saturating_sub(rocks.family_memtable_size(families::WAL));
        without_wal + 2 * self.heads.head_stats().wal_bytes
    }

    pub(crate) fn store_bytes(&self) -> u64 {
        self.store_bytes.load(Ordering::Relaxed)
    }

    /// Overrides the size of the store until the next check.
    #[cfg(test)]
    pub(crate) fn set_store_bytes(&self, bytes: u64) {
        self.store_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Measures the free space now, because a rewrite can take many steps between two checks.
    pub(crate) fn rewrite_space(&self) -> RewriteSpace {
        let measured = (self.context.environment.disk)(&self.context.rocks.directory().data);
        RewriteSpace {
            // The periodic check reports the error.
            disk: measured.unwrap_or_else(|_| self.space()),
            store_bytes: self.store_bytes(),
            min_free_bytes: self.min_free_bytes(),
            unwritten_bytes: self.unwritten_bytes(),
        }
    }

    /// Returns the free space that ingestion does not need, for work that gives it back.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.rewrite_space().spare_bytes()
    }

    /// Returns the space that background work may fill for good: transfers, repairs and derived data.
    pub(crate) fn growth_bytes(&self) -> u64 {
        if self.is_read_only() {
            return 0;
        }
        let thresholds = *self.thresholds.lock();
        let mut space = self.rewrite_space();
        if thresholds.limits.max_bytes > 0 {
            // A transfer can add a lot between two checks.
            space.store_bytes = self.measure_store();
        }
        growth_bytes(space, thresholds)
    }

    pub(crate) fn set_thresholds(&self, thresholds: DeletionThresholds) {
        *self.thresholds.lock() = thresholds;
    }

    fn measure_store(&self) -> u64 {
        let rocks = &self.context.rocks;
        rocks
            .partition_families()
            .iter()
            .map(|name| rocks.family_size(name))
            .sum()
    }

    pub(crate) fn record_borrowed(&self, bytes: u64) {
        self.borrowed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn has_borrowed(&self) -> bool {
        self.borrowed_bytes.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn clear_borrowed(&self) {
        self.borrowed_bytes.store(0, Ordering::Relaxed);
    }

    /// Returns the borrowed space that counts as free, so that a rewrite does not make the node reject writes. It is
    /// limited, because ingestion could otherwise use up the space that the rewrite relies on.
    fn borrowing_credit(&self) -> u64 {
        if self.is_read_only() {
            return 0;
        }
        self.borrowed_bytes
            .load(Ordering::Relaxed)
            .min(self.min_free_bytes() / 3)
    }

    /// Reports a fatal RocksDB error. RocksDB accepts writes again only after it is reopened, so the process exits and
    /// is restarted instead of appearing healthy.
    pub(crate) fn check_rocks(&self) {
        let rocks = &self.context.rocks;
        let Some(error) = rocks.fatal_error().filter(|_| self.failure.borrow().is_none()) else {
            return;
        };
        if error.is_damage() {
            // A compaction may have hit a damaged file. The next start disables compactions and searches for it.
            self.corruption.set_suspect(true);
        }
        tracing::error!(
            error = %error,
            "RocksDB accepts no more writes until it is reopened: this process must exit and be restarted"
        );
        self.failure.send_replace(Some(error.clone()));
    }

    /// Checks the free space, and enters or leaves read-only mode.
    pub(crate) fn check_space(&self) -> Result<DiskSpace, StorageError> {
        let rocks = &self.context.rocks;
        let store_bytes = self.measure_store();
        self.store_bytes.store(store_bytes, Ordering::Relaxed);
        // Read before the free space, because a rewrite clears it after it has given the space back.
        let credit = self.borrowing_credit();
        let path = &rocks.directory().data;
        let mut space = (self.context.environment.disk)(path).map_err(|e| StorageError::Directory(e.to_string()))?;
        let was_full = rocks.is_full();
        let reserve = &rocks.directory().reserve;
        let floor = self.floor();
        let reopen_bytes = free_bytes_to_reopen(space.total, floor);
        let is_quota_exhausted = was_full && space.free >= reopen_bytes && !reserve.can_allocate(reopen_bytes);
        if is_quota_exhausted {
            // The reported free space is not available to this process.
            space.free = 0;
        }
        *self.space.lock() = space;
        let was_read_only = self.is_read_only();
        self.has_had_space.fetch_or(space.free >= floor, Ordering::Relaxed);
        // After a restart, the node would not know about the quota, and would run into it again at once.
        let timeout = self
            .resume_timeout(space.free, reopen_bytes)
            .filter(|_| !is_quota_exhausted);
        let is_rejecting = was_full && rocks.probe_write(timeout).is_err();
        if is_rejecting {
            // Until RocksDB resumes, spans that have moved away cannot be dropped, so adding a node would free nothing.
            reserve.release(RESUME_FREE_BYTES.saturating_sub(space.free));
        }
        let read_only = is_rejecting || is_read_only(space, floor.saturating_sub(credit), was_read_only);
        self.read_only.store(read_only, Ordering::Relaxed);
        if !is_rejecting {
            reserve.fill(space.free.saturating_sub(floor), extra_reserve_bytes(store_bytes));
        }
        match (was_read_only, read_only) {
            (false, true) => tracing::warn!(
                free_bytes = space.free,
                floor_bytes = floor,
                why = %self.read_only_reason(),
                "the disk is nearly full: this node rejects writes"
            ),
            (true, false) => {
                tracing::info!(
                    free_bytes = space.free,
                    "the disk has free space again: this node accepts writes"
                );
            }
            _ => {}
        }
        if (was_read_only || was_full) && !read_only {
            // This includes the merges that failed for lack of space.
            self.merges.plan_all(&self.heads);
        }
        Ok(space)
    }

    /// Returns how long RocksDB may reject writes before it is reopened, or `None` if the node might not start again.
    /// Reopening helps even below the floor, because the rewrites that free space need a RocksDB that accepts writes.
    pub(crate) fn resume_timeout(&self, free: u64, reopen_bytes: u64) -> Option<Duration> {
        if free >= reopen_bytes {
            Some(RESUME_TIMEOUT)
        } else if !self.context.rocks.directory().reserve.can_afford_restart(free) {
            None
        } else if self.has_had_space.load(Ordering::Relaxed) {
            Some(LOW_SPACE_RESUME_TIMEOUT)
        } else {
            Some(REPEATED_RESUME_TIMEOUT)
        }
    }

    /// Waits until the store can accept no more writes without being reopened, and returns the cause.
    pub(crate) async fn wait_for_failure(&self) -> StorageError {
        let mut failure = self.failure.subscribe();
        let failed = failure.wait_for(Option::is_some).await;
        failed
            .ok()
            .and_then(|failure| failure.clone())
            .unwrap_or(StorageError::Closed)
    }
}

/// Returns the free space with which a RocksDB that keeps rejecting writes is reopened soon. A small disk may never
/// have enough for it to resume by itself.
fn free_bytes_to_reopen(disk_bytes: u64, floor: u64) -> u64 {
    floor.saturating_add(disk_bytes / 10).min(RESUME_FREE_BYTES)
}

/// Returns the space that is reserved so that RocksDB can resume on a completely full disk. For a small store, that
/// would be too large a share of the disk.
fn extra_reserve_bytes(store_bytes: u64) -> u64 {
    let bytes = working_bytes(store_bytes);
    if bytes >= RESUME_FREE_BYTES { bytes } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_store_is_reopened_with_less_free_space() {
        assert_eq!(free_bytes_to_reopen(100 << 20, 10 << 20), 20 << 20);
        assert_eq!(free_bytes_to_reopen(4 << 40, 10 << 20), RESUME_FREE_BYTES);
    }

    #[test]
    fn large_store_reserves_the_space_to_resume() {
        assert_eq!(extra_reserve_bytes(1 << 30), 0);
        assert!(extra_reserve_bytes(3_000_000_000) >= RESUME_FREE_BYTES);
        assert_eq!(extra_reserve_bytes(4 << 40), 192 << 20);
    }
}
