//! Reads and commits the tiering metadata: through Raft in a cluster, or locally in a standalone store.

mod reopen;

use super::TieringError;
use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::store::{Engine, Failpoint};
use crate::node::epochs::EpochTracker;
use crate::node::{DEFAULT_SLOT_COUNT, DownsamplingService};
use common::cluster::{
    ClusterCommand, ClusterState, DownsamplingAdmin as _, DownsamplingRequest, DownsamplingState, ErasureRegistry,
    ErasureStep, Extent, NodeId, Slot, SlotSet, TieringChange, TieringContext, TieringState, plan_whole_trace_reads,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum time to wait until a proposal is applied on this node, or until writes under sealed epochs have finished.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A consistent view of the tiering metadata.
pub(super) struct TieringSnapshot {
    pub(super) tiering: Arc<TieringState>,
    pub(super) context: TieringContext,
    pub(super) erasures: Arc<ErasureRegistry>,
    /// Identifies this store in the same way as [`common::cluster::TieringFolder::store`].
    pub(super) store: String,
    /// `None` in a standalone store.
    cluster_state: Option<Arc<ClusterState>>,
}

/// Access to the tiering metadata, with the same interface in a cluster and in a standalone store.
pub(super) struct TieringMetadataStore {
    engine: Arc<Engine>,
    downsampling: Arc<DownsamplingService>,
    /// The store's name in standalone mode.
    standalone_name: String,
    cluster: Option<(Arc<ClusterNode>, EpochTracker)>,
    /// The tiering state from this node's time as a standalone store, until its cluster has imported it.
    pending_import: Mutex<Option<Arc<TieringState>>>,
    /// Held while a standalone store changes its tiering state, because admin requests run concurrently with the
    /// tiering loop.
    change_lock: tokio::sync::Mutex<()>,
}

fn not_committed(error: ProposeError) -> TieringError {
    TieringError::Other(error.to_string())
}

impl TieringSnapshot {
    /// Assigns the slots of a partition to nodes for upload. Each node gets the slots that it usually serves queries
    /// for.
    pub(super) fn upload_assignments(&self) -> BTreeMap<NodeId, SlotSet> {
        let Some(state) = &self.cluster_state else {
            return [(NodeId(0), SlotSet::all(DEFAULT_SLOT_COUNT))].into();
        };
        let reads = plan_whole_trace_reads(state, &Extent::all(state.settings.slots), |_| true);
        let assignments = reads.nodes.into_iter();
        assignments.map(|(node, extent)| (node, extent.slot_set())).collect()
    }

    /// Returns the slots that `node` is a replica of.
    pub(super) fn extent_owned_by(&self, node: NodeId) -> Extent {
        let Some(state) = &self.cluster_state else {
            return Extent::all(DEFAULT_SLOT_COUNT);
        };
        let slots = (0..state.settings.slots).map(Slot);
        let owned = slots.filter(|slot| state.placement.owners(*slot).contains(&node));
        Extent::for_slots(state.settings.slots, owned.collect())
    }
}

impl TieringMetadataStore {
    pub(super) fn standalone(
        engine: Arc<Engine>,
        downsampling: Arc<DownsamplingService>,
        standalone_name: String,
    ) -> Self {
        Self {
            engine,
            downsampling,
            standalone_name,
            cluster: None,
            pending_import: Mutex::default(),
            change_lock: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn with_cluster(self, cluster: (Arc<ClusterNode>, EpochTracker)) -> Self {
        Self {
            cluster: Some(cluster),
            pending_import: Mutex::new(Some(self.engine.cold_partitions()).filter(|local| local.folder.is_some())),
            ..self
        }
    }

    fn node(&self) -> Option<&ClusterNode> {
        self.cluster.as_ref().map(|(node, _)| &**node)
    }

    /// Returns the id of this node.
    pub(super) fn node_id(&self) -> NodeId {
        self.node().map_or(NodeId(0), ClusterNode::id)
    }

    /// True if this node coordinates tiering: it is the Raft leader, or runs standalone.
    pub(super) fn is_leader(&self) -> bool {
        self.node().is_none_or(|node| node.consensus().is_leader)
    }

    /// The Raft term; 0 in a standalone store.
    pub(super) fn term(&self) -> u64 {
        self.node().map_or(0, |node| node.consensus().term)
    }

    /// Returns `None` in a standalone store, and before the node has joined a cluster.
    pub(super) fn cluster_state(&self) -> Option<Arc<ClusterState>> {
        self.node()?.state()
    }

    /// True if this node has cold partitions that its cluster has not imported yet.
    pub(super) fn has_pending_import(&self) -> bool {
        self.pending_import.lock().is_some()
    }

    /// Returns the metadata as this node knows it, or `None` before the node has joined a cluster.
    pub(super) async fn try_snapshot(&self) -> Result<Option<TieringSnapshot>, TieringError> {
        match self.node() {
            None => self.standalone_snapshot().await.map(Some),
            Some(node) => Ok(node.state().map(|state| self.snapshot_from_state(state))),
        }
    }

    /// Like [`Self::try_snapshot`], for callers that have already seen a state.
    pub(super) async fn snapshot(&self) -> Result<TieringSnapshot, TieringError> {
        let no_cluster = || TieringError::Other("this node has not joined a cluster yet".to_owned());
        self.try_snapshot().await?.ok_or_else(no_cluster)
    }

    /// Returns a snapshot that includes all changes committed before the call.
    pub(super) async fn latest_snapshot(&self) -> Result<TieringSnapshot, TieringError> {
        match self.node() {
            None => self.standalone_snapshot().await,
            Some(node) => Ok(self.snapshot_from_state(node.newest_state().await.map_err(not_committed)?)),
        }
    }

    async fn standalone_snapshot(&self) -> Result<TieringSnapshot, TieringError> {
        let engine = &self.engine;
        let erasures = self.engine.standalone_erasures().await?;
        let pending =
            (erasures.active()).find(|erasure| engine.erasure_step(erasure.request.id) != Some(ErasureStep::Clean));
        let context = TieringContext {
            version: 0,
            today: engine.today().unwrap_or_default(),
            downsampling: engine.downsampling(),
            first_day: engine.first_day_stored(),
            final_before: self.downsampling.final_before(),
            erasure: erasures.0.last().map_or(0, |last| last.number),
            holders: match pending {
                Some(erasure) => Err(format!("erasure {} has not finished", erasure.number)),
                None => Ok([self.node_id()].into()),
            },
        };
        Ok(TieringSnapshot {
            tiering: engine.cold_partitions(),
            context,
            erasures: erasures.into(),
            store: self.standalone_name.clone(),
            cluster_state: None,
        })
    }

    fn snapshot_from_state(&self, state: Arc<ClusterState>) -> TieringSnapshot {
        // A partition that is final in this state must have a single variant in the store's views.
        self.engine.follow_downsampling(state.version, &state.downsampling);
        TieringSnapshot {
            tiering: state.tiering.clone(),
            context: TieringContext::from_state(&state),
            erasures: state.erasures.clone(),
            store: state.cluster.to_string(),
            cluster_state: Some(state),
        }
    }

    /// Commits a change, and returns once it is committed.
    pub(super) async fn commit(&self, change: TieringChange) -> Result<(), TieringError> {
        let Some(node) = self.node() else {
            return self.commit_standalone(change).await;
        };
        let committed = node
            .propose(ClusterCommand::Tiering(change))
            .await
            .map_err(not_committed)?;
        // The change is committed, whether this node catches up or not.
        node.wait_for_version(committed.applied.version, CATCH_UP_TIMEOUT).await;
        Ok(())
    }

    /// Applies a change in a standalone store. What is one command in a cluster takes up to three writes here, ordered
    /// so that a crash between any two is harmless.
    async fn commit_standalone(&self, change: TieringChange) -> Result<(), TieringError> {
        let _guard = self.change_lock.lock().await;
        let snapshot = self.standalone_snapshot().await?;
        let mut tiering = TieringState::clone(&snapshot.tiering);
        if !tiering.apply(&change, &snapshot.context).map_err(TieringError::Other)? {
            return Ok(());
        }
        if tiering.upload_started_before() > snapshot.context.downsampling.tiered_before {
            // This write comes first: a partition that counts as moved must be neither downsampled on disk nor
            // reopened.
            self.downsampling.freeze_before(tiering.upload_started_before()).await?;
        }
        let tiering = Arc::new(tiering);
        // Persist before notifying the engine, which drops local partitions immediately.
        self.engine
            .set_standalone_cold_partitions(Some(tiering.clone()))
            .await?;
        self.engine.follow_tiering(tiering.clone());
        if matches!(change, TieringChange::Downsampled(_)) {
            self.engine.hit_failpoint(Failpoint::ColdVariantRecorded)?;
        }
        let update = move |downsampling: &mut DownsamplingState| {
            let before = downsampling.clone();
            downsampling.apply_tiering_change(&change, &tiering);
            Ok(*downsampling != before)
        };
        self.engine
            .update_standalone_downsampling(update)
            .await?
            .map_err(TieringError::Other)
    }

    /// Makes the partitions before this day read-only.
    pub(super) async fn close_partitions(&self, before: u32) -> Result<(), TieringError> {
        Ok(self.downsampling.close(before).await?)
    }

    pub(super) async fn submit_downsampling_request(&self, request: DownsamplingRequest) -> Result<(), TieringError> {
        Ok(self.downsampling.submit(request).await?)
    }

    /// Fetches the spans in `slots` of a partition that only other replicas have. They come from writes that were never
    /// acknowledged.
    pub(super) async fn sync_from_replicas(&self, day: u32, slots: &SlotSet) -> Result<(), TieringError> {
        Ok(self.downsampling.sync_from_replicas(day..=day, slots).await?)
    }

    /// Waits until this node has no in-flight writes to complete partitions.
    pub(super) async fn wait_for_in_flight_writes(&self, snapshot: &TieringSnapshot) -> Result<(), TieringError> {
        let (Some((_, epochs)), Some(state)) = (&self.cluster, &snapshot.cluster_state) else {
            return Ok(());
        };
        epochs.on_state_applied(state);
        if epochs.wait_until_drained(state.sealed, CATCH_UP_TIMEOUT).await {
            Ok(())
        } else {
            Err(TieringError::Other(
                "spans are still being written to the partition".to_owned(),
            ))
        }
    }

    /// Imports the cold partitions of a formerly standalone store into its cluster. Until then, the node serves no
    /// queries and takes part in no move.
    pub(super) async fn import_standalone_state(&self) -> Result<(), TieringError> {
        let (Some(imported), Some(state)) = (self.pending_import.lock().clone(), self.cluster_state()) else {
            return Ok(());
        };
        // The downsampling records are imported first: a variant without its record would be dropped.
        if self.engine.standalone_downsampling().is_some() {
            return Ok(());
        }
        // A store that was restored from a snapshot does not own the folder, and neither does its cluster.
        let store = match imported
            .folder
            .as_ref()
            .filter(|folder| folder.store != self.standalone_name)
        {
            Some(folder) => folder.store.clone(),
            None => state.cluster.to_string(),
        };
        let tiering = TieringState::clone(&imported).into();
        self.commit(TieringChange::Inherit { days: tiering, store }).await?;
        self.latest_snapshot().await?;
        self.engine.set_standalone_cold_partitions(None).await?;
        *self.pending_import.lock() = None;
        Ok(())
    }
}
