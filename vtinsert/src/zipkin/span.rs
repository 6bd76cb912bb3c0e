//! A span of either version on its way into OTLP.

use super::convention::{self, event_of, link_of};
use crate::otlp::validate::Reason;
use crate::translate::{RequestBuilder, Tag, TagValue, last_of_each_key, write_attributes};
use common::ids::{SpanId, TraceId};
use common::otlp::write::MessageWriter;
use common::span::{SpanKind, StatusCode, repeats};
use common::time::UnixNanos;

/// A span with what its reader found.
#[derive(Default)]
pub(super) struct Draft<'a> {
    pub(super) trace_id: TraceId,
    pub(super) id: SpanId,
    /// Zero if there is none
    pub(super) parent: SpanId,
    pub(super) kind: SpanKind,
    pub(super) name: &'a [u8],
    /// Microseconds since 1970
    pub(super) start: Option<u64>,
    /// Microseconds
    pub(super) duration: u64,
    /// Of the process, beside those that the span's own tags say
    pub(super) resource: Vec<Tag<'a>>,
    pub(super) tags: Vec<Tag<'a>>,
    /// Microseconds since 1970, and a text
    pub(super) annotations: Vec<(u64, &'a [u8])>,
    pub(super) status: Option<(StatusCode, &'a [u8])>,
    /// Whether one of its lists is longer than what was read of it
    pub(super) is_cut: bool,
}

const TOO_LONG: &str = "a span has more tags or annotations than --insert.maxAttributesPerSpan";

/// Bytes that the name of a service takes.
const USUAL_RESOURCE: usize = 64;

const NO_START: Tag<'static> = Tag {
    key: repeats::NO_START.as_bytes(),
    value: TagValue::Bool(true),
};

impl<'a> Draft<'a> {
    /// Adds it to a request. If nothing says when it was, it is now.
    pub(super) fn add_to(mut self, request: &mut RequestBuilder) {
        if self.is_cut {
            // Without some of its tags it would look whole.
            return request.leave_out(Reason::TooManyAttributes, &TOO_LONG);
        }
        let trace_state = self.take(b"w3c.tracestate");
        let scope = self.scope();
        let start = self.start.filter(|start| *start > 0).unwrap_or_else(|| {
            self.tags.push(NO_START);
            self.annotations
                .iter()
                .map(|(time, _)| *time)
                .filter(|time| *time > 0)
                .min()
                .unwrap_or_else(|| UnixNanos::now().0 / 1000)
        });
        let resource = self.resource();
        let mut tags = self.tags;
        last_of_each_key(&mut tags);
        request.add(&resource, &scope, |out| {
            out.bytes(1, &self.trace_id.0);
            out.bytes(2, &self.id.0);
            if let Some(state) = trace_state.and_then(TagValue::text) {
                out.bytes(3, state);
            }
            // Some clients name a root as its own parent.
            if !self.parent.is_zero() && self.parent != self.id {
                out.bytes(4, &self.parent.0);
            }
            out.bytes(5, self.name);
            out.varint(6, i64::from(self.kind.0).cast_unsigned());
            out.fixed64(7, start.saturating_mul(1000));
            out.fixed64(8, start.saturating_add(self.duration).saturating_mul(1000));
            tags.retain(|tag| !link_of(out, tag));
            write_attributes(out, 9, &tags);
            for (time, text) in self.annotations {
                event_of(out, time.saturating_mul(1000), text);
            }
            if let Some((code, message)) = self.status {
                let open = out.open(15);
                out.bytes(2, message);
                out.varint(3, i64::from(code.0).cast_unsigned());
                out.close(open);
            }
        });
    }

    /// The message of the resource: what is known of the process, and the tags that name a resource, which go.
    fn resource(&mut self) -> Vec<u8> {
        let of_resource = self.tags.extract_if(.., |tag| convention::is_of_resource(tag.key));
        let mut resource: Vec<Tag<'_>> = of_resource.collect();
        resource.append(&mut self.resource);
        last_of_each_key(&mut resource);
        let mut out = MessageWriter::with_capacity(USUAL_RESOURCE);
        write_attributes(&mut out, 1, &resource);
        out.finish()
    }

    /// The last value of a tag, which goes.
    pub(super) fn take(&mut self, key: &[u8]) -> Option<TagValue<'a>> {
        let found = self.tags.iter().rev().find(|tag| tag.key == key)?.value;
        self.tags.retain(|tag| tag.key != key);
        Some(found)
    }

    /// The message of the scope, under its present names or older ones. Some SDKs send both.
    fn scope(&mut self) -> Vec<u8> {
        let mut out = MessageWriter::default();
        for (field, names) in [
            (1, [&b"otel.scope.name"[..], b"otel.library.name"]),
            (2, [b"otel.scope.version", b"otel.library.version"]),
        ] {
            let [present, older] = names.map(|name| self.take(name));
            if let Some(text) = present.or(older).and_then(TagValue::text) {
                out.bytes(field, text);
            }
        }
        out.finish()
    }
}
