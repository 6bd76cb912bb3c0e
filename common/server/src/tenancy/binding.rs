//! Keeps tenant names apart where no tenants file defines them. Such a name does not select a tenant: the request gets
//! the one that it would get without a name. So the first name that writes to a tenant is bound to it, and the tenant
//! refuses all other names from then on. Only stored spans bind a name, so a mistyped query locks nobody out.
//!
//! The spans stay when a file is added, so the file cannot give that tenant to other names without the bound one.

use super::TenantRegistry;
use common_base::telemetry::LogThrottle;
use common_cluster::MAX_BOUND_NAMES;
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use std::sync::Arc;

/// The place where bound names are recorded: the metadata store, or a client of it.
#[boxed_async]
pub trait TenantNameStore: Send + Sync + 'static {
    /// Returns the tenant's name, as far as this process knows. A name never changes.
    fn cached_name(&self, tenant: TenantId) -> Option<String>;

    /// Like [`Self::cached_name`], but includes a name that another process has just bound.
    async fn newest_name(&self, tenant: TenantId) -> Option<String>;

    /// Durably binds `name`, unless the tenant already has one. Returns the tenant's name, or `None` if too many
    /// tenants have one.
    async fn bind(&self, tenant: TenantId, name: &str) -> Result<Option<String>, WriteError>;
}

/// The reason why a request cannot use its tenant name. It never quotes the bound name, which would give access.
#[derive(Debug, thiserror::Error)]
pub enum NameBindingError {
    #[error(
        "tenant {0} has the spans of another tenant name (X-Scope-OrgID or x-tenant): correct the name, or write a \
         --tenant.config in which that first name keeps {0}, and this one has another id. The server's log has both names"
    )]
    OtherName(TenantId),
    #[error(
        "--tenant.config gives this name the tenant {0}, which has the spans of another name: give this name another \
         id, or list both names under {0} to share the spans. The server's log has the other name"
    )]
    Reassigned(TenantId),
    #[error(
        "without --tenant.config, at most {MAX_BOUND_NAMES} tenants can receive spans with a tenant name: remove the \
         header X-Scope-OrgID or x-tenant"
    )]
    TooManyNames,
    #[error("cannot record the tenant name: {0}")]
    Store(#[from] WriteError),
}

/// Checks the names of requests against the bound ones.
pub(crate) struct TenantNameBinder {
    store: Arc<dyn TenantNameStore>,
    refusals: LogThrottle,
}

impl TenantNameBinder {
    pub(crate) fn new(store: Arc<dyn TenantNameStore>) -> Arc<Self> {
        Arc::new(Self {
            store,
            refusals: LogThrottle::default(),
        })
    }

    /// Checks the name of a query. Returns false if the tenant has no name yet.
    pub(crate) async fn check_query(&self, tenant: TenantId, name: &str) -> Result<bool, NameBindingError> {
        let bound = match self.store.cached_name(tenant) {
            Some(bound) => Some(bound),
            None => self.store.newest_name(tenant).await,
        };
        bound.map_or(Ok(false), |bound| self.compare(tenant, name, &bound).map(|()| true))
    }

    /// Checks the name of a sender. Returns a claim if the tenant has no name yet.
    pub(crate) fn check_sender(
        self: &Arc<Self>,
        tenant: TenantId,
        name: &str,
    ) -> Result<Option<TenantNameClaim>, NameBindingError> {
        match self.store.cached_name(tenant) {
            Some(bound) => self.compare(tenant, name, &bound).map(|()| None),
            None => Ok(Some(TenantNameClaim {
                binder: self.clone(),
                tenant,
                name: name.to_owned(),
            })),
        }
    }

    /// Checks a tenant that a request has selected by a name in the tenants file.
    pub(crate) fn check_file(&self, tenant: TenantId, file: &TenantRegistry) -> Result<(), NameBindingError> {
        let Some(bound) = self.store.cached_name(tenant) else {
            return Ok(());
        };
        if file.by_name(&bound) == Some(tenant) {
            return Ok(());
        }
        if self.refusals.should_log(tenant) {
            tracing::warn!(
                %tenant, ?bound,
                "refusing the names that --tenant.config gives this tenant: they lack the one whose spans it has"
            );
        }
        Err(NameBindingError::Reassigned(tenant))
    }

    fn compare(&self, tenant: TenantId, name: &str, bound: &str) -> Result<(), NameBindingError> {
        if name == bound {
            return Ok(());
        }
        if self.refusals.should_log(tenant) {
            tracing::warn!(
                %tenant, ?bound, refused = ?name,
                "refusing a second name for one tenant: in --tenant.config, keep this id for the bound name"
            );
        }
        Err(NameBindingError::OtherName(tenant))
    }
}

/// A request extension: the sender uses a name for a tenant that has none yet. The name must be bound before any span
/// is stored.
#[derive(Clone)]
pub struct TenantNameClaim {
    binder: Arc<TenantNameBinder>,
    tenant: TenantId,
    name: String,
}

impl TenantNameClaim {
    /// Binds the name to the tenant.
    ///
    /// # Errors
    /// Fails if another name was first, or if the name cannot be recorded.
    pub async fn bind(&self) -> Result<(), NameBindingError> {
        let bound = self.binder.store.bind(self.tenant, &self.name).await?;
        let bound = bound.ok_or(NameBindingError::TooManyNames)?;
        self.binder.compare(self.tenant, &self.name, &bound)
    }
}
