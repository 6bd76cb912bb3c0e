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
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use vtselect_runner::http::add_caveat_headers;

/// Implements all of the services.
struct JaegerGrpcService(JaegerApi);

/// Registers all Jaeger gRPC services. They and those already in `services` report caveats as metadata.
pub(crate) fn register_services(services: GrpcServices, api: JaegerApi) -> GrpcServices {
    let service = Arc::new(JaegerGrpcService(api));
    // The generated servers have no common trait for these settings.
    macro_rules! server {
        ($server:ty) => {
            <$server>::from_arc(service.clone())
                .accept_compressed(Gzip)
                .accept_compressed(Zstd)
        };
    }
    services
        .with(server!(message::api_v2::query_service_server::QueryServiceServer<_>))
        .with(server!(message::api_v3::query_service_server::QueryServiceServer<_>))
        .with(server!(message::api_v3::capabilities_server::CapabilitiesServer<_>))
        .with(server!(message::storage::trace_reader_server::TraceReaderServer<_>))
        .with(server!(
            message::storage::dependency_reader_server::DependencyReaderServer<_>
        ))
        .with(server!(message::storage::capabilities_server::CapabilitiesServer<_>))
        .map_routes(|routes| routes.layer(from_fn(add_caveat_headers)))
}
