//! The request data of the APIs whose errors are plain text.

use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use common_model::ids::TenantId;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{QueryRequest, QueryRunner, QuerySession, ResultKind};

type ApiError = QueryApiError<PlainTextFormat>;

/// The parameters, caller and tenant of a request.
#[derive(Debug)]
pub(crate) struct PlainApiCall {
    pub(crate) params: UrlParams,
    pub(crate) tenant: TenantId,
    caller: QueryCaller,
    /// Path and parameters, for logs and the list of running queries.
    description: String,
}

impl PlainApiCall {
    pub(crate) fn query_request(&self, kind: ResultKind) -> Result<QueryRequest, ApiError> {
        Ok(QueryRequest::new(&self.caller, &self.description, kind, &self.params)?)
    }

    /// Waits for admission and starts a session. The session keeps its permit while the response is encoded.
    pub(crate) async fn begin_session(&self, runner: &QueryRunner) -> Result<QuerySession, ApiError> {
        let request = self.query_request(ResultKind::Traces)?;
        Ok(runner.begin(self.tenant, None, request).await?.truncating())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for PlainApiCall {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self {
            params: UrlParams::parse(parts.uri.query()),
            tenant: tenant_from_headers(&parts.headers).map_err(|error| ApiError::bad_request(error.to_string()))?,
            caller: QueryCaller::from_extensions(&parts.extensions),
            description: parts.uri.to_string(),
        })
    }
}
