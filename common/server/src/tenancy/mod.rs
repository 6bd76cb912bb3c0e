//! Multi-tenancy: the tenant of a request, tenant names, and per-tenant limits. Names and limits are read from one
//! file. Without it, tenants are selected by numeric id, accept one name each, and have no limits of their own.

mod binding;
mod config;
mod file;
mod headers;
mod limiter;
mod pattern;
mod rates;
mod scope;
mod token_bucket;

pub(crate) use binding::TenantNameBinder;
pub use binding::{NameBindingError, TenantNameClaim, TenantNameStore};
pub use config::{TenancyError, TenantConfig};
pub use file::{ByteRateError, TenantLimits, TenantRegistry, TenantsFileError};
pub use headers::{
    ACCOUNT_HEADER, IgnoredTenantName, PROJECT_HEADER, TENANT_HEADERS, TenantError, resolve_tenant, tenant_from_headers,
};
pub(crate) use headers::{parse_tenant_list, tenant_name};
pub use limiter::{LimitReached, TenantLimiter, TenantQueryPermit};
pub use pattern::{TenantPattern, TenantPatternError};
pub use rates::ClusterRateUsage;
pub use scope::{MEMBERS_PARAM, MemberSelection, QueryScope, ScopeError};
