//! Tests of the translation of Jaeger requests to OTLP.

use super::protobuf::PROTOBUF;
use super::thrift::{BINARY_CALL, COMPACT_CALL, THRIFT};
use crate::thrift::ThriftProtocol;
use crate::thrift::testing::{self, ThriftTestValue, encode_call};
use common_model::otlp::decode;
use common_model::otlp::write::MessageWriter;
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::value::{AttrValue, Attribute};

const TRACE: [u8; 16] = [7; 16];
const OTHER_TRACE: [u8; 16] = [8; 16];

#[derive(Clone, Copy)]
enum TestTagValue {
    Text(&'static str),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'static [u8]),
}

use TestTagValue::{Bool, Bytes, Double, Int, Text};

fn write_tags(out: &mut MessageWriter, field: u32, tags: &[(&str, TestTagValue)]) {
    for (key, value) in tags {
        let open = out.open(field);
        out.bytes(1, key.as_bytes());
        match value {
            Text(text) => out.bytes(3, text.as_bytes()),
            Bool(bool) => {
                out.varint(2, 1);
                out.varint(4, (*bool).into());
            }
            Int(int) => {
                out.varint(2, 2);
                out.varint(5, int.cast_unsigned());
            }
            Double(double) => {
                out.varint(2, 3);
                out.fixed64(6, double.to_bits());
            }
            Bytes(bytes) => {
                out.varint(2, 4);
                out.bytes(7, bytes);
            }
        }
        out.close(open);
    }
}

fn write_time(out: &mut MessageWriter, field: u32, seconds: u64, nanos: u64) {
    let open = out.open(field);
    out.varint(1, seconds);
    out.varint(2, nanos);
    out.close(open);
}

fn write_process(out: &mut MessageWriter, field: u32, service: &str, tags: &[(&str, TestTagValue)]) {
    let open = out.open(field);
    out.bytes(1, service.as_bytes());
    write_tags(out, 2, tags);
    out.close(open);
}

/// Translates a batch with one span of the service `shop`. `write_fields` adds further fields to the span.
fn translate_span(write_fields: impl FnOnce(&mut MessageWriter)) -> Span {
    let mut out = MessageWriter::default();
    let batch = out.open(1);
    let span = out.open(1);
    out.bytes(1, &TRACE);
    out.bytes(2, &[1; 8]);
    out.bytes(3, b"GET /");
    write_time(&mut out, 6, 1_700_000_000, 5);
    write_time(&mut out, 7, 1, 7);
    write_fields(&mut out);
    out.close(span);
    write_process(
        &mut out,
        2,
        "shop",
        &[("hostname", Text("a")), ("jaeger.version", Text("Go-2"))],
    );
    out.close(batch);
    let translated = (PROTOBUF.translate)(&out.finish(), 100).unwrap();
    decode::spans(&translated.otlp).unwrap().pop().unwrap()
}

fn with_tags(tags: &[(&str, TestTagValue)]) -> Span {
    translate_span(|out| write_tags(out, 8, tags))
}

fn keys(attributes: &[Attribute]) -> Vec<&str> {
    attributes.iter().map(|attribute| &*attribute.key).collect()
}

