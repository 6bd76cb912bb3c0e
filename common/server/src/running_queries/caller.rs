//! Identifies the caller of a query.

use crate::access::{Permission, Principal, UserName};
use crate::http::PeerAddr;
use crate::tenancy::{QueryScope, TenantPattern};
use axum::http::Extensions;
use std::net::SocketAddr;
use std::sync::Arc;

/// The sender of a request, as far as it is known.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueryCaller {
    /// The username, if authentication is enabled.
    pub user: Option<Arc<str>>,
    /// The remote address of the connection: the client, or a proxy in front of this server.
    pub client: Option<SocketAddr>,
    /// True if there may be tenants about which the caller must not learn anything.
    pub is_tenant_restricted: bool,
    pub scope: QueryScope,
}

impl QueryCaller {
    /// Builds the caller from a request's extensions.
    pub fn from_extensions(extensions: &Extensions) -> Self {
        let sees_all = |principal: &Principal| {
            principal.has_permission(Permission::Admin) || principal.tenants().contains(&TenantPattern::All)
        };
        Self {
            user: extensions.get::<UserName>().map(|user| user.0.clone()),
            client: PeerAddr::from_extensions(extensions),
            is_tenant_restricted: extensions
                .get::<Principal>()
                .is_some_and(|principal| !sees_all(principal)),
            scope: extensions.get::<QueryScope>().cloned().unwrap_or_default(),
        }
    }
}
