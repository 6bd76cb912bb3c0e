//! Assembles the HTTP routes, middleware and gRPC services of the query APIs.

use crate::archive::{self, Archive, Archiver};
use crate::compression::restrict_encodings;
use crate::erase::{self, EraseApi, ErasureClient};
use crate::export;
use crate::federation::{FederationService, warn_of_omitted_members};
use crate::jaeger::{self, JaegerApi};
use crate::logsql::api::{self as logsql, LogsqlApi};
use crate::mcp;
use crate::notifier;
use crate::prometheus::remote_write::{self, CheckpointStore};
use crate::prometheus::{self, PrometheusApi};
use crate::retention::{self, RetentionApi};
use crate::tempo::{self, StreamingQuerier, TempoApi};
use crate::ui::{UiApi, UiProcessInfo};
use crate::usage::UsageApi;
use crate::well_known;
use crate::zipkin::{self, ZipkinApi};
use crate::{SelectConfig, victoriatraces};
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state, map_request, map_response};
use common_base::config::ListenAddr;
use common_base::tls::ServerTls;
use common_cluster::ClusterView;
use common_plan::contract::SpanSource;
use common_plan::schedule::QueryThreadPool;
use common_server::access::{AccessRequirement, MCP_RESOURCE_PATHS, Permission, RoutePermissions};
use common_server::http::{GrpcServices, HttpConfig, append_stream_errors, bind, count_requests};
use common_server::process::ServerProcess;
use common_server::running_queries::queries_router;
use common_server::tenancy::TenantLimiter;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tower_http::compression::{CompressionLayer, CompressionLevel};
use vtselect_runner::http::{add_caveat_headers, add_cost_headers, add_mirror_header, track_body_memory};
use vtselect_runner::query::{DownsamplingClient, QueryRunner};

/// Base paths of the Jaeger API: the one that VictoriaTraces uses, and a short one.
const JAEGER_BASE_PATHS: [&str; 2] = ["/select/jaeger", "/jaeger"];

/// For the routes that read one tenant of this deployment.
const LOCAL_SELECT: AccessRequirement = AccessRequirement::Permission(Permission::Select);

/// The permission that each path of the query APIs requires.
pub const REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/select", AccessRequirement::MultiTenantSelect),
    ("/jaeger", AccessRequirement::MultiTenantSelect),
    ("/select/usage", LOCAL_SELECT),
    ("/select/tenant_ids", AccessRequirement::TenantListing),
    ("/select/alerts", LOCAL_SELECT),
    // These handlers check `Permission::Archive` themselves, because it is needed only if there is an archive.
    ("/select/archive", LOCAL_SELECT),
    ("/select/jaeger/api/archive", LOCAL_SELECT),
    ("/jaeger/api/archive", LOCAL_SELECT),
    ("/jaeger.api_v2.QueryService/ArchiveTrace", LOCAL_SELECT),
    ("/select/plan", AccessRequirement::Permission(Permission::Federate)),
    ("/select/federation", AccessRequirement::Permission(Permission::Admin)),
    ("/select/ui/status", AccessRequirement::Permission(Permission::Admin)),
    (erase::BASE, AccessRequirement::Permission(Permission::Erase)),
    (retention::BASE, AccessRequirement::Permission(Permission::Admin)),
    (
        "/internal/queries",
        AccessRequirement::Permission(Permission::TenantAdmin),
    ),
    ("/ui", AccessRequirement::Public),
    ("/select/vmui", AccessRequirement::Public),
    ("/select/ui/session", AccessRequirement::Public),
    ("/jaeger.api_v2.QueryService", AccessRequirement::MultiTenantSelect),
    ("/jaeger.api_v3.QueryService", AccessRequirement::MultiTenantSelect),
    ("/jaeger.api_v3.Capabilities", AccessRequirement::MultiTenantSelect),
    ("/jaeger.storage.v2.TraceReader", AccessRequirement::MultiTenantSelect),
    (
        "/jaeger.storage.v2.DependencyReader",
        AccessRequirement::MultiTenantSelect,
    ),
    ("/jaeger.storage.v2.Capabilities", AccessRequirement::MultiTenantSelect),
    (well_known::BASE_PATH, AccessRequirement::Public),
    ("/tempopb.StreamingQuerier", AccessRequirement::MultiTenantSelect),
];

