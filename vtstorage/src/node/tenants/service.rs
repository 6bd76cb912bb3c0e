//! Reads and commits the tenants' retentions and quotas, and collects their usage, in a cluster or in a standalone
//! store.

use super::usage::TenantUsageEstimate;
use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::node::lifecycle::trash_period_for_display;
use crate::node::settings::propose_when_supported;
use crate::transfer::PeerLookup;
use common::cluster::{ClusterCommand, ClusterMember, ClusterState, DefaultRetention, TenantChange, TenantOverrides};
use common::config::Period;
use common::ids::TenantId;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for a node's usage report. An admin request collects usage twice, and `vtctl` waits for ten seconds.
const USAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time to wait until a committed change is applied on this node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Manages the retentions and quotas of tenants.
#[derive(Clone)]
pub struct TenantPolicyService {
    pub(super) engine: Arc<Engine>,
    /// `None` in a standalone store.
    pub(super) cluster: Option<(Arc<ClusterNode>, PeerLookup)>,
    /// The `--addr` flag with which `vtctl` reaches this process, with a leading space. Empty if none is needed.
    pub(super) addr_flag: String,
}

/// The retention state of all tenants at one moment.
pub(super) struct TenantRetentionSnapshot {
    pub(super) overrides: TenantOverrides,
    pub(super) defaults: DefaultRetention,
    /// The retention of tenants that do not have their own.
    pub(super) retention_seconds: u64,
}

impl TenantRetentionSnapshot {
    fn from_state(state: &ClusterState) -> Self {
        Self {
            overrides: TenantOverrides::clone(&state.tenants),
            defaults: state.default_retention(),
            retention_seconds: state.settings.retention_seconds,
        }
    }
}

/// The reason why tenant policies could not be read or changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TenantPolicyError {
    #[error("this node has not joined a cluster yet")]
    NoCluster,
    #[error(transparent)]
    Cluster(#[from] ProposeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl TenantPolicyService {
    pub(in crate::node) fn standalone(engine: Arc<Engine>, addr_flag: String) -> Self {
        let cluster = None;
        Self {
            engine,
            cluster,
            addr_flag,
        }
    }

    pub(in crate::node) fn in_cluster(engine: Arc<Engine>, cluster: Arc<ClusterNode>, route: PeerLookup) -> Self {
        Self {
            engine,
            cluster: Some((cluster, route)),
            addr_flag: String::new(),
        }
    }

    pub(super) fn trash_period(&self) -> Period {
        let state = self.cluster.as_ref().and_then(|(cluster, _)| cluster.state());
        trash_period_for_display(state.as_deref(), &self.engine)
    }

    /// Returns the retention state as this node knows it.
    pub(super) fn snapshot(&self) -> Result<TenantRetentionSnapshot, TenantPolicyError> {
        if let Some((cluster, _)) = &self.cluster {
            return Ok(TenantRetentionSnapshot::from_state(
                &*cluster.state().ok_or(TenantPolicyError::NoCluster)?,
            ));
        }
        let (overrides, defaults) = self.engine.standalone_tenants();
        Ok(TenantRetentionSnapshot {
            overrides,
            defaults,
            retention_seconds: self.engine.retention().current,
        })
    }

    /// Returns a snapshot that includes all earlier changes. A request carries a tenant's whole policy, so it would
    /// undo changes that it has not seen.
    pub(super) async fn latest_snapshot(&self) -> Result<TenantRetentionSnapshot, TenantPolicyError> {
        let local = self.snapshot()?;
        match &self.cluster {
            Some((cluster, _)) => Ok(TenantRetentionSnapshot::from_state(&*cluster.newest_state().await?)),
            None => Ok(local),
        }
    }

    pub(super) async fn commit(&self, change: TenantChange) -> Result<(), TenantPolicyError> {
        let Some((cluster, _)) = &self.cluster else {
            return Ok(self.engine.change_tenant(change).await?);
        };
        let version = propose_when_supported(cluster, ClusterCommand::Tenant(change)).await?;
        cluster.wait_for_version(version, CATCH_UP_TIMEOUT).await;
        Ok(())
    }

    /// Collects the usage of these tenants, on local disks and in object storage.
    pub(super) async fn collect_usage(&self, tenants: Vec<TenantId>) -> Result<TenantUsageEstimate, TenantPolicyError> {
        let mut usage = self.collect_disk_usage(tenants.clone()).await?;
        let in_bucket = self
            .engine
            .with_tiering_status(|findings| findings.tenant_usage.clone());
        for tenant in tenants {
            if let Some(days) = in_bucket.get(&tenant) {
                usage.add_cold_usage(tenant, days);
            }
        }
        Ok(usage)
    }

    async fn collect_disk_usage(&self, tenants: Vec<TenantId>) -> Result<TenantUsageEstimate, TenantPolicyError> {
        if tenants.is_empty() {
            return Ok(TenantUsageEstimate::default());
        }
        let Some((cluster, route)) = &self.cluster else {
            return Ok(TenantUsageEstimate::exact(self.engine.tenant_usage(tenants).await?));
        };
        let state = cluster.state().ok_or(TenantPolicyError::NoCluster)?;
        let fetch_usage = |member: &ClusterMember| {
            let node = route(member.id);
            let tenants = tenants.clone();
            async move {
                timeout(USAGE_REPORT_TIMEOUT, node?.tenant_usage(tenants))
                    .await
                    .ok()?
                    .ok()
            }
        };
        let responses = join_all(state.members.values().map(fetch_usage).collect::<Vec<_>>()).await;
        let members = state.members.values().zip(&responses);
        let unresponsive = members.filter(|(_, response)| response.is_none());
        let unresponsive: Vec<String> = unresponsive.map(|(member, _)| member.addr.clone()).collect();
        let mut nodes: Vec<_> = responses.into_iter().flatten().collect();
        // The nodes may have responded under different placements.
        if cluster
            .state()
            .is_none_or(|current| current.placement != state.placement)
        {
            nodes.iter_mut().for_each(|node| node.is_settled = false);
        }
        let replicas = state.placement.all_owners().iter().map(Vec::len).max();
        Ok(TenantUsageEstimate::from_node_reports(
            &nodes,
            &unresponsive,
            replicas.unwrap_or(1) as u64,
        ))
    }
}
