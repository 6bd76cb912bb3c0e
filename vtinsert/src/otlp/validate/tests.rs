use super::*;
use common_model::otlp::write::MessageWriter;
use common_model::time::UnixNanos;

const LIMITS: SpanLimits = SpanLimits {
    max_attributes: 3,
    max_value_depth: 2,
    max_key_length: 8,
};
const NOW: u64 = 1_800_000_000_000_000_000;

fn validate(body: &[u8]) -> Result<ValidatedRequest, MalformedRequest> {
    let starts = TimeRange::new(UnixNanos(NOW - 10), UnixNanos(NOW + 10));
    RequestValidator::new(LIMITS, starts).validate(Bytes::copy_from_slice(body))
}

/// Encodes `content` as a nested message in field `number`.
fn wrap(number: u32, content: &[u8]) -> Vec<u8> {
    let mut writer = MessageWriter::default();
    writer.bytes(number, content);
    writer.finish()
}

/// Builds a request from an encoded resource, scope and spans.
fn request(resource: &[u8], scope: &[u8], spans: &[Vec<u8>]) -> Vec<u8> {
    let mut scope_spans = wrap(framing::RESOURCE_OR_SCOPE, scope);
    for span in spans {
        scope_spans.extend(wrap(framing::ITEMS, span));
    }
    let mut group = wrap(framing::RESOURCE_OR_SCOPE, resource);
    group.extend(wrap(framing::ITEMS, &scope_spans));
    wrap(framing::RESOURCE_SPANS, &group)
}

fn span_with(trace_id: &[u8], span_id: &[u8], start: u64, extra_fields: &[u8]) -> Vec<u8> {
    let mut writer = MessageWriter::default();
    writer.bytes(1, trace_id);
    writer.bytes(2, span_id);
    writer.fixed64(7, start);
    writer.raw(extra_fields);
    writer.finish()
}

fn valid_span(extra_fields: &[u8]) -> Vec<u8> {
    span_with(&[1; 16], &[2; 8], NOW, extra_fields)
}

fn attribute(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut writer = MessageWriter::default();
    writer.bytes(1, key);
    writer.bytes(2, value);
    writer.finish()
}

/// Builds a value of arrays nested `levels` deep.
fn nested(levels: usize) -> Vec<u8> {
    (0..levels).fold(wrap(1, b"leaf"), |inner, _| wrap(5, &wrap(1, &inner)))
}

fn reasons(body: &[u8]) -> Vec<(RejectLocation, SpanRejectReason, u64)> {
    validate(body).unwrap().rejections.iter().collect()
}

fn rejection_reason(span: Vec<u8>) -> Option<SpanRejectReason> {
    match reasons(&request(b"", b"", &[span])).as_slice() {
        [] => None,
        [(RejectLocation::Span, reason, 1)] => Some(*reason),
        other => panic!("{other:?}"),
    }
}

#[test]
fn valid_message_is_passed_through_without_copying() {
    let body = Bytes::from(request(b"", b"", &[valid_span(b""), valid_span(b"")]));
    let starts = TimeRange::new(UnixNanos(NOW), UnixNanos(NOW));
    let validated = RequestValidator::new(LIMITS, starts).validate(body.clone()).unwrap();
    assert_eq!(validated.otlp.as_ptr(), body.as_ptr());
    assert_eq!((validated.spans, validated.rejections.total()), (2, 0));
}

