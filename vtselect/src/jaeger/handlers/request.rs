//! What every call reads of its request.

use super::super::JaegerApi;
use super::super::envelope::ApiError;
use super::super::params;
use crate::http::Params;
use crate::query::{AnswerKind, QueryAnswer, QueryRequest, QuerySession};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use common::ids::TenantId;
use common::query::Plan;
use common::running::Caller;
use common::tenancy::{TenantError, tenant_of};
use std::convert::Infallible;

/// Parameters and tenant of a call.
#[derive(Debug)]
pub(crate) struct Call {
    pub params: Params,
    by: Caller,
    /// Path and parameters
    text: String,
    tenant: Result<TenantId, TenantError>,
}

impl Call {
    /// A call over gRPC, whose message has the parameters.
    pub(crate) fn of_grpc<T>(request: &tonic::Request<T>, method: &str) -> Self {
        Self {
            params: Params::default(),
            by: Caller::of(request.extensions()),
            text: method.to_owned(),
            tenant: tenant_of(request.metadata().as_ref()),
        }
    }

    pub(crate) fn tenant(&self) -> Result<TenantId, ApiError> {
        self.tenant.clone().map_err(|e| ApiError::bad_request(e.to_string()))
    }

    /// The answer to a plan, in part where that is allowed.
    pub(crate) async fn ask(&self, api: &JaegerApi, plan: Plan) -> Result<QueryAnswer, ApiError> {
        Ok(api.runner.run(plan, self.asked()?).await?)
    }

    /// Waits for the call's turn, which lasts while its answer is written, too.
    pub(crate) async fn begin(&self, api: &JaegerApi) -> Result<QuerySession, ApiError> {
        Ok(api.runner.begin(self.tenant()?, None, self.asked()?).await?)
    }

    fn asked(&self) -> Result<QueryRequest, ApiError> {
        QueryRequest::new(&self.by, &self.text, AnswerKind::Traces, &self.params)
    }

    /// Whether the answer shall be indented.
    pub(crate) fn pretty(&self) -> bool {
        params::pretty(&self.params)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Call {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self {
            params: Params::parse(parts.uri.query()),
            by: Caller::of(&parts.extensions),
            text: parts.uri.to_string(),
            tenant: tenant_of(&parts.headers),
        })
    }
}
