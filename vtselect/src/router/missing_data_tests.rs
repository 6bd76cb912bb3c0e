//! Tests that a result that lacks data either says so where its client looks, or fails.

use crate::SelectConfig;
use crate::jaeger::grpc::message::storage::dependency_reader_client::DependencyReaderClient;
use crate::jaeger::grpc::message::storage::{GetDependenciesRequest, Time};
use crate::router::query_apis;
use crate::tempo::message::QueryRangeRequest;
use crate::tempo::message::streaming_querier_client::StreamingQuerierClient;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_macros::boxed_async;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanKind};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::http::ServerLifecycle;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;
use tower::ServiceExt as _;
use vtselect_runner::query::AllowPartial;

const CAUSE: &str = "member eu is affected";
const TRACE: &str = "00000000000000000000000000000001";

/// Counts, rates and graphs, for clients that may show no caveats.
const NUMBERS: [&str; 12] = [
    "jaeger/api/dependencies?",
    "jaeger/api/v3/dependencies?startTime=2020-01-01T00:00:00Z&endTime=2200-01-01T00:00:00Z",
    "jaeger/api/metrics/calls?service=shop",
    "jaeger/api/metrics/errors?service=shop",
    "jaeger/api/metrics/latencies?service=shop&quantile=0.5",
    "zipkin/api/v2/dependencies?",
    "tempo/api/metrics/query?q=%7B%7D%7Crate()",
    "tempo/api/metrics/query_range?q=%7B%7D%7Crate()",
    "prometheus/api/v1/query?query=sum(rate(traces_spanmetrics_calls_total[5m]))",
    "prometheus/api/v1/query_range?query=traces_service_graph_request_total&start=1700000000&end=1700000060&step=60",
    "logsql/stats_query?query=*%7Ccount()",
    "logsql/stats_query_range?query=*%7Ccount()&start=1h&step=1h",
];

const SEARCHES_AND_LISTS: [&str; 18] = [
    "jaeger/api/services",
    "jaeger/api/services/shop/operations",
    "jaeger/api/traces?service=shop",
    "jaeger/api/v3/services",
    "zipkin/api/v2/services",
    "zipkin/api/v2/traces",
    "zipkin/api/v2/autocompleteKeys",
    "tempo/api/search?q=%7B%7D",
    "tempo/api/v2/search/tags",
    "tempo/api/v2/search/tag/name/values",
    "prometheus/api/v1/labels",
    "prometheus/api/v1/label/service/values",
    "prometheus/api/v1/series?match[]=traces_spanmetrics_calls_total",
    "prometheus/api/v1/query_exemplars?query=traces_spanmetrics_latency_bucket",
    "logsql/traces?query=*",
    "logsql/field_names?query=*",
    "logsql/field_values?query=*&field=name",
    "logsql/streams?query=*",
];

/// A source that gives each result a caveat, and applies the policy for partial results as storage does.
struct CaveatSource {
    reason: Option<CaveatReason>,
    spans: Vec<Span>,
}

#[boxed_async]
impl SpanSource for CaveatSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        match self.reason {
            None => {}
            Some(CaveatReason::Partial) if context.is_partial_allowed() => {
                context.caveats().mark_partial_with_cause(CAUSE);
            }
            Some(CaveatReason::Partial) => return Err(QueryError::Unavailable(CAUSE.to_owned())),
            Some(reason) => context.caveats().add(reason, CAUSE),
        }
        let result = common_memory_store::evaluate_plan(&plan, &self.spans, &context);
        Ok(stream::iter([result]).boxed())
    }
}

async fn serve(reason: Option<CaveatReason>, flag: AllowPartial) -> Router {
    serve_traces(1, reason, flag).await
}

/// Serves `traces` traces, each with one span that has its own name.
async fn serve_traces(traces: u64, reason: Option<CaveatReason>, flag: AllowPartial) -> Router {
    let start = UnixNanos::now().saturating_sub(Duration::from_secs(200));
    let span = |number: u64| Span {
        trace_id: TraceId(u128::from(number).to_be_bytes()),
        span_id: SpanId(number.to_be_bytes()),
        name: format!("op{number}").into(),
        kind: SpanKind::SERVER,
        start,
        end: start.saturating_add(Duration::from_millis(5)),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", "shop")],
            ..Resource::default()
        }),
        ..Span::default()
    };
    let spans = (1..=traces).map(span).collect();
    let config = SelectConfig {
        search_allow_partial_response: flag,
        ..SelectConfig::default()
    };
    let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
    let apis = query_apis(&config, Arc::new(CaveatSource { reason, spans }), pool, None);
    apis.http.merge(apis.grpc.into_router(&ServerLifecycle::new()).await)
}

