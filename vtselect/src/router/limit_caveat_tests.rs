//! Tests that a response has a caveat if a limit of the server affects it, and none otherwise.

use crate::SelectConfig;
use crate::router::http_router;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span, SpanEvent};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

/// Returns the only span of a trace. It lasts a minute.
fn span(number: u64, service: &str) -> Span {
    let start = UnixNanos::now().saturating_sub(Duration::from_secs(120));
    Span {
        trace_id: TraceId(u128::from(number + 1).to_be_bytes()),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: format!("GET /{number}").into(),
        start,
        end: start.saturating_add(Duration::from_secs(60)),
        attributes: vec![Attribute::new("user", number.to_string().as_str())],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

async fn serve(spans: &[Span]) -> Router {
    let store = Arc::new(MemoryStore::new());
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(spans).into(),
    };
    store.write(batch).await.unwrap();
    let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
    http_router(&SelectConfig::default(), store, pool, None)
}

async fn caveats(router: &Router, path: &str) -> String {
    let request = Request::get(format!("/select/{path}")).body(Body::empty()).unwrap();
    let response = router.clone().oneshot(request).await.unwrap();
    assert_eq!(response.status(), 200, "{path}");
    let reasons = response.headers().get("x-query-caveats");
    reasons.map_or("", |reasons| reasons.to_str().unwrap()).to_owned()
}

#[tokio::test]
async fn value_lists_are_marked_unless_the_client_set_the_limit() {
    for (count, expected) in [(1_000, ""), (1_001, "limit_reached")] {
        let router = serve(&Vec::from_iter((0..count).map(|number| span(number, "shop")))).await;
        for path in [
            "tempo/api/search/tag/user/values",
            "tempo/api/v2/search/tag/name/values",
        ] {
            assert_eq!(caveats(&router, path).await, expected, "{path}");
            assert_eq!(caveats(&router, &format!("{path}?limit=10")).await, "", "{path}");
        }
        assert_eq!(
            caveats(&router, "zipkin/api/v2/autocompleteValues?key=user").await,
            expected
        );
    }
}

#[tokio::test]
async fn values_of_events_are_marked_if_some_events_were_not_read() {
    for (count, span_count, expected) in [(4, 200, ""), (5, 199, ""), (5, 200, "limit_reached")] {
        let event = SpanEvent {
            name: "retry".into(),
            attributes: vec![Attribute::new("attempt", 1i64)],
            ..SpanEvent::default()
        };
        let spans = (0..span_count).map(|number| Span {
            events: vec![event.clone(); count],
            ..span(number, "shop")
        });
        let router = serve(&Vec::from_iter(spans)).await;
        assert_eq!(
            caveats(&router, "tempo/api/v2/search/tag/event.attempt/values").await,
            expected
        );
        assert_eq!(caveats(&router, "tempo/api/v2/search/tag/event:name/values").await, "");
    }
}

#[tokio::test]
async fn names_of_later_events_are_listed_from_all_spans() {
    let event = |name: &str| SpanEvent {
        name: name.into(),
        ..SpanEvent::default()
    };
    let mut spans = Vec::from_iter((0..300).map(|number| Span {
        events: vec![event("retry"); 5],
        ..span(number, "shop")
    }));
    spans[0].start = spans[0].start.saturating_sub(Duration::from_secs(60));
    spans[0].events.push(event("gave up"));
    let request = Request::get("/select/tempo/api/v2/search/tag/event:name/values").body(Body::empty());
    let response = serve(&spans).await.oneshot(request.unwrap()).await.unwrap();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let body = String::from_utf8_lossy(&body);
    assert!(body.contains("gave up"), "{body}");
}

#[tokio::test]
async fn trace_list_is_marked_only_where_no_further_page_is_offered() {
    let router = serve(&Vec::from_iter((0..10_001).map(|number| span(number, "shop")))).await;
    assert_eq!(caveats(&router, "logsql/traces?query=*").await, "");
    assert_eq!(
        caveats(&router, "logsql/traces?query=*&limit=10000").await,
        "limit_reached"
    );
}

#[tokio::test]
async fn call_that_a_gateway_repeats_in_another_trace_is_marked() {
    let call = |number, service, id: &str, input: i64| Span {
        attributes: vec![
            Attribute::new("gen_ai.operation.name", "chat"),
            Attribute::new("gen_ai.request.model", "small"),
            Attribute::new("gen_ai.response.id", id),
            Attribute::new("gen_ai.usage.input_tokens", input),
            Attribute::new("gen_ai.usage.output_tokens", 20i64),
        ],
        ..span(number, service)
    };
    let sum = |filter: &str| format!("logsql/query?query={filter}%7Cstats+sum(%22genai:input_tokens%22)");
    for (service, id, input, expected) in [
        ("gateway", "a", 100, "double_counting"),
        ("gateway", "", 100, "double_counting"),
        ("gateway", "b", 100, ""),
        ("gateway", "", 101, ""),
        ("shop", "", 100, ""),
    ] {
        let router = serve(&[call(0, "shop", "a", 100), call(1, service, id, input)]).await;
        assert_eq!(caveats(&router, &sum("*")).await, expected, "{service} {id} {input}");
        assert_eq!(
            caveats(&router, &sum("%22resource_attr:service.name%22:=shop")).await,
            ""
        );
    }
}