#[test]
fn span_fields_are_preserved() {
    let span = translate_span(|out| {
        out.varint(5, 3);
        write_tags(
            out,
            8,
            &[
                ("n", Int(-5)),
                ("half", Double(0.5)),
                ("raw", Bytes(&[0, 255])),
                ("n", Int(6)),
            ],
        );
        let log = out.open(9);
        write_time(out, 1, 1_700_000_001, 0);
        write_tags(out, 2, &[("event", Text("retry")), ("attempt", Int(2))]);
        out.close(log);
        out.bytes(12, b"clock skew");
    });
    assert_eq!(
        (span.trace_id.0, span.span_id.0, span.parent_span_id),
        (TRACE, [1; 8], None)
    );
    assert_eq!(
        (span.start.0, span.end.0),
        (1_700_000_000_000_000_005, 1_700_000_001_000_000_012)
    );
    assert_eq!(
        (&*span.name, span.flags, span.kind),
        ("GET /", 1, SpanKind::UNSPECIFIED)
    );
    let warnings = AttrValue::Array(vec!["clock skew".into()]);
    let expected = [
        Attribute::new("@jaeger@warnings", warnings),
        Attribute::new("half", 0.5),
        Attribute::new("raw", AttrValue::Bytes([0, 255].as_slice().into())),
        Attribute::new("n", 6i64),
    ];
    assert_eq!(span.attributes, expected);
    let event = &span.events[0];
    assert_eq!((event.time.0, &*event.name), (1_700_000_001_000_000_000, "retry"));
    assert_eq!(event.attributes, [Attribute::new("attempt", 2i64)]);
    assert_eq!(
        span.resource.attributes,
        [
            Attribute::new("service.name", "shop"),
            Attribute::new("host.name", "a"),
            Attribute::new("opencensus.exporterversion", "Jaeger-Go-2"),
        ]
    );
}

#[test]
fn tags_become_kind_and_status() {
    type TestTags = &'static [(&'static str, TestTagValue)];
    let cases: &[(TestTags, _, _, _, &[&str])] = &[
        (
            &[
                ("span.kind", Text("server")),
                ("error", Bool(true)),
                ("otel.status_description", Text("boom")),
            ],
            SpanKind::SERVER,
            StatusCode::ERROR,
            "boom",
            &[],
        ),
        (
            &[("span.kind", Text("Server")), ("error", Text("true"))],
            SpanKind::UNSPECIFIED,
            StatusCode::UNSET,
            "",
            &["error"],
        ),
        (
            &[("span.kind", Text("client")), ("http.status_code", Int(404))],
            SpanKind::CLIENT,
            StatusCode::ERROR,
            "",
            &["http.status_code"],
        ),
        (
            &[("span.kind", Text("server")), ("http.status_code", Text("404"))],
            SpanKind::SERVER,
            StatusCode::UNSET,
            "",
            &["http.status_code"],
        ),
        (
            &[("otel.status_code", Text("ok"))],
            SpanKind::UNSPECIFIED,
            StatusCode::OK,
            "",
            &[],
        ),
        (
            &[("otel.status_code", Text("?"))],
            SpanKind::UNSPECIFIED,
            StatusCode::UNSET,
            "",
            &[],
        ),
        (
            &[
                ("otel.status_code", Text("UNSET")),
                ("otel.status_description", Text("why")),
            ],
            SpanKind::UNSPECIFIED,
            StatusCode::UNSET,
            "why",
            &[],
        ),
        (
            &[("http.status_code", Int(399)), ("http.status_message", Text("odd"))],
            SpanKind::UNSPECIFIED,
            StatusCode::ERROR,
            "odd",
            &["http.status_code", "http.status_message"],
        ),
        (
            &[("error", Bool(true)), ("http.status_message", Text("gone"))],
            SpanKind::UNSPECIFIED,
            StatusCode::ERROR,
            "gone",
            &["http.status_message"],
        ),
        (
            &[
                ("otel.status_code", Text("Error")),
                ("otel.status_description", Text("late")),
                ("http.status_code", Int(200)),
            ],
            SpanKind::UNSPECIFIED,
            StatusCode::ERROR,
            "late",
            &["http.status_code"],
        ),
        (
            &[("error", Bool(true)), ("otel.status_code", Text("OK"))],
            SpanKind::UNSPECIFIED,
            StatusCode::ERROR,
            "",
            &[],
        ),
        (
            &[("span.kind", Text("server")), ("http.status_code", Int(500))],
            SpanKind::SERVER,
            StatusCode::ERROR,
            "",
            &["http.status_code"],
        ),
        (
            &[("http.status_code", Int(99))],
            SpanKind::UNSPECIFIED,
            StatusCode::ERROR,
            "",
            &["http.status_code"],
        ),
        (
            &[("http.status_code", Int(398)), ("error", Bool(false))],
            SpanKind::UNSPECIFIED,
            StatusCode::UNSET,
            "",
            &["http.status_code", "error"],
        ),
    ];
    for (tags, kind, status, message, remaining_keys) in cases {
        let span = with_tags(tags);
        let actual_keys = keys(&span.attributes);
        assert_eq!(
            (span.kind, span.status_code, &*span.status_message, &*actual_keys),
            (*kind, *status, *message, *remaining_keys)
        );
    }
}

