//! Where the days of tenants are written down, and who knows what they store: a cluster, or a store that is alone.

use super::census::Census;
use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::node::lifecycle::cited_trash_period;
use crate::node::settings::propose;
use crate::transfer::Route;
use common::cluster::{ClusterState, Command, GeneralDays, ListedTenants, Member, TenantChange};
use common::config::Period;
use common::ids::TenantId;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a node may take to say what it stores. An order asks twice, and vtctl waits for ten seconds.
const ANSWER: Duration = Duration::from_secs(2);
/// How long this node may take to apply what it had carried out.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Looks after the retentions and quotas of tenants.
#[derive(Clone)]
pub struct TenantKeeper {
    pub(super) engine: Arc<Engine>,
    /// `None` where the store is alone
    pub(super) cluster: Option<(Arc<ClusterNode>, Route)>,
    /// The flag by which vtctl reaches this process, after a blank; empty where it needs none
    pub(super) at: String,
}

/// The days of all tenants at one moment.
pub(super) struct AllDays {
    pub(super) listed: ListedTenants,
    pub(super) general: GeneralDays,
    /// Of tenants without one of their own
    pub(super) retention_seconds: u64,
}

impl AllDays {
    fn of(state: &ClusterState) -> Self {
        Self {
            listed: ListedTenants::clone(&state.tenants),
            general: state.general_days(),
            retention_seconds: state.settings.retention_seconds,
        }
    }
}

/// Why nothing is known, or was changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeeperError {
    #[error("this node has not joined a cluster yet")]
    NoCluster,
    #[error(transparent)]
    Cluster(#[from] ProposeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl TenantKeeper {
    pub(in crate::node) fn alone(engine: Arc<Engine>, at: String) -> Self {
        let cluster = None;
        Self { engine, cluster, at }
    }

    pub(in crate::node) fn in_cluster(engine: Arc<Engine>, cluster: Arc<ClusterNode>, route: Route) -> Self {
        Self {
            engine,
            cluster: Some((cluster, route)),
            at: String::new(),
        }
    }

    pub(super) fn trash_period(&self) -> Period {
        let state = self.cluster.as_ref().and_then(|(cluster, _)| cluster.state());
        cited_trash_period(state.as_deref(), &self.engine)
    }

    /// As this node knows them.
    pub(super) fn days(&self) -> Result<AllDays, KeeperError> {
        if let Some((cluster, _)) = &self.cluster {
            return Ok(AllDays::of(&*cluster.state().ok_or(KeeperError::NoCluster)?));
        }
        let (listed, general) = self.engine.own_tenants();
        Ok(AllDays {
            listed,
            general,
            retention_seconds: self.engine.retention().now,
        })
    }

    /// With all that was ordered before: an order carries a tenant's whole policy, and would undo what it does not know of.
    pub(super) async fn newest_days(&self) -> Result<AllDays, KeeperError> {
        let known = self.days()?;
        match &self.cluster {
            Some((cluster, _)) => Ok(AllDays::of(&*cluster.newest_state().await?)),
            None => Ok(known),
        }
    }

    pub(super) async fn change(&self, change: TenantChange) -> Result<(), KeeperError> {
        let Some((cluster, _)) = &self.cluster else {
            return Ok(self.engine.change_tenant(change).await?);
        };
        let version = propose(cluster, Command::Tenant(change)).await?;
        cluster.wait_version(version, CATCH_UP).await;
        Ok(())
    }

    /// What these tenants store, on the disks and in the bucket.
    pub(super) async fn census(&self, tenants: Vec<TenantId>) -> Result<Census, KeeperError> {
        let mut census = self.census_of_disks(tenants.clone()).await?;
        let in_bucket = self.engine.bucket_findings(|found| found.stocks.clone());
        for tenant in tenants {
            if let Some(days) = in_bucket.get(&tenant) {
                census.add_bucket(tenant, days);
            }
        }
        Ok(census)
    }

    async fn census_of_disks(&self, tenants: Vec<TenantId>) -> Result<Census, KeeperError> {
        if tenants.is_empty() {
            return Ok(Census::default());
        }
        let Some((cluster, route)) = &self.cluster else {
            return Ok(Census::exact(self.engine.stocks_of(tenants).await?));
        };
        let state = cluster.state().ok_or(KeeperError::NoCluster)?;
        let ask = |member: &Member| {
            let (node, tenants) = (route(member.id), tenants.clone());
            async move { timeout(ANSWER, node?.stored(tenants)).await.ok()?.ok() }
        };
        let answers = join_all(state.members.values().map(ask).collect::<Vec<_>>()).await;
        let members = state.members.values().zip(&answers);
        let silent = members.filter(|(_, answer)| answer.is_none());
        let silent: Vec<String> = silent.map(|(member, _)| member.addr.clone()).collect();
        let mut nodes: Vec<_> = answers.into_iter().flatten().collect();
        // Nodes may have answered by different placements.
        if cluster.state().is_none_or(|now| now.placement != state.placement) {
            nodes.iter_mut().for_each(|node| node.is_settled = false);
        }
        let copies = state.placement.all_owners().iter().map(Vec::len).max();
        Ok(Census::of_nodes(&nodes, &silent, copies.unwrap_or(1) as u64))
    }
}
