//! What becomes of values that Jaeger's newest web interface refuses, and how traces say more than their spans.

use super::*;
use common::span::Link;
use common::value::AttrValue;

/// Values that OTLP allows, and the schema does not.
fn odd_values() -> Vec<Attribute> {
    let inner = vec![
        AttrValue::Empty,
        "a".into(),
        f64::NAN.into(),
        AttrValue::Array(Vec::new()),
    ];
    let map = vec![Attribute::new("none", AttrValue::Empty), Attribute::new("", 1i64)];
    vec![
        Attribute::new("none", AttrValue::Empty),
        Attribute::new("nan", f64::NAN),
        Attribute::new("infinite", f64::INFINITY),
        Attribute::new("list", AttrValue::Array(inner)),
        Attribute::new("map", AttrValue::Map(map)),
        Attribute::new("", "without a key"),
    ]
}

async fn trace_of(span: &Span) -> Value {
    let spans = vec![span.clone()];
    let path = format!("/api/v3/traces/{}", span.trace_id);
    let (status, answer) = ask(Few { spans, away: false }, &path).await;
    assert_eq!(status, 200, "{answer}");
    answer
}

fn first_span(answer: &Value) -> &Value {
    &answer["result"]["resourceSpans"][0]["scopeSpans"][0]["spans"][0]
}

#[tokio::test]
async fn odd_values_are_shown_as_texts() {
    let link = Link {
        trace_id: TraceId([9; 16]),
        ..Link::default()
    };
    // Its time is the first there is, and no reason to leave it out.
    let early = Span {
        trace_id: TraceId([1; 16]),
        attributes: odd_values(),
        links: vec![link],
        ..Span::default()
    };
    let answer = trace_of(&early).await;
    let span = first_span(&answer);
    let text = |text: &str| json!({"stringValue": text});
    let list = json!([text(""), text("a"), text("NaN"), {"arrayValue": {}}]);
    let map = json!([{"key": "none", "value": text("")}, {"key": "", "value": {"intValue": "1"}}]);
    let attributes = json!([
        {"key": "", "value": text("without a key")},
        {"key": "infinite", "value": text("Infinity")},
        {"key": "list", "value": {"arrayValue": {"values": list}}},
        {"key": "map", "value": {"kvlistValue": {"values": map}}},
        {"key": "nan", "value": text("NaN")},
        {"key": "none", "value": text("")},
    ]);
    assert_eq!(span["attributes"], attributes);
    assert_eq!(span["startTimeUnixNano"], "0");
    assert_eq!(
        span["links"],
        json!([{"traceId": "09".repeat(16), "spanId": "0".repeat(16)}])
    );
}

#[tokio::test]
async fn a_trace_says_that_spans_may_be_missing() {
    for params in ["", "?rawTraces=true"] {
        let source = Few {
            spans: some_spans(),
            away: true,
        };
        let path = format!("/api/v3/traces/{}{params}", "01".repeat(16));
        let (status, answer) = ask(source, &path).await;
        let warning = json!([{"stringValue": "some of the stored spans cannot be read: the result may be incomplete"}]);
        let warnings = json!([{"key": "@jaeger@warnings", "value": {"arrayValue": {"values": warning}}}]);
        let spans = answer["result"]["resourceSpans"].as_array().unwrap().iter();
        let mut spans = spans.flat_map(|of| of["scopeSpans"][0]["spans"].as_array().unwrap());
        let root = spans.find(|span| span["parentSpanId"].is_null()).unwrap();
        assert_eq!((status, &root["attributes"]), (200, &warnings), "{params}");
    }
}

#[tokio::test]
async fn traces_are_indented_where_that_is_asked_for() {
    let answer = async |params| {
        let spans = some_spans();
        let path = format!("/api/v3/traces/{}{params}", "01".repeat(16));
        body(Few { spans, away: false }, &path).await.1
    };
    let [plain, pretty] = [answer("").await, answer("?prettyPrint=true").await];
    let lines = |body: &[u8]| body.iter().filter(|byte| **byte == b'\n').count();
    assert_eq!(lines(&plain), 0);
    assert!(lines(&pretty) > 20, "{}", String::from_utf8_lossy(&pretty));
    let [plain, pretty] = [plain, pretty].map(|body| serde_json::from_slice::<Value>(&body).unwrap());
    assert_eq!(plain, pretty);
}
