//! How long messages waited in queues: from the end of the span that sent one to the start of the span that took it.

use super::outline::Outline;
use common::ids::{SpanId, TraceId};
use std::cmp::Reverse;
use std::sync::Arc;

/// Of more waits in one trace, the longest are kept.
const MOST: usize = 1_000;

/// Times are nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The consumer or, where that is in another trace, the producer
    pub span: usize,
    pub waited: i64,
    /// Service and name of the consumer
    pub consumer: (Arc<str>, Arc<str>),
    pub other_end: OtherEnd,
    /// The median for that consumer, where it is known
    pub usual: Option<i64>,
}

/// The span at the other end of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherEnd {
    /// The producer is the parent
    Parent,
    /// The span links to this producer
    Producer(TraceId, SpanId),
    /// This consumer links to the span
    Consumer(TraceId, SpanId),
}

/// The waits of consumers whose parents sent them their messages.
pub(super) fn by_parents(outline: &Outline) -> Vec<Wait> {
    let wait = |place: usize| {
        Some(Wait {
            span: place,
            waited: outline.waited(place)?,
            consumer: (outline.service(place).clone(), outline.name(place).clone()),
            other_end: OtherEnd::Parent,
            usual: None,
        })
    };
    longest((0..outline.spans.len()).filter_map(wait).collect())
}

/// Of each span its longest wait, the longest first. A consumer that began before its producer ended did not wait.
pub(super) fn longest(mut waits: Vec<Wait>) -> Vec<Wait> {
    waits.retain(|wait| wait.waited > 0);
    waits.sort_by_key(|wait| (wait.span, Reverse(wait.waited)));
    waits.dedup_by_key(|wait| wait.span);
    waits.sort_by_key(|wait| Reverse(wait.waited));
    waits.truncate(MOST);
    waits
}
