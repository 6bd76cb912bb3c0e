//! The view of the metadata store that tiering needs.

use super::TieringError;
use crate::lifecycle::metadata_store::MetadataStore;
use crate::lifecycle::state_cache::DerivedStateCache;
use common_cluster::{
    ClusterCommand, ClusterState, DownsamplingChange, ErasureRegistry, Extent, NodeId, PartitionReopening, SlotSet,
    TieringChange, TieringContext, TieringState, plan_whole_trace_reads,
};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A consistent view of the tiering metadata.
pub(super) struct TieringSnapshot {
    pub(super) state: Arc<ClusterState>,
    pub(super) tiering: Arc<TieringState>,
    pub(super) context: TieringContext,
    pub(super) erasures: Arc<ErasureRegistry>,
    /// Identifies this store in the same way as [`common_cluster::TieringFolder::store`].
    pub(super) store: String,
}

impl TieringSnapshot {
    /// True if a tenant's spans of this day have left its trash, and are not protected until a takeover.
    pub(super) fn may_delete_tenant_day(&self, tenant: TenantId, day: Date) -> bool {
        let first_stored_day = match self.state.tenants.get(tenant) {
            Some(retention) => retention.first_stored_day(),
            None => self.state.trash.first_stored_day(self.state.oldest_day),
        };
        day < first_stored_day && !self.tiering.is_in_foreign_folder(day)
    }

    /// Assigns the slots of a partition to nodes for upload. Each node gets the slots that it usually serves queries
    /// for.
    pub(super) fn upload_assignments(&self) -> BTreeMap<NodeId, SlotSet> {
        let reads = plan_whole_trace_reads(&self.state, &Extent::all(self.state.settings.slots), |_| true);
        let assignments = reads.nodes.into_iter();
        assignments.map(|(node, extent)| (node, extent.slot_set())).collect()
    }
}

/// Reads and commits the tiering metadata.
pub(super) struct TieringMetadata {
    pub(super) store: Arc<dyn MetadataStore>,
    /// Identifies the data directory in the bucket while it has no cluster id.
    pub(super) standalone_name: String,
    context_cache: DerivedStateCache<TieringContext>,
}

impl TieringMetadata {
    pub(super) fn new(store: Arc<dyn MetadataStore>, standalone_name: String) -> Self {
        Self {
            store,
            standalone_name,
            context_cache: DerivedStateCache::new(TieringContext::from_state),
        }
    }

    /// True if this node has cold partitions that its cluster has not imported yet.
    pub(super) fn has_pending_import(&self) -> bool {
        let pending_import = self.store.pending_import();
        pending_import.is_some_and(|local| local.tiering.folder.is_some())
    }

    /// Returns the metadata as this node knows it, or `None` before the node has joined a cluster.
    pub(super) fn try_snapshot(&self) -> Option<TieringSnapshot> {
        self.store.state().map(|state| self.snapshot_from_state(state))
    }

    /// Like [`Self::try_snapshot`], for callers that have already seen a state.
    pub(super) fn snapshot(&self) -> Result<TieringSnapshot, TieringError> {
        Ok(self.snapshot_from_state(self.store.require_state()?))
    }

    /// Returns a snapshot that includes all changes committed before the call.
    pub(super) async fn latest_snapshot(&self) -> Result<TieringSnapshot, TieringError> {
        Ok(self.snapshot_from_state(self.store.newest_state().await?))
    }

    /// Returns the value of [`TieringSnapshot::store`].
    pub(super) fn store_name(&self, state: &ClusterState) -> String {
        if state.is_standalone() {
            self.standalone_name.clone()
        } else {
            state.cluster.to_string()
        }
    }

    fn snapshot_from_state(&self, state: Arc<ClusterState>) -> TieringSnapshot {
        TieringSnapshot {
            tiering: state.tiering.clone(),
            context: self.context_cache.get(&state),
            erasures: state.erasures.clone(),
            store: self.store_name(&state),
            state,
        }
    }

    /// Commits a change, and returns once it is committed.
    pub(super) async fn commit(&self, change: TieringChange) -> Result<(), TieringError> {
        Ok(self.store.commit(ClusterCommand::Tiering(change)).await?)
    }

    pub(super) async fn commit_downsampling(&self, change: DownsamplingChange) -> Result<(), TieringError> {
        Ok(self.store.commit(ClusterCommand::Downsampling(change)).await?)
    }

    pub(super) async fn reopen_final(&self, reopening: PartitionReopening) -> Result<(), TieringError> {
        let command = ClusterCommand::ReopenFinalPartitions(reopening);
        Ok(self.store.commit_for_admin(command).await?)
    }

    pub(super) async fn reopen(&self, reopening: PartitionReopening) -> Result<(), TieringError> {
        let command = ClusterCommand::ReopenPartitions(reopening);
        Ok(self.store.commit_for_admin(command).await?)
    }
}