#[test]
fn each_reason_rejects_its_span() {
    let id = [1; 16];
    let cases = [
        (
            span_with(&[], &[2; 8], NOW, b""),
            Some(SpanRejectReason::InvalidTraceId),
        ),
        (
            span_with(&[0; 16], &[2; 8], NOW, b""),
            Some(SpanRejectReason::InvalidTraceId),
        ),
        (
            span_with(&[1; 15], &[2; 8], NOW, b""),
            Some(SpanRejectReason::InvalidTraceId),
        ),
        (span_with(&id, &[0; 8], NOW, b""), Some(SpanRejectReason::InvalidSpanId)),
        (span_with(&id, &[2; 9], NOW, b""), Some(SpanRejectReason::InvalidSpanId)),
        (span_with(&id, &[2; 8], NOW - 10, b""), None),
        (
            span_with(&id, &[2; 8], NOW - 11, b""),
            Some(SpanRejectReason::StartTooOld),
        ),
        (
            span_with(&id, &[2; 8], NOW / 1_000, b""),
            Some(SpanRejectReason::StartIn1970),
        ),
        (span_with(&id, &[2; 8], NOW + 10, b""), None),
        (
            span_with(&id, &[2; 8], u64::MAX, b""),
            Some(SpanRejectReason::StartTooNew),
        ),
        (valid_span(&wrap(4, &[3; 7])), Some(SpanRejectReason::InvalidParentId)),
        (valid_span(&wrap(4, &[0; 8])), None),
        (valid_span(&wrap(4, b"")), None),
        (valid_span(&wrap(5, b"\xff")), Some(SpanRejectReason::NotUtf8)),
        (
            valid_span(&wrap(9, &attribute(b"\xc3", b""))),
            Some(SpanRejectReason::NotUtf8),
        ),
        (valid_span(&wrap(9, &attribute(b"12345678", &nested(2)))), None),
        (
            valid_span(&wrap(9, &attribute(b"123456789", b""))),
            Some(SpanRejectReason::KeyTooLong),
        ),
        (
            valid_span(&wrap(9, &attribute(b"", &nested(3)))),
            Some(SpanRejectReason::ValueTooDeep),
        ),
        (valid_span(&wrap(9, b"").repeat(3)), None),
        (
            valid_span(&wrap(9, b"").repeat(4)),
            Some(SpanRejectReason::TooManyAttributes),
        ),
        (
            valid_span(&wrap(11, &wrap(3, b"").repeat(4))),
            Some(SpanRejectReason::TooManyAttributes),
        ),
        (valid_span(&wrap(11, b"").repeat(16)), None),
        (
            valid_span(&wrap(11, b"").repeat(100)),
            Some(SpanRejectReason::MostlyEmpty),
        ),
        (
            valid_span(&wrap(13, &wrap(4, b"").repeat(3)).repeat(100)),
            Some(SpanRejectReason::MostlyEmpty),
        ),
        (
            valid_span(&wrap(13, &wrap(4, &attribute(b"", &nested(3))))),
            Some(SpanRejectReason::ValueTooDeep),
        ),
        (valid_span(&wrap(13, &wrap(1, b"short"))), None),
        (valid_span(b"\x0a\x05cut"), Some(SpanRejectReason::NotProtobuf)),
        (valid_span(&wrap(15, b"\x18")), Some(SpanRejectReason::NotProtobuf)),
        (valid_span(b"\x38\x01"), Some(SpanRejectReason::NotProtobuf)),
        (valid_span(&[0xff; 12]), Some(SpanRejectReason::NotProtobuf)),
    ];
    for (i, (span, reason)) in cases.into_iter().enumerate() {
        assert_eq!(rejection_reason(span), reason, "case {i}");
    }
}

#[test]
fn only_invalid_spans_are_removed() {
    let first = valid_span(&wrap(99, b"unknown"));
    let last = valid_span(&wrap(5, b"name"));
    let bad = || span_with(b"x", &[2; 8], NOW, b"");
    let resource = wrap(1, &attribute(b"a", &nested(1)));
    let mut body = request(&resource, b"", &[first.clone(), bad(), last.clone(), bad()]);
    body.extend(wrap(77, b"unknown"));
    let mut expected = request(&resource, b"", &[first, last]);
    expected.extend(wrap(77, b"unknown"));
    let validated = validate(&body).unwrap();
    assert_eq!(validated.otlp, expected);
    assert_eq!((validated.spans, validated.rejections.total()), (2, 2));
}

#[test]
fn invalid_resource_or_scope_rejects_all_its_spans() {
    let spans = [valid_span(b""), valid_span(b"")];
    let bad = wrap(3, &wrap(1, b"\xff"));
    let mut body = request(&bad, b"", &spans);
    body.extend(request(b"", &bad, &spans[..1]));
    body.extend(request(b"", b"", &spans));
    let validated = validate(&body).unwrap();
    assert_eq!(
        validated.rejections.iter().collect::<Vec<_>>(),
        [
            (RejectLocation::Resource, SpanRejectReason::NotUtf8, 2),
            (RejectLocation::Scope, SpanRejectReason::NotUtf8, 1)
        ]
    );
    let mut expected = wrap(framing::RESOURCE_SPANS, &wrap(framing::RESOURCE_OR_SCOPE, b""));
    expected.extend(request(b"", b"", &spans));
    assert_eq!((validated.spans, &validated.otlp[..]), (2, &expected[..]));
}

#[test]
fn invalid_resource_without_spans_is_removed() {
    let body = request(&[0xff], b"", &[]);
    let validated = validate(&body).unwrap();
    assert_eq!(
        (validated.spans, validated.rejections.total(), validated.otlp.len()),
        (0, 0, 0)
    );
}

