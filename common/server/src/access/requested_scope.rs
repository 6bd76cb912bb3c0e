//! Decides which tenants and members a request reads, for all routes and protocols.

use super::permissions::{AccessRequirement, Permission};
use super::rejection::AuthRejection;
use crate::tenancy::{
    IgnoredTenantName, MemberSelection, NameBindingError, QueryScope, ScopeError, TenantNameBinder, TenantNameClaim,
    TenantRegistry, parse_tenant_list, tenant_from_headers, tenant_name,
};
use axum::http::{Extensions, HeaderMap, Uri};
use common_model::ids::TenantId;
use std::sync::Arc;

/// The tenants and members of a request.
#[derive(Default)]
pub(super) struct RequestedScope {
    pub(super) tenants: Vec<TenantId>,
    members: MemberSelection,
    /// The tenant name of the request, if there is no tenants file to resolve it.
    unresolved_name: Option<String>,
    is_name_ignored: bool,
    name_claim: Option<TenantNameClaim>,
}

impl RequestedScope {
    /// Reads a list of tenants and the parameter `members`. Without such a list, `tenants` is empty.
    pub(super) fn parse(
        requirement: AccessRequirement,
        uri: &Uri,
        headers: &HeaderMap,
        known: Option<&TenantRegistry>,
    ) -> Result<Self, AuthRejection> {
        let mut scope = Self::default();
        if known.is_none() {
            scope.unresolved_name = tenant_name(headers).map_err(AuthRejection::invalid)?.map(str::to_owned);
        }
        if requirement == AccessRequirement::Permission(Permission::Insert) {
            return Ok(scope);
        }
        scope.tenants = parse_tenant_list(headers, known).map_err(AuthRejection::invalid)?;
        if requirement == AccessRequirement::MultiTenantSelect {
            scope.members = MemberSelection::All;
        } else if scope.tenants.len() > 1 {
            return Err(AuthRejection::invalid(ScopeError::SeveralTenants));
        }
        scope.members.select_from_url(uri).map_err(AuthRejection::invalid)?;
        Ok(scope)
    }

    /// Refuses a name if the tenant is bound to another one. The user must be authorized for the tenant.
    pub(super) async fn check_name(
        &mut self,
        requirement: AccessRequirement,
        headers: &HeaderMap,
        known: Option<&TenantRegistry>,
        binder: &Arc<TenantNameBinder>,
    ) -> Result<(), AuthRejection> {
        let is_sender = requirement == AccessRequirement::Permission(Permission::Insert);
        // Exporters drop their spans on 400. On 503 they keep them, while the operator corrects the tenants file.
        let reject = |error: NameBindingError| {
            if is_sender {
                AuthRejection::Busy(error.to_string())
            } else {
                AuthRejection::invalid(error)
            }
        };
        if let Some(file) = known
            && tenant_name(headers) != Ok(None)
        {
            for tenant in &self.tenants {
                binder.check_file(*tenant, file).map_err(reject)?;
            }
        }
        let Some(name) = &self.unresolved_name else {
            return Ok(());
        };
        // A name is never combined with a list of ids.
        let tenant = match self.tenants.first() {
            Some(tenant) => *tenant,
            None => tenant_from_headers(headers).map_err(AuthRejection::invalid)?,
        };
        if is_sender {
            self.name_claim = binder.check_sender(tenant, name).map_err(reject)?;
        } else {
            self.is_name_ignored = !binder.check_query(tenant, name).await.map_err(reject)?;
        }
        Ok(())
    }

    /// Passes the scope to the handler. The user must be authorized for all its tenants.
    pub(super) fn add_to(&self, extensions: &mut Extensions) {
        if self.is_name_ignored {
            extensions.insert(IgnoredTenantName);
        }
        if let Some(claim) = &self.name_claim {
            extensions.insert(claim.clone());
        }
        if self.members != MemberSelection::Local {
            extensions.insert(QueryScope {
                other_tenants: self.tenants.iter().skip(1).copied().collect(),
                members: self.members.clone(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenancy::resolve_tenant;
    use axum::http::HeaderValue;

    #[test]
    fn no_api_splits_the_name_of_a_tenant() {
        let file = r#"tenant = [
            { id = "1", names = ["a"] },
            { id = "2", names = ["b"] },
            { id = "3", names = ["a|b"] },
        ]"#;
        let known: TenantRegistry = file.parse().unwrap();
        let mut headers = HeaderMap::new();
        headers.insert("x-scope-orgid", HeaderValue::from_static("a|b"));
        let listed_at = |path| {
            let uri = Uri::from_static(path);
            let scope = RequestedScope::parse(AccessRequirement::MultiTenantSelect, &uri, &headers, Some(&known));
            scope.unwrap().tenants
        };
        for path in [
            "/select/tempo/api/search",
            "/tempopb.StreamingQuerier/Search",
            "/select/logsql/query",
        ] {
            assert!(listed_at(path).is_empty(), "{path}");
        }
        assert_eq!(resolve_tenant(&headers, Some(&known)), Ok(Some(TenantId::new(3, 0))));
    }
}
