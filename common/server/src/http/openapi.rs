//! `GET /openapi.json`: the OpenAPI description of the routes that a process serves.

use super::count_requests;
use super::operational::OperationalApiDoc;
use axum::extract::State;
use axum::middleware::from_fn;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use std::sync::Arc;
use utoipa::openapi::path::Operation;
use utoipa::openapi::schema::AnyOfBuilder;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, Info, Object, OpenApi, RefOr, Response as ApiResponse, Server};
use utoipa::{OpenApi as _, PartialSchema as _};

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

const JSON_TYPE: &str = "application/json";

/// The errors that any request can get before it reaches its handler.
const REQUEST_ERRORS: [(&str, &str); 5] = [
    ("400", "The request is invalid."),
    ("401", "The credentials are missing or invalid."),
    ("403", "The caller lacks the permission or may not access the tenant."),
    ("421", "The `Host` header is not an allowed name of this server."),
    (
        "503",
        "The server is starting or overloaded, or the identity provider is unavailable.",
    ),
];

/// The errors of reading a request's body.
const BODY_ERRORS: [(&str, &str); 3] = [
    ("413", "The body is too large."),
    ("415", "The content type is not supported."),
    ("422", "The body does not match its schema."),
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
        .merge_from(with_tag(OperationalApiDoc::openapi(), "process"))
        .merge_from(DocumentApiDoc::openapi());
    operations(&mut document).for_each(add_shared_errors);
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

/// Iterates over the operations of all paths.
pub fn operations(routes: &mut OpenApi) -> impl Iterator<Item = &mut Operation> {
    let paths = routes.paths.paths.values_mut();
    let methods = paths.flat_map(|path| [&mut path.get, &mut path.post, &mut path.put, &mut path.delete]);
    methods.flatten()
}

/// Lists all operations of `routes` under `tag`.
pub fn with_tag(mut routes: OpenApi, tag: &str) -> OpenApi {
    for operation in operations(&mut routes) {
        operation.tags = Some(vec![tag.to_owned()]);
    }
    routes
}

/// Adds the errors of middleware and extractors, which the handlers' annotations do not list. They are plain text, or
/// may be JSON with `code` and `message` if the request is JSON.
fn add_shared_errors(operation: &mut Operation) {
    let mut errors = REQUEST_ERRORS.to_vec();
    if operation.request_body.is_some() {
        errors.extend(BODY_ERRORS);
    }
    for (status, description) in errors {
        let entry = operation.responses.responses.entry(status.to_owned());
        if let RefOr::T(response) = entry.or_insert_with(|| RefOr::T(ApiResponse::new(description))) {
            add_rejection_bodies(response);
        }
    }
}

fn add_rejection_bodies(response: &mut ApiResponse) {
    let text = Content::new(Some(String::schema()));
    response
        .content
        .entry("text/plain".to_owned())
        .or_insert(RefOr::T(text));

    let rejection = Object::builder()
        .property("code", i32::schema())
        .property("message", String::schema())
        .required("message");
    let entry = response.content.entry(JSON_TYPE.to_owned());
    if let RefOr::T(json) = entry.or_insert_with(|| RefOr::T(Content::default())) {
        json.schema = Some(match json.schema.take() {
            Some(of_handler) => AnyOfBuilder::new().item(of_handler).item(rejection).into(),
            None => rejection.into(),
        });
    }
}

/// Returns this OpenAPI description.
#[utoipa::path(
    get,
    path = "/openapi.json",
    tag = "process",
    responses((status = 200, description = "The OpenAPI document", body = Object))
)]
async fn get_openapi(State(document): State<Arc<OpenApi>>) -> Response {
    Json(&*document).into_response()
}