#[test]
fn scope_and_trace_state_are_extracted_from_tags() {
    let span = with_tags(&[
        ("otel.scope.name", Text("lib")),
        ("otel.scope.version", Text("2")),
        ("w3c.tracestate", Text("a=b")),
    ]);
    assert_eq!(
        (&*span.scope.name, &*span.scope.version, &*span.trace_state),
        ("lib", "2", "a=b")
    );
    assert!(span.attributes.is_empty());
    let span = with_tags(&[("otel.scope.version", Text("2"))]);
    assert_eq!(keys(&span.attributes), ["otel.scope.version"]);
}

#[test]
fn references_become_the_parent_and_links() {
    let span = |references: &[([u8; 16], u8, u64)]| {
        let span = translate_span(|out| {
            for (trace, id, follows) in references {
                let open = out.open(4);
                out.bytes(1, trace);
                out.bytes(2, &[*id; 8]);
                out.varint(3, *follows);
                out.close(open);
            }
        });
        let links: Vec<_> = span
            .links
            .iter()
            .map(|link| (link.span_id.0[0], link.attributes[0].value.to_text()))
            .collect();
        (span.parent_span_id.map(|id| id.0[0]), links)
    };
    let link = |id: u8, kind: &str| (id, kind.to_owned());
    let follows = |id| link(id, "follows_from");
    assert_eq!(span(&[(TRACE, 2, 1), (TRACE, 3, 0)]), (Some(3), vec![follows(2)]));
    assert_eq!(span(&[(TRACE, 2, 1)]), (Some(2), vec![follows(2)]));
    assert_eq!(span(&[(OTHER_TRACE, 2, 0)]), (None, vec![link(2, "child_of")]));
    assert_eq!(span(&[(OTHER_TRACE, 3, 0), (TRACE, 3, 0)]), (Some(3), vec![]));
}

#[test]
fn a_span_may_have_a_process_of_its_own_or_none() {
    let span =
        translate_span(|out| write_process(out, 10, "mail", &[("hostname", Text("b")), ("host.name", Text("c"))]));
    assert_eq!(span.resource.service_name(), "mail");
    assert_eq!(
        keys(&span.resource.attributes),
        ["service.name", "hostname", "host.name"]
    );
    let none = "OTLPResourceNoServiceName";
    let span = translate_span(|out| write_process(out, 10, none, &[]));
    assert!(span.resource.attributes.is_empty());
    // The Collector drops these tags.
    let span = translate_span(|out| write_process(out, 10, none, &[("zone", Text("a"))]));
    assert_eq!(span.resource.attributes, [Attribute::new("zone", "a")]);
    let span = translate_span(|out| write_process(out, 10, "mail", &[("service.name", Text("post"))]));
    assert_eq!(span.resource.attributes, [Attribute::new("service.name", "post")]);
}

