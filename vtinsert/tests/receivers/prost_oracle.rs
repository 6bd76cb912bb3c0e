//! Differential tests of our wire format parsers against prost. Both must accept the same input and decode the same
//! data.

use crate::support::arbitrary::{self, PLACEHOLDER};
use bytes::Bytes;
use common_model::otlp::decode;
use common_model::otlp::{json, utf8_repair};
use common_model::span::{self as domain, SpanKind, StatusCode};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use proptest::prelude::*;
use prost::Message;
use std::sync::Arc;
use vtinsert::otlp::validate::{RequestValidator, SpanLimits, ValidatedRequest};

const NO_LIMITS: SpanLimits = SpanLimits {
    max_attributes: usize::MAX,
    max_value_depth: 64,
    max_key_length: usize::MAX,
};

fn validator() -> RequestValidator {
    RequestValidator::new(NO_LIMITS, TimeRange::ALL)
}

fn has_valid_ids(span: &Span) -> bool {
    let is_id = |id: &[u8], len| id.len() == len && id.iter().any(|byte| *byte != 0);
    is_id(&span.trace_id, 16) && is_id(&span.span_id, 8) && matches!(span.parent_span_id.len(), 0 | 8)
}

fn retain_spans(
    mut request: ExportTraceServiceRequest,
    predicate: impl Fn(&Span) -> bool,
) -> ExportTraceServiceRequest {
    request
        .resource_spans
        .iter_mut()
        .flat_map(|r| &mut r.scope_spans)
        .for_each(|s| s.spans.retain(&predicate));
    request
}

fn span_count(request: &ExportTraceServiceRequest) -> u64 {
    request
        .resource_spans
        .iter()
        .flat_map(|r| &r.scope_spans)
        .map(|s| s.spans.len() as u64)
        .sum()
}

/// True if the validator accepts the whole message unchanged.
fn accepts(body: &[u8]) -> bool {
    let body = Bytes::copy_from_slice(body);
    matches!(validator().validate(body.clone()), Ok(v) if v.rejections.total() == 0 && v.otlp == body)
}

fn value_depth(value: &AnyValue) -> usize {
    match &value.value {
        Some(Value::ArrayValue(list)) => 1 + list.values.iter().map(value_depth).max().unwrap_or(0),
        Some(Value::KvlistValue(list)) => 1 + max_depth(&list.values),
        _ => 0,
    }
}

fn max_depth(attributes: &[KeyValue]) -> usize {
    attributes
        .iter()
        .filter_map(|a| a.value.as_ref())
        .map(value_depth)
        .max()
        .unwrap_or(0)
}

fn within_limits(limits: &SpanLimits, attributes: &[KeyValue]) -> bool {
    attributes.len() <= limits.max_attributes
        && attributes.iter().all(|a| key_fits(limits, a))
        && max_depth(attributes) <= limits.max_value_depth
}

fn key_fits(limits: &SpanLimits, attribute: &KeyValue) -> bool {
    fn keys_fit(limits: &SpanLimits, value: &AnyValue) -> bool {
        match &value.value {
            Some(Value::ArrayValue(list)) => list.values.iter().all(|v| keys_fit(limits, v)),
            Some(Value::KvlistValue(list)) => list.values.iter().all(|a| key_fits(limits, a)),
            _ => true,
        }
    }
    attribute.key.len() <= limits.max_key_length && attribute.value.iter().all(|v| keys_fit(limits, v))
}

