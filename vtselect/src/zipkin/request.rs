//! What every call reads of its request.

use super::ZipkinApi;
use super::error::ApiError;
use crate::http::Params;
use crate::query::{AnswerKind, QueryAnswer, QueryRequest, QuerySession};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use common::ids::TenantId;
use common::query::Plan;
use common::running::Caller;
use common::tenancy::tenant_of;

/// Parameters and tenant of a call.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) params: Params,
    pub(super) tenant: TenantId,
    by: Caller,
    /// Path and parameters
    text: String,
}

impl Call {
    /// The answer to a plan, in part where that is allowed.
    pub(super) async fn ask(&self, api: &ZipkinApi, plan: Plan) -> Result<QueryAnswer, ApiError> {
        Ok(api.runner.run(plan, self.asked()?).await?)
    }

    /// As [`Self::ask`], for an aggregation of which `groups` groups are enough.
    pub(super) async fn ask_for_groups(
        &self,
        api: &ZipkinApi,
        plan: Plan,
        groups: usize,
    ) -> Result<QueryAnswer, ApiError> {
        let asked = self.asked()?;
        Ok(api
            .runner
            .run_with_hint(plan, asked, move |query| query.set_enough_groups(groups))
            .await?)
    }

    /// Waits for the call's turn, which lasts while its answer is written, too.
    pub(super) async fn begin(&self, api: &ZipkinApi) -> Result<QuerySession, ApiError> {
        Ok(api.runner.begin(self.tenant, None, self.asked()?).await?)
    }

    fn asked(&self) -> Result<QueryRequest, ApiError> {
        QueryRequest::new(&self.by, &self.text, AnswerKind::Traces, &self.params)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Call {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self {
            params: Params::parse(parts.uri.query()),
            tenant: tenant_of(&parts.headers).map_err(|error| ApiError::bad_request(error.to_string()))?,
            by: Caller::of(&parts.extensions),
            text: parts.uri.to_string(),
        })
    }
}
