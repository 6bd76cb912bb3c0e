//! Serves sampling strategies over gRPC and over HTTP on any path.

use super::adaptive::{AdaptiveSampler, SavedProbability, TenantService};
use super::peer_counts::{TraceCountExchange, TraceCountReport};
use super::probabilities_file;
use super::response::{SamplingStrategyParameters, SamplingStrategyResponse};
use super::roots::for_each_service_roots;
use super::strategies_file::{SamplingFileError, SamplingStrategies};
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, Request, Response, StatusCode};
use axum::response::IntoResponse;
use axum::{Json, Router, routing};
use common_base::reload::HotReloaded;
use common_cluster::ClusterView;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_server::tenancy::tenant_from_headers;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::server::Grpc;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

/// The path of `GetSamplingStrategy`.
const GET_STRATEGY_PATH: &str = "/jaeger.api_v2.SamplingManager/GetSamplingStrategy";

/// Serves the current sampling strategies and tracks the trace rates of the services that use them.
#[derive(Clone)]
pub(crate) struct RemoteSamplingService {
    strategies: HotReloaded<SamplingStrategies>,
    sampler: Arc<Mutex<AdaptiveSampler>>,
}

impl RemoteSamplingService {
    /// Creates a service with Jaeger's default strategy, for use without a file.
    pub(crate) fn with_default_strategy() -> Self {
        Self {
            strategies: SamplingStrategies::default().into(),
            sampler: Arc::default(),
        }
    }

    /// Creates a service from a strategies file and watches it for changes. Adaptive probabilities are saved in
    /// `probabilities_path`, if given. In a `cluster`, they are based on the traces of all insert nodes. Must be called
    /// within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the strategies file cannot be read.
    pub(crate) fn from_file(
        path: &Path,
        probabilities_path: Option<&Path>,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<Self, SamplingFileError> {
        let path = path.to_owned();
        let sampling = Self {
            strategies: HotReloaded::watch("sampling strategies", vec![path.clone()], move || {
                SamplingStrategies::read(&path)
            })?,
            sampler: Arc::new(Mutex::new(AdaptiveSampler::from_saved(
                probabilities_path.map(probabilities_file::read).unwrap_or_default(),
            ))),
        };
        tokio::spawn(sampling.clone().run_adaptive_loop(
            probabilities_path.map(Path::to_owned),
            cluster.map(TraceCountExchange::new),
        ));
        Ok(sampling)
    }

    /// Returns the route of the gRPC service.
    pub(crate) fn grpc_router(self) -> Router {
        Router::new()
            .route(GET_STRATEGY_PATH, routing::post(handle_grpc))
            .with_state(self)
    }

    /// Returns the route on which Jaeger's collector served strategies to older clients.
    pub(crate) fn collector_router(self) -> Router {
        Router::new()
            .route("/api/sampling", routing::get(handle_http))
            .with_state(self)
    }

    /// Counts the traces whose root spans are in a stored request.
    pub(crate) fn record_request(&self, tenant: TenantId, otlp: &[u8]) {
        if !self.sampler.lock().is_counting() {
            return;
        }
        let initial = self.strategies.load().adaptive.initial_sampling_probability;
        let result = for_each_service_roots(otlp, |service, roots| {
            let service = TenantService {
                tenant,
                name: service.to_owned(),
            };
            let mut sampler = self.sampler.lock();
            for root in roots {
                sampler.record_trace(&service, root, initial);
            }
        });
        if let Err(error) = result {
            tracing::debug!(%error, "cannot count the traces of a request");
        }
    }

    fn strategy_for(&self, tenant: TenantId, service: &str) -> SamplingStrategyResponse {
        let strategies = self.strategies.load();
        let strategy = strategies.for_service(service);
        let initial = strategies.adaptive.initial_sampling_probability;
        if !strategy.is_adaptive() {
            return strategy.to_response(std::iter::empty(), initial);
        }
        let service = TenantService {
            tenant,
            name: service.to_owned(),
        };
        let mut sampler = self.sampler.lock();
        sampler.record_poll(&service);
        strategy.to_response(sampler.probabilities(&service), initial)
    }

    /// Recomputes the adaptive probabilities periodically for the lifetime of the process.
    async fn run_adaptive_loop(self, probabilities_path: Option<PathBuf>, peers: Option<TraceCountExchange>) {
        if let Some(peers) = &peers {
            // Adopt the probabilities of the other nodes. Their counts are outdated and are reset before counting
            // starts.
            let reports = timeout(self.interval(), peers.initial_reports()).await;
            self.merge_reports(reports.unwrap_or_default());
        }
        loop {
            let length = self.interval();
            let interval = wait_for_interval_end(length).await;
            if interval.is_multiple_of(2) {
                self.sampler.lock().begin_counting();
                continue;
            }
            let services = self.sampler.lock().end_counting();
            if let Some(peers) = peers.as_ref().filter(|_| self.strategies.load().is_adaptive()) {
                self.merge_reports(collect_peer_reports(peers, &TraceCountReport { interval, services }, length).await);
            }
            let saved = self.calculate(length.as_secs_f64());
            if let Some(path) = probabilities_path.clone() {
                // `write` logs its own errors.
                let _ = tokio::task::spawn_blocking(move || probabilities_file::write(&path, &saved)).await;
            }
        }
    }

    /// Returns the length of a calculation interval, which is also the time that clients get to pick up new
    /// probabilities.
    fn interval(&self) -> Duration {
        self.strategies.load().adaptive.calculation_interval.into()
    }

    fn merge_reports(&self, reports: Vec<TraceCountReport>) {
        let mut sampler = self.sampler.lock();
        let services = reports.into_iter().flat_map(|report| report.services);
        services.for_each(|service| sampler.merge_counts(service));
    }

    /// Computes new probabilities and returns them for saving.
    fn calculate(&self, seconds: f64) -> Vec<SavedProbability> {
        let strategies = self.strategies.load();
        let target = |service: &TenantService, operation: &str| strategies.for_service(&service.name).target(operation);
        let mut sampler = self.sampler.lock();
        sampler.calculate(seconds, &strategies.adaptive, target);
        sampler.to_saved()
    }
}

/// Waits for the end of the current interval and returns its number since the Unix epoch. All nodes have the same
/// intervals, to the extent that their clocks agree.
async fn wait_for_interval_end(length: Duration) -> u64 {
    let length = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX);
    let now = UnixNanos::now().0;
    sleep(Duration::from_nanos(length - now % length)).await;
    now / length
}

