//! Sorts and deduplicates the stored spans of a trace, and resolves their parents.

use common_model::ids::SpanId;
use common_model::span::dedup::SpanEnding;
use common_model::span::{SpanKind, StatusCode};
use std::collections::HashMap;

/// The fields of a span that an outline needs. Strings are indexes into lists that several traces share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutlineRecord {
    /// Nanoseconds since the Unix epoch
    pub(super) start: u64,
    pub(super) id: SpanId,
    pub(super) kind: u8,
    pub(super) name: u32,
    pub(super) parent: Option<SpanId>,
    /// In nanoseconds
    pub(super) duration: u64,
    pub(super) status: u8,
    pub(super) service: u32,
    pub(super) attribute: Option<u32>,
}

/// Parent code of a span without a parent id.
pub(super) const ROOT: i64 = -1;
/// Parent code of a span whose parent is not stored.
pub(super) const MISSING: i64 = -2;

/// Sorts spans by start time. A cluster may store a span under two epochs; of such duplicates, the one that ended last
/// is kept.
pub(super) fn sort_and_dedup(spans: &mut Vec<OutlineRecord>) {
    let identity = |span: &OutlineRecord| (span.start, span.id, span.kind, span.name);
    let ending = |span: &OutlineRecord| SpanEnding {
        duration: span.duration,
        status: StatusCode(span.status.into()),
    };
    spans.sort_unstable_by(|a, b| (identity(a), ending(b), a).cmp(&(identity(b), ending(a), b)));
    spans.dedup_by(|span, kept| identity(span) == identity(kept) && ending(kept).supersedes(ending(span)));
}

/// Returns for each span the index of its parent, or [`ROOT`] or [`MISSING`]. The result has no cycles: the first span
/// of a cycle becomes a root.
pub(super) fn resolve_parents(spans: &[OutlineRecord]) -> Vec<i64> {
    let mut index_by_id = HashMap::with_capacity(spans.len());
    for (index, span) in (0i64..).zip(spans) {
        index_by_id.entry(span.id).or_insert(index);
    }
    // Spans rarely share an id.
    let shared = if index_by_id.len() == spans.len() {
        HashMap::new()
    } else {
        shared_ids(spans)
    };
    let parent_of = |(index, span): (i64, &OutlineRecord)| match (shared.get(&span.id), span.parent) {
        (Some(pair), _) if pair.server == index => pair.client,
        (_, None) => ROOT,
        (_, Some(parent)) => match shared.get(&parent) {
            Some(pair) => pair.server,
            None => index_by_id.get(&parent).copied().unwrap_or(MISSING),
        },
    };
    let mut parents: Vec<i64> = (0i64..).zip(spans).map(parent_of).collect();
    // Without clock skew, parents come before their children, which rules out cycles.
    if !(0i64..).zip(&parents).all(|(index, parent)| *parent < index) {
        break_cycles(&mut parents);
    }
    parents
}

/// The indexes of the client and server spans of a call that share one id.
struct SharedIdPair {
    client: i64,
    server: i64,
}

/// Zipkin clients give the server span the same id as the client span. The server span then becomes the child of the
/// client span, and gets the children.
fn shared_ids(spans: &[OutlineRecord]) -> HashMap<SpanId, SharedIdPair> {
    let spans_with_kind = |kind: SpanKind| {
        let spans = (0i64..).zip(spans);
        spans.filter(move |(_, span)| i32::from(span.kind) == kind.0)
    };
    let mut clients = HashMap::new();
    for (index, span) in spans_with_kind(SpanKind::CLIENT) {
        clients.entry(span.id).or_insert(index);
    }
    let mut shared = HashMap::new();
    for (server, span) in spans_with_kind(SpanKind::SERVER) {
        if let Some(client) = clients.get(&span.id).copied() {
            shared.entry(span.id).or_insert(SharedIdPair { client, server });
        }
    }
    shared
}

pub(super) fn break_cycles(parents: &mut [i64]) {
    // For each span, the upward walk that first visited it, counted from 1.
    let mut visited_in = vec![0usize; parents.len()];
    for walk in 1..=parents.len() {
        let mut current = walk - 1;
        while let Some(seen) = visited_in.get_mut(current).filter(|seen| **seen == 0) {
            *seen = walk;
            match parents.get(current).map(|parent| usize::try_from(*parent)) {
                Some(Ok(parent)) => current = parent,
                _ => break,
            }
        }
        let is_cycle =
            visited_in.get(current) == Some(&walk) && parents.get(current).is_some_and(|parent| *parent >= 0);
        if is_cycle && let Some(first) = first_in_cycle(parents, current).and_then(|first| parents.get_mut(first)) {
            *first = ROOT;
        }
    }
}

/// Returns the lowest index in the cycle that contains `start`.
fn first_in_cycle(parents: &[i64], start: usize) -> Option<usize> {
    let parent_of = |index: usize| parents.get(index).and_then(|parent| usize::try_from(*parent).ok());
    let mut current = parent_of(start)?;
    let mut first = start;
    while current != start {
        first = first.min(current);
        current = parent_of(current)?;
    }
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: u64, id: u8, parent: Option<u8>) -> OutlineRecord {
        OutlineRecord {
            start,
            id: SpanId([id; 8]),
            kind: 0,
            name: 0,
            parent: parent.map(|parent| SpanId([parent; 8])),
            duration: 1,
            status: 0,
            service: 0,
            attribute: None,
        }
    }

    fn parents_of(spans: &[(u64, u8, Option<u8>)]) -> Vec<i64> {
        let mut spans: Vec<OutlineRecord> = spans
            .iter()
            .map(|(start, id, parent)| span(*start, *id, *parent))
            .collect();
        sort_and_dedup(&mut spans);
        resolve_parents(&spans)
    }

    #[test]
    fn parents_are_resolved_despite_clock_skew() {
        assert_eq!(
            parents_of(&[(1, 1, None), (2, 2, Some(1)), (3, 3, Some(9))]),
            [ROOT, 0, MISSING]
        );
        assert_eq!(
            parents_of(&[(5, 1, None), (2, 2, Some(1)), (3, 3, Some(2))]),
            [2, 0, ROOT]
        );
    }

    #[test]
    fn server_sharing_its_clients_id_becomes_its_child_and_gets_the_children() {
        let with_kind = |kind: u8, span: OutlineRecord| OutlineRecord { kind, ..span };
        let spans = [
            span(1, 1, None),
            with_kind(3, span(2, 2, Some(1))),
            with_kind(2, span(3, 2, Some(1))),
            span(4, 3, Some(2)),
        ];
        assert_eq!(resolve_parents(&spans), [ROOT, 0, 1, 2]);
    }

    #[test]
    fn duplicate_spans_count_once() {
        assert_eq!(parents_of(&[(1, 1, None), (1, 1, None), (2, 2, Some(1))]), [ROOT, 0]);
    }

    #[test]
    fn cycles_are_broken() {
        assert_eq!(parents_of(&[(1, 1, Some(1))]), [ROOT]);
        assert_eq!(
            parents_of(&[(1, 1, Some(2)), (2, 2, Some(1)), (3, 3, Some(2))]),
            [ROOT, 0, 1]
        );
        // The walk starts at a descendant of the cycle.
        assert_eq!(
            parents_of(&[(1, 1, Some(3)), (2, 2, Some(4)), (3, 3, Some(2)), (4, 4, Some(3))]),
            [2, ROOT, 1, 2]
        );
    }
}
