//! In-memory state of the store's erasure requests and their tombstones. This module persists nothing.

use common_cluster::{ErasureId, ErasureProgress, ErasureStep};
use common_model::erasure::{ErasureList, TombstoneSet};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The progress, erasure list and tombstones of each erasure request that the store knows.
#[derive(Debug, Default)]
pub(crate) struct ErasureControl {
    /// Writers hold this lock shared from checking incoming spans until they are in a head or stored as hints. So once
    /// tombstones are installed, a span is either already stored, where the erasure pass finds it, or is checked
    /// against them.
    tombstones: RwLock<Arc<TombstoneSet>>,
    tracked: Mutex<BTreeMap<ErasureId, TrackedErasure>>,
}

#[derive(Debug, Default)]
struct TrackedErasure {
    progress: ErasureProgress,
    /// Set once the tombstones of the request are installed.
    list: Option<Arc<ErasureList>>,
}

impl ErasureControl {
    /// Returns the current tombstones, for callers that do not store spans.
    pub(crate) fn tombstones(&self) -> Arc<TombstoneSet> {
        self.tombstones.read().clone()
    }

    /// Returns the current tombstones, for callers that store spans. They must hold the guard until the spans are
    /// stored.
    pub(crate) fn lock_tombstones(&self) -> RwLockReadGuard<'_, Arc<TombstoneSet>> {
        self.tombstones.read()
    }

    /// Waits for the writes that are in flight, and blocks further ones until the guard is dropped.
    pub(crate) fn pause_writes(&self) -> RwLockWriteGuard<'_, Arc<TombstoneSet>> {
        self.tombstones.write()
    }

    /// Rebuilds the tombstones from the current lists. Waits for writes that were checked against the previous
    /// tombstones.
    pub(crate) fn rebuild_tombstones(&self) {
        let lists: Vec<_> = self
            .tracked
            .lock()
            .values()
            .filter_map(|erasure| erasure.list.clone())
            .collect();
        let tombstones = Arc::new(TombstoneSet::from_lists(&lists));
        let previous = std::mem::replace(&mut *self.tombstones.write(), tombstones);
        // Dropped outside the lock, because it may be large.
        drop(previous);
    }

    pub(crate) fn insert(&self, id: ErasureId, progress: ErasureProgress, list: Option<Arc<ErasureList>>) {
        self.tracked.lock().insert(id, TrackedErasure { progress, list });
    }

    pub(crate) fn remove(&self, id: ErasureId) {
        self.tracked.lock().remove(&id);
    }

    pub(crate) fn list(&self, id: ErasureId) -> Option<Arc<ErasureList>> {
        self.tracked.lock().get(&id)?.list.clone()
    }

    /// Returns `None` if the store has no list for this request.
    pub(crate) fn step(&self, id: ErasureId) -> Option<ErasureStep> {
        self.tracked.lock().get(&id).map(|tracked| tracked.progress.step)
    }

    /// True if the request's pass has finished, but left damaged files unchanged.
    pub(crate) fn has_skipped_files(&self, id: ErasureId) -> bool {
        let tracked = self.tracked.lock();
        let progress = tracked.get(&id).map(|tracked| &tracked.progress);
        progress.is_some_and(|progress| progress.step == ErasureStep::Clean && progress.last_error.is_some())
    }

    pub(crate) fn progress(&self) -> BTreeMap<ErasureId, ErasureProgress> {
        let tracked = self.tracked.lock();
        tracked
            .iter()
            .map(|(id, tracked)| (*id, tracked.progress.clone()))
            .collect()
    }

    /// Updates the progress of the given requests, skipping unknown ids.
    pub(crate) fn update_progress(&self, ids: &[ErasureId], change: impl Fn(&mut ErasureProgress)) {
        let mut tracked = self.tracked.lock();
        for id in ids {
            if let Some(tracked) = tracked.get_mut(id) {
                change(&mut tracked.progress);
            }
        }
    }
}
