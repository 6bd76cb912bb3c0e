use super::{Program, Storage, UiApi};
use crate::SelectConfig;
use crate::query::QueryRunner;
use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::access::Access;
use common::cluster::StoreFigures;
use common::contract::{AnswerStream, BatchWrite, QueryContext, QueryError, SpanSink as _, SpanSource};
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::otlp::encode::{by_origin, protobuf};
use common::query::Plan;
use common::schedule::WorkPool;
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::Attribute;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

const TRACE: &str = "07070707070707070707070707070707";

pub(super) fn span(id: u8, parent: Option<u8>, start: u64, name: &str, service: &str) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service)],
        ..Resource::default()
    };
    Span {
        trace_id: TraceId([7; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: parent.map(|parent| SpanId([parent; 8])),
        name: name.into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(start),
        end: UnixNanos(start + 5),
        resource: Arc::new(resource),
        ..Span::default()
    }
}

/// A shop asks its cart; of a third span the parent is missing.
fn trace() -> Vec<Span> {
    let root = span(1, None, 1_000, "GET /", "shop");
    let called = Span {
        status_code: StatusCode::ERROR,
        attributes: vec![Attribute::new("db.query.text", "SELECT 1"), Attribute::new("n", 3i64)],
        ..span(2, Some(1), 1_002, "get", "cart")
    };
    vec![root, span(3, Some(9), 1_003, "get", "cart"), called]
}

async fn ask(path: &str) -> (u16, Value) {
    ask_of(stored(&trace()).await, path).await
}

pub(super) async fn stored(spans: &[Span]) -> Arc<dyn SpanSource> {
    let store = MemoryStore::new();
    let otlp = protobuf(by_origin(spans));
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId::of(TenantId::default(), &otlp),
        otlp: otlp.into(),
    };
    store.write(batch).await.unwrap();
    Arc::new(store)
}

pub(super) async fn ask_of(source: Arc<dyn SpanSource>, path: &str) -> (u16, Value) {
    answer(source, Request::get(path).body(Body::empty()).unwrap()).await
}

