//! The store's copy of the [`EpochGroups`]. New groups take effect only once they are written down.

use crate::engine::error::StorageError;
use crate::engine::store::policy::epoch_groups::EpochGroups;
use common::cluster::ClusterState;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct EpochGroupControl {
    known: RwLock<KnownGroups>,
    /// Held while groups are written down, so that older ones cannot overwrite newer ones
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct KnownGroups {
    /// Of the newest cluster state that was followed
    version: u64,
    newest: Arc<EpochGroups>,
    /// The same `Arc` as `newest`, unless that is still to be written down
    active: Arc<EpochGroups>,
}

impl EpochGroupControl {
    pub(crate) fn active(&self) -> Arc<EpochGroups> {
        self.known.read().active.clone()
    }

    /// Sets the groups that were read from the disk.
    pub(crate) fn recover(&self, groups: EpochGroups) {
        let mut known = self.known.write();
        known.active = Arc::new(groups);
        known.newest = known.active.clone();
    }

    /// Notes a cluster state, unless a later one is known. Does not touch the disk.
    pub(crate) fn follow(&self, state: &ClusterState) {
        if self.known.read().version >= state.version {
            return;
        }
        let groups = EpochGroups::from_state(state);
        let mut known = self.known.write();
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
        let _writing = self.writing.lock();
        if let Some(groups) = self.pending() {
            write(&groups)?;
            self.known.write().active = groups;
        }
        Ok(())
    }

    fn pending(&self) -> Option<Arc<EpochGroups>> {
        let known = self.known.read();
        (!Arc::ptr_eq(&known.newest, &known.active)).then(|| known.newest.clone())
    }
}
