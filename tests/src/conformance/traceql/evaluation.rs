//! Evaluates queries on the spans of a trace, through the HTTP API of an in-memory store.

use crate::conformance::CaseOutcome;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use bytes::Bytes;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use serde::Deserialize;
use serde_json::Value;
use std::sync::{Arc, LazyLock};
use tokio::runtime::Runtime;
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};

#[derive(Deserialize)]
struct EvaluationCase {
    query: Option<String>,
    /// Each span set is a separate trace.
    input: Option<Vec<Option<CaseSpanSet>>>,
    output: Option<Vec<Option<CaseSpanSet>>>,
    error: Option<Value>,
    /// A single binary operator to test; `lhs`, `rhs` and `expected` are its operands and result.
    binop: Option<String>,
    lhs: Option<TypedValue>,
    rhs: Option<TypedValue>,
    expected: Option<TypedValue>,
}

#[derive(Deserialize)]
struct TypedValue {
    #[serde(rename = "type")]
    type_name: String,
    value: Value,
}

#[derive(Deserialize)]
struct CaseSpanSet {
    spans: Option<Vec<Value>>,
}

pub(super) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("threads"));

pub(super) fn case(line: &str) -> CaseOutcome {
    let case: EvaluationCase = match serde_json::from_str(line) {
        Ok(case) => case,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let Some(query) = case.query else {
        return run_operator_case(&case);
    };
    // Span values never make a query fail. Where they do in Tempo, vt finds nothing, which matches the recorded output.
    let mut input = non_empty_sets(case.input);
    let output = non_empty_sets(case.output);
    if query.contains("coalesce") {
        // These span sets are groups within one trace.
        input = vec![input.concat()];
    }
    let mut positions: Vec<_> = input
        .iter()
        .flatten()
        .filter_map(|span| nested_set_number(span, "left"))
        .collect();
    positions.sort_unstable();
    if input.len() == 1 && positions.windows(2).any(|pair| pair[0] == pair[1]) {
        return CaseOutcome::Skipped("two spans are in the same place of their trace".to_owned());
    }
    let known: Vec<&Value> = input.iter().flatten().collect();
    let mut spans = Vec::new();
    for (trace, set) in (1..).zip(&input) {
        let first = spans.len() as u64 + 1;
        for (number, json) in (first..).zip(set) {
            let Some(span) = span(trace, number, json) else {
                return CaseOutcome::Skipped("a span has what no span can have".to_owned());
            };
            let parent = nested_set_number(json, "parent").map(|parent| {
                let index = set
                    .iter()
                    .position(|other| nested_set_number(other, "left") == Some(parent));
                index.map_or(MISSING_PARENT_BASE + parent, |index| first + index as u64)
            });
            let parent_span_id = parent.map(|id| SpanId(id.to_be_bytes()));
            spans.push(Span { parent_span_id, ..span });
        }
    }
    let sorted_indexes = |set: &Vec<Value>| {
        let index_of = |span: &Value| known.iter().position(|known| *known == span);
        let mut indexes: Vec<_> = set.iter().map(index_of).collect();
        indexes.sort_unstable();
        indexes
    };
    let mut expected: Vec<_> = output.iter().map(sorted_indexes).collect();
    let mut found = RUNTIME.block_on(search(&query, &spans));
    expected.sort_unstable();
    found.sort_unstable();
    // Identical spans are indistinguishable, so only counts are compared if there are any.
    let counts = |sets: &[Vec<Option<usize>>]| sets.iter().map(Vec::len).collect::<Vec<_>>();
    if (1..known.len()).all(|index| !known[..index].contains(&known[index])) {
        CaseOutcome::equal(found, expected)
    } else {
        CaseOutcome::equal(counts(&found), counts(&expected))
    }
}

/// Runs a binary operator case. The left operand is an attribute, and is compared with each item of the right operand.
fn run_operator_case(case: &EvaluationCase) -> CaseOutcome {
    let (Some(operator), Some(left), Some(right)) = (&case.binop, &case.lhs, &case.rhs) else {
        return CaseOutcome::Failed("neither a query nor an operator".to_owned());
    };
    let (symbol, requires_all) = match operator.as_str() {
        "OpEqual" | "OpIn" => ("=", false),
        "OpNotEqual" | "OpNotIn" => ("!=", true),
        "OpLess" => ("<", false),
        "OpLessEqual" => ("<=", false),
        "OpGreater" => (">", false),
        "OpGreaterEqual" => (">=", false),
        "OpRegex" | "OpRegexMatchAny" => ("=~", false),
        "OpNotRegex" | "OpRegexMatchNone" => ("!~", true),
        other => return CaseOutcome::Failed(format!("an unknown operator: {other}")),
    };
    let Some(value) = typed_value(&left.type_name, &left.value) else {
        return CaseOutcome::Failed("a side has no value".to_owned());
    };
    if case.error.is_some() {
        // The cases that fail in Tempo compare two lists, which is never true in vt.
        let Some(other) = typed_value(&right.type_name, &right.value).filter(|_| right.value.is_array()) else {
            return CaseOutcome::Skipped("lists of the left side are compared, too".to_owned());
        };
        let span = Span {
            attributes: vec![Attribute::new("left", value), Attribute::new("right", other)],
            ..span(1, 1, &Value::Null).unwrap_or_default()
        };
        let query = format!("{{ .left {symbol} .right }}");
        return CaseOutcome::equal(RUNTIME.block_on(search(&query, &[span])), Vec::new());
    }
    let items = match &right.value {
        Value::Array(items) => items.clone(),
        item => vec![item.clone()],
    };
    let conditions: Vec<String> = items.iter().map(|item| format!("(.left {symbol} {item})")).collect();
    let query = format!("{{ {} }}", conditions.join(if requires_all { " && " } else { " || " }));
    let span = Span {
        attributes: vec![Attribute::new("left", value)],
        ..span(1, 1, &Value::Null).unwrap_or_default()
    };
    let found = !RUNTIME.block_on(search(&query, &[span])).is_empty();
    let expected = case.expected.as_ref().and_then(|expected| expected.value.as_bool());
    CaseOutcome::equal(Some(found), expected)
}

/// Returns the spans of each non-empty span set.
fn non_empty_sets(sets: Option<Vec<Option<CaseSpanSet>>>) -> Vec<Vec<Value>> {
    let sets = sets.into_iter().flatten().flatten();
    sets.filter_map(|set| set.spans)
        .filter(|spans| !spans.is_empty())
        .collect()
}

/// Span ids above this value refer to missing parents.
const MISSING_PARENT_BASE: u64 = 1_000;

/// Returns a nested set number of the span: its own (`left`) or its parent's (`parent`).
fn nested_set_number(span: &Value, name: &str) -> Option<u64> {
    span["nested_set"][name].as_u64().filter(|number| *number > 0)
}

/// Returns the query API router over an in-memory store that holds these spans.
pub(super) async fn router(otlp: Bytes) -> Router {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp,
    };
    store.write(batch).await.expect("spans");
    let pool = Arc::new(QueryThreadPool::new("test", 1).expect("threads"));
    http_router(&SelectConfig::default(), Arc::new(store), pool, None)
}