#[test]
fn unreadable_span_does_not_affect_other_spans() {
    let mut out = MessageWriter::default();
    let batch = out.open(1);
    out.bytes(1, b"\xff");
    let span = out.open(1);
    out.bytes(1, &[9; 8]);
    out.bytes(2, &[1; 8]);
    out.close(span);
    out.close(batch);
    let translated = (PROTOBUF.translate)(&out.finish(), 100).unwrap();
    let ids: Vec<_> = decode::spans(&translated.otlp)
        .unwrap()
        .iter()
        .map(|span| span.trace_id.0)
        .collect();
    // An 8-byte trace ID becomes the low half of the full ID.
    assert_eq!(ids, [<[u8; 16]>::try_from([[0; 8], [9; 8]].concat()).unwrap()]);
    assert_eq!(translated.rejections.to_string(), "1 span: not valid protobuf");
    assert!((PROTOBUF.translate)(b"\x0a\xff", 100).is_err());
}

#[test]
fn a_span_with_too_many_tags_is_rejected_whatever_their_keys() {
    let mut out = MessageWriter::default();
    let batch = out.open(1);
    let span = out.open(1);
    out.bytes(1, &TRACE);
    out.bytes(2, &[1; 8]);
    write_tags(&mut out, 8, &[("same", Int(1)); 5]);
    out.close(span);
    out.close(batch);
    let message = out.finish();
    let translate = |max_attributes| (PROTOBUF.translate)(&message, max_attributes).unwrap();
    assert_eq!(decode::spans(&translate(5).otlp).unwrap()[0].trace_id.0, TRACE);
    let over_limit = translate(4);
    assert!(decode::spans(&over_limit.otlp).unwrap().is_empty());
    assert_eq!(
        over_limit.rejections.to_string(),
        "1 span: more attributes than --insert.maxAttributesPerSpan"
    );
}

#[test]
fn span_kinds_use_lowercase_opentelemetry_names() {
    for (name, kind) in [
        ("client", SpanKind::CLIENT),
        ("server", SpanKind::SERVER),
        ("producer", SpanKind::PRODUCER),
        ("consumer", SpanKind::CONSUMER),
        ("internal", SpanKind::INTERNAL),
        ("unspecified", SpanKind::UNSPECIFIED),
        ("other", SpanKind::UNSPECIFIED),
    ] {
        let span = with_tags(&[("span.kind", Text(name))]);
        assert_eq!((span.kind, &*span.attributes), (kind, &[][..]), "{name}");
    }
}

/// Builds a Jaeger Thrift batch with one span.
fn batch() -> ThriftTestValue {
    let tag = |key: &str, kind: i32, field_id: u8, value: ThriftTestValue| {
        ThriftTestValue::Struct(vec![
            (1, ThriftTestValue::string(key)),
            (2, ThriftTestValue::I32(kind)),
            (field_id, value),
        ])
    };
    let tags = vec![
        tag("t", 0, 3, ThriftTestValue::string("x")),
        tag("d", 1, 4, ThriftTestValue::Double(0.5)),
        tag("error", 2, 5, ThriftTestValue::Bool(true)),
        tag("l", 3, 6, ThriftTestValue::I64(-1)),
        tag("b", 4, 7, ThriftTestValue::Bytes(vec![0])),
        tag("otel.scope.name", 0, 3, ThriftTestValue::string("lib")),
        tag("w3c.tracestate", 0, 3, ThriftTestValue::string("a=b")),
    ];
    let log = ThriftTestValue::Struct(vec![
        (1, ThriftTestValue::I64(1_700_000_000_000_002)),
        (
            2,
            ThriftTestValue::List(vec![tag("event", 0, 3, ThriftTestValue::string("retry"))]),
        ),
    ]);
    let reference = ThriftTestValue::Struct(vec![
        (1, ThriftTestValue::I32(1)),
        (2, ThriftTestValue::I64(5)),
        (3, ThriftTestValue::I64(0)),
        (4, ThriftTestValue::I64(77)),
    ]);
    let span = ThriftTestValue::Struct(vec![
        (1, ThriftTestValue::I64(5)),
        (2, ThriftTestValue::I64(0)),
        (3, ThriftTestValue::I64(-2)),
        (4, ThriftTestValue::I64(3)),
        (5, ThriftTestValue::string("GET /")),
        (6, ThriftTestValue::List(vec![reference])),
        (7, ThriftTestValue::I32(1)),
        (8, ThriftTestValue::I64(1_700_000_000_000_001)),
        (9, ThriftTestValue::I64(10)),
        (10, ThriftTestValue::List(tags)),
        (11, ThriftTestValue::List(vec![log])),
    ]);
    let process = ThriftTestValue::Struct(vec![(1, ThriftTestValue::string("shop"))]);
    let stats = ThriftTestValue::Struct(vec![(1, ThriftTestValue::I64(0))]);
    ThriftTestValue::Struct(vec![
        (1, process),
        (2, ThriftTestValue::List(vec![span])),
        (3, ThriftTestValue::I64(9)),
        (4, stats),
    ])
}

