//! The store's copy of the [`EpochGroups`]. New groups take effect only after they have been persisted.

use crate::store::policy::epoch_groups::EpochGroups;
use common_cluster::ClusterState;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

#[derive(Debug, Default)]
pub(crate) struct EpochGroupControl {
    state: RwLock<EpochGroupState>,
    /// Held while groups are persisted, so that older ones cannot overwrite newer ones.
    write_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct EpochGroupState {
    /// Version of the newest cluster state that was applied.
    version: u64,
    newest: Arc<EpochGroups>,
    /// The same `Arc` as `newest`, unless that has not been persisted yet.
    active: Arc<EpochGroups>,
}

impl EpochGroupControl {
    pub(crate) fn active(&self) -> Arc<EpochGroups> {
        self.state.read().active.clone()
    }

    /// Sets the groups that were read from the disk.
    pub(crate) fn recover(&self, groups: EpochGroups) {
        let mut known = self.state.write();
        known.active = Arc::new(groups);
        known.newest = known.active.clone();
    }

    /// Records the groups of a cluster state, unless a later one is known. Does not access the disk.
    pub(crate) fn follow(&self, state: &ClusterState) {
        if self.state.read().version >= state.version {
            return;
        }
        let groups = EpochGroups::from_state(state);
        let mut known = self.state.write();
        if known.version < state.version {
            known.version = state.version;
            if *known.newest != groups {
                known.newest = Arc::new(groups);
            }
        }
    }

    /// Activates the newest groups, after `write` has stored them. Does nothing if they are active already.
    pub(crate) fn activate(
        &self,
        write: impl FnOnce(&EpochGroups) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if self.pending().is_none() {
            return Ok(());
        }
        let _write_guard = self.write_lock.lock();
        if let Some(groups) = self.pending() {
            write(&groups)?;
            self.state.write().active = groups;
        }
        Ok(())
    }

    fn pending(&self) -> Option<Arc<EpochGroups>> {
        let known = self.state.read();
        (!Arc::ptr_eq(&known.newest, &known.active)).then(|| known.newest.clone())
    }
}