/// Sends a GET request and returns the status and body of the response.
pub(super) async fn get(router: &Router, path: &str, accept: &str) -> (u16, Bytes) {
    let request = Request::get(format!("/select/tempo{path}")).header("accept", accept);
    let request = request.body(Body::empty()).expect("a request");
    let response = router.clone().oneshot(request).await.expect("an answer");
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 20).await.expect("a body"))
}

/// Sends a POST request and returns the status and body of the response.
pub(super) async fn post(router: &Router, path: &str, body: &'static str) -> (u16, Bytes) {
    let request = Request::post(format!("/select/tempo{path}")).body(Body::from(body));
    let response = router
        .clone()
        .oneshot(request.expect("a request"))
        .await
        .expect("an answer");
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 20).await.expect("a body"))
}

/// Runs a search and returns the indexes of the spans in each matching span set.
async fn search(query: &str, spans: &[Span]) -> Vec<Vec<Option<usize>>> {
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let router = router(protobuf(spans).into()).await;
    let (_, body) = get(&router, &format!("/api/search?spss=100&q={query}"), "*/*").await;
    let response: Value = serde_json::from_slice(&body).unwrap_or_default();
    let traces = response["traces"].as_array().cloned().unwrap_or_default();
    let sets = traces.iter().filter_map(|trace| trace["spanSets"].as_array()).flatten();
    let span_index = |span: &Value| usize::from_str_radix(span["spanID"].as_str()?, 16).ok()?.checked_sub(1);
    let sorted_indexes = |set: &Value| {
        let spans = set["spans"].as_array().cloned().unwrap_or_default();
        let mut indexes: Vec<_> = spans.iter().map(span_index).collect();
        indexes.sort_unstable();
        indexes
    };
    sets.map(sorted_indexes).collect()
}

fn span(trace: u8, number: u64, json: &Value) -> Option<Span> {
    let start = 1_700_000_000_000_000_000 + number;
    let mut resource = Resource::default();
    let mut instrumentation_scope = common_model::span::InstrumentationScope::default();
    let mut span = Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId(number.to_be_bytes()),
        start: UnixNanos(start),
        end: UnixNanos(start),
        ..Span::default()
    };
    for attribute in json["attributes"].as_array().into_iter().flatten() {
        let name = attribute["attr"].as_str()?;
        let type_name = attribute["type"].as_str()?;
        let value = &attribute["value"];
        match name {
            "duration" => span.end = UnixNanos(start + value.as_u64()?),
            "name" => span.name = value.as_str()?.into(),
            "status" => span.status_code = status(value.as_str()?)?,
            "kind" => span.kind = SpanKind::from_name(value.as_str()?)?,
            name => {
                let (scope, key) = name.split_once('.')?;
                let attribute = Attribute::new(key, typed_value(type_name, value)?);
                match scope {
                    "" | "span" => span.attributes.push(attribute),
                    "resource" => resource.attributes.push(attribute),
                    "instrumentation" => instrumentation_scope.attributes.push(attribute),
                    _ => return None,
                }
            }
        }
    }
    span.resource = resource.into();
    span.scope = instrumentation_scope.into();
    Some(span)
}

fn status(name: &str) -> Option<StatusCode> {
    Some(match name {
        "ok" => StatusCode::OK,
        "error" => StatusCode::ERROR,
        "unset" => StatusCode::UNSET,
        _ => return None,
    })
}

pub(super) fn typed_value(type_name: &str, value: &Value) -> Option<AttrValue> {
    if let Some(item) = type_name.strip_suffix("[]") {
        let items = value.as_array()?.iter().map(|value| typed_value(item, value));
        return items.collect::<Option<Vec<_>>>().map(AttrValue::Array);
    }
    Some(match type_name {
        "string" => value.as_str()?.into(),
        "int" | "duration" => value.as_i64()?.into(),
        "float" => value.as_f64()?.into(),
        "bool" => value.as_bool()?.into(),
        _ => return None,
    })
}