#[test]
fn corrupt_framing_rejects_the_message_with_an_offset() {
    let body = request(b"", b"", &[valid_span(b""), valid_span(b"")]);
    for end in 1..body.len() {
        validate(&body[..end]).unwrap_err();
    }
    assert_eq!(
        validate(b"{}").unwrap_err().to_string(),
        "truncated protobuf message at byte 2"
    );
    assert_eq!(validate(b"\x0a\x02\x12\x05").unwrap_err().offset, 4);
    assert_eq!(validate(b"\x12\x00\x08\x01").unwrap_err().offset, 2);
    assert_eq!(
        validate(b"\x1f\x8b\x08").unwrap_err().to_string(),
        "invalid protobuf wire type 7 for field 3 at byte 1"
    );
}

#[test]
fn rejections_are_summarized_in_the_message() {
    let bad = || span_with(b"x", &[2; 8], NOW, b"");
    let body = request(b"", b"", &[bad(), bad(), bad(), span_with(&[1; 16], &[2; 8], 0, b"")]);
    assert_eq!(
        validate(&body).unwrap().rejections.to_string(),
        "3 spans: trace id must be 16 bytes, not zero; 1 span: start time is in 1970: timestamps must be Unix nanoseconds, not seconds or milliseconds"
    );
}

#[test]
fn weight_attribute_is_stripped_in_any_encoding() {
    let key = common_model::span::weight::WEIGHT_KEY.as_bytes();
    let twenty = [3 << 3, 20];
    let limits = SpanLimits {
        max_key_length: key.len(),
        ..LIMITS
    };
    let validate = |body: Vec<u8>| {
        RequestValidator::new(limits, TimeRange::ALL)
            .validate(body.into())
            .unwrap()
    };
    let other = wrap(9, &attribute(b"other", &twenty));
    let without = request(b"", b"", &[valid_span(&other), valid_span(b"")]);
    let value_first = [wrap(2, &twenty), wrap(1, key)].concat();
    let second_key = [attribute(b"first", &twenty), wrap(1, key)].concat();
    for weight in [attribute(key, &twenty), value_first, second_key] {
        let attributes = [wrap(9, &weight), other.clone(), wrap(9, &weight)].concat();
        let found = validate(request(b"", b"", &[valid_span(&attributes), valid_span(b"")]));
        assert_eq!((found.spans, found.rejections.total(), found.had_weights), (2, 0, true));
        assert_eq!(found.otlp, without);
    }
    assert!(!validate(without).had_weights);
}

#[test]
fn an_import_keeps_only_a_single_valid_weight() {
    let key = common_model::span::weight::WEIGHT_KEY.as_bytes();
    let limits = SpanLimits {
        max_key_length: key.len(),
        ..LIMITS
    };
    let validator = RequestValidator::new(limits, TimeRange::ALL).with_weights(true);
    let with = |attributes: &[u8]| request(b"", b"", &[valid_span(attributes)]);
    let validated = |attributes: &[u8]| validator.validate(with(attributes).into()).unwrap().otlp;
    let weight = |value: &[u8]| wrap(9, &attribute(key, value));
    let twenty = weight(&[3 << 3, 20]);
    assert_eq!(validated(&twenty), with(&twenty));
    let too_large = weight(&[3 << 3, 0xff, 0xff, 0x7f]);
    for invalid in [
        weight(&[3 << 3, 0]),
        too_large,
        weight(&wrap(1, b"20")),
        twenty.repeat(2),
    ] {
        assert_eq!(validated(&invalid), with(b""));
    }
}

#[test]
fn span_type_becomes_an_attribute() {
    let limits = SpanLimits {
        max_key_length: 100,
        ..LIMITS
    };
    let validated = |spans: &[Vec<u8>]| {
        let validator = RequestValidator::new(limits, TimeRange::ALL);
        validator.validate(request(b"", b"", spans).into()).unwrap().otlp
    };
    let as_attribute = |value: &[u8]| wrap(9, &attribute(b"otel.span.type", &wrap(1, value)));
    let as_field = wrap(17, b"rpc.client");
    let untyped = valid_span(&as_attribute(b"kept"));
    let expected = request(b"", b"", &[valid_span(&as_attribute(b"rpc.client")), untyped.clone()]);
    let invalid = span_with(&[], &[2; 8], NOW, b"");
    for fields in [as_field.clone(), [as_field, as_attribute(b"replaced")].concat()] {
        assert_eq!(validated(&[valid_span(&fields), untyped.clone()]), expected);
        assert_eq!(
            validated(&[valid_span(&fields), invalid.clone(), untyped.clone()]),
            expected
        );
    }
    assert_eq!(
        rejection_reason(valid_span(&wrap(17, b"\xff"))),
        Some(SpanRejectReason::NotUtf8)
    );
}
