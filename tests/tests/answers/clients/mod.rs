//! Answers for odd spans, read as strictly as each client reads them. A file in `readers` says what one client asks and what it
//! demands of the answers, by its source; `readers/common.txt` tells how such a file is written.

mod corpus;
mod protobuf;
mod request;
mod schema;

use crate::engine;
use async_trait::async_trait;
use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::middleware::map_request;
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
use common::http::Lifecycle;
use common::memory::MemoryStore;
use common::query::Plan;
use common::schedule::WorkPool;
use parking_lot::Mutex;
use regex::Regex;
use request::Question;
use schema::Schema;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use vtselect::{QueryApis, SelectConfig, query_apis};

/// Routes without a reader here, by who reads them.
const READ_OTHERWISE: &[(&str, &[&str])] = &[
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
            "/select/logsql/time_goes",
            "/select/logsql/trace_differences",
            "/select/logsql/traces",
        ],
    ),
    (
        "clients of MCP, in `tests/e2e/python` and `vtselect::mcp`",
        &["/select/mcp", "/select/tempo/api/mcp", "/.well-known/{*rest}"],
    ),
    ("the web interface in `tests/ui`, and `vtctl usage`", &["/select/usage"]),
    ("operators", &["/internal/queries", "/internal/queries/end"]),
    (
        "`vtctl export`, whose files DuckDB reads in `tests/e2e`",
        &["/select/export"],
    ),
    ("people and language models", &["/select/tempo/api/v2/traces/diff"]),
];

/// The files of a folder, by their names.
fn files(folder: &str) -> Vec<(String, String)> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
    let file = |path: &Path| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        (name, std::fs::read_to_string(path).unwrap())
    };
    entries.map(|entry| file(&entry.unwrap().path())).collect()
}

/// All clients with their questions.
fn clients() -> Vec<(String, Schema, Vec<Question>)> {
    let mut files = files("tests/answers/clients/readers");
    let (_, common) = files.remove(files.iter().position(|(name, _)| name == "common.txt").unwrap());
    let client = |(name, text): (String, String)| {
        let text = corpus::filled_in(&text);
        let (questions, types): (Vec<&str>, Vec<&str>) = text.lines().partition(|line| line.contains(" -> "));
        let schema = Schema::new(common.lines().chain(types));
        (name, schema, questions.into_iter().map(Question::new).collect())
    };
    files.into_iter().map(client).collect()
}

fn apis(source: Arc<dyn SpanSource>) -> QueryApis {
    let pool = Arc::new(WorkPool::new("clients", 2).unwrap());
    let config = SelectConfig {
        search_max_query_duration: common::config::Period::from_secs(600),
        ..SelectConfig::default()
    };
    query_apis(&config, source, pool, None)
}

async fn router(apis: QueryApis) -> Router {
    apis.http.merge(apis.grpc.into_router(&Lifecycle::new()).await)
}

async fn read_all(source: Arc<dyn SpanSource>) {
    let (router, mut faults) = (router(apis(source)).await, Vec::new());
    for (client, schema, questions) in clients() {
        for question in questions {
            if let Err(why) = question.ask(&router, &schema).await {
                faults.push(format!("{client}: {question}\n    {why}"));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Says of each answer that spans may be missing in it.
struct Partial(Arc<dyn SpanSource>);

#[async_trait]
impl SpanSource for Partial {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        context.mark_partial();
        self.0.query(plan, context).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_client_reads_whole_answers_from_memory_and_partial_ones_from_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let engine = engine(directory.path(), &[]);
    corpus::write_to(&*engine).await;
    read_all(engine.clone()).await;
    engine.force_flush().await.unwrap();
    read_all(Arc::new(Partial(engine))).await;
}

/// The routes of HTTP as the router has them, and the calls of gRPC as their definitions do.
fn served(http: &Router) -> BTreeSet<String> {
    let regex = |pattern| Regex::new(pattern).unwrap();
    let (route, text) = (regex(r#"RouteId\(\d+\): "([^"]+)""#), format!("{http:?}"));
    // What follows are the answers to unknown paths.
    let (routes, _) = text.split_once("fallback_router").unwrap();
    let mut all: BTreeSet<String> = route.captures_iter(routes).map(|found| found[1].to_owned()).collect();
    let (package, service, call) = (
        regex(r"package (\S+);"),
        regex(r"(?s)\nservice (\w+) \{(.*?)\n\}"),
        regex(r"rpc (\w+)"),
    );
    for (_, text) in files("../vtselect/proto") {
        let package = &package.captures(&text).unwrap()[1];
        for service in service.captures_iter(&text) {
            let calls = call.captures_iter(&service[2]);
            all.extend(calls.map(|call| format!("/{package}.{}/{}", &service[1], &call[1])));
        }
    }
    // The same API below a shorter path.
    all.retain(|route| !route.starts_with("/jaeger/"));
    all
}

#[tokio::test]
async fn each_route_and_call_has_a_reader() {
    let mut apis = apis(Arc::new(MemoryStore::new()));
    let served = served(&apis.http);
    let asked: Arc<Mutex<BTreeSet<String>>> = Arc::default();
    let noted = asked.clone();
    apis.http = apis.http.layer(map_request(move |request: Request| {
        let route = request.extensions().get::<MatchedPath>();
        noted.lock().extend(route.map(|route| route.as_str().to_owned()));
        async { request }
    }));
    let router = router(apis).await;
    for question in clients().into_iter().flat_map(|(_, _, questions)| questions) {
        question.send(&router).await;
        asked.lock().extend(question.grpc_path());
    }
    let mut read = asked.lock().clone();
    let otherwise = READ_OTHERWISE.iter().flat_map(|(_, routes)| *routes);
    read.extend(otherwise.map(|route| (*route).to_owned()));
    let (unread, unknown): (Vec<_>, Vec<_>) = (served.difference(&read).collect(), read.difference(&served).collect());
    assert!(unread.is_empty(), "no file in `readers` asks for {unread:#?}");
    assert!(unknown.is_empty(), "there is no {unknown:#?}");
}
