//! Checks responses for unusual spans as strictly as each real client parses them. Each file in `readers` lists the
//! requests of one client and the response types that its source code requires. `readers/common.txt` describes the file
//! format.

mod corpus;
mod protobuf;
mod request;
mod schema;

use crate::open_engine;
use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::middleware::map_request;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::http::ServerLifecycle;
use parking_lot::Mutex;
use regex::Regex;
use request::ClientRequestCase;
use schema::ClientSchema;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use vtselect::{QueryApis, SelectConfig, query_apis};
use vtselect_runner::query::AllowPartial;

/// Routes that have no file in `readers`, grouped by their consumer.
const ROUTES_COVERED_ELSEWHERE: &[(&str, &[&str])] = &[
    (
        "rows of texts and their like, which `logsql_http` compares with recorded answers",
        &[
            "/select/logsql/query",
            "/select/logsql/tail",
            "/select/logsql/hits",
            "/select/logsql/facets",
            "/select/logsql/field_names",
            "/select/logsql/field_values",
            "/select/logsql/stream_field_names",
            "/select/logsql/stream_field_values",
            "/select/logsql/streams",
            "/select/logsql/stream_ids",
            "/select/logsql/query_time_range",
        ],
    ),
    (
        "the web interface, in a browser in `tests/ui`",
        &[
            "/select/logsql/calls",
            "/select/logsql/corrected_query",
            "/select/logsql/differences",
            "/select/logsql/errors",
            "/select/logsql/findings",
            "/select/logsql/marks",
            "/select/logsql/matches",
            "/select/logsql/time_goes",
            "/select/logsql/trace_differences",
            "/select/logsql/traces",
            "/select/logsql/verdict",
        ],
    ),
    (
        "clients of MCP, in `tests/e2e/python` and `vtselect::mcp`",
        &["/select/mcp", "/select/tempo/api/mcp"],
    ),
    ("the web interface in `tests/ui`, and `vtctl usage`", &["/select/usage"]),
    (
        "clients of VictoriaTraces, in `programs::victoriatraces`",
        &["/select/buildinfo", "/select/tenant_ids"],
    ),
    ("`vtctl preview-alerts`", &["/select/alerts/preview"]),
    (
        "other deployments and `vtctl`, in the tests of federation and the archive",
        &["/select/plan", "/select/federation", "/select/archive/{trace_id}"],
    ),
    ("operators", &["/internal/queries", "/internal/queries/end"]),
    (
        "`vtctl export`, whose files DuckDB reads in `tests/e2e`",
        &["/select/export"],
    ),
    ("people and language models", &["/select/tempo/api/v2/traces/diff"]),
];

/// Returns the name and contents of each file in a folder.
fn read_files(folder: &str) -> Vec<(String, String)> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
    let file = |path: &Path| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        (name, std::fs::read_to_string(path).unwrap())
    };
    entries.map(|entry| file(&entry.unwrap().path())).collect()
}

/// Returns the name, response schema and requests of each client.
fn load_clients() -> Vec<(String, ClientSchema, Vec<ClientRequestCase>)> {
    let mut files = read_files("tests/answers/clients/readers");
    let (_, common) = files.remove(files.iter().position(|(name, _)| name == "common.txt").unwrap());
    let client = |(name, text): (String, String)| {
        let text = corpus::expand_placeholders(&text);
        let (requests, types): (Vec<&str>, Vec<&str>) = text.lines().partition(|line| line.contains(" -> "));
        let schema = ClientSchema::new(common.lines().chain(types));
        (name, schema, requests.into_iter().map(ClientRequestCase::new).collect())
    };
    files.into_iter().map(client).collect()
}

fn apis(source: Arc<dyn SpanSource>) -> QueryApis {
    let pool = Arc::new(QueryThreadPool::new("clients", 2).unwrap());
    let config = SelectConfig {
        search_max_query_duration: common_base::config::Period::from_secs(600),
        // Otherwise partial counts would fail, and their format would not be checked.
        search_allow_partial_response: AllowPartial::All,
        ..SelectConfig::default()
    };
    query_apis(&config, source, pool, None)
}

async fn router(apis: QueryApis) -> Router {
    apis.http.merge(apis.grpc.into_router(&ServerLifecycle::new()).await)
}

async fn check_all_clients(source: Arc<dyn SpanSource>) {
    let router = router(apis(source)).await;
    let mut failures = Vec::new();
    for (client, schema, requests) in load_clients() {
        for client_request in requests {
            if let Err(error) = client_request.check(&router, &schema).await {
                failures.push(format!("{client}: {client_request}\n    {error}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A source that marks every result as partial.
struct AlwaysPartialSource(Arc<dyn SpanSource>);

#[boxed_async]
impl SpanSource for AlwaysPartialSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        context.mark_partial();
        self.0.query(plan, context).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_client_parses_complete_responses_from_heads_and_partial_ones_from_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    corpus::write_to(&*engine).await;
    check_all_clients(engine.clone()).await;
    engine.force_flush().await.unwrap();
    check_all_clients(Arc::new(AlwaysPartialSource(engine))).await;
}

/// Returns the HTTP routes of the router, and the gRPC methods declared in the `.proto` files.
fn served_routes(http: &Router) -> BTreeSet<String> {
    let regex = |pattern| Regex::new(pattern).unwrap();
    let route = regex(r#"RouteId\(\d+\): "([^"]+)""#);
    let text = format!("{http:?}");
    // The rest of the debug output describes the handlers of unknown paths.
    let (routes, _) = text.split_once("fallback_router").unwrap();
    let mut all: BTreeSet<String> = route.captures_iter(routes).map(|found| found[1].to_owned()).collect();
    let package = regex(r"package (\S+);");
    let service = regex(r"(?s)\nservice (\w+) \{(.*?)\n\}");
    let call = regex(r"rpc (\w+)");
    for (_, text) in read_files("../vtselect/proto") {
        let package = &package.captures(&text).unwrap()[1];
        for service in service.captures_iter(&text) {
            let calls = call.captures_iter(&service[2]);
            all.extend(calls.map(|call| format!("/{package}.{}/{}", &service[1], &call[1])));
        }
    }
    // These routes are aliases of the same API under a shorter path.
    all.retain(|route| !route.starts_with("/jaeger/"));
    all
}

#[tokio::test]
async fn every_route_and_grpc_method_has_a_reader() {
    let mut apis = apis(Arc::new(MemoryStore::new()));
    let served = served_routes(&apis.http);
    let requested: Arc<Mutex<BTreeSet<String>>> = Arc::default();
    let recorder = requested.clone();
    apis.http = apis.http.layer(map_request(move |request: Request| {
        let route = request.extensions().get::<MatchedPath>();
        recorder.lock().extend(route.map(|route| route.as_str().to_owned()));
        async { request }
    }));
    let router = router(apis).await;
    for client_request in load_clients().into_iter().flat_map(|(_, _, requests)| requests) {
        client_request.send(&router).await;
        requested.lock().extend(client_request.grpc_path());
    }
    let mut covered = requested.lock().clone();
    let covered_elsewhere = ROUTES_COVERED_ELSEWHERE.iter().flat_map(|(_, routes)| *routes);
    covered.extend(covered_elsewhere.map(|route| (*route).to_owned()));
    let uncovered: Vec<_> = served.difference(&covered).collect();
    let unknown: Vec<_> = covered.difference(&served).collect();
    assert!(uncovered.is_empty(), "no file in `readers` requests {uncovered:#?}");
    assert!(unknown.is_empty(), "unknown routes: {unknown:#?}");
}
