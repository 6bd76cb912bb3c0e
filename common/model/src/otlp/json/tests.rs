mod values;

use super::to_protobuf;
use crate::otlp::decode;
use crate::span::{Span, SpanKind, StatusCode};
use crate::value::Attribute;

/// Converts `json` and returns its spans, asserting that nothing was skipped.
fn spans(json: &str) -> Vec<Span> {
    let (spans, skipped) = read(json);
    assert_eq!(skipped, "", "{json}");
    spans
}

/// Converts `json` and returns its spans and the report of skipped fields.
fn read(json: &str) -> (Vec<Span>, String) {
    let converted = to_protobuf(json.as_bytes()).unwrap_or_else(|error| panic!("{error}: {json}"));
    (decode::spans(&converted.otlp).unwrap(), converted.skipped.to_string())
}

/// Returns the span with the given JSON fields.
fn span(fields: &str) -> Span {
    let json = format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{{fields}}}]}}]}}]}}"#);
    spans(&json).remove(0)
}

fn error(json: &str) -> String {
    to_protobuf(json.as_bytes()).unwrap_err().to_string()
}

/// Builds a request whose second scope has an empty span and a span with the given fields.
fn request_with_second_span(fields: &str) -> String {
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{}},{{"spans":[{{}},{{"name":"n",{fields}}}]}}]}}]}}"#)
}

#[test]
fn every_field_of_a_request_is_read() {
    let json = r#"{"resourceSpans":[{
        "resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}],"droppedAttributesCount":1},
        "schemaUrl":"r","scopeSpans":[{
            "scope":{"name":"lib","version":"2","attributes":[{"key":"a","value":{"intValue":"1"}}],
                "droppedAttributesCount":"2"},
            "schemaUrl":"s","spans":[{
                "traceId":"5B8EFFF798038103D269B633813FC60C","spanId":"eee19b7ec3c1b174","parentSpanId":"EEE19B7EC3C1B173",
                "traceState":"a=b","flags":257,"name":"n","kind":2,
                "startTimeUnixNano":"1544712660000000000","endTimeUnixNano":1544712661000000000,
                "attributes":[],"droppedAttributesCount":3,
                "events":[{"timeUnixNano":"7","name":"e","attributes":[{"key":"b","value":{"boolValue":true}}],
                    "droppedAttributesCount":4}],
                "droppedEventsCount":5,
                "links":[{"traceId":"01","spanId":"","traceState":"t","attributes":[],"droppedAttributesCount":6,
                    "flags":"8"}],
                "droppedLinksCount":7,
                "status":{"message":"bad","code":2}}]}]}]}"#;
    let span = spans(json).remove(0);
    assert_eq!(span.trace_id.to_string(), "5b8efff798038103d269b633813fc60c");
    assert_eq!(span.span_id.to_string(), "eee19b7ec3c1b174");
    assert_eq!(span.parent_span_id.unwrap().to_string(), "eee19b7ec3c1b173");
    assert_eq!(
        (&*span.trace_state, span.flags, &*span.name, span.kind),
        ("a=b", 257, "n", SpanKind::SERVER)
    );
    assert_eq!(
        (span.start.0, span.end.0),
        (1_544_712_660_000_000_000, 1_544_712_661_000_000_000)
    );
    assert_eq!(
        (
            span.dropped_attributes_count,
            span.dropped_events_count,
            span.dropped_links_count
        ),
        (3, 5, 7)
    );
    assert_eq!((span.status_code, &*span.status_message), (StatusCode::ERROR, "bad"));
    assert_eq!(
        (&*span.service_name(), span.resource.dropped_attributes_count),
        ("shop", 1)
    );
    assert_eq!((&*span.resource.schema_url, &*span.scope.schema_url), ("r", "s"));
    assert_eq!(
        (
            &*span.scope.name,
            &*span.scope.version,
            span.scope.dropped_attributes_count
        ),
        ("lib", "2", 2)
    );
    assert_eq!(span.scope.attributes, [Attribute::new("a", 1)]);
    let event = &span.events[0];
    assert_eq!(
        (event.time.0, &*event.name, event.dropped_attributes_count),
        (7, "e", 4)
    );
    assert_eq!(event.attributes, [Attribute::new("b", true)]);
    let link = &span.links[0];
    assert_eq!(
        (&*link.trace_state, link.dropped_attributes_count, link.flags),
        ("t", 6, 8)
    );
}