/// Additional entries for the dedicated Jaeger port.
const JAEGER_REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/api", AccessRequirement::MultiTenantSelect),
    ("/api/archive", LOCAL_SELECT),
];

/// The query APIs of one listener, which serves HTTP and gRPC on the same port.
pub struct QueryApis {
    pub http: Router,
    /// The gRPC services of the APIs. Each service must run its plans on the same [`QueryRunner`] as the HTTP routes,
    /// read its tenant from the metadata with [`common_server::tenancy::tenant_from_headers`], and have its path in
    /// [`REQUIRED_PERMISSIONS`].
    pub grpc: GrpcServices,
    pub(crate) federation: Arc<FederationService>,
    runner: Arc<QueryRunner>,
    prometheus: Arc<PrometheusApi>,
    archiver: Arc<Archiver>,
    config: SelectConfig,
}

impl QueryApis {
    /// Serves the Jaeger APIs at Jaeger's own paths on a dedicated port, if one is configured. With `tls`, the port
    /// accepts only TLS.
    ///
    /// # Errors
    /// Fails if the socket cannot be bound.
    pub async fn serve_jaeger(&self, service: &mut ServerProcess, tls: Option<ServerTls>) -> io::Result<()> {
        let listener = bind(&self.config.jaeger_listen_addr).await?;
        let api = || JaegerApi::new(&self.config, self.runner.clone()).with_archiver(self.archiver.clone());
        let grpc_routes = jaeger::grpc::register_services(GrpcServices::default(), api());
        // Both routers have a fallback, and the HTTP API's must be the one that is used.
        let grpc_routes = grpc_routes.into_router(service.lifecycle()).await.reset_fallback();
        let routes = with_query_layers(api().router(), &self.runner).merge(grpc_routes);
        service.serve_additional(
            "jaeger-query",
            listener,
            tls,
            routes,
            RoutePermissions::new(JAEGER_REQUIRED_PERMISSIONS).and(REQUIRED_PERMISSIONS),
        )
    }

    /// Connects the members and the archive of `--federation.config`, if that is set. Must be called within a Tokio
    /// runtime.
    ///
    /// # Errors
    /// Fails if the file, or one that it names, cannot be read or is invalid.
    pub fn start_federation(&self) -> io::Result<()> {
        if let Some(path) = &self.config.federation_config {
            self.federation.connect_file(path)?;
        }
        if let Some(archive) = self.federation.archive() {
            self.set_archive(archive);
        }
        Ok(())
    }

    /// Starts sending span metrics by Prometheus remote write, if that is configured. The state of the counters is
    /// kept in `data_directory`. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the remote write configuration file cannot be read, or if it or the flags are invalid.
    pub fn start_remote_write(&self, data_directory: &Path) -> io::Result<()> {
        let checkpoints = CheckpointStore::in_directory(data_directory);
        remote_write::start(&self.config.remote_write, &self.prometheus, checkpoints)
    }

    /// Like [`Self::start_remote_write`], in a cluster. The select nodes take turns.
    pub(crate) fn start_remote_write_in_cluster(&self, view: Arc<dyn ClusterView>) -> io::Result<()> {
        let checkpoints = CheckpointStore::Cluster(view);
        remote_write::start(&self.config.remote_write, &self.prometheus, checkpoints)
    }

    /// Starts sending anomalies to Alertmanager, if that is configured. The arguments describe the listener of the web
    /// UI, for links. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the notifier's flags are invalid.
    pub fn start_notifier(&self, listen_addr: &ListenAddr, http: &HttpConfig) -> io::Result<()> {
        let own_url = notifier::own_url(listen_addr, http.tls.tls, &http.http_path_prefix);
        notifier::start(&self.config.notifier, &own_url, self.runner.clone())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
    }

    /// Loads the model prices, if a file is configured. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is invalid.
    pub fn with_prices(self) -> io::Result<Self> {
        self.runner.set_prices(self.config.prices.watch()?);
        Ok(self)
    }

    /// Enables copying to `archive`, and makes erasures report its matches.
    pub(crate) fn set_archive(&self, archive: Arc<Archive>) {
        self.archiver.set_archive(archive);
    }

    /// Adds the erasure endpoints.
    pub fn with_erasure(self, erasers: ErasureClient) -> Self {
        let routes = EraseApi::new(&self.config, self.runner.clone(), erasers, self.archiver.clone()).router();
        let routes = with_query_layers(Router::new().nest(erase::BASE, routes), &self.runner);
        Self {
            http: self.http.merge(routes),
            ..self
        }
    }

