//! The paths by which operators see queries and end them.

use super::{Queries, Shown};
use crate::audit::Trail;
use crate::http::count_requests;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// `GET /internal/queries`: the queries at work. `POST /internal/queries/end` with `{"id": 7}` cancels one.
pub fn queries_router(queries: Arc<Queries>) -> Router {
    Router::new()
        .route("/internal/queries", get(list))
        .route("/internal/queries/end", post(end))
        .layer(from_fn(count_requests))
        .with_state(queries)
}

#[derive(Serialize)]
struct Listed {
    queries: Vec<Shown>,
}

async fn list(State(queries): State<Arc<Queries>>) -> Json<Listed> {
    Json(Listed {
        queries: queries.list(),
    })
}

#[derive(Deserialize)]
struct Wanted {
    id: u64,
}

#[derive(Serialize)]
struct Ended {
    ended: u64,
}

async fn end(State(queries): State<Arc<Queries>>, trail: Trail, body: String) -> Response {
    let id = match serde_json::from_str::<Wanted>(&body) {
        Ok(wanted) => wanted.id,
        Err(error) => {
            let message = format!("expected the query id, as in {{\"id\": 7}}: {error}\n");
            return (StatusCode::BAD_REQUEST, message).into_response();
        }
    };
    trail.detail("query", id);
    match queries.end(id) {
        true => Json(Ended { ended: id }).into_response(),
        false => (
            StatusCode::NOT_FOUND,
            format!("query {id} is not running on this node\n"),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::QueryContext;
    use crate::ids::TenantId;
    use crate::running::Caller;
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use tower::ServiceExt as _;

    async fn ask(queries: &Arc<Queries>, request: Request<Body>) -> (u16, String) {
        let response = queries_router(queries.clone()).oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_query_is_seen_and_ended() {
        let (queries, context) = (Queries::new(), QueryContext::unlimited());
        let text = Box::new(|| "* | count()".to_owned());
        let _at_work = queries.begin(TenantId::default(), Caller::default(), text, &context);
        let listed = ask(&queries, Request::get("/internal/queries").body(Body::empty()).unwrap()).await;
        let answer: serde_json::Value = serde_json::from_str(&listed.1).unwrap();
        assert_eq!((listed.0, &answer["queries"][0]["query"]), (200, &"* | count()".into()));
        let end = |body: String| Request::post("/internal/queries/end").body(body.into()).unwrap();
        assert_eq!(ask(&queries, end(String::new())).await.0, 400);
        assert_eq!(ask(&queries, end("{\"id\":77}".into())).await.0, 404);
        let id = &answer["queries"][0]["id"];
        assert_eq!(ask(&queries, end(format!("{{\"id\":{id}}}"))).await.0, 200);
        assert!(context.check().is_err());
    }
}
