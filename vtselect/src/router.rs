//! What the query side serves: HTTP routes with their layers, and gRPC services.

use crate::SelectConfig;
use crate::erase::{self, EraseApi, Erasers};
use crate::export;
use crate::http::{add_partial_reason, count_bodies, mark_estimated, tell_price};
use crate::jaeger::{self, JaegerApi};
use crate::logsql::api::{self as logsql, LogsqlApi};
use crate::mcp;
use crate::prometheus::{self, PrometheusApi};
use crate::query::{Keepers, QueryRunner};
use crate::retention::{self, RetentionApi};
use crate::tempo::{self, StreamingQuerier, TempoApi};
use crate::ui::{Program, UiApi};
use crate::usage::UsageApi;
use crate::zipkin::{self, ZipkinApi};
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use common::access::{Need, Needs, Right};
use common::cluster::ClusterView;
use common::contract::SpanSource;
use common::http::{GrpcServices, bind, count_requests};
use common::process::Service;
use common::running::queries_router;
use common::schedule::WorkPool;
use common::tenancy::Quotas;
use common::tls::ServerTls;
use std::io;
use std::sync::Arc;
use tower_http::compression::{CompressionLayer, CompressionLevel};

/// Base paths of the Jaeger API: VictoriaTraces' and a short one.
const JAEGER: [&str; 2] = ["/select/jaeger", "/jaeger"];

/// What the query APIs' paths need.
pub const REQUIRED_RIGHTS: &[(&str, Need)] = &[
    ("/select", Need::Right(Right::Select)),
    ("/jaeger", Need::Right(Right::Select)),
    ("/select/ui/status", Need::Right(Right::Admin)),
    (erase::BASE, Need::Right(Right::Erase)),
    (retention::BASE, Need::Right(Right::Admin)),
    ("/ui", Need::Nothing),
    ("/select/vmui", Need::Nothing),
    ("/select/ui/session", Need::Nothing),
    ("/jaeger.api_v2.QueryService", Need::Right(Right::Select)),
    ("/jaeger.api_v3.QueryService", Need::Right(Right::Select)),
    ("/jaeger.api_v3.Capabilities", Need::Right(Right::Select)),
    ("/jaeger.storage.v2.TraceReader", Need::Right(Right::Select)),
    ("/jaeger.storage.v2.DependencyReader", Need::Right(Right::Select)),
    ("/jaeger.storage.v2.Capabilities", Need::Right(Right::Select)),
    ("/select/tempo", Need::SelectTogether),
    (mcp::PATH_IN_TEMPO, Need::Right(Right::Select)),
    (mcp::WELL_KNOWN, Need::Nothing),
    ("/tempopb.StreamingQuerier", Need::SelectTogether),
];

/// The same where Jaeger's API has a port of its own.
const JAEGER_REQUIRED_RIGHTS: &[(&str, Need)] = &[("/api", Need::Right(Right::Select))];

/// The query APIs of a listener, which speaks both protocols on one port.
pub struct QueryApis {
    pub http: Router,
    /// What APIs have for gRPC. A service runs its plans by the [`QueryRunner`] that the routes of HTTP have, finds its tenant by
    /// [`common::tenancy::tenant_of`] in the metadata, and has its path in [`REQUIRED_RIGHTS`]
    pub grpc: GrpcServices,
    runner: Arc<QueryRunner>,
    prometheus: Arc<PrometheusApi>,
    config: SelectConfig,
}

impl QueryApis {
    /// Serves Jaeger's APIs as Jaeger does, on a port of their own if there is one. With `tls`, it speaks nothing else.
    ///
    /// # Errors
    /// When the socket cannot be bound.
    pub async fn serve_jaeger(&self, service: &mut Service, tls: Option<ServerTls>) -> io::Result<()> {
        let listener = bind(&self.config.jaeger_listen_addr).await?;
        let api = || JaegerApi::new(&self.config, self.runner.clone());
        let calls = jaeger::grpc::add_to(GrpcServices::default(), api());
        // Both answer to whatever path is left, and the HTTP API has to.
        let calls = calls.into_router(service.lifecycle()).await.reset_fallback();
        let routes = answering(api().router(), &self.runner).merge(calls);
        service.serve_beside(
            "jaeger-query",
            listener,
            tls,
            routes,
            Needs::of(JAEGER_REQUIRED_RIGHTS).and(REQUIRED_RIGHTS),
        )
    }

