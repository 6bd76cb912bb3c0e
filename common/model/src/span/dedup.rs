//! Span deduplication: the single definition of "the same span". A span may arrive as several *records*: queues and
//! retrying clients resend it, some SDKs send it when it starts and again when it ends, and Zipkin clients send a slow
//! span in two parts. All code that stores, merges, reads or counts spans uses this module to find the records of one
//! span ([`find_duplicates`]) and to merge them ([`merge_records`]). This module does no I/O.
//!
//! Records with the same trace id and span id are the same span if
//!
//! - they have the same [identity](Span::identity): kind, start and name,
//! - one of them is a *partial record*, which lacks a duration, a start or a name, and does not contradict the other, or
//! - one of them is a *lossy copy* of the other, from a format with less precision (`lossy`).
//!
//! So a client span and a server span that share an id remain two spans, as do finished spans that got the same id by
//! mistake. So do records whose [endings](SpanEnding) conflict. If any record of a span has failed, the span has.

use super::weight::WEIGHT_KEY;
use super::{Span, SpanKind, StatusCode};
use crate::time::UnixNanos;
use crate::value::{Attribute, find};
pub use ending::SpanEnding;
pub(crate) use lossy::portable_kind;
pub(crate) use precision::MICROSECOND;
use precision::TimePrecision;
pub use precision::{may_be_same_time, possible_starts};
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

mod ending;
mod lossy;
mod precision;
#[cfg(test)]
mod tests;

/// The attribute with which Zipkin receivers, including the Collector's, mark a record that had no start time. Its
/// start is then the time of its first event, or its arrival time.
pub const MISSING_START_KEY: &str = "otel.zipkin.absentField.startTime";

/// The name of the event that gives the span's end time in a record without a start.
pub const FINISH_EVENT: &str = "finish";

/// Maximum number of spans with the same id that a partial record or a lossy copy is compared with. Only a broken
/// client sends more than two or three spans with one id.
const MAX_COMPARED_SPANS: usize = 16;

/// Determines which records count as one span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DedupMode {
    /// The complete rule, including partial records and lossy copies.
    Complete,
    /// Only records with the same identity, which merging preserves. Used for data copied from another node, because
    /// nodes compare identities afterward.
    Identical,
}

/// Returns, for each span with several records, the indexes of these records in ascending order.
pub fn find_duplicates(records: &[Span], mode: DedupMode) -> Vec<Vec<usize>> {
    let mut order: Vec<(usize, &Span)> = records.iter().enumerate().collect();
    order.sort_by_key(|(_, span)| (span.identity(), Reverse(span.ending())));
    let mut duplicates = Vec::new();
    let id_groups = order.chunk_by(|(_, a), (_, b)| (a.trace_id, a.span_id) == (b.trace_id, b.span_id));
    for id_group in id_groups.filter(|id_group| id_group.len() > 1) {
        let identical = split_into_spans(id_group);
        let mut spans: Vec<RecordGroup<'_>> = identical.filter_map(RecordGroup::new).collect();
        if mode == DedupMode::Complete {
            spans = assign_lossy_copies(assign_partial_records(spans));
        }
        duplicates.extend(
            spans
                .into_iter()
                .map(|group| group.indexes)
                .filter(|indexes| indexes.len() > 1),
        );
    }
    duplicates.iter_mut().for_each(|indexes| indexes.sort_unstable());
    duplicates
}

/// Splits sorted records wherever the identity changes or the endings conflict.
fn split_into_spans<'r, 's>(mut records: &'r [(usize, &'s Span)]) -> impl Iterator<Item = &'r [(usize, &'s Span)]> {
    std::iter::from_fn(move || {
        let ((_, first), others) = records.split_first()?;
        let superseded = others
            .iter()
            .take_while(|(_, other)| first.identity() == other.identity() && first.ending().supersedes(other.ending()));
        records.split_off(..=superseded.count())
    })
}

/// The records of one span.
struct RecordGroup<'a> {
    longest: &'a Span,
    ending: SpanEnding,
    has_start: bool,
    is_finished: bool,
    indexes: Vec<usize>,
}