fn span_within_limits(limits: &SpanLimits, span: &Span) -> bool {
    within_limits(limits, &span.attributes)
        && span.events.iter().all(|e| within_limits(limits, &e.attributes))
        && span.links.iter().all(|l| within_limits(limits, &l.attributes))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn valid_spans_pass_and_spans_with_invalid_ids_are_removed(request in arbitrary::requests()) {
        let body = Bytes::from(request.encode_to_vec());
        let ValidatedRequest { otlp, spans, rejections, .. } = validator().validate(body.clone()).unwrap();
        let expected = retain_spans(request.clone(), has_valid_ids);
        prop_assert_eq!(spans, span_count(&expected));
        prop_assert_eq!(rejections.total(), span_count(&request) - span_count(&expected));
        if rejections.total() == 0 {
            prop_assert_eq!(otlp.as_ptr(), body.as_ptr());
        } else {
            // The input was encoded by prost, so the output must equal prost's encoding without the invalid spans.
            prop_assert_eq!(&otlp[..], &expected.encode_to_vec()[..]);
            prop_assert!(accepts(&otlp));
        }
    }

    #[test]
    fn limits_reject_exactly_the_spans_that_exceed_them(
        request in arbitrary::requests(),
        limits in (0..4usize, 0..4usize, 0..16usize),
        from in 0..u64::MAX / 2,
    ) {
        let limits = SpanLimits { max_attributes: limits.0, max_value_depth: limits.1, max_key_length: limits.2 };
        let starts = TimeRange::new(UnixNanos(from), UnixNanos(from + u64::MAX / 2));
        let body = Bytes::from(request.encode_to_vec());
        let mut expected = request.clone();
        expected.resource_spans.retain(|r| r.resource.iter().all(|r| within_limits(&limits, &r.attributes)));
        for group in &mut expected.resource_spans {
            group.scope_spans.retain(|s| s.scope.iter().all(|s| within_limits(&limits, &s.attributes)));
        }
        let expected = retain_spans(expected, |span| {
            has_valid_ids(span)
                && span_within_limits(&limits, span)
                && starts.contains(UnixNanos(span.start_time_unix_nano))
        });
        let validated = RequestValidator::new(limits, starts).validate(body).unwrap();
        prop_assert_eq!(&validated.otlp[..], &expected.encode_to_vec()[..]);
        prop_assert_eq!(validated.spans, span_count(&expected));
        prop_assert_eq!(validated.rejections.total(), span_count(&request) - span_count(&expected));
    }

    #[test]
    fn validator_and_prost_agree_on_mutated_bytes(
        request in arbitrary::requests(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 0..4u8), 1..6),
    ) {
        let mut body = request.encode_to_vec();
        for (index, byte, mutation) in changes {
            if !body.is_empty() {
                let index = index.index(body.len());
                match mutation {
                    0 => body[index] ^= 1 << (byte % 8),
                    1 => body[index] = byte,
                    2 => drop(body.remove(index)),
                    _ => body.insert(index, byte),
                }
            }
        }
        let decoded = ExportTraceServiceRequest::decode(&body[..]);
        let prost_accepts = decoded.as_ref().is_ok_and(|r| retain_spans(r.clone(), has_valid_ids) == *r);
        let is_group = decoded.as_ref().is_err_and(|e| e.to_string().contains("StartGroup"));
        // The validator skips a group that uses the number of a known field, whereas prost rejects it.
        prop_assert!(accepts(&body) == prost_accepts || is_group, "{:?} {:?}", decoded, body);
        if let Ok(validated) = validator().validate(body.into()) {
            prop_assert!(accepts(&validated.otlp));
            if !is_group {
                let kept = ExportTraceServiceRequest::decode(&validated.otlp[..]).unwrap();
                prop_assert_eq!(span_count(&kept), validated.spans);
                decode::spans(&validated.otlp).unwrap();
            }
        }
    }

    #[test]
    fn validation_of_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = validator().validate(Bytes::from(bytes.clone()));
        let _ = json::to_protobuf(&bytes);
    }

    #[test]
    fn decoded_spans_match_prost(request in arbitrary::requests()) {
        let spans = decode::spans(&request.encode_to_vec()).unwrap();
        prop_assert_eq!(spans, request.resource_spans.iter().flat_map(spans_of_resource).collect::<Vec<_>>());
    }

    #[test]
    fn json_round_trips(request in arbitrary::requests()) {
        let text = serde_json::to_string(&request).unwrap();
        let converted = json::to_protobuf(text.as_bytes()).unwrap();
        prop_assert!(converted.skipped.is_empty(), "{}", converted.skipped);
        let decoded = ExportTraceServiceRequest::decode(&converted.otlp[..]).unwrap();
        prop_assert_eq!(decoded, request);
    }

    #[test]
    fn invalid_utf8_is_repaired_and_nothing_else_changes(request in arbitrary::requests()) {
        let json = serde_json::to_string(&request).unwrap();
        let repaired = |replacements: usize| {
            let text = json.replace(PLACEHOLDER, &"\u{fffd}".repeat(replacements));
            json::to_protobuf(text.as_bytes()).unwrap().otlp
        };
        // An unpaired surrogate in JSON, and each invalid UTF-8 byte, becomes one replacement character.
        let half = json::to_protobuf(json.replace(PLACEHOLDER, r"\ud83d").as_bytes()).unwrap();
        prop_assert!(half.skipped.is_empty());
        prop_assert_eq!(half.otlp, repaired(1));
        let invalid_utf8 = vec![0xff; PLACEHOLDER.len()];
        let raw = json::to_protobuf(&replace_placeholder(json.as_bytes(), &invalid_utf8)).unwrap();
        prop_assert_eq!(raw.otlp, repaired(PLACEHOLDER.len()));
        let otlp = utf8_repair::repair_request(&replace_placeholder(&request.encode_to_vec(), &invalid_utf8));
        prop_assert_eq!(
            ExportTraceServiceRequest::decode(&otlp[..]).unwrap(),
            ExportTraceServiceRequest::decode(&repaired(PLACEHOLDER.len())[..]).unwrap()
        );
        prop_assert_eq!(utf8_repair::repair_request(&request.encode_to_vec()), request.encode_to_vec());
    }

    #[test]
    fn repair_of_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let repaired = utf8_repair::repair_request(&bytes);
        prop_assert!(repaired.len() <= 3 * bytes.len());
    }
}

