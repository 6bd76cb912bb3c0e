//! Tests with queries from existing Prometheus dashboards, alerts and query editors.

use super::*;
use crate::prometheus::response::render_success;
use common_plan::contract::QueryCaveats;
use common_plan::schedule::QueryThreadPool;
use vtselect_runner::query::QueryRunner;

#[tokio::test]
async fn legacy_collector_names_return_the_same_values() {
    let router = router().await;
    let cart_series = |value| [(json!({"service_name": "cart"}), value)];
    for calls in ["calls", "calls_total", "traces_span_metrics_calls_total"] {
        let rate = format!(r#"sum by (service_name) (increase({calls}{{service_name=~"cart"}}[1h]))"#);
        assert_series(&router, &rate, &cart_series(120.0)).await;
    }
    for (duration, slowest) in [
        ("duration", 60.0),
        ("duration_milliseconds", 60.0),
        ("duration_seconds", 0.06),
    ] {
        let increase =
            |suffix: &str| format!(r#"increase({duration}_{suffix}{{service_name="cart", span_name="Cart.Get"}}[1h])"#);
        let quantile = format!(
            "histogram_quantile(1, sum by (service_name, le) ({}))",
            increase("bucket")
        );
        assert_series(&router, &quantile, &cart_series(slowest)).await;
        let mean = format!(
            "sum by (service_name) ({}) / sum by (service_name) ({})",
            increase("sum"),
            increase("count")
        );
        assert_series(&router, &mean, &cart_series(slowest * 61.0 / 120.0)).await;
    }
    // Legacy names are not advertised, and patterns do not match them, so no span is counted twice.
    let names = fetch_data(&router, "label/__name__/values", &[]).await;
    assert!(!names.as_array().unwrap().contains(&json!("calls_total")), "{names}");
    let count = r#"count(count by (__name__) ({__name__=~".*calls_total"}))"#;
    assert_series(&router, count, &[(json!({}), 2.0)]).await;
    let start = START.to_string();
    let suffix = END.to_string();
    let params = [("match[]", "calls_total"), ("start", &start), ("end", &suffix)];
    let services = fetch_data(&router, "label/service_name/values", &params).await;
    assert_eq!(services, json!(["cart", "shop"]));
    let metadata = fetch_data(&router, "metadata", &[("metric", "calls_total")]).await;
    assert_eq!(metadata["calls_total"][0]["type"], "counter");
}

#[tokio::test]
async fn dashboard_variable_matchers_select_the_right_spans() {
    let router = router().await;
    let calls = |condition: &str| format!("sum(increase(traces_spanmetrics_calls_total{{{condition}}}[1h]))");
    for (condition, count) in [
        (r#"service=~"cart""#, 120.0),
        (r#"service=~"(cart|shop)""#, 240.0),
        (r#"service=~"car""#, 0.0),
        (r#"service=~"car.*""#, 120.0),
        (r#"service=~".*""#, 240.0),
        (r#"service=~".+""#, 240.0),
        (r#"service!~"cart|x""#, 120.0),
        (r#"span_name=~"GET /a\\.b|HGET""#, 120.0),
        (r#"span_kind=~"SPAN_KIND_SERVER|SPAN_KIND_INTERNAL""#, 120.0),
        (r#"status_code=~"STATUS_CODE_(OK|ERROR)""#, 10.0),
        (r#"http_route=~"/cart/{id}|/x""#, 60.0),
        (r#"http_route!="""#, 60.0),
        (r#"http_route="""#, 180.0),
        (r#"http_route!="/cart/{id}""#, 180.0),
        (r#"nobody_has_it="x""#, 0.0),
        (r#"nobody_has_it="""#, 240.0),
    ] {
        let expected = [(json!({}), count)];
        let expected = expected.get(..usize::from(count > 0.0)).unwrap();
        assert_series(&router, &calls(condition), expected).await;
    }
}

#[tokio::test]
async fn custom_graph_and_alert_queries() {
    let router = router().await;
    let edges = r#"sum by (client, server) (increase(traces_service_graph_request_total{client="shop"}[1h]))"#;
    assert_series(
        &router,
        &format!(r#"label_join({edges}, "id", "-", "client", "server")"#),
        &[(json!({"client": "shop", "server": "cart", "id": "shop-cart"}), 60.0)],
    )
    .await;
    let routes = r#"sum by (page) (label_replace(increase(traces_spanmetrics_calls_total{service="cart"}[1h]),
        "page", "$1", "http_route", "/([a-z]+).*"))"#;
    assert_series(&router, routes, &[(json!({"page": "cart"}), 60.0), (json!({}), 60.0)]).await;
    let slow = r#"histogram_quantile(1, sum without (span_name, span_kind, status_code)
        (rate(traces_spanmetrics_latency_bucket{service="cart"}[1h])))"#;
    assert_series(&router, slow, &[(json!({"service": "cart"}), 0.06)]).await;
    let peak = r#"max_over_time(sum(increase(traces_spanmetrics_calls_total{span_name="Cart.Get"}[10m]))[30m:10m])"#;
    assert_series(&router, peak, &[(json!({}), 10.0)]).await;
    let irate = r#"sum(irate(traces_spanmetrics_calls_total{span_name="Cart.Get"}[5m]))"#;
    assert_series(&router, irate, &[(json!({}), 1.0 / 60.0)]).await;
    let pinned = r#"sum(increase(traces_spanmetrics_calls_total{span_name="Cart.Get"}[10m] @ 1755850200))"#;
    assert_series(&router, pinned, &[(json!({}), 10.0)]).await;
}

#[tokio::test]
async fn absent_agrees_in_instant_and_range_queries() {
    let router = router().await;
    let later = END + 600;
    for (query, labels) in [
        (
            r#"absent(rate(traces_spanmetrics_calls_total{service="cart"}[5m]))"#,
            json!({"service": "cart"}),
        ),
        (r#"absent(sum(rate(traces_spanmetrics_latency_bucket[5m])))"#, json!({})),
        (
            r#"absent_over_time(traces_spanmetrics_calls_total{service="cart"}[5m])"#,
            json!({"service": "cart"}),
        ),
    ] {
        assert_series(&router, query, &[]).await;
        let params_at = |time: u64| [("query", query.to_owned()), ("time", time.to_string())];
        let now = params_at(later);
        let now: Vec<(&str, &str)> = now.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let alert = fetch_data(&router, "query", &now).await;
        assert_eq!(
            alert["result"],
            json!([{"metric": labels, "value": [later, "1"]}]),
            "{query}"
        );
        let start = END.to_string();
        let end = later.to_string();
        let range = [("query", query), ("start", &start), ("end", &end), ("step", "600")];
        let chart = fetch_data(&router, "query_range", &range).await;
        assert_eq!(
            chart["result"],
            json!([{"metric": labels, "values": [[later, "1"]]}]),
            "{query}"
        );
    }
}

#[tokio::test]
async fn labels_endpoint_respects_the_selector() {
    let router = router().await;
    let start = START.to_string();
    let end = END.to_string();
    let labels = |selector: &'static str| {
        let router = router.clone();
        let start = start.clone();
        let end = end.clone();
        async move {
            let params = [("match[]", selector), ("start", &start), ("end", &end)];
            fetch_data(&router, "labels", &params).await
        }
    };
    assert_eq!(
        labels(r#"traces_spanmetrics_calls_total{service="shop"}"#).await,
        json!([
            "__name__",
            "k8s_pod_name",
            "service",
            "service_name",
            "span_kind",
            "span_name",
            "status_code"
        ])
    );
    let found = labels(r#"traces_spanmetrics_calls_total{service="cart"}"#).await;
    assert!(found.as_array().unwrap().contains(&json!("http_route")), "{found}");
    assert_eq!(
        labels(r#"traces_spanmetrics_calls_total{service="x"}"#).await,
        json!([])
    );
}

#[tokio::test]
async fn health_and_format_query_endpoints() {
    let router = router().await;
    let request = Request::get("/select/prometheus/-/healthy").body(Body::empty());
    let response = router.clone().oneshot(request.unwrap()).await.unwrap();
    assert_eq!(response.status(), 200);
    for (query, formatted) in [
        ("sum(rate(calls[5m]))by(a)", "sum by (a) (rate(calls[5m]))"),
        ("1+1", "1 + 1"),
        (r#"calls{a=~"x\\.y"}"#, r#"calls{a=~"x\\.y"}"#),
    ] {
        assert_eq!(
            fetch_data(&router, "format_query", &[("query", query)]).await,
            formatted
        );
    }
    assert_eq!(
        send_request(&router, "format_query", &[("query", "sum(")], false)
            .await
            .0,
        400
    );
}

#[test]
fn a_query_that_formatting_would_make_too_long_stays_unchanged() {
    let query = format!("calls{{a=`{}`}}", "\t".repeat(65_000));
    assert!(crate::prometheus::parser::prettify_query(&query).unwrap() == query);
}

#[tokio::test]
async fn partial_responses_have_a_warning_and_is_partial() {
    for partial in [false, true] {
        let caveats = QueryCaveats::default();
        if partial {
            caveats.mark_partial();
        }
        let pool = QueryThreadPool::new("test", 1).unwrap();
        let runner = QueryRunner::new(
            SelectConfig::default().runner_options(),
            Arc::new(MemoryStore::new()),
            pool.into(),
        );
        let renderer = runner.renderer(Default::default());
        let response = render_success(renderer, &caveats, |out| out.append(b"[]")).await;
        let body = response.unwrap().into_body();
        let response: Value = serde_json::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap();
        assert_eq!(response["isPartial"].as_bool(), partial.then_some(true));
        assert_eq!(response["warnings"].as_array().map(Vec::len), partial.then_some(1));
        assert_eq!(
            (&response["status"], &response["data"]),
            (&json!("success"), &json!([]))
        );
    }
}
