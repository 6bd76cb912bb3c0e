//! Tests of the endpoints that compare a trace with the preceding hour.

use super::tests::{get_json_from, send_request, source_with, span};
use axum::body::Body;
use axum::http::Request;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::{Value, json};
use std::sync::Arc;

const MS: u64 = 1_000_000;
/// The number of the request under test. The others precede it, one per minute.
const LAST: u8 = 30;

fn id(number: u8) -> TraceId {
    TraceId([number; 16])
}

/// Builds a request that reads prices and sends an order. With `linked`, its consumer starts a separate trace.
fn request(number: u8, (reads, wait, version): (u8, u64, &str), linked: bool) -> Vec<Span> {
    let start = (1_000 + u64::from(number)) * 60_000 * MS;
    let build_span = |id: u8, parent, (from, to): (u64, u64), name, kind| Span {
        trace_id: self::id(number),
        kind,
        end: UnixNanos(start + to * MS),
        ..span(id, parent, start + from * MS, name, "shop")
    };
    let sent = 12 + u64::from(reads) * 10;
    let mut spans = vec![
        build_span(1, None, (0, sent + 1), "order", SpanKind::SERVER),
        build_span(2, Some(1), (sent - 2, sent), "send", SpanKind::PRODUCER),
        build_span(3, Some(2), (sent + wait, sent + wait + 5), "take", SpanKind::CONSUMER),
    ];
    spans[0].attributes = vec![Attribute::new("user", i64::from(number))];
    spans[0].resource = Arc::new(Resource {
        attributes: vec![
            Attribute::new("service.name", "shop"),
            Attribute::new("service.version", version),
        ],
        ..Resource::default()
    });
    if linked {
        (spans[2].trace_id, spans[2].parent_span_id) = (id(100 + number), None);
        spans[2].links = vec![SpanLink {
            trace_id: id(number),
            span_id: SpanId([2; 8]),
            ..SpanLink::default()
        }];
    }
    for read in 0..reads {
        let from = u64::from(read) * 10;
        spans.push(build_span(
            10 + read,
            Some(1),
            (from, from + 10),
            "read",
            SpanKind::CLIENT,
        ));
    }
    spans
}

async fn get_json(path: &str, linked: bool) -> Value {
    let mut spans = request(LAST, (40, 9_000, "2"), linked);
    spans.extend((1..LAST).flat_map(|number| request(number, (1, 20, "1"), linked)));
    let (status, body) = get_json_from(source_with(&spans).await, &format!("/select/ui/{path}")).await;
    assert_eq!(status, 200, "{body}");
    body
}

fn reasons(body: &Value) -> Value {
    let causes = body["causes"].as_array().unwrap().iter();
    causes.map(|cause| json!([cause["reason"], cause["usual"]])).collect()
}

#[tokio::test]
async fn repeated_calls_and_waits_are_reported_with_their_baseline() {
    for linked in [false, true] {
        let body = get_json(&format!("unusual?trace_id={}", id(LAST)), linked).await;
        assert_eq!(reasons(&body), json!([["repeated", 1], ["waited", 20 * MS]]));
        let wait = &body["waits"][0];
        assert_eq!((&wait["waited"], &wait["sent"]), (&json!(9_000 * MS), &json!(linked)));
        let normal = get_json(&format!("unusual?trace_id={}", id(LAST - 1)), linked).await;
        assert_eq!((reasons(&normal), &normal["known_operations"]), (json!([]), &json!(3)));
    }
    let consumer = get_json(&format!("unusual?trace_id={}", id(100 + LAST)), true).await;
    assert_eq!(reasons(&consumer), json!([["waited", 20 * MS]]));
    assert_eq!(consumer["waits"][0]["other"]["trace_id"], id(LAST).to_string());
}

#[tokio::test]
async fn call_is_ranked_against_the_preceding_hour_given_enough_calls() {
    let path = |minute: u64| {
        format!(
            "usual?service=shop&name=order&duration={}&before={}",
            99 * MS,
            minute * 60_000 * MS
        )
    };
    let expected = json!({"calls": 29, "faster": 29, "slower": 0, "median": 23 * MS});
    assert_eq!(get_json(&path(1_030), false).await, expected);
    assert_eq!(get_json(&path(1_010), false).await, Value::Null);
}

/// Builds one span per request, all with one name. Every third request is a checkout of 100 ms, the others take 10 ms.
fn handlers(requests: u16) -> Vec<Span> {
    let handler = |number: u16| {
        let start = 60_000_000 * MS + u64::from(number) * 500 * MS;
        let (route, duration) = if number.is_multiple_of(3) {
            ("/checkout", 100)
        } else {
            ("/", 10)
        };
        Span {
            trace_id: TraceId(u128::from(number).to_be_bytes()),
            kind: SpanKind::SERVER,
            end: UnixNanos(start + duration * MS),
            attributes: vec![Attribute::new("http.route", route)],
            ..span(1, None, start, "handler", "shop")
        }
    };
    (1..=requests).map(handler).collect()
}

