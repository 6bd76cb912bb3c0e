//! Encodes owned spans as a span table.

use super::span_writer::{SpanTableWriter, WireAttrValue, WireSpanFields};
use common_model::ids::TraceId;
use common_model::span::{InstrumentationScope, Resource, Span};
use common_model::value::Attribute;
use hashbrown::HashMap;
use serde::{Serialize, Serializer, ser};
use std::sync::Arc;

/// Serializes the spans in order as one table.
pub(super) fn serialize<'s, S: Serializer>(
    spans: impl Iterator<Item = &'s Span>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut encoder = OwnedSpanEncoder::default();
    spans.for_each(|span| encoder.write_span(span));
    let written = encoder.out.with_table(|_, table| table.serialize(serializer));
    written.unwrap_or_else(|error| Err(ser::Error::custom(error)))
}

/// Encodes shared data only once. It is recognized by address, because spans from the same reader share the same
/// allocations.
#[derive(Default)]
struct OwnedSpanEncoder<'s> {
    out: SpanTableWriter<'s>,
    trace: Option<TraceId>,
    resources: HashMap<*const Resource, u32>,
    scopes: HashMap<*const InstrumentationScope, u32>,
    /// Ids of the key lists written so far.
    key_lists: HashMap<Vec<*const str>, u64>,
    /// Scratch buffer that avoids allocations.
    scratch_keys: Vec<*const str>,
}

impl<'s> OwnedSpanEncoder<'s> {
    fn write_span(&mut self, span: &'s Span) {
        if self.trace.replace(span.trace_id) != Some(span.trace_id) {
            self.out.begin_trace(0, span.trace_id);
        }
        let fields = WireSpanFields {
            span_id: span.span_id,
            parent: span.parent_span_id,
            name: span.name.as_bytes(),
            kind: span.kind.0,
            start: span.start.0,
            end: span.end.0,
            trace_state: span.trace_state.as_bytes(),
            status: span.status_code.0,
            status_message: span.status_message.as_bytes(),
            counts: [
                span.flags,
                span.dropped_attributes_count,
                span.dropped_events_count,
                span.dropped_links_count,
            ],
            events: span.events.len(),
            links: span.links.len(),
        };
        self.out.begin_span(&fields);
        self.write_origin(span);
        self.write_attributes(&span.attributes);
        self.out.write_optional_fields(&fields);
        self.out.begin_list(fields.events);
        for event in &span.events {
            let name = event.name.as_bytes();
            let dropped = event.dropped_attributes_count;
            self.out.write_event(fields.start, event.time.0, name, dropped);
            self.write_attributes(&event.attributes);
        }
        self.out.begin_list(fields.links);
        for link in &span.links {
            let state = link.trace_state.as_bytes();
            let dropped = link.dropped_attributes_count;
            self.out
                .write_link(link.trace_id, link.span_id, state, link.flags, dropped);
            self.write_attributes(&link.attributes);
        }
    }

    fn write_origin(&mut self, span: &'s Span) {
        let Self {
            out, resources, scopes, ..
        } = self;
        let resource = resources.entry(Arc::as_ptr(&span.resource));
        let resource = *resource.or_insert_with(|| out.intern_owned_resource(&span.resource));
        let scope = scopes.entry(Arc::as_ptr(&span.scope));
        let scope = *scope.or_insert_with(|| out.intern_owned_scope(&span.scope));
        out.write_origin(resource, scope);
    }

    fn write_attributes(&mut self, attributes: &'s [Attribute]) {
        self.scratch_keys.clear();
        self.scratch_keys
            .extend(attributes.iter().map(|attribute| Arc::as_ptr(&attribute.key)));
        let key_list_id = match self.key_lists.get(self.scratch_keys.as_slice()) {
            Some(key_list_id) => *key_list_id,
            None => {
                let texts = attributes.iter().map(|attribute| Some(attribute.key.as_bytes()));
                let key_list_id = self.out.add_key_list(texts);
                self.key_lists.insert(self.scratch_keys.clone(), key_list_id);
                key_list_id
            }
        };
        let values = attributes.iter().map(|attribute| WireAttrValue::from(&attribute.value));
        self.out.write_attributes(key_list_id, values);
    }
}