struct Reply {
    status: u16,
    /// The headers with the messages of caveats.
    headers: String,
    body: String,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

async fn send(router: &Router, request: Request<Body>) -> Reply {
    let (head, body) = router.clone().oneshot(request).await.unwrap().into_parts();
    let headers = ["x-partial-reason", "x-query-warning"].map(|name| head.headers.get(name));
    Reply {
        status: head.status.as_u16(),
        headers: format!("{headers:?}"),
        body: String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap(),
    }
}

async fn get(router: &Router, path: &str) -> Reply {
    let request = Request::get(format!("/select/{path}")).body(Body::empty());
    send(router, request.unwrap()).await
}

/// Like [`get`], as the web UI.
async fn get_accepting_caveats(router: &Router, path: &str) -> Reply {
    let request = Request::get(format!("/select/{path}")).header("x-accept-caveats", "true");
    send(router, request.body(Body::empty()).unwrap()).await
}

/// Returns the status codes of Jaeger's dependencies and of TraceQL metrics.
async fn grpc_codes(router: &Router) -> [Code; 2] {
    let time = |seconds| Some(Time { seconds, nanos: 0 });
    let request = GetDependenciesRequest {
        start_time: time(1),
        end_time: time(4_000_000_000),
    };
    let mut jaeger = DependencyReaderClient::new(router.clone());
    let dependencies = jaeger.get_dependencies(request).await.map(drop);
    let request = QueryRangeRequest {
        query: "{} | rate() by (name)".to_owned(),
        ..QueryRangeRequest::default()
    };
    let metrics = async {
        let mut tempo = StreamingQuerierClient::new(router.clone());
        let messages = tempo.metrics_query_range(request).await?.into_inner();
        messages.try_collect::<Vec<_>>().await.map(drop)
    };
    [dependencies, metrics.await].map(|outcome| outcome.map_or_else(|status| status.code(), |()| Code::Ok))
}

#[tokio::test]
async fn numbers_that_lack_data_fail_unless_the_request_or_the_operator_allows_them() {
    for reason in [CaveatReason::Partial, CaveatReason::OmittedData] {
        let default = serve(Some(reason), AllowPartial::default()).await;
        let permissive = serve(Some(reason), AllowPartial::All).await;
        for path in NUMBERS {
            let unavailable = if path.starts_with("prometheus") { 503 } else { 502 };
            for (router, parameter, status) in [
                (&default, "", unavailable),
                (&default, "&allow_partial_response=1", 200),
                (&permissive, "", 200),
                (&permissive, "&allow_partial_response=0", unavailable),
            ] {
                let reply = get(router, &format!("{path}{parameter}")).await;
                assert_eq!(reply.status, status, "{reason:?} {path}{parameter}: {}", reply.body);
                let message = if status == 200 { reply.headers } else { reply.body };
                assert!(message.contains(CAUSE), "{reason:?} {path}{parameter}: {message}");
            }
        }
        assert_eq!(grpc_codes(&default).await, [Code::Unavailable; 2], "{reason:?}");
        assert_eq!(grpc_codes(&permissive).await, [Code::Ok; 2], "{reason:?}");
    }
}

#[tokio::test]
async fn an_estimate_succeeds_and_has_its_message_wherever_there_is_a_field() {
    let router = serve(Some(CaveatReason::TraceSample), AllowPartial::default()).await;
    for path in NUMBERS {
        let reply = get(&router, path).await;
        assert!(reply.status == 200 && reply.headers.contains(CAUSE), "{path}");
        let has_field = !path.starts_with("jaeger") && !path.starts_with("zipkin");
        assert_eq!(reply.body.contains(CAUSE), has_field, "{path}: {}", reply.body);
    }
    assert_eq!(grpc_codes(&router).await, [Code::Ok; 2]);
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "show_calls"}});
    let request = Request::post("/select/mcp").header("content-type", "application/json");
    let reply = send(&router, request.body(call.to_string().into()).unwrap()).await;
    assert!(reply.body.contains(&format!("ESTIMATED: {CAUSE}")), "{}", reply.body);
}

#[tokio::test]
async fn searches_and_lists_of_names_work_while_data_is_missing_if_the_client_accepts_caveats() {
    for reason in [CaveatReason::Partial, CaveatReason::OmittedData] {
        let router = serve(Some(reason), AllowPartial::default()).await;
        for path in SEARCHES_AND_LISTS {
            let reply = get_accepting_caveats(&router, path).await;
            assert_eq!(reply.status, 200, "{reason:?} {path}: {}", reply.body);
            assert!(reply.headers.contains(CAUSE), "{reason:?} {path}");
        }
    }
}

#[tokio::test]
async fn searches_and_lists_fail_in_formats_whose_clients_show_no_warning() {
    let router = serve(Some(CaveatReason::Partial), AllowPartial::default()).await;
    // Only the web UI and scripts read this format.
    for path in SEARCHES_AND_LISTS
        .iter()
        .filter(|path| !path.starts_with("logsql/traces"))
    {
        let reply = get(&router, path).await;
        assert!(
            reply.status >= 502 && reply.body.contains(CAUSE),
            "{path}: {}",
            reply.body
        );
    }
    let router = serve(Some(CaveatReason::OmittedData), AllowPartial::default()).await;
    for path in [
        "jaeger/api/traces?service=shop",
        "zipkin/api/v2/traces",
        "tempo/api/search?q=%7B%7D",
        "logsql/hits?query=*&start=1h&step=1h",
        "logsql/facets?query=*",
    ] {
        let reply = get(&router, path).await;
        assert!(
            reply.status == 502 && reply.body.contains(CAUSE),
            "{path}: {}",
            reply.body
        );
    }
}

