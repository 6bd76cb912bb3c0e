//! Decodes the OTLP data that OpenTelemetry's Zipkin exporters encode in string-only tags and annotations: the status,
//! resource attributes, links and event attributes.

use crate::otlp::validate::SpanRejectReason;
use crate::translate::{BorrowedTag, BorrowedTagValue, write_attributes};
use common_model::ids::{IdError, SpanId, TraceId};
use common_model::otlp::json::repair_json;
use common_model::otlp::write::MessageWriter;
use common_model::span::StatusCode;
use serde_json::{Map, Value};
use std::str::FromStr;

/// Resource attributes whose namespace also contains span attributes, according to the OpenTelemetry semantic
/// conventions.
const EXACT_RESOURCE_KEYS: [&[u8]; 10] = [
    b"deployment.environment",
    b"faas.id",
    b"faas.instance",
    b"faas.max_memory",
    b"faas.name",
    b"faas.version",
    b"service.instance.id",
    b"service.name",
    b"service.namespace",
    b"service.version",
];

const LINK_KEY_PREFIX: &[u8] = b"otlp.link.";

/// True if a tag was originally a resource attribute. For most keys, the namespace before the first dot decides.
pub(super) fn is_resource_key(key: &[u8]) -> bool {
    let Some(dot) = key.iter().position(|byte| *byte == b'.') else {
        return false;
    };
    match key.get(..dot).unwrap_or_default() {
        b"cloud" | b"container" | b"device" | b"host" | b"k8s" | b"opencensus" | b"os" | b"process" | b"telemetry"
        | b"webengine" => true,
        b"aws" => [&b"aws.ecs."[..], b"aws.eks.", b"aws.log."]
            .iter()
            .any(|prefix| key.starts_with(prefix)),
        b"deployment" | b"faas" | b"service" => EXACT_RESOURCE_KEYS.contains(&key),
        _ => false,
    }
}

/// Parses a status name, in the spelling of any exporter.
pub(super) fn parse_status_name(name: &[u8]) -> StatusCode {
    match &*name.to_ascii_uppercase() {
        b"STATUS_CODE_ERROR" | b"ERROR" => StatusCode::ERROR,
        b"STATUS_CODE_OK" | b"OK" => StatusCode::OK,
        _ => StatusCode::UNSET,
    }
}

/// Writes the link that a tag encodes as `trace id|span id|trace state|attributes|dropped`. Returns false if the tag is
/// not a link.
pub(super) fn try_write_link(out: &mut MessageWriter, tag: &BorrowedTag<'_>) -> bool {
    let text = match tag.value {
        BorrowedTagValue::Text(text) if tag.key.starts_with(LINK_KEY_PREFIX) => {
            std::str::from_utf8(text).unwrap_or_default()
        }
        _ => return false,
    };
    let Some((trace, rest)) = text.split_once('|') else {
        return false;
    };
    let (span, rest) = rest.split_once('|').unwrap_or((rest, ""));
    let (Ok(trace), Ok(span)) = (parse_id::<TraceId>(trace), parse_id::<SpanId>(span)) else {
        return false;
    };
    let (state, rest) = rest.split_once('|').unwrap_or((rest, ""));
    let (attributes, dropped) = parse_attributes_and_dropped(rest).unwrap_or_default();
    let open = out.open(13);
    out.bytes(1, &trace.0);
    out.bytes(2, &span.0);
    out.bytes(3, state.as_bytes());
    write_map(out, 4, &attributes);
    out.varint(5, dropped.into());
    out.close(open);
    true
}

/// Writes an annotation as an event. Attributes encoded by the Collector or an SDK are decoded. Any other string
/// becomes the event name.
pub(super) fn write_event(out: &mut MessageWriter, time: u64, text: &[u8]) {
    let open = out.open(11);
    out.fixed64(1, time);
    let utf8 = std::str::from_utf8(text).ok();
    match utf8.and_then(|text| parse_collector_event(text).or_else(|| parse_sdk_event(text))) {
        Some((name, attributes, dropped)) => {
            out.bytes(2, name.as_bytes());
            write_map(out, 3, &attributes);
            out.varint(4, dropped.into());
        }
        None => out.bytes(2, text),
    }
    out.close(open);
}

