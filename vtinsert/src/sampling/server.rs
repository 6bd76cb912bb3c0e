//! Answers over HTTP, at any path, and over gRPC.

use super::adaptive::{Rates, SavedProbability, Service};
use super::answer::{Answer, Parameters};
use super::file::{SamplingFileError, Strategies};
use super::peer_counts::{Others, Report};
use super::probabilities_file;
use super::roots::roots;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, Request, Response, StatusCode};
use axum::response::IntoResponse;
use axum::{Json, Router, routing};
use common::cluster::ClusterView;
use common::ids::TenantId;
use common::reload::Reloaded;
use common::tenancy::tenant_of;
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::server::Grpc;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

/// The path of `GetSamplingStrategy`.
const CALL: &str = "/jaeger.api_v2.SamplingManager/GetSamplingStrategy";

/// The strategies as they are now, and what is seen of those who go by them.
#[derive(Clone)]
pub(crate) struct Sampling {
    strategies: Reloaded<Strategies>,
    rates: Arc<Mutex<Rates>>,
}

impl Sampling {
    /// The one strategy that Jaeger has without a file.
    pub(crate) fn fixed() -> Self {
        Self {
            strategies: Strategies::default().into(),
            rates: Arc::default(),
        }
    }

    /// Those of a file, which is watched. Probabilities that are calculated are kept in another one, if given, and go by the traces of
    /// all insert nodes of a `cluster`. To be called within a runtime.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn from_file(
        path: &Path,
        kept: Option<&Path>,
        cluster: Option<Arc<dyn ClusterView>>,
    ) -> Result<Self, SamplingFileError> {
        let path = path.to_owned();
        let sampling = Self {
            strategies: Reloaded::watch("sampling strategies", vec![path.clone()], move || {
                Strategies::read(&path)
            })?,
            rates: Arc::new(Mutex::new(Rates::restored(
                kept.map(probabilities_file::read).unwrap_or_default(),
            ))),
        };
        tokio::spawn(
            sampling
                .clone()
                .adapt(kept.map(Path::to_owned), cluster.map(Others::new)),
        );
        Ok(sampling)
    }

    /// The service of gRPC.
    pub(crate) fn grpc_router(self) -> Router {
        Router::new().route(CALL, routing::post(call)).with_state(self)
    }

    /// The path at which Jaeger's collector told older clients.
    pub(crate) fn collector_router(self) -> Router {
        Router::new()
            .route("/api/sampling", routing::get(answer))
            .with_state(self)
    }

    /// Counts the traces that begin in a stored request.
    pub(crate) fn saw(&self, tenant: TenantId, otlp: &[u8]) {
        if !self.rates.lock().is_counting() {
            return;
        }
        let initial = self.strategies.load().adaptive.initial_sampling_probability;
        let read = roots(otlp, |service, roots| {
            let service = Service {
                tenant,
                name: service.to_owned(),
            };
            let mut rates = self.rates.lock();
            for root in roots {
                rates.saw(&service, root, initial);
            }
        });
        if let Err(error) = read {
            tracing::debug!(%error, "cannot count the traces of a request");
        }
    }

    fn answer(&self, tenant: TenantId, service: &str) -> Answer {
        let strategies = self.strategies.load();
        let (advice, initial) = (strategies.of(service), strategies.adaptive.initial_sampling_probability);
        if !advice.is_adaptive() {
            return advice.answer(std::iter::empty(), initial);
        }
        let service = Service {
            tenant,
            name: service.to_owned(),
        };
        let mut rates = self.rates.lock();
        rates.asked(&service);
        advice.answer(rates.probabilities(&service), initial)
    }

    /// Calculates probabilities for as long as the process runs.
    async fn adapt(self, keep_in: Option<PathBuf>, others: Option<Others>) {
        if let Some(others) = &others {
            // What they have counted is out of date. Their probabilities are not.
            let told = timeout(self.interval(), others.first()).await;
            self.add(told.unwrap_or_default());
        }
        loop {
            let length = self.interval();
            let interval = end_of_interval(length).await;
            if interval.is_multiple_of(2) {
                self.rates.lock().begin_counting();
                continue;
            }
            let services = self.rates.lock().end_counting();
            if let Some(others) = others.as_ref().filter(|_| self.strategies.load().is_adaptive()) {
                self.add(told_by_others(others, &Report { interval, services }, length).await);
            }
            let kept = self.calculate(length.as_secs_f64());
            if let Some(path) = keep_in.clone() {
                // Failures are logged there.
                let _ = tokio::task::spawn_blocking(move || probabilities_file::write(&path, &kept)).await;
            }
        }
    }

    /// Of a calculation, and of the time in which clients learn of it.
    fn interval(&self) -> Duration {
        self.strategies.load().adaptive.calculation_interval.into()
    }

    fn add(&self, reports: Vec<Report>) {
        let mut rates = self.rates.lock();
        let services = reports.into_iter().flat_map(|report| report.services);
        services.for_each(|service| rates.add(service));
    }

    /// What is to be kept.
    fn calculate(&self, seconds: f64) -> Vec<SavedProbability> {
        let strategies = self.strategies.load();
        let target = |service: &Service, operation: &str| strategies.of(&service.name).target(operation);
        let mut rates = self.rates.lock();
        rates.calculate(seconds, &strategies.adaptive, target);
        rates.kept()
    }
}

/// Waits for the end of the present interval, and says which one it was, from 1970 on. All nodes have the same ones, as far as their
/// clocks agree.
async fn end_of_interval(length: Duration) -> u64 {
    let length = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX);
    let now = UnixNanos::now().0;
    sleep(Duration::from_nanos(length - now % length)).await;
    now / length
}

/// What the others have seen in the same interval. They tell it now, so it is there a moment later.
async fn told_by_others(others: &Others, own: &Report, length: Duration) -> Vec<Report> {
    others.exchange(own).await;
    sleep(length / 10).await;
    let Some(mut reports) = others.exchange(own).await else {
        tracing::warn!(
            "cannot get the trace counts of other insert nodes from any storage node: adaptive sampling uses only \
             this node's counts"
        );
        return Vec::new();
    };
    reports.retain(|report| report.interval == own.interval);
    reports
}

pub(crate) fn http_router(sampling: Sampling) -> Router {
    let routes = Router::new()
        .route("/", routing::get(answer))
        .route("/{*path}", routing::get(answer));
    routes.with_state(sampling)
}

async fn answer(State(sampling): State<Sampling>, RawQuery(query): RawQuery, headers: HeaderMap) -> Response<Body> {
    let bad = |why: String| (StatusCode::BAD_REQUEST, why + "\n").into_response();
    let query = query.unwrap_or_default();
    let mut services = url::form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == "service");
    let (Some((_, service)), None) = (services.next(), services.next()) else {
        return bad("'service' parameter must be provided once".to_owned());
    };
    match tenant_of(&headers) {
        Ok(tenant) => Json(sampling.answer(tenant, &service).to_json()).into_response(),
        Err(error) => bad(error.to_string()),
    }
}

async fn call(State(sampling): State<Sampling>, request: Request<Body>) -> Response<tonic::body::Body> {
    let tenant = tenant_of(request.headers()).map_err(|error| Status::new(Code::InvalidArgument, error.to_string()));
    let answer = tower::service_fn(move |request: tonic::Request<Parameters>| {
        let service = request.into_inner().service_name;
        let answer = tenant.clone().map(|tenant| sampling.answer(tenant, &service));
        async move { answer.map(tonic::Response::new) }
    });
    Grpc::new(ProstCodec::<Answer, Parameters>::default())
        .unary(answer, request)
        .await
}
