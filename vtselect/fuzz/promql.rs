//! Parses, lowers, evaluates and formats arbitrary PromQL, over a few spans in memory. Shared by the fuzz target and by
//! the test that runs its corpus. In both, `crate` has the items of `vtselect`.

use crate::{SelectConfig, http_router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span, SpanKind};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use std::sync::Arc;
use tokio::runtime::{Builder, Runtime};
use tower::ServiceExt as _;
use url::form_urlencoded::byte_serialize;

const SECOND_NANOS: u64 = 1_000_000_000;
/// A Unix time in seconds.
const START: u64 = 1_755_849_600;
const END: u64 = START + 180;

pub(crate) struct PromqlChecker {
    router: Router,
    runtime: Runtime,
}

impl PromqlChecker {
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let spans: Vec<Span> = (1..=3).flat_map(call).collect();
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId(1),
            otlp: protobuf(&spans).into(),
        };
        let router = runtime.block_on(async {
            let store = MemoryStore::new();
            store.write(batch).await.unwrap();
            let pool = Arc::new(QueryThreadPool::new("fuzz", 1).unwrap());
            http_router(&SelectConfig::default(), Arc::new(store), pool, None)
        });
        Self { router, runtime }
    }

    /// No query may cause an internal error. Returns whether it succeeds as a range query.
    pub(crate) fn check(&self, data: &[u8]) -> bool {
        let query: String = byte_serialize(data).collect();
        // Most inputs do not parse, and one request suffices for them.
        if !self.succeeds("format_query", format!("query={query}")) {
            return false;
        }
        self.succeeds("query", format!("query={query}&time={END}"));
        self.succeeds("query_range", format!("query={query}&start={START}&end={END}&step=60"))
    }

    fn succeeds(&self, route: &str, form: String) -> bool {
        let request = Request::post(format!("/select/prometheus/api/v1/{route}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(form))
            .unwrap();
        self.runtime.block_on(async {
            let response = self.router.clone().oneshot(request).await.unwrap();
            let status = response.status();
            let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert_ne!(status, StatusCode::INTERNAL_SERVER_ERROR, "{body:?}");
            status.is_success()
        })
    }
}

/// Returns a trace in which one service calls another.
fn call(trace: u8) -> [Span; 2] {
    let start = (START + u64::from(trace) * 50) * SECOND_NANOS;
    let span = |number: u8, service: &str, kind: SpanKind| Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId([number; 8]),
        parent_span_id: (number > 1).then_some(SpanId([1; 8])),
        name: "get".into(),
        kind,
        start: UnixNanos(start),
        end: UnixNanos(start + SECOND_NANOS / u64::from(trace)),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        }),
        ..Span::default()
    };
    [span(1, "shop", SpanKind::CLIENT), span(2, "cart", SpanKind::SERVER)]
}