/// An event's name, attributes and number of dropped attributes.
type AnnotationEvent = (String, Map<String, Value>, u32);

/// Parses the Collector's format, `name|attributes|dropped`.
fn parse_collector_event(text: &str) -> Option<AnnotationEvent> {
    let (name, rest) = text.split_once('|')?;
    let (attributes, dropped) = parse_attributes_and_dropped(rest)?;
    Some((name.to_owned(), attributes, dropped))
}

/// Parses the SDK format. The specification requires `"name": {"key": "value"}`. The Python SDK wraps this in braces,
/// and the Go SDK omits the quotes around the name.
fn parse_sdk_event(text: &str) -> Option<AnnotationEvent> {
    if !text.ends_with('}') {
        return None;
    }
    let entries = match text.as_bytes() {
        [b'{', ..] => parse_json_object(text)?,
        [b'"', ..] => parse_json_object(&format!("{{{text}}}"))?,
        _ => {
            let (name, attributes) = text.split_once(": {")?;
            return Some((name.to_owned(), parse_json_object(&format!("{{{attributes}"))?, 0));
        }
    };
    let mut entries = entries.into_iter();
    match (entries.next()?, entries.next()) {
        ((name, Value::Object(attributes)), None) => Some((name, attributes, 0)),
        _ => None,
    }
}

/// Parses a JSON object, repairing it if necessary. The Java SDK does not escape line breaks in strings, which occur in
/// stack traces.
fn parse_json_object(text: &str) -> Option<Map<String, Value>> {
    let parsed = serde_json::from_str(text).ok();
    parsed.or_else(|| serde_json::from_str(&repair_json(text.as_bytes())?).ok())
}

/// Parses `{"key":"value"}|0`. Returns `None` for any other input.
fn parse_attributes_and_dropped(text: &str) -> Option<(Map<String, Value>, u32)> {
    let (attributes, dropped) = text.rsplit_once('|')?;
    Some((serde_json::from_str(attributes).ok()?, dropped.parse().ok()?))
}

fn write_map(out: &mut MessageWriter, field: u32, attributes: &Map<String, Value>) {
    for (key, value) in attributes {
        let serialized;
        let value = match value {
            Value::String(text) => BorrowedTagValue::Text(text.as_bytes()),
            Value::Bool(bool) => BorrowedTagValue::Bool(*bool),
            Value::Number(number) => match number.as_i64() {
                Some(int) => BorrowedTagValue::Int(int),
                None => BorrowedTagValue::Double(number.as_f64().unwrap_or_default()),
            },
            nested => {
                serialized = nested.to_string();
                BorrowedTagValue::Text(serialized.as_bytes())
            }
        };
        let key = key.as_bytes();
        write_attributes(out, field, &[BorrowedTag { key, value }]);
    }
}

/// Parses a hexadecimal ID whose leading zeros may be omitted. An empty string yields zero.
pub(super) fn parse_id<T: FromStr<Err = IdError> + Default>(digits: &str) -> Result<T, IdError> {
    match digits {
        "" => Ok(T::default()),
        _ => digits.parse(),
    }
}

/// Parses the trace ID, span ID and parent ID of a span.
pub(super) fn parse_ids(
    trace: &str,
    span: &str,
    parent: &str,
) -> Result<(TraceId, SpanId, SpanId), (SpanRejectReason, IdError)> {
    Ok((
        parse_id(trace).map_err(|error| (SpanRejectReason::InvalidTraceId, error))?,
        parse_id(span).map_err(|error| (SpanRejectReason::InvalidSpanId, error))?,
        parse_id(parent).map_err(|error| (SpanRejectReason::InvalidParentId, error))?,
    ))
}
