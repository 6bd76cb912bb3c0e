//! The metadata store of a standalone node, which is its own leader and has the only replica.

use super::{MetadataError, MetadataStore, ReplicaHealth};
use common_cluster::{ClusterCommand, ClusterState, ErasureAdmin, NodeId, NodeTenantUsage, STANDALONE_NODE, SlotSet};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use common_server::tenancy::TenantNameStore;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::Engine;
use vtstorage_raft::ProposeError;

/// Keeps the state in one synced record next to the spans.
pub struct LocalMetadataStore {
    engine: Arc<Engine>,
}

impl LocalMetadataStore {
    pub fn new(engine: Arc<Engine>) -> Arc<Self> {
        Arc::new(Self { engine })
    }
}

#[boxed_async]
impl MetadataStore for LocalMetadataStore {
    fn node_id(&self) -> NodeId {
        STANDALONE_NODE
    }

    fn is_leader(&self) -> bool {
        true
    }

    fn term(&self) -> u64 {
        0
    }

    fn state(&self) -> Option<Arc<ClusterState>> {
        Some(self.engine.standalone_state())
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.engine.standalone_states()
    }

    async fn newest_state(&self) -> Result<Arc<ClusterState>, MetadataError> {
        Ok(self.engine.standalone_state())
    }

    async fn propose(&self, command: ClusterCommand) -> Result<u64, MetadataError> {
        let applied = self.engine.apply_standalone(command).await?;
        Ok(applied.map_err(ProposeError::Rejected)?)
    }

    fn pending_import(&self) -> Option<Arc<ClusterState>> {
        None
    }

    fn live_nodes(&self) -> Vec<NodeId> {
        vec![STANDALONE_NODE]
    }

    fn erasure_peers(&self) -> Vec<Arc<dyn ErasureAdmin>> {
        Vec::new()
    }

    async fn tenant_usage(&self, _: NodeId, tenants: Vec<TenantId>) -> Result<Option<NodeTenantUsage>, StorageError> {
        Ok(Some(NodeTenantUsage {
            tenants: self.engine.tenant_usage(tenants).await?,
            is_settled: true,
        }))
    }

    fn replica_health(&self, day: Date) -> ReplicaHealth {
        let range = day.time_range();
        if self.engine.has_corruption_in(range, None) {
            ReplicaHealth::Damaged
        } else {
            ReplicaHealth::Healthy
        }
    }

    /// The command that closes a partition has already waited for the writes to it.
    async fn wait_for_in_flight_writes(&self, _: &ClusterState) -> Result<(), MetadataError> {
        Ok(())
    }

    async fn sync_from_replicas(&self, _: RangeInclusive<Date>, _: &SlotSet) -> Result<(), WriteError> {
        Ok(())
    }
}

#[boxed_async]
impl TenantNameStore for LocalMetadataStore {
    fn cached_name(&self, tenant: TenantId) -> Option<String> {
        self.engine.standalone_state().tenant_names.get(tenant)
    }

    async fn newest_name(&self, tenant: TenantId) -> Option<String> {
        self.cached_name(tenant)
    }

    async fn bind(&self, tenant: TenantId, name: &str) -> Result<Option<String>, WriteError> {
        let name = name.to_owned();
        self.propose(ClusterCommand::BindTenantName { tenant, name }).await?;
        Ok(self.cached_name(tenant))
    }
}
