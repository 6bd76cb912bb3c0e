//! Detached events: span events that arrive separately from their span. GenAI instrumentations send messages this way,
//! as log records. This module does no I/O.
//!
//! On its way to a store, a detached event is wrapped in a span record with the ids of its span, so that it is
//! validated, masked and replicated like a span. That record is not a real span, and no query sees it. The store adds
//! its events to the span once it has both.

use super::{Span, SpanEvent, SpanKind};
use crate::time::UnixNanos;
use crate::value::Attribute;
use std::collections::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The span kind that marks a record of detached events: ASCII `evnt`. A kind is used because masking rules can change
/// attributes, but never the kind. The record's start is approximately the time of its events.
pub const DETACHED_EVENT_KIND: SpanKind = SpanKind(0x6576_6e74);

/// Adds the events that a span does not have yet. Each item of `arrivals` holds the events from one request. An event
/// that recurs in another request is a duplicate, but equal events within one request all count, because a user may
/// send the same message twice. Returns true if any event was added.
pub fn add_events(span: &mut Span, arrivals: impl IntoIterator<Item = Vec<SpanEvent>>) -> bool {
    let before = span.events.len();
    let mut span_counts: HashMap<_, usize> = HashMap::new();
    for event in &span.events {
        *span_counts.entry(fingerprint(event)).or_default() += 1;
    }
    for events in arrivals {
        let mut request_counts: HashMap<_, usize> = HashMap::new();
        for mut event in events {
            if event.time == UnixNanos(0) {
                event.time = span.start;
            }
            let key = fingerprint(&event);
            let in_request = request_counts.entry(key).or_default();
            let in_span = span_counts.entry(key).or_default();
            *in_request += 1;
            if *in_request > *in_span {
                *in_span = *in_request;
                span.events.push(event);
            }
        }
    }
    // The sort must be stable: with a millisecond clock, all messages of a call can have the same time.
    span.events.sort_by_key(|event| event.time);
    span.events.len() > before
}

/// Returns a fingerprint that is equal for equal events, regardless of the order in which a store returns their
/// attributes.
fn fingerprint(event: &SpanEvent) -> (UnixNanos, u64) {
    let hash = |attribute: &Attribute| {
        xxh3_64_with_seed(attribute.value.to_text().as_bytes(), xxh3_64(attribute.key.as_bytes()))
    };
    let content = event.attributes.iter().map(hash);
    (
        event.time,
        content.fold(xxh3_64(event.name.as_bytes()), u64::wrapping_add),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(time: u64, content: &str) -> SpanEvent {
        SpanEvent {
            time: UnixNanos(time),
            name: "gen_ai.user.message".into(),
            attributes: vec![Attribute::new("content", content)],
            ..SpanEvent::default()
        }
    }

    #[test]
    fn events_are_deduplicated_across_requests_but_not_within_one() {
        let mut span = Span {
            start: UnixNanos(3),
            ..Span::default()
        };
        let first = vec![message(5, "yes"), message(5, "no"), message(5, "yes")];
        assert!(add_events(
            &mut span,
            [first.clone(), vec![message(5, "no"), message(0, "hello")]]
        ));
        assert_eq!(span.events, [vec![message(3, "hello")], first.clone()].concat());
        assert!(!add_events(&mut span, [first, vec![message(0, "hello")]]));
    }
}
