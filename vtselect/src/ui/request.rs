//! The request data that every endpoint extracts, and a helper for querying the rows of given traces.

use super::UiApi;
use super::error::UiApiError;
use crate::api_call::PlainApiCall;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common_model::ids::{TenantId, TraceId};
use common_model::pasted::PastedId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{
    Column, Predicate, QueryPlan, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField,
    SpanFilter, TextMatch,
};
use common_server::access::{Permission, Principal};
use std::sync::Arc;
use vtselect_findings::trace::TraceReader;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, mark_partial};
use vtselect_runner::query::{QueryRequest, QuerySession, ResultKind};

pub(super) type UiRequest = PlainApiCall;

impl UiRequest {
    /// Returns the distinct ids of a repeatable parameter. There must be at least one, and at most `max_count`.
    pub(super) fn ids<I: PastedId + PartialEq>(&self, name: &str, max_count: usize) -> Result<Vec<I>, UiApiError> {
        let mut ids = Vec::new();
        for text in self.params.all(name) {
            let id = I::from_pasted(text).map_err(|error| UiApiError::bad_request(format!("{name}: {error}")))?;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        match ids.len() {
            0 => Err(UiApiError::bad_request(format!("{name} is missing"))),
            count if count > max_count => {
                let message = format!("{name}: got {count} values, but the limit is {max_count} per request");
                Err(UiApiError::bad_request(message))
            }
            _ => Ok(ids),
        }
    }

    /// Returns the only tenant whose problems the client may see, or `None` if it may see those of all. Without users, a
    /// proxy may restrict its clients by setting their tenant headers.
    pub(super) fn sole_visible_tenant(&self, principal: Option<&Principal>) -> Option<TenantId> {
        let sees_all = match principal {
            Some(principal) => principal.has_permission(Permission::Admin),
            None => self.tenant == TenantId::default(),
        };
        (!sees_all).then_some(self.tenant)
    }

    pub(super) fn reader<'a>(&self, session: &'a QuerySession) -> TraceReader<'a> {
        TraceReader {
            session,
            tenant: self.tenant,
        }
    }

    /// Begins a session that requires complete results, even if the client allows partial ones.
    pub(super) async fn begin_strict_session(&self, api: &UiApi) -> Result<QuerySession, UiApiError> {
        let request = QueryRequest {
            allow_partial: Some(false),
            ..self.query_request(ResultKind::Traces)?
        };
        Ok(api.runner.begin(self.tenant, None, request).await?)
    }

    /// Responds with the `projection` of all spans of these traces that match `filter`. `write` serializes the rows as
    /// JSON.
    pub(super) async fn respond_with_rows(
        &self,
        api: &UiApi,
        traces: &[TraceId],
        filter: SpanFilter,
        projection: RowProjection,
        write: impl FnOnce(&mut ResponseWriter, Vec<ResultRowBatch>) -> Result<(), QueryError> + Send + 'static,
    ) -> Result<Response, UiApiError> {
        let plan = QueryPlan {
            tenant: self.tenant,
            range: TimeRange::ALL,
            filter: id_filter(SpanField::TraceId, traces).and(filter),
            shape: QueryShape::Rows(RowsQuery {
                projection,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let session = self.begin_session(&api.runner).await?;
        session.open_traces(traces);
        let parts = session.execute(plan).await?.into_rows()?;
        render_json(&session, move |out| write(out, parts)).await
    }
}

/// Matches spans with one of these ids.
pub(super) fn id_filter(field: SpanField, ids: &[impl ToString]) -> SpanFilter {
    let ids: Vec<Arc<str>> = ids.iter().map(|id| id.to_string().into()).collect();
    SpanFilter::Test(Column::Field(field), Predicate::Text(TextMatch::In(ids)))
}

/// Responds with the JSON that `write` appends on the query thread pool, and completes the session.
pub(super) async fn render_json(
    session: &QuerySession,
    write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError> + Send + 'static,
) -> Result<Response, UiApiError> {
    let body = session.renderer().render(write).await?;
    session.mark_completed();
    Ok(mark_partial(
        body.into_response(JSON_CONTENT_TYPE),
        session.is_partial(),
    ))
}

/// Builds a small JSON response with status 200.
pub(super) fn json_response(body: Vec<u8>, partial: bool) -> Response {
    mark_partial(([(CONTENT_TYPE, "application/json")], body).into_response(), partial)
}