    /// Begins to write numbers of spans to another server, if one is configured; in a cluster in turns with other nodes. To be called
    /// within a runtime.
    ///
    /// # Errors
    /// When the file that says what is written cannot be read, or something in it or in the flags is wrong.
    pub fn write_metrics(&self, cluster: Option<Arc<dyn ClusterView>>) -> io::Result<()> {
        prometheus::write::start(&self.config.remote_write, &self.prometheus, cluster)
    }

    /// The same with the prices of models, if a file has some. To be called within a runtime.
    ///
    /// # Errors
    /// When the file cannot be read, or something in it is wrong.
    pub fn with_prices(self) -> io::Result<Self> {
        self.runner.use_prices(self.config.prices.watch()?);
        Ok(self)
    }

    /// The same with the calls that erase.
    pub fn with_erasure(self, erasers: Erasers) -> Self {
        let calls = EraseApi::new(&self.config, self.runner.clone(), erasers).router();
        let calls = answering(Router::new().nest(erase::BASE, calls), &self.runner);
        Self {
            http: self.http.merge(calls),
            ..self
        }
    }

    /// The same with the calls about keep rules.
    pub fn with_keep_rules(self, keepers: Keepers) -> Self {
        let keepers = Arc::new(keepers);
        self.runner.use_keepers(keepers.clone());
        let calls = RetentionApi::new(&self.config, self.runner.clone(), keepers).router();
        let calls = answering(Router::new().nest(retention::BASE, calls), &self.runner);
        Self {
            http: self.http.merge(calls),
            ..self
        }
    }

    /// The same with the web interface. To be called within a runtime.
    ///
    /// # Errors
    /// When the file with its links cannot be read, or something in it is wrong.
    pub fn with_page(self, program: Program) -> io::Result<Self> {
        let page = UiApi::new(self.runner.clone(), &self.config, program)?.router();
        Ok(Self {
            http: self.http.merge(answering(page, &self.runner)),
            ..self
        })
    }
}

/// All query APIs over `source`, within the limits of tenants, if given. What takes long is done on `pool`.
pub fn query_apis(
    config: &SelectConfig,
    source: Arc<dyn SpanSource>,
    pool: Arc<WorkPool>,
    quotas: Option<Arc<Quotas>>,
) -> QueryApis {
    let runner = Arc::new(QueryRunner::new(config, source, pool).with_quotas(quotas));
    let streaming = StreamingQuerier::server(TempoApi::new(config, runner.clone()));
    let prometheus = Arc::new(PrometheusApi::new(config, runner.clone()));
    QueryApis {
        http: routes(config, runner.clone(), prometheus.clone()),
        grpc: jaeger::grpc::add_to(GrpcServices::default(), JaegerApi::new(config, runner.clone())).with(streaming),
        runner,
        prometheus,
        config: config.clone(),
    }
}

/// The routes of [`query_apis`].
pub fn http_router(
    config: &SelectConfig,
    source: Arc<dyn SpanSource>,
    pool: Arc<WorkPool>,
    quotas: Option<Arc<Quotas>>,
) -> Router {
    query_apis(config, source, pool, quotas).http
}

/// Beside the APIs is what operators see of queries.
fn routes(config: &SelectConfig, runner: Arc<QueryRunner>, prometheus: Arc<PrometheusApi>) -> Router {
    let operators = queries_router(runner.queries().clone());
    let mut router = Router::new();
    for base in JAEGER {
        router = router.nest(base, JaegerApi::new(config, runner.clone()).router());
    }
    router = router.nest(prometheus::BASE, prometheus.router());
    router = router.nest(tempo::BASE, TempoApi::new(config, runner.clone()).router());
    router = router.merge(UsageApi::new(config, runner.clone()).router());
    router = router.nest(zipkin::BASE, ZipkinApi::new(config, runner.clone()).router());
    router = router.merge(export::router(runner.clone()));
    router = router.nest(logsql::BASE, LogsqlApi::new(runner.clone()).router());
    if !config.mcp_disable {
        router = router.merge(mcp::router(runner.clone()));
    }
    answering(router, &runner).merge(operators)
}

