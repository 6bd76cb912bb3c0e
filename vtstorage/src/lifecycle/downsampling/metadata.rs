//! The view of the metadata store that downsampling needs.

use crate::lifecycle::metadata_store::{MetadataError, MetadataStore, ReplicaHealth};
use crate::lifecycle::state_cache::DerivedStateCache;
use crate::lifecycle::trash_period;
use common_cluster::{
    ClusterCommand, ClusterState, DownsamplingChange, DownsamplingContext, DownsamplingState, EffectiveSetting, Extent,
    UnsettledReplicas,
};
use common_model::date::Date;
use common_plan::contract::WriteError;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::Engine;

/// A consistent view of the downsampling metadata.
pub(super) struct DownsamplingSnapshot {
    pub(super) state: Arc<ClusterState>,
    pub(super) downsampling: Arc<DownsamplingState>,
    pub(super) context: DownsamplingContext,
}

/// The reason why the replicas of a partition are not ready for the next step.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplicasNotReady {
    #[error(transparent)]
    Unsettled(#[from] UnsettledReplicas),
    #[error("a storage node is down or has damaged parts")]
    Unhealthy,
}

/// Reads and commits the downsampling metadata.
pub(super) struct DownsamplingMetadata {
    pub(super) engine: Arc<Engine>,
    pub(super) store: Arc<dyn MetadataStore>,
    context_cache: DerivedStateCache<DownsamplingContext>,
}

impl DownsamplingMetadata {
    pub(super) fn new(engine: Arc<Engine>, store: Arc<dyn MetadataStore>) -> Self {
        Self {
            engine,
            store,
            context_cache: DerivedStateCache::new(DownsamplingContext::from_state),
        }
    }

    /// A cheaper alternative to [`Self::try_snapshot`] for callers that poll often and usually need only the
    /// downsampling state.
    pub(super) fn downsampling_state(&self) -> Arc<DownsamplingState> {
        let state = self.store.state();
        state.map(|state| state.downsampling.clone()).unwrap_or_default()
    }

    /// Returns the period during which downsampling can be undone.
    pub(super) fn trash_period(&self) -> EffectiveSetting<Duration> {
        trash_period(self.store.state().as_deref(), &self.engine)
    }

    /// Returns the metadata as this node knows it, or `None` before the node has joined a cluster.
    pub(super) fn try_snapshot(&self) -> Option<DownsamplingSnapshot> {
        self.store.state().map(|state| self.snapshot_from_state(state))
    }

    /// Returns a snapshot that includes all changes committed before the call, and applies it to the engine.
    pub(super) async fn latest_snapshot(&self) -> Result<DownsamplingSnapshot, MetadataError> {
        Ok(self.snapshot_from_state(self.store.newest_state().await?))
    }

    pub(super) fn snapshot_from_state(&self, state: Arc<ClusterState>) -> DownsamplingSnapshot {
        DownsamplingSnapshot {
            downsampling: state.downsampling.clone(),
            context: self.context_cache.get(&state),
            state,
        }
    }

    /// Commits a change, and returns once it is committed.
    pub(super) async fn commit(&self, change: DownsamplingChange) -> Result<(), WriteError> {
        Ok(self.store.commit(ClusterCommand::Downsampling(change)).await?)
    }

    /// Waits until there are no in-flight writes to complete partitions, and returns the extent that this node holds.
    pub(super) async fn drained_held_extent(&self, snapshot: &DownsamplingSnapshot) -> Result<Extent, MetadataError> {
        self.store.wait_for_in_flight_writes(&snapshot.state).await?;
        Ok(snapshot.state.held_extent(self.store.node_id()))
    }

    /// Checks that all replicas of a partition are available and readable.
    pub(super) fn check_replicas_healthy(
        &self,
        snapshot: &DownsamplingSnapshot,
        day: Date,
    ) -> Result<(), ReplicasNotReady> {
        snapshot.context.holders.clone()?;
        match self.store.replica_health(day) {
            ReplicaHealth::Healthy => Ok(()),
            ReplicaHealth::CatchingUp | ReplicaHealth::Damaged => Err(ReplicasNotReady::Unhealthy),
        }
    }

    /// True if the full variant of a partition may be deleted. Stale markers and rebalancing caused by a full disk must
    /// not prevent freeing space: under disk pressure it is enough that no downsampled variant can be missing.
    pub(super) fn may_finalize(&self, snapshot: &DownsamplingSnapshot, day: Date) -> bool {
        let needs_space = snapshot.context.is_low_on_space && self.store.replica_health(day) != ReplicaHealth::Damaged;
        needs_space || self.check_replicas_healthy(snapshot, day).is_ok()
    }
}