/// Returns the counts of the other nodes for the same interval. They publish at the same time as this node, so it reads
/// again after a short delay.
async fn collect_peer_reports(
    peers: &TraceCountExchange,
    local_report: &TraceCountReport,
    length: Duration,
) -> Vec<TraceCountReport> {
    peers.exchange(local_report).await;
    sleep(length / 10).await;
    let Some(mut reports) = peers.exchange(local_report).await else {
        tracing::warn!(
            "cannot get the trace counts of other insert nodes from any storage node: adaptive sampling uses only \
             this node's counts"
        );
        return Vec::new();
    };
    reports.retain(|report| report.interval == local_report.interval);
    reports
}

pub(crate) fn http_router(sampling: RemoteSamplingService) -> Router {
    let routes = Router::new()
        .route("/", routing::get(handle_http))
        .route("/{*path}", routing::get(handle_http));
    routes.with_state(sampling)
}

async fn handle_http(
    State(sampling): State<RemoteSamplingService>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    let bad_request = |message: String| (StatusCode::BAD_REQUEST, message + "\n").into_response();
    let query = query.unwrap_or_default();
    let mut services = url::form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == "service");
    let (Some((_, service)), None) = (services.next(), services.next()) else {
        return bad_request("'service' parameter must be provided once".to_owned());
    };
    match tenant_from_headers(&headers) {
        Ok(tenant) => Json(sampling.strategy_for(tenant, &service).to_json()).into_response(),
        Err(error) => bad_request(error.to_string()),
    }
}

async fn handle_grpc(
    State(sampling): State<RemoteSamplingService>,
    request: Request<Body>,
) -> Response<tonic::body::Body> {
    let tenant =
        tenant_from_headers(request.headers()).map_err(|error| Status::new(Code::InvalidArgument, error.to_string()));
    let handler = tower::service_fn(move |request: tonic::Request<SamplingStrategyParameters>| {
        let service = request.into_inner().service_name;
        let response = tenant.clone().map(|tenant| sampling.strategy_for(tenant, &service));
        async move { response.map(tonic::Response::new) }
    });
    Grpc::new(ProstCodec::<SamplingStrategyResponse, SamplingStrategyParameters>::default())
        .unary(handler, request)
        .await
}
