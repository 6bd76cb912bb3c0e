//! Decides which tenants and members a request reads. The rule is the same for all routes and protocols.

use super::permissions::{AccessRequirement, Permission};
use super::rejection::AuthRejection;
use crate::tenancy::{
    IgnoredTenantList, MemberSelection, QueryScope, ScopeError, TenantList, TenantRegistry, parse_tenant_list,
};
use axum::http::{Extensions, HeaderMap, Uri};
use common_model::ids::TenantId;

/// The tenants and members of a request.
#[derive(Default)]
pub(super) struct RequestedScope {
    pub(super) tenants: Vec<TenantId>,
    members: MemberSelection,
    has_ignored_list: bool,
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
        if requirement == AccessRequirement::Permission(Permission::Insert) {
            return Ok(scope);
        }
        match parse_tenant_list(headers, known).map_err(AuthRejection::invalid)? {
            TenantList::Absent => {}
            TenantList::Ignored => scope.has_ignored_list = true,
            TenantList::Tenants(tenants) => scope.tenants = tenants,
        }
        if requirement == AccessRequirement::MultiTenantSelect {
            scope.members = MemberSelection::All;
        } else if scope.tenants.len() > 1 {
            return Err(AuthRejection::invalid(ScopeError::SeveralTenants));
        }
        scope.members.select_from_url(uri).map_err(AuthRejection::invalid)?;
        Ok(scope)
    }

    /// Passes the scope to the handler. The user must be authorized for all its tenants.
    pub(super) fn add_to(&self, extensions: &mut Extensions) {
        if self.has_ignored_list {
            extensions.insert(IgnoredTenantList);
        }
        if self.members != MemberSelection::Local {
            extensions.insert(QueryScope {
                other_tenants: self.tenants.iter().skip(1).copied().collect(),
                members: self.members.clone(),
            });
        }
    }
}