pub(super) async fn answer(source: Arc<dyn SpanSource>, request: Request<Body>) -> (u16, Value) {
    let pool = Arc::new(WorkPool::new("test", 1).unwrap());
    let config = SelectConfig::default();
    let runner = Arc::new(QueryRunner::new(&config, source, pool));
    let program = Program {
        access: Access::default(),
        tenants: None,
        metrics: None,
        storage: Storage::Here {
            retention: Box::new(|_| Duration::from_secs(60)),
            figures: Box::new(StoreFigures::default),
        },
    };
    let api = UiApi::new(runner, &config, program).unwrap();
    let response = api.router().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let text = String::from_utf8(body.to_vec()).unwrap();
    (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
}

#[tokio::test]
async fn an_outline_has_the_spans_of_traces_in_columns() {
    let path = format!("/select/ui/outline?trace_id={TRACE}&trace_id=ff&column=n&column=span_attr:db.query.text");
    let expected = json!({
        "traces": [{
            "trace_id": TRACE,
            "start": "1000",
            "spans": {
                "id": ["0101010101010101", "0202020202020202", "0303030303030303"],
                "parent": [-1, 0, -2],
                "start": [0, 2, 3],
                "duration": [5, 5, 5],
                "kind": [2, 2, 2],
                "status": [0, 2, 0],
                "name": [0, 1, 1],
                "service": [0, 1, 1],
                "attribute": [-1, 0, -1],
            },
        }],
        "names": ["GET /", "get"],
        "services": ["shop", "cart"],
        "attributes": ["3"],
        "partial": false,
    });
    let (status, answer) = ask(&path).await;
    assert_eq!((status, answer), (200, expected.clone()));
    // Of one trace alone, ids of traces need not be read.
    assert_eq!(ask(&path.replace("&trace_id=ff", "")).await, (200, expected));
}

#[tokio::test]
async fn single_spans_have_all_that_was_sent() {
    let path = format!("/select/ui/spans?trace_id={TRACE}&span_id=0202020202020202&span_id=aa");
    let (status, answer) = ask(&path).await;
    assert_eq!(status, 200, "{answer}");
    let resources = answer["resourceSpans"].as_array().unwrap();
    assert_eq!(resources.len(), 1);
    let spans = &resources[0]["scopeSpans"][0]["spans"];
    assert_eq!(spans.as_array().unwrap().len(), 1);
    assert_eq!(spans[0]["name"], "get");
    assert_eq!(
        spans[0]["attributes"][1],
        json!({"key": "n", "value": {"intValue": "3"}})
    );
}

#[tokio::test]
async fn what_cannot_be_asked_is_said() {
    let many: String = (1..=101).map(|id| format!("trace_id={id:x}&")).collect();
    for (path, says) in [
        ("outline", "trace_id is missing"),
        ("outline?trace_id=xyz", "trace_id: expected 1 to 32 hexadecimal digits"),
        ("outline?trace_id=1&explain=yes", "explain must be 1 or 0"),
        ("compare?a=1", "b is missing"),
        ("usual?duration=1s&before=1", "duration must be a number of nanoseconds"),
        ("spans?trace_id=1", "span_id is missing"),
        ("spans?trace_id=1&trace_id=2&span_id=1", "the limit is 1 per request"),
        (&format!("outline?{many}"), "the limit is 100 per request"),
        ("outline?trace_id=1&allow_partial_response=perhaps", "must be 1 or 0"),
    ] {
        let (status, answer) = ask(&format!("/select/ui/{path}")).await;
        assert_eq!(status, 400, "{path}");
        assert!(answer.as_str().unwrap().contains(says), "{path}: {answer}");
    }
}

#[tokio::test]
async fn the_page_learns_what_there_is() {
    let (status, about) = ask("/select/ui/about").await;
    assert_eq!(status, 200, "{about}");
    assert_eq!(
        (&about["user"], &about["tenants"], &about["links"]),
        (&Value::Null, &json!([]), &json!([]))
    );
    assert_eq!(
        about["rights"],
        json!(["insert", "select", "metrics", "admin", "erase"])
    );
    assert_eq!(about["retention_ns"], 60_000_000_000u64);
}

#[tokio::test]
async fn the_page_learns_whose_spans_it_shows() {
    for (account, tenant) in [(None, "0:0"), (Some("3"), "3:0")] {
        let mut request = Request::get("/select/ui/about");
        if let Some(account) = account {
            request = request.header("AccountID", account);
        }
        let request = request.body(Body::empty()).unwrap();
        let (_, about) = answer(Arc::new(MemoryStore::new()), request).await;
        assert_eq!(about["tenant"], tenant);
    }
}

/// Storage that cannot be reached.
struct Away;

#[async_trait]
impl SpanSource for Away {
    async fn query(&self, _: Plan, _: QueryContext) -> Result<AnswerStream, QueryError> {
        Err(QueryError::Unavailable("s1 is away".into()))
    }
}

#[tokio::test]
async fn a_store_without_spans_is_not_taken_for_one_that_does_not_answer() {
    let path = "/select/ui/status?allow_partial_response=1";
    let ((status, full), (_, empty), (_, away)) = tokio::join!(
        ask(path),
        ask_of(Arc::new(MemoryStore::new()), path),
        ask_of(Arc::new(Away), path)
    );
    assert_eq!((status, &full["spans_per_second"]), (200, &json!(0.0)));
    assert_eq!(full["times"]["latest"], "1003");
    assert_eq!(empty["times"], json!({"earliest": null, "latest": null, "error": null}));
    let error = away["times"]["error"].as_str().unwrap();
    assert!(error.contains("s1 is away"), "{error}");
    assert_eq!(away["nodes"][0]["is_live"], true);
}
