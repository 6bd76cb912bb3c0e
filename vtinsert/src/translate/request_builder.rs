//! Builds an OTLP request one span at a time.

use super::TranslatedRequest;
use crate::otlp::validate::{RejectLocation, SpanRejectReason, SpanRejections};
use common_model::otlp::json::SkippedFields;
use common_model::otlp::write::MessageWriter;
use std::collections::HashMap;
use std::fmt::Display;

/// Maximum memory for the translated spans, as a multiple of the body size. Spans from real clients take about as much
/// as the body.
const MAX_EXPANSION_FACTOR: usize = 4;

/// Memory that is allowed regardless of the body size, since a small body may consist of just a few short spans.
const BASE_BUDGET_BYTES: usize = 1 << 20;

/// Memory overhead of a resource and scope pair, in addition to their encoded bytes.
const GROUP_OVERHEAD_BYTES: usize = 256;

const BUDGET_EXCEEDED_MESSAGE: &str = "the preceding spans already use several times the request's size in memory";

/// Groups spans by resource and scope, so that each pair is written once. Memory is limited relative to the body size,
/// because a one-byte span expands to fifty bytes in OTLP and a body of such spans compresses well.
#[derive(Debug)]
pub(crate) struct OtlpRequestBuilder {
    groups: Vec<ScopeSpansBuffer>,
    group_indexes: HashMap<ResourceScopeKey, usize>,
    /// Index of the previous span's group, which is usually also the group of the next span.
    last_group: usize,
    rejections: SpanRejections,
    skipped_fields: SkippedFields,
    /// Remaining memory budget in bytes.
    remaining_bytes: usize,
}

#[derive(Debug)]
struct ScopeSpansBuffer {
    origin: ResourceScopeKey,
    spans: MessageWriter,
}

/// The encoded OTLP resource and scope of a span.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ResourceScopeKey {
    resource: Vec<u8>,
    scope: Vec<u8>,
}

impl OtlpRequestBuilder {
    /// Creates an empty builder for a request body of `length` bytes.
    pub(crate) fn for_body_len(length: usize) -> Self {
        Self {
            groups: Vec::new(),
            group_indexes: HashMap::new(),
            last_group: 0,
            rejections: SpanRejections::default(),
            skipped_fields: SkippedFields::default(),
            remaining_bytes: length
                .saturating_mul(MAX_EXPANSION_FACTOR)
                .saturating_add(BASE_BUDGET_BYTES),
        }
    }

    /// Adds a span under its encoded OTLP resource and scope. `write` appends the span's fields directly to the group's
    /// buffer, which avoids a copy. The span is rejected if the memory budget is exhausted.
    pub(crate) fn add(&mut self, resource: &[u8], scope: &[u8], write: impl FnOnce(&mut MessageWriter)) {
        if self.remaining_bytes == 0 {
            return self.reject_span(SpanRejectReason::Unreadable, &BUDGET_EXCEEDED_MESSAGE);
        }
        let mut used_bytes = 0;
        let has_same_origin =
            |group: &ScopeSpansBuffer| group.origin.resource == resource && group.origin.scope == scope;
        if !self.groups.get(self.last_group).is_some_and(has_same_origin) {
            let origin = ResourceScopeKey {
                resource: resource.to_vec(),
                scope: scope.to_vec(),
            };
            self.last_group = *self.group_indexes.entry(origin).or_insert_with_key(|origin| {
                // The origin is stored twice: in the map and in the list.
                used_bytes = GROUP_OVERHEAD_BYTES + 2 * (resource.len() + scope.len());
                self.groups.push(ScopeSpansBuffer {
                    origin: origin.clone(),
                    spans: MessageWriter::default(),
                });
                self.groups.len() - 1
            });
        }
        if let Some(ScopeSpansBuffer { spans, .. }) = self.groups.get_mut(self.last_group) {
            let before = spans.len();
            let open = spans.open(2);
            write(spans);
            spans.close(open);
            used_bytes += spans.len() - before;
        }
        self.remaining_bytes = self.remaining_bytes.saturating_sub(used_bytes);
    }

