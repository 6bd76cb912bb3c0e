//! Converts a Jaeger span to OTLP the same way as the OpenTelemetry Collector: OpenTracing tags with a special meaning
//! become OTLP fields.

use crate::otlp::validate::SpanRejectReason;
use crate::translate::{BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, dedup_keep_last, write_attributes};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::write::MessageWriter;
use common_model::span::{SpanKind, StatusCode};

/// A span as decoded from either Thrift or protobuf.
#[derive(Default)]
pub(super) struct DecodedJaegerSpan<'a> {
    pub(super) trace_id: TraceId,
    pub(super) span_id: SpanId,
    /// Zero if absent. Only Thrift has a parent field; protobuf uses a reference.
    pub(super) parent: SpanId,
    pub(super) references: Vec<JaegerSpanRef>,
    pub(super) name: &'a [u8],
    pub(super) flags: u32,
    /// Start time in Unix nanoseconds.
    pub(super) start: u64,
    /// Duration in nanoseconds.
    pub(super) duration: u64,
    pub(super) tags: Vec<BorrowedTag<'a>>,
    /// Warnings that Jaeger attached to the span.
    pub(super) warnings: Vec<&'a [u8]>,
    /// Encoded OTLP event fields, written by [`Self::add_event`].
    events: MessageWriter,
    /// True if one of the span's lists exceeded the limit and was not read completely.
    pub(super) is_truncated: bool,
}

/// A reference to another span: `follows_from` if `follows` is set, otherwise `child_of`.
#[derive(Clone, Copy, Default)]
pub(super) struct JaegerSpanRef {
    pub(super) trace_id: TraceId,
    pub(super) span_id: SpanId,
    pub(super) follows: bool,
}

/// The "sampled" bit in both Jaeger's and OTLP's span flags.
const SAMPLED_FLAG: u32 = 1;

/// Attribute key under which Jaeger stores the warnings of a span.
const WARNINGS_KEY: &[u8] = b"@jaeger@warnings";

/// Initial capacity of the tag list. Most spans have no more tags than this.
const TYPICAL_TAG_COUNT: usize = 16;

const TOO_MANY_TAGS_MESSAGE: &str = "a span has more tags, references or warnings than --insert.maxAttributesPerSpan";

