//! The data that a request reads in addition to its first tenant in this deployment.

use axum::http::Uri;
use common_model::ids::TenantId;

/// The request parameter that selects members, as in `members=eu,us`.
pub const MEMBERS_PARAM: &str = "members";

/// A route cannot serve the requested scope.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ScopeError {
    #[error("this path does not accept several tenants: name only one")]
    SeveralTenants,
    #[error("this path covers only this deployment: remove the parameter members, or send the request to the member")]
    Members,
}

/// Results may be shared only between requests with the same tenant and scope. The default adds nothing, so background
/// jobs and administration never read other tenants or deployments.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct QueryScope {
    /// The caller is authorized for each of them.
    pub other_tenants: Vec<TenantId>,
    pub members: MemberSelection,
}

impl QueryScope {
    /// Returns all tenants of a request whose first tenant is `first`.
    pub fn tenants(&self, first: TenantId) -> impl Iterator<Item = TenantId> {
        std::iter::once(first).chain(self.other_tenants.iter().copied())
    }

    /// Formats the tenants for logs, as in `1:0|2:0`.
    pub fn format_tenants(&self, first: TenantId) -> String {
        Vec::from_iter(self.tenants(first).map(|tenant| tenant.to_string())).join("|")
    }
}

/// The members of a federation that a request reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum MemberSelection {
    /// Only this deployment, without its archive.
    #[default]
    Local,
    All,
    Named(Vec<String>),
}

impl MemberSelection {
    /// Applies the values of [`MEMBERS_PARAM`]. Empty ones have no effect.
    ///
    /// # Errors
    /// Fails if they name a member, and the route is local.
    pub fn select(&mut self, values: impl Iterator<Item = impl AsRef<str>>) -> Result<(), ScopeError> {
        let mut names = Vec::new();
        for value in values {
            let listed = value.as_ref().split(',').map(str::trim);
            names.extend(listed.filter(|name| !name.is_empty()).map(str::to_owned));
        }
        if names.is_empty() {
            return Ok(());
        }
        if *self == Self::Local {
            return Err(ScopeError::Members);
        }
        names.sort_unstable();
        names.dedup();
        *self = Self::Named(names);
        Ok(())
    }

    /// Like [`Self::select`], for the query string of `uri`.
    ///
    /// # Errors
    /// Fails in the same case.
    pub fn select_from_url(&mut self, uri: &Uri) -> Result<(), ScopeError> {
        let params = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        self.select(params.filter(|(name, _)| name == MEMBERS_PARAM).map(|(_, value)| value))
    }
}
