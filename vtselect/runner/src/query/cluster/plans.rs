//! Caches the read plan for all slots until the cluster changes, because most queries use the same one. A query for a
//! subset of the slots goes to the same nodes, which have often just searched for the requested traces.

use common_cluster::{ClusterState, Extent, NodeId, ReadPlan, plan_reads};
use parking_lot::Mutex;
use std::sync::Arc;

/// Cache of the most recent read plan for all slots.
#[derive(Default)]
pub(super) struct ReadPlanCache(Mutex<Option<CachedReadPlan>>);

/// A read plan and the inputs that it was computed from.
struct CachedReadPlan {
    state: Arc<ClusterState>,
    usable: Vec<NodeId>,
    plan: Arc<ReadPlan>,
}

impl ReadPlanCache {
    /// Like [`plan_reads`], but uses the cached plan if `extent` covers whole slots.
    pub(super) fn plan_for_extent(
        &self,
        state: &Arc<ClusterState>,
        extent: &Extent,
        is_usable: impl Fn(NodeId) -> bool,
    ) -> ReadPlan {
        match extent.whole_slots() {
            Some(slots) => self.plan_for_all(state, is_usable).within(slots),
            None => plan_reads(state, extent, is_usable),
        }
    }

    /// Returns the read plan for all slots and epochs, recomputing it if its inputs have changed.
    fn plan_for_all(&self, state: &Arc<ClusterState>, is_usable: impl Fn(NodeId) -> bool) -> Arc<ReadPlan> {
        let usable: Vec<NodeId> = state.members.keys().copied().filter(|id| is_usable(*id)).collect();
        let mut last = self.0.lock();
        let is_current = |cached: &&CachedReadPlan| Arc::ptr_eq(&cached.state, state) && cached.usable == usable;
        if let Some(cached) = last.as_ref().filter(is_current) {
            return cached.plan.clone();
        }
        let can_read = |id| usable.contains(&id);
        let plan = Arc::new(plan_reads(state, &Extent::all(state.settings.slots), can_read));
        *last = Some(CachedReadPlan {
            state: state.clone(),
            usable,
            plan: plan.clone(),
        });
        plan
    }
}