#[test]
fn names_numbers_and_spellings_are_tolerated() {
    assert_eq!(span(r#""kind":"SPAN_KIND_CONSUMER""#).kind, SpanKind::CONSUMER);
    assert_eq!(span(r#""kind":"4""#).kind, SpanKind::PRODUCER);
    assert_eq!(span(r#""kind":77"#).kind, SpanKind(77));
    assert_eq!(
        span(r#""status":{"code":"STATUS_CODE_OK"}"#).status_code,
        StatusCode::OK
    );
    let json = r#"{"resource_spans":[{"scope_spans":[{"spans":[
        {"start_time_unix_nano":5,"trace_state":"s","parent_span_id":null,"unknown":null,"events":null}]}]}]}"#;
    let span = spans(json).remove(0);
    assert_eq!((span.start.0, &*span.trace_state, span.parent_span_id), (5, "s", None));
    assert!(spans(" {} ").is_empty());
}

#[test]
fn invalid_values_are_reported_and_the_rest_is_accepted() {
    let path = "resourceSpans[0].scopeSpans[1].spans[1]";
    let cases = [
        (
            r#""traceId":"xyz1""#,
            ".traceId: expected a string of hexadecimal digit pairs, got \"xyz1\"",
        ),
        (
            r#""traceId":"123""#,
            ".traceId: expected a string of hexadecimal digit pairs, got \"123\"",
        ),
        (
            r#""traceId":5"#,
            ".traceId: expected a string of hexadecimal digit pairs, got number 5",
        ),
        (r#""traceState":{}"#, ".traceState: expected a string, got an object"),
        (r#""traceState":[1]"#, ".traceState: expected a string, got an array"),
        (
            r#""startTimeUnixNano":-1"#,
            ".startTimeUnixNano: number -1 is out of range",
        ),
        (
            r#""startTimeUnixNano":"1s""#,
            ".startTimeUnixNano: expected an integer, got \"1s\"",
        ),
        (
            r#""startTimeUnixNano":{"seconds":1}"#,
            ".startTimeUnixNano: expected an integer, got an object",
        ),
        (
            r#""kind":"SERVANT""#,
            ".kind: expected an enum name or number, got \"SERVANT\"",
        ),
        (r#""kind":true"#, ".kind: expected an enum name or number, got true"),
        (r#""events":5"#, ".events: expected an array of objects, got number 5"),
        (r#""events":[{},5]"#, ".events[1]: expected an object, got number 5"),
        (r#""events":[{},[[]]]"#, ".events[1]: expected an object, got an array"),
        (r#""status":[]"#, ".status: expected an object, got an array"),
        (
            r#""attributes":[{"value":{"doubleValue":[]}}]"#,
            ".attributes[0].value.doubleValue: expected a number, got an array",
        ),
        (
            r#""attributes":[{"value":{"bytesValue":{"a":1}}}]"#,
            ".attributes[0].value.bytesValue: expected a base64 string, got an object",
        ),
        (r#""tags":[{"a":1}]"#, ": unknown field \"tags\""),
        (
            r#""attributes":[{"value":{"stringValue":"x","arrayValue":null,"intValue":0}}]"#,
            ".attributes[0].value: expected one value, but intValue overrides another",
        ),
        (
            r#""attributes":[{"value":{"string":"x"}}]"#,
            ".attributes[0].value: unknown field \"string\"",
        ),
    ];
    for (fields, message) in cases {
        let (spans, skipped) = read(&request_with_second_span(fields));
        assert_eq!(skipped, format!("{path}{message}"));
        assert_eq!((spans.len(), &*spans[1].name), (2, "n"));
    }
}

#[test]
fn first_unknown_fields_are_listed_and_the_rest_are_counted() {
    let fields: Vec<_> = (0..10).map(|number| format!(r#""x{number}":1"#)).collect();
    let (_, skipped) = read(&format!("{{{}}}", fields.join(",")));
    let expected = r#"unknown field "x0"; unknown field "x1"; unknown field "x2"; and 7 more"#;
    assert_eq!(skipped, expected);
}

#[test]
fn field_names_are_accepted_in_any_spelling_and_from_old_versions() {
    let json = r#"{"ResourceSpans":[
        {"instrumentationLibrarySpans":[{"instrumentationLibrary":{"name":"lib"},"spans":[{"traceID":"01"}]}]},
        {"instrumentation_library_spans":[{"instrumentation_library":{"name":"lib"},"spans":[{"TraceId":"01"}]}]},
        {"scope-spans":[{"scope":{"Name":"lib"},"spans":[{"trace_id":"01","start_time_unixnano":7}]}]}]}"#;
    // An id of the wrong length decodes as zeros. The field was still recognized, because nothing is reported as
    // skipped.
    let spans = spans(json);
    assert_eq!(spans.len(), 3);
    assert!(spans.iter().all(|span| &*span.scope.name == "lib"));
    assert_eq!(spans[2].start.0, 7);
}

#[test]
fn non_standard_id_formats_are_accepted() {
    for id in [
        "5b8efff798038103d269b633813fc60c",
        "5B8EFFF7-9803-8103-D269-B633813FC60C",
        " 5b8efff798038103d269b633813fc60c\\n",
        "W47/95gDgQPSabYzgT/GDA==",
        "W47_95gDgQPSabYzgT_GDA",
    ] {
        let span = span(&format!(r#""traceId":"{id}""#));
        assert_eq!(span.trace_id.to_string(), "5b8efff798038103d269b633813fc60c", "{id}");
    }
    for id in [
        r#""7uGbfsPBsXQ=""#,
        "[238,225,155,126,195,193,177,116]",
        r#"{"type":"Buffer","data":[238,225,155,126,195,193,177,116]}"#,
    ] {
        let span = span(&format!(r#""spanId":{id}"#));
        assert_eq!(span.span_id.to_string(), "eee19b7ec3c1b174", "{id}");
    }
}

#[test]
fn invalid_unicode_gets_replacement_characters() {
    for (text, expected) in [
        (r"hello \ud83d", "hello \u{fffd}"),
        (r"\ude00 hello", "\u{fffd} hello"),
        (r"\ud83d\ud83d\ude00", "\u{fffd}😀"),
        (r"\ud83dA\ud83", "\u{fffd}A\\ud83"),
        (r"\\ud83d \ud83d", "\\ud83d \u{fffd}"),
        ("tab\tand\nline", "tab\tand\nline"),
        (r"\x41 \' \d", r"\x41 \' \d"),
        (r"NaN -Infinity \ud83d", "NaN -Infinity \u{fffd}"),
    ] {
        let json = request_with_second_span(&format!(r#""traceState":"{text}","status":{{"message":"{text}"}}"#));
        let (spans, skipped) = read(&json);
        assert_eq!(
            (&*spans[1].trace_state, &*spans[1].status_message, &*skipped),
            (expected, expected, "")
        );
    }
    let latin = b"{\"resourceSpans\":[{\"scopeSpans\":[{\"spans\":[{\"name\":\"gr\xfc\xdfe\"}]}]}]}";
    let converted = to_protobuf(latin).unwrap();
    let spans = decode::spans(&converted.otlp).unwrap();
    assert_eq!(&*spans[0].name, "gr\u{fffd}\u{fffd}e");
    // The characters are lost, and this warning is the only sign of it.
    let warning = converted.skipped.to_string();
    assert!(
        warning.starts_with("invalid UTF-8 characters, the first at byte 54"),
        "{warning}"
    );
}

#[test]
fn byte_order_mark_is_optional() {
    assert!(spans("\u{feff}{}").is_empty());
    let unmarked: Vec<u8> = "{}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(to_protobuf(&unmarked).unwrap().skipped.is_empty());
}

#[test]
fn invalid_json_is_rejected_with_its_position() {
    assert_eq!(error(""), "EOF while parsing a value at line 1 column 0");
    assert!(error("[]").starts_with("invalid type: sequence, expected an ExportTraceServiceRequest object"));
    assert!(error(r#"{"resourceSpans":[{}]"#).starts_with("EOF while parsing an object"));
    assert!(error("// a span\n{}").contains("does not allow comments") && error("```json\n{}").contains("Markdown"));
    assert!(error("{} {}").starts_with("trailing characters"));
    assert!(error("{}\n{}\n").ends_with("send each line as a separate request"));
    assert!(
        error(&request_with_second_span(r#""events":[{],"#))
            .starts_with("resourceSpans[0].scopeSpans[1].spans[1].events[0]: ")
    );
    let broken = to_protobuf(b"{\"a\":\"\xff\"").unwrap_err().to_string();
    assert!(broken.contains("EOF while parsing an object at line 1"), "{broken}");
}

#[test]
fn long_invalid_strings_are_truncated_in_errors() {
    for fields in [
        format!(r#""traceId":"{}""#, "z".repeat(5000)),
        format!(r#""{}":1"#, "z".repeat(5000)),
    ] {
        assert!(read(&request_with_second_span(&fields)).1.len() < 300);
    }
}

#[test]
fn unknown_fields_may_be_nested_arbitrarily_deep() {
    let json = format!(r#"{{"x":{}{}}}"#, "[".repeat(200_000), "]".repeat(200_000));
    assert!(read(&json).0.is_empty());
    for (open, close) in [
        ("[", "]"),
        (r#"{"value":"#, "}"),
        (r#"{"arrayValue":"#, "}"),
        (r#"{"low":"#, "}"),
    ] {
        let value = format!("{}1{}", open.repeat(200_000), close.repeat(200_000));
        for field in ["attributes", "startTimeUnixNano", "name", "events"] {
            let _ = to_protobuf(request_with_second_span(&format!(r#""{field}":{value}"#)).as_bytes()).unwrap();
        }
        let _ = to_protobuf(request_with_second_span(&format!(r#""attributes":[{{"value":{value}}}]"#)).as_bytes())
            .unwrap();
    }
}

#[test]
fn protobuf_is_not_larger_than_its_json() {
    let json = format!(r#"{{"resourceSpans":[{}{{}}]}}"#, "{},".repeat(10_000));
    assert!(to_protobuf(json.as_bytes()).unwrap().otlp.len() < json.len());
}
