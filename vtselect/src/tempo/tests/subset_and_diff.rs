//! Tests of fetching a subset of a trace, and of comparing two traces.

use super::*;

#[tokio::test]
async fn trace_subset_includes_requested_ancestors_and_descendants() {
    let router = router().await;
    for (params, spans) in [
        ("", 1),
        // Grafana always sends this parameter.
        ("&span_pruning=true", 1),
        ("&match_depth=1", 2),
        ("&keep_hierarchy=true", 2),
        ("&keep_hierarchy=true&ancestor_depth=0", 1),
        ("&keep_hierarchy=true&match_depth=-1", 3),
    ] {
        let path = format!("/api/v2/traces/{TRACE_ID}?q=%7Bkind%3Dclient%7D{params}");
        let (_, body) = get_bytes(&router, &path, "application/protobuf").await;
        let response = <crate::tempo::message::TraceByIdResponse as prost::Message>::decode(&*body).unwrap();
        assert_eq!(
            decode::spans(&response.trace.unwrap()).unwrap().len(),
            spans,
            "{params}"
        );
    }
    let (_, llm_json) = get_bytes(
        &router,
        &format!("/api/v2/traces/{TRACE_ID}"),
        "application/vnd.grafana.llm",
    )
    .await;
    let llm_json: Value = serde_json::from_slice(&llm_json).unwrap();
    let service = &llm_json["trace"]["services"][1];
    assert_eq!(
        (&service["serviceName"], &service["scopes"][0]["spans"][0]["durationMs"]),
        (&json!("cart"), &json!(120))
    );
}

#[tokio::test]
async fn two_traces_are_compared() {
    let start = UnixNanos::now().0 - 60_000 * MILLI;
    let mut spans = cart_trace(start);
    let mut other = cart_trace(start);
    other.pop();
    other[1].end = UnixNanos(other[1].end.0 + 400 * MILLI);
    other[1].attributes.clear();
    other.iter_mut().for_each(|span| span.trace_id = TraceId([5; 16]));
    spans.extend(other);
    let router = apis_with_spans(&spans).await.http;
    let request_diff = async |format: &str| {
        let body = json!({"base": {"traceId": TRACE_ID}, "compare": {"traceId": TraceId([5; 16]).to_string()}, "format": format});
        let request = Request::post("/select/tempo/api/v2/traces/diff").body(Body::from(body.to_string()));
        let response = router.clone().oneshot(request.unwrap()).await.unwrap();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        serde_json::from_slice::<Value>(&body).unwrap()
    };
    let patch = request_diff("trace-patch-v0").await;
    let stats = &patch["stats"];
    assert_eq!(
        [
            &stats["matchedSpans"],
            &stats["modifiedSpans"],
            &stats["removedSpans"],
            &stats["addedSpans"]
        ],
        [&json!(2), &json!(1), &json!(1), &json!(0)]
    );
    assert_eq!(patch["removed"][0]["span"]["path"], json!([0, 0, 0]));
    assert_eq!(
        patch["modified"][0]["changes"],
        json!([
            {"op": "modify", "target": {"type": "field", "name": "duration_nanos"}, "before": 150 * MILLI, "after": 550 * MILLI},
            {"op": "remove", "target": {"type": "attribute", "scope": "span", "key": "ratio"}, "before": 0.25, "after": null},
        ])
    );
    let both = request_diff("trace-summary-v0-composed").await;
    assert_eq!(both["summary"]["signals"]["traceLatency"], "increased");
    assert_eq!(both["summary"]["changedServices"], json!(["cart", "frontend"]));
    assert_eq!(both["patch"], patch);
}
