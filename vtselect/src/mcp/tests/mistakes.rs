//! Tests that the errors for invalid calls suggest valid ones.

use super::*;

/// Invalid filters, each of which is meant to match spans of the shop.
const INVALID_FILTERS: [&str; 18] = [
    "status = error",
    "{ status == error }",
    r#"{ status = "error" }"#,
    "{ resource.service.name = 'cart' }",
    r#"{ service.name = "cart" }"#,
    r#"{service="cart",span_name="load"}"#,
    "{ name = load and duration > 1 s }",
    "{ } | where duration > 1s",
    "{ status = error }[1h]",
    r#"{ span.customer in ("ann", "bob") }"#,
    r#"{ name like "%order%" }"#,
    r#"{ span.service.name = "cart" }"#,
    r#"{ span.custmer = "ann" }"#,
    r#"{ span.http.method = "POST" }"#,
    r#"{ span.http.response.status_code = "500" }"#,
    r#"{ resource.service.name = "Cart" && span.status = "error" }"#,
    r#"{ name = "POST /orders" } >> { status = error }"#,
    "{ http.status_code >= 500 }",
];
const INVALID_METRICS_QUERIES: [&str; 14] = [
    "{ status = error } | rate()[5m]",
    "{ status = error }[5m] | count_over_time()",
    "{ } | rate() where status = error",
    "{ } by (name) | rate()",
    "{ } | by (name) | rate()",
    "{ status = error } | count()",
    "{ } | count() by (service)",
    "{ } | duration",
    "{ } | avg(duration) by (name)",
    "{ } | quantile_over_time(0.99, duration)",
    "{ status = error }",
    r#"sum by (service) (rate(traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR"}[5m]))"#,
    "histogram_quantile(0.9, sum by (le) (rate(traces_spanmetrics_latency_bucket[5m])))",
    r#"{ resource.service = "cart" } | rate()"#,
];

/// Makes an invalid call, follows its suggestions, and returns the final response. It may take two corrections: one for
/// syntax and one for names.
async fn follow_corrections(shop: &McpTestClient, tool: &str, arguments: Value) -> String {
    let mut response = shop.call(tool, arguments).await;
    assert!(response.is_error, "{response:?}");
    for _ in 0..2 {
        if response.is_error {
            response = shop
                .follow_suggestion(&response.text)
                .await
                .unwrap_or_else(|| panic!("{response:?}"));
        }
    }
    assert!(!response.is_error, "{response:?}");
    response.text
}

#[tokio::test]
async fn invalid_queries_get_working_suggestions() {
    let shop = McpTestClient::new(shop_spans());
    for filter in INVALID_FILTERS {
        assert_contains_all(
            &follow_corrections(&shop, "find_traces", json!({"where": filter})).await,
            &["Next: explain_trace"],
        );
    }
    for query in INVALID_METRICS_QUERIES {
        let text = follow_corrections(&shop, "measure", json!({"traceql": query})).await;
        assert!(text.starts_with("Result"), "{text}");
    }
}

#[tokio::test]
async fn invalid_arguments_get_working_suggestions() {
    let shop = McpTestClient::new(shop_spans());
    for (tool, arguments, expected) in [
        ("explain_trace", json!({"traceId": "3c"}), "Slow: "),
        (
            "find_traces",
            json!({"query": "{ duration > 1s }", "service_name": "cart"}),
            "1 trace ",
        ),
        ("find_traces", json!({"where": "{ } | rate()"}), "Result"),
        ("find_problems", json!({"service": "carts"}), "1 problem "),
        ("show_calls", json!({"service": "fronts"}), "2 connections"),
        (
            "compare_spans",
            json!({"select": "duration > 1s"}),
            "No attribute value",
        ),
        ("measure", json!({"by": ["name", "span.costumer"]}), "Spans"),
        ("measure", json!({"step": "1s"}), "Spans"),
        ("list_attributes", json!({"name": "resource.customer"}), "3 values"),
        ("read_spans", json!({"trace_id": "3c", "span_ids": ["9"]}), "Slow: "),
    ] {
        let text = follow_corrections(&shop, tool, arguments).await;
        assert!(text.starts_with(expected), "{text}");
    }
}

#[tokio::test]
async fn uncorrectable_calls_get_descriptive_errors() {
    let shop = McpTestClient::new(shop_spans());
    for (tool, arguments, expected) in [
        ("explain_trace", json!({}), "trace_id is missing"),
        (
            "explain_trace",
            json!({"trace_id": "xyz"}),
            "trace_id: expected 1 to 32 hexadecimal digits",
        ),
        ("explain_trace", json!({"trace_id": "ffff"}), "Tenant 0:0 has no trace"),
        (
            "find_traces",
            json!({"limit": 31}),
            "limit: expected an integer from 1 to 30",
        ),
        ("find_traces", json!({"order": "oldest"}), "one of newest, slowest"),
        (
            "find_traces",
            json!({"slower_than": 500}),
            "slower_than: expected a duration with its unit",
        ),
        (
            "find_traces",
            json!({"start": "now", "end": "-1h"}),
            "must be before end",
        ),
        ("find_traces", json!({"where": "{ duration > }"}), "line 1, column 14"),
        (
            "find_problems",
            json!({"where": "{ } > { }"}),
            "use find_traces or measure",
        ),
        (
            "find_problems",
            json!({"colour": "red"}),
            "Valid arguments: service, where, start, end",
        ),
        (
            "measure",
            json!({"traceql": "{ } | rate()", "by": ["name"]}),
            "either traceql or by",
        ),
        (
            "read_spans",
            json!({"trace_id": "1", "span_ids": "1", "offset": 5}),
            "offset applies to a single value",
        ),
    ] {
        let response = shop.call(tool, arguments).await;
        assert!(response.is_error && response.text.contains(expected), "{response:?}");
    }
}

#[tokio::test]
async fn empty_results_are_explained() {
    let shop = McpTestClient::new(shop_spans());
    for (tool, arguments, expected) in [
        (
            "find_traces",
            json!({"service": "front", "operation": "load"}),
            "- name = \"load\": 120 spans",
        ),
        (
            "find_traces",
            json!({"where": r#"{ .service.version = "3" }"#}),
            r#"values: "1", "2""#,
        ),
        (
            "find_traces",
            json!({"where": "{ span.zzz = 1 }"}),
            "No span has this attribute.",
        ),
        (
            "compare_spans",
            json!({"select": "failed", "operation": "SELECT items"}),
            "None of the 120 spans failed",
        ),
        (
            "measure",
            json!({"traceql": "{ } | sum_over_time(genai:cost)"}),
            "returns no value",
        ),
        (
            "measure",
            json!({"traceql": "{ kind = client && status = error } | rate()"}),
            "returns 0 ",
        ),
        ("measure", json!({"service": "billing"}), r#"values: "cart", "front""#),
    ] {
        assert_contains_all(&shop.call_ok(tool, arguments).await, &[expected]);
    }
    let today = shop.call_ok("find_problems", json!({"start": "-1h"})).await;
    assert_contains_all(
        &today,
        &["There are no spans", "The newest span started at 2023-11-14T22:59:31Z"],
    );
    assert!(
        shop.follow_suggestion(&today)
            .await
            .unwrap()
            .text
            .starts_with("1 problem")
    );
    let empty = McpTestClient::new(Vec::new()).call_ok("show_calls", json!({})).await;
    assert_contains_all(&empty, &["Tenant 0:0 has no spans at any time"]);
}
