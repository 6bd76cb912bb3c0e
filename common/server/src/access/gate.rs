//! The auth middleware, which every request passes before it is routed.

use super::challenge;
use super::challenge::CUSTOM_LOGIN_HEADER;
use super::cross_site::{self, is_cross_site};
use super::hosts::AllowedHosts;
use super::permissions::{AccessRequirement, Permission, RoutePermissions};
use super::providers::{GROUPS_TRUNCATED_MESSAGE, ProviderError, TokenRoute};
use super::rejection::AuthRejection;
use super::requested_scope::RequestedScope;
use super::sessions::{self, SessionCookie};
use super::user::{AuthUser, Principal, UserName};
use super::users::{AuthFailure, UserRegistry};
use super::watch::AccessWatch;
use crate::audit::AuditContext;
use crate::tenancy::{self, TenantNameBinder, TenantRegistry};
use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::Response;
use common_base::error_code::ErrorCode;
use common_base::reload::HotReloaded;
use common_model::ids::TenantId;
use std::net::IpAddr;
use std::sync::Arc;

/// Admits or rejects the requests of one listener. In an admitted request, only the `AccountID` and `ProjectID` headers
/// and the [query scope](crate::tenancy::QueryScope) identify tenants, and the user is authorized for each.
pub struct AuthGate {
    permissions: RoutePermissions,
    /// `None` if authentication is disabled, in which case the gate grants every permission.
    users: Option<HotReloaded<UserRegistry>>,
    /// `None` if tenants have only numeric ids.
    tenants: Option<HotReloaded<TenantRegistry>>,
    /// The host names that browsers may use, if they are restricted.
    allowed_hosts: Option<Arc<AllowedHosts>>,
    /// `None` in a process that neither receives nor queries spans for clients.
    name_binder: Option<Arc<TenantNameBinder>>,
}

/// The tenants and the user of an admitted request.
struct AdmittedRequest {
    scope: RequestedScope,
    /// `None` if the request did not require authentication.
    user: Option<Arc<AuthUser>>,
}

impl AuthGate {
    pub(super) fn new(
        permissions: RoutePermissions,
        users: Option<HotReloaded<UserRegistry>>,
        tenants: Option<HotReloaded<TenantRegistry>>,
    ) -> Self {
        Self {
            permissions,
            users,
            tenants,
            name_binder: None,
            allowed_hosts: None,
        }
    }

    /// Rejects browsers that use a host name outside `allowed_hosts`, if given.
    pub fn with_allowed_hosts(self, allowed_hosts: Option<Arc<AllowedHosts>>) -> Self {
        Self { allowed_hosts, ..self }
    }

    /// Returns the access that the paths of the listener require.
    pub(crate) fn permissions(&self) -> &RoutePermissions {
        &self.permissions
    }

    pub(crate) fn with_name_binder(self, name_binder: Option<Arc<TenantNameBinder>>) -> Self {
        Self { name_binder, ..self }
    }