impl<'a> RecordGroup<'a> {
    fn new(identical: &[(usize, &'a Span)]) -> Option<Self> {
        let spans = || identical.iter().map(|(_, span)| *span);
        Some(Self {
            longest: spans().max_by_key(|span| least_duration(span))?,
            ending: spans().map(Span::ending).max()?,
            has_start: spans().any(has_start),
            is_finished: spans().any(|span| span.duration_nanos() > 0),
            indexes: identical.iter().map(|(index, _)| *index).collect(),
        })
    }

    /// True if a partial record with the same start, or without one, may belong to this span.
    fn accepts_partial(&self, part: &Self) -> bool {
        let span = self.longest;
        let other = part.longest;
        if part.has_start && span.name == other.name && !self.ending.is_compatible_with(part.ending) {
            return false;
        }
        let kinds_fit = span.kind == other.kind || [span.kind, other.kind].contains(&SpanKind::UNSPECIFIED);
        // Servers rename a span after its route once that is known, which is after the span started.
        let may_be_renamed = self.is_finished != part.is_finished || self.has_start != part.has_start;
        kinds_fit && (may_be_renamed || span.name == other.name || span.name.is_empty() || other.name.is_empty())
    }
}

/// Assigns each partial record to the best matching span with the same id, if there is one.
fn assign_partial_records(mut groups: Vec<RecordGroup<'_>>) -> Vec<RecordGroup<'_>> {
    // Sort partial records last, so that all spans they may belong to are known by then.
    groups.sort_by_key(|group| (!group.has_start, !group.is_finished, group.longest.name.is_empty()));
    let mut spans: Vec<RecordGroup<'_>> = Vec::new();
    let mut by_start: HashMap<UnixNanos, Vec<usize>> = HashMap::new();
    for next in groups {
        let same_start = by_start.entry(next.longest.start).or_default();
        let candidates: Vec<usize> = match (next.has_start, next.is_finished && !next.longest.name.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => same_start.iter().copied().take(MAX_COMPARED_SPANS).collect(),
            (false, _) => (0..spans.len()).take(MAX_COMPARED_SPANS).collect(),
        };
        let distance = |index: usize| {
            let span = spans.get(index).filter(|span| span.accepts_partial(&next))?.longest;
            Some((span.kind != next.longest.kind, span.name != next.longest.name, index))
        };
        let nearest = candidates.into_iter().filter_map(distance).min();
        match nearest.and_then(|(_, _, index)| spans.get_mut(index)) {
            Some(span) => span.indexes.extend(next.indexes),
            None => {
                same_start.push(spans.len());
                spans.push(next);
            }
        }
    }
    spans
}

/// Assigns each lossy copy to the nearest span that it may stem from. A copy never joins two spans with each other.
fn assign_lossy_copies(mut groups: Vec<RecordGroup<'_>>) -> Vec<RecordGroup<'_>> {
    // Sort originals before their copies.
    groups.sort_by_key(|group| TimePrecision::from_span(group.longest));
    let mut spans: Vec<RecordGroup<'_>> = Vec::new();
    let mut by_start: BTreeSet<(u64, usize)> = BTreeSet::new();
    for next in groups {
        let copy = next.longest;
        let (first, last) = TimePrecision::from_span(copy).range_around(copy.start.0).into_inner();
        let distance = |&(start, index): &(u64, usize)| {
            let group = spans
                .get(index)
                .filter(|group| group.ending.is_compatible_with(next.ending))?;
            let span = group.longest;
            let duration_error = span.duration_nanos().abs_diff(copy.duration_nanos());
            lossy::is_copy(copy, span).then_some((duration_error, start.abs_diff(copy.start.0), index))
        };
        let candidates = by_start.range((first, 0)..=(last, usize::MAX)).take(MAX_COMPARED_SPANS);
        let nearest = candidates.filter_map(distance).min();
        match nearest.and_then(|(_, _, index)| spans.get_mut(index)) {
            Some(span) => span.indexes.extend(next.indexes),
            None => {
                by_start.insert((copy.start.0, spans.len()));
                spans.push(next);
            }
        }
    }
    spans
}

/// The result of merging the records of one span.
#[derive(Clone, Debug, PartialEq)]
pub enum MergedSpan {
    /// The record at this index is already complete. If several are equal, it is the first.
    Record(usize),
    /// No single record is complete, so a new span was built.
    New(Box<Span>),
}

/// Merges the records at `indexes` into one span: the record that ended last, completed with data that only the others
/// have. An original is preferred to its lossy copies. The order of the records does not matter. Neither does it matter
/// whether some were merged before, unless three or more contradict each other.
pub fn merge_records(records: &[Span], indexes: &[usize]) -> Option<MergedSpan> {
    let selected = indexes.iter().filter_map(|index| Some((*index, records.get(*index)?)));
    let mut selected: Vec<(usize, &Span)> = selected.collect();
    // Most duplicates are exact copies.
    selected.dedup_by(|(_, duplicate), (_, first)| duplicate == first);
    if selected.len() > 1 {
        selected.sort_by_cached_key(|(_, span)| Reverse(completeness(span)));
    }
    let ((index, best), others) = selected.split_first()?;
    let mut completed: Option<Span> = None;
    let mut has_changed = false;
    for (_, other) in others {
        let span = completed.get_or_insert_with(|| (*best).clone());
        let is_copy = lossy::is_copy(other, span) && lossy::has_rounded_duration(other, span);
        let rest = is_copy.then(|| lossy::without_converted_data(other, span));
        has_changed |= complete_from(span, rest.as_ref().unwrap_or(other));
    }
    // The lowest weight comes from the most complete copy, which also has spans that a higher weight represented.
    if let Some(span) = &mut completed
        && let Some(lowest) = selected.iter().map(|(_, record)| record.weight()).min()
        && lowest < span.weight()
    {
        if lowest == 1 {
            span.attributes.retain(|attribute| &*attribute.key != WEIGHT_KEY);
        } else {
            span.set_weight(lowest);
        }
        has_changed = true;
    }
    Some(match completed.filter(|_| has_changed) {
        Some(span) => MergedSpan::New(span.into()),
        None => MergedSpan::Record(*index),
    })
}

/// Merges duplicate records. Each span takes the position of its first record.
pub fn deduplicate(records: Vec<Span>) -> Vec<Span> {
    let mut replaced: HashMap<usize, Option<Span>> = HashMap::new();
    for indexes in find_duplicates(&records, DedupMode::Complete) {
        let mut span = match merge_records(&records, &indexes) {
            Some(MergedSpan::Record(index)) => records.get(index).cloned(),
            Some(MergedSpan::New(span)) => Some(*span),
            None => None,
        };
        replaced.extend(indexes.into_iter().map(|index| (index, span.take())));
    }
    let spans = records.into_iter().enumerate();
    let spans = spans.filter_map(|(index, record)| replaced.remove(&index).unwrap_or(Some(record)));
    spans.collect()
}

/// Returns false if the records of a trace contain no duplicates. Much cheaper than [`find_duplicates`].
pub(super) fn may_have_duplicates(records: &[Span]) -> bool {
    let mut ids: Vec<u64> = records
        .iter()
        .map(|record| u64::from_le_bytes(record.span_id.0))
        .collect();
    ids.sort_unstable();
    !ids.is_sorted_by(|a, b| a < b)
}

fn has_start(record: &Span) -> bool {
    find(&record.attributes, MISSING_START_KEY).is_none()
}

/// Returns the duration minus its possible rounding error, so that rounding up does not make a record end last.
fn least_duration(record: &Span) -> i128 {
    i128::from(record.duration_nanos()) - i128::from(TimePrecision::from_span(record).duration_error())
}

/// Returns a sort key that resolves conflicts: of two contradicting records, the one with the greater key wins.
fn completeness(record: &Span) -> impl Ord + use<> {
    let lists = [&record.attributes, &record.resource.attributes];
    let attributes = || lists.into_iter().flatten();
    let link_attributes = record.links.iter().flat_map(|link| &link.attributes);
    let added = attributes().chain(link_attributes).filter(|a| lossy::may_be_added(a));
    let items = attributes().filter(|a| !lossy::may_be_added(a)).count() + record.events.len() + record.links.len();
    // The final tiebreaker. Replicas receive records in different orders, and must keep the same one.
    let hash = |attribute: &Attribute| xxh3_64(format!("{}={}", attribute.key, attribute.value.to_text()).as_bytes());
    let content = attributes().map(hash).fold(0, u64::wrapping_add);
    (
        has_start(record),
        least_duration(record),
        Reverse(record.start),
        record.status_code,
        lossy::count_details(record),
        items,
        Reverse(added.count()),
        (record.kind, record.name.clone(), record.status_message.clone(), content),
    )
}

/// Adds to a span the data that only another of its records has. Returns true if anything was added.
fn complete_from(span: &mut Span, other: &Span) -> bool {
    if other.status_code == StatusCode::ERROR && span.status_code != StatusCode::ERROR {
        // A failure replaces any other status below.
        span.status_code = StatusCode::UNSET;
    }
    if span.status_code == StatusCode::UNSET && other.status_code != StatusCode::UNSET {
        span.status_message = Arc::default();
    }
    let same_status = [StatusCode::UNSET, other.status_code].contains(&span.status_code);
    let changes = [
        fill_if_unset(&mut span.name, &other.name),
        fill_if_unset(&mut span.kind, &other.kind),
        fill_if_unset(&mut span.parent_span_id, &other.parent_span_id),
        fill_if_unset(&mut span.trace_state, &other.trace_state),
        fill_if_unset(&mut span.scope, &other.scope),
        fill_if_unset(&mut span.status_code, &other.status_code),
        same_status && fill_if_unset(&mut span.status_message, &other.status_message),
        complete_end(span, other),
        complete_resource(span, other),
        complete_lists(span, other),
    ];
    changes.contains(&true)
}

/// Copies `other` into a field that has its default value. Returns true if the field changed.
fn fill_if_unset<T: Clone + Default + PartialEq>(field: &mut T, other: &T) -> bool {
    let is_filled = field != other && *field == T::default();
    if is_filled {
        field.clone_from(other);
    }
    is_filled
}

/// Derives the span's end from a partial record without a start, which has either the duration or a finish event.
fn complete_end(span: &mut Span, part: &Span) -> bool {
    if span.duration_nanos() > 0 || !has_start(span) || has_start(part) {
        return false;
    }
    let finish = part.events.iter().find(|event| &*event.name == FINISH_EVENT);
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
    let more = missing_items(&span.resource.attributes, &other.resource.attributes, |attribute| {
        &attribute.key
    });
    let has_more = !more.is_empty();
    if has_more {
        Arc::make_mut(&mut span.resource).attributes.extend(more);
    }
    has_more
}

fn complete_lists(span: &mut Span, other: &Span) -> bool {
    let mut attributes = missing_items(&span.attributes, &other.attributes, |attribute| &attribute.key);
    attributes.retain(|attribute| &*attribute.key != MISSING_START_KEY);
    let events = missing_items(&span.events, &other.events, |event| (event.time, &event.name));
    let links = missing_items(&span.links, &other.links, |link| (link.trace_id, link.span_id));
    let has_more = attributes.len() + events.len() + links.len() > 0;
    span.attributes.extend(attributes);
    span.links.extend(links);
    if !events.is_empty() {
        span.events.extend(events);
        span.events.sort_by_key(|event| event.time);
    }
    has_more
}

/// Returns the items of `others` whose key does not occur in `known`.
fn missing_items<'a, T: Clone, K: Eq + Hash>(known: &'a [T], others: &'a [T], key: impl Fn(&'a T) -> K) -> Vec<T> {
    let known: HashSet<K> = known.iter().map(&key).collect();
    let missing = others.iter().filter(|other| !known.contains(&key(other)));
    missing.cloned().collect()
}
