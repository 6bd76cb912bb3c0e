//! Tests of the discovery and exemplar endpoints, and of request parsing.

use super::*;

#[tokio::test]
async fn discovery_endpoints_and_exemplars() {
    let router = router().await;
    let start = START.to_string();
    let bound = END.to_string();
    let within = |name, value| [(name, value), ("start", start.as_str()), ("end", bound.as_str())];
    let family = r#"{__name__=~"traces_service_graph_request_total|traces_spanmetrics_calls_total"}"#;
    let labels = fetch_data(&router, "labels", &within("match[]", family)).await;
    for label in [
        "client",
        "server",
        "service",
        "http_route",
        "server_http_route",
        "__name__",
    ] {
        assert!(labels.as_array().unwrap().contains(&json!(label)), "{label}: {labels}");
    }
    assert_eq!(
        fetch_data(&router, "label/client/values", &within("x", "")).await,
        json!(["cart", "shop", "user"])
    );
    let values = fetch_data(
        &router,
        "label/span_name/values",
        &within("match[]", r#"traces_spanmetrics_calls_total{service="cart"}"#),
    )
    .await;
    assert_eq!(values, json!(["Cart.Get", "HGET"]));
    // The user has chosen a label before choosing a metric.
    let cart_params = within("match[]", r#"{service="cart"}"#);
    let values = fetch_data(&router, "label/span_name/values", &cart_params).await;
    assert_eq!(values, json!(["Cart.Get", "HGET"]));
    let names = fetch_data(&router, "label/__name__/values", &cart_params).await;
    let suffixes = ["calls_total", "latency_bucket", "latency_count", "latency_sum"];
    assert_eq!(names, json!(suffixes.map(|name| format!("traces_spanmetrics_{name}"))));
    let labels = fetch_data(&router, "labels", &cart_params).await;
    assert!(labels.as_array().unwrap().contains(&json!("http_route")), "{labels}");
    let found = fetch_data(
        &router,
        "series",
        &within("match[]", r#"{client="shop",server_http_route!=""}"#),
    )
    .await;
    let found = found.as_array().unwrap();
    assert!(
        found.len() > 10 && found.iter().all(|series| series["server"] == "cart"),
        "{found:?}"
    );
    let shop_params = within("match[]", r#"traces_spanmetrics_calls_total{service="shop"}"#);
    let twice = [&shop_params[..], &shop_params[..1]].concat();
    assert_eq!(
        fetch_data(&router, "series", &twice).await,
        fetch_data(&router, "series", &shop_params).await
    );
    let all_bounds = fetch_data(&router, "label/le/values", &[]).await;
    let latency_bounds = fetch_data(
        &router,
        "label/le/values",
        &within("match[]", "traces_spanmetrics_latency_bucket"),
    )
    .await;
    for bound in latency_bounds.as_array().unwrap() {
        assert!(all_bounds.as_array().unwrap().contains(bound), "{bound}: {all_bounds}");
    }
    assert!(
        latency_bounds.as_array().unwrap().contains(&json!("+Inf")),
        "{latency_bounds}"
    );
    let names = fetch_data(&router, "label/__name__/values", &[]).await;
    assert!(names.as_array().unwrap().len() > 20);
    let latency = "traces_spanmetrics_latency";
    let all = fetch_data(&router, "metadata", &[]).await;
    assert_eq!(all[latency][0]["type"], "histogram");
    let one = fetch_data(&router, "metadata", &[("metric", latency)]).await;
    assert_eq!(one, json!({latency: all[latency]}));
    let some = fetch_data(&router, "metadata", &[("limit", "2")]).await;
    assert_eq!(some.as_object().unwrap().len(), 2, "{some}");
    let calls = [
        ("query", "traces_spanmetrics_calls_total"),
        ("time", &bound),
        ("limit", "2"),
    ];
    assert_eq!(
        fetch_data(&router, "query", &calls).await["result"]
            .as_array()
            .unwrap()
            .len(),
        2
    );

    let rate = r#"sum(rate(traces_spanmetrics_calls_total{span_name="Cart.Get"}[5m]))"#;
    let found = fetch_data(&router, "query_exemplars", &within("query", rate)).await;
    let exemplars = found[0]["exemplars"].as_array().unwrap();
    assert!(exemplars.len() >= 40, "{found}");
    let slowest = exemplars.iter().find(|exemplar| exemplar["value"] == "0.06").unwrap();
    assert_eq!(slowest["labels"]["traceID"], "3c".repeat(16));
    // Exemplar values use the unit of the metric.
    let millis = r#"traces_span_metrics_duration_milliseconds_bucket{span_name="Cart.Get"}"#;
    let found = fetch_data(&router, "query_exemplars", &within("query", millis)).await;
    let exemplars = found[0]["exemplars"].as_array().unwrap();
    assert!(exemplars.iter().any(|exemplar| exemplar["value"] == "60"), "{found}");
    let mean = ["sum", "count"]
        .map(|suffix| {
            format!(r#"sum(rate(traces_span_metrics_duration_milliseconds_{suffix}{{span_name="Cart.Get"}}[5m]))"#)
        })
        .join(" / ");
    let mean_exemplars = fetch_data(&router, "query_exemplars", &within("query", &mean)).await;
    assert_eq!(
        mean_exemplars[0]["exemplars"].as_array().unwrap().len(),
        exemplars.len(),
        "each span once: {mean_exemplars}"
    );
    // Exemplars of service calls, of which every sixth fails.
    let calls = r#"sum(rate(traces_service_graph_request_total{client="shop",server="cart"}[5m]))"#;
    let found = fetch_data(&router, "query_exemplars", &within("query", calls)).await;
    assert_eq!(found[0]["seriesLabels"], json!({"client": "shop", "server": "cart"}));
    let exemplars = found[0]["exemplars"].as_array().unwrap();
    assert!(exemplars.len() >= 40 && exemplars.contains(slowest), "{found}");
    let failed = calls.replace("request_total", "request_failed_total");
    let found = fetch_data(&router, "query_exemplars", &within("query", &failed)).await;
    let traces = found[0]["exemplars"].as_array().unwrap().iter();
    let traces: BTreeSet<&str> = traces
        .map(|exemplar| exemplar["labels"]["traceID"].as_str().unwrap())
        .collect();
    let failing: Vec<String> = (0..60)
        .step_by(6)
        .map(|minute| TraceId([minute + 1; 16]).to_string())
        .collect();
    assert_eq!(traces, failing.iter().map(String::as_str).collect());
    let probe = [("query", "test"), ("start", "1755849600000"), ("end", "1755853200000")];
    assert_eq!(fetch_data(&router, "query_exemplars", &probe).await, json!([]));
}

#[tokio::test]
async fn long_lists_of_names_are_parsed() {
    let router = router().await;
    let calls = "traces_spanmetrics_calls_total";
    let names: String = (0..300)
        .map(|number| format!("|GET /api/v1/thing-{number}/{{id}}"))
        .collect();
    let escaped = r"|GET /\\{a\\}".repeat(3_500);
    let selected = |names| format!("sum(increase({calls}{{span_name=~\"Cart.Get{names}\"}}[1h]))");
    let commented = format!("{}count({calls})", "#\n".repeat(32_000));
    for (query, number) in [(selected(names), "60"), (selected(escaped), "60"), (commented, "5")] {
        // These queries are too long for a URL.
        let params = [("query", query.as_str()), ("time", &END.to_string())];
        let (status, response) = send_request(&router, "query", &params, true).await;
        assert_eq!(
            (status, &response["data"]["result"][0]["value"][1]),
            (200, &json!(number)),
            "{response}"
        );
    }
}

#[tokio::test]
async fn durations_accept_prometheus_and_go_units() {
    let router = router().await;
    let day = 86_400;
    let start = (END - 14 * day).to_string();
    let end = END.to_string();
    for (step, count) in [
        ("1d", 15),
        ("1w", 3),
        ("1y", 1),
        ("1d12h", 10),
        ("86400", 15),
        ("24h0m0.0s", 15),
        ("604800000000us", 3),
    ] {
        let params = [
            ("query", "1"),
            ("start", &start),
            ("end", &end),
            ("step", step),
            ("timeout", "1d"),
        ];
        let found = fetch_data(&router, "query_range", &params).await;
        assert_eq!(found["result"][0]["values"].as_array().unwrap().len(), count, "{step}");
    }
    for step in ["0", "0d", "-1d", "1x", "NaN", "1e400", ""] {
        let params = [("query", "1"), ("start", &start), ("end", &end), ("step", step)];
        assert_eq!(
            send_request(&router, "query_range", &params, false).await.0,
            400,
            "{step}"
        );
    }
}

#[tokio::test]
async fn month_long_range_supports_slightly_overlapping_windows() {
    let router = router().await;
    // Grafana's `$__rate_interval` is the step plus the scrape interval.
    let calls = r#"sum(increase(traces_spanmetrics_calls_total{span_name="Cart.Get"}[3615s]))"#;
    let start = (END - 30 * 86_400).to_string();
    let end = END.to_string();
    let params = [("query", calls), ("start", &start), ("end", &end), ("step", "3600")];
    let found = fetch_data(&router, "query_range", &params).await;
    let values = found["result"][0]["values"].as_array().unwrap();
    assert_eq!(values.len(), 721);
    assert_eq!(values[719..], [json!([START, "0"]), json!([END, "60"])]);
}

#[tokio::test]
async fn invalid_and_unsupported_queries_get_clear_errors() {
    let router = router().await;
    let deep = format!("{}1{}", "(".repeat(200), ")".repeat(200));
    let long = "1+".repeat(2_000) + "1";
    let hidden = format!("# it's\n{long}");
    let words = format!("topk(scalar(a{}), a)", " or a".repeat(12_000));
    for (query, part) in [
        ("rate(traces_spanmetrics_calls_total[5m", ""),
        ("holt_winters(traces_spanmetrics_calls_total[5m], 1, 1)", ""),
        ("histogram_stddev(2 * traces_spanmetrics_latency)", "not supported"),
        ("limitk(1, traces_spanmetrics_calls_total)", "not supported"),
        ("traces_spanmetrics_calls_total[5m]", "rate()"),
        ("histogram_quantile(0.9, traces_spanmetrics_calls_total)", "histogram"),
        ("traces_spanmetrics_size_total", "not supported"),
        ("{__name__=\"traces_spanmetrics_size_total\"}", "not supported"),
        ("{service=\"cart\"}", "include a metric name"),
        ("1 > 2", "bool"),
        (deep.as_str(), "nested"),
        (long.as_str(), "too long"),
        (hidden.as_str(), "too long"),
        (words.as_str(), "too long"),
        ("rate(traces_spanmetrics_calls_total[1e30])", "duration"),
        (
            "rate(traces_spanmetrics_calls_total[5m] OFFSET - 99999999999999999999)",
            "duration",
        ),
        ("traces_spanmetrics_calls_total[5m:\n1E400]", "duration"),
        ("traces_spanmetrics_calls_total offset Inf", "finite"),
        ("rate(traces_spanmetrics_calls_total[5m]OFFSET-nan)", "finite"),
        ("traces_spanmetrics_calls_total offset # comment\n+inf", "finite"),
        ("", "missing"),
    ] {
        let (status, response) = send_request(&router, "query", &[("query", query)], false).await;
        assert_eq!(
            (status, &response["errorType"]),
            (400, &json!("bad_data")),
            "{query}: {response}"
        );
        assert!(
            response["error"].as_str().unwrap().to_lowercase().contains(part),
            "{query}: {response}"
        );
    }
    for (end, status) in [("1700011000", 200), ("1700011001", 400)] {
        let many = [("query", "1"), ("start", "1700000000"), ("end", end), ("step", "1")];
        assert_eq!(
            send_request(&router, "query_range", &many, false).await.0,
            status,
            "{end}"
        );
    }
    assert_eq!(send_request(&router, "nothing", &[], false).await.0, 404);
}

#[test]
fn failed_queries_count_as_slow_queries() {
    let config = SelectConfig {
        search_log_slow_query_duration: Period::from_millis(1),
        ..SelectConfig::default()
    };
    let recorder = PrometheusBuilder::new().build_recorder();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    metrics::with_local_recorder(&recorder, || {
        runtime.unwrap().block_on(async {
            let router = router_over(&config, SlowSpanSource(store().await));
            let calls = "traces_spanmetrics_calls_total";
            let query = format!("{calls} * on (service) {calls}");
            let params = [("query", query.as_str()), ("time", &END.to_string())];
            assert_eq!(send_request(&router, "query", &params, false).await.0, 400);
        });
    });
    let rendered = recorder.handle().render();
    assert!(rendered.contains("vt_slow_queries_total 1"), "{rendered}");
}
