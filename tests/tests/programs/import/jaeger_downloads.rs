//! Counts the traces that an import downloads from a stand-in for Jaeger's releases and storage backends.

use super::{assert_counts, history, history_start, run_import};
use axum::extract::{Query, State};
use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use common_model::ids::TraceId;
use common_model::otlp::encode::{OtlpJsonStyle, protobuf, resource_spans_json};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::query::scalar::{TimeArgument, TimeRole};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tests::process::ServerOptions;
use tokio::runtime::Runtime;

const TRACES: usize = 200;

#[derive(Clone, Copy, PartialEq, Debug)]
enum JaegerStorage {
    /// Searches all services at once, and does not find old traces by their ID.
    Elasticsearch,
    /// Needs a service, and applies the limit to spans.
    Cassandra,
}

struct JaegerStandIn {
    storage: JaegerStorage,
    has_summaries: bool,
    spans: Vec<Span>,
    downloads: AtomicUsize,
}

impl JaegerStandIn {
    fn search(&self, params: &HashMap<String, String>) -> Vec<TraceId> {
        let time = |name: &str| {
            TimeArgument::parse(&params[name], TimeRole::Start)
                .unwrap()
                .resolve(UnixNanos::now())
        };
        let window = time("query.start_time_min")..=time("query.start_time_max");
        let limit: usize = params["query.search_depth"].parse().unwrap();
        let service = params["query.service_name"].as_str();
        let (matches_all, max_rows) = match self.storage {
            JaegerStorage::Elasticsearch => (service.is_empty(), usize::MAX),
            JaegerStorage::Cassandra => (false, 3 * limit),
        };
        let matches = |span: &&Span| window.contains(&span.start) && (matches_all || span.service_name() == service);
        let rows = self.spans.iter().filter(matches).take(max_rows);
        let ids: BTreeSet<TraceId> = rows.map(|span| span.trace_id).collect();
        ids.into_iter().take(limit).collect()
    }

    fn summary(&self, id: TraceId) -> Value {
        let spans = || self.spans.iter().filter(|span| span.trace_id == id);
        json!({
            "traceId": id.to_string(),
            "spanCount": spans().count(),
            "minStartTimeUnixNano": spans().map(|span| span.start.0).min().unwrap().to_string(),
            "maxEndTimeUnixNano": spans().map(|span| span.end.0).max().unwrap().to_string(),
        })
    }
}

async fn respond(
    State(jaeger): State<Arc<JaegerStandIn>>,
    uri: Uri,
    Query(params): Query<HashMap<String, String>>,
) -> Result<Json<Value>, (StatusCode, &'static str)> {
    let ids = match uri.path().rsplit('/').next().unwrap() {
        "services" => return Ok(Json(json!({"services": ["cart", "shop"]}))),
        "trace-summaries" if jaeger.has_summaries => {
            let summaries = jaeger.search(&params).into_iter().map(|id| jaeger.summary(id));
            return Ok(Json(json!({"summaries": Value::from_iter(summaries)})));
        }
        "trace-summaries" => return Err((StatusCode::NOT_FOUND, "unknown path")),
        "traces" => jaeger.search(&params),
        _ if jaeger.storage == JaegerStorage::Elasticsearch => Vec::new(),
        id => vec![id.parse().unwrap()],
    };
    if ids.is_empty() {
        return Err((StatusCode::NOT_FOUND, "No traces found"));
    }
    jaeger.downloads.fetch_add(ids.len(), Ordering::Relaxed);
    let message = protobuf(jaeger.spans.iter().filter(|span| ids.contains(&span.trace_id)));
    let spans: Value = serde_json::from_str(&resource_spans_json(&message, OtlpJsonStyle::Protobuf).unwrap()).unwrap();
    Ok(Json(json!({"result": {"resourceSpans": spans}})))
}

#[test]
fn each_trace_is_downloaded_about_once_where_the_api_allows_it() {
    let start = history_start();
    let mut spans = history(start, TRACES as u64, 0);
    // This trace alone fills a page of Cassandra's index, and hides the traces after it.
    let repeated = spans[100].clone();
    let repeat = |number: u32| Span {
        span_id: number.to_string().parse().unwrap(),
        ..repeated.clone()
    };
    spans.extend((10..80).map(repeat));
    spans.sort_by_key(|span| span.start);

    let target = ServerOptions::default().start();
    let runtime = Runtime::new().unwrap();
    for (storage, has_summaries, max_percent) in [
        (JaegerStorage::Elasticsearch, true, 115),
        (JaegerStorage::Cassandra, true, 115),
        (JaegerStorage::Elasticsearch, false, 150),
        (JaegerStorage::Cassandra, false, 300),
    ] {
        let jaeger = Arc::new(JaegerStandIn {
            storage,
            has_summaries,
            spans: spans.clone(),
            downloads: AtomicUsize::new(0),
        });
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().fallback(respond).with_state(jaeger.clone());
        runtime.spawn(axum::serve(listener, routes).into_future());
        let day = start.day().to_string();
        let output = run_import(&target, &["--jaeger", &url, "--start", &day, "--searchLimit", "20"]);
        assert_counts(&output, [spans.len(), 0, 0]);
        let percent = 100 * jaeger.downloads.load(Ordering::Relaxed) / TRACES;
        assert!(
            percent <= max_percent,
            "{storage:?}, summaries: {has_summaries}: {percent}%"
        );
    }
}
