//! Decodes Zipkin v1 spans from JSON.

use super::convention::parse_ids;
use super::json::{self, number, text};
use super::shared_ids::SharedSpanIds;
use super::span::ZipkinSpanDraft;
use super::v1::{V1Annotation, V1BinaryAnnotation, V1Host, ZipkinV1Span};
use crate::otlp::validate::SpanRejectReason;
use crate::translate::{BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, OtlpTranslator};
use common_model::ids::IdError;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

pub const JSON: OtlpTranslator = OtlpTranslator {
    name: "a list of Zipkin v1 spans in JSON",
    translate: |bytes, _| json::translate(bytes, collect_shared_ids, add_spans),
};

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct V1JsonSpan {
    #[serde(deserialize_with = "text")]
    trace_id: String,
    #[serde(deserialize_with = "text")]
    id: String,
    #[serde(deserialize_with = "text")]
    parent_id: String,
    #[serde(deserialize_with = "text")]
    name: String,
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "number")]
    duration: u64,
    annotations: Option<Vec<V1JsonAnnotation>>,
    binary_annotations: Option<Vec<V1JsonAnnotation>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct V1JsonAnnotation {
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "text")]
    key: String,
    value: Value,
    endpoint: Option<V1JsonHost>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct V1JsonHost {
    #[serde(deserialize_with = "text")]
    service_name: String,
    #[serde(deserialize_with = "text")]
    ipv4: String,
    #[serde(deserialize_with = "text")]
    ipv6: String,
    #[serde(deserialize_with = "text")]
    port: String,
}

/// Collects the IDs that client and server spans share.
fn collect_shared_ids(spans: &[&RawValue]) -> SharedSpanIds {
    let mut shared = SharedSpanIds::default();
    scan_spans(spans, "\"sr\"", |span| span.record_if_shared(&mut shared));
    if shared.needs_clients() {
        scan_spans(spans, "\"cs\"", |span| span.record_if_client(&mut shared));
    }
    shared
}

/// Calls `visit` for each valid span whose JSON contains `needle`. Other spans are not parsed.
fn scan_spans(spans: &[&RawValue], needle: &str, mut visit: impl FnMut(ZipkinV1Span<'_>)) {
    let candidates = spans
        .iter()
        .filter(|span| json::is_within_value_limit(span) && span.get().contains(needle));
    for parsed in candidates.filter_map(|span| serde_json::from_str::<V1JsonSpan>(span.get()).ok()) {
        if let Ok(span) = convert_span(&parsed) {
            visit(span);
        }
    }
}

fn add_spans(spans: &[V1JsonSpan], shared: &SharedSpanIds, request: &mut OtlpRequestBuilder) {
    for span in spans {
        match convert_span(span) {
            Ok(span) => span.add_to(shared, request),
            Err((reason, error)) => request.reject_span(reason, &format_args!("span {:?}: {error}", span.name)),
        }
    }
}

fn convert_span(span: &V1JsonSpan) -> Result<ZipkinV1Span<'_>, (SpanRejectReason, IdError)> {
    let (trace_id, id, parent) = parse_ids(&span.trace_id, &span.id, &span.parent_id)?;
    let annotations = span.annotations.iter().flatten().map(|annotation| V1Annotation {
        time: annotation.timestamp,
        value: annotation.value.as_str().unwrap_or_default().as_bytes(),
        host: annotation.endpoint.as_ref().map(V1JsonHost::to_host),
    });
    let binary = span
        .binary_annotations
        .iter()
        .flatten()
        .map(|annotation| V1BinaryAnnotation {
            tag: BorrowedTag {
                key: annotation.key.as_bytes(),
                value: to_tag_value(&annotation.value),
            },
            host: annotation.endpoint.as_ref().map(V1JsonHost::to_host),
        });
    Ok(ZipkinV1Span {
        draft: ZipkinSpanDraft {
            trace_id,
            id,
            parent,
            name: span.name.as_bytes(),
            start: Some(span.timestamp),
            duration: span.duration,
            ..ZipkinSpanDraft::default()
        },
        annotations: annotations.collect(),
        binary_annotations: binary.collect(),
    })
}

/// Converts an annotation value. Most are strings. Objects and arrays become empty strings.
fn to_tag_value(value: &Value) -> BorrowedTagValue<'_> {
    match value {
        Value::Bool(bool) => BorrowedTagValue::Bool(*bool),
        Value::Number(number) => match number.as_i64() {
            Some(int) => BorrowedTagValue::Int(int),
            None => BorrowedTagValue::Double(number.as_f64().unwrap_or_default()),
        },
        other => BorrowedTagValue::Text(other.as_str().unwrap_or_default().as_bytes()),
    }
}

impl V1JsonHost {
    fn to_host(&self) -> V1Host<'_> {
        V1Host {
            service: self.service_name.as_bytes(),
            ipv4: self.ipv4.as_bytes(),
            ipv6: self.ipv6.as_bytes(),
            port: if self.port == "0" { &[] } else { self.port.as_bytes() },
        }
    }
}
