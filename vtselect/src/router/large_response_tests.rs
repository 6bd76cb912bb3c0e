//! Tests that each API delivers a response that is far larger than the memory limit, because it repeats a resource.

use crate::SelectConfig;
use crate::router::http_router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use common_base::config::ByteSize;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use futures::TryStreamExt as _;
use std::sync::{Arc, LazyLock};
use tower::ServiceExt as _;

const TRACES: u8 = 60;
const RESOURCE_BYTES: usize = 50_000;
const START_SECONDS: u64 = 1_700_000_000;

/// Dropping a pool waits for its jobs, and a streaming one waits for the test to read the response.
static POOL: LazyLock<Arc<QueryThreadPool>> = LazyLock::new(|| QueryThreadPool::new("test", 2).unwrap().into());

/// A store whose own work does not count against the query.
struct UnlimitedSource(MemoryStore);

#[boxed_async]
impl SpanSource for UnlimitedSource {
    async fn query(&self, plan: QueryPlan, _: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.0.query(plan, QueryContext::unlimited()).await
    }
}

async fn get(path: &str, memory_limit: ByteSize) -> Response {
    let resource = Arc::new(Resource {
        attributes: vec![
            Attribute::new("service.name", "shop"),
            Attribute::new("command", "x".repeat(RESOURCE_BYTES)),
        ],
        ..Resource::default()
    });
    let span = |id: u8| Span {
        trace_id: TraceId([id; 16]),
        span_id: SpanId([id; 8]),
        start: UnixNanos(START_SECONDS * 1_000_000_000 + u64::from(id)),
        resource: resource.clone(),
        ..Span::default()
    };
    let otlp = protobuf(&(1..=TRACES).map(span).collect::<Vec<_>>());
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId::from_body(TenantId::default(), &otlp),
        otlp: otlp.into(),
    };
    let store = MemoryStore::new();
    store.write(batch).await.unwrap();
    let config = SelectConfig {
        search_max_memory_per_query: memory_limit,
        ..SelectConfig::default()
    };
    let router = http_router(&config, Arc::new(UnlimitedSource(store)), POOL.clone(), None);
    let response = router.oneshot(Request::get(path).body(Body::empty()).unwrap()).await;
    response.unwrap()
}

#[tokio::test]
async fn searches_stream_the_same_bytes_that_they_buffer_with_ample_memory() {
    let end = START_SECONDS + 1;
    for path in [
        format!("/select/jaeger/api/traces?limit=100&start={START_SECONDS}000000&end={end}000000"),
        format!("/select/jaeger/api/traces?limit=100&start={START_SECONDS}000000&end={end}000000&prettyPrint=1"),
        "/select/jaeger/api/v3/traces?query.search_depth=100\
         &query.start_time_min=2023-01-01T00:00:00Z&query.start_time_max=2024-01-01T00:00:00Z"
            .to_owned(),
        format!("/select/zipkin/api/v2/traces?limit=100&endTs={end}000"),
    ] {
        let mut bodies = Vec::new();
        for (memory_limit, is_streamed) in [(ByteSize::mib(1), true), (ByteSize::mib(64), false)] {
            let response = get(&path, memory_limit).await;
            assert_eq!(response.status().as_u16(), 200, "{path}");
            assert_eq!(
                response.headers().contains_key("content-length"),
                !is_streamed,
                "{path}"
            );
            bodies.push(to_bytes(response.into_body(), usize::MAX).await.unwrap());
        }
        assert!(bodies[0].len() > usize::from(TRACES) * RESOURCE_BYTES, "{path}");
        assert!(bodies[0] == bodies[1], "{path}");
        serde_json::from_slice::<serde_json::Value>(&bodies[0]).unwrap();
    }
}

#[tokio::test]
async fn logsql_sends_a_block_of_large_rows_in_several_chunks() {
    for query in [
        "*",
        "*|fields+resource_attr:command",
        "*|fields+resource_attr:command&format=csv",
    ] {
        let response = get(&format!("/select/logsql/query?query={query}"), ByteSize::mib(64)).await;
        let chunks = response.into_body().into_data_stream().map_ok(|chunk| chunk.len());
        let sizes: Vec<usize> = chunks.try_collect().await.unwrap();
        let total: usize = sizes.iter().sum();
        assert!(total > usize::from(TRACES) * RESOURCE_BYTES, "{query}: {sizes:?}");
        assert!(sizes.iter().all(|size| *size < total / 2), "{query}: {sizes:?}");
    }
}
