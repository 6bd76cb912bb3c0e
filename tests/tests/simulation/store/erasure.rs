//! Erasure on a simulated node. The store applies a request as soon as it sees it in the cluster state, so only the
//! report of its progress takes time.

use super::{DiskChange, SimStore};
use common_cluster::{ClusterCommand, ClusterState, ErasureChange, ErasureId, ErasureStage};
use common_model::erasure::ErasureList;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use vtstorage_raft::ClusterNode;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl SimStore {
    pub(super) fn apply_erasures(&self, state: &ClusterState) {
        for erasure in state.erasures.active() {
            let request = &erasure.request;
            if !self.has_applied(request.id) {
                let list = ErasureList::parse(request.reason.as_bytes()).expect("the request carries its list");
                self.apply_changes([DiskChange::Erase(request.id, list.traces())]);
            }
        }
    }

    fn has_applied(&self, id: ErasureId) -> bool {
        self.disk.lock().live.erasures.contains(&id)
    }

    /// Reports the requests that this node has completed, and finishes those that all live nodes have.
    pub async fn report_erasures(self, cluster: Arc<ClusterNode>) {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Some(change) = self.next_erasure_change(&cluster) {
                self.sync().await;
                // After a failure, the next iteration finds the same change.
                let _ = cluster.propose(ClusterCommand::Erase(change)).await;
            }
        }
    }

    fn next_erasure_change(&self, cluster: &ClusterNode) -> Option<ErasureChange> {
        let state = cluster.state().filter(|state| !state.erasures.is_empty())?;
        let node = cluster.id();
        let live = cluster.live_nodes();
        if !live.contains(&node) {
            return None;
        }
        let unreported = state
            .erasures
            .active()
            .filter(|erasure| !erasure.done_by.contains(&node) && self.has_applied(erasure.request.id));
        let ids: Vec<ErasureId> = unreported.map(|erasure| erasure.request.id).collect();
        if !ids.is_empty() {
            return Some(ErasureChange::DoneBy { node, ids });
        }
        let mut unfinished = state
            .erasures
            .active()
            .filter(|erasure| erasure.stage == ErasureStage::Erasing);
        let done = unfinished.find(|erasure| live.iter().all(|id| erasure.done_by.contains(id)))?;
        Some(ErasureChange::Finish(done.request.id))
    }
}