    /// Adds the endpoints for retention rules.
    pub fn with_retention_rules(self, downsampling_client: DownsamplingClient) -> Self {
        let downsampling_client = Arc::new(downsampling_client);
        self.runner.set_downsampling_client(downsampling_client.clone());
        let routes = RetentionApi::new(&self.config, self.runner.clone(), downsampling_client).router();
        let routes = with_query_layers(Router::new().nest(retention::BASE, routes), &self.runner);
        Self {
            http: self.http.merge(routes),
            ..self
        }
    }

    /// Adds the web UI and the sign-in routes. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the UI's links file cannot be read or is invalid.
    pub fn with_web_ui(self, process_info: UiProcessInfo) -> io::Result<Self> {
        let oauth_resources = if self.config.mcp_disable {
            &[]
        } else {
            MCP_RESOURCE_PATHS
        };
        let oauth_routes = well_known::router(process_info.access.clone(), oauth_resources);
        let ui_routes = UiApi::new(self.runner.clone(), &self.config, process_info)?;
        let ui_routes = ui_routes.with_federation(self.federation.clone()).router();
        let ui_routes = ui_routes.merge(oauth_routes);
        Ok(Self {
            http: self.http.merge(with_query_layers(ui_routes, &self.runner)),
            ..self
        })
    }
}

/// Creates all query APIs over `source`, with per-tenant limits if `quotas` is given. CPU-intensive work runs on
/// `pool`.
pub fn query_apis(
    config: &SelectConfig,
    source: Arc<dyn SpanSource>,
    pool: Arc<QueryThreadPool>,
    quotas: Option<Arc<TenantLimiter>>,
) -> QueryApis {
    let runner = Arc::new(QueryRunner::new(config.runner_options(), source.clone(), pool).with_quotas(quotas));
    let federation = Arc::new(FederationService::new(runner.clone(), source));
    let streaming = StreamingQuerier::server(TempoApi::new(config, runner.clone()));
    let prometheus = Arc::new(PrometheusApi::new(config, runner.clone()));
    let archiver = Arc::new(Archiver::new(runner.clone()));
    QueryApis {
        http: routes(config, runner.clone(), prometheus.clone(), archiver.clone()).merge(federation.router()),
        grpc: jaeger::grpc::register_services(
            GrpcServices::default().with(streaming),
            JaegerApi::new(config, runner.clone()).with_archiver(archiver.clone()),
        ),
        federation,
        runner,
        prometheus,
        archiver,
        config: config.clone(),
    }
}

/// Returns the HTTP routes of [`query_apis`].
pub fn http_router(
    config: &SelectConfig,
    source: Arc<dyn SpanSource>,
    pool: Arc<QueryThreadPool>,
    quotas: Option<Arc<TenantLimiter>>,
) -> Router {
    query_apis(config, source, pool, quotas).http
}

/// Builds the routes of all query APIs, plus the admin endpoints for running queries.
fn routes(
    config: &SelectConfig,
    runner: Arc<QueryRunner>,
    prometheus: Arc<PrometheusApi>,
    archiver: Arc<Archiver>,
) -> Router {
    let admin_routes = queries_router(runner.queries().clone());
    let mut router = victoriatraces::router();
    for base in JAEGER_BASE_PATHS {
        let jaeger = JaegerApi::new(config, runner.clone()).with_archiver(archiver.clone());
        router = router.nest(base, jaeger.router());
    }
    router = router.nest(prometheus::BASE_PATH, prometheus.router());
    router = router.nest(tempo::BASE_PATH, TempoApi::new(config, runner.clone()).router());
    router = router.nest(zipkin::BASE, ZipkinApi::new(config, runner.clone()).router());
    router = router.merge(archive::router(archiver));
    router = router.merge(export::router(runner.clone()));
    router = router.nest(logsql::BASE, LogsqlApi::new(runner.clone()).router());
    let local_routes = UsageApi::new(config, runner.clone())
        .router()
        .merge(notifier::preview_router(&config.notifier, runner.clone()))
        .merge(logsql::tenant_ids::router(runner.clone()))
        .route_layer(from_fn_with_state(runner.clone(), warn_of_omitted_members));
    router = router.merge(local_routes);
    if !config.mcp_disable {
        router = router.merge(mcp::router(runner.clone()));
    }
    with_query_layers(router, &runner).merge(admin_routes)
}

