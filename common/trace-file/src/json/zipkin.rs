//! Reads Zipkin v2 spans as Zipkin's UI, its API and Grafana save them. Unlike a request to the Zipkin receiver, such a
//! list holds the spans of many processes. Both give a span the same IDs, so that it is stored once.

use super::tags::{Microseconds, move_tags_to_fields};
use super::{JsonSpanError, OtherFields, from_raw};
use crate::{ParsedSpans, RecordError};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::IgnoredFields;
use common_model::span::dedup::MISSING_START_KEY;
use common_model::span::{Resource, SERVICE_NAME, Span, SpanEvent, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{Attribute, find};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ZipkinSpan {
    trace_id: String,
    id: String,
    parent_id: Option<String>,
    kind: Option<String>,
    name: Option<String>,
    #[serde(default)]
    timestamp: Microseconds,
    #[serde(default)]
    duration: Microseconds,
    local_endpoint: Option<ZipkinEndpoint>,
    remote_endpoint: Option<ZipkinEndpoint>,
    annotations: Option<Vec<ZipkinAnnotation>>,
    tags: Option<Map<String, Value>>,
    /// True if this is a server span that has the ID of its client span.
    shared: Option<bool>,
    /// Only version 1 has this field.
    binary_annotations: Option<IgnoredAny>,
    #[serde(flatten)]
    other: OtherFields,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase")]
struct ZipkinEndpoint {
    service_name: Option<String>,
    ipv4: Option<String>,
    ipv6: Option<String>,
    port: Option<i64>,
    #[serde(flatten)]
    other: OtherFields,
}

#[derive(Deserialize)]
struct ZipkinAnnotation {
    #[serde(default)]
    timestamp: Microseconds,
    value: String,
    /// Only version 1 has this field.
    endpoint: Option<IgnoredAny>,
    #[serde(flatten)]
    other: OtherFields,
}

/// Adds a list of spans.
pub(super) fn add_spans(items: &[&RawValue], parsed: &mut ParsedSpans) -> Result<(), RecordError> {
    let first = parsed.spans.len();
    let mut shared = HashSet::new();
    for item in items {
        let zipkin = from_raw::<ZipkinSpan>(item);
        if zipkin.as_ref().is_ok_and(ZipkinSpan::is_version_1) {
            return Err(RecordError::Unsupported(
                "these are Zipkin v1 spans: post them to /api/v1/spans of the Zipkin receiver",
            ));
        }
        if let Ok(zipkin) = &zipkin {
            zipkin.report_ignored(&mut parsed.ignored);
        }
        let is_shared = zipkin.as_ref().is_ok_and(|zipkin| zipkin.shared == Some(true));
        let span = zipkin.map_err(JsonSpanError::from).and_then(ZipkinSpan::into_span);
        if is_shared && span.is_ok() {
            shared.insert(parsed.spans.len() - first);
        }
        parsed.push(span);
    }
    let spans = parsed.spans.get_mut(first..).unwrap_or_default();
    unshare_ids(spans, &shared);
    fill_missing_starts(spans);
    Ok(())
}

impl ZipkinSpan {
    fn is_version_1(&self) -> bool {
        let mut annotations = self.annotations.iter().flatten();
        self.binary_annotations.is_some() || annotations.any(|annotation| annotation.endpoint.is_some())
    }

    fn known_kind(&self) -> Option<SpanKind> {
        SpanKind::from_name(&self.kind.as_ref()?.to_ascii_lowercase())
    }

    fn report_ignored(&self, ignored: &mut IgnoredFields) {
        self.other.report("", ignored);
        if self.kind.is_some() && self.known_kind().is_none() {
            ignored.record("", "kind");
        }
        for (path, endpoint) in [
            ("localEndpoint", &self.local_endpoint),
            ("remoteEndpoint", &self.remote_endpoint),
        ] {
            let Some(endpoint) = endpoint else { continue };
            endpoint.other.report(path, ignored);
            // A span has one address for each side.
            if endpoint.ipv4.is_some() && endpoint.ipv6.is_some() {
                ignored.record(path, "ipv4");
            }
        }
        for annotation in self.annotations.iter().flatten() {
            annotation.other.report("annotations", ignored);
        }
    }

    fn into_span(self) -> Result<Span, JsonSpanError> {
        let kind = self.known_kind();
        let span_id: SpanId = self.id.parse()?;
        let parent = self.parent_id.filter(|id| !id.is_empty());
        let parent = parent.map(|id| id.parse::<SpanId>()).transpose()?;
        let local = self.local_endpoint.unwrap_or_default();
        let remote = self.remote_endpoint.unwrap_or_default();
        let mut attributes: Vec<Attribute> = self.tags.into_iter().flatten().map(to_attribute).collect();
        attributes.extend(remote.service("service.peer.name"));
        attributes.extend(local.address("network.local.address", "net.host.port"));
        attributes.extend(remote.address("network.peer.address", "net.peer.port"));
        let has_error_tag = find(&attributes, "error").is_some();
        let events = self.annotations.into_iter().flatten().map(|annotation| SpanEvent {
            time: annotation.timestamp.to_time(),
            name: annotation.value.into(),
            ..SpanEvent::default()
        });
        let mut span = Span {
            trace_id: self.trace_id.parse()?,
            span_id,
            // Some clients set a root span as its own parent.
            parent_span_id: parent.filter(|id| !id.is_zero() && *id != span_id),
            name: self.name.unwrap_or_default().into(),
            start: self.timestamp.to_time(),
            end: self.timestamp.end_after(self.duration),
            attributes,
            events: events.collect(),
            resource: Arc::new(Resource {
                attributes: local.service(SERVICE_NAME).into_iter().collect(),
                ..Resource::default()
            }),
            ..Span::default()
        };
        move_tags_to_fields(&mut span);
        span.kind = kind.unwrap_or(span.kind);
        // In Zipkin, a span with this tag has failed, whatever its value.
        if has_error_tag {
            span.status_code = StatusCode::ERROR;
        }
        Ok(span)
    }
}

fn to_attribute((key, value): (String, Value)) -> Attribute {
    match value {
        Value::String(text) => Attribute::new(key, text),
        other => Attribute::new(key, other.to_string()),
    }
}

impl ZipkinEndpoint {
    fn service(&self, key: &str) -> Option<Attribute> {
        let name = self.service_name.as_deref().filter(|name| !name.is_empty());
        name.map(|name| Attribute::new(key, name))
    }

    fn address(&self, address_key: &str, port_key: &str) -> Vec<Attribute> {
        let address = self.ipv6.as_deref().or(self.ipv4.as_deref());
        let address = address.map(|address| Attribute::new(address_key, address));
        let port = self.port.filter(|port| *port != 0);
        let port = port.map(|port| Attribute::new(port_key, port));
        address.into_iter().chain(port).collect()
    }
}

/// Gives each server span that shares its ID an ID of its own, and makes it a child of the client span. `shared` holds
/// the indexes of those spans.
fn unshare_ids(spans: &mut [Span], shared: &HashSet<usize>) {
    let key = |span: &Span| (span.trace_id, span.span_id, span.service_name().into_owned());
    let clients: HashSet<(TraceId, SpanId, String)> = spans
        .iter()
        .enumerate()
        .filter(|(index, span)| span.kind == SpanKind::CLIENT && !shared.contains(index))
        .map(|(_, span)| key(span))
        .collect();
    let mut servers = HashSet::new();
    let mut others = Vec::new();
    for (index, span) in spans.iter_mut().enumerate() {
        // As in the receiver, a root span keeps its ID unless the same process reports its client span.
        if shared.contains(&index) && (span.parent_span_id.is_some() || clients.contains(&key(span))) {
            servers.insert(key(span));
            span.parent_span_id = Some(span.span_id);
            span.span_id = span.span_id.unshared();
        } else {
            others.push(span);
        }
    }
    for span in others {
        if let Some(parent) = span.parent_span_id
            && servers.contains(&(span.trace_id, parent, span.service_name().into_owned()))
        {
            span.parent_span_id = Some(parent.unshared());
        }
    }
}

/// Gives a span without a timestamp the time of its first annotation, or else the start of its trace.
fn fill_missing_starts(spans: &mut [Span]) {
    let mut trace_starts: HashMap<TraceId, UnixNanos> = HashMap::new();
    for span in spans.iter().filter(|span| span.start.0 > 0) {
        let start = trace_starts.entry(span.trace_id).or_insert(span.start);
        *start = span.start.min(*start);
    }
    for span in spans.iter_mut().filter(|span| span.start.0 == 0) {
        let first_event = span.events.iter().map(|event| event.time).min();
        let start = first_event.or_else(|| trace_starts.get(&span.trace_id).copied());
        span.start = start.unwrap_or_default();
        span.end = UnixNanos(span.start.0.saturating_add(span.end.0));
        span.attributes.push(Attribute::new(MISSING_START_KEY, true));
    }
}
