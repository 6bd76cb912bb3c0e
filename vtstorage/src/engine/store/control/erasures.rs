//! The erasures that the store knows of, and their doors. It persists nothing.

use common::cluster::{ErasureId, ErasureProgress, ErasureStep};
use common::erasure::{Doors, ErasureList};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Erasures {
    /// Whoever stores what has come holds this shared, from judging it until it is in a head or among the hints. So once doors are
    /// closed, a span is either there already, where a pass finds it, or has met them
    pub(crate) doors: RwLock<Arc<Doors>>,
    /// Held by whoever changes the records of erasures on the disk, until memory says the same
    pub(crate) changing: Mutex<()>,
    /// A query has begun since a pass looked last
    pub(crate) has_queries: AtomicBool,
    known: Mutex<BTreeMap<ErasureId, Known>>,
}

#[derive(Debug, Default)]
struct Known {
    progress: ErasureProgress,
    /// Once its doors are closed
    list: Option<Arc<ErasureList>>,
}

impl Erasures {
    /// The doors as they are now, for who stores nothing.
    pub(crate) fn doors(&self) -> Arc<Doors> {
        self.doors.read().clone()
    }

    /// Has the doors go by the lists that are known now. Waits for the writes that have passed the former ones.
    pub(crate) fn renew_doors(&self) {
        let lists: Vec<_> = self.known.lock().values().filter_map(|of| of.list.clone()).collect();
        let doors = Arc::new(Doors::of(&lists));
        let former = std::mem::replace(&mut *self.doors.write(), doors);
        // Freed outside of the lock: it may be much.
        drop(former);
    }

    pub(crate) fn insert(&self, id: ErasureId, progress: ErasureProgress, list: Option<Arc<ErasureList>>) {
        self.known.lock().insert(id, Known { progress, list });
    }

    pub(crate) fn remove(&self, id: ErasureId) {
        self.known.lock().remove(&id);
    }

    pub(crate) fn list(&self, id: ErasureId) -> Option<Arc<ErasureList>> {
        self.known.lock().get(&id)?.list.clone()
    }

    /// `None` where the store has no list of it.
    pub(crate) fn step(&self, id: ErasureId) -> Option<ErasureStep> {
        self.known.lock().get(&id).map(|known| known.progress.step)
    }

    pub(crate) fn progress(&self) -> BTreeMap<ErasureId, ErasureProgress> {
        let known = self.known.lock();
        known.iter().map(|(id, known)| (*id, known.progress.clone())).collect()
    }

    /// Changes what is said of those that are known.
    pub(crate) fn tell(&self, ids: &[ErasureId], change: impl Fn(&mut ErasureProgress)) {
        let mut known = self.known.lock();
        for id in ids {
            if let Some(known) = known.get_mut(id) {
                change(&mut known.progress);
            }
        }
    }
}
