//! The deployments whose spans an erasure selects together: this one, its archive, and all mirrors of the federation's
//! members. A trace may have its matching span in one of them and its personal data in another, and once the match is
//! erased, nothing leads to the rest.

use super::deployment::{DeploymentRole, SearchAccess, SearchedDeployment};
use super::request::ErasureCaller;
use super::{EraseApi, ErasureApiError};
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::SpanSource;
use common_server::access::Permission;
use common_server::tenancy::MemberSelection;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::query::AllCopiesSource;
use vtselect_runner::query::federation::{
    CrossingBudget, Federation, LocalEndpoint, Member, MemberEndpoint, UnionSource,
};

/// The deployments of one request.
pub(super) struct ErasureScope {
    members: Vec<ScopeMember>,
    archive: Option<SearchedDeployment>,
    /// The tenants of the queries that read these members.
    requested_tenants: Vec<TenantId>,
}

/// One tenant of one member.
struct ScopeMember {
    name: String,
    window: TimeRange,
    mirrors: Vec<SearchedDeployment>,
}

impl EraseApi {
    /// Lists the deployments, and checks which of them can be searched.
    pub(super) async fn open_scope(&self, caller: &ErasureCaller) -> Result<ErasureScope, ErasureApiError> {
        let federation = self.runner.federation();
        let mut members = Vec::new();
        for member in federation.members() {
            members.extend(member_tenants(federation, member, caller));
        }
        let archive = self.archiver.archive().map(|archive| {
            let endpoint = to_endpoint(archive.clone());
            let mut deployment = SearchedDeployment::new(DeploymentRole::Archive, endpoint, caller.tenant, None);
            deployment.url = Some(archive.url().to_owned());
            deployment
        });
        let scope = ErasureScope {
            members,
            archive,
            requested_tenants: requested_tenants(federation, caller.tenant),
        };
        if scope.has_others() {
            let session = self.begin_session(caller).await?;
            let mut probes = Vec::new();
            for deployment in scope.others() {
                probes.push(deployment.probe(session.context()));
            }
            try_join_all(probes).await?;
            session.mark_completed();
        }
        Ok(scope)
    }
}

impl ErasureScope {
    fn deployments(&self) -> impl Iterator<Item = &SearchedDeployment> {
        let mirrors = self.members.iter().flat_map(|member| &member.mirrors);
        mirrors.chain(&self.archive)
    }

    /// Returns the deployments that the request does not modify.
    pub(super) fn others(&self) -> Vec<&SearchedDeployment> {
        let is_other = |deployment: &&SearchedDeployment| deployment.role != DeploymentRole::Own;
        self.deployments().filter(is_other).collect()
    }

    pub(super) fn has_others(&self) -> bool {
        !self.others().is_empty()
    }

    /// Describes a deployment that could not be read so far, if there is one.
    pub(super) fn first_failure(&self) -> Option<String> {
        self.deployments()
            .find_map(|deployment| match (&deployment.role, deployment.access()) {
                (DeploymentRole::Archive, SearchAccess::Failed(reason)) => {
                    Some(format!("the archive cannot be searched: {reason}"))
                }
                (DeploymentRole::Member(name), SearchAccess::Failed(reason)) => {
                    Some(format!("member {name} cannot be searched: {reason}"))
                }
                _ => None,
            })
    }

    /// False on a node that only federates.
    pub(super) fn has_own_storage(&self) -> bool {
        self.deployments()
            .any(|deployment| deployment.role == DeploymentRole::Own)
    }

    /// True if the caller may see the values in all deployments. The permission to erase only lets it count them.
    pub(super) fn may_select(&self, caller: &ErasureCaller) -> bool {
        let mut tenants = self.requested_tenants.iter().chain([&caller.tenant]);
        tenants.all(|tenant| caller.may(Permission::Select, *tenant))
    }

    /// Returns a caller whose queries read all deployments.
    pub(super) fn widen(&self, caller: &ErasureCaller) -> ErasureCaller {
        if self.has_own_storage() && !self.has_others() {
            return caller.clone();
        }
        // As in an ordinary query, one mirror of each member takes part within its window, so that each span counts
        // once. All remaining data only adds matches.
        let mut members = Vec::new();
        let mut copies = Vec::from_iter(&self.archive);
        for member in &self.members {
            let mut mirrors = member.mirrors.iter().filter(|mirror| !mirror.has_failed());
            let Some(first) = mirrors.next() else { continue };
            members.push(Member {
                window: member.window,
                ..Member::new(&member.name, vec![to_endpoint(Arc::new(first.clone()))])
            });
            if member.window != TimeRange::ALL {
                copies.push(first);
            }
            copies.extend(mirrors);
        }
        // Every match may cross members, and all must be found.
        let budget = CrossingBudget {
            fetched_traces: usize::MAX,
            ..CrossingBudget::default()
        };
        let mut request = caller.query_request();
        request.caller.scope.members = MemberSelection::All;
        let federation = Arc::new(Federation::new(members, budget));
        let to_source = |copy: &SearchedDeployment| -> Arc<dyn SpanSource> { Arc::new(copy.clone()) };
        caller.reading(AllCopiesSource {
            primary: Arc::new(UnionSource::new(federation, caller.tenant, &request)),
            copies: copies.into_iter().map(to_source).collect(),
        })
    }
}

/// Returns the tenants of `member` that queries show together with the tenant of the erasure.
fn member_tenants(federation: &Federation, member: &Member, caller: &ErasureCaller) -> Vec<ScopeMember> {
    // Maps each tenant of the member to whether the caller may search it.
    let mut tenants = BTreeMap::new();
    for requested in requested_tenants(federation, caller.tenant) {
        if let Some(tenant) = member.map_tenant(requested) {
            *tenants.entry(tenant).or_default() |= caller.may(Permission::Erase, requested);
        }
    }
    if member.is_local() {
        tenants.insert(caller.tenant, true);
    }
    let to_scope_member = |(tenant, is_permitted): (TenantId, bool)| {
        let role = if member.is_local() && tenant == caller.tenant {
            DeploymentRole::Own
        } else {
            DeploymentRole::Member(member.name.clone())
        };
        let mut mirrors = Vec::new();
        for endpoint in &member.mirrors {
            let mirror = SearchedDeployment::new(role.clone(), endpoint.clone(), tenant, caller.identity.user.clone());
            if !is_permitted {
                mirror.record_failure("the user has no permission to erase in the tenant that maps to it".to_owned());
            }
            mirrors.push(mirror);
        }
        ScopeMember {
            name: member.name.clone(),
            window: member.window,
            mirrors,
        }
    };
    tenants.into_iter().map(to_scope_member).collect()
}

/// An erasure names a tenant of the local storage, but the mappings of members start from the tenant of a query. Returns
/// the tenants whose queries read `stored`, or else `stored` itself.
fn requested_tenants(federation: &Federation, stored: TenantId) -> Vec<TenantId> {
    let local = federation.members().iter().find(|member| member.is_local());
    let mapping = local.and_then(|local| local.tenants.as_ref()).into_iter().flatten();
    let requested: Vec<TenantId> = mapping
        .filter(|(_, to)| **to == stored)
        .map(|(from, _)| *from)
        .collect();
    if requested.is_empty() { vec![stored] } else { requested }
}

fn to_endpoint(source: Arc<dyn SpanSource>) -> Arc<dyn MemberEndpoint> {
    Arc::new(LocalEndpoint {
        source,
        deployment_id: Box::new(|| None),
    })
}
