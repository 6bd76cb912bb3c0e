//! Queue waits: the time from the end of a message's producer span to the start of its consumer span.

use super::outline::TraceOutline;
use common_model::ids::{SpanId, TraceId};
use std::cmp::Reverse;
use std::sync::Arc;

/// Maximum number of waits per trace. The longest are kept.
const MAX_WAITS: usize = 1_000;

/// The time that a message spent in a queue. Times are in nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueWait {
    /// Index of the consumer span, or of the producer span if the consumer is in another trace
    pub span: usize,
    pub waited: i64,
    /// Service and name of the consumer
    pub consumer: (Arc<str>, Arc<str>),
    pub other_end: QueueCounterpart,
    /// The median wait of this consumer, if known
    pub baseline: Option<i64>,
}

/// The span at the other end of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueCounterpart {
    /// The producer is the parent
    Parent,
    /// The span links to this producer
    Producer(TraceId, SpanId),
    /// This consumer links to the span
    Consumer(TraceId, SpanId),
}

/// Returns the waits of consumers whose parent is their producer.
pub(super) fn waits_by_parents(outline: &TraceOutline) -> Vec<QueueWait> {
    let wait = |index: usize| {
        Some(QueueWait {
            span: index,
            waited: outline.queue_wait(index)?,
            consumer: (outline.service(index).clone(), outline.name(index).clone()),
            other_end: QueueCounterpart::Parent,
            baseline: None,
        })
    };
    longest_waits((0..outline.spans.len()).filter_map(wait).collect())
}

/// Keeps the longest wait of each span, longest first. A consumer that started before its producer ended did not wait.
pub(super) fn longest_waits(mut waits: Vec<QueueWait>) -> Vec<QueueWait> {
    waits.retain(|wait| wait.waited > 0);
    waits.sort_by_key(|wait| (wait.span, Reverse(wait.waited)));
    waits.dedup_by_key(|wait| wait.span);
    waits.sort_by_key(|wait| Reverse(wait.waited));
    waits.truncate(MAX_WAITS);
    waits
}
