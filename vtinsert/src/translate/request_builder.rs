//! An OTLP request that grows span by span.

use super::Translated;
use crate::otlp::validate::{Place, Reason, Rejections};
use common::otlp::json::LeftOut;
use common::otlp::write::MessageWriter;
use std::collections::HashMap;
use std::fmt::Display;

/// The most memory that spans take, as a multiple of the body that they come from. Those of real clients take about as much as it.
const MOST_TIMES_THE_BODY: usize = 4;

/// Memory that they may take in any case: in a small body, a few short spans can be all there is.
const ALWAYS_FREE: usize = 1 << 20;

/// What a resource and its scope take beside their own bytes.
const GROUP_OVERHEAD: usize = 256;

const TOO_LARGE: &str = "the preceding spans already use several times the request's size in memory";

/// Spans under the resources and scopes that they came with, each of which is written once. A span of one byte becomes one of
/// fifty in OTLP, and a body of them compresses well: so memory is bounded by the size of the body.
#[derive(Debug)]
pub(crate) struct RequestBuilder {
    groups: Vec<Group>,
    places: HashMap<Origin, usize>,
    /// The group of the last span: as a rule that of the next one, too
    last: usize,
    rejections: Rejections,
    left_out: LeftOut,
    /// Bytes that further spans may take
    room: usize,
}

#[derive(Debug)]
struct Group {
    origin: Origin,
    spans: MessageWriter,
}

/// Where a span comes from: messages of OTLP.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Origin {
    resource: Vec<u8>,
    scope: Vec<u8>,
}

impl RequestBuilder {
    /// One without spans yet. They will come from a body of `length` bytes.
    pub(crate) fn of_body(length: usize) -> Self {
        Self {
            groups: Vec::new(),
            places: HashMap::new(),
            last: 0,
            rejections: Rejections::default(),
            left_out: LeftOut::default(),
            room: length.saturating_mul(MOST_TIMES_THE_BODY).saturating_add(ALWAYS_FREE),
        }
    }

    /// Adds a span under its resource and scope, which are messages of OTLP. `write` writes its fields behind the spans before
    /// it, so that nothing has to be copied. Where there is no more room, the span is left out.
    pub(crate) fn add(&mut self, resource: &[u8], scope: &[u8], write: impl FnOnce(&mut MessageWriter)) {
        if self.room == 0 {
            return self.leave_out(Reason::Unreadable, &TOO_LARGE);
        }
        let mut taken = 0;
        let is_from_there = |group: &Group| group.origin.resource == resource && group.origin.scope == scope;
        if !self.groups.get(self.last).is_some_and(is_from_there) {
            let origin = Origin {
                resource: resource.to_vec(),
                scope: scope.to_vec(),
            };
            self.last = *self.places.entry(origin).or_insert_with_key(|origin| {
                // Both lists have it.
                taken = GROUP_OVERHEAD + 2 * (resource.len() + scope.len());
                self.groups.push(Group {
                    origin: origin.clone(),
                    spans: MessageWriter::default(),
                });
                self.groups.len() - 1
            });
        }
        if let Some(Group { spans, .. }) = self.groups.get_mut(self.last) {
            let before = spans.len();
            let open = spans.open(2);
            write(spans);
            spans.close(open);
            taken += spans.len() - before;
        }
        self.room = self.room.saturating_sub(taken);
    }

    /// Counts a span that cannot be read, and says `why` in words that tell more than the reason.
    pub(crate) fn leave_out(&mut self, reason: Reason, why: &dyn Display) {
        self.rejections.add(Place::Span, reason, 1);
        self.left_out.note(&why.to_string());
    }

    /// Whether all spans could be read.
    pub(crate) fn is_whole(&self) -> bool {
        self.left_out.is_empty()
    }

    /// The whole as `ExportTraceServiceRequest`.
    pub(crate) fn finish(self) -> Translated {
        let sizes = self.groups.iter().map(|group| {
            let origin = &group.origin;
            origin.resource.len() + origin.scope.len() + group.spans.len() + 32
        });
        let mut out = MessageWriter::with_capacity(sizes.sum());
        for Group { origin, spans } in self.groups {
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
        Translated {
            otlp: out.finish(),
            rejections: self.rejections,
            left_out: self.left_out,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use prost::Message;

    #[test]
    fn spans_of_one_origin_lie_together() {
        let attribute = |service: &[u8]| {
            let mut resource = MessageWriter::default();
            super::super::write_attributes(
                &mut resource,
                1,
                &[super::super::Tag {
                    key: b"service.name",
                    value: super::super::TagValue::Text(service),
                }],
            );
            resource.finish()
        };
        let mut request = RequestBuilder::of_body(100);
        for (service, name) in [(b"a", "1"), (b"b", "2"), (b"a", "3"), (b"a", "4")] {
            request.add(&attribute(service), &[], |span| span.bytes(5, name.as_bytes()));
        }
        let read = ExportTraceServiceRequest::decode(request.finish().otlp.as_slice()).unwrap();
        let names = |group: usize| {
            let spans = &read.resource_spans[group].scope_spans[0].spans;
            spans.iter().map(|span| span.name.as_str()).collect::<String>()
        };
        assert_eq!(
            (read.resource_spans.len(), names(0), names(1)),
            (2, "134".into(), "2".into())
        );
    }

    #[test]
    fn spans_cannot_take_much_more_memory_than_their_body() {
        const BODY: usize = 1 << 20;
        const MOST: usize = BODY * MOST_TIMES_THE_BODY + ALWAYS_FREE;
        let mut of_one_resource = RequestBuilder::of_body(BODY);
        let mut of_many = RequestBuilder::of_body(BODY);
        // As many spans as a body has that is full of the shortest ones.
        for number in 0..BODY as u32 {
            of_one_resource.add(&[], &[], |span| span.bytes(1, &[1; 16]));
            of_many.add(&number.to_be_bytes(), &[], |_| {});
        }
        assert!(of_many.groups.len() <= MOST / GROUP_OVERHEAD + 1);
        for request in [of_one_resource, of_many] {
            let read = request.finish();
            assert!(read.otlp.len() < MOST + 100, "{}", read.otlp.len());
            assert!(read.rejections.has(Reason::Unreadable) && read.left_out.to_string().contains("several times"));
        }
    }
}
