//! The one rule for "the same span". A span may arrive as several *records*: queues and careful senders repeat it, some SDKs send it
//! when it begins and again when it ends, and Zipkin's clients send a slow one in two parts. Whoever stores, merges, reads or counts
//! spans asks here which records are one span ([`repeats`]), and what that span is ([`join`]). Pure.
//!
//! Records with one trace id and one span id are the same span if
//!
//! - they have the same [identity](Span::identity): kind, start and name, or
//! - one of them is a *part*, as it has no duration, no start or no name, and what it says does not contradict the other.
//!
//! So a client's and a server's span that share an id stay two spans, and so do finished spans that got one id by mistake.

use super::{Span, SpanKind, StatusCode};
use crate::time::UnixNanos;
use crate::value::{Attribute, find};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

#[cfg(test)]
mod tests;

/// The attribute by which receivers of Zipkin's spans, the Collector's too, say that a record came without a start. Its start is then
/// the time of its first event, or that of its arrival.
pub const NO_START: &str = "otel.zipkin.absentField.startTime";

/// The event by which a record without a start tells when the span ended.
pub const FINISH: &str = "finish";

/// A part is compared with so many spans of its id. More than two or three have one id only where a sender is broken.
const MAX_COMPARED: usize = 16;

/// Which records count as one span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sameness {
    /// The whole rule
    WithParts,
    /// Only those with the same identity, which joining keeps: for copies of what another node has stored, as nodes compare
    /// identities afterwards
    Identical,
}

/// For each span of which there are several records their places, ascending.
pub fn repeats(records: &[Span], sameness: Sameness) -> Vec<Vec<usize>> {
    let mut order: Vec<(usize, &Span)> = records.iter().enumerate().collect();
    order.sort_by_key(|(_, span)| span.identity());
    let mut all = Vec::new();
    let of_ids = order.chunk_by(|(_, a), (_, b)| (a.trace_id, a.span_id) == (b.trace_id, b.span_id));
    for of_id in of_ids.filter(|of_id| of_id.len() > 1) {
        let identical = of_id.chunk_by(|(_, a), (_, b)| a.identity() == b.identity());
        let mut spans: Vec<Records<'_>> = identical.filter_map(Records::new).collect();
        if sameness == Sameness::WithParts {
            spans = with_parts(spans);
        }
        all.extend(spans.into_iter().map(|of| of.places).filter(|places| places.len() > 1));
    }
    all.iter_mut().for_each(|places| places.sort_unstable());
    all
}

/// The records of one span.
struct Records<'a> {
    first: &'a Span,
    has_start: bool,
    is_finished: bool,
    places: Vec<usize>,
}