#[test]
fn thrift_formats_are_translated_like_protobuf() {
    let arguments = ThriftTestValue::Struct(vec![(1, batch())]);
    let call = |form| encode_call("emitBatch", &arguments, form);
    for otlp in [
        (THRIFT.translate)(&batch().to_bytes(ThriftProtocol::Binary), 100),
        (BINARY_CALL.translate)(&call(ThriftProtocol::Binary), 100),
        (COMPACT_CALL.translate)(&call(ThriftProtocol::Compact), 100),
    ] {
        let span = decode::spans(&otlp.unwrap().otlp).unwrap().pop().unwrap();
        assert_eq!(u128::from_be_bytes(span.trace_id.0), 5);
        assert_eq!(i64::from_be_bytes(span.span_id.0), -2);
        assert_eq!(span.parent_span_id.map(|id| id.0[7]), Some(3));
        assert_eq!(
            (span.start.0, span.end.0),
            (1_700_000_000_000_001_000, 1_700_000_000_000_011_000)
        );
        assert_eq!(
            (&*span.name, span.flags, span.status_code),
            ("GET /", 1, StatusCode::ERROR)
        );
        assert_eq!(
            span.attributes,
            [
                Attribute::new("t", "x"),
                Attribute::new("d", 0.5),
                Attribute::new("l", -1i64),
                Attribute::new("b", AttrValue::Bytes([0].as_slice().into())),
            ]
        );
        assert_eq!((&*span.scope.name, &*span.trace_state), ("lib", "a=b"));
        assert_eq!((&*span.events[0].name, span.links[0].span_id.0[7]), ("retry", 77));
        assert_eq!(span.resource.service_name(), "shop");
    }
    assert!((COMPACT_CALL.translate)(&call(ThriftProtocol::Binary), 100).is_err());
    let zipkin = testing::encode_call(
        "emitZipkinBatch",
        &ThriftTestValue::Struct(vec![]),
        ThriftProtocol::Binary,
    );
    assert_eq!(
        (BINARY_CALL.translate)(&zipkin, 100).unwrap_err().to_string(),
        "unknown call \"emitZipkinBatch\""
    );
}

#[test]
fn empty_logs_are_dropped() {
    let span = ThriftTestValue::Struct(vec![(
        11,
        ThriftTestValue::List(vec![ThriftTestValue::Struct(Vec::new()); 1000]),
    )]);
    let batch = ThriftTestValue::Struct(vec![(2, ThriftTestValue::List(vec![span]))]);
    let translated = (THRIFT.translate)(&batch.to_bytes(ThriftProtocol::Binary), 100).unwrap();
    assert!(decode::spans(&translated.otlp).unwrap()[0].events.is_empty());
}

#[test]
fn a_span_in_thrift_with_too_many_tags_is_rejected() {
    let translate =
        |max_attributes| (THRIFT.translate)(&batch().to_bytes(ThriftProtocol::Binary), max_attributes).unwrap();
    assert!(translate(7).skipped_fields.is_empty());
    assert!(
        translate(6)
            .skipped_fields
            .to_string()
            .contains("--insert.maxAttributesPerSpan")
    );
}