    /// Authenticates and authorizes `request`, and records its user and tenant in it. `peer` is the remote address of
    /// the connection.
    ///
    /// # Errors
    /// Returns the response for a rejected request.
    pub async fn admit(&self, request: &mut Request, peer: Option<IpAddr>) -> Result<(), Box<Response>> {
        let requirement = self.permissions.for_path(request.uri().path());
        // Browsers attach cookies to every same-site request, even if a page of a different origin triggers it.
        let session = sessions::parse_cookie(request.headers()).filter(|_| !is_cross_site(request));
        let audit = AuditContext::from_extensions(request.extensions());
        let users = self.users.as_ref().map(HotReloaded::load_full);
        let query_tokens = users.as_ref().and_then(|users| users.query_tokens.as_deref());
        let browser_check = self.check_browser(requirement, request, &audit);
        let has_admin_token = match query_tokens {
            Some(tokens) if browser_check.is_ok() => tokens.admin_guard.authenticate(request).await?,
            _ => false,
        };
        let (uri, headers) = (request.uri(), request.headers());
        let admitted = match browser_check {
            Ok(()) if has_admin_token => self.decide_for(None, requirement, uri, headers, &audit).await,
            Ok(()) => self.decide(requirement, uri, headers, session, peer, &audit).await,
            Err(rejection) => Err(rejection),
        };
        if let (Err(AuthRejection::Unauthenticated(_)), Some(tokens), Some(users)) = (&admitted, query_tokens, &users) {
            return Err(Box::new(tokens.rejection(request, &users.providers)));
        }
        match admitted {
            Ok(AdmittedRequest { scope, user }) => {
                if let Some(first) = scope.tenants.first() {
                    set_tenant_headers(request.headers_mut(), *first);
                }
                scope.add_to(request.extensions_mut());
                if let Some(user) = user {
                    request.extensions_mut().insert(UserName(user.name.clone()));
                    if user.is_limited_by_grants() {
                        request.extensions_mut().insert(Principal {
                            user,
                            requested_tenants: scope.tenants,
                        });
                    }
                }
                Ok(())
            }
            Err(mut refusal) => {
                if let AuthRejection::Unauthenticated(message) = &mut refusal
                    && sessions::parse_cookie(request.headers()).is_some()
                {
                    message.push_str(cross_site::advice(request));
                }
                let reason = match &refusal {
                    AuthRejection::Unauthenticated(_) => "unauthenticated",
                    AuthRejection::Forbidden(..) => "forbidden",
                    AuthRejection::CrossSite(_) => "cross-site",
                    AuthRejection::UnknownHost(_) => "unknown host",
                    AuthRejection::Invalid(_) => "bad tenant",
                    AuthRejection::Busy(_) => "busy",
                    AuthRejection::MissingAdminToken(_) => "no operator",
                };
                metrics::counter!("vt_requests_refused_total", "reason" => reason).increment(1);
                tracing::debug!(path = request.uri().path(), ?refusal, "request rejected");
                let mut response = refusal.respond(request.headers());
                if response.status() == StatusCode::UNAUTHORIZED
                    && let Some(users) = &self.users
                    && let Some(challenge) = challenge::for_request(request, &users.load().providers)
                {
                    response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
                }
                Err(Box::new(response))
            }
        }
    }

    /// Returns the means to notice when an admitted request loses its access, or `None` if it needed no credentials.
    pub(crate) fn watch(&self, request: &Request, peer: Option<IpAddr>) -> Option<AccessWatch> {
        request.extensions().get::<UserName>()?;
        let principal = request.extensions().get::<Principal>();
        let path = request.uri().path();
        Some(AccessWatch {
            users: self.users.clone()?,
            headers: request.headers().clone(),
            route: TokenRoute::of_path(path),
            peer,
            requirement: self.permissions.for_path(path),
            tenants: principal.map(|principal| principal.requested_tenants.clone()),
        })
    }

    /// Rejects a request that a page on another site may have made a browser send.
    fn check_browser(
        &self,
        requirement: AccessRequirement,
        request: &Request,
        audit: &AuditContext,
    ) -> Result<(), AuthRejection> {
        cross_site::check(requirement, request)
            .inspect_err(|_| audit.record_rejection("cross-site request from a browser"))?;
        // A page under a foreign name has no credentials. So users can sign in and work under any name.
        let is_for_users = self
            .users
            .as_ref()
            .is_some_and(|users| requirement == AccessRequirement::Public || !is_public(requirement, &users.load()));
        match &self.allowed_hosts {
            Some(hosts) if !is_for_users => hosts.check(requirement, request).inspect_err(|_| {
                audit.record_rejection("browser request for a host name that is not in --http.hostNames");
            }),
            _ => Ok(()),
        }
    }

