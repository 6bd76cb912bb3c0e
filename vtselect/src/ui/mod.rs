//! The web UI: its static files, and the API endpoints that only the UI uses. Only [`find`] depends on a query
//! language.

mod about;
mod baseline;
mod compare;
mod conversation;
#[cfg(test)]
mod conversation_tests;
mod counters;
mod error;
mod files;
mod find;
mod index;
mod ingestion_rate;
mod links;
mod missing;
mod modules;
mod outline;
mod quota;
mod request;
mod senders;
mod serve;
mod session;
mod spans;
mod status;
mod stores;
#[cfg(test)]
mod tests;
mod time_bounds;
#[cfg(test)]
mod trace_tests;
mod views;

pub use links::UiConfig;
pub use serve::UI_HOME_PATH;

use crate::SelectConfig;
use crate::federation::FederationService;
use axum::Router;
use axum::routing::{get, post};
use common_base::reload::HotReloaded;
use common_base::telemetry::MetricsRegistry;
use common_cluster::{ClusterView as _, StoreStats, TenantOverrides};
use common_model::ids::TenantId;
use common_server::access::AccessControl;
use common_server::process::ServerProcess;
use common_server::rpc::{RejectionReport, RemoteClusterView};
use common_server::tenancy::TenantRegistry;
use ingestion_rate::StoreSizeSample;
use links::UiLinks;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::query::QueryRunner;

/// Path prefix of the UI's API endpoints.
const API_PREFIX: &str = "/select/ui";

/// Information about the server process that the UI shows in addition to span data.
pub struct UiProcessInfo {
    pub(crate) access: AccessControl,
    tenants: Option<HotReloaded<TenantRegistry>>,
    metrics: Option<MetricsRegistry>,
    storage: UiStorageBackend,
}

/// Where spans are stored.
pub enum UiStorageBackend {
    /// In this process
    Local {
        /// Returns the retention of a tenant, or the default retention
        retention: Box<dyn Fn(Option<TenantId>) -> Duration + Send + Sync>,
        tenant_overrides: Box<dyn Fn() -> Arc<TenantOverrides> + Send + Sync>,
        stats: Box<dyn Fn() -> StoreStats + Send + Sync>,
        rejections: Box<dyn Fn() -> RejectionReport + Send + Sync>,
    },
    /// On the nodes of a cluster
    Cluster(Arc<RemoteClusterView>),
}

impl UiProcessInfo {
    /// Collects the information from a running server process.
    pub fn new(service: &ServerProcess, storage: UiStorageBackend) -> Self {
        Self {
            access: service.access().clone(),
            tenants: service.tenants().cloned(),
            metrics: Some(service.metrics().clone()),
            storage,
        }
    }

    /// Returns the retention of a tenant, or the default retention. `None` while the cluster state is unknown.
    fn retention(&self, tenant: Option<TenantId>) -> Option<Duration> {
        match &self.storage {
            UiStorageBackend::Local { retention, .. } => Some(retention(tenant)),
            UiStorageBackend::Cluster(view) => {
                let state = view.state()?;
                let tenant_retention = tenant.and_then(|tenant| state.tenants.retention_days(tenant));
                let tenant_retention = tenant_retention.map(|days| u64::from(days) * 86_400);
                Some(Duration::from_secs(
                    tenant_retention.unwrap_or(state.settings.retention_seconds),
                ))
            }
        }
    }

    /// Returns the tenants that have their own retention or quota. Empty while the cluster state is unknown.
    fn tenant_overrides(&self) -> Arc<TenantOverrides> {
        match &self.storage {
            UiStorageBackend::Local { tenant_overrides, .. } => tenant_overrides(),
            UiStorageBackend::Cluster(view) => view.state().map(|state| state.tenants.clone()).unwrap_or_default(),
        }
    }

    /// Returns the number of replicas of each span.
    fn replicas(&self) -> u64 {
        let state = match &self.storage {
            UiStorageBackend::Local { .. } => None,
            UiStorageBackend::Cluster(view) => view.state(),
        };
        let replicas = state.and_then(|state| state.placement.all_owners().iter().map(Vec::len).max());
        replicas.unwrap_or(1).max(1) as u64
    }

    /// True if this process also receives spans. In a cluster, the insert nodes do.
    fn accepts_spans(&self) -> bool {
        matches!(self.storage, UiStorageBackend::Local { .. })
    }

    fn render_metrics(&self) -> String {
        self.metrics.as_ref().map(MetricsRegistry::render).unwrap_or_default()
    }
}

/// State shared by all endpoints.
pub(crate) struct UiApi {
    runner: Arc<QueryRunner>,
    config: SelectConfig,
    process: UiProcessInfo,
    links: HotReloaded<UiLinks>,
    federation: Option<Arc<FederationService>>,
    /// The previous size sample, for computing the ingestion rate
    previous_sizes: Mutex<Option<StoreSizeSample>>,
}

impl UiApi {
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the links file, or the client secret of an identity provider, cannot be read or is invalid.
    pub(crate) fn new(runner: Arc<QueryRunner>, config: &SelectConfig, process: UiProcessInfo) -> io::Result<Self> {
        let has_peers = matches!(process.storage, UiStorageBackend::Cluster(_));
        process.access.check_sso_config(has_peers).map_err(io::Error::other)?;
        Ok(Self {
            runner,
            config: config.clone(),
            process,
            links: config.ui.links()?,
            federation: None,
            previous_sizes: Mutex::default(),
        })
    }

    pub(crate) fn with_federation(self, federation: Arc<FederationService>) -> Self {
        Self {
            federation: Some(federation),
            ..self
        }
    }

    /// Returns the routes for the UI's files and for the endpoints below [`API_PREFIX`].
    pub(crate) fn router(self) -> Router {
        let endpoints = Router::new()
            .route("/about", get(about::about))
            .route("/compare", get(compare::compare))
            .route("/conversation", get(conversation::conversation))
            .route("/explain", post(outline::explain))
            .route("/find", get(find::find).post(find::find))
            .route("/message", get(conversation::message))
            .route("/missing", get(missing::missing))
            .route("/outline", get(outline::outline))
            .route("/senders", get(senders::senders))
            .route(
                "/session",
                get(session::login_options).post(session::login).delete(session::logout),
            )
            .route("/session/{provider}", get(session::start_sso_login))
            .route("/session/{provider}/done", get(session::finish_sso_login))
            .route("/spans", get(spans::spans).post(spans::in_file))
            .route("/status", get(status::status))
            .route("/unusual", get(baseline::trace_anomalies))
            .route("/usual", get(baseline::duration_rank))
            .with_state(Arc::new(self));
        serve::router().nest(API_PREFIX, endpoints)
    }
}
