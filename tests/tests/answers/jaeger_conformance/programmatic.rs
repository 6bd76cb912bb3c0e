//! The query-related cases that Jaeger's suite builds in code (`programmatic_cases.json`).

use super::api::JaegerApi;
use super::data::ConformanceData;
use super::searches::{json_string, json_strings};
use super::target::JaegerTarget;
use super::version3::decode_spans;
use common_plan::query::scalar::format_rfc3339;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

const SECOND: u64 = 1_000_000_000;

pub fn built_from_fixtures(target: &JaegerTarget, data: &ConformanceData) {
    let cases = data.json("programmatic_cases.json");
    let case = |id: &str| {
        cases["cases"]
            .as_array()
            .expect("cases")
            .iter()
            .find(|case| case["id"] == id)
            .expect("a case")
    };
    let example = data.trace("example_trace");
    target.write(1, &example);

    let services = target.data(1, "/api/services");
    assert_eq!(
        json_strings(&services),
        json_strings(&case("GetServices")["expect_services_sorted"])
    );

    let expected = case("GetOperations");
    let operations = target.data(
        1,
        &format!("/api/operations?service={}", json_string(&expected["service"])),
    );
    let pairs = |list: &Value, kind: &str| -> Vec<_> {
        list.as_array()
            .expect("a list")
            .iter()
            .map(|o| (json_string(&o["name"]), json_string(&o[kind])))
            .collect()
    };
    assert_eq!(
        pairs(&operations, "spanKind"),
        pairs(&expected["expect_sorted_by_name"], "span_kind_storage_and_v1")
    );

    let expected = case("GetTrace");
    let trace = target.data(1, &format!("/api/traces/{}", json_string(&expected["trace_id"])));
    assert_eq!(
        trace[0]["spans"].as_array().expect("spans").len() as u64,
        expected["expect_span_count"]
    );

    let unknown = json_string(&case("GetTrace/NotFound")["trace_id"]);
    assert_eq!(target.get(1, &format!("/api/traces/{unknown}")).status, 404);

    for api in JaegerApi::ALL {
        assert_eq!(api.services(target, 1), json_strings(&services), "{api:?}");
        let kinds = match api {
            JaegerApi::Http => "span_kind_api_v3_http",
            _ => "span_kind_storage_and_v1",
        };
        let operations = case("GetOperations");
        let found = api.operations(target, 1, &json_string(&operations["service"]));
        assert_eq!(found, pairs(&operations["expect_sorted_by_name"], kinds), "{api:?}");
        let found = api.trace(target, 1, &json_string(&expected["trace_id"]));
        assert_eq!(found.len() as u64, expected["expect_span_count"], "{api:?}");
        assert_eq!(api.trace(target, 1, &unknown), [], "{api:?}");
    }
    summary(target, &example, case("FindTraceSummaries"));

    large_trace(target, &example, 2, 10_008, |_| false, 10_008);
    // Spans that share an id are still distinct spans.
    large_trace(target, &example, 3, 200, |n| n % 20 == 0, 190);
}

fn summary(target: &JaegerTarget, example: &Value, case: &Value) {
    let spans = decode_spans(example);
    let start = spans.iter().map(|span| span.start.0).min().expect("a span");
    let end = spans.iter().map(|span| span.end.0).max().expect("a span");
    let query = &case["query"];
    let expected = &case["expect"];
    let mut params = window(start - 60 * SECOND, end + 60 * SECOND);
    params.push(("query.serviceName", json_string(&query["service"])));
    params.push(("query.searchDepth", query["limit"].to_string()));
    for api in JaegerApi::WITH_SUMMARIES {
        let found = api.summaries(target, 1, &params);
        let [summary] = found.as_slice() else {
            panic!("{api:?}: {found:?}")
        };
        assert_eq!(summary["traceId"], expected["trace_id"], "{api:?}");
        assert_eq!(summary["spanCount"], expected["span_count"], "{api:?}");
        assert_eq!(summary["minStartTimeUnixNano"], start.to_string(), "{api:?}");
        assert_eq!(summary["maxEndTimeUnixNano"], end.to_string(), "{api:?}");
    }
}

/// Returns the search parameters for spans that started between two times.
fn window(start: u64, end: u64) -> Vec<(&'static str, String)> {
    let time = |nanos: u64| format_rfc3339(i64::try_from(nanos).expect("a time of this century"));
    vec![("query.startTimeMin", time(start)), ("query.startTimeMax", time(end))]
}

/// Checks a trace made of copies of one span, one second apart. Copies for which `keeps_id` is true keep the original
/// span id.
fn large_trace(
    target: &JaegerTarget,
    example: &Value,
    account: u32,
    copies: u64,
    keeps_id: fn(u64) -> bool,
    unique: usize,
) {
    let mut group = example["resourceSpans"][0].clone();
    let original = group["scopeSpans"][0]["spans"][0].clone();
    let id = json_string(&original["traceId"]);
    let spans = (0..copies).map(|n| {
        let mut span = original.clone();
        if !keeps_id(n) {
            span["spanId"] = format!("{:016x}", n + 1_000).into();
        }
        for time in ["startTimeUnixNano", "endTimeUnixNano"] {
            let nanos: u64 = json_string(&span[time]).parse().expect("nanoseconds");
            span[time] = (nanos + (n + 1) * SECOND).to_string().into();
        }
        span
    });
    group["scopeSpans"][0]["spans"] = spans.collect::<Vec<_>>().into();
    target.write(account, &json!({"resourceSpans": [group]}));
    let trace = target.data(account, &format!("/api/traces/{id}"));
    let ids: Vec<_> = trace[0]["spans"]
        .as_array()
        .expect("spans")
        .iter()
        .map(|span| json_string(&span["spanID"]))
        .collect();
    assert_eq!(ids.len() as u64, copies);
    assert_eq!(
        ids.iter().collect::<std::collections::BTreeSet<_>>().len(),
        unique + usize::from(copies != unique as u64)
    );
    for api in JaegerApi::ALL {
        assert_eq!(api.trace(target, account, &id).len() as u64, copies, "{api:?}");
    }
}

