//! Reads and commits the metadata about read-only and downsampled partitions: through Raft in a cluster, or locally in
//! a standalone store.

use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::store::Engine;
use crate::node::epochs::EpochTracker;
use crate::node::lifecycle::trash_period;
use common::cluster::{
    ClusterCommand, ClusterState, DownsamplingChange, DownsamplingContext, DownsamplingState, EffectiveSetting, Extent,
    FeatureLevel, NodeId, ReplicationStatus, Slot,
};
use common::contract::WriteError;
use common::ids::Epoch;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::sync::Arc;
use std::time::Duration;

/// Maximum time to wait until a proposal is applied on this node, or until writes under sealed epochs have finished.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A standalone store has no slots. Its data is split into this many, so that the rules can be evaluated in batches.
const STANDALONE_SLOT_COUNT: u16 = 256;

/// A consistent view of the downsampling metadata.
pub(super) struct DownsamplingSnapshot {
    pub(super) version: u64,
    pub(super) downsampling: Arc<DownsamplingState>,
    pub(super) context: DownsamplingContext,
    /// `None` in a standalone store.
    cluster_state: Option<Arc<ClusterState>>,
}

/// Access to the downsampling metadata, with the same interface in a cluster and in a standalone store.
pub(super) struct DownsamplingMetadataStore {
    engine: Arc<Engine>,
    cluster: Option<(Arc<ClusterNode>, EpochTracker)>,
}

pub(super) fn no_cluster_error() -> WriteError {
    WriteError::Unavailable("this node has not joined a cluster yet".into())
}

fn not_committed(error: ProposeError) -> WriteError {
    match error {
        ProposeError::Rejected(rejection) => WriteError::Invalid(rejection.to_string()),
        error => WriteError::Unavailable(error.to_string()),
    }
}

fn standalone_context(engine: &Engine, downsampling: &DownsamplingState) -> DownsamplingContext {
    DownsamplingContext {
        today: engine.today(),
        first_day: engine.first_day_stored(),
        complete_before: downsampling.closed_before(),
        epoch: Epoch(0),
        next_epoch: Epoch(0),
        holders: Ok([NodeId(0)].into()),
        is_low_on_space: false,
    }
}

impl DownsamplingMetadataStore {
    pub(super) fn new(engine: Arc<Engine>, cluster: Option<(Arc<ClusterNode>, EpochTracker)>) -> Self {
        Self { engine, cluster }
    }

    fn node(&self) -> Option<&ClusterNode> {
        self.cluster.as_ref().map(|(node, _)| &**node)
    }

    /// Returns the id of this node.
    pub(super) fn node_id(&self) -> NodeId {
        self.node().map_or(NodeId(0), ClusterNode::id)
    }

    /// True if this node coordinates downsampling: it is the Raft leader, or runs standalone.
    pub(super) fn is_leader(&self) -> bool {
        self.node().is_none_or(|node| node.consensus().is_leader)
    }

    /// A cheaper alternative to [`Self::try_snapshot`] for callers that poll often and usually need only the
    /// downsampling state.
    pub(super) fn downsampling_state(&self) -> Arc<DownsamplingState> {
        match self.node() {
            None => self.engine.downsampling(),
            Some(node) => node.state().map(|state| state.downsampling.clone()).unwrap_or_default(),
        }
    }

    /// Returns the period during which downsampling can be undone.
    pub(super) fn trash_period(&self) -> EffectiveSetting<Duration> {
        trash_period(self.node().and_then(ClusterNode::state).as_deref(), &self.engine)
    }

    /// Returns the first partition that the running move to object storage does not cover.
    pub(super) fn end_of_running_move(&self, snapshot: &DownsamplingSnapshot) -> Option<u32> {
        let tiering = match &snapshot.cluster_state {
            Some(state) => state.tiering.clone(),
            None => self.engine.cold_partitions(),
        };
        tiering.current_upload().map(|moving| moving.next_day)
    }

    /// Returns the metadata as this node knows it, or `None` before the node has joined a cluster.
    pub(super) fn try_snapshot(&self) -> Option<DownsamplingSnapshot> {
        let Some(node) = self.node() else {
            let downsampling = self.engine.downsampling();
            return Some(DownsamplingSnapshot {
                version: 0,
                context: standalone_context(&self.engine, &downsampling),
                downsampling,
                cluster_state: None,
            });
        };
        node.state().map(|state| self.snapshot_from_state(state))
    }

    fn snapshot_from_state(&self, state: Arc<ClusterState>) -> DownsamplingSnapshot {
        self.engine.follow_downsampling(state.version, &state.downsampling);
        DownsamplingSnapshot {
            version: state.version,
            downsampling: state.downsampling.clone(),
            context: DownsamplingContext::from_state(&state),
            cluster_state: Some(state),
        }
    }