    /// Decides whether to admit a request, and determines its user and tenants.
    async fn decide(
        &self,
        requirement: AccessRequirement,
        uri: &Uri,
        headers: &HeaderMap,
        session: Option<SessionCookie>,
        peer: Option<IpAddr>,
        audit: &AuditContext,
    ) -> Result<AdmittedRequest, AuthRejection> {
        let user = match self.users.as_ref().map(HotReloaded::load_full) {
            Some(users) if !is_public(requirement, &users) => {
                let route = TokenRoute::of_path(uri.path());
                let has_cookie = session.is_some();
                let authenticated = users.authenticate(headers, route, session, peer).await;
                // The web UI learns from several parallel requests that it has to show its login form.
                if matches!(authenticated, Err(AuthFailure::MissingCredentials))
                    && !has_cookie
                    && headers.contains_key(CUSTOM_LOGIN_HEADER)
                {
                    audit.record_challenge();
                }
                let is_streaming = uri.path().starts_with("/tempopb.");
                Some(
                    authenticated
                        .map_err(|error| to_rejection(error, is_streaming && !users.providers.is_empty(), audit))?,
                )
            }
            _ => None,
        };
        if let Some(user) = &user {
            audit.set_user(&user.name);
            audit.set_user_id(user.subject());
        }
        self.decide_for(user, requirement, uri, headers, audit).await
    }

    /// Like [`Self::decide`], once the user is known.
    async fn decide_for(
        &self,
        user: Option<Arc<AuthUser>>,
        requirement: AccessRequirement,
        uri: &Uri,
        headers: &HeaderMap,
        audit: &AuditContext,
    ) -> Result<AdmittedRequest, AuthRejection> {
        let limited_user = user.as_deref().filter(|user| user.is_limited_by_grants());
        let mut scope = self.authorize(requirement, uri, headers, limited_user, audit)?;
        if let Some(binder) = &self.name_binder {
            let known = self.tenants.as_ref().map(HotReloaded::load_full);
            scope.check_name(requirement, headers, known.as_deref(), binder).await?;
        }
        Ok(AdmittedRequest { scope, user })
    }

    /// Returns the tenants that the request targets, provided that the user has the required permission in each of
    /// them.
    fn authorize(
        &self,
        requirement: AccessRequirement,
        uri: &Uri,
        headers: &HeaderMap,
        user: Option<&AuthUser>,
        audit: &AuditContext,
    ) -> Result<RequestedScope, AuthRejection> {
        let Some(permission) = requirement.permission() else {
            return Ok(RequestedScope::default());
        };
        if let Some(user) = user.filter(|user| !user.has_permission(permission)) {
            return Err(forbidden(
                user,
                permission,
                format!("the user has no permission to {}", verb(permission)),
            ));
        }
        if !permission.is_tenant_scoped() || permission == Permission::TenantAdmin {
            return Ok(RequestedScope::default());
        }
        let known = self.tenants.as_ref().map(HotReloaded::load_full);
        let mut scope = RequestedScope::parse(requirement, uri, headers, known.as_deref())?;
        // Without users and names, each API reads the numeric headers itself, and reports errors in its own format.
        if scope.tenants.is_empty() && (user.is_some() || known.is_some()) {
            let default_tenant = user.map(|user| match requirement {
                AccessRequirement::TenantListing => user.first_selectable_tenant(),
                _ => user.default_tenant(permission),
            });
            let tenant = tenancy::resolve_tenant(headers, known.as_deref()).map_err(AuthRejection::invalid)?;
            // Without a user, a request that names no tenant keeps its headers. A handler can then tell it from one
            // that a proxy confines to 0:0.
            scope.tenants.extend(tenant.or(default_tenant));
        }
        if let Some(user) = user
            && let Some(denied) = scope
                .tenants
                .iter()
                .find(|tenant| !user.has_permission_in(permission, **tenant))
        {
            audit.add_detail("tenant", denied.to_string());
            let reason = if user.has_permission_in(Permission::Select, *denied) {
                format!("the user has no permission to {} in this tenant", verb(permission))
            } else {
                "the user has no access to this tenant".to_owned()
            };
            return Err(forbidden(user, permission, reason));
        }
        Ok(scope)
    }
}

