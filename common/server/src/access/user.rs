//! A user: permissions per tenant, and the means of authentication.

use super::file_error::UsersFileError;
use super::permissions::Permission;
use crate::tenancy::TenantPattern;
use common_model::ids::TenantId;
use ring::digest::{SHA256, digest};
use std::fmt;
use std::sync::Arc;

/// The SHA-256 digest of a token.
pub(super) type TokenDigest = [u8; 32];

pub(super) fn token_digest(token: &[u8]) -> TokenDigest {
    let hash = digest(&SHA256, token);
    hash.as_ref().first_chunk().copied().unwrap_or_default()
}

/// A user from the users file, or one authenticated by a provider.
pub(super) struct AuthUser {
    pub(super) name: Arc<str>,
    /// Grants do not combine: a permission from one grant does not apply to the tenants of another.
    grants: Vec<PermissionGrant>,
    /// The tenants of the grants that include the select permission.
    selectable: Vec<TenantPattern>,
    auth_source: AuthSource,
}

/// The way in which a user is authenticated.
pub(super) enum AuthSource {
    File {
        /// A bcrypt hash.
        password: Option<String>,
        token: Option<TokenDigest>,
    },
    Provider {
        name: Arc<str>,
        /// The provider's id for the user.
        subject: Option<Arc<str>>,
        /// True if the provider omitted groups, so that grants may be missing.
        groups_truncated: bool,
    },
    QueryToken,
}

/// A set of permissions in a set of tenants. Process-wide permissions apply regardless of the tenants.
#[derive(Clone, Debug)]
pub(super) struct PermissionGrant {
    permissions: Vec<Permission>,
    tenants: Vec<TenantPattern>,
}

impl PermissionGrant {
    /// Validates the values from the users file.
    pub(super) fn new(permissions: &[Permission], tenants: &[String]) -> Result<Self, UsersFileError> {
        if permissions.is_empty() {
            return Err(UsersFileError::MissingSetting(
                "permissions must list at least one of insert, select, metrics, admin, tenant_admin, erase, federate, \
                 archive",
            ));
        }
        if tenants.is_empty() && permissions.iter().any(|permission| permission.is_tenant_scoped()) {
            return Err(UsersFileError::MissingSetting(
                "tenants is required, such as [\"0:0\"], or [\"*\"] for all",
            ));
        }
        let tenants: Result<Vec<TenantPattern>, _> = tenants.iter().map(|text| text.parse()).collect();
        Ok(Self {
            permissions: permissions.to_vec(),
            tenants: tenants?,
        })
    }

    /// Returns a warning if the grant reads as a limit on the admin permission, which it is not. `owner` names its
    /// section of the users file.
    pub(super) fn admin_scope_warning(&self, owner: &str) -> Option<String> {
        let looks_limited = !self.tenants.is_empty() && !self.tenants.contains(&TenantPattern::All);
        (looks_limited && self.permissions.contains(&Permission::Admin)).then(|| {
            format!(
                "{owner} in the users file lists tenants, but its admin permission applies to all tenants and to the \
                 whole cluster: replace admin with tenant_admin to limit it to those tenants"
            )
        })
    }
}

/// Returns the tenants in which `grants` give a permission.
fn tenants_with(grants: &[PermissionGrant], permission: Permission) -> impl Iterator<Item = &TenantPattern> {
    let matching = grants
        .iter()
        .filter(move |grant| grant.permissions.contains(&permission));
    matching.flat_map(|grant| &grant.tenants)
}

impl AuthUser {
    pub(super) fn new(name: Arc<str>, grants: Vec<PermissionGrant>, auth_source: AuthSource) -> Self {
        Self {
            name,
            selectable: tenants_with(&grants, Permission::Select).copied().collect(),
            grants,
            auth_source,
        }
    }

    /// Returns the user that stands for everyone who has the query token.
    pub(super) fn query_token_holder() -> Self {
        let grant = PermissionGrant {
            permissions: vec![Permission::Select],
            tenants: vec![TenantPattern::All],
        };
        Self::new("query-token".into(), vec![grant], AuthSource::QueryToken)
    }

    /// False for the holders of the query token. They may do what anyone may do on a server that needs no credentials.
    pub(super) fn is_limited_by_grants(&self) -> bool {
        !matches!(self.auth_source, AuthSource::QueryToken)
    }

    /// Returns warnings about the settings of a user in the users file.
    pub(super) fn config_warnings(&self) -> impl Iterator<Item = String> {
        let owner = format!("user {:?}", self.name);
        self.grants
            .iter()
            .filter_map(move |grant| grant.admin_scope_warning(&owner))
    }

    pub(super) fn password(&self) -> Option<&str> {
        match &self.auth_source {
            AuthSource::File { password, .. } => password.as_deref(),
            AuthSource::Provider { .. } => None,
            // Its sessions are those of a password, but they are bound to the token by their key instead of a hash.
            AuthSource::QueryToken => Some(""),
        }
    }