/// Returns `bytes` with each placeholder replaced by `with`.
fn replace_placeholder(bytes: &[u8], with: &[u8]) -> Vec<u8> {
    let placeholder = PLACEHOLDER.as_bytes();
    let mut out = Vec::new();
    let mut rest = bytes;
    while let Some(offset) = rest.windows(placeholder.len()).position(|window| window == placeholder) {
        out.extend_from_slice(&rest[..offset]);
        out.extend_from_slice(with);
        rest = &rest[offset + placeholder.len()..];
    }
    out.extend_from_slice(rest);
    out
}

fn spans_of_resource(group: &ResourceSpans) -> Vec<domain::Span> {
    let origin = group.resource.clone().unwrap_or_default();
    let resource = Arc::new(domain::Resource {
        attributes: attributes(&origin.attributes),
        dropped_attributes_count: origin.dropped_attributes_count,
        schema_url: group.schema_url.as_str().into(),
    });
    group
        .scope_spans
        .iter()
        .flat_map(|scope| spans_of_scope(scope, &resource))
        .collect()
}

fn spans_of_scope(group: &ScopeSpans, resource: &Arc<domain::Resource>) -> Vec<domain::Span> {
    let origin = group.scope.clone().unwrap_or_default();
    let scope = Arc::new(domain::InstrumentationScope {
        name: origin.name.as_str().into(),
        version: origin.version.as_str().into(),
        attributes: attributes(&origin.attributes),
        dropped_attributes_count: origin.dropped_attributes_count,
        schema_url: group.schema_url.as_str().into(),
    });
    group
        .spans
        .iter()
        .map(|span| domain_span(span, resource, &scope))
        .collect()
}

fn domain_span(
    span: &Span,
    resource: &Arc<domain::Resource>,
    scope: &Arc<domain::InstrumentationScope>,
) -> domain::Span {
    let status = span.status.clone().unwrap_or_default();
    domain::Span {
        trace_id: decode::trace_id(&span.trace_id),
        span_id: decode::span_id(&span.span_id),
        parent_span_id: Some(decode::span_id(&span.parent_span_id)).filter(|id| !id.is_zero()),
        trace_state: span.trace_state.as_str().into(),
        flags: span.flags,
        name: span.name.as_str().into(),
        kind: SpanKind(span.kind),
        start: UnixNanos(span.start_time_unix_nano),
        end: UnixNanos(span.end_time_unix_nano),
        attributes: attributes(&span.attributes),
        dropped_attributes_count: span.dropped_attributes_count,
        events: span.events.iter().map(domain_event).collect(),
        dropped_events_count: span.dropped_events_count,
        links: span.links.iter().map(domain_link).collect(),
        dropped_links_count: span.dropped_links_count,
        status_code: StatusCode(status.code),
        status_message: status.message.as_str().into(),
        resource: resource.clone(),
        scope: scope.clone(),
    }
}

fn domain_event(event: &opentelemetry_proto::tonic::trace::v1::span::Event) -> domain::SpanEvent {
    domain::SpanEvent {
        time: UnixNanos(event.time_unix_nano),
        name: event.name.as_str().into(),
        attributes: attributes(&event.attributes),
        dropped_attributes_count: event.dropped_attributes_count,
    }
}

fn domain_link(link: &opentelemetry_proto::tonic::trace::v1::span::Link) -> domain::SpanLink {
    domain::SpanLink {
        trace_id: decode::trace_id(&link.trace_id),
        span_id: decode::span_id(&link.span_id),
        trace_state: link.trace_state.as_str().into(),
        attributes: attributes(&link.attributes),
        dropped_attributes_count: link.dropped_attributes_count,
        flags: link.flags,
    }
}

fn attributes(list: &[KeyValue]) -> Vec<Attribute> {
    list.iter()
        .map(|a| Attribute {
            key: a.key.as_str().into(),
            value: a.value.as_ref().map(value).unwrap_or_default(),
        })
        .collect()
}

fn value(value: &AnyValue) -> AttrValue {
    match &value.value {
        None | Some(Value::StringValueStrindex(_)) => AttrValue::Empty,
        Some(Value::StringValue(text)) => AttrValue::from(text.as_str()),
        Some(Value::BoolValue(b)) => AttrValue::Bool(*b),
        Some(Value::IntValue(i)) => AttrValue::Int(*i),
        Some(Value::DoubleValue(d)) => AttrValue::Double(*d),
        Some(Value::BytesValue(bytes)) => AttrValue::Bytes(bytes.as_slice().into()),
        Some(Value::ArrayValue(list)) => AttrValue::Array(list.values.iter().map(self::value).collect()),
        Some(Value::KvlistValue(list)) => AttrValue::Map(attributes(&list.values)),
    }
}