    /// Returns a snapshot that includes all changes committed before the call, and applies it to the engine.
    pub(super) async fn latest_snapshot(&self) -> Result<DownsamplingSnapshot, WriteError> {
        match self.node() {
            None => self.try_snapshot().ok_or_else(no_cluster_error),
            Some(node) => Ok(self.snapshot_from_state(node.newest_state().await.map_err(not_committed)?)),
        }
    }

    /// Commits a change, and returns once it is committed.
    pub(super) async fn commit(&self, change: DownsamplingChange) -> Result<(), WriteError> {
        let Some(node) = self.node() else {
            let engine = self.engine.clone();
            let apply = move |local: &mut DownsamplingState| local.apply(&change, &standalone_context(&engine, local));
            return self
                .engine
                .update_standalone_downsampling(apply)
                .await?
                .map_err(WriteError::Invalid);
        };
        let committed = node
            .propose(ClusterCommand::Downsampling(change))
            .await
            .map_err(not_committed)?;
        // The change is committed, whether this node catches up or not.
        node.wait_for_version(committed.applied.version, CATCH_UP_TIMEOUT).await;
        Ok(())
    }

    /// Waits until there are no in-flight writes to complete partitions, and returns the extent that this node owns.
    pub(super) async fn drained_owned_extent(&self, snapshot: &DownsamplingSnapshot) -> Result<Extent, WriteError> {
        let (Some((node, epochs)), Some(state)) = (&self.cluster, &snapshot.cluster_state) else {
            return Ok(Extent::all(STANDALONE_SLOT_COUNT));
        };
        epochs.on_state_applied(state);
        if !epochs.wait_until_drained(state.sealed, CATCH_UP_TIMEOUT).await {
            return Err(WriteError::Unavailable(
                "spans are still being written to the partition".into(),
            ));
        }
        let slots = (0..state.settings.slots).map(Slot);
        let owned = slots.filter(|slot| state.placement.owners(*slot).contains(&node.id()));
        Ok(Extent::for_slots(state.settings.slots, owned.collect()))
    }

    /// Checks that all replicas of a partition are available and readable.
    ///
    /// # Errors
    /// Returns the reason if they are not.
    pub(super) fn check_replicas_healthy(&self, snapshot: &DownsamplingSnapshot, day: u32) -> Result<(), String> {
        snapshot.context.holders.as_ref().map_err(Clone::clone)?;
        let start = u64::from(day) * NANOS_PER_DAY;
        let range = TimeRange::new(UnixNanos(start), UnixNanos(start + (NANOS_PER_DAY - 1)));
        let is_healthy = match self.node() {
            None => !self.engine.has_corruption_in(range, None),
            Some(node) => node
                .replication_status()
                .is_some_and(|replication| replication.is_fully_replicated()),
        };
        if is_healthy {
            Ok(())
        } else {
            Err("a storage node is down or has damaged parts".to_owned())
        }
    }

    /// True if the full variant of a partition may be deleted. Stale markers and rebalancing caused by a full disk must
    /// not prevent freeing space: under disk pressure it is enough that no downsampled variant can be missing.
    pub(super) fn may_finalize(&self, snapshot: &DownsamplingSnapshot, day: u32) -> bool {
        let is_safe = |replication: ReplicationStatus| {
            replication.unreachable.is_empty() && replication.lost.is_empty() && replication.to_repair.is_empty()
        };
        let needs_space = snapshot.context.is_low_on_space
            && self
                .node()
                .and_then(ClusterNode::replication_status)
                .is_some_and(is_safe);
        needs_space || self.check_replicas_healthy(snapshot, day).is_ok()
    }

    /// Imports the downsampling state of a formerly standalone store into its cluster. Until then the store uses its
    /// own record, and no transfer from it completes.
    pub(super) async fn import_standalone_state(&self) -> Result<(), WriteError> {
        let (Some(node), Some(local)) = (self.node(), self.engine.standalone_downsampling()) else {
            return Ok(());
        };
        let Some(state) = node.state().filter(|state| state.level >= FeatureLevel::DOWNSAMPLING) else {
            return Ok(());
        };
        if state.downsampling.attempts == 0 {
            self.commit(DownsamplingChange::Adopt(DownsamplingState::clone(&local).into()))
                .await?;
        }
        if self.latest_snapshot().await?.downsampling.attempts > 0 {
            self.engine.clear_standalone_downsampling().await?;
        }
        Ok(())
    }
}
