//! Spans and traces that last longer than the time range, as the query APIs find them.

use super::harness::StoreHarness;
use super::spans::{SECOND, noon, span, span_id};
use common_model::ids::TenantId;
use common_model::span::{Span, StatusCode};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use serde_json::Value;

const MINUTE: u64 = 60 * SECOND;

/// Sends a request for the 15 minutes from `start`. `path` ends with the parameter whose value is `query`.
async fn get(harness: &StoreHarness, path: &str, query: &str, start: u64) -> Value {
    let query = query
        .replace(' ', "+")
        .replace('"', "%22")
        .replace('>', "%3E")
        .replace('<', "%3C");
    let start = start / SECOND;
    harness
        .get(&format!("/select/{path}={query}&start={start}&end={}", start + 900))
        .await
}

/// Like [`get`], and returns the numbers of the listed traces.
async fn list(harness: &StoreHarness, path: &str, query: &str, start: u64) -> Vec<u128> {
    let response = get(harness, path, query, start).await;
    let traces = response["traces"].as_array().into_iter().flatten();
    let ids = traces.filter_map(|trace| trace["traceID"].as_str().or(trace["trace_id"].as_str()));
    ids.map(|id| u128::from_str_radix(id, 16).unwrap()).collect()
}

pub async fn searches_match_spans_that_overlap_the_range(harness: &StoreHarness) {
    let start = noon();
    let failed = |trace, start, end| Span {
        end: UnixNanos(end),
        status_code: StatusCode::ERROR,
        ..span(trace, 1, start)
    };
    let matching = [
        failed(1, start + MINUTE, 0),
        failed(2, start - MINUTE, start),
        failed(3, start - 26 * MINUTE, start + 14 * MINUTE),
        failed(4, start - NANOS_PER_DAY - MINUTE, start + NANOS_PER_DAY),
    ];
    let others = [
        failed(5, start - MINUTE, start - 1),
        failed(6, start - MINUTE, u64::MAX),
        failed(7, start + 16 * MINUTE, start + 17 * MINUTE),
        // Another root does not hide the long span.
        span(4, 2, start - 2 * MINUTE),
    ];
    harness.write_as(TenantId::default(), &matching).await;
    harness.write_as(TenantId::default(), &others).await;
    for (path, query, expected) in [
        ("tempo/api/search?q", "{status=error}", &[1, 2, 3, 4][..]),
        ("tempo/api/search?q", "{duration>30m}", &[3, 4]),
        ("tempo/api/search?q", "{trace:duration>30m}", &[3, 4]),
        ("tempo/api/search?limit=2&q", "{}", &[1, 2]),
        ("tempo/api/search?overlap=false&q", "{}", &[1]),
        ("tempo/api/search?tags", "service.name=shop", &[1, 2, 3, 4]),
        ("logsql/traces?query", "*", &[1, 2, 3, 4]),
        ("logsql/traces?order=slowest&query", "*", &[4, 3, 2, 1]),
        ("logsql/traces?overlap=false&query", "*", &[1]),
        ("logsql/traces?query", "_time:15m", &[1]),
    ] {
        assert_eq!(list(harness, path, query, start).await, expected, "{path}={query}");
    }
    let first_page = get(harness, "logsql/traces?limit=2&query", "*", start).await;
    let next_page = format!("logsql/traces?before={}&query", first_page["next"].as_str().unwrap());
    assert_eq!(list(harness, &next_page, "*", start).await, [3, 4]);
}

pub async fn conditions_see_a_workflow_of_several_days(harness: &StoreHarness) {
    let first_day = noon() - NANOS_PER_DAY;
    let last_day = noon() + NANOS_PER_DAY;
    let root = Span {
        name: "order".into(),
        ..span(1, 1, first_day + MINUTE)
    };
    let step = Span {
        parent_span_id: Some(span_id(1)),
        status_code: StatusCode::ERROR,
        ..span(1, 2, last_day + MINUTE)
    };
    harness.write_as(TenantId::default(), &[root]).await;
    harness.write_as(TenantId::default(), &[step]).await;
    for (query, start) in [
        ("{trace:duration>47h}", last_day),
        (r#"{rootName="order"}"#, last_day),
        (r#"{name="order"} > {status=error}"#, last_day),
        (r#"{name="order"} >> {status=error}"#, last_day),
        ("{trace:duration>47h}", first_day),
        ("{status=error} << {}", first_day),
    ] {
        assert_eq!(list(harness, "tempo/api/search?q", query, start).await, [1], "{query}");
        let count = get(
            harness,
            "tempo/api/metrics/query?q",
            &format!("{query} | count_over_time()"),
            start,
        )
        .await;
        assert_eq!(count["series"][0]["value"].as_f64(), Some(1.0), "{query}");
    }
}