    pub(super) fn token(&self) -> Option<&TokenDigest> {
        match &self.auth_source {
            AuthSource::File { token, .. } => token.as_ref(),
            AuthSource::Provider { .. } | AuthSource::QueryToken => None,
        }
    }

    pub(super) fn provider(&self) -> Option<&str> {
        match &self.auth_source {
            AuthSource::File { .. } | AuthSource::QueryToken => None,
            AuthSource::Provider { name, .. } => Some(name),
        }
    }

    pub(super) fn subject(&self) -> Option<&str> {
        match &self.auth_source {
            AuthSource::File { .. } | AuthSource::QueryToken => None,
            AuthSource::Provider { subject, .. } => subject.as_deref(),
        }
    }

    pub(super) fn groups_truncated(&self) -> bool {
        matches!(self.auth_source, AuthSource::Provider { groups_truncated, .. } if groups_truncated)
    }

    /// A session may outlive all the grants that it started with.
    pub(super) fn has_grants(&self) -> bool {
        !self.grants.is_empty()
    }

    /// True if the user has the permission in any tenant.
    pub(super) fn has_permission(&self, permission: Permission) -> bool {
        self.grants.iter().any(|grant| grant.permissions.contains(&permission)) || self.is_implied(permission)
    }

    /// True if another permission of the user implies this one in all tenants.
    fn is_implied(&self, permission: Permission) -> bool {
        permission == Permission::TenantAdmin && self.has_permission(Permission::Admin)
    }

    pub(super) fn has_permission_in(&self, permission: Permission, tenant: TenantId) -> bool {
        if permission.is_tenant_scoped() {
            tenants_with(&self.grants, permission).any(|pattern| pattern.matches(tenant)) || self.is_implied(permission)
        } else {
            self.has_permission(permission)
        }
    }

    /// Returns a tenant that the user may query, if there is any.
    pub(super) fn first_selectable_tenant(&self) -> TenantId {
        match self.selectable.first() {
            Some(TenantPattern::One(tenant)) => *tenant,
            Some(TenantPattern::Account(account)) => TenantId::new(*account, 0),
            Some(TenantPattern::All) | None => TenantId::default(),
        }
    }

    /// Returns the tenant for requests that specify none: the first one in which the user has the permission, or 0:0 if
    /// that entry is a wildcard.
    pub(super) fn default_tenant(&self, permission: Permission) -> TenantId {
        // A user who queries spans and then erases them, both times without specifying a tenant, means the same tenant.
        let permission = match permission {
            Permission::Erase if self.has_permission(Permission::Select) => Permission::Select,
            other => other,
        };
        let may_select_default =
            self.provider().is_none() && self.has_permission_in(Permission::Select, TenantId::default());
        match tenants_with(&self.grants, permission).next() {
            Some(TenantPattern::One(tenant)) => *tenant,
            // The web UI specifies no tenant at first, and must be admitted so that it can offer the other tenants.
            Some(TenantPattern::Account(account)) if permission == Permission::Select && !may_select_default => {
                TenantId::new(*account, 0)
            }
            // The probes of a federating node specify no tenant.
            Some(TenantPattern::Account(account)) if permission == Permission::Federate => TenantId::new(*account, 0),
            _ => TenantId::default(),
        }
    }
}

/// Omits secrets.
impl fmt::Debug for AuthUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthUser")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The name of the authenticated user. The auth middleware adds it to the request extensions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserName(pub Arc<str>);

/// The authenticated user of a request and that user's permissions. The auth middleware adds it to the request
/// extensions.
#[derive(Clone, Debug)]
pub struct Principal {
    pub(super) user: Arc<AuthUser>,
    /// The tenants that the request targets.
    pub(super) requested_tenants: Vec<TenantId>,
}

impl Principal {
    pub fn name(&self) -> &str {
        &self.user.name
    }

    /// True if the provider omitted groups, so that the user may lack permissions or tenants.
    pub fn groups_truncated(&self) -> bool {
        self.user.groups_truncated()
    }

    /// True if the user has the permission in all tenants that the request targets, or in any tenant if it targets
    /// none.
    pub fn has_permission(&self, permission: Permission) -> bool {
        self.user.has_permission(permission)
            && self
                .requested_tenants
                .iter()
                .all(|tenant| self.has_permission_in(permission, *tenant))
    }

    pub fn has_permission_in(&self, permission: Permission, tenant: TenantId) -> bool {
        self.user.has_permission_in(permission, tenant)
    }

    /// Returns the tenants that the user may query. This implies nothing about other permissions in them.
    pub fn tenants(&self) -> &[TenantPattern] {
        &self.user.selectable
    }
}