/// True if the requirement is met without credentials.
fn is_public(requirement: AccessRequirement, users: &UserRegistry) -> bool {
    match requirement {
        AccessRequirement::Public | AccessRequirement::InternalRpc => true,
        AccessRequirement::Health => users.health_is_public,
        AccessRequirement::Permission(Permission::Metrics) => users.metrics_are_public,
        AccessRequirement::Permission(Permission::Insert) => users.query_tokens.is_some(),
        AccessRequirement::Permission(_)
        | AccessRequirement::MultiTenantSelect
        | AccessRequirement::TenantListing
        | AccessRequirement::Maintenance => false,
    }
}

fn verb(permission: Permission) -> &'static str {
    match permission {
        Permission::Insert => "insert",
        Permission::Select => "select",
        Permission::Metrics => "read metrics",
        Permission::Admin => "administer",
        Permission::TenantAdmin => "administer tenants",
        Permission::Erase => "erase",
        Permission::Federate => "federate",
        Permission::Archive => "archive",
    }
}

fn forbidden(user: &AuthUser, permission: Permission, reason: String) -> AuthRejection {
    let code = match permission {
        Permission::Admin | Permission::TenantAdmin => ErrorCode::AdminPermissionRequired,
        Permission::Federate => ErrorCode::FederatePermissionRequired,
        _ => ErrorCode::PermissionDenied,
    };
    let message = if user.groups_truncated() {
        format!("{reason}; {GROUPS_TRUNCATED_MESSAGE}")
    } else {
        reason
    };
    AuthRejection::Forbidden(message, Some(code))
}

/// Converts an authentication failure into a rejection. With `may_be_grafana`, the client may wrongly expect that a
/// user's token was forwarded.
pub(super) fn to_rejection(failure: AuthFailure, may_be_grafana: bool, audit: &AuditContext) -> AuthRejection {
    match failure {
        AuthFailure::MissingCredentials if may_be_grafana => AuthRejection::Unauthenticated(
            "credentials are required; Grafana does not forward the user's token when streaming: turn streaming off \
             in the data source, or give the data source its own credentials"
                .to_owned(),
        ),
        AuthFailure::MissingCredentials => AuthRejection::Unauthenticated("credentials are required".to_owned()),
        AuthFailure::InvalidCredentials => AuthRejection::Unauthenticated("invalid credentials".to_owned()),
        AuthFailure::TooManyChecks => AuthRejection::Busy("too many password checks are in progress".to_owned()),
        AuthFailure::RevocationsUnknown => {
            AuthRejection::Busy("sessions cannot be checked until this node has reached a storage node".to_owned())
        }
        AuthFailure::Token(error) => {
            audit.record_rejection(&error.reason());
            match &error {
                ProviderError::Rejected { .. } | ProviderError::UnknownAttempt => {
                    AuthRejection::Unauthenticated(error.to_string())
                }
                ProviderError::NoGrant { user, .. } => {
                    audit.set_user(user);
                    AuthRejection::Forbidden(error.to_string(), None)
                }
                // Exporters drop their spans on 401, but retry on 503.
                ProviderError::Unavailable | ProviderError::KeyRefreshPending => AuthRejection::Busy(error.to_string()),
            }
        }
    }
}

/// Replaces all tenant headers with the ids of `tenant`.
fn set_tenant_headers(headers: &mut HeaderMap, tenant: TenantId) {
    for header in tenancy::TENANT_HEADERS {
        headers.remove(header);
    }
    headers.insert(tenancy::ACCOUNT_HEADER, HeaderValue::from(tenant.account()));
    headers.insert(tenancy::PROJECT_HEADER, HeaderValue::from(tenant.project()));
}
