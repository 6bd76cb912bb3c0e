//! The endpoints with which operators list and cancel running queries.

use super::RunningQueries;
use crate::access::AdminScope;
use crate::api::queries::{CancelQueryRequest, CancelQueryResponse, RunningQueriesResponse};
use crate::audit::AuditContext;
use crate::http::count_requests;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use std::sync::Arc;
use utoipa::OpenApi;

#[derive(OpenApi)]
#[openapi(paths(list_running_queries, cancel_query))]
struct QueriesApiDoc;

/// `GET /internal/queries` lists the running queries. `POST /internal/queries/end` with `{"id": 7}` cancels one.
pub fn queries_router(queries: Arc<RunningQueries>) -> Router {
    Router::new()
        .route("/internal/queries", get(list_running_queries))
        .route("/internal/queries/end", post(cancel_query))
        .layer(from_fn(count_requests))
        .with_state(queries)
}

/// Describes the routes of [`queries_router`].
pub fn queries_openapi() -> utoipa::openapi::OpenApi {
    QueriesApiDoc::openapi()
}

/// Lists the running queries of this process.
///
/// A user with the `tenant_admin` permission sees only the queries of that user's tenants.
#[utoipa::path(
    get,
    path = "/internal/queries",
    tag = "queries",
    responses(
        (status = 200, description = "The running queries", body = RunningQueriesResponse),
    )
)]
async fn list_running_queries(
    State(queries): State<Arc<RunningQueries>>,
    scope: AdminScope,
) -> Json<RunningQueriesResponse> {
    Json(RunningQueriesResponse {
        queries: queries.list_in(|tenant| scope.includes(tenant)),
    })
}

/// Cancels a running query.
///
/// A user with the `tenant_admin` permission gets 404 for the queries of other tenants.
#[utoipa::path(
    post,
    path = "/internal/queries/end",
    tag = "queries",
    request_body = CancelQueryRequest,
    responses(
        (status = 200, description = "The query was canceled", body = CancelQueryResponse),
        (status = 400, description = "The request is invalid", body = String),
        (status = 404, description = "The query is not running on this process", body = String),
    )
)]
async fn cancel_query(
    State(queries): State<Arc<RunningQueries>>,
    scope: AdminScope,
    audit: AuditContext,
    body: String,
) -> Response {
    let id = match serde_json::from_str::<CancelQueryRequest>(&body) {
        Ok(request) => request.id,
        Err(error) => {
            let message = format!("expected the query id, as in {{\"id\": 7}}: {error}\n");
            return (StatusCode::BAD_REQUEST, message).into_response();
        }
    };
    audit.add_detail("query", id);
    if queries.is_running_in(id, |tenant| scope.includes(tenant)) && queries.cancel(id) {
        Json(CancelQueryResponse { ended: id }).into_response()
    } else {
        (
            StatusCode::NOT_FOUND,
            format!("query {id} is not running on this node\n"),
        )
            .into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::running_queries::QueryCaller;
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use common_model::ids::TenantId;
    use common_plan::contract::QueryContext;
    use tower::ServiceExt as _;

    async fn send(queries: &Arc<RunningQueries>, request: Request<Body>) -> (u16, String) {
        let response = queries_router(queries.clone()).oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn query_can_be_listed_and_canceled() {
        let queries = RunningQueries::new();
        let context = QueryContext::unlimited();
        let text = Box::new(|| "* | count()".to_owned());
        let _guard = queries.register(TenantId::default(), QueryCaller::default(), text, &context);
        let listed = send(&queries, Request::get("/internal/queries").body(Body::empty()).unwrap()).await;
        let response: serde_json::Value = serde_json::from_str(&listed.1).unwrap();
        assert_eq!(
            (listed.0, &response["queries"][0]["query"]),
            (200, &"* | count()".into())
        );
        let cancel_request = |body: String| Request::post("/internal/queries/end").body(body.into()).unwrap();
        assert_eq!(send(&queries, cancel_request(String::new())).await.0, 400);
        assert_eq!(send(&queries, cancel_request("{\"id\":77}".into())).await.0, 404);
        let id = &response["queries"][0]["id"];
        assert_eq!(send(&queries, cancel_request(format!("{{\"id\":{id}}}"))).await.0, 200);
        assert!(context.check().is_err());
    }
}
