//! Test fixtures: an MCP client, and the spans of a small shop application.

mod budgets;
mod mistakes;
mod protocol;
mod recipe;
mod tools;

use super::tools::TOOLS;
use crate::{SelectConfig, http_router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_base::config::Period;
use common_macros::boxed_async;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::{Resource, Span, SpanEvent, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use futures::StreamExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tower::ServiceExt as _;

/// Start of the shop's spans in Unix milliseconds, and the hour that contains them.
const SHOP_START_MILLIS: u64 = 1_700_000_000 / 3_600 * 3_600 * 1_000;
const SHOP_HOUR: [&str; 2] = ["2023-11-14T22:00:00Z", "2023-11-14T23:00:00Z"];

/// A span source with fixed spans for the default tenant.
struct FixedSpanSource(Vec<Span>);

#[boxed_async]
impl SpanSource for FixedSpanSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let spans = if plan.tenant == TenantId::default() {
            &self.0[..]
        } else {
            &[]
        };
        Ok(futures::stream::iter([common_memory_store::evaluate_plan(&plan, spans, &context)]).boxed())
    }
}

struct McpTestClient(Router);

#[derive(Debug)]
struct ToolResponse {
    text: String,
    is_error: bool,
}

impl McpTestClient {
    fn new(spans: Vec<Span>) -> Self {
        Self::with_source(Arc::new(FixedSpanSource(spans)), SelectConfig::default())
    }

    fn with_source(source: Arc<dyn SpanSource>, config: SelectConfig) -> Self {
        let config = SelectConfig {
            search_max_query_duration: Period::from_secs(600),
            ..config
        };
        Self(http_router(
            &config,
            source,
            Arc::new(QueryThreadPool::new("test", 2).unwrap()),
            None,
        ))
    }

    /// Sends an HTTP request. `request_line` is the method and the path.
    async fn send(&self, request_line: &str, headers: &[(&str, &str)], body: String) -> (u16, Value) {
        let (method, path) = request_line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value));
        let response = self
            .0
            .clone()
            .oneshot(request.body(Body::from(body)).unwrap())
            .await
            .unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let text = || String::from_utf8_lossy(&body).into();
        (status, serde_json::from_slice(&body).unwrap_or_else(|_| text()))
    }

    /// Calls a tool. The time range is the shop's hour, unless the arguments specify one.
    async fn call(&self, tool: &str, mut arguments: Value) -> ToolResponse {
        let definition = TOOLS.into_iter().find(|definition| definition.name == tool).unwrap();
        if definition.parameter("start").is_some() && arguments.get("start").is_none() {
            [arguments["start"], arguments["end"]] = SHOP_HOUR.map(Value::from);
        }
        let params = json!({"name": tool, "arguments": arguments});
        let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
        let (status, response) = self.send("POST /select/mcp", &[], message.to_string()).await;
        let text = response["result"]["content"][0]["text"].as_str();
        let text = text.unwrap_or_else(|| panic!("{status} {response}")).to_owned();
        println!(
            "> {tool} {}\n{text}\n",
            super::render::truncate_trusted(&arguments.to_string(), 500)
        );
        assert!(
            text.len() <= definition.max_response_bytes,
            "{tool}: {} bytes",
            text.len()
        );
        let is_error = response["result"]["isError"].as_bool().unwrap();
        ToolResponse { text, is_error }
    }

    /// Calls a tool, asserts that it succeeds, and returns the response text.
    async fn call_ok(&self, tool: &str, arguments: Value) -> String {
        let response = self.call(tool, arguments).await;
        assert!(!response.is_error, "{}", response.text);
        response.text
    }

    /// Makes the first call that a response suggests.
    async fn follow_suggestion(&self, text: &str) -> Option<ToolResponse> {
        let (tool, arguments) = suggested_calls(text).next()?;
        Some(self.call(tool, arguments).await)
    }
}

fn suggested_calls(text: &str) -> impl Iterator<Item = (&str, Value)> {
    let calls = text
        .lines()
        .filter_map(|line| line.strip_prefix("Next: ")?.split_once(' '));
    calls.map(|(tool, arguments)| (tool, serde_json::from_str(arguments).unwrap()))
}

#[track_caller]
fn assert_contains_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part} in\n{text}");
    }
}

fn trace_id(number: u64) -> TraceId {
    TraceId(u128::from(number).to_be_bytes())
}

/// Builds a span. Times are in milliseconds, and `start` is relative to `SHOP_START_MILLIS`.
fn span((trace, id, parent): (u64, u64, u64), (service, name): (&str, &str), (start, duration): (u64, u64)) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service)],
        ..Resource::default()
    };
    Span {
        trace_id: trace_id(trace),
        span_id: SpanId(id.to_be_bytes()),
        parent_span_id: (parent > 0).then(|| SpanId(parent.to_be_bytes())),
        name: name.into(),
        kind: SpanKind::SERVER,
        start: UnixNanos::from_millis(SHOP_START_MILLIS + start),
        end: UnixNanos::from_millis(SHOP_START_MILLIS + start + duration),
        resource: resource.into(),
        ..Span::default()
    }
}

/// Traces of shop orders 1 to 120, one every 30 seconds. From order 81 on, every second one hits version 2 of the cart
/// and fails. The database query of order 60 takes two seconds.
fn shop_spans() -> Vec<Span> {
    let order = |number: u64| {
        let start = (number - 1) * 30_000 + 1_000;
        let fails = number > 80 && number.is_multiple_of(2);
        let query_millis = if number == 60 { 2_000 } else { 10 };
        let mut front = span((number, 1, 0), ("front", "POST /order"), (start, query_millis + 20));
        let mut cart = span((number, 2, 1), ("cart", "load"), (start + 5, query_millis + 10));
        let mut select = span((number, 3, 2), ("cart", "SELECT items"), (start + 10, query_millis));
        front.attributes = vec![
            Attribute::new("http.request.method", "POST"),
            Attribute::new("http.response.status_code", if fails { 500i64 } else { 200 }),
            Attribute::new("customer", ["ann", "bob", "eve"][number as usize % 3]),
        ];
        let version = Attribute::new("service.version", if fails { "2" } else { "1" });
        Arc::make_mut(&mut cart.resource).attributes.push(version);
        (select.kind, select.resource) = (SpanKind::CLIENT, cart.resource.clone());
        select.attributes = vec![
            Attribute::new("db.system", "postgresql"),
            Attribute::new("db.query.text", "SELECT * FROM items"),
        ];
        if fails {
            (front.status_code, cart.status_code) = (StatusCode::ERROR, StatusCode::ERROR);
            cart.status_message = format!("no price for item {number}").into();
            cart.events = vec![SpanEvent {
                time: cart.end,
                name: "exception".into(),
                attributes: vec![Attribute::new("exception.type", "KeyError")],
                ..SpanEvent::default()
            }];
        }
        [front, cart, select]
    };
    (1..=120).flat_map(order).collect()
}