impl DecodedJaegerSpan<'_> {
    /// Creates an empty span.
    pub(super) fn new() -> Self {
        Self {
            tags: Vec::with_capacity(TYPICAL_TAG_COUNT),
            ..Self::default()
        }
    }

    /// Adds a Jaeger log as an event. The `event` entry of `fields` becomes the event name.
    pub(super) fn add_event(&mut self, time: u64, mut fields: Vec<BorrowedTag<'_>>) {
        if time == 0 && fields.is_empty() {
            // Skip empty logs. One takes a single byte in Thrift but would take eleven as an event.
            return;
        }
        dedup_keep_last(&mut fields);
        let mut fields = JaegerTags(fields);
        let out = &mut self.events;
        let open = out.open(11);
        out.fixed64(1, time);
        if let Some(name) = fields.take_string(b"event") {
            out.bytes(2, name);
        }
        write_attributes(out, 3, &fields.0);
        out.close(open);
    }

    /// Adds the span to a request, under the resource of its process.
    pub(super) fn add_to(mut self, resource: &[u8], request: &mut OtlpRequestBuilder) {
        if self.is_truncated {
            // Reject the span, because it would look complete although tags are missing.
            return request.reject_span(SpanRejectReason::TooManyAttributes, &TOO_MANY_TAGS_MESSAGE);
        }
        dedup_keep_last(&mut self.tags);
        let mut tags = JaegerTags(std::mem::take(&mut self.tags));
        let kind = tags.take(b"span.kind").and_then(parse_kind).unwrap_or_default();
        let status = tags.take_status(kind);
        let trace_state = tags.take_string(b"w3c.tracestate");
        let scope = tags.take_scope();
        request.add(resource, &scope, |out| {
            self.write_ids(out);
            if let Some(trace_state) = trace_state {
                out.bytes(3, trace_state);
            }
            out.bytes(5, self.name);
            out.varint(6, i64::from(kind.0).cast_unsigned());
            out.fixed64(7, self.start);
            out.fixed64(8, self.start.saturating_add(self.duration));
            write_warnings(out, &self.warnings);
            write_attributes(out, 9, &tags.0);
            out.raw(&self.events.finish());
            if let Some((code, message)) = status {
                let open = out.open(15);
                if let Some(message) = message {
                    out.bytes(2, message);
                }
                out.varint(3, i64::from(code.0).cast_unsigned());
                out.close(open);
            }
            if self.flags & SAMPLED_FLAG != 0 {
                out.fixed32(16, SAMPLED_FLAG);
            }
        });
    }

    /// Writes the span's own IDs, its parent ID, and links for its other references.
    fn write_ids(&self, out: &mut MessageWriter) {
        out.bytes(1, &self.trace_id.0);
        out.bytes(2, &self.span_id.0);
        let parent = self.parent();
        if !parent.is_zero() {
            out.bytes(4, &parent.0);
        }
        for reference in &self.references {
            // The parent needs no link unless the reference is `follows_from`, which would otherwise be lost.
            if reference.follows || reference.span_id != parent {
                write_link(out, reference);
            }
        }
    }

    /// Returns the parent ID: the parent field if set, else the first `child_of` reference in the same trace, else the
    /// first `follows_from` reference.
    fn parent(&self) -> SpanId {
        if !self.parent.is_zero() {
            return self.parent;
        }
        let find_reference = |follows: bool| {
            let matches =
                |reference: &&JaegerSpanRef| reference.follows == follows && reference.trace_id == self.trace_id;
            self.references.iter().find(matches)
        };
        let found = find_reference(false).or_else(|| find_reference(true));
        found.map(|reference| reference.span_id).unwrap_or_default()
    }
}

fn write_link(out: &mut MessageWriter, reference: &JaegerSpanRef) {
    let open = out.open(13);
    out.bytes(1, &reference.trace_id.0);
    out.bytes(2, &reference.span_id.0);
    let kind: &[u8] = if reference.follows {
        b"follows_from"
    } else {
        b"child_of"
    };
    let kind = BorrowedTag {
        key: b"opentracing.ref_type",
        value: BorrowedTagValue::Text(kind),
    };
    write_attributes(out, 4, &[kind]);
    out.close(open);
}

/// Writes the span's warnings as an array attribute, as Jaeger itself does.
fn write_warnings(out: &mut MessageWriter, warnings: &[&[u8]]) {
    if warnings.is_empty() {
        return;
    }
    let pair = out.open(9);
    out.bytes(1, WARNINGS_KEY);
    let value = out.open(2);
    let list = out.open(5);
    for warning in warnings {
        let item = out.open(1);
        out.bytes(1, warning);
        out.close(item);
    }
    out.close(list);
    out.close(value);
    out.close(pair);
}

/// Encodes the Jaeger process of a span as an OTLP resource.
pub(super) fn encode_resource(service: &[u8], tags: Vec<BorrowedTag<'_>>) -> Vec<u8> {
    let client_version = tags.iter().rev().find(|tag| tag.key == b"jaeger.version");
    let client_version = client_version.and_then(|tag| tag.value.as_text());
    let client_version = client_version.map(|version| [b"Jaeger-", version].concat());
    let string_tag = |key: &'static [u8], text| BorrowedTag {
        key,
        value: BorrowedTagValue::Text(text),
    };
    let mut attributes: Vec<BorrowedTag<'_>> = Vec::with_capacity(tags.len() + 2);
    if !service.is_empty() {
        attributes.push(string_tag(b"service.name", service));
    }
    let has_host = tags.iter().any(|tag| tag.key == b"host.name");
    attributes.extend(
        tags.into_iter()
            .filter(|tag| tag.key != b"jaeger.version")
            .map(|tag| BorrowedTag {
                key: match tag.key {
                    b"hostname" if !has_host => b"host.name",
                    key => key,
                },
                ..tag
            }),
    );
    if let Some(client_version) = &client_version {
        attributes.push(string_tag(b"opencensus.exporterversion", client_version));
    }
    dedup_keep_last(&mut attributes);
    let mut out = MessageWriter::default();
    write_attributes(&mut out, 1, &attributes);
    out.finish()
}