pub fn built_in_code(target: &JaegerTarget) {
    without_service_name(target);
    dependencies(target);
}

fn now() -> u64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock after 1970");
    u64::try_from(now.as_nanos()).expect("nanoseconds")
}

fn span(service: &str, trace: &str, id: &str, parent: &str, start: u64) -> Value {
    let span = json!({
        "traceId": trace, "spanId": id, "parentSpanId": parent, "name": "cross-service-op",
        "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 1_000_000).to_string(),
        "attributes": [{"key": "rfc0013.cross.service", "value": {"stringValue": "yes"}}],
    });
    let name = json!({"key": "service.name", "value": {"stringValue": service}});
    json!({"resource": {"attributes": [name]}, "scopeSpans": [{"spans": [span]}]})
}

fn without_service_name(target: &JaegerTarget) {
    let now = now();
    let groups = [
        span(
            "cross-service-a",
            "0102030405060708090a0b0c0d0e0f10",
            "0102030405060708",
            "",
            now,
        ),
        span(
            "cross-service-b",
            "0202030405060708090a0b0c0d0e0f10",
            "0202030405060708",
            "",
            now,
        ),
    ];
    let sent = json!({"resourceSpans": groups});
    target.write(4, &sent);
    let start = (now / 1_000 - 3_600_000_000).to_string();
    let end = (now / 1_000 + 3_600_000_000).to_string();
    let tags = r#"{"rfc0013.cross.service":"yes"}"#;
    let reply = target
        .query(
            4,
            "/api/traces",
            [("tags", tags), ("start", &start), ("end", &end), ("limit", "10")],
        )
        .json();
    let mut services: Vec<_> = reply["data"]
        .as_array()
        .expect("traces")
        .iter()
        .map(service_of_first_span)
        .collect();
    services.sort();
    assert_eq!(services, ["cross-service-a", "cross-service-b"]);

    let mut params = window(now - 3_600 * SECOND, now + 3_600 * SECOND);
    params.push(("query.attributes", tags.to_owned()));
    params.push(("query.searchDepth", "10".to_owned()));
    let sent = decode_spans(&sent);
    for api in JaegerApi::ALL {
        let found = api.traces(target, 4, &params);
        assert_eq!(found, api.comparable_spans(&sent), "{api:?}");
    }
}

fn service_of_first_span(trace: &Value) -> String {
    json_string(&trace["processes"][json_string(&trace["spans"][0]["processID"])]["serviceName"])
}

/// Jaeger's suite writes dependency links through a separate interface, whereas vt derives them from spans. A span
/// whose parent is in the same service is not a call.
fn dependencies(target: &JaegerTarget) {
    let now = now();
    let trace = "0302030405060708090a0b0c0d0e0f10";
    let groups = [
        span("hello", trace, "0000000000000001", "", now),
        span("world", trace, "0000000000000002", "0000000000000001", now),
        span("hello", trace, "0000000000000003", "0000000000000002", now),
        span("hello", trace, "0000000000000004", "0000000000000002", now),
        span("hello", trace, "0000000000000005", "0000000000000002", now),
        span(
            "other",
            trace,
            "0000000000000006",
            "0000000000000001",
            now - 7_200 * SECOND,
        ),
        span("other", trace, "0000000000000007", "0000000000000006", now),
    ];
    target.write(5, &json!({"resourceSpans": groups}));
    let edges = |query: &str| -> BTreeMap<(String, String), u64> {
        let data = target.data(5, &format!("/api/dependencies?{query}"));
        let edges = data.as_array().expect("a list").iter();
        edges
            .map(|e| {
                (
                    (json_string(&e["parent"]), json_string(&e["child"])),
                    e["callCount"].as_u64().expect("a count"),
                )
            })
            .collect()
    };
    let edge = |parent: &str, child: &str, calls: u64| ((parent.to_owned(), child.to_owned()), calls);
    let both = BTreeMap::from([edge("hello", "world", 1), edge("world", "hello", 3)]);
    let soon = now / 1_000_000 + 60_000;
    assert_eq!(edges(&format!("endTs={soon}&lookback=300000")), both);
    let all = BTreeMap::from([
        edge("hello", "world", 1),
        edge("hello", "other", 1),
        edge("world", "hello", 3),
    ]);
    assert_eq!(edges(&format!("endTs={soon}")), all);
    assert_eq!(edges(&format!("endTs={soon}&service=world")), both);
    assert_eq!(edges(&format!("endTs={soon}&service=none")), BTreeMap::new());
    assert_eq!(
        edges(&format!("endTs={}&lookback=1000", soon - 600_000)),
        BTreeMap::new()
    );
    for api in JaegerApi::ALL {
        let since = |start| api.dependencies(target, 5, start, now + 60 * SECOND);
        assert_eq!(since(now - 60 * SECOND), both, "{api:?}");
        assert_eq!(since(now - 10_800 * SECOND), all, "{api:?}");
    }
}
