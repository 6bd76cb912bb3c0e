//! The metadata store of a cluster member.

use super::{MetadataError, MetadataStore, ReplicaHealth};
use crate::lifecycle::epochs::EpochTracker;
use crate::transfer::{AntiEntropySync, PeerLookup};
use common_cluster::{ClusterCommand, ClusterState, ErasureAdmin, NodeId, NodeTenantUsage, SlotSet};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::Engine;
use vtstorage_raft::ClusterNode;

/// Maximum time to wait until writes under sealed epochs have finished.
const WRITE_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a node's usage report. An admin request collects usage twice, and `vtctl` waits for ten seconds.
const USAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Replicates the state with Raft.
pub(crate) struct RaftMetadataStore {
    pub(crate) engine: Arc<Engine>,
    pub(crate) cluster: Arc<ClusterNode>,
    pub(crate) route: PeerLookup,
    pub(crate) epochs: EpochTracker,
    pub(crate) anti_entropy: AntiEntropySync,
}

impl RaftMetadataStore {
    /// The engine otherwise follows with a delay, and a job must not delete or upload a variant on the basis of a state
    /// that is newer than the engine's views.
    fn pass_to_engine(&self, state: Arc<ClusterState>) -> Arc<ClusterState> {
        self.engine.apply_downsampling_state(state.version, &state.downsampling);
        state
    }
}

#[boxed_async]
impl MetadataStore for RaftMetadataStore {
    fn node_id(&self) -> NodeId {
        self.cluster.id()
    }

    fn is_leader(&self) -> bool {
        self.cluster.consensus().is_leader
    }

    fn term(&self) -> u64 {
        self.cluster.consensus().term
    }

    fn state(&self) -> Option<Arc<ClusterState>> {
        self.cluster.state().map(|state| self.pass_to_engine(state))
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.cluster.states()
    }

    async fn newest_state(&self) -> Result<Arc<ClusterState>, MetadataError> {
        Ok(self.pass_to_engine(self.cluster.newest_state().await?))
    }

    async fn propose(&self, command: ClusterCommand) -> Result<u64, MetadataError> {
        Ok(self.cluster.propose(command).await?.applied.version)
    }

    fn pending_import(&self) -> Option<Arc<ClusterState>> {
        Some(self.engine.standalone_state())
    }

    fn live_nodes(&self) -> Vec<NodeId> {
        self.cluster.live_nodes()
    }

    fn erasure_peers(&self) -> Vec<Arc<dyn ErasureAdmin>> {
        let peers = self.live_nodes().into_iter().filter(|id| *id != self.node_id());
        peers.filter_map(|id| (self.route)(id)?.erasure_admin()).collect()
    }

    async fn tenant_usage(
        &self,
        node: NodeId,
        tenants: Vec<TenantId>,
    ) -> Result<Option<NodeTenantUsage>, StorageError> {
        let Some(node) = (self.route)(node) else {
            return Ok(None);
        };
        let response = timeout(USAGE_REPORT_TIMEOUT, node.tenant_usage(tenants)).await;
        Ok(response.ok().and_then(Result::ok))
    }

    fn future_days(&self) -> u32 {
        self.cluster.future_days()
    }

    fn replica_health(&self, _: Date) -> ReplicaHealth {
        match self.cluster.replication_status() {
            Some(status) if status.has_all_replicas() => ReplicaHealth::Healthy,
            Some(status) if status.unreachable.is_empty() && status.lost.is_empty() && status.to_repair.is_empty() => {
                ReplicaHealth::CatchingUp
            }
            _ => ReplicaHealth::Damaged,
        }
    }

    async fn wait_for_in_flight_writes(&self, state: &ClusterState) -> Result<(), MetadataError> {
        self.epochs.on_state_applied(state);
        // A redirected hint is written under an epoch that is not sealed. From here on, the engine rejects it if the
        // caller's job covers its partition.
        self.engine.follow_stored_days(state);
        self.engine.wait_for_admitted_writes().await?;
        if self.epochs.wait_until_drained(state.sealed, WRITE_DRAIN_TIMEOUT).await {
            Ok(())
        } else {
            Err(MetadataError::WritesInFlight)
        }
    }

    async fn sync_from_replicas(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<(), WriteError> {
        let spans = self.anti_entropy.sync_from_replicas(days, slots).await?;
        if spans > 0 {
            tracing::info!(
                spans,
                "fetched spans of read-only partitions that only other replicas had"
            );
        }
        Ok(())
    }
}
