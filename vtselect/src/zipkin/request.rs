//! Extracts the request data that every Zipkin handler needs.

use super::ZipkinApi;
use super::error::ZipkinApiError;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use common_model::ids::TenantId;
use common_plan::contract::PlanHints;
use common_plan::query::QueryPlan;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{QueryRequest, QueryRunOutput, QuerySession, ResultKind};

/// The parameters, caller and tenant of a Zipkin API request.
#[derive(Debug)]
pub(super) struct ZipkinApiCall {
    pub(super) params: UrlParams,
    pub(super) tenant: TenantId,
    caller: QueryCaller,
    /// Path and parameters, for logs and the list of running queries.
    description: String,
}

impl ZipkinApiCall {
    /// Runs `plan` and returns its result, which may be partial if that is allowed.
    pub(super) async fn run_query(&self, api: &ZipkinApi, plan: QueryPlan) -> Result<QueryRunOutput, ZipkinApiError> {
        Ok(api.runner.run(plan, self.query_request(ResultKind::Traces)?).await?)
    }

    /// Like [`Self::run_query`], for an aggregation that may stop once it has `groups` groups.
    pub(super) async fn run_query_with_group_limit(
        &self,
        api: &ZipkinApi,
        plan: QueryPlan,
        groups: usize,
    ) -> Result<QueryRunOutput, ZipkinApiError> {
        let request = self.query_request(ResultKind::Traces)?;
        let hints = PlanHints {
            enough_groups: groups,
            ..PlanHints::default()
        };
        Ok(api.runner.run_with_hints(plan, request, hints).await?)
    }

    /// Waits for admission and starts a session. The session keeps its permit while the response is encoded.
    pub(super) async fn begin_session(&self, api: &ZipkinApi) -> Result<QuerySession, ZipkinApiError> {
        let session = api
            .runner
            .begin(self.tenant, None, self.query_request(ResultKind::Traces)?)
            .await?;
        Ok(session.truncating())
    }

    pub(super) fn query_request(&self, kind: ResultKind) -> Result<QueryRequest, ZipkinApiError> {
        Ok(QueryRequest::new(&self.caller, &self.description, kind, &self.params)?)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ZipkinApiCall {
    type Rejection = ZipkinApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ZipkinApiError> {
        Ok(Self {
            params: UrlParams::parse(parts.uri.query()),
            tenant: tenant_from_headers(&parts.headers)
                .map_err(|error| ZipkinApiError::bad_request(error.to_string()))?,
            caller: QueryCaller::from_extensions(&parts.extensions),
            description: parts.uri.to_string(),
        })
    }
}
