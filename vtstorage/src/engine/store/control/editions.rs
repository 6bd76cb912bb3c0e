//! What the store knows of closed and thinned days.

use crate::engine::store::policy::editions::Editions;
use common::cluster::Keeping;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct EditionControl {
    now: RwLock<Known>,
    /// Held by who writes down the store's own record or the days that are thinned for good, until `now` says the same
    pub(crate) writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Known {
    editions: Arc<Editions>,
    /// Of the cluster's state that they are of; 0 in a store that is alone
    version: u64,
    /// What a store goes by while it is alone, until a cluster has taken it over
    own: Option<Arc<Keeping>>,
}

impl EditionControl {
    pub(crate) fn get(&self) -> Arc<Editions> {
        self.now.read().editions.clone()
    }

    pub(crate) fn own(&self) -> Option<Arc<Keeping>> {
        self.now.read().own.clone()
    }

    /// Goes by a state of the cluster, unless it has gone by a later one.
    pub(crate) fn follow(&self, version: u64, agreed: &Arc<Keeping>) {
        if self.now.read().version >= version {
            return;
        }
        let mut now = self.now.write();
        if now.version >= version {
            return;
        }
        let keeping = match now.own.as_ref().filter(|_| agreed.attempts == 0) {
            None => agreed.clone(),
            // Which days are closed is the cluster's matter from the start, as all replicas must take the same.
            Some(own) => Arc::new(Keeping {
                days: own.days.clone(),
                attempts: own.attempts,
                ..Keeping::clone(agreed)
            }),
        };
        now.version = version;
        if !Arc::ptr_eq(&now.editions.keeping, &keeping) {
            Arc::make_mut(&mut now.editions).keeping = keeping;
        }
    }

    pub(crate) fn set_own(&self, own: Option<Arc<Keeping>>) {
        let mut now = self.now.write();
        if let Some(own) = own.as_ref().filter(|_| now.version == 0) {
            Arc::make_mut(&mut now.editions).keeping = own.clone();
        }
        now.own = own;
    }

    pub(crate) fn set_thinned_for_good(&self, days: std::collections::BTreeSet<u32>) {
        Arc::make_mut(&mut self.now.write().editions).thinned_for_good = days;
    }
}
