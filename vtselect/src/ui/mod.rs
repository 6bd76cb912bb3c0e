//! The web interface: its page, and what only the page asks. It knows no query language.

mod about;
mod call;
mod compare;
mod conversation;
mod counters;
mod edges;
mod error;
mod files;
mod growth;
mod index;
mod links;
mod missing;
mod modules;
mod outline;
mod page;
mod session;
mod spans;
mod status;
mod stores;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_conversations;
#[cfg(test)]
mod tests_of_traces;
mod unusual;

pub use links::UiConfig;
pub use page::HOME;

use crate::SelectConfig;
use crate::query::QueryRunner;
use axum::Router;
use axum::routing::{get, post};
use common::access::Access;
use common::cluster::{ClusterView as _, StoreFigures};
use common::ids::TenantId;
use common::process::Service;
use common::reload::Reloaded;
use common::rpc::RemoteView;
use common::telemetry::Metrics;
use common::tenancy::Tenants;
use growth::Sizes;
use links::Link;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The path below which the page asks.
const BASE: &str = "/select/ui";

/// What the page shows and no span says.
pub struct Program {
    access: Access,
    tenants: Option<Reloaded<Tenants>>,
    metrics: Option<Metrics>,
    storage: Storage,
}

/// Where spans are.
pub enum Storage {
    /// In this process
    Here {
        /// Of a tenant, or the general one
        retention: Box<dyn Fn(Option<TenantId>) -> Duration + Send + Sync>,
        figures: Box<dyn Fn() -> StoreFigures + Send + Sync>,
    },
    /// On the nodes of a cluster
    Cluster(Arc<RemoteView>),
}

impl Program {
    /// What a service knows.
    pub fn of(service: &Service, storage: Storage) -> Self {
        Self {
            access: service.access().clone(),
            tenants: service.tenants().cloned(),
            metrics: Some(service.metrics().clone()),
            storage,
        }
    }

    /// How long spans are kept, of a tenant or in general; `None` before that is known.
    fn retention(&self, tenant: Option<TenantId>) -> Option<Duration> {
        match &self.storage {
            Storage::Here { retention, .. } => Some(retention(tenant)),
            Storage::Cluster(view) => {
                let state = view.state()?;
                let own = tenant.and_then(|tenant| state.tenants.retention_of(tenant));
                let own = own.map(|days| u64::from(days) * 86_400);
                Some(Duration::from_secs(own.unwrap_or(state.settings.retention_seconds)))
            }
        }
    }
}

/// What all calls share.
pub(crate) struct UiApi {
    runner: Arc<QueryRunner>,
    config: SelectConfig,
    program: Program,
    links: Reloaded<Vec<Link>>,
    /// For the rate at which spans come
    earlier: Mutex<Option<Sizes>>,
}

impl UiApi {
    /// To be called within a runtime.
    ///
    /// # Errors
    /// When the file of links cannot be read, or something in it is wrong; the same for the secret of a provider's client.
    pub(crate) fn new(runner: Arc<QueryRunner>, config: &SelectConfig, program: Program) -> io::Result<Self> {
        let has_peers = matches!(program.storage, Storage::Cluster(_));
        program.access.check_sign_ins(has_peers).map_err(io::Error::other)?;
        Ok(Self {
            runner,
            config: config.clone(),
            program,
            links: config.ui.links()?,
            earlier: Mutex::default(),
        })
    }

    /// The page, and the calls below [`BASE`].
    pub(crate) fn router(self) -> Router {
        let calls = Router::new()
            .route("/about", get(about::about))
            .route("/compare", get(compare::compare))
            .route("/conversation", get(conversation::conversation))
            .route("/explain", post(outline::explain))
            .route("/message", get(conversation::message))
            .route("/missing", get(missing::missing))
            .route("/outline", get(outline::outline))
            .route("/session", get(session::ways).post(session::begin).delete(session::end))
            .route("/session/{provider}", get(session::to_provider))
            .route("/session/{provider}/done", get(session::from_provider))
            .route("/spans", get(spans::spans))
            .route("/status", get(status::status))
            .route("/unusual", get(unusual::unusual))
            .route("/usual", get(unusual::usual))
            .with_state(Arc::new(self));
        page::router().nest(BASE, calls)
    }
}
