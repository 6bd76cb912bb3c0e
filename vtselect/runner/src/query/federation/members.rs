//! The members of a federation, and the interface through which plans reach them.

use super::crossing::CrossingBudget;
use super::overlap::OverlapChecks;
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of this deployment among the members.
pub const LOCAL_MEMBER: &str = "local";

/// Runs plans on the storage of one deployment.
#[boxed_async]
pub trait MemberEndpoint: Send + Sync + 'static {
    /// Like [`SpanSource::query`].
    ///
    /// # Errors
    /// [`QueryError::Unavailable`], also within the stream, if the deployment is down, late, overloaded, too old or
    /// rejects the credentials. Clients see the message. Any other error fails the whole query.
    async fn query(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError>;

    /// Identifies the stored data. It is known at the latest when [`Self::query`] has returned a stream.
    fn deployment_id(&self) -> Option<String>;

    /// Returns the base URL of another deployment. Query clients must not see it.
    fn url(&self) -> Option<&str> {
        None
    }
}

/// What a member learns about the request behind a plan.
#[derive(Clone, Debug, Default)]
pub struct MemberCall {
    /// Only for logs.
    pub user: Option<Arc<str>>,
    /// The plan opens [certain traces](super::required_traces), so the member also consults its archive.
    pub is_lookup: bool,
}

/// The storage of this deployment.
pub struct LocalEndpoint {
    pub source: Arc<dyn SpanSource>,
    /// A function, because a select node learns the id of its cluster after it has started.
    pub deployment_id: Box<dyn Fn() -> Option<String> + Send + Sync>,
}

#[boxed_async]
impl MemberEndpoint for LocalEndpoint {
    async fn query(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        _call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        self.source.query(plan, context).await
    }

    fn deployment_id(&self) -> Option<String> {
        (self.deployment_id)()
    }
}

/// A deployment, or several that receive the same spans.
pub struct Member {
    pub name: String,
    /// In order of preference.
    pub mirrors: Vec<Arc<dyn MemberEndpoint>>,
    /// Maps the tenants of requests to those of the member, which takes no part in the queries of other tenants. `None`
    /// maps each tenant to itself.
    pub tenants: Option<BTreeMap<TenantId, TenantId>>,
    /// Only the spans that start at these times count.
    pub window: TimeRange,
}

impl Member {
    /// Creates a member for all tenants and times.
    pub fn new(name: &str, mirrors: Vec<Arc<dyn MemberEndpoint>>) -> Self {
        Self {
            name: name.to_owned(),
            mirrors,
            tenants: None,
            window: TimeRange::ALL,
        }
    }

    pub fn is_local(&self) -> bool {
        self.name == LOCAL_MEMBER
    }

    pub fn map_tenant(&self, tenant: TenantId) -> Option<TenantId> {
        match &self.tenants {
            Some(tenants) => tenants.get(&tenant).copied(),
            None => Some(tenant),
        }
    }

    /// Returns the part of `range` within the window, if there is one.
    pub(super) fn clip(&self, range: TimeRange) -> Option<TimeRange> {
        let clipped = TimeRange::new(range.start.max(self.window.start), range.end.min(self.window.end));
        (!clipped.is_empty()).then_some(clipped)
    }
}

/// The deployments that the queries of this process read.
pub struct Federation {
    pub(super) members: Vec<Arc<Member>>,
    pub(super) budget: CrossingBudget,
    pub(super) overlaps: OverlapChecks,
}

impl Federation {
    /// `members` have distinct names, and include [`LOCAL_MEMBER`] if this deployment has storage.
    pub fn new(members: Vec<Member>, budget: CrossingBudget) -> Self {
        Self {
            members: members.into_iter().map(Arc::new).collect(),
            budget,
            overlaps: OverlapChecks::default(),
        }
    }

    /// Creates a federation whose only member is this deployment.
    pub fn local(source: Arc<dyn SpanSource>) -> Self {
        let deployment_id = Box::new(|| None);
        let endpoint = Arc::new(LocalEndpoint { source, deployment_id });
        Self::new(
            vec![Member::new(LOCAL_MEMBER, vec![endpoint])],
            CrossingBudget::default(),
        )
    }

    /// Returns the tenant of this deployment's storage that requests for `tenant` read, if there is one.
    pub fn local_tenant(&self, tenant: TenantId) -> Option<TenantId> {
        self.members.iter().find(|member| member.is_local())?.map_tenant(tenant)
    }

    pub fn remote_member_names(&self) -> Vec<String> {
        let remote = self.members.iter().filter(|member| !member.is_local());
        remote.map(|member| member.name.clone()).collect()
    }

    pub fn members(&self) -> &[Arc<Member>] {
        &self.members
    }

    pub fn member_names(&self) -> Vec<&str> {
        self.members.iter().map(|member| member.name.as_str()).collect()
    }
}
