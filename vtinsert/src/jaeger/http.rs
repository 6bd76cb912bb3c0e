//! The `POST /api/traces` endpoint of Jaeger's collector.

use super::thrift::THRIFT;
use crate::error::InsertError;
use crate::http_endpoint::SpanHttpEndpoint;
use crate::prepare::PayloadFormat;
use crate::receiver::SpanReceiver;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use axum::routing::post;
use common_base::rpc_status::media_type;
use std::sync::Arc;

const PATH: &str = "/api/traces";

pub(crate) fn router(receiver: &Arc<SpanReceiver>) -> Router {
    let endpoint = SpanHttpEndpoint::new(receiver, PATH, "jaeger_thrift_http", "thrift");
    Router::new()
        .route(PATH, post(handle_traces))
        .with_state(Arc::new(endpoint))
}

async fn handle_traces(State(endpoint): State<Arc<SpanHttpEndpoint>>, request: Request) -> Response<Body> {
    let format = match &*media_type(request.headers()) {
        "application/x-thrift" | "application/vnd.apache.thrift.binary" => Ok(PayloadFormat::Translated(&THRIFT)),
        // Jaeger's collector responds with 400 here, not 415.
        _ => Err(InsertError::BadRequest(
            "expected the content type application/x-thrift or application/vnd.apache.thrift.binary".to_owned(),
        )),
    };
    endpoint.handle(format, request).await
}
