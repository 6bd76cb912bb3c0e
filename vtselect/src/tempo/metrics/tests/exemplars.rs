//! Tests of exemplars.

use super::*;

#[tokio::test]
async fn exemplars_carry_trace_ids() {
    let router = router(&shop_spans()).await;
    let exemplars = |response: &Value| response["series"][0]["exemplars"].as_array().map_or(0, Vec::len);
    let query = "{ status = error } | max_over_time(duration)";
    let found = query_range_json(&router, query, &[]).await;
    let exemplar = &found["series"][0]["exemplars"][0];
    assert_eq!((exemplars(&found), &exemplar["value"]), (1, &json!(0.1)));
    // The timestamp is that of the span, not of its interval.
    let start = (START + 26 * SECOND) / 1_000_000;
    assert_eq!(exemplar["timestampMs"], json!(start.to_string()));
    let label = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let expected = [
        label("duration", "100ms"),
        label("status", "error"),
        label("trace:id", &"02".repeat(16)),
    ];
    assert_eq!(exemplar["labels"], json!(expected));
    assert_eq!(
        exemplars(&query_range_json(&router, &format!("{query} with(exemplars=false)"), &[]).await),
        0
    );
    assert_eq!(exemplars(&query_range_json(&router, "{ } | rate()", &[]).await), 2);
    for (query, count) in [("{ } | rate()", 1), ("{ } | rate() with(exemplars=50)", 2)] {
        let found = query_range_json(&router, query, &[("exemplars", "1")]).await;
        assert_eq!(exemplars(&found), count, "{query}");
    }
}

#[tokio::test]
async fn exemplars_are_close_to_the_series_value() {
    // One span in fifty is a thousand times slower.
    let spans = (1..=400u32).map(|number| {
        let mut trace = [0; 16];
        trace[..4].copy_from_slice(&(number.wrapping_mul(0x9e37_79b9)).to_be_bytes());
        let is_slow = number % 50 == 7;
        let start = START + u64::from(number) * SECOND / 10;
        Span {
            trace_id: TraceId(trace),
            span_id: SpanId([1; 8]),
            start: UnixNanos(start),
            end: UnixNanos(start + if is_slow { SECOND } else { SECOND / 1000 }),
            ..Span::default()
        }
    });
    let router = router(&spans.collect::<Vec<_>>()).await;
    let exemplar_values = async |query: &str, count: &str| -> Vec<Vec<f64>> {
        let found = query_range_json(&router, query, &[("exemplars", count), ("step", "60s")]).await;
        let series_values = |series: &Value| {
            let exemplars = series["exemplars"].as_array().into_iter().flatten();
            exemplars.map(|exemplar| exemplar["value"].as_f64().unwrap()).collect()
        };
        found["series"].as_array().unwrap().iter().map(series_values).collect()
    };
    let quantiles = exemplar_values("{ } | quantile_over_time(duration, .5, .99)", "20").await;
    for (quantile, expected) in [(0, 0.001), (1, 1.0)] {
        let values = &quantiles[quantile];
        assert!(
            values.len() >= 5 && values.iter().all(|value| *value == expected),
            "{quantiles:?}"
        );
    }
    let max_values = exemplar_values("{ } | max_over_time(duration)", "3").await;
    assert_eq!(max_values, [[1.0; 3]]);
    let min_values = exemplar_values("{ } | min_over_time(duration)", "3").await;
    assert_eq!(min_values, [[0.001; 3]]);
}

#[tokio::test]
async fn exemplars_respect_trace_level_conditions() {
    let router = router(&shop_spans()).await;
    let query = "{ name = \"GET /cart\" } >> { status = error } | max_over_time(duration) by (rootName)";
    let found = query_range_json(&router, query, &[]).await;
    let exemplars = found["series"][0]["exemplars"].as_array().unwrap();
    assert_eq!((exemplars.len(), &exemplars[0]["value"]), (1, &json!(0.1)));
    let labels = exemplars[0]["labels"].as_array().unwrap();
    let label = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    for expected in [label("rootName", "GET /cart"), label("trace:id", &"02".repeat(16))] {
        assert!(labels.contains(&expected), "{labels:?}");
    }
}
