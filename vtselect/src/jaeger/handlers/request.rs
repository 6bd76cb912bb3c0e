//! Extracts the request data that every Jaeger handler needs.

use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::{ENVELOPE_START, INDENT, JaegerApiError, write_envelope_end};
use crate::jaeger::params;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use common_model::ids::TenantId;
use common_plan::contract::{PlanHints, QueryError};
use common_plan::query::QueryPlan;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{TenantError, tenant_from_headers};
use std::convert::Infallible;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, UrlParams, mark_partial, request_caveats};
use vtselect_runner::query::{QueryRequest, QueryRunOutput, QuerySession, ResultKind};

/// The parameters, caller and tenant of a Jaeger API request.
#[derive(Debug)]
pub(crate) struct JaegerApiCall {
    pub params: UrlParams,
    caller: QueryCaller,
    /// Path and parameters, for logs and the list of running queries.
    description: String,
    tenant: Result<TenantId, TenantError>,
}

impl JaegerApiCall {
    /// Creates the call for a gRPC request. `params` stays empty, because the parameters are in the message.
    pub(crate) fn from_grpc<T>(request: &tonic::Request<T>, method: &str) -> Self {
        Self {
            params: UrlParams::default(),
            caller: QueryCaller::from_extensions(request.extensions()),
            description: method.to_owned(),
            tenant: tenant_from_headers(request.metadata().as_ref()),
        }
    }

    pub(crate) fn tenant(&self) -> Result<TenantId, JaegerApiError> {
        self.tenant
            .clone()
            .map_err(|e| JaegerApiError::bad_request(e.to_string()))
    }

    /// Runs `plan` and returns its result, which may be partial if that is allowed.
    pub(crate) async fn run_query(&self, api: &JaegerApi, plan: QueryPlan) -> Result<QueryRunOutput, JaegerApiError> {
        let request = self.query_request(ResultKind::for_plan(&plan))?;
        Ok(api.runner.run_truncating(plan, request, PlanHints::default()).await?)
    }

    /// Waits for admission and starts a session. The session keeps its permit while the response is encoded.
    pub(crate) async fn begin_session(
        &self,
        api: &JaegerApi,
        kind: ResultKind,
    ) -> Result<QuerySession, JaegerApiError> {
        let session = api
            .runner
            .begin(self.tenant()?, None, self.query_request(kind)?)
            .await?;
        Ok(session.truncating())
    }

    pub(super) fn query_request(&self, kind: ResultKind) -> Result<QueryRequest, JaegerApiError> {
        Ok(QueryRequest::new(&self.caller, &self.description, kind, &self.params)?)
    }

    /// True if the response should be pretty-printed.
    pub(crate) fn pretty(&self) -> bool {
        params::pretty(&self.params)
    }

    /// Responds with the JSON that `write` appends, which must not contain traces: it is buffered, not streamed.
    pub(crate) fn respond_with_json(
        &self,
        api: &JaegerApi,
        partial: bool,
        write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError>,
    ) -> Result<Response, JaegerApiError> {
        // A request that reads no data succeeds even if its tenant is invalid.
        let renderer = api.runner.renderer(self.tenant().unwrap_or_default());
        let body = renderer.render_buffered(write)?;
        Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), partial))
    }

    /// Like [`Self::respond_with_json`], in the v1 envelope. `write_data` appends the value of `data`.
    pub(super) fn respond_with_envelope(
        &self,
        api: &JaegerApi,
        total: usize,
        partial: bool,
        write_data: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError>,
    ) -> Result<Response, JaegerApiError> {
        // Clients treat `errors` as a failure, so the other caveats are only in the headers.
        let warning = request_caveats().partial_warning().filter(|_| partial);
        self.respond_with_json(api, partial, |out| {
            if self.pretty() {
                out.pretty_print(INDENT);
            }
            out.append(ENVELOPE_START)?;
            write_data(out)?;
            write_envelope_end(out.buffer(), total, &[], warning.as_deref());
            Ok(())
        })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for JaegerApiCall {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self {
            params: UrlParams::parse(parts.uri.query()),
            caller: QueryCaller::from_extensions(&parts.extensions),
            description: parts.uri.to_string(),
            tenant: tenant_from_headers(&parts.headers),
        })
    }
}