/// Adds the middleware that counts requests, tracks body memory, sets the headers for caveats and cost, reports
/// the failures of streams, and compresses responses if the client accepts that.
fn with_query_layers(router: Router, runner: &QueryRunner) -> Router {
    router
        .layer(from_fn(add_caveat_headers))
        .layer(from_fn(add_cost_headers))
        .layer(from_fn(add_mirror_header))
        .layer(from_fn_with_state(runner.body_memory().clone(), track_body_memory))
        .layer(from_fn(victoriatraces::handle_options))
        .layer(from_fn(count_requests))
        .layer(map_response(append_stream_errors))
        .layer(CompressionLayer::new().quality(CompressionLevel::Fastest))
        .layer(map_request(restrict_encodings))
}

#[cfg(test)]
mod failed_stream_tests;
#[cfg(test)]
mod findings_rounds_tests;
#[cfg(test)]
mod large_response_tests;
#[cfg(test)]
mod limit_caveat_tests;
#[cfg(test)]
mod missing_data_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api_error::{PlainTextFormat, QueryApiError};
    use axum::body::{Body, to_bytes};
    use axum::http::{Method, Request, Response};
    use common_macros::boxed_async;
    use common_memory_store::MemoryStore;
    use common_model::ids::TraceId;
    use common_model::span::Span;
    use common_plan::contract::{QueryContext, QueryError, QueryResultStream};
    use common_plan::query::{CatalogQuery, QueryPlan};
    use common_server::http::{HttpApp, PathPrefix, ServerLifecycle};
    use common_server::running_queries::QueryCaller;
    use common_server::tenancy::tenant_from_headers;
    use futures::StreamExt as _;
    use futures::future::BoxFuture;
    use std::convert::Infallible;
    use std::task::{Context, Poll};
    use std::time::Duration;
    use tonic::server::NamedService;
    use tonic::{Code, Status};
    use tower::ServiceExt;
    use vtselect_runner::query::{AllowPartial, QueryRequest, ResultKind};

    fn router(config: &SelectConfig, source: Arc<dyn SpanSource>) -> Router {
        http_router(config, source, Arc::new(QueryThreadPool::new("test", 2).unwrap()), None)
    }

    async fn send(config: &SelectConfig, request: axum::http::request::Builder) -> Response<Body> {
        let router = router(config, Arc::new(MemoryStore::new()));
        router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
        response.headers().get(name).map(|value| value.to_str().unwrap())
    }

    #[tokio::test]
    async fn responses_are_compressed_only_if_the_client_accepts_it() {
        let path = "/select/jaeger/api/traces?service=shop";
        let config = SelectConfig::default();
        let plain = send(&config, Request::get(path)).await;
        assert_eq!(
            (plain.status().as_u16(), header(&plain, "content-encoding")),
            (200, None)
        );
        let zipped = send(&config, Request::get(path).header("accept-encoding", "gzip")).await;
        assert_eq!(header(&zipped, "content-encoding"), Some("gzip"));
    }

    /// Sends a request through the outer middleware that the binaries put in front of the routes.
    async fn send_through_app(config: &SelectConfig, request: axum::http::request::Builder) -> Response<Body> {
        let router = router(config, Arc::new(MemoryStore::new()));
        let app = HttpApp::new(router, PathPrefix::default()).with_cors(config.cross_origin(true, &[]));
        app.handle(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    #[tokio::test]
    async fn cors_allows_custom_headers_unless_disabled() {
        let requested_headers = "accountid,authorization,content-type";
        let preflight = |path: &str| {
            Request::builder()
                .method(Method::OPTIONS)
                .uri(path)
                .header("origin", "https://example.com")
                .header("access-control-request-method", "POST")
                .header("access-control-request-headers", requested_headers)
        };
        let forbidden = SelectConfig {
            http_disable_cors: true,
            ..SelectConfig::default()
        };
        for path in [
            "/jaeger/api/services",
            "/select/jaeger/api/traces",
            "/select/logsql/query",
        ] {
            let allowed = send_through_app(&SelectConfig::default(), preflight(path)).await;
            assert_eq!(
                (
                    allowed.status().as_u16(),
                    header(&allowed, "access-control-allow-origin"),
                    header(&allowed, "access-control-allow-headers"),
                ),
                (200, Some("*"), Some(requested_headers)),
                "{path}"
            );
            // Arbitrary origins must not be able to use the browser's credentials.
            assert_eq!(header(&allowed, "access-control-allow-credentials"), None);
            let rejected = send_through_app(&forbidden, preflight(path)).await;
            assert_eq!(header(&rejected, "access-control-allow-origin"), None, "{path}");
        }
        let request = || Request::get("/jaeger/api/services").header("origin", "https://example.com");
        for (config, allowed) in [(SelectConfig::default(), Some("*")), (forbidden, None)] {
            let response = send_through_app(&config, request()).await;
            assert_eq!(
                (
                    response.status().as_u16(),
                    header(&response, "access-control-allow-origin")
                ),
                (200, allowed)
            );
        }
    }

    #[tokio::test]
    async fn non_numeric_tenant_is_rejected() {
        let path = "/select/jaeger/api/services";
        let rejected = send(&SelectConfig::default(), Request::get(path).header("AccountID", "shop")).await;
        assert_eq!(rejected.status().as_u16(), 400);
    }

    struct FailingSource(QueryError);

    #[boxed_async]
    impl SpanSource for FailingSource {
        async fn query(&self, _: QueryPlan, _: QueryContext) -> Result<QueryResultStream, QueryError> {
            Err(self.0.clone())
        }
    }

    /// A minimal gRPC service, registered like that of a real API. It returns the status of a query.
    #[derive(Clone)]
    struct QueryStatusService(Arc<QueryRunner>);

    impl NamedService for QueryStatusService {
        const NAME: &'static str = "test.Asking";
    }

    impl tower::Service<Request<tonic::body::Body>> for QueryStatusService {
        type Response = Response<tonic::body::Body>;
        type Error = Infallible;
        type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
            let runner = self.0.clone();
            Box::pin(async move {
                let query_request = QueryRequest {
                    caller: QueryCaller::from_extensions(request.extensions()),
                    text: "services".into(),
                    kind: ResultKind::Traces,
                    allow_partial: None,
                };
                let plan = QueryPlan::catalog(tenant_from_headers(request.headers()).unwrap(), CatalogQuery::Services);
                let result = runner.run(plan, query_request).await;
                let status = result.map_or_else(
                    |error| QueryApiError::<PlainTextFormat>::from(error).into(),
                    |_| Status::ok(""),
                );
                Ok(status.into_http())
            })
        }
    }

    /// Returns the gRPC status of a call to [`QueryStatusService`] on the HTTP port. The server has a path prefix,
    /// which does not apply to gRPC calls.
    async fn grpc_status_for(source: Arc<dyn SpanSource>) -> String {
        let config = SelectConfig::default();
        let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
        let runner = Arc::new(QueryRunner::new(config.runner_options(), source.clone(), pool.clone()));
        let apis = query_apis(&config, source, pool, None);
        let grpc_routes = apis
            .grpc
            .with(QueryStatusService(runner))
            .into_router(&ServerLifecycle::new())
            .await;
        let app = HttpApp::new(apis.http.merge(grpc_routes), "/vt".parse().unwrap());
        let http = Request::get("/vt/select/logsql/query").body(Body::empty()).unwrap();
        assert_eq!(app.clone().handle(http).await.unwrap().status().as_u16(), 400);
        let call = Request::post("/test.Asking/Ask").header("content-type", "application/grpc");
        let response = app.handle(call.body(Body::empty()).unwrap()).await.unwrap();
        header(&response, "grpc-status").unwrap().to_owned()
    }

    /// A source that never returns results. It reports the context of each plan.
    struct NeverRespondingSource(tokio::sync::mpsc::Sender<QueryContext>);

    #[boxed_async]
    impl SpanSource for NeverRespondingSource {
        async fn query(&self, _: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
            self.0.send(context).await.unwrap();
            Ok(futures::stream::pending().boxed())
        }
    }

    #[tokio::test]
    async fn client_disconnect_cancels_the_query_and_counts_it_as_slow_in_every_api() {
        let config = SelectConfig {
            search_log_slow_query_duration: "1ms".parse().unwrap(),
            ..SelectConfig::default()
        };
        for path in [
            "/select/jaeger/api/services",
            "/select/jaeger/api/traces/1",
            "/select/zipkin/api/v2/trace/0000000000000001",
            "/select/tempo/api/search",
            "/select/prometheus/api/v1/labels",
            "/select/logsql/query?query=*",
        ] {
            let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
            let _counting = metrics::set_default_local_recorder(&recorder);
            let (send, mut plans) = tokio::sync::mpsc::channel(16);
            let router = router(&config, Arc::new(NeverRespondingSource(send)));
            let mut response = Box::pin(router.oneshot(Request::get(path).body(Body::empty()).unwrap()));
            let plan = tokio::select! {
                response = &mut response => panic!("{path}: {response:?}"),
                plan = plans.recv() => plan.unwrap(),
            };
            while plan.elapsed() <= Duration::from_millis(1) {
                tokio::task::yield_now().await;
            }
            drop(response);
            assert!(matches!(plan.check(), Err(QueryError::Cancelled)), "{path}");
            // LogsQL sessions end on a pool thread, which this thread-local recorder does not see.
            let is_counted = recorder.handle().render().contains("\nvt_slow_queries_total 1");
            assert!(is_counted || path.contains("logsql"), "{path}");
        }
    }

    #[tokio::test]
    async fn one_port_serves_http_and_grpc() {
        assert_eq!(grpc_status_for(Arc::new(MemoryStore::new())).await, "0");
        for (error, code) in [
            (QueryError::Invalid("x".into()), Code::InvalidArgument),
            (QueryError::Overloaded("x".into()), Code::ResourceExhausted),
            (QueryError::Unavailable("x".into()), Code::Unavailable),
        ] {
            assert_eq!(
                grpc_status_for(Arc::new(FailingSource(error))).await,
                (code as i32).to_string()
            );
        }
    }

    #[tokio::test]
    async fn each_kind_of_failure_has_its_status() {
        for (error, status, retry) in [
            (QueryError::Invalid("x".into()), 400, None),
            (QueryError::Unsupported("x".into()), 400, None),
            (QueryError::OverBucketLimit("x".into()), 400, None),
            (
                QueryError::OverBudget {
                    limit_bytes: 1,
                    what: "reading".into(),
                },
                422,
                None,
            ),
            (QueryError::Overloaded("x".into()), 429, Some("1")),
            (QueryError::Cancelled, 499, None),
            (QueryError::Storage("x".into()), 500, None),
            (QueryError::Unavailable("x".into()), 502, None),
            (QueryError::DeadlineExceeded(Duration::from_secs(1)), 503, None),
        ] {
            let message = error.to_string();
            let router = router(&SelectConfig::default(), Arc::new(FailingSource(error)));
            let request = Request::get("/select/jaeger/api/traces").body(Body::empty()).unwrap();
            let response = router.oneshot(request).await.unwrap();
            assert_eq!(
                (response.status().as_u16(), header(&response, "retry-after")),
                (status, retry)
            );
            let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(body["errors"], serde_json::json!([{"code": status, "msg": message}]));
        }
    }

    /// A source that returns one trace as a partial result, or fails if partial results are not allowed.
    struct DegradedSource;

    #[boxed_async]
    impl SpanSource for DegradedSource {
        async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
            if !context.is_partial_allowed() {
                return Err(QueryError::Unavailable("a node is away".into()));
            }
            context.caveats().mark_partial_with_cause("the bucket is down");
            let span = Span {
                trace_id: TraceId([7; 16]),
                ..Span::default()
            };
            let result = common_memory_store::evaluate_plan(&plan, &[span], &context)?;
            Ok(futures::stream::iter([Ok(result)]).boxed())
        }
    }

    async fn query_degraded_source(flag: AllowPartial, path: &str) -> (u16, bool, String) {
        let config = SelectConfig {
            search_allow_partial_response: flag,
            ..SelectConfig::default()
        };
        let request = Request::get(path).body(Body::empty()).unwrap();
        let response = router(&config, Arc::new(DegradedSource))
            .oneshot(request)
            .await
            .unwrap();
        let is_partial = header(&response, "x-partial-response") == Some("true");
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, is_partial, String::from_utf8(body.to_vec()).unwrap())
    }

    const TRACES: &str = "/select/jaeger/api/traces?traceID=07070707070707070707070707070707";
    const ROWS: &str = "/select/logsql/query?query=*";
    const STATS: &str = "/select/logsql/stats_query?query=*|stats+count()";

    #[tokio::test]
    async fn partial_result_is_returned_if_the_flag_or_the_request_allows_it() {
        use AllowPartial::{All, None, Traces};
        for (flag, path, parameter, status) in [
            (Traces, TRACES, "", 200),
            (Traces, "/jaeger/api/services?x=1", "", 502),
            (All, "/jaeger/api/services?x=1", "", 200),
            (Traces, "/jaeger/api/dependencies?x=1", "", 502),
            (Traces, ROWS, "", 502),
            (Traces, STATS, "", 502),
            (None, TRACES, "", 502),
            (All, ROWS, "", 200),
            (All, STATS, "", 200),
            (None, TRACES, "&allow_partial_response=1", 200),
            (None, STATS, "&allow_partial_response=1", 200),
            (
                None,
                "/select/logsql/query?query=options(allow_partial_response=true)+*",
                "",
                200,
            ),
            (All, TRACES, "&allow_partial_response=0", 502),
            (All, ROWS, "&allow_partial_response=0", 502),
            (All, TRACES, "&allow_partial_response=perhaps", 400),
            (All, ROWS, "&allow_partial_response=perhaps", 400),
        ] {
            let (got, is_partial, body) = query_degraded_source(flag, &format!("{path}{parameter}")).await;
            assert_eq!(
                (got, is_partial),
                (status, status == 200),
                "{flag:?} {path}{parameter}: {body}"
            );
        }
    }

    #[tokio::test]
    async fn a_partial_search_without_matches_fails_with_its_cause_unless_the_request_accepts_it() {
        for (path, status_if_accepted) in [
            ("/select/jaeger/api/traces?service=x", 200),
            ("/select/jaeger/api/traces?traceID=9", 200),
            ("/select/jaeger/api/traces/9?", 502),
            ("/select/jaeger/api/v3/traces/9?", 502),
            ("/select/tempo/api/search?q=%7Bname%3D%22x%22%7D", 200),
            ("/select/tempo/api/traces/9?", 502),
            ("/select/tempo/api/v2/traces/9?", 200),
            ("/select/zipkin/api/v2/traces?serviceName=x", 502),
            ("/select/logsql/query?query=name:=x", 200),
            ("/select/logsql/query?query=name:=x|fields+name&format=csv", 200),
            ("/select/logsql/traces?query=name:=x", 200),
        ] {
            let (status, _, body) = query_degraded_source(AllowPartial::All, path).await;
            assert!(
                status == 502 && body.contains("the bucket is down"),
                "{path}: {status} {body}"
            );
            let (status, is_partial, body) =
                query_degraded_source(AllowPartial::All, &format!("{path}&allow_partial_response=1")).await;
            assert_eq!(
                (status, is_partial),
                (status_if_accepted, status == 200),
                "{path}: {body}"
            );
        }
    }

    #[tokio::test]
    async fn a_partial_result_names_its_cause_in_a_header_and_in_warnings() {
        for path in [
            TRACES,
            "/select/jaeger/api/services?allow_partial_response=1",
            "/select/tempo/api/v2/traces/07070707070707070707070707070707",
        ] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router(&SelectConfig::default(), Arc::new(DegradedSource))
                .oneshot(request)
                .await
                .unwrap();
            assert_eq!(
                header(&response, "x-partial-reason"),
                Some("the bucket is down"),
                "{path}"
            );
            let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert!(String::from_utf8_lossy(&body).contains("the bucket is down"), "{path}");
        }
    }

    #[tokio::test]
    async fn each_api_reports_partial_results_in_its_own_format() {
        let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        let by_id = format!("/jaeger/api/traces?traceID={}", TraceId([7; 16]));
        let (_, _, body) = query_degraded_source(AllowPartial::All, &by_id).await;
        let body = json(&body);
        assert!(
            body["errors"][0]["msg"].as_str().unwrap().contains("incomplete"),
            "{body}"
        );
        assert_eq!(body["data"][0]["warnings"].as_array().unwrap().len(), 1);
        let (_, _, body) = query_degraded_source(AllowPartial::All, STATS).await;
        assert_eq!(json(&body)["isPartial"], true);
        let (status, _, body) = query_degraded_source(AllowPartial::None, STATS).await;
        assert_eq!((status, &json(&body)["status"]), (502, &"error".into()));
        // With a partial result, a trace that was not found may still exist.
        let (status, _, _) = query_degraded_source(AllowPartial::All, "/jaeger/api/traces/9").await;
        assert_eq!(status, 502);
    }
}