impl<'a> Records<'a> {
    fn new(identical: &[(usize, &'a Span)]) -> Option<Self> {
        let spans = || identical.iter().map(|(_, span)| *span);
        Some(Self {
            first: spans().next()?,
            has_start: spans().any(has_start),
            is_finished: spans().any(|span| span.duration_nanos() > 0),
            places: identical.iter().map(|(place, _)| *place).collect(),
        })
    }

    /// Whether a part that has their start, or none, may belong to them.
    fn admit(&self, part: &Self) -> bool {
        let (own, other) = (self.first, part.first);
        let kinds_fit = own.kind == other.kind || [own.kind, other.kind].contains(&SpanKind::UNSPECIFIED);
        // Servers name a span by its route once they know it, which is after it began.
        let may_be_renamed = self.is_finished != part.is_finished || self.has_start != part.has_start;
        kinds_fit && (may_be_renamed || own.name == other.name || own.name.is_empty() || other.name.is_empty())
    }
}

/// Adds each part to the span of its id that it fits best, if it fits any.
fn with_parts(mut all: Vec<Records<'_>>) -> Vec<Records<'_>> {
    // Parts come last, when all spans are known that they may belong to.
    all.sort_by_key(|of| (!of.has_start, !of.is_finished, of.first.name.is_empty()));
    let mut spans: Vec<Records<'_>> = Vec::new();
    let mut by_start: HashMap<UnixNanos, Vec<usize>> = HashMap::new();
    for next in all {
        let same_start = by_start.entry(next.first.start).or_default();
        let candidates: Vec<usize> = match (next.has_start, next.is_finished && !next.first.name.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => same_start.iter().copied().take(MAX_COMPARED).collect(),
            (false, _) => (0..spans.len()).take(MAX_COMPARED).collect(),
        };
        let distance = |number: usize| {
            let span = spans.get(number).filter(|span| span.admit(&next))?.first;
            Some((span.kind != next.first.kind, span.name != next.first.name, number))
        };
        let nearest = candidates.into_iter().filter_map(distance).min();
        match nearest.and_then(|(_, _, number)| spans.get_mut(number)) {
            Some(span) => span.places.extend(next.places),
            None => {
                same_start.push(spans.len());
                spans.push(next);
            }
        }
    }
    spans
}

/// The span that some records are.
#[derive(Clone, Debug, PartialEq)]
pub enum Joined {
    /// The record at this place says all; of equal ones it is the first
    Record(usize),
    /// None of them says all
    New(Box<Span>),
}

/// The span that the records at `places` are: the one that ended last, with what only the others say. Their order does not matter.
/// Nor does it whether some were joined before, unless three or more contradict each other.
pub fn join(records: &[Span], places: &[usize]) -> Option<Joined> {
    let all = places.iter().filter_map(|place| Some((*place, records.get(*place)?)));
    let mut all: Vec<(usize, &Span)> = all.collect();
    // Most repeats are exact.
    all.dedup_by(|(_, repeat), (_, first)| repeat == first);
    if all.len() > 1 {
        all.sort_by_cached_key(|(_, span)| Reverse(completeness(span)));
    }
    let ((place, best), others) = all.split_first()?;
    let mut completed: Option<Span> = None;
    let mut has_changed = false;
    for (_, other) in others {
        has_changed |= complete(completed.get_or_insert_with(|| (*best).clone()), other);
    }
    Some(match completed.filter(|_| has_changed) {
        Some(span) => Joined::New(span.into()),
        None => Joined::Record(*place),
    })
}

/// The spans of records, each at the place of its first record.
pub fn each_once(records: Vec<Span>) -> Vec<Span> {
    let mut replaced: HashMap<usize, Option<Span>> = HashMap::new();
    for places in repeats(&records, Sameness::WithParts) {
        let mut span = match join(&records, &places) {
            Some(Joined::Record(place)) => records.get(place).cloned(),
            Some(Joined::New(span)) => Some(*span),
            None => None,
        };
        replaced.extend(places.into_iter().map(|place| (place, span.take())));
    }
    let spans = records.into_iter().enumerate();
    let spans = spans.filter_map(|(place, record)| replaced.remove(&place).unwrap_or(Some(record)));
    spans.collect()
}

/// False if no two of the records of a trace, which are ordered by start and id, are the same span. Much cheaper than [`repeats`].
pub(super) fn may_repeat(ordered: &[Span]) -> bool {
    !ordered.is_sorted_by(|a, b| (a.start, a.span_id) < (b.start, b.span_id)) || !ordered.iter().all(has_start)
}

fn has_start(record: &Span) -> bool {
    find(&record.attributes, NO_START).is_none()
}

/// Of two records that contradict each other, the greater one is right.
fn completeness(record: &Span) -> impl Ord + use<> {
    let lists = [&record.attributes, &record.resource.attributes];
    let items = lists.iter().map(|list| list.len()).sum::<usize>() + record.events.len() + record.links.len();
    // Decides where nothing else does: replicas get records in different orders, and have to keep the same one.
    let hash = |attribute: &Attribute| xxh3_64(format!("{}={}", attribute.key, attribute.value.to_text()).as_bytes());
    let content = lists.into_iter().flatten().map(hash).fold(0, u64::wrapping_add);
    (
        has_start(record),
        record.duration_nanos(),
        Reverse(record.start),
        record.status_code,
        items,
        (record.kind, record.name.clone(), record.status_message.clone(), content),
    )
}

/// Adds to a span what only another record of it says. Whether there was any such thing.
fn complete(span: &mut Span, other: &Span) -> bool {
    if span.status_code == StatusCode::UNSET && other.status_code != StatusCode::UNSET {
        span.status_message = Arc::default();
    }
    let same_status = [StatusCode::UNSET, other.status_code].contains(&span.status_code);
    let changes = [
        fill(&mut span.name, &other.name),
        fill(&mut span.kind, &other.kind),
        fill(&mut span.parent_span_id, &other.parent_span_id),
        fill(&mut span.trace_state, &other.trace_state),
        fill(&mut span.scope, &other.scope),
        fill(&mut span.status_code, &other.status_code),
        same_status && fill(&mut span.status_message, &other.status_message),
        complete_end(span, other),
        complete_resource(span, other),
        complete_lists(span, other),
    ];
    changes.contains(&true)
}

/// Sets a field that says nothing.
fn fill<T: Clone + Default + PartialEq>(field: &mut T, other: &T) -> bool {
    let is_filled = field != other && *field == T::default();
    if is_filled {
        field.clone_from(other);
    }
    is_filled
}

/// A part without a start has the duration, or an event at the end.
fn complete_end(span: &mut Span, part: &Span) -> bool {
    if span.duration_nanos() > 0 || !has_start(span) || has_start(part) {
        return false;
    }
    let finish = part.events.iter().find(|event| &*event.name == FINISH);
    let end = match part.duration_nanos() {
        0 => finish.map_or(span.start, |event| event.time),
        duration => UnixNanos(span.start.0.saturating_add(duration)),
    };
    let has_ended = end > span.start;
    if has_ended {
        span.end = end;
    }
    has_ended
}

fn complete_resource(span: &mut Span, other: &Span) -> bool {
    let more = missing(&span.resource.attributes, &other.resource.attributes, |of| &of.key);
    let has_more = !more.is_empty();
    if has_more {
        Arc::make_mut(&mut span.resource).attributes.extend(more);
    }
    has_more
}

fn complete_lists(span: &mut Span, other: &Span) -> bool {
    let mut attributes = missing(&span.attributes, &other.attributes, |of| &of.key);
    attributes.retain(|attribute| &*attribute.key != NO_START);
    let events = missing(&span.events, &other.events, |event| (event.time, &event.name));
    let links = missing(&span.links, &other.links, |link| (link.trace_id, link.span_id));
    let has_more = attributes.len() + events.len() + links.len() > 0;
    span.attributes.extend(attributes);
    span.links.extend(links);
    if !events.is_empty() {
        span.events.extend(events);
        span.events.sort_by_key(|event| event.time);
    }
    has_more
}

/// Those of `others` whose key none of `known` has.
fn missing<'a, T: Clone, K: Eq + Hash>(known: &'a [T], others: &'a [T], key: impl Fn(&'a T) -> K) -> Vec<T> {
    let known: HashSet<K> = known.iter().map(&key).collect();
    let missing = others.iter().filter(|other| !known.contains(&key(other)));
    missing.cloned().collect()
}
