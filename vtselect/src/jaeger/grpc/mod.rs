//! Jaeger's gRPC APIs: versions 2 and 3 for clients, and the remote storage API through which a Jaeger binary uses an
//! external backend. They return the same results as the HTTP API.

mod api_v2;
mod api_v3;
pub(crate) mod message;
mod model;
mod shared;
mod storage;
#[cfg(test)]
mod tests;

use super::JaegerApi;
use axum::middleware::from_fn;
use common_server::http::GrpcServices;
pub(crate) use shared::capabilities;
use std::sync::Arc;
use vtselect_runner::http::add_caveat_headers;

/// Registers all Jaeger gRPC services. They and those already in `services` report caveats as metadata.
pub(crate) fn register_services(services: GrpcServices, api: JaegerApi) -> GrpcServices {
    let api = Arc::new(api);
    services
        .with(api_v2::server(api.clone()))
        .with(api_v3::server(api.clone()))
        .with(api_v3::capabilities(api.clone()))
        .with(storage::trace_reader(api.clone()))
        .with(storage::dependency_reader(api.clone()))
        .with(storage::capabilities(api))
        .map_routes(|routes| routes.layer(from_fn(add_caveat_headers)))
}