/// Counts requests and the memory of their bodies, marks estimates, tells prices, and compresses answers where the client asks for it.
fn answering(router: Router, runner: &QueryRunner) -> Router {
    router
        .layer(from_fn(mark_estimated))
        .layer(from_fn(add_partial_reason))
        .layer(from_fn(tell_price))
        .layer(from_fn_with_state(runner.body_memory().clone(), count_bodies))
        .layer(from_fn(count_requests))
        .layer(CompressionLayer::new().quality(CompressionLevel::Fastest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{AllowPartial, AnswerKind, Failure, PlainText, QueryRequest};
    use async_trait::async_trait;
    use axum::body::{Body, to_bytes};
    use axum::http::{Method, Request, Response};
    use common::contract::{AnswerStream, QueryContext, QueryError};
    use common::http::{App, Lifecycle, PathPrefix};
    use common::ids::TraceId;
    use common::memory::MemoryStore;
    use common::query::{CatalogueQuery, Plan};
    use common::running::Caller;
    use common::span::Span;
    use common::tenancy::tenant_of;
    use futures::StreamExt as _;
    use futures::future::BoxFuture;
    use std::convert::Infallible;
    use std::task::{Context, Poll};
    use std::time::Duration;
    use tonic::server::NamedService;
    use tonic::{Code, Status};
    use tower::ServiceExt;

    fn router(config: &SelectConfig, source: Arc<dyn SpanSource>) -> Router {
        http_router(config, source, Arc::new(WorkPool::new("test", 2).unwrap()), None)
    }

    async fn send(config: &SelectConfig, request: axum::http::request::Builder) -> Response<Body> {
        let router = router(config, Arc::new(MemoryStore::new()));
        router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
        response.headers().get(name).map(|value| value.to_str().unwrap())
    }

    #[tokio::test]
    async fn answers_are_compressed_only_where_the_client_asks() {
        let path = "/select/jaeger/api/services";
        let config = SelectConfig::default();
        let plain = send(&config, Request::get(path)).await;
        assert_eq!(
            (plain.status().as_u16(), header(&plain, "content-encoding")),
            (200, None)
        );
        let zipped = send(&config, Request::get(path).header("accept-encoding", "gzip")).await;
        assert_eq!(header(&zipped, "content-encoding"), Some("gzip"));
    }

    /// As the programs answer: behind what they put before the routes.
    async fn served(config: &SelectConfig, request: axum::http::request::Builder) -> Response<Body> {
        let router = router(config, Arc::new(MemoryStore::new()));
        let app = App::new(router, PathPrefix::default()).sharing(config.cross_origin(true, &[]));
        app.answer(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    #[tokio::test]
    async fn pages_of_other_sites_may_ask_with_headers_of_their_own_unless_forbidden() {
        let wanted = "accountid,authorization,content-type";
        let preflight = |path: &str| {
            Request::builder()
                .method(Method::OPTIONS)
                .uri(path)
                .header("origin", "https://example.com")
                .header("access-control-request-method", "POST")
                .header("access-control-request-headers", wanted)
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
            let allowed = served(&SelectConfig::default(), preflight(path)).await;
            assert_eq!(
                (
                    allowed.status().as_u16(),
                    header(&allowed, "access-control-allow-origin"),
                    header(&allowed, "access-control-allow-headers"),
                ),
                (200, Some("*"), Some(wanted)),
                "{path}"
            );
            // What the browser knows of its user is not for all sites.
            assert_eq!(header(&allowed, "access-control-allow-credentials"), None);
            let refused = served(&forbidden, preflight(path)).await;
            assert_eq!(header(&refused, "access-control-allow-origin"), None, "{path}");
        }
        let ask = || Request::get("/jaeger/api/services").header("origin", "https://example.com");
        for (config, allowed) in [(SelectConfig::default(), Some("*")), (forbidden, None)] {
            let answer = served(&config, ask()).await;
            assert_eq!(
                (answer.status().as_u16(), header(&answer, "access-control-allow-origin")),
                (200, allowed)
            );
        }
    }

    #[tokio::test]
    async fn a_tenant_that_is_no_number_is_refused() {
        let path = "/select/jaeger/api/services";
        let refused = send(&SelectConfig::default(), Request::get(path).header("AccountID", "shop")).await;
        assert_eq!(refused.status().as_u16(), 400);
    }

    struct Failing(QueryError);

    #[async_trait]
    impl SpanSource for Failing {
        async fn query(&self, _: Plan, _: QueryContext) -> Result<AnswerStream, QueryError> {
            Err(self.0.clone())
        }
    }

    /// A gRPC service as an API adds it: it says how a query went.
    #[derive(Clone)]
    struct Asking(Arc<QueryRunner>);

    impl NamedService for Asking {
        const NAME: &'static str = "test.Asking";
    }

    impl tower::Service<Request<tonic::body::Body>> for Asking {
        type Response = Response<tonic::body::Body>;
        type Error = Infallible;
        type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
            let runner = self.0.clone();
            Box::pin(async move {
                let asked = QueryRequest {
                    by: Caller::of(request.extensions()),
                    text: "services".into(),
                    kind: AnswerKind::Traces,
                    partial: None,
                };
                let plan = Plan::catalogue(tenant_of(request.headers()).unwrap(), CatalogueQuery::Services);
                let answer = runner.run(plan, asked).await;
                let status = answer.map_or_else(|error| Failure::<PlainText>::from(error).into(), |_| Status::ok(""));
                Ok(status.into_http())
            })
        }
    }

    /// The status that a call of [`Asking`] has, on the port of HTTP and under a prefix that calls do not have.
    async fn call(source: Arc<dyn SpanSource>) -> String {
        let config = SelectConfig::default();
        let pool = Arc::new(WorkPool::new("test", 2).unwrap());
        let runner = Arc::new(QueryRunner::new(&config, source.clone(), pool.clone()));
        let apis = query_apis(&config, source, pool, None);
        let calls = apis.grpc.with(Asking(runner)).into_router(&Lifecycle::new()).await;
        let app = App::new(apis.http.merge(calls), "/vt".parse().unwrap());
        let http = Request::get("/vt/select/logsql/query").body(Body::empty()).unwrap();
        assert_eq!(app.clone().answer(http).await.unwrap().status().as_u16(), 400);
        let call = Request::post("/test.Asking/Ask").header("content-type", "application/grpc");
        let answer = app.answer(call.body(Body::empty()).unwrap()).await.unwrap();
        header(&answer, "grpc-status").unwrap().to_owned()
    }

    /// Its answers never come. It hands out the context of each plan.
    struct Stuck(tokio::sync::mpsc::Sender<QueryContext>);

    #[async_trait]
    impl SpanSource for Stuck {
        async fn query(&self, _: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
            self.0.send(context).await.unwrap();
            Ok(futures::stream::pending().boxed())
        }
    }

    #[tokio::test]
    async fn in_every_api_a_query_whose_client_gives_up_is_cancelled_and_counted_as_slow() {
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
            let router = router(&config, Arc::new(Stuck(send)));
            let mut answer = Box::pin(router.oneshot(Request::get(path).body(Body::empty()).unwrap()));
            let plan = tokio::select! {
                answer = &mut answer => panic!("{path}: {answer:?}"),
                plan = plans.recv() => plan.unwrap(),
            };
            while plan.elapsed() <= Duration::from_millis(1) {
                tokio::task::yield_now().await;
            }
            drop(answer);
            assert!(matches!(plan.check(), Err(QueryError::Cancelled)), "{path}");
            // LogsQL's sessions end on a thread of the pool, which this recorder does not see.
            let is_counted = recorder.handle().render().contains("\nvt_slow_queries_total 1");
            assert!(is_counted || path.contains("logsql"), "{path}");
        }
    }

    #[tokio::test]
    async fn one_port_speaks_both_protocols() {
        assert_eq!(call(Arc::new(MemoryStore::new())).await, "0");
        for (error, code) in [
            (QueryError::Invalid("x".into()), Code::InvalidArgument),
            (QueryError::Overloaded("x".into()), Code::ResourceExhausted),
            (QueryError::Unavailable("x".into()), Code::Unavailable),
        ] {
            assert_eq!(call(Arc::new(Failing(error))).await, (code as i32).to_string());
        }
    }

    #[tokio::test]
    async fn each_kind_of_failure_has_its_status() {
        for (error, status, retry) in [
            (QueryError::Invalid("x".into()), 400, None),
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
            let router = router(&SelectConfig::default(), Arc::new(Failing(error)));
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

    /// Answers with one trace where a partial answer is allowed.
    struct Short;

    #[async_trait]
    impl SpanSource for Short {
        async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
            if !context.is_partial_allowed() {
                return Err(QueryError::Unavailable("a node is away".into()));
            }
            context.partial().set_because("the bucket is down");
            let span = Span {
                trace_id: TraceId([7; 16]),
                ..Span::default()
            };
            let answer = common::memory::answer(&plan, &[span], &context)?;
            Ok(futures::stream::iter([Ok(answer)]).boxed())
        }
    }

    async fn ask_short(flag: AllowPartial, path: &str) -> (u16, bool, String) {
        let config = SelectConfig {
            search_allow_partial_response: flag,
            ..SelectConfig::default()
        };
        let request = Request::get(path).body(Body::empty()).unwrap();
        let response = router(&config, Arc::new(Short)).oneshot(request).await.unwrap();
        let marked = header(&response, "x-partial-response") == Some("true");
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, marked, String::from_utf8(body.to_vec()).unwrap())
    }

    const TRACES: &str = "/select/jaeger/api/traces?traceID=07070707070707070707070707070707";
    const ROWS: &str = "/select/logsql/query?query=*";
    const STATS: &str = "/select/logsql/stats_query?query=*|stats+count()";

    #[tokio::test]
    async fn an_answer_in_part_is_given_where_the_flag_or_the_request_allows_it() {
        use AllowPartial::{All, None, Traces};
        for (flag, path, parameter, status) in [
            (Traces, TRACES, "", 200),
            (Traces, "/jaeger/api/services?x=1", "", 200),
            (Traces, "/jaeger/api/dependencies?x=1", "", 200),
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
            let (got, marked, body) = ask_short(flag, &format!("{path}{parameter}")).await;
            assert_eq!(
                (got, marked),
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
            let (status, _, body) = ask_short(AllowPartial::All, path).await;
            assert!(
                status == 502 && body.contains("the bucket is down"),
                "{path}: {status} {body}"
            );
            let (status, marked, body) =
                ask_short(AllowPartial::All, &format!("{path}&allow_partial_response=1")).await;
            assert_eq!((status, marked), (status_if_accepted, status == 200), "{path}: {body}");
        }
    }

    #[tokio::test]
    async fn a_partial_result_names_its_cause_in_a_header_and_in_warnings() {
        for path in [
            TRACES,
            "/select/jaeger/api/services",
            "/select/tempo/api/v2/traces/07070707070707070707070707070707",
        ] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router(&SelectConfig::default(), Arc::new(Short))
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
    async fn each_api_says_in_its_way_that_an_answer_is_partial() {
        let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        let by_id = format!("/jaeger/api/traces?traceID={}", TraceId([7; 16]));
        let (_, _, body) = ask_short(AllowPartial::All, &by_id).await;
        let body = json(&body);
        assert!(
            body["errors"][0]["msg"].as_str().unwrap().contains("incomplete"),
            "{body}"
        );
        assert_eq!(body["data"][0]["warnings"].as_array().unwrap().len(), 1);
        let (_, _, body) = ask_short(AllowPartial::All, STATS).await;
        assert_eq!(json(&body)["isPartial"], true);
        let (status, _, body) = ask_short(AllowPartial::None, STATS).await;
        assert_eq!((status, &json(&body)["status"]), (502, &"error".into()));
        // Whether an unknown trace exists is not known.
        let (status, _, _) = ask_short(AllowPartial::All, "/jaeger/api/traces/9").await;
        assert_eq!(status, 502);
    }
}
