//! What every call reads of its request, and how it asks for rows of known traces.

use super::UiApi;
use super::error::ApiError;
use crate::findings::trace::TraceReader;
use crate::http::{Params, mark_partial};
use crate::query::{AnswerKind, QueryRequest, QuerySession};
use axum::extract::FromRequestParts;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use common::ids::{TenantId, TraceId};
use common::query::{
    Answer, Column, Filter, Plan, Predicate, Projection, RowOrder, RowPart, RowsQuery, Shape, SpanField, TextMatch,
};
use common::running::Caller;
use common::tenancy::tenant_of;
use common::time::TimeRange;
use std::str::FromStr;
use std::sync::Arc;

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
    /// The ids that a parameter has, which may repeat: at least one, and at most `most`.
    pub(super) fn ids<I: FromStr<Err: std::fmt::Display> + PartialEq>(
        &self,
        name: &str,
        most: usize,
    ) -> Result<Vec<I>, ApiError> {
        let mut ids = Vec::new();
        for text in self.params.all(name) {
            let id = text
                .parse::<I>()
                .map_err(|error| ApiError::bad_request(format!("{name}: {error}")))?;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        match ids.len() {
            0 => Err(ApiError::bad_request(format!("{name} is missing"))),
            given if given > most => {
                let message = format!("{name}: got {given} values, but the limit is {most} per request");
                Err(ApiError::bad_request(message))
            }
            _ => Ok(ids),
        }
    }

    fn asked(&self) -> Result<QueryRequest, ApiError> {
        QueryRequest::new(&self.by, &self.text, AnswerKind::Traces, &self.params)
    }

    pub(super) async fn begin(&self, api: &UiApi) -> Result<QuerySession, ApiError> {
        Ok(api.runner.begin(self.tenant, None, self.asked()?).await?)
    }

    pub(super) fn reader<'a>(&self, session: &'a QuerySession) -> TraceReader<'a> {
        TraceReader {
            session,
            tenant: self.tenant,
        }
    }

    /// Begins questions whose answers must lack nothing, whatever the client allows.
    pub(super) async fn complete(&self, api: &UiApi) -> Result<QuerySession, ApiError> {
        let asked = QueryRequest {
            partial: Some(false),
            ..self.asked()?
        };
        Ok(api.runner.begin(self.tenant, None, asked).await?)
    }

    /// Answers with what is wanted of all spans of these traces that `filter` holds for. `write` makes JSON of the rows, and is told
    /// whether some could not be reached.
    pub(super) async fn rows(
        &self,
        api: &UiApi,
        traces: &[TraceId],
        filter: Filter,
        projection: Projection,
        write: impl FnOnce(Vec<RowPart>, bool) -> Result<Vec<u8>, ApiError> + Send + 'static,
    ) -> Result<Response, ApiError> {
        let plan = Plan {
            tenant: self.tenant,
            range: TimeRange::ALL,
            filter: one_of(SpanField::TraceId, traces).and(filter),
            shape: Shape::Rows(RowsQuery {
                projection,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let session = self.begin(api).await?;
        let Answer::Rows { parts, .. } = session.whole(plan).await? else {
            return Err(ApiError::unexpected());
        };
        let partial = session.is_partial();
        let body = session.work(move |_| write(parts, partial)).await?;
        session.answered();
        Ok(json_response(body, partial))
    }
}

/// Spans with one of these ids.
pub(super) fn one_of(field: SpanField, ids: &[impl ToString]) -> Filter {
    let ids: Vec<Arc<str>> = ids.iter().map(|id| id.to_string().into()).collect();
    Filter::Test(Column::Field(field), Predicate::Text(TextMatch::In(ids)))
}

/// An answer of status 200.
pub(super) fn json_response(body: Vec<u8>, partial: bool) -> Response {
    mark_partial(([(CONTENT_TYPE, "application/json")], body).into_response(), partial)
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
