//! Tests of rates after traffic has stopped. The last spans start a minute before `END`.

use super::*;
use common_plan::query::{FunctionKind, QueryShape};
use parking_lot::Mutex;

const CART: &str = r#"traces_spanmetrics_calls_total{service="cart"}"#;

/// Returns the values of all series at `seconds` after `END`.
async fn values_after(router: &Router, query: &str, seconds: u64) -> Vec<String> {
    let time = (END + seconds).to_string();
    let data = fetch_data(router, "query", &[("query", query), ("time", &time)]).await;
    let series = data["result"].as_array().unwrap().iter();
    series
        .map(|series| series["value"][1].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn alerts_on_low_rates_keep_firing_in_an_outage() {
    let router = router().await;
    let rate = format!("sum by (service) (rate({CART}[5m]))");
    for query in [
        format!("{rate} < 0.1"),
        format!("0.1 > {rate}"),
        format!("sum(increase({CART}[5m])) == 0"),
        format!("avg_over_time({rate}[10m:5m]) <= 0"),
        format!("{rate} < 0.5 * sum by (service) (rate({CART}[1d]))"),
        format!("(1 - {rate} > 0.9) - 1"),
        r#"sum(rate(traces_service_graph_request_total{server="cart"}[5m])) < 0.1"#.to_owned(),
        r#"sum(rate(traces_spanmetrics_latency_bucket{le="0.512"}[5m])) < 0.1"#.to_owned(),
        "sum(rate(traces_spanmetrics_latency_sum[5m])) < 0.1".to_owned(),
    ] {
        for seconds in [1_207, 20 * 3_600] {
            assert_eq!(values_after(&router, &query, seconds).await, ["0"], "{query}");
            let start = END + seconds;
            let end = start + 60;
            let params = [
                ("query", query.as_str()),
                ("start", &start.to_string()),
                ("end", &end.to_string()),
                ("step", "60"),
            ];
            let chart = fetch_data(&router, "query_range", &params).await;
            assert_eq!(
                chart["result"][0]["values"],
                json!([[start, "0"], [end, "0"]]),
                "{query}"
            );
        }
        assert!(values_after(&router, &query, 25 * 3_600).await.is_empty(), "{query}");
    }
}

#[tokio::test]
async fn other_rates_and_attribute_labels_look_back_one_hour() {
    let router = router().await;
    for query in [
        format!("sum(rate({CART}[5m]))"),
        r#"sum(rate(traces_spanmetrics_calls_total{http_route="/cart/{id}"}[5m])) < 0.1"#.to_owned(),
    ] {
        assert_eq!(values_after(&router, &query, 1_800).await, ["0"], "{query}");
        assert!(values_after(&router, &query, 7_200).await.is_empty(), "{query}");
    }
}

#[tokio::test]
async fn silence_is_absent_and_has_no_ratio_or_quantile() {
    let router = router().await;
    let rate = format!("sum(rate({CART}[5m]))");
    let quantile = "histogram_quantile(0.9, sum by (le) (rate(traces_spanmetrics_latency_bucket[5m])))";
    for (query, expected) in [
        (format!("absent({rate})"), &["1"][..]),
        (format!("absent_over_time({CART}[5m])"), &["1"]),
        (format!("vector(1) unless {rate}"), &["1"]),
        (format!("{rate} / {rate}"), &["NaN"]),
        (format!("{rate} / {rate} < 0.99"), &[]),
        (format!("{quantile} < 1"), &[]),
        (format!("{} < 0.1", rate.replace("cart", "unknown")), &[]),
    ] {
        assert_eq!(values_after(&router, &query, 600).await, expected, "{query}");
    }
}

/// A span source that records its plans.
struct RecordingSpanSource(MemoryStore, Arc<Mutex<Vec<QueryPlan>>>);

#[boxed_async]
impl SpanSource for RecordingSpanSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.1.lock().push(plan.clone());
        self.0.query(plan, context).await
    }
}

#[tokio::test]
async fn the_lookup_counts_whole_minutes_and_dashboards_need_none() {
    let plans = Arc::new(Mutex::new(Vec::new()));
    let router = router_over(
        &SelectConfig::default(),
        RecordingSpanSource(store().await, plans.clone()),
    );
    let rate = "sum by (service, le) (rate(traces_spanmetrics_latency_bucket[5m]))";
    let start = START.to_string();
    let end = END.to_string();
    let chart = [("query", rate), ("start", &start), ("end", &end), ("step", "60")];
    assert_eq!(send_request(&router, "query_range", &chart, false).await.0, 200);
    assert_eq!(std::mem::take(&mut *plans.lock()).len(), 1);

    values_after(&router, &format!("{rate} < 1"), 607).await;
    let lookup = plans.lock().remove(0);
    let minute = 60_000 * MILLI_NANOS;
    assert_eq!(
        (lookup.range.start.0 % minute, (lookup.range.end.0 + 1) % minute),
        (0, 0)
    );
    let QueryShape::Aggregate(query) = &lookup.shape else {
        panic!("{lookup:?}")
    };
    assert_eq!(query.by.len(), 1);
    assert!(
        matches!(query.functions.as_slice(), [only] if only.kind == FunctionKind::Count && only.condition.is_none()),
        "{query:?}"
    );
}

#[tokio::test]
async fn quiet_span_names_do_not_displace_active_ones() {
    let named = |minute, name| span(minute, (1, 0), "shop", name, SpanKind::SERVER, 1);
    let spans = [named(1, "a"), named(2, "a"), named(3, "b"), named(59, "z")];
    let config = SelectConfig {
        search_max_span_names: 1,
        ..SelectConfig::default()
    };
    let router = router_over(&config, store_with(&spans).await);
    let query = "sum by (span_name) (increase(traces_spanmetrics_calls_total[5m]))";
    let expected = [(json!({"span_name": "z"}), 1.0), (json!({"span_name": "(other)"}), 0.0)];
    assert_series(&router, query, &expected).await;
}
