//! The background job that maintains rollups. It tells the engine which slots this node is queried for, and gives it
//! the partitions in object storage.

use super::TieringService;
use super::metadata_store::MetadataStore;
use crate::job::{BackgroundJob, JobRunner};
use async_trait::async_trait;
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, Extent, NodeId, plan_reads, plan_whole_trace_reads};
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::QueryPlan;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::sleep;
use vtstorage_engine::leaf::{ColdPartitions, RollupKind, RollupMaintenance, RollupSources};
use vtstorage_engine::store::Engine;

/// Limits the pause that a slow round asks for.
const MAX_PAUSE: Duration = Duration::from_secs(60);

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
                engine,
                metadata,
                tiering,
            };
            JobRunner::default().run(job).await;
        }
        Ok(None) => {}
        Err(error) => tracing::error!(%error, "no rollups are built until the next start"),
    }
}

struct RollupJob {
    maintenance: RollupMaintenance,
    engine: Arc<Engine>,
    metadata: Arc<dyn MetadataStore>,
    tiering: Arc<TieringService>,
}

impl BackgroundJob for RollupJob {
    const NAME: &'static str = "rollups";
    const INTERVAL: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
    type Error = QueryError;

    async fn step(&mut self) -> Result<(), QueryError> {
        // Without the current state, the rollups of cold partitions would look obsolete.
        let Some(state) = self.metadata.state().filter(|_| !self.tiering.has_pending_import()) else {
            return Ok(());
        };
        let sources = NodeRollupSources {
            node: self.metadata.node_id(),
            state,
            engine: &self.engine,
            tiering: &self.tiering,
            extents: Default::default(),
        };
        let pause = self.maintenance.run_round(&sources).await?;
        sleep(pause.min(MAX_PAUSE)).await;
        Ok(())
    }
}

struct NodeRollupSources<'j> {
    node: NodeId,
    state: Arc<ClusterState>,
    engine: &'j Engine,
    tiering: &'j TieringService,
    /// For spans and for calls. Most rounds of a small store need neither.
    extents: [OnceLock<Extent>; 2],
}

#[async_trait]
impl RollupSources for NodeRollupSources<'_> {
    fn extent(&self, kind: RollupKind) -> Extent {
        let all = Extent::all(self.state.settings.slots);
        // The same read plans as in `vtselect_runner::query::cluster`.
        let own_extent = || {
            let mut plan = match kind {
                RollupKind::Spans => plan_reads(&self.state, &all, |_| true),
                RollupKind::Calls => plan_whole_trace_reads(&self.state, &all, |_| true),
            };
            plan.nodes.remove(&self.node).unwrap_or_else(|| all.without(&all))
        };
        self.extents[kind as usize].get_or_init(own_extent).clone()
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
}
