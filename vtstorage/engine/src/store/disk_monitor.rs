//! Watches the free disk space and the health of RocksDB, which decide whether the store can accept writes.

use crate::store::control::context::StoreContext;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::control::merges::MergeControl;
use crate::store::disk::rocks::RESUME_FREE_BYTES;
use crate::store::memory::heads::HeadManager;
use crate::store::policy::disk_floor::is_read_only;
use crate::store::setup::disk_space::DiskSpace;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;

/// The margin above the floor that counts as near. A disk cannot write more than this within a second.
const LOW_SPACE_MARGIN_BYTES: u64 = 1 << 30;
/// Spans take at most their memory in heads, divided by this, once they are in blocks.
const MIN_COMPRESSION_RATIO: u64 = 2;

/// The state of the disk as of the last check.
#[derive(Debug)]
pub(crate) struct DiskMonitor {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    merges: Arc<MergeControl>,
    corruption: Arc<CorruptionTracker>,
    space: Mutex<DiskSpace>,
    read_only: AtomicBool,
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
            read_only: AtomicBool::default(),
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

    /// True if the free space is so close to the floor that it must be checked more than once a second.
    pub(crate) fn is_near_floor(&self) -> bool {
        self.space().free.saturating_sub(self.floor()) < LOW_SPACE_MARGIN_BYTES
    }

    /// Returns the free bytes below which writes are rejected: the configured minimum, plus space for in-memory data
    /// that has yet to be written.
    pub(crate) fn floor(&self) -> u64 {
        let floor = self.context.config.storage_min_free_disk_space_bytes.bytes();
        let unwritten = self.context.rocks.memtable_size() + self.heads.memory_bytes() as u64 / MIN_COMPRESSION_RATIO;
        floor.saturating_add(unwritten)
    }

    /// Reports a fatal RocksDB error. RocksDB accepts writes again only after it is reopened, so the process exits and
    /// is restarted instead of appearing healthy.
    pub(crate) fn check_rocks(&self) {
        let rocks = &self.context.rocks;
        let Some(error) = rocks.fatal_error().filter(|_| self.failure.borrow().is_none()) else {
            return;
        };
        if error.is_corruption() {
            // A compaction hit a corrupt file. The next start disables compactions and searches for it.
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
        let path = &rocks.directory().data;
        let mut space = (self.context.environment.disk)(path).map_err(|e| StorageError::Directory(e.to_string()))?;
        let was_full = rocks.is_full();
        if was_full && space.free >= RESUME_FREE_BYTES && !rocks.directory().reserve.can_allocate(RESUME_FREE_BYTES) {
            // A quota is exhausted: the reported free space is not available to this process.
            space.free = 0;
        }
        *self.space.lock() = space;
        let floor = self.floor();
        let was_read_only = self.is_read_only();
        let is_rejecting = was_full && rocks.probe_write(space.free).is_err();
        let read_only = is_rejecting || is_read_only(space, floor, was_read_only);
        self.read_only.store(read_only, Ordering::Relaxed);
        rocks.directory().reserve.fill(space.free.saturating_sub(floor));
        match (was_read_only, read_only) {
            (false, true) => tracing::warn!(
                free_bytes = space.free,
                floor_bytes = floor,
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
