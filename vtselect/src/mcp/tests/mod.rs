//! A client, and a small shop to ask about.

mod budgets;
mod mistakes;
mod protocol;
mod recipe;
mod tools;

use super::tools::TOOLS;
use crate::{SelectConfig, http_router};
use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::config::Period;
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
use common::ids::{SpanId, TenantId, TraceId};
use common::memory;
use common::query::Plan;
use common::schedule::WorkPool;
use common::span::{Event, Resource, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::Attribute;
use futures::StreamExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tower::ServiceExt as _;

/// When the spans of the shop begin, and the hour that they lie in.
const OPENING: u64 = 1_700_000_000 / 3_600 * 3_600 * 1_000;
const HOUR: [&str; 2] = ["2023-11-14T22:00:00Z", "2023-11-14T23:00:00Z"];

/// The spans of the default tenant.
struct Stored(Vec<Span>);

#[async_trait]
impl SpanSource for Stored {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        let spans = if plan.tenant == TenantId::default() {
            &self.0[..]
        } else {
            &[]
        };
        Ok(futures::stream::iter([memory::answer(&plan, spans, &context)]).boxed())
    }
}

struct Client(Router);

#[derive(Debug)]
struct ToolAnswer {
    text: String,
    is_error: bool,
}

impl Client {
    fn new(spans: Vec<Span>) -> Self {
        Self::of(Arc::new(Stored(spans)), SelectConfig::default())
    }

    fn of(source: Arc<dyn SpanSource>, config: SelectConfig) -> Self {
        let config = SelectConfig {
            search_max_query_duration: Period::from_secs(600),
            ..config
        };
        Self(http_router(
            &config,
            source,
            Arc::new(WorkPool::new("test", 2).unwrap()),
            None,
        ))
    }

    /// `line` is method and path.
    async fn send(&self, line: &str, headers: &[(&str, &str)], body: String) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap();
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

    /// Calls a tool, about the hour of the shop unless the arguments name a time.
    async fn call(&self, tool: &str, mut arguments: Value) -> ToolAnswer {
        let known = TOOLS.into_iter().find(|known| known.name == tool).unwrap();
        if known.parameter("start").is_some() && arguments.get("start").is_none() {
            [arguments["start"], arguments["end"]] = HOUR.map(Value::from);
        }
        let params = json!({"name": tool, "arguments": arguments});
        let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
        let (status, answer) = self.send("POST /select/mcp", &[], message.to_string()).await;
        let text = answer["result"]["content"][0]["text"].as_str();
        let text = text.unwrap_or_else(|| panic!("{status} {answer}")).to_owned();
        println!(
            "> {tool} {}\n{text}\n",
            super::words::shortened(&arguments.to_string(), 500)
        );
        assert!(text.len() <= known.budget, "{tool}: {} bytes", text.len());
        let is_error = answer["result"]["isError"].as_bool().unwrap();
        ToolAnswer { text, is_error }
    }

    /// The text of an answer that is no error.
    async fn text(&self, tool: &str, arguments: Value) -> String {
        let answer = self.call(tool, arguments).await;
        assert!(!answer.is_error, "{}", answer.text);
        answer.text
    }

    /// Makes the first call that an answer proposes.
    async fn follow(&self, text: &str) -> Option<ToolAnswer> {
        let (tool, arguments) = proposed(text).next()?;
        Some(self.call(tool, arguments).await)
    }
}

fn proposed(text: &str) -> impl Iterator<Item = (&str, Value)> {
    let calls = text
        .lines()
        .filter_map(|line| line.strip_prefix("Next: ")?.split_once(' '));
    calls.map(|(tool, arguments)| (tool, serde_json::from_str(arguments).unwrap()))
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part} in\n{text}");
    }
}

fn trace_id(number: u64) -> TraceId {
    TraceId(u128::from(number).to_be_bytes())
}

/// Times are milliseconds since the opening.
fn span((trace, id, parent): (u64, u64, u64), (service, name): (&str, &str), (start, took): (u64, u64)) -> Span {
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
        start: UnixNanos::from_millis(OPENING + start),
        end: UnixNanos::from_millis(OPENING + start + took),
        resource: resource.into(),
        ..Span::default()
    }
}

/// Orders 1 to 120, one every half minute. From the 81st on, each second one meets version 2 of the cart and fails. The query of the
/// 60th takes two seconds.
fn shop() -> Vec<Span> {
    let order = |number: u64| {
        let (at, fails) = ((number - 1) * 30_000 + 1_000, number > 80 && number.is_multiple_of(2));
        let query = if number == 60 { 2_000 } else { 10 };
        let mut front = span((number, 1, 0), ("front", "POST /order"), (at, query + 20));
        let mut cart = span((number, 2, 1), ("cart", "load"), (at + 5, query + 10));
        let mut select = span((number, 3, 2), ("cart", "SELECT items"), (at + 10, query));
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
            cart.events = vec![Event {
                time: cart.end,
                name: "exception".into(),
                attributes: vec![Attribute::new("exception.type", "KeyError")],
                ..Event::default()
            }];
        }
        [front, cart, select]
    };
    (1..=120).flat_map(order).collect()
}
