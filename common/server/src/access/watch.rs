//! Repeats the checks of the auth middleware while a request runs, so that it does not outlive its credentials. This
//! needs no notifications, and covers every cause: expiry, logout, and any change of the users file.

use super::gate::to_rejection;
use super::permissions::{AccessRequirement, Permission};
use super::providers::TokenRoute;
use super::rejection::AuthRejection;
use super::sessions::parse_cookie;
use super::user::Principal;
use super::users::UserRegistry;
use crate::audit::AuditContext;
use axum::http::HeaderMap;
use common_base::reload::HotReloaded;
use common_base::rpc_status::RequestRejection;
use common_model::ids::TenantId;
use std::net::IpAddr;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials of an admitted request, and the access that it was granted.
pub(crate) struct AccessWatch {
    pub(super) users: HotReloaded<UserRegistry>,
    pub(super) headers: HeaderMap,
    pub(super) route: TokenRoute,
    pub(super) peer: Option<IpAddr>,
    pub(super) requirement: AccessRequirement,
    /// `None` if the user needed no grant.
    pub(super) tenants: Option<Vec<TenantId>>,
}

impl AccessWatch {
    /// Returns once the request would no longer be admitted.
    pub(crate) async fn wait_until_ended(self) -> RequestRejection {
        let cause = loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(cause) = self.check().await {
                break cause;
            }
        };
        // Exporters drop their spans on 401, although they may have a new token by now.
        let mut rejection = if self.requirement == AccessRequirement::Permission(Permission::Insert) {
            AuthRejection::Busy("retry with current credentials".to_owned()).status()
        } else {
            cause.status()
        };
        rejection.message = format!("access ended during the request: {}", rejection.message);
        rejection
    }

    async fn check(&self) -> Result<(), AuthRejection> {
        let users = self.users.load_full();
        let session = parse_cookie(&self.headers);
        let user = users.authenticate(&self.headers, self.route, session, self.peer).await;
        let user = user.map_err(|failure| to_rejection(failure, false, &AuditContext::default()))?;
        let Some((permission, requested_tenants)) = self.requirement.permission().zip(self.tenants.clone()) else {
            return Ok(());
        };
        let principal = Principal {
            user,
            requested_tenants,
        };
        if principal.has_permission(permission) {
            return Ok(());
        }
        let message = "the user has lost the permission or the tenant".to_owned();
        Err(AuthRejection::Forbidden(message, None))
    }
}
