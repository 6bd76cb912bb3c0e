//! The store's current view of read-only and downsampled partitions.

use crate::store::disk::rocks::RocksStore;
use crate::store::policy::variants::VariantSnapshot;
use common_cluster::DownsamplingState;
use common_model::date::Date;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;

/// Holds the current `VariantSnapshot` and the downsampling state of a standalone store.
#[derive(Debug, Default)]
pub(crate) struct VariantControl {
    state: RwLock<VariantControlState>,
    /// Held while the set of permanently downsampled days is persisted, until `state` matches it.
    pub(crate) write_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct VariantControlState {
    variants: Arc<VariantSnapshot>,
    /// Version of the cluster state that `variants` comes from; 0 in a standalone store.
    version: u64,
    /// The downsampling state of a standalone store, which applies until a cluster has imported it.
    standalone: Option<Arc<DownsamplingState>>,
}

impl VariantControl {
    pub(crate) fn get(&self) -> Arc<VariantSnapshot> {
        self.state.read().variants.clone()
    }

    /// Applies a cluster state, unless a later one has already been applied.
    pub(crate) fn follow(&self, version: u64, cluster_state: &Arc<DownsamplingState>) {
        if self.state.read().version >= version {
            return;
        }
        let mut state = self.state.write();
        if state.version >= version {
            return;
        }
        let downsampling = match state.standalone.as_ref().filter(|_| cluster_state.attempts == 0) {
            None => cluster_state.clone(),
            // The cluster decides from the start which partitions are read-only, because all replicas must accept the
            // same spans.
            Some(standalone) => Arc::new(DownsamplingState {
                days: standalone.days.clone(),
                attempts: standalone.attempts,
                reopened: standalone.reopened.clone(),
                ..DownsamplingState::clone(cluster_state)
            }),
        };
        state.version = version;
        if !Arc::ptr_eq(&state.variants.downsampling, &downsampling) {
            Arc::make_mut(&mut state.variants).downsampling = downsampling;
        }
    }

    pub(crate) fn set_standalone_state(&self, standalone: Option<Arc<DownsamplingState>>) {
        let mut state = self.state.write();
        if let Some(standalone) = standalone.as_ref().filter(|_| state.version == 0) {
            Arc::make_mut(&mut state.variants).downsampling = standalone.clone();
        }
        state.standalone = standalone;
    }

    pub(crate) fn set_permanently_downsampled(&self, days: std::collections::BTreeSet<Date>) {
        Arc::make_mut(&mut self.state.write().variants).permanently_downsampled = days;
    }
}

/// True if any row may belong to a hidden variant. It is not enough that the cluster state lists no downsampled
/// partition, because it may have lost track of one.
pub(crate) fn has_variants(variants: &VariantSnapshot, rocks: &RocksStore) -> bool {
    variants.first_untouched_day() > Date::MIN || rocks.directory().may_have_variants()
}
