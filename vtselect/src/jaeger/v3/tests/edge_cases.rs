//! Tests values that the latest Jaeger UI rejects, warnings on traces, and pretty-printing.

use super::*;
use common_model::span::SpanLink;
use common_model::value::AttrValue;

/// Values that OTLP allows but the Jaeger UI's schema does not.
fn unusual_values() -> Vec<Attribute> {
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

async fn get_trace(span: &Span) -> Value {
    let spans = vec![span.clone()];
    let path = format!("/api/v3/traces/{}", span.trace_id);
    let (status, response) = get_json(FixedSpanSource { spans, partial: false }, &path).await;
    assert_eq!(status, 200, "{response}");
    response
}

fn first_span(response: &Value) -> &Value {
    &response["result"]["resourceSpans"][0]["scopeSpans"][0]["spans"][0]
}

#[tokio::test]
async fn unusual_values_are_rendered_as_strings() {
    let link = SpanLink {
        trace_id: TraceId([9; 16]),
        ..SpanLink::default()
    };
    // A start time of 0 must not be omitted.
    let early = Span {
        trace_id: TraceId([1; 16]),
        attributes: unusual_values(),
        links: vec![link],
        ..Span::default()
    };
    let response = get_trace(&early).await;
    let span = first_span(&response);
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
async fn partial_trace_has_a_warning_on_its_root() {
    for params in ["", "?rawTraces=true"] {
        let source = FixedSpanSource {
            spans: some_spans(),
            partial: true,
        };
        let path = format!("/api/v3/traces/{}{params}", "01".repeat(16));
        let (status, response) = get_json(source, &path).await;
        let warning = json!([{"stringValue": "some of the stored spans cannot be read: the result may be incomplete"}]);
        let warnings = json!([{"key": "@jaeger@warnings", "value": {"arrayValue": {"values": warning}}}]);
        let spans = response["result"]["resourceSpans"].as_array().unwrap().iter();
        let mut spans = spans.flat_map(|resource| resource["scopeSpans"][0]["spans"].as_array().unwrap());
        let root = spans.find(|span| span["parentSpanId"].is_null()).unwrap();
        assert_eq!((status, &root["attributes"]), (200, &warnings), "{params}");
    }
}

#[tokio::test]
async fn traces_are_pretty_printed_on_request() {
    let response = async |params| {
        let spans = some_spans();
        let path = format!("/api/v3/traces/{}{params}", "01".repeat(16));
        get_bytes(FixedSpanSource { spans, partial: false }, &path).await.1
    };
    let [plain, pretty] = [response("").await, response("?prettyPrint=true").await];
    let lines = |body: &[u8]| body.iter().filter(|byte| **byte == b'\n').count();
    assert_eq!(lines(&plain), 0);
    assert!(lines(&pretty) > 20, "{}", String::from_utf8_lossy(&pretty));
    let [plain, pretty] = [plain, pretty].map(|body| serde_json::from_slice::<Value>(&body).unwrap());
    assert_eq!(plain, pretty);
}
