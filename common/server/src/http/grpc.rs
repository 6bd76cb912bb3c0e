//! The gRPC services of a listener that also serves HTTP. Components add their services here, because a listener can
//! have only one `grpc.health.v1.Health` service, which reports the health of all of them.

use super::{ServerLifecycle, ServerPhase};
use axum::Router;
use axum::http::Request;
use axum::response::IntoResponse;
use std::convert::Infallible;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::Service;

/// A collection of gRPC services for one listener. Calls pass the same auth middleware as HTTP requests, which
/// identifies them by their path: `/package.Service`.
#[derive(Clone, Debug, Default)]
pub struct GrpcServices {
    routes: Routes,
    names: Vec<&'static str>,
}

impl GrpcServices {
    /// Adds a service.
    #[must_use]
    pub fn with<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Error = Infallible> + NamedService + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.routes = self.routes.add_service(service);
        self.names.push(S::NAME);
        self
    }

    /// Changes the routes of the services so far, for example to add middleware.
    #[must_use]
    pub fn map_routes(mut self, change: impl FnOnce(Router) -> Router) -> Self {
        self.routes = change(self.routes.into_axum_router()).into();
        self
    }

    /// Returns the routes of the services and of the health service, which reports them as serving while the process
    /// is.
    pub async fn into_router(self, lifecycle: &ServerLifecycle) -> Router {
        let (reporter, health) = tonic_health::server::health_reporter();
        // The empty name stands for the whole server.
        let names: Vec<&'static str> = self.names.iter().copied().chain([""]).collect();
        report_health(&reporter, &names, lifecycle.phase()).await;
        let lifecycle = lifecycle.clone();
        tokio::spawn(async move {
            for phase in [ServerPhase::Serving, ServerPhase::Leaving] {
                lifecycle.reached(phase).await;
                report_health(&reporter, &names, lifecycle.phase()).await;
            }
        });
        let health = health.accept_compressed(Gzip).accept_compressed(Zstd);
        self.routes.add_service(health).into_axum_router()
    }
}

async fn report_health(reporter: &HealthReporter, names: &[&'static str], phase: ServerPhase) {
    let status = match phase {
        ServerPhase::Serving => ServingStatus::Serving,
        ServerPhase::Starting | ServerPhase::Leaving | ServerPhase::Draining => ServingStatus::NotServing,
    };
    for name in names {
        reporter.set_service_status(name, status).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    #[tokio::test]
    async fn services_are_healthy_while_the_process_serves() {
        let lifecycle = ServerLifecycle::starting();
        let router = GrpcServices::default().into_router(&lifecycle).await;
        let mut client = HealthClient::new(router);
        let service = String::new();
        let mut changes = client.watch(HealthCheckRequest { service }).await.unwrap().into_inner();
        for (phase, status) in [
            (ServerPhase::Starting, ServingStatus::NotServing),
            (ServerPhase::Serving, ServingStatus::Serving),
            (ServerPhase::Leaving, ServingStatus::NotServing),
        ] {
            lifecycle.enter(phase);
            let change = changes.message().await.unwrap().unwrap();
            assert_eq!(change.status(), status.into(), "{phase:?}");
        }
        let service = "unknown".to_owned();
        let unknown = client.check(HealthCheckRequest { service }).await.unwrap_err();
        assert_eq!(unknown.code(), tonic::Code::NotFound);
    }
}
