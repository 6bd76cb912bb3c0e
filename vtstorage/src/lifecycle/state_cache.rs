//! Caches a value that is derived from the cluster state. Jobs take dozens of snapshots per second, and their contexts
//! scan all slots, although the state rarely changes.

use common_cluster::ClusterState;
use parking_lot::Mutex;
use std::sync::Arc;

/// The result of a function for the state that it was last called with.
pub(super) struct DerivedStateCache<T> {
    derive: fn(&ClusterState) -> T,
    /// Holding the state keeps it from being changed in place, and its address from being reused.
    latest: Mutex<Option<(Arc<ClusterState>, T)>>,
}

impl<T: Clone> DerivedStateCache<T> {
    pub(super) fn new(derive: fn(&ClusterState) -> T) -> Self {
        Self {
            derive,
            latest: Mutex::new(None),
        }
    }

    pub(super) fn get(&self, state: &Arc<ClusterState>) -> T {
        let mut latest = self.latest.lock();
        if let Some((cached_state, value)) = latest.as_ref()
            && Arc::ptr_eq(cached_state, state)
        {
            return value.clone();
        }
        let value = (self.derive)(state);
        *latest = Some((state.clone(), value.clone()));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ClusterId, ClusterSettings};

    #[test]
    fn a_value_is_reused_until_the_state_changes() {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 4,
            retention_seconds: 1,
        };
        let mut state = Arc::new(ClusterState::new(ClusterId(1), settings));
        let cache = DerivedStateCache::new(|state| Arc::new(state.settings.retention_seconds));
        let first = cache.get(&state);
        assert!(Arc::ptr_eq(&first, &cache.get(&state)));

        Arc::make_mut(&mut state).settings.retention_seconds = 2;
        assert_eq!(*cache.get(&state), 2);
    }
}
