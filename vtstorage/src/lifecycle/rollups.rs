//! The background job that maintains rollups. It tells the engine which slots this node is queried for, now and after
//! the next switch of readers, and gives it the partitions in object storage.

use super::TieringService;
use super::metadata_store::MetadataStore;
use crate::job::{BackgroundJob, JobRunner};
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, Extent, NodeId, plan_call_reads, plan_reads};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::QueryPlan;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use vtstorage_engine::leaf::{
    ColdPartitions, ReaderRole, RollupKind, RollupMaintenance, RollupSources, UnreadPartitions,
};
use vtstorage_engine::store::Engine;
use vtstorage_object_storage::COLD_EPOCH;

/// Limits the pause that a slow round asks for.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long rollups are kept after a switch of readers, for select nodes that have not heard of it yet.
const PREVIOUS_READERS_GRACE: Duration = Duration::from_secs(10);

/// Maintains the rollups until the future is dropped.
pub(super) async fn maintain_rollups(
    engine: Arc<Engine>,
    metadata: Arc<dyn MetadataStore>,
    tiering: Arc<TieringService>,
) {
    match RollupMaintenance::new(engine.clone()) {
        Ok(Some(maintenance)) => {
            let job = RollupJob {
                maintenance,
                engine: engine.clone(),
                metadata,
                tiering,
                last_state: None,
                previous: None,
                extents: PlannedExtents::default(),
            };
            JobRunner::default().run(job).await;
        }
        Ok(None) => {}
        Err(error) => tracing::error!(%error, "no rollups are built until the next start"),
    }
    // No switch of readers has to wait for a node that builds no rollups.
    engine.set_prepared_readers(u64::MAX);
}

struct RollupJob {
    maintenance: RollupMaintenance,
    engine: Arc<Engine>,
    metadata: Arc<dyn MetadataStore>,
    tiering: Arc<TieringService>,
    /// The state of the last round.
    last_state: Option<Arc<ClusterState>>,
    /// The last state before a recent switch of readers, and when this job saw the switch.
    previous: Option<(Arc<ClusterState>, Instant)>,
    /// Valid for `last_state`. In a large cluster, planning costs more than the rest of a round without work.
    extents: PlannedExtents,
}

/// This node's extent by role and kind, computed on first use.
type PlannedExtents = [[OnceLock<Extent>; RollupKind::ALL.len()]; 3];

impl RollupJob {
    /// Reacts to an announcement or a switch of readers since the last round.
    fn follow_readers(&mut self, state: &Arc<ClusterState>) {
        let last = self.last_state.replace(state.clone());
        if last.as_ref().is_none_or(|last| !Arc::ptr_eq(last, state)) {
            self.extents = PlannedExtents::default();
        }
        if state.readers.next.is_some() && last.as_ref().is_none_or(|last| last.readers != state.readers) {
            self.maintenance.begin_preparation();
        }
        if let Some(last) = last.filter(|last| last.readers.current != state.readers.current) {
            self.previous = Some((last, Instant::now()));
        }
        self.previous
            .take_if(|(_, since)| since.elapsed() > PREVIOUS_READERS_GRACE);
    }

    /// Waits for `pause`, or until the readers are no longer those of `generation`.
    async fn pause(&self, pause: Duration, generation: u64) {
        let mut states = self.metadata.states();
        let has_changed = |state: &Option<Arc<ClusterState>>| {
            state
                .as_ref()
                .is_some_and(|state| state.readers.generation != generation)
        };
        // Whichever comes first, the next round follows.
        let _ = timeout(pause, states.wait_for(has_changed)).await;
    }
}

impl BackgroundJob for RollupJob {
    const NAME: &'static str = "rollups";
    const INTERVAL: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
    type Error = QueryError;

    async fn step(&mut self) -> Result<(), QueryError> {
        let Some(state) = self.metadata.state() else {
            return Ok(());
        };
        let generation = state.readers.generation;
        self.engine.set_current_epoch(state.epoch);
        // Before the import, the rollups of cold partitions would look obsolete.
        if self.tiering.has_pending_import() {
            self.engine.set_prepared_readers(generation);
            return Ok(());
        }
        self.follow_readers(&state);
        let sources = NodeRollupSources {
            node: self.metadata.node_id(),
            next: state.with_next_readers(),
            previous: self.previous.as_ref().map(|(state, _)| state.clone()),
            state,
            engine: &self.engine,
            tiering: &self.tiering,
            extents: &self.extents,
        };
        let pause = self.maintenance.run_round(&sources).await;
        if self.maintenance.is_prepared() {
            self.engine.set_prepared_readers(generation);
        }
        self.pause(pause?.min(MAX_PAUSE), generation).await;
        Ok(())
    }
}

struct NodeRollupSources<'j> {
    node: NodeId,
    state: Arc<ClusterState>,
    next: Option<ClusterState>,
    previous: Option<Arc<ClusterState>>,
    engine: &'j Engine,
    tiering: &'j TieringService,
    extents: &'j PlannedExtents,
}

#[boxed_async]
impl RollupSources for NodeRollupSources<'_> {
    fn extent(&self, role: ReaderRole, kind: RollupKind) -> Option<Extent> {
        let state: &ClusterState = match role {
            ReaderRole::Current => &self.state,
            ReaderRole::Next => self.next.as_ref()?,
            ReaderRole::Previous => self.previous.as_deref()?,
        };
        // The same read plans as in `vtselect_runner::query::cluster`.
        let own_extent = || {
            let all = Extent::all(state.settings.slots);
            let mut plan = match kind {
                RollupKind::Spans | RollupKind::Errors => plan_reads(state, &all, |_| true),
                RollupKind::Calls => plan_call_reads(state, &all),
            };
            plan.nodes.remove(&self.node).unwrap_or_else(|| all.without(&all))
        };
        Some(
            self.extents[role as usize][kind as usize]
                .get_or_init(own_extent)
                .clone(),
        )
    }

    fn cold_spans(&self) -> BTreeMap<TenantId, u64> {
        let usage = self.engine.with_tiering_status(|status| status.tenant_usage.clone());
        let tenants = usage.iter();
        tenants
            .map(|(tenant, days)| (*tenant, days.values().map(|usage| usage.spans).sum()))
            .collect()
    }

    async fn cold_partitions(
        &self,
        plan: &QueryPlan,
        extent: &Extent,
        context: &QueryContext,
    ) -> Result<Option<ColdPartitions>, QueryError> {
        self.tiering.cold_partitions_for_job(plan, extent, context).await
    }

    fn unread_partitions(&self, plan: &QueryPlan, extent: &Extent) -> Option<Arc<dyn UnreadPartitions>> {
        self.tiering.unread_partitions(plan, Some(&extent.slots_at(COLD_EPOCH)))
    }
}
