//! Reads and commits the tenants' retentions and quotas, and collects their usage.

use super::usage::TenantUsageEstimate;
use crate::lifecycle::metadata_store::{MetadataError, MetadataStore};
use crate::lifecycle::trash_period_for_display;
use common_base::config::Period;
use common_cluster::{ClusterCommand, ClusterState, DefaultRetention, TenantChange, TenantOverrides};
use common_model::date::Date;
use common_model::ids::TenantId;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_engine::store::Engine;

/// Manages the retentions and quotas of tenants.
#[derive(Clone)]
pub(crate) struct TenantPolicyService {
    pub(super) engine: Arc<Engine>,
    pub(super) metadata: Arc<dyn MetadataStore>,
    /// The `--addr` flag with which `vtctl` reaches this process, with a leading space. Empty if none is needed.
    pub(super) addr_flag: String,
}

/// The retention state of all tenants at one moment.
pub(super) struct TenantRetentionSnapshot {
    pub(super) overrides: TenantOverrides,
    pub(super) defaults: DefaultRetention,
    /// The retention of tenants that do not have their own.
    pub(super) retention_seconds: u64,
    pub(super) has_replicas: bool,
    /// See [`ClusterState::evicted_before`].
    pub(super) evicted_before: Date,
}

impl TenantRetentionSnapshot {
    fn from_state(state: &ClusterState) -> Self {
        Self {
            overrides: TenantOverrides::clone(&state.tenants),
            defaults: state.default_retention(),
            retention_seconds: state.settings.retention_seconds,
            has_replicas: !state.is_standalone(),
            evicted_before: state.evicted_before(),
        }
    }
}

impl TenantPolicyService {
    pub(crate) fn new(engine: Arc<Engine>, metadata: Arc<dyn MetadataStore>, addr_flag: String) -> Self {
        Self {
            engine,
            metadata,
            addr_flag,
        }
    }

    pub(super) fn trash_period(&self) -> Period {
        trash_period_for_display(self.metadata.state().as_deref(), &self.engine)
    }

    /// Returns the retention state as this node knows it.
    pub(super) fn snapshot(&self) -> Result<TenantRetentionSnapshot, MetadataError> {
        Ok(TenantRetentionSnapshot::from_state(&*self.metadata.require_state()?))
    }

    /// Returns a snapshot that includes all earlier changes. A request carries a tenant's whole policy, so it would
    /// undo changes that it has not seen.
    pub(super) async fn latest_snapshot(&self) -> Result<TenantRetentionSnapshot, MetadataError> {
        Ok(TenantRetentionSnapshot::from_state(
            &*self.metadata.newest_state().await?,
        ))
    }

    pub(super) async fn commit(&self, change: TenantChange) -> Result<(), MetadataError> {
        self.metadata.commit_for_admin(ClusterCommand::Tenant(change)).await
    }

    /// Collects the usage of these tenants, on local disks and in object storage.
    pub(super) async fn collect_usage(&self, tenants: Vec<TenantId>) -> Result<TenantUsageEstimate, MetadataError> {
        let mut usage = self.collect_disk_usage(tenants.clone()).await?;
        let tiering = self.engine.cold_partitions();
        let in_bucket = self
            .engine
            .with_tiering_status(|findings| findings.tenant_usage.clone());
        for tenant in tenants {
            if let Some(days) = in_bucket.get(&tenant) {
                // Expired days in a foreign folder are not being deleted, so a longer retention need not wait for them.
                let mut days = days.clone();
                days.retain(|day, _| {
                    self.engine.retains_tenant_day(tenant, *day) || !tiering.is_in_foreign_folder(*day)
                });
                usage.add_cold_usage(tenant, &days);
            }
        }
        Ok(usage)
    }

    async fn collect_disk_usage(&self, tenants: Vec<TenantId>) -> Result<TenantUsageEstimate, MetadataError> {
        if tenants.is_empty() {
            return Ok(TenantUsageEstimate::default());
        }
        let state = self.metadata.require_state()?;
        let nodes = state.members.keys();
        let requests: Vec<_> = nodes
            .map(|node| self.metadata.tenant_usage(*node, tenants.clone()))
            .collect();
        let responses = try_join_all(requests).await?;
        let responses = state.members.keys().zip(responses);
        let mut reports: BTreeMap<_, _> = responses
            .filter_map(|(node, response)| Some((*node, response?)))
            .collect();
        // The nodes may have responded under different placements.
        if self
            .metadata
            .state()
            .is_none_or(|current| current.placement != state.placement)
        {
            reports.values_mut().for_each(|report| report.is_settled = false);
        }
        let future_days = self.metadata.future_days();
        Ok(TenantUsageEstimate::from_node_reports(&state, &reports, future_days))
    }
}
