//! Queries that people bring along from Prometheus: in dashboards, alerts and editors.

use super::*;
use crate::prometheus::response::success;

#[tokio::test]
async fn older_names_of_the_collector_count_the_same() {
    let router = router().await;
    let of_cart = |value| [(json!({"service_name": "cart"}), value)];
    for calls in ["calls", "calls_total", "traces_span_metrics_calls_total"] {
        let rate = format!(r#"sum by (service_name) (increase({calls}{{service_name=~"cart"}}[1h]))"#);
        check(&router, &rate, &of_cart(120.0)).await;
    }
    for (duration, slowest) in [
        ("duration", 60.0),
        ("duration_milliseconds", 60.0),
        ("duration_seconds", 0.06),
    ] {
        let of = |end: &str| format!(r#"increase({duration}_{end}{{service_name="cart", span_name="Cart.Get"}}[1h])"#);
        let quantile = format!("histogram_quantile(1, sum by (service_name, le) ({}))", of("bucket"));
        check(&router, &quantile, &of_cart(slowest)).await;
        let mean = format!(
            "sum by (service_name) ({}) / sum by (service_name) ({})",
            of("sum"),
            of("count")
        );
        check(&router, &mean, &of_cart(slowest * 61.0 / 120.0)).await;
    }
    // They are not offered, and no pattern counts spans twice.
    let names = data(&router, "label/__name__/values", &[]).await;
    assert!(!names.as_array().unwrap().contains(&json!("calls_total")), "{names}");
    let count = r#"count(count by (__name__) ({__name__=~".*calls_total"}))"#;
    check(&router, count, &[(json!({}), 2.0)]).await;
    let (start, end) = (START.to_string(), END.to_string());
    let params = [("match[]", "calls_total"), ("start", &start), ("end", &end)];
    let services = data(&router, "label/service_name/values", &params).await;
    assert_eq!(services, json!(["cart", "shop"]));
    let known = data(&router, "metadata", &[("metric", "calls_total")]).await;
    assert_eq!(known["calls_total"][0]["type"], "counter");
}

#[tokio::test]
async fn variables_of_dashboards_select_what_they_say() {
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
        check(&router, &calls(condition), expected).await;
    }
}

#[tokio::test]
async fn graphs_and_alerts_of_ones_own() {
    let router = router().await;
    let edges = r#"sum by (client, server) (increase(traces_service_graph_request_total{client="shop"}[1h]))"#;
    check(
        &router,
        &format!(r#"label_join({edges}, "id", "-", "client", "server")"#),
        &[(json!({"client": "shop", "server": "cart", "id": "shop-cart"}), 60.0)],
    )
    .await;
    let routes = r#"sum by (page) (label_replace(increase(traces_spanmetrics_calls_total{service="cart"}[1h]),
        "page", "$1", "http_route", "/([a-z]+).*"))"#;
    check(&router, routes, &[(json!({"page": "cart"}), 60.0), (json!({}), 60.0)]).await;
    let slow = r#"histogram_quantile(1, sum without (span_name, span_kind, status_code)
        (rate(traces_spanmetrics_latency_bucket{service="cart"}[1h])))"#;
    check(&router, slow, &[(json!({"service": "cart"}), 0.06)]).await;
    let most = r#"max_over_time(sum(increase(traces_spanmetrics_calls_total{span_name="Cart.Get"}[10m]))[30m:10m])"#;
    check(&router, most, &[(json!({}), 10.0)]).await;
    let irate = r#"sum(irate(traces_spanmetrics_calls_total{span_name="Cart.Get"}[5m]))"#;
    check(&router, irate, &[(json!({}), 1.0 / 60.0)]).await;
    let then = r#"sum(increase(traces_spanmetrics_calls_total{span_name="Cart.Get"}[10m] @ 1755850200))"#;
    check(&router, then, &[(json!({}), 10.0)]).await;
}

#[tokio::test]
async fn silence_is_the_same_in_alerts_and_charts() {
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
        check(&router, query, &[]).await;
        let at = |time: u64| [("query", query.to_owned()), ("time", time.to_string())];
        let now = at(later);
        let now: Vec<(&str, &str)> = now.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let alert = data(&router, "query", &now).await;
        assert_eq!(
            alert["result"],
            json!([{"metric": labels, "value": [later, "1"]}]),
            "{query}"
        );
        let (start, end) = (END.to_string(), later.to_string());
        let range = [("query", query), ("start", &start), ("end", &end), ("step", "600")];
        let chart = data(&router, "query_range", &range).await;
        assert_eq!(
            chart["result"],
            json!([{"metric": labels, "values": [[later, "1"]]}]),
            "{query}"
        );
    }
}

#[tokio::test]
async fn editors_offer_the_labels_of_what_is_selected() {
    let router = router().await;
    let (start, end) = (START.to_string(), END.to_string());
    let labels = |selector: &'static str| {
        let (router, start, end) = (router.clone(), start.clone(), end.clone());
        async move {
            let params = [("match[]", selector), ("start", &start), ("end", &end)];
            data(&router, "labels", &params).await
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
async fn clients_ask_whether_somebody_is_there() {
    let router = router().await;
    let request = Request::get("/select/prometheus/-/healthy").body(Body::empty());
    let response = router.clone().oneshot(request.unwrap()).await.unwrap();
    assert_eq!(response.status(), 200);
    for (query, formatted) in [
        ("sum(rate(calls[5m]))by(a)", "sum by (a) (rate(calls[5m]))"),
        ("1+1", "1 + 1"),
        (r#"calls{a=~"x\\.y"}"#, r#"calls{a=~"x\\.y"}"#),
    ] {
        assert_eq!(data(&router, "format_query", &[("query", query)]).await, formatted);
    }
    assert_eq!(ask(&router, "format_query", &[("query", "sum(")], false).await.0, 400);
}

#[tokio::test]
async fn answers_in_part_say_so_to_people_and_to_vmalert() {
    for partial in [false, true] {
        let body = success(partial, |out| out.extend_from_slice(b"[]")).into_body();
        let answer: Value = serde_json::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap();
        assert_eq!(answer["isPartial"].as_bool(), partial.then_some(true));
        assert_eq!(answer["warnings"].as_array().map(Vec::len), partial.then_some(1));
        assert_eq!((&answer["status"], &answer["data"]), (&json!("success"), &json!([])));
    }
}