fn parse_kind(value: BorrowedTagValue<'_>) -> Option<SpanKind> {
    let name = std::str::from_utf8(value.as_text()?).ok()?;
    SpanKind::from_name(name).filter(|_| name != "unspecified")
}

/// The tags of a span, from which those that map to OTLP fields are extracted.
struct JaegerTags<'a>(Vec<BorrowedTag<'a>>);

impl<'a> JaegerTags<'a> {
    fn get(&self, key: &[u8]) -> Option<BorrowedTagValue<'a>> {
        self.0.iter().find(|tag| tag.key == key).map(|tag| tag.value)
    }

    fn take(&mut self, key: &[u8]) -> Option<BorrowedTagValue<'a>> {
        let index = self.0.iter().position(|tag| tag.key == key)?;
        Some(self.0.remove(index).value)
    }

    fn take_string(&mut self, key: &[u8]) -> Option<&'a [u8]> {
        self.get(key)?.as_text()?;
        self.take(key)?.as_text()
    }

    /// Derives the status from the first convention that applies: `error`, `otel.status_code`, then `http.status_code`.
    /// The tags of the first two are removed.
    fn take_status(&mut self, kind: SpanKind) -> Option<(StatusCode, Option<&'a [u8]>)> {
        let failed = self.get(b"error") == Some(BorrowedTagValue::Bool(true));
        let code = self.take(b"otel.status_code");
        if failed {
            self.take(b"error");
        }
        let code_name = code.and_then(BorrowedTagValue::as_text).map(<[u8]>::to_ascii_uppercase);
        let code = match code_name.as_deref() {
            _ if failed => StatusCode::ERROR,
            Some(b"ERROR") => StatusCode::ERROR,
            Some(b"OK") => StatusCode::OK,
            Some(_) => StatusCode::UNSET,
            None => {
                let code = self.status_from_http(kind)?;
                return Some((
                    code,
                    self.get(b"http.status_message").and_then(BorrowedTagValue::as_text),
                ));
            }
        };
        let description = self.take_string(b"otel.status_description");
        let http_message = || self.get(b"http.status_message").and_then(BorrowedTagValue::as_text);
        Some((code, description.or_else(|| http_message().filter(|_| failed))))
    }

    /// Derives the status from the HTTP status code. A 4xx code is not an error for a server span.
    fn status_from_http(&self, kind: SpanKind) -> Option<StatusCode> {
        let code = self.get(b"http.status_code")?.to_int()?;
        match code {
            // A quirk of the Collector, reproduced so that a span gets the same status whether or not it passes through
            // one.
            399 => Some(StatusCode::ERROR),
            100..400 => None,
            400..500 if kind == SpanKind::SERVER => None,
            _ => Some(StatusCode::ERROR),
        }
    }

    /// Extracts and encodes the instrumentation scope, which OpenTelemetry's Jaeger exporters store in tags.
    fn take_scope(&mut self) -> Vec<u8> {
        let mut out = MessageWriter::default();
        if let Some(name) = self.take_string(b"otel.scope.name") {
            out.bytes(1, name);
            if let Some(version) = self.take_string(b"otel.scope.version") {
                out.bytes(2, version);
            }
        }
        out.finish()
    }
}
