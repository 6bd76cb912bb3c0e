//! Intermediate representation of a v1 or v2 span, and its conversion to OTLP.

use super::convention::{self, try_write_link, write_event};
use crate::otlp::validate::SpanRejectReason;
use crate::translate::{BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, dedup_keep_last, write_attributes};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::write::MessageWriter;
use common_model::span::{SpanKind, StatusCode, dedup};
use common_model::time::UnixNanos;

/// A decoded Zipkin span of either version.
#[derive(Default)]
pub(super) struct ZipkinSpanDraft<'a> {
    pub(super) trace_id: TraceId,
    pub(super) id: SpanId,
    /// Zero if the span has no parent.
    pub(super) parent: SpanId,
    pub(super) kind: SpanKind,
    pub(super) name: &'a [u8],
    /// Start time in Unix microseconds.
    pub(super) start: Option<u64>,
    /// Duration in microseconds.
    pub(super) duration: u64,
    /// Resource attributes of the process, in addition to those found in the span's tags.
    pub(super) resource: Vec<BorrowedTag<'a>>,
    pub(super) tags: Vec<BorrowedTag<'a>>,
    /// Pairs of a time in Unix microseconds and a string.
    pub(super) annotations: Vec<(u64, &'a [u8])>,
    pub(super) status: Option<(StatusCode, &'a [u8])>,
    /// True if one of the span's lists exceeded the limit and was not read completely.
    pub(super) is_truncated: bool,
}

const TOO_MANY_TAGS_MESSAGE: &str = "a span has more tags or annotations than --insert.maxAttributesPerSpan";

/// Initial capacity of the resource buffer, enough for a typical service name.
const TYPICAL_RESOURCE_BYTES: usize = 64;

const NO_START_TAG: BorrowedTag<'static> = BorrowedTag {
    key: dedup::MISSING_START_KEY.as_bytes(),
    value: BorrowedTagValue::Bool(true),
};

impl<'a> ZipkinSpanDraft<'a> {
    /// Adds the span to a request. Without a start time it uses the earliest annotation, or else the current time.
    pub(super) fn add_to(mut self, request: &mut OtlpRequestBuilder) {
        if self.is_truncated {
            // Reject the span, because it would look complete although tags are missing.
            return request.reject_span(SpanRejectReason::TooManyAttributes, &TOO_MANY_TAGS_MESSAGE);
        }
        let trace_state = self.take_tag(b"w3c.tracestate");
        let scope = self.take_scope();
        let start = self.start.filter(|start| *start > 0).unwrap_or_else(|| {
            self.tags.push(NO_START_TAG);
            self.annotations
                .iter()
                .map(|(time, _)| *time)
                .filter(|time| *time > 0)
                .min()
                .unwrap_or_else(|| UnixNanos::now().0 / 1000)
        });
        let resource = self.take_resource();
        let mut tags = self.tags;
        dedup_keep_last(&mut tags);
        request.add(&resource, &scope, |out| {
            out.bytes(1, &self.trace_id.0);
            out.bytes(2, &self.id.0);
            if let Some(state) = trace_state.and_then(BorrowedTagValue::as_text) {
                out.bytes(3, state);
            }
            // Some clients set a root span as its own parent.
            if !self.parent.is_zero() && self.parent != self.id {
                out.bytes(4, &self.parent.0);
            }
            out.bytes(5, self.name);
            out.varint(6, i64::from(self.kind.0).cast_unsigned());
            out.fixed64(7, start.saturating_mul(1000));
            out.fixed64(8, start.saturating_add(self.duration).saturating_mul(1000));
            tags.retain(|tag| !try_write_link(out, tag));
            write_attributes(out, 9, &tags);
            for (time, text) in self.annotations {
                write_event(out, time.saturating_mul(1000), text);
            }
            if let Some((code, message)) = self.status {
                let open = out.open(15);
                out.bytes(2, message);
                out.varint(3, i64::from(code.0).cast_unsigned());
                out.close(open);
            }
        });
    }

    /// Encodes the resource from the process attributes and the tags that are resource attributes. Those tags are
    /// removed.
    fn take_resource(&mut self) -> Vec<u8> {
        let resource_tags = self.tags.extract_if(.., |tag| convention::is_resource_key(tag.key));
        let mut resource: Vec<BorrowedTag<'_>> = resource_tags.collect();
        resource.append(&mut self.resource);
        dedup_keep_last(&mut resource);
        let mut out = MessageWriter::with_capacity(TYPICAL_RESOURCE_BYTES);
        write_attributes(&mut out, 1, &resource);
        out.finish()
    }

    /// Removes all tags with this key and returns the last value.
    pub(super) fn take_tag(&mut self, key: &[u8]) -> Option<BorrowedTagValue<'a>> {
        let found = self.tags.iter().rev().find(|tag| tag.key == key)?.value;
        self.tags.retain(|tag| tag.key != key);
        Some(found)
    }

    /// Extracts and encodes the scope from its current or legacy tag names. Some SDKs send both.
    fn take_scope(&mut self) -> Vec<u8> {
        let mut out = MessageWriter::default();
        for (field, names) in [
            (1, [&b"otel.scope.name"[..], b"otel.library.name"]),
            (2, [b"otel.scope.version", b"otel.library.version"]),
        ] {
            let [current, legacy] = names.map(|name| self.take_tag(name));
            if let Some(text) = current.or(legacy).and_then(BorrowedTagValue::as_text) {
                out.bytes(field, text);
            }
        }
        out.finish()
    }
}
