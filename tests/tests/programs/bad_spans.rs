//! Invalid spans in valid requests. They are rejected with a reason, and do not affect the valid spans of the same
//! request.

use super::bad_input::{
    DAY, JSON, MIB, PROTOBUF, assert_healthy, assert_log_is_clean, assert_reply, nested_attribute, post, post_spans,
    span, stored_spans,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tests::load::{self, attribute, request_for_service};
use tests::process::Server;

/// The size of a span is limited only by the maximum request size.
#[test]
fn a_forty_megabyte_span_is_stored() {
    let server = Server::new();
    let mut large = span(1);
    large.attributes = vec![attribute("large", Value::StringValue("x".repeat(40 * MIB)))];
    post_spans(&server, &[large], &[]);
    let spans = stored_spans(&server, 1);
    let text = spans[0]["tags"][0]["value"].as_str().expect("a string");
    assert_eq!(text.len(), 40 * MIB);
    assert_eq!(server.get("/health").0, 200);
    assert_log_is_clean(&server);
}

#[test]
fn invalid_ids_and_out_of_range_times_are_rejected() {
    let server = Server::new();
    let rejected_changes: [fn(&mut Span); 11] = [
        |s| s.trace_id.clear(),
        |s| s.trace_id = vec![0; 16],
        |s| s.trace_id.push(1),
        |s| s.span_id.clear(),
        |s| s.span_id = vec![0; 8],
        |s| s.span_id.truncate(7),
        |s| s.parent_span_id = vec![1; 16],
        |s| s.start_time_unix_nano = 0,
        |s| s.start_time_unix_nano -= 8 * DAY,
        |s| s.start_time_unix_nano += 3 * DAY,
        |s| s.start_time_unix_nano = u64::MAX,
    ];
    let accepted_changes: [fn(&mut Span); 5] = [
        |s| s.end_time_unix_nano = u64::MAX,
        |s| s.end_time_unix_nano = 0,
        |s| s.end_time_unix_nano = s.start_time_unix_nano - 1,
        |s| s.start_time_unix_nano -= 6 * DAY,
        |s| s.parent_span_id = s.span_id.clone(),
    ];
    let make = |(id, change): (u64, &fn(&mut Span))| {
        let mut span = span(id);
        change(&mut span);
        span
    };
    let kept: Vec<Span> = (1..).zip(&accepted_changes).map(make).collect();
    let broken = (100..).zip(&rejected_changes).map(make);
    // Valid and invalid spans alternate.
    let mixed: Vec<Span> = broken
        .enumerate()
        .flat_map(|(n, bad)| [Some(bad), kept.get(n).cloned()])
        .flatten()
        .collect();
    let rejections = [
        "3 spans: trace id must be 16 bytes, not zero",
        "3 spans: span id must be 8 bytes, not zero",
        "1 span: parent span id must be 8 bytes or absent",
        "1 span: start time is older than --retentionPeriod",
        "1 span: start time is in 1970",
        "2 spans: start time is later than --futureRetention allows",
    ];
    post_spans(&server, &mixed, &rejections);
    // The rejection is also logged, because half of the SDKs do not show the response to their users.
    let line = server.wait_for_log("spans were rejected or stored with changes");
    for part in ["127.0.0.1", "bad-input", rejections[0]] {
        assert!(line.contains(part), "{line}");
    }
    for id in 100..111 {
        assert!(stored_spans(&server, id).is_empty(), "span {id} is stored");
    }
    assert_healthy(server, &[1, 2, 3, 4, 5]);
}

#[test]
fn ten_thousand_attributes_are_stored_and_more_are_rejected() {
    let server = Server::new();
    let with_attributes = |id, count: u64| Span {
        attributes: (0..count)
            .map(|n| attribute(&format!("key {n}"), Value::IntValue(n as i64)))
            .collect(),
        ..span(id)
    };
    let mut long_key = span(3);
    long_key.attributes = vec![attribute(&"k".repeat(5_000), Value::BoolValue(true))];
    let rejections = [
        "1 span: more attributes than --insert.maxAttributesPerSpan",
        "1 span: attribute key longer than --insert.maxKeyLength",
    ];
    post_spans(
        &server,
        &[
            with_attributes(1, 10_000),
            with_attributes(2, 10_001),
            long_key,
            span(4),
        ],
        &rejections,
    );
    let has_all = |server: &Server| {
        let spans = stored_spans(server, 1);
        let tags = spans[0]["tags"].as_array().expect("tags");
        let is_key = |n: u64| move |tag: &&serde_json::Value| tag["key"] == format!("key {n}") && tag["value"] == n;
        assert!(tags.len() >= 10_000, "{} tags", tags.len());
        for n in [0, 1, 999, 1_024, 5_000, 9_999] {
            assert_eq!(tags.iter().filter(is_key(n)).count(), 1, "attribute {n}");
        }
    };
    has_all(&server);
    assert_eq!(server.post("/internal/force_flush", "", b"").0, 200);
    has_all(&server);
    assert_healthy(server, &[1, 4]);
}

#[test]
fn deeply_nested_values_are_rejected() {
    let server = Server::new();
    let with = |id, attribute| Span {
        attributes: vec![attribute],
        ..span(id)
    };
    post_spans(
        &server,
        &[with(1, nested_attribute(32)), with(2, nested_attribute(33)), span(3)],
        &["1 span: attribute value nested deeper than --insert.maxValueDepth"],
    );
    let deep = raw_request(&deep_span(4, 200_000), &span(5).encode_to_vec());
    let reply = post(&server, PROTOBUF, &deep);
    assert_reply(
        &reply,
        200,
        "1 span: attribute value nested deeper than --insert.maxValueDepth",
    );
    // Nested protobuf groups, a wire type that no OTLP field uses.
    assert_reply(
        &post(&server, PROTOBUF, &b"\x7b".repeat(500_000)),
        400,
        "not an OTLP protobuf trace request",
    );

    let depth = 500_000;
    let value = format!(
        "{}{}",
        r#"{"arrayValue":{"values":["#.repeat(depth),
        "]}}".repeat(depth)
    );
    let json = |id: u64, field: &str| {
        let start = load::now();
        format!(
            r#"{{"resourceSpans":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"bad-input"}}}}]}},
               "scopeSpans":[{{"spans":[{{"traceId":"{id:032x}","spanId":"{id:016x}","name":"x","startTimeUnixNano":"{start}",{field}}}]}}]}}]}}"#
        )
    };
    let reply = post(
        &server,
        JSON,
        json(6, &format!(r#""attributes":[{{"key":"deep","value":{value}}}]"#)).as_bytes(),
    );
    assert_reply(
        &reply,
        200,
        "1 span: attribute value nested deeper than --insert.maxValueDepth",
    );
    let unknown = format!(r#""unknown":{}{}"#, "[".repeat(depth), "]".repeat(depth));
    assert_eq!(post(&server, JSON, json(7, &unknown).as_bytes()).status, 200);
    let open = format!(r#"{{"resourceSpans":{}"#, "[".repeat(depth));
    assert_reply(
        &post(&server, JSON, open.as_bytes()),
        400,
        "not an OTLP JSON trace request",
    );
    assert_healthy(server, &[1, 3, 5, 7]);
}

/// Encodes a span whose attribute has arrays nested too deeply for a recursive encoder.
fn deep_span(id: u64, depth: usize) -> Vec<u8> {
    let mut headers = Vec::with_capacity(2 * depth);
    let mut length = 0;
    for _ in 0..depth {
        // AnyValue.array_value and ArrayValue.values, from the inside out
        for tag in [1 << 3 | 2, 5 << 3 | 2] {
            let mut header = vec![tag];
            prost::encoding::encode_varint(length, &mut header);
            length += header.len() as u64;
            headers.push(header);
        }
    }
    let value: Vec<u8> = headers.into_iter().rev().flatten().collect();
    let mut key_value = Vec::new();
    prost::encoding::string::encode(1, &"deep".to_owned(), &mut key_value);
    prost::encoding::bytes::encode(2, &value, &mut key_value);
    let mut bytes = span(id).encode_to_vec();
    prost::encoding::bytes::encode(9, &key_value, &mut bytes);
    bytes
}

/// Builds a request from two already encoded spans.
fn raw_request(first: &[u8], second: &[u8]) -> Vec<u8> {
    let mut template = request_for_service("bad-input", Vec::new());
    let mut group = template.resource_spans.remove(0);
    group.scope_spans.clear();
    let mut scope = Vec::new();
    let mut resource = group.encode_to_vec();
    let mut request = Vec::new();
    for span in [first, second] {
        prost::encoding::bytes::encode(2, &span.to_vec(), &mut scope);
    }
    prost::encoding::bytes::encode(2, &scope, &mut resource);
    prost::encoding::bytes::encode(1, &resource, &mut request);
    request
}