#[tokio::test]
async fn spans_that_share_a_name_have_the_baseline_of_their_route() {
    // The larger number of calls is sampled.
    for requests in [90, 6_000] {
        let spans = handlers(requests);
        let last = spans.last().unwrap();
        let path = format!("/select/ui/unusual?trace_id={}", last.trace_id);
        let (_, body) = get_json_from(source_with(&spans).await, &path).await;
        assert_eq!((reasons(&body), &body["known_operations"]), (json!([]), &json!(1)));
        let path = format!(
            "/select/ui/usual?service=shop&name=handler&duration=1&before={}&trace_id={}&span_id={}",
            last.start.0, last.trace_id, last.span_id
        );
        let (_, rank) = get_json_from(source_with(&spans).await, &path).await;
        assert!(rank["median"].as_u64().unwrap().abs_diff(100 * MS) < 5 * MS, "{rank}");
        assert!(rank["calls"].as_u64().unwrap() < 1_500, "{rank}");
    }
}

#[tokio::test]
async fn outline_has_the_exception_and_the_repeated_statement() {
    let mut spans = request(LAST, (6, 20, "1"), false);
    spans[0].status_code = StatusCode::ERROR;
    spans[0].attributes = vec![
        Attribute::new("exception.type", "KeyError"),
        Attribute::new("exception.message", "'GBP'"),
    ];
    for (index, read) in spans[3..].iter_mut().enumerate() {
        let table = if index == 0 { "products" } else { "reviews" };
        let statement = format!("SELECT * FROM {table} WHERE id = {index}");
        read.attributes = vec![Attribute::new("db.statement", statement.as_str())];
    }
    let path = format!("/select/ui/outline?explain=1&trace_id={}", id(LAST));
    let (_, body) = get_json_from(source_with(&spans).await, &path).await;
    let trace = &body["traces"][0];
    assert_eq!(trace["explained"]["causes"][0]["error"], "KeyError: 'GBP'");
    assert_eq!(trace["groups"][0]["operation"], "SELECT * FROM reviews WHERE id = ?");
}

#[tokio::test]
async fn a_comparison_has_the_step_and_the_values_that_differ() {
    let values = |body: &Value| -> Value {
        let values = body["values"].as_array().unwrap().iter();
        values
            .map(|value| json!([value["key"], value["a"], value["b"], value["agreeing"]]))
            .collect()
    };
    let baseline = get_json(&format!("compare?a={}&b=usual", id(LAST)), false).await;
    let first = &baseline["steps"][baseline["by_difference"][0].as_u64().unwrap() as usize];
    assert_eq!(json!([first["name"], first["wait"]]), json!(["take", true]));
    let step = &baseline["steps"][baseline["by_difference"][1].as_u64().unwrap() as usize];
    let calls = json!([step["name"], step["a"]["calls"], step["b"]["calls"], baseline["others"]]);
    assert_eq!(calls, json!(["read", 40, 1, 20]));
    // Each request has a different user, so no user is the baseline value.
    assert_eq!(values(&baseline), json!([["service.version", "2", "1", 20]]));
    let two = get_json(&format!("compare?a={}&b={}", id(LAST), id(2)), false).await;
    assert_eq!(
        values(&two),
        json!([["service.version", "2", "1", 1], ["user", "30", "2", 1]])
    );
    for (a, b, missing) in [(id(99), "usual", "a"), (id(1), "ff", "b"), (id(1), "usual", "usual")] {
        assert_eq!(
            get_json(&format!("compare?a={a}&b={b}"), false).await,
            json!({"missing": missing})
        );
    }
}

async fn explain(change: Value) -> (u16, Value) {
    let mut outline = json!({
        "origin": "9000000000", "parent": [1, -1], "start": [0, 5 * MS], "duration": [MS, 3 * MS], "kind": [2, 3],
        "status": [2, 0], "name": [0, 0], "service": [0, 1], "names": ["get"], "services": ["cart", "shop"],
    });
    outline
        .as_object_mut()
        .unwrap()
        .extend(change.as_object().unwrap().clone());
    let request = Request::post("/select/ui/explain").body(Body::from(outline.to_string()));
    send_request(source_with(&[]).await, request.unwrap()).await
}

#[tokio::test]
async fn posted_attributes_decide_the_outcome_unless_the_status_is_set() {
    let inputs = json!([{"spans": [0, 1, 7], "attributes": {"http.status_code": "503"}}]);
    let (_, body) = explain(json!({"status": [0, 1], "outcome_inputs": inputs})).await;
    // The client span comes first.
    assert_eq!(body["traces"][0]["spans"]["failed"], json!([0, 1]), "{body}");
}

