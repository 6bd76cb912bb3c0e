//! Gives insert and select nodes access to the tenant names in the cluster state.

use crate::tenancy::TenantNameStore;
use common_cluster::{ClusterState, ClusterView, FeatureLevel};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for the call to one storage node.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time for a new or just upgraded cluster to find out that all its nodes record names. It is well below the
/// timeout of exporters.
const FEATURE_LEVEL_TIMEOUT: Duration = Duration::from_secs(3);
const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct ClusterTenantNames {
    view: Arc<dyn ClusterView>,
    /// Set by the first write with a name, so that a rolling upgrade delays writes only once.
    feature_level_deadline: OnceLock<Instant>,
}

impl ClusterTenantNames {
    pub(crate) fn new(view: Arc<dyn ClusterView>) -> Self {
        Self {
            view,
            feature_level_deadline: OnceLock::new(),
        }
    }

    fn state_with_names(&self) -> Option<Arc<ClusterState>> {
        self.view.state().filter(|state| state.level >= FeatureLevel::ACCESS)
    }

    /// Calls one storage node after the other, until one succeeds.
    async fn call(
        &self,
        state: &ClusterState,
        tenant: TenantId,
        proposed: Option<&str>,
    ) -> Result<Option<String>, WriteError> {
        let mut last_error = WriteError::Unavailable("no storage node responds".to_owned());
        let members = state.members.values().filter(|member| member.in_sync());
        for node in members.filter_map(|member| self.view.node(member.id)) {
            match timeout(CALL_TIMEOUT, node.tenant_name(tenant, proposed.map(str::to_owned))).await {
                Ok(Ok(name)) => return Ok(name),
                Ok(Err(error)) => last_error = error,
                Err(_) => {}
            }
        }
        Err(last_error)
    }
}

#[boxed_async]
impl TenantNameStore for ClusterTenantNames {
    fn cached_name(&self, tenant: TenantId) -> Option<String> {
        self.view.state()?.tenant_names.get(tenant)
    }

    /// Queries work without a quorum, and no name can be bound meanwhile, so a failure is no error.
    async fn newest_name(&self, tenant: TenantId) -> Option<String> {
        let state = self.state_with_names()?;
        match timeout(CALL_TIMEOUT, self.call(&state, tenant, None)).await {
            Ok(Ok(name)) => name,
            Ok(Err(_)) | Err(_) => self.cached_name(tenant),
        }
    }

    async fn bind(&self, tenant: TenantId, name: &str) -> Result<Option<String>, WriteError> {
        if self.view.state().is_none() {
            return Err(WriteError::Unavailable("the cluster state is not known yet".to_owned()));
        }
        let deadline = *self
            .feature_level_deadline
            .get_or_init(|| Instant::now() + FEATURE_LEVEL_TIMEOUT);
        loop {
            if let Some(state) = self.state_with_names() {
                return self.call(&state, tenant, Some(name)).await;
            }
            if Instant::now() >= deadline {
                // A rolling upgrade must not fail writes. The first write after it binds its name.
                return Ok(Some(name.to_owned()));
            }
            sleep(FEATURE_LEVEL_POLL_INTERVAL).await;
        }
    }
}
