//! Events that come apart from their span, as instrumentations of GenAI send what was said: in log records. Pure.
//!
//! On its way to a store such an event is in a *carrier*: a record with the ids of its span, so that it is checked, masked and sent
//! to replicas as spans are. A carrier is no span, and no query ever sees one: the store adds its events to the span when it has both.

use super::{Event, Span, SpanKind};
use crate::time::UnixNanos;
use crate::value::Attribute;
use std::collections::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The kind of carriers: `evnt`. No rule of a mask changes a kind, as it may an attribute. A carrier's start is about the time of its
/// events.
pub const CARRIER: SpanKind = SpanKind(0x6576_6e74);

/// Adds to a span those events that it lacks. Each of the `arrivals` is what one request had for it: what comes again in another one
/// is a repeat, while equal events of one request all count, as a user may say the same twice. Whether there were any.
pub fn add_events(span: &mut Span, arrivals: impl IntoIterator<Item = Vec<Event>>) -> bool {
    let before = span.events.len();
    let mut known: HashMap<_, usize> = HashMap::new();
    for event in &span.events {
        *known.entry(fingerprint(event)).or_default() += 1;
    }
    for events in arrivals {
        let mut arrived: HashMap<_, usize> = HashMap::new();
        for mut event in events {
            if event.time == UnixNanos(0) {
                event.time = span.start;
            }
            let print = fingerprint(&event);
            let (here, in_span) = (arrived.entry(print).or_default(), known.entry(print).or_default());
            *here += 1;
            if *here > *in_span {
                *in_span = *here;
                span.events.push(event);
            }
        }
    }
    // Stable: clocks that count milliseconds give all messages of a call one time.
    span.events.sort_by_key(|event| event.time);
    span.events.len() > before
}

/// Equal for equal events, in whatever order a store gives their attributes.
fn fingerprint(event: &Event) -> (UnixNanos, u64) {
    let hash = |of: &Attribute| xxh3_64_with_seed(of.value.to_text().as_bytes(), xxh3_64(of.key.as_bytes()));
    let content = event.attributes.iter().map(hash);
    (
        event.time,
        content.fold(xxh3_64(event.name.as_bytes()), u64::wrapping_add),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(time: u64, content: &str) -> Event {
        Event {
            time: UnixNanos(time),
            name: "gen_ai.user.message".into(),
            attributes: vec![Attribute::new("content", content)],
            ..Event::default()
        }
    }

    #[test]
    fn what_comes_again_is_added_once_and_what_was_said_twice_twice() {
        let mut span = Span {
            start: UnixNanos(3),
            ..Span::default()
        };
        let first = vec![said(5, "yes"), said(5, "no"), said(5, "yes")];
        assert!(add_events(
            &mut span,
            [first.clone(), vec![said(5, "no"), said(0, "hello")]]
        ));
        assert_eq!(span.events, [vec![said(3, "hello")], first.clone()].concat());
        assert!(!add_events(&mut span, [first, vec![said(0, "hello")]]));
    }
}