    /// Counts a span that cannot be translated. `detail` gives more information than `reason`.
    pub(crate) fn reject_span(&mut self, reason: SpanRejectReason, detail: &dyn Display) {
        self.rejections.add(RejectLocation::Span, reason, 1);
        self.skipped_fields.record(&detail.to_string());
    }

    /// True if all spans were translated.
    pub(crate) fn is_complete(&self) -> bool {
        self.skipped_fields.is_empty()
    }

    /// Encodes all spans as an `ExportTraceServiceRequest`.
    pub(crate) fn finish(self) -> TranslatedRequest {
        let sizes = self.groups.iter().map(|group| {
            let origin = &group.origin;
            origin.resource.len() + origin.scope.len() + group.spans.len() + 32
        });
        let mut out = MessageWriter::with_capacity(sizes.sum());
        for ScopeSpansBuffer { origin, spans } in self.groups {
            let mut scope = MessageWriter::default();
            if !origin.scope.is_empty() {
                scope.bytes(1, &origin.scope);
            }
            let mut resource = MessageWriter::default();
            resource.bytes(1, &origin.resource);
            resource.begin(2, scope.len() + spans.len());
            resource.raw(&scope.finish());
            out.begin(1, resource.len() + spans.len());
            out.raw(&resource.finish());
            out.raw(&spans.finish());
        }
        TranslatedRequest {
            otlp: out.finish(),
            rejections: self.rejections,
            skipped_fields: self.skipped_fields,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use prost::Message;

    #[test]
    fn spans_are_grouped_by_resource() {
        let attribute = |service: &[u8]| {
            let mut resource = MessageWriter::default();
            crate::translate::write_attributes(
                &mut resource,
                1,
                &[crate::translate::BorrowedTag {
                    key: b"service.name",
                    value: crate::translate::BorrowedTagValue::Text(service),
                }],
            );
            resource.finish()
        };
        let mut request = OtlpRequestBuilder::for_body_len(100);
        for (service, name) in [(b"a", "1"), (b"b", "2"), (b"a", "3"), (b"a", "4")] {
            request.add(&attribute(service), &[], |span| span.bytes(5, name.as_bytes()));
        }
        let decoded = ExportTraceServiceRequest::decode(request.finish().otlp.as_slice()).unwrap();
        let names = |group: usize| {
            let spans = &decoded.resource_spans[group].scope_spans[0].spans;
            spans.iter().map(|span| span.name.as_str()).collect::<String>()
        };
        assert_eq!(
            (decoded.resource_spans.len(), names(0), names(1)),
            (2, "134".into(), "2".into())
        );
    }

    #[test]
    fn spans_cannot_take_much_more_memory_than_their_body() {
        const BODY: usize = 1 << 20;
        const BUDGET: usize = BODY * MAX_EXPANSION_FACTOR + BASE_BUDGET_BYTES;
        let mut one_resource = OtlpRequestBuilder::for_body_len(BODY);
        let mut many_resources = OtlpRequestBuilder::for_body_len(BODY);
        // The number of spans in a body that consists entirely of one-byte spans.
        for number in 0..BODY as u32 {
            one_resource.add(&[], &[], |span| span.bytes(1, &[1; 16]));
            many_resources.add(&number.to_be_bytes(), &[], |_| {});
        }
        assert!(many_resources.groups.len() <= BUDGET / GROUP_OVERHEAD_BYTES + 1);
        for request in [one_resource, many_resources] {
            let translated = request.finish();
            assert!(translated.otlp.len() < BUDGET + 100, "{}", translated.otlp.len());
            assert!(
                translated.rejections.has(SpanRejectReason::Unreadable)
                    && translated.skipped_fields.to_string().contains("several times")
            );
        }
    }
}
