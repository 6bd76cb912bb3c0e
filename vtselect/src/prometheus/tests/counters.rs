//! Tests of expressions that treat a plain selector as a counter.

use super::*;

/// `shop` has had a request per minute for three hours. `new` had its first two just before `END`, `rare` had one then and
/// one at the beginning, and `gone` only one 90 minutes earlier. Each takes 100 ms.
async fn counter_router() -> Router {
    let others = [("new", 178), ("new", 179), ("rare", 0), ("rare", 179), ("gone", 90)];
    let requests = (0..180).map(|minute| ("shop", minute)).chain(others);
    let request = |((service, minute), number)| {
        let span = span(minute, (number, 0), service, "get", SpanKind::SERVER, 100);
        let shift = Duration::from_secs(7_200);
        Span {
            start: span.start.saturating_sub(shift),
            end: span.end.saturating_sub(shift),
            ..span
        }
    };
    router_with(&requests.zip(1..=u8::MAX).map(request).collect::<Vec<_>>()).await
}

fn for_service(query: &str, service: &str) -> String {
    let selector = |name: &str| format!(r#"traces_spanmetrics_{name}{{service="{service}"}}"#);
    query
        .replace('X', &selector("calls_total"))
        .replace('S', &selector("latency_sum"))
        .replace('B', &selector("latency_bucket"))
        .replace('H', &selector("latency"))
}

#[tokio::test]
async fn differences_are_those_of_a_counter_in_instant_and_range_queries() {
    let router = counter_router().await;
    for (query, expected) in [
        ("X - X offset 5m", 5.0),
        ("sum(X) - sum(X offset 2h)", 120.0),
        ("sum by (k8s_pod_name) (X - X offset 90m)", 90.0),
        ("X - (X offset 5m or X * 0)", 5.0),
        ("(sum(X) or vector(0)) - (sum(X offset 5m) or vector(0))", 5.0),
        ("-X offset 7m + X offset 2m", 5.0),
        ("X > bool X offset 5m", 1.0),
        ("(S - S offset 5m) / (X - X offset 5m)", 0.1),
        ("histogram_count(H - H offset 5m)", 5.0),
        ("max_over_time(X[10m]) - min_over_time(X[10m])", 10.0),
        ("X - min_over_time(X[10m] offset 5m)", 15.0),
        ("X - avg_over_time(X[5m])", 2.0),
        ("max_over_time(sum(X)[10m:1m]) - min_over_time(sum(X)[10m:1m])", 9.0),
        ("2 * X - X offset 5m * 2", 10.0),
        ("X < bool X offset 5m + 3", 0.0),
        ("last_over_time(X[2m]) - last_over_time(X[2m] offset 30m)", 30.0),
        ("max_over_time((X - X offset 5m)[30m:])", 5.0),
        ("delta(X[5m])", 5.0),
        ("deriv(X[5m])", 1.0 / 60.0),
        ("resets(X[5m])", 0.0),
        ("predict_linear(X[10m], 3600) - X", 60.0),
        ("rate(sum(X)[5m:])", 1.0 / 60.0),
        ("increase(X[1h:1m])", 60.0),
        ("count by (service) (count_over_time(X[1h]))", 1.0),
        // These compare no counter across time, so they count the last hour.
        ("X", 60.0),
        ("X offset 5m + X offset 5m", 120.0),
        ("X and X offset 5m", 60.0),
    ] {
        for step_count in [1, 4] {
            let expected = vec![expected; step_count];
            assert_values(&router, &for_service(query, "shop"), step_count, &expected, None).await;
        }
    }
    let pinned = for_service("X @ end() - X @ start()", "shop");
    assert_values(&router, &pinned, 4, &[3.0; 4], None).await;
}

#[tokio::test]
async fn series_that_begin_pause_or_end() {
    let router = counter_router().await;
    for (query, service, expected) in [
        ("X - X offset 5m", "new", &[0.0, 1.0, 2.0][..]),
        ("X - X offset 5m", "rare", &[0.0, 0.0, 1.0]),
        ("sum by (k8s_pod_name) (X - X offset 5m)", "rare", &[0.0, 0.0, 1.0]),
        ("X - X offset 5m", "gone", &[0.0; 3]),
        ("sum(X) - sum(X offset 1d)", "shop", &[178.0, 179.0, 180.0]),
        ("X - (X offset 5m or X * 0)", "new", &[1.0, 2.0]),
        ("X - min_over_time(X[5m])", "new", &[0.0, 1.0, 2.0]),
        ("X unless X offset 5m", "new", &[1.0, 2.0]),
        ("X unless X offset 5m", "rare", &[]),
        ("X > X offset 5m", "gone", &[]),
        ("X offset 1h unless X", "gone", &[1.0; 3]),
    ] {
        let query = for_service(query, service);
        assert_values(&router, &query, 3, expected, None).await;
        assert_values(&router, &query, 1, expected.last().copied().as_slice(), None).await;
    }
}

#[tokio::test]
async fn results_that_a_scraped_counter_may_not_have_carry_a_warning() {
    let router = counter_router().await;
    for (query, expected, warning) in [
        ("X > X offset 5m", &[180.0][..], "absolute value"),
        ("max_over_time(X[5m]) > 10000", &[], "absolute value"),
        ("predict_linear(X[10m], 600)", &[190.0], "absolute value"),
        ("changes(X[5m])", &[4.0], "scrape interval"),
        ("idelta(X[5m])", &[1.0], "scrape interval"),
        ("count_over_time(X[1h])", &[60.0], "scrape interval"),
        (
            "histogram_quantile(0.5, sum by (le) (B - B offset 5m))",
            &[0.096],
            "interpolated",
        ),
        (
            "histogram_quantile(0.5, sum(H) - on () sum(H offset 5m))",
            &[0.096],
            "interpolated",
        ),
    ] {
        assert_values(&router, &for_service(query, "shop"), 1, expected, Some(warning)).await;
    }
}

#[tokio::test]
async fn selectors_count_an_hour_unless_the_origin_cancels_out() {
    let router = counter_router().await;
    for (query, expected) in [
        ("X / X offset 1h", 1.0),
        ("X + X offset 1h", 120.0),
        ("X > 1.5 * X offset 150m", 60.0),
        ("X offset 150m < 0.6 * X", 30.0),
        ("(X - X offset 150m) / X offset 150m", 1.0),
        ("avg_over_time(X[30m:5m])", 60.0),
        ("X / avg_over_time(X[30m:5m])", 1.0),
        ("X >= X offset 1h", 60.0),
    ] {
        assert_values(
            &router,
            &for_service(query, "shop"),
            1,
            &[expected],
            Some("hour before"),
        )
        .await;
    }
}

#[tokio::test]
async fn gauges_do_not_accumulate() {
    let query = r#"max_over_time(traces_target_info{job="shop"}[10m])"#;
    assert_values(&counter_router().await, query, 2, &[1.0; 2], None).await;
}

#[tokio::test]
async fn nested_counter_expressions_are_limited() {
    let nest = |inner: String, _| format!("count({inner} + calls - calls offset 1m)");
    let query = (0..16).fold("calls".to_owned(), nest);
    let (status, response) = send_request(&router().await, "query", &[("query", &query)], true).await;
    assert_eq!(status, 400);
    assert!(response.to_string().contains("too many nested"), "{response}");
}
