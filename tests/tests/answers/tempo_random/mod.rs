//! Differential test with random TraceQL queries over random traces. The API's results from the storage engine must
//! match a naive evaluator that follows the documentation span by span.

mod query;
mod spans;

use crate::open_engine;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_model::ids::{RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use query::GeneratedQuery;
use serde_json::Value;
use spans::{ModelTrace, TRACE_COUNT};
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::contract_suite::Random;
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};

const QUERY_COUNT: usize = 400;

/// The span sets of each trace, by trace number. A span is identified by the last byte of its id.
type SpanSetsByTrace = BTreeMap<u8, Vec<Vec<u8>>>;

async fn run_search(router: &Router, query: &str) -> SpanSetsByTrace {
    let text: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let path = format!("/select/tempo/api/search?spss=100&limit=1000&q={text}");
    let request = Request::get(path).body(Body::empty()).unwrap();
    let response = router.clone().oneshot(request).await.unwrap();
    let status = response.status();
    let body = to_bytes(response.into_body(), 1 << 26).await.unwrap();
    assert!(status.is_success(), "{query}: {}", String::from_utf8_lossy(&body));
    let response: Value = serde_json::from_slice(&body).unwrap();
    let last_byte = |id: &Value| u8::from_str_radix(&id.as_str().unwrap()[14..16], 16).unwrap();
    let ids = |set: &Value| {
        let mut ids: Vec<u8> = set["spans"]
            .as_array()
            .unwrap()
            .iter()
            .map(|span| last_byte(&span["spanID"]))
            .collect();
        ids.sort_unstable();
        ids
    };
    let sets = |trace: &Value| {
        let mut sets: Vec<_> = trace["spanSets"].as_array().unwrap().iter().map(ids).collect();
        sets.sort_unstable();
        sets
    };
    let traces = response["traces"].as_array().unwrap().iter();
    traces
        .map(|trace| (last_byte(&trace["traceID"]), sets(trace)))
        .collect()
}

fn expected(query: &GeneratedQuery, traces: &[ModelTrace]) -> SpanSetsByTrace {
    let mut found = SpanSetsByTrace::new();
    for trace in traces {
        let mut sets = query.evaluate(trace);
        sets.iter_mut().for_each(|set| set.sort_unstable());
        sets.sort_unstable();
        if !sets.is_empty() {
            found.insert(trace.number, sets);
        }
    }
    found
}

/// The spans arrive in several requests, and some of them are flushed to blocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_queries_match_the_reference_evaluator() {
    let mut random = Random::new(7);
    let traces: Vec<ModelTrace> = (0..TRACE_COUNT)
        .map(|number| ModelTrace::random(number, &mut random))
        .collect();
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let base_time = UnixNanos(UnixNanos::now().0 - 3_600_000_000_000);
    for part in 0..4 {
        let spans = traces.iter().flat_map(|trace| &trace.spans);
        let spans: Vec<_> = spans
            .enumerate()
            .filter(|(index, _)| index % 4 == part)
            .map(|(_, span)| span.otlp(base_time))
            .collect();
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId(part as u128 + 1),
            otlp: protobuf(&spans).into(),
        };
        engine.write(batch).await.unwrap();
        if part % 2 == 0 {
            engine.force_flush().await.unwrap();
        }
    }
    let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
    let router = http_router(&SelectConfig::default(), engine, pool, None);
    let mut matched_any = 0;
    let mut matched_all = 0;
    for _ in 0..QUERY_COUNT {
        let query = GeneratedQuery::random(&mut random);
        let expected = expected(&query, &traces);
        assert_eq!(run_search(&router, &query.text).await, expected, "{}", query.text);
        matched_any += usize::from(!expected.is_empty());
        matched_all += usize::from(expected.len() == traces.len());
    }
    // Otherwise, the queries would be too trivial to test anything.
    assert!(
        matched_any > QUERY_COUNT / 4 && matched_all < QUERY_COUNT / 2,
        "{matched_any} {matched_all}"
    );
}