/// Otherwise an import of old days would disable the search forms, although searches of other days are exact.
#[tokio::test]
async fn lists_of_all_days_stay_available_if_spans_are_omitted() {
    let router = serve(Some(CaveatReason::OmittedData), AllowPartial::default()).await;
    for path in ["jaeger/api/services", "jaeger/api/services/shop/operations"] {
        let reply = get(&router, path).await;
        assert!(reply.status == 200 && reply.headers.contains(CAUSE), "{path}");
    }
}

#[tokio::test]
async fn rows_that_lack_data_fail_unless_the_client_opts_in() {
    let router = serve(Some(CaveatReason::OmittedData), AllowPartial::default()).await;
    for path in ["logsql/query?query=*", "logsql/query?query=*%7Ccount()"] {
        let refused = get(&router, path).await;
        assert!(refused.status == 502 && refused.body.contains(CAUSE), "{path}");
        for reply in [
            get(&router, &format!("{path}&allow_partial_response=1")).await,
            get_accepting_caveats(&router, path).await,
        ] {
            assert!(reply.status == 200 && reply.headers.contains(CAUSE), "{path}");
        }
    }
}

#[tokio::test]
async fn spans_count_twice_only_where_the_client_shows_the_caveat() {
    let router = serve(Some(CaveatReason::DoubleCounting), AllowPartial::default()).await;
    let search_and_rows = ["tempo/api/search?q=%7B%7D%7Ccount()%3E0", "logsql/query?query=*"];
    for path in NUMBERS.into_iter().chain(search_and_rows) {
        let shows_warnings = path.starts_with("prometheus") || path.starts_with("logsql/stats_query");
        let reply = get(&router, path).await;
        assert_eq!(reply.status, if shows_warnings { 200 } else { 502 }, "{path}");
        assert!(reply.body.contains(CAUSE), "{path}: {}", reply.body);
        assert_eq!(get_accepting_caveats(&router, path).await.status, 200, "{path}");
    }
    assert_eq!(grpc_codes(&router).await, [Code::Unavailable; 2]);
    for path in [
        "jaeger/api/services",
        "prometheus/api/v1/label/service/values",
        "prometheus/api/v1/series?match[]=traces_service_graph_request_total",
    ] {
        assert_eq!(get(&router, path).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn the_default_limit_on_series_applies_only_if_the_client_accepts_caveats() {
    let router = serve_traces(1_001, None, AllowPartial::default()).await;
    let path = "tempo/api/metrics/query?q=%7B%7D%7Crate()by(name)";
    let count = |reply: Reply| reply.json()["series"].as_array().unwrap().len();
    assert_eq!(count(get(&router, path).await), 1_001);
    assert_eq!(count(get_accepting_caveats(&router, path).await), 1_000);
}

#[tokio::test]
async fn a_partial_list_of_values_has_counts_only_if_they_are_allowed() {
    let router = serve(Some(CaveatReason::Partial), AllowPartial::default()).await;
    for (parameter, hits) in [("", 0), ("&allow_partial_response=1", 1)] {
        let reply = get_accepting_caveats(&router, &format!("logsql/field_values?query=*&field=name{parameter}")).await;
        assert_eq!(reply.json()["values"], json!([{"value": "op1", "hits": hits}]));
    }
    let counts_as_values = "logsql/field_values?query=*%7Ccount()+n&field=n";
    assert_eq!(get(&router, counts_as_values).await.status, 502);
}

#[tokio::test]
async fn a_trace_that_may_lack_spans_says_so_in_the_field_that_its_client_shows() {
    for reason in [Some(CaveatReason::Partial), Some(CaveatReason::OmittedData), None] {
        let router = serve(reason, AllowPartial::default()).await;
        for (path, field) in [
            ("jaeger/api/traces/", "/data/0/spans/0/warnings"),
            ("jaeger/api/traces?raw=true&traceID=", "/data/0/spans/0/warnings"),
            ("jaeger/api/v3/traces/", "/result/resourceSpans/0/scopeSpans/0/spans/0"),
            ("tempo/api/traces/", "/batches/0/scopeSpans/0/spans/0/attributes"),
            ("tempo/api/v2/traces/", "/message"),
            ("zipkin/api/v2/trace/", "/0/tags/warning"),
        ] {
            let body = get(&router, &format!("{path}{TRACE}")).await.json();
            let shown = body.pointer(field).map(Value::to_string).unwrap_or_default();
            assert_eq!(shown.contains(CAUSE), reason.is_some(), "{reason:?} {path}: {body}");
        }
    }
}
