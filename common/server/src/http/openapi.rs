//! `GET /openapi.json`: the OpenAPI description of the routes that a process serves.

use super::count_requests;
use super::operational::OperationalApiDoc;
use axum::extract::State;
use axum::middleware::from_fn;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use std::sync::Arc;
use utoipa::OpenApi as _;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Info, OpenApi, Server};

const API_DESCRIPTION: &str = "The HTTP API of vt, a distributed tracing backend. Protocols that other projects \
    define, such as OTLP and the Jaeger, Zipkin, Tempo and Prometheus APIs, are not described here.\n\n\
    If users are configured, a request gets 401 without valid credentials and 403 without the required permission. \
    Otherwise, only requests that change or delete something need credentials: the admin token.";

/// The security schemes: name, type and description.
const SECURITY_SCHEMES: [(&str, HttpAuthScheme, &str); 2] = [
    ("basic", HttpAuthScheme::Basic, "A user's name and password."),
    (
        "bearer",
        HttpAuthScheme::Bearer,
        "A user's token, a JWT from an OIDC provider or, if no users are configured, the admin token.",
    ),
];

#[derive(utoipa::OpenApi)]
#[openapi(paths(get_openapi))]
struct DocumentApiDoc;

/// Returns the route for `/openapi.json` of the binary `app`. The document describes `routes` and the operational
/// endpoints.
pub(crate) fn openapi_router(app: &str, routes: OpenApi) -> Router {
    Router::new()
        .route("/openapi.json", get(get_openapi))
        .layer(from_fn(count_requests))
        .with_state(Arc::new(build_document(app, routes)))
}

fn build_document(app: &str, routes: OpenApi) -> OpenApi {
    let mut document = routes
        .merge_from(OperationalApiDoc::openapi())
        .merge_from(DocumentApiDoc::openapi());
    document.info = Info::new(format!("{app} HTTP API"), env!("CARGO_PKG_VERSION").to_owned());
    document.info.description = Some(API_DESCRIPTION.to_owned());
    // A URL relative to the document stays correct under `--http.pathPrefix` and behind a proxy.
    document.servers = Some(vec![Server::new(".")]);

    // The empty requirement makes credentials optional.
    let mut requirements = vec![SecurityRequirement::default()];
    let components = document.components.get_or_insert_default();
    for (name, scheme, description) in SECURITY_SCHEMES {
        let mut http = Http::new(scheme);
        http.description = Some(description.to_owned());
        components.add_security_scheme(name, SecurityScheme::Http(http));
        requirements.push(SecurityRequirement::new(name, Vec::<String>::new()));
    }
    document.security = Some(requirements);
    document
}

/// Returns this OpenAPI description.
#[utoipa::path(
    get,
    path = "/openapi.json",
    operation_id = "get_openapi",
    tag = "process",
    responses((status = 200, description = "The OpenAPI document", body = Object))
)]
async fn get_openapi(State(document): State<Arc<OpenApi>>) -> Response {
    Json(&*document).into_response()
}