#[tokio::test]
async fn posted_outline_is_analyzed() {
    let (status, body) = explain(json!({})).await;
    assert_eq!(status, 200, "{body}");
    let trace = &body["traces"][0];
    let columns = ["id", "parent", "start", "moved", "covered", "passed"].map(|name| &trace["spans"][name]);
    let ids = ["0000000000000001", "0000000000000000"];
    assert_eq!(
        json!(columns),
        json!([ids, [-1, 0], [0, MS], [0, 6 * MS], [MS, 0], [MS, 0]])
    );
    assert_eq!(trace["start"], "9005000000");
    assert_eq!(reasons(&trace["explained"]), json!([["failed", null]]));
    for (change, expected) in [
        (json!({"start": [0]}), "start has 1 values, parent has 2"),
        (json!({"parent": [2, -1]}), "span 0 has parent 2, but there are only 2"),
        (json!({"name": [0, 1]}), "span 1 has name 1"),
        (json!({"origin": "soon"}), "origin: invalid digit"),
        (json!({"more": 1}), "unknown field `more`"),
    ] {
        let (status, body) = explain(change).await;
        assert!(status == 400 && body.as_str().unwrap().contains(expected), "{body}");
    }
}

#[tokio::test]
async fn a_comparison_counts_the_failed_calls_of_a_step() {
    let mut spans = request(1, (3, 1, "1"), false);
    spans[4].status_code = StatusCode::ERROR;
    let failed_span = spans[4].span_id.to_string();
    spans.extend(request(2, (3, 1, "1"), false));
    let path = format!("/select/ui/compare?a={}&b={}", id(1), id(2));
    let (_, body) = get_json_from(source_with(&spans).await, &path).await;
    let steps = body["steps"].as_array().unwrap();
    let read = steps.iter().find(|step| step["name"] == "read").unwrap();
    assert_eq!(
        json!([read["a"]["failed"], read["a"]["failed_span"], read["b"]["failed"]]),
        json!([1, failed_span, 0])
    );
}

#[tokio::test]
async fn find_has_the_same_result_for_a_stored_trace_and_a_file() {
    let otlp_span = |trace: u8, span: u8, name: &str| {
        let span_id = SpanId([span; 8]).to_string();
        json!({"traceId": id(trace).to_string(), "spanId": span_id, "name": name, "kind": 2, "startTimeUnixNano": "9"})
    };
    let spans = [otlp_span(7, 1, "order"), otlp_span(7, 2, "pay"), otlp_span(8, 3, "pay")];
    let file = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}).to_string();
    let other_trace = Span {
        trace_id: id(8),
        ..span(3, None, 9, "pay", "shop")
    };
    let stored = [
        span(1, None, 9, "order", "shop"),
        span(2, None, 9, "pay", "shop"),
        other_trace,
    ];
    for (query, expected) in [
        ("name:=pay", Ok(json!([{"id": "0202020202020202", "kind": 2}]))),
        ("name:=pay _time:1h", Ok(json!([]))),
        ("name:=pay | limit 1", Err("without pipes")),
        ("name:eq_field(kind)", Err("does not support")),
    ] {
        let path = format!("/select/ui/find?trace_id={}", id(7));
        let with_query = format!("{path}&query={}", query.replace(' ', "+").replace('|', "%7C"));
        for request in [
            Request::get(&with_query).body(Body::empty()),
            Request::post(&with_query).body(Body::from(file.clone())),
            Request::post(&path).body(Body::from(format!("{query:?}\n"))),
            Request::post(&path).body(Body::from(format!("{query:?}\n{file}"))),
        ] {
            let (status, body) = send_request(source_with(&stored).await, request.unwrap()).await;
            match &expected {
                Ok(spans) => assert_eq!(&body["spans"], spans, "{query}: {body}"),
                Err(text) => assert!(status == 400 && body.as_str().unwrap().contains(text), "{body}"),
            }
        }
    }
}

#[tokio::test]
async fn a_span_of_a_file_has_the_attributes_of_its_links() {
    let otlp_span = |trace: u8, span: u8| {
        let span_id = SpanId([span; 8]).to_string();
        let attribute = json!({"key": "reason", "value": {"stringValue": format!("{trace} {span}")}});
        let link = json!({"traceId": id(9).to_string(), "spanId": span_id, "attributes": [attribute]});
        json!({"traceId": id(trace).to_string(), "spanId": span_id, "startTimeUnixNano": "9", "links": [link]})
    };
    let spans = [otlp_span(7, 1), otlp_span(7, 2), otlp_span(8, 2)];
    let file = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}).to_string();
    let path = format!("/select/ui/spans?trace_id={}&span_id=0202020202020202", id(7));
    let request = Request::post(&path).body(Body::from(file)).unwrap();
    let (_, body) = send_request(source_with(&[]).await, request).await;
    let found = body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap();
    assert_eq!(found.len(), 1, "{body}");
    assert_eq!(found[0]["links"][0]["attributes"][0]["value"]["stringValue"], "7 2");
}
