//! Permissions, and the table that maps request paths to the access they require.

use axum::http::Method;
use serde::Deserialize;

/// A kind of operation that a user may be allowed to perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// Send spans.
    Insert,
    /// Query spans.
    Select,
    /// Read the metrics of the process.
    Metrics,
    /// Administer the process and its cluster.
    Admin,
    /// Manage the retention, the quota and the running queries of a tenant. `Admin` implies it in all tenants.
    #[serde(rename = "tenant_admin")]
    TenantAdmin,
    /// Erase spans. No other permission implies this one.
    Erase,
    /// Run the plans of another deployment that has this one as a member. They can read all spans of a tenant.
    Federate,
    /// Copy traces to the archive.
    Archive,
}

impl Permission {
    /// True if the permission is granted per tenant rather than for the whole process.
    pub(super) fn is_tenant_scoped(self) -> bool {
        matches!(
            self,
            Self::Insert | Self::Select | Self::TenantAdmin | Self::Erase | Self::Federate | Self::Archive
        )
    }
}

/// The access that a request requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessRequirement {
    /// With [`Permission::TenantAdmin`], the tenant headers are ignored, and the handler must check each tenant that it
    /// shows or changes: see [`super::AdminScope`].
    Permission(Permission),
    /// Requires [`Permission::Select`] in each tenant. Only such a request may read several tenants, or the members of
    /// a federation: see [`crate::tenancy::QueryScope`].
    MultiTenantSelect,
    /// Requires [`Permission::Select`]. A request that names no tenant runs in one that the user may read, because the
    /// user does not know the tenants yet. The handler must check each tenant that it shows.
    TenantListing,
    /// Requires [`Permission::Admin`]. Harmless, so anyone may request it if no users are configured.
    Maintenance,
    /// A health check. Requires the credentials of any user, unless the users file makes it public.
    Health,
    /// Requires no credentials.
    Public,
    /// RPCs between nodes, which are authenticated separately.
    InternalRpc,
}

impl AccessRequirement {
    /// Returns the permission that a user needs, if any.
    pub(super) fn permission(self) -> Option<Permission> {
        match self {
            Self::Permission(permission) => Some(permission),
            Self::MultiTenantSelect | Self::TenantListing => Some(Permission::Select),
            Self::Maintenance => Some(Permission::Admin),
            Self::Health | Self::Public | Self::InternalRpc => None,
        }
    }

    /// True if the route is meant for operators.
    fn is_admin_route(self) -> bool {
        matches!(
            self,
            Self::Permission(Permission::Admin | Permission::TenantAdmin | Permission::Erase) | Self::Maintenance
        )
    }

    /// True if a request with this method is an admin request that changes or deletes something.
    pub fn is_admin_mutation(self, method: &Method) -> bool {
        let is_read_only = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        self.is_admin_route() && self != Self::Maintenance && !is_read_only
    }
}

/// True if `path` equals `base`, or is below it.
pub(crate) fn is_below(path: &str, base: &str) -> bool {
    let rest = path.strip_prefix(base);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The access required by each path of a listener. Unlisted paths require [`Permission::Admin`].
#[derive(Clone, Debug, Default)]
pub struct RoutePermissions(Vec<(&'static str, AccessRequirement)>);

impl RoutePermissions {
    /// Each entry applies to a path and everything below it.
    pub fn new(paths: &[(&'static str, AccessRequirement)]) -> Self {
        Self(paths.to_vec())
    }

    /// Adds the entries in `others`.
    pub fn and(mut self, others: &[(&'static str, AccessRequirement)]) -> Self {
        self.0.extend_from_slice(others);
        self
    }

    /// Returns the requirement for `path`. The longest matching prefix wins.
    pub fn for_path(&self, path: &str) -> AccessRequirement {
        self.longest_match(path)
            .map_or(AccessRequirement::Permission(Permission::Admin), |(_, requirement)| {
                requirement
            })
    }

    /// Returns the longest listed path that equals or contains `path`, and its requirement.
    pub fn longest_match(&self, path: &str) -> Option<(&'static str, AccessRequirement)> {
        let matches = self.0.iter().filter(|(prefix, _)| is_below(path, prefix));
        matches.max_by_key(|(prefix, _)| prefix.len()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutating_methods_on_admin_routes_are_admin_mutations() {
        let admin = AccessRequirement::Permission(Permission::Admin);
        for (requirement, method, expected) in [
            (admin, Method::POST, true),
            (admin, Method::DELETE, true),
            (admin, Method::GET, false),
            (
                AccessRequirement::Permission(Permission::TenantAdmin),
                Method::POST,
                true,
            ),
            (AccessRequirement::Maintenance, Method::POST, false),
            (AccessRequirement::Permission(Permission::Insert), Method::POST, false),
        ] {
            assert_eq!(
                requirement.is_admin_mutation(&method),
                expected,
                "{requirement:?} {method}"
            );
        }
    }

    #[test]
    fn longest_prefix_wins_and_unlisted_paths_require_admin() {
        let permissions = RoutePermissions::new(&[("/select", AccessRequirement::Permission(Permission::Select))])
            .and(&[("/select/open", AccessRequirement::Public)]);
        assert_eq!(
            permissions.for_path("/select/logsql/query"),
            AccessRequirement::Permission(Permission::Select)
        );
        assert_eq!(
            permissions.for_path("/select"),
            AccessRequirement::Permission(Permission::Select)
        );
        assert_eq!(permissions.for_path("/select/open/x"), AccessRequirement::Public);
        for other in ["/selected", "/", "", "/internal/force_flush", "/SELECT/x", "/%73elect"] {
            assert_eq!(
                permissions.for_path(other),
                AccessRequirement::Permission(Permission::Admin),
                "{other}"
            );
        }
    }
}
