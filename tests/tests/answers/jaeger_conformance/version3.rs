//! Tests API v3 through each [`JaegerApi`]: the searches of `http_queries.json` with v3 parameters, and each fixture as
//! a summary and as a whole trace.

use super::api::JaegerApi;
use super::data::ConformanceData;
use super::searches::{ACCOUNT, json_string, json_strings};
use super::target::JaegerTarget;
use common_model::otlp::{decode, json as otlp_json};
use common_model::span::Span;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const EMPTY_ACCOUNT: u32 = 7;

/// Checks the format of empty responses, which needs no data set.
pub fn empty_responses(target: &JaegerTarget) {
    let window = "query.startTimeMin=2026-01-01T00:00:00Z&query.startTimeMax=2026-01-02T00:00:00Z";
    for (path, body) in [
        ("/api/v3/services".to_owned(), json!({"services": []})),
        ("/api/v3/operations?service=none".to_owned(), json!({"operations": []})),
        (format!("/api/v3/trace-summaries?{window}"), json!({"summaries": []})),
    ] {
        let reply = target.get(EMPTY_ACCOUNT, &path);
        assert_eq!(
            (reply.status, reply.content_type.as_str()),
            (200, "application/json"),
            "{path}"
        );
        assert_eq!(reply.json(), body, "{path}");
    }
    let reply = target.get(EMPTY_ACCOUNT, &format!("/api/v3/traces?{window}"));
    let error = json!({"error": {"httpCode": 404, "message": "No traces found"}});
    assert_eq!((reply.status, reply.json()), (404, error));
}

/// Requires the traces that [`super::searches`] has written.
pub fn run(target: &JaegerTarget, data: &ConformanceData) {
    let queries = data.json("http_queries.json");
    for query in queries.as_array().expect("a list of queries") {
        search(target, data, query);
    }
    summaries(target, data);
    whole_traces(target, data);
}

fn search(target: &JaegerTarget, data: &ConformanceData, query: &Value) {
    let caption = json_string(&query["caption"]);
    let params = query["api_v3_params_unshifted"].as_object().expect("parameters");
    let params: Vec<_> = params
        .iter()
        .map(|(name, value)| {
            if name.contains("Time") {
                (name.as_str(), data.shift_time(&json_string(value)))
            } else {
                (name.as_str(), json_string(value))
            }
        })
        .collect();
    let ids: BTreeSet<_> = json_strings(&query["expected_trace_ids"]).into_iter().collect();
    let count = query["expected_span_count"].as_u64().expect("a count");
    let traces = json_strings(&query["expected_fixtures"]);
    let expected = sorted(traces.iter().flat_map(|name| decode_spans(&data.trace(name))).collect());
    assert_eq!(expected.len() as u64, count, "{caption}");
    for api in JaegerApi::ALL {
        let found = api.traces(target, ACCOUNT, &params);
        assert_eq!(found, api.comparable_spans(&expected), "{caption}: {api:?}");
    }
    for api in JaegerApi::WITH_SUMMARIES {
        let summaries = api.summaries(target, ACCOUNT, &params);
        let found: BTreeSet<_> = summaries
            .iter()
            .map(|summary| json_string(&summary["traceId"]))
            .collect();
        let spans: u64 = summaries
            .iter()
            .filter_map(|summary| summary["spanCount"].as_u64())
            .sum();
        assert_eq!((&ids, count), (&found, spans), "{caption}: {api:?}");
    }
}

/// Checks the summaries of all fixtures, with one search over their days.
fn summaries(target: &JaegerTarget, data: &ConformanceData) {
    let [start, end] = ["2017-01-20T00:00:00Z", "2017-01-28T00:00:00Z"].map(|time| data.shift_time(time));
    let params = [
        ("query.startTimeMin", start),
        ("query.startTimeMax", end),
        ("query.searchDepth", "1000".to_owned()),
    ];
    for api in JaegerApi::WITH_SUMMARIES {
        compare(&api.summaries(target, ACCOUNT, &params), data);
    }
}

fn compare(summaries: &[Value], data: &ConformanceData) {
    let manifest = data.json("manifest.json");
    let manifest = manifest.as_object().expect("fixtures by name");
    assert_eq!(summaries.len(), manifest.len());
    for (name, expected) in manifest {
        let summary = summaries
            .iter()
            .find(|summary| summary["traceId"] == expected["trace_id"]);
        let summary = summary.unwrap_or_else(|| panic!("{name} is missing"));
        // Zero values are omitted.
        let count = |object: &Value, key: &str| object[key].as_u64().unwrap_or(0);
        assert_eq!(summary["spanCount"], expected["span_count"], "{name}");
        assert_eq!(
            count(summary, "orphanSpanCount"),
            count(expected, "orphan_span_count"),
            "{name}"
        );
        let services = |object: &Value| -> Vec<_> {
            let services = object["services"].as_array().expect("services").iter();
            services
                .map(|s| {
                    (
                        json_string(&s["name"]),
                        count(s, "spanCount"),
                        count(s, "errorSpanCount"),
                    )
                })
                .collect()
        };
        assert_eq!(services(summary), services(expected), "{name}");
        for (key, unshifted) in [
            ("minStartTimeUnixNano", "min_start_unix_nano"),
            ("maxEndTimeUnixNano", "max_end_unix_nano"),
        ] {
            assert_eq!(
                json_string(&summary[key]),
                data.shift_nanos(&json_string(&expected[unshifted])),
                "{name}"
            );
        }
        let root = &expected["root"];
        if root["ambiguous"] == false {
            assert_eq!(summary["rootServiceName"], root["service"], "{name}");
            assert_eq!(summary["rootOperationName"], root["operation"], "{name}");
        }
    }
}

/// Checks that no span data is lost between write and read.
fn whole_traces(target: &JaegerTarget, data: &ConformanceData) {
    for name in data.trace_names() {
        let sent = data.trace(&name);
        let spans = decode_spans(&sent);
        let id = spans.first().expect("a span").trace_id.to_string();
        for api in JaegerApi::ALL {
            let found = api.trace(target, ACCOUNT, &id);
            assert_eq!(found, api.comparable_spans(&spans), "{name}: {api:?}");
        }
    }
}

/// Decodes the spans of an OTLP/JSON message, [`sorted`].
pub fn decode_spans(traces: &Value) -> Vec<Span> {
    let message = otlp_json::to_protobuf(traces.to_string().as_bytes()).expect("OTLP/JSON");
    sorted(decode::spans(&message.otlp).expect("OTLP"))
}

/// Sorts spans into a canonical order.
pub fn sorted(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by_key(|span| (span.trace_id, span.span_id, span.start, span.name.clone()));
    spans
}
