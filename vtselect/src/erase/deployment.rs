//! One tenant of one deployment, as a source for the search of an erasure. Another deployment that fails contributes
//! nothing, and its failure is kept: it fails a filter, but does not prevent an erasure by id.

use common_macros::boxed_async;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::{PlanOptions, QueryContext, QueryError, QueryResultStream, SpanSource, collect};
use common_plan::query::QueryPlan;
use futures::future::ready;
use futures::{StreamExt as _, TryFutureExt as _};
use parking_lot::Mutex;
use std::sync::Arc;
use vtselect_runner::query::federation::{MemberCall, MemberEndpoint};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum DeploymentRole {
    /// The storage that the request erases from. Its failures fail the request.
    Own,
    Archive,
    Member(String),
}

/// How much of a deployment the search can read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SearchAccess {
    Full,
    /// The deployment rejects the search of an erasure for this reason, but runs ordinary queries. They omit the trash.
    Ordinary(String),
    Failed(String),
}

/// Clones share their [`SearchAccess`].
#[derive(Clone)]
pub(super) struct SearchedDeployment {
    pub(super) role: DeploymentRole,
    pub(super) url: Option<String>,
    /// As the deployment knows it.
    pub(super) tenant: TenantId,
    endpoint: Arc<dyn MemberEndpoint>,
    call: MemberCall,
    access: Arc<Mutex<SearchAccess>>,
}

impl SearchedDeployment {
    pub(super) fn new(
        role: DeploymentRole,
        endpoint: Arc<dyn MemberEndpoint>,
        tenant: TenantId,
        user: Option<Arc<str>>,
    ) -> Self {
        Self {
            role,
            url: endpoint.url().map(str::to_owned),
            tenant,
            endpoint,
            call: MemberCall {
                user,
                ..MemberCall::default()
            },
            access: Arc::new(Mutex::new(SearchAccess::Full)),
        }
    }

    pub(super) fn access(&self) -> SearchAccess {
        self.access.lock().clone()
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.access(), SearchAccess::Failed(_))
    }

    pub(super) fn record_failure(&self, reason: String) {
        *self.access.lock() = SearchAccess::Failed(reason);
    }

    /// Returns a source whose lookups by id also read the deployment's own archive.
    pub(super) fn with_its_archive(&self) -> Self {
        let mut deployment = self.clone();
        deployment.call.is_lookup = true;
        deployment
    }

    /// Determines the access. The credentials of a member usually lack the permission to erase, and should not need it.
    pub(super) async fn probe(&self, context: &QueryContext) -> Result<(), QueryError> {
        if self.role == DeploymentRole::Own || self.has_failed() {
            return Ok(());
        }
        let plan = QueryPlan::traces_by_id(self.tenant, vec![TraceId([0xff; 16])]);
        collect(self, plan.clone(), context.child()).await?;
        if let SearchAccess::Failed(reason) = self.access() {
            *self.access.lock() = SearchAccess::Ordinary(reason);
            collect(self, plan, context.child()).await?;
        }
        Ok(())
    }
}

#[boxed_async]
impl SpanSource for SearchedDeployment {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let for_erasure = match self.access() {
            // A member's credentials for its archive may lack the permission to erase.
            SearchAccess::Full => !self.call.is_lookup,
            SearchAccess::Ordinary(_) => false,
            SearchAccess::Failed(_) => return Ok(futures::stream::empty().boxed()),
        };
        let context = context.with_options(PlanOptions {
            for_erasure,
            ..context.options()
        });
        let plan = QueryPlan {
            tenant: self.tenant,
            ..plan
        };
        let endpoint = self.endpoint.clone();
        let call = self.call.clone();
        let response = async move { endpoint.query(plan, context, call).await };
        let deployment = self.clone();
        let parts = response.try_flatten_stream().filter_map(move |part| {
            ready(match part {
                Err(QueryError::Unavailable(reason)) if deployment.role != DeploymentRole::Own => {
                    deployment.record_failure(reason);
                    None
                }
                part => Some(part),
            })
        });
        Ok(parts.boxed())
    }
}
