//! Tests the sample that `max_blocks` allows the `differences` endpoint to compare.

use super::data::{ACCOUNT, SECOND, START};
use super::target::LogsqlTarget;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message;
use serde_json::{Value, json};

/// More than one block has, so that the smallest sample is a part of them.
const SPAN_COUNT: u64 = 80_000;
const SECONDS: u64 = 600;

/// One span in 200 is slow, and is called `export`. So is every fourth of the others.
fn span(index: u64) -> Span {
    let start = START * SECOND + index * (SECONDS * SECOND / SPAN_COUNT);
    let is_slow = index.is_multiple_of(200);
    Span {
        trace_id: u128::from(index + 1).to_be_bytes().into(),
        span_id: vec![1; 8],
        name: if is_slow || index % 4 == 1 { "export" } else { "list" }.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + if is_slow { 2 * SECOND } else { 1 },
        ..Span::default()
    }
}

fn write_spans(target: &LogsqlTarget) {
    let scope = ScopeSpans {
        spans: (0..SPAN_COUNT).map(span).collect(),
        ..ScopeSpans::default()
    };
    let resource = ResourceSpans {
        scope_spans: vec![scope],
        ..ResourceSpans::default()
    };
    let request = TracesData {
        resource_spans: vec![resource],
    };
    target.write_bytes(ACCOUNT, request.encode_to_vec().into());
    target.flush();
}

fn compare(target: &LogsqlTarget, max_blocks: Option<&str>) -> Value {
    let [start, end] = [START, START + SECONDS].map(|time| time.to_string());
    let mut params = vec![
        ("query", "*"),
        ("selection", "duration:>1s"),
        ("start", &start),
        ("end", &end),
    ];
    params.extend(max_blocks.map(|blocks| ("max_blocks", blocks)));
    target.get("differences", &params).json()
}

/// Returns the number of selected and other spans that are called `export`.
fn exports(response: &Value) -> [u64; 2] {
    let fields = response["fields"].as_array().expect("fields");
    let names = fields.iter().find(|field| field["name"] == "name").expect("the name");
    assert_eq!(names["top"][0]["value"], "export");
    ["selected", "rest"].map(|side| names["top"][0][side].as_u64().expect("a count"))
}

#[test]
fn only_a_caller_who_allows_it_gets_a_sample() {
    let target = LogsqlTarget::engine();
    write_spans(&target);
    for max_blocks in [None, Some("0"), Some("48")] {
        let exact = compare(&target, max_blocks);
        assert_eq!(exact.get("sample"), None, "{max_blocks:?}");
        assert_eq!(exports(&exact), [400, 20_000]);
    }

    let sampled = compare(&target, Some("1"));
    assert_eq!([&sampled["selected"], &sampled["rest"]], [&json!(400), &json!(79_600)]);
    assert_eq!(sampled["sample"]["selected"], 400, "a small side stays whole");
    let compared = sampled["sample"]["rest"].as_u64().expect("a count");
    assert!((60_000..70_000).contains(&compared), "{compared}");
    let [selected, rest] = exports(&sampled);
    assert_eq!(selected, 400);
    assert!(rest.abs_diff(20_000) < 100, "{rest}");
}
