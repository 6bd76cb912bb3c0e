//! The spans of a trace as storage has them: their order, and who is whose parent.

use common::ids::SpanId;
use common::span::SpanKind;
use std::collections::HashMap;

/// What an outline needs of a span. Texts are places in lists that several traces share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    /// Nanoseconds since 1970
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

/// The parent of a span that names none.
pub(super) const ROOT: i64 = -1;
/// The parent of a span that names one which is not stored.
pub(super) const MISSING: i64 = -2;

/// Orders spans by their start. Of records of one span, which a cluster may have under two epochs, the one that ended last stays.
pub(super) fn order(spans: &mut Vec<Record>) {
    let identity = |span: &Record| (span.start, span.id, span.kind, span.name);
    spans.sort_unstable_by(|a, b| (identity(a), b.duration, a).cmp(&(identity(b), a.duration, b)));
    spans.dedup_by_key(|span| identity(span));
}

/// For each span the place of its parent, or [`ROOT`] or [`MISSING`]. Nobody who follows them goes round in circles: of spans
/// that are each other's parents, the first counts as a root.
pub(super) fn parents(spans: &[Record]) -> Vec<i64> {
    let mut places = HashMap::with_capacity(spans.len());
    for (place, span) in (0i64..).zip(spans) {
        places.entry(span.id).or_insert(place);
    }
    // Seldom has a span the id of another one.
    let shared = match places.len() == spans.len() {
        true => HashMap::new(),
        false => shared_ids(spans),
    };
    let parent_of = |(place, span): (i64, &Record)| match (shared.get(&span.id), span.parent) {
        (Some(ends), _) if ends.server == place => ends.client,
        (_, None) => ROOT,
        (_, Some(parent)) => match shared.get(&parent) {
            Some(ends) => ends.server,
            None => places.get(&parent).copied().unwrap_or(MISSING),
        },
    };
    let mut parents: Vec<i64> = (0i64..).zip(spans).map(parent_of).collect();
    // Where clocks agree, parents come first.
    if !(0i64..).zip(&parents).all(|(place, parent)| *parent < place) {
        open_circles(&mut parents);
    }
    parents
}

/// The places of two spans with the same id: those of both ends of a call.
struct Ends {
    client: i64,
    server: i64,
}

/// Zipkin's clients give the server's span the id of the client's. The server's is a child of that then, and has the children.
fn shared_ids(spans: &[Record]) -> HashMap<SpanId, Ends> {
    let of_kind = |kind: SpanKind| {
        let spans = (0i64..).zip(spans);
        spans.filter(move |(_, span)| i32::from(span.kind) == kind.0)
    };
    let mut clients = HashMap::new();
    for (place, span) in of_kind(SpanKind::CLIENT) {
        clients.entry(span.id).or_insert(place);
    }
    let mut shared = HashMap::new();
    for (server, span) in of_kind(SpanKind::SERVER) {
        if let Some(client) = clients.get(&span.id).copied() {
            shared.entry(span.id).or_insert(Ends { client, server });
        }
    }
    shared
}

pub(super) fn open_circles(parents: &mut [i64]) {
    // On which way up each span was met first, counted from 1.
    let mut met = vec![0usize; parents.len()];
    for way in 1..=parents.len() {
        let mut at = way - 1;
        while let Some(seen) = met.get_mut(at).filter(|seen| **seen == 0) {
            *seen = way;
            match parents.get(at).map(|parent| usize::try_from(*parent)) {
                Some(Ok(parent)) => at = parent,
                _ => break,
            }
        }
        let is_circle = met.get(at) == Some(&way) && parents.get(at).is_some_and(|parent| *parent >= 0);
        if is_circle && let Some(first) = first_of_circle(parents, at).and_then(|first| parents.get_mut(first)) {
            *first = ROOT;
        }
    }
}

/// The first span of the circle that the one at `start` belongs to.
fn first_of_circle(parents: &[i64], start: usize) -> Option<usize> {
    let above = |at: usize| parents.get(at).and_then(|parent| usize::try_from(*parent).ok());
    let (mut at, mut first) = (above(start)?, start);
    while at != start {
        first = first.min(at);
        at = above(at)?;
    }
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: u64, id: u8, parent: Option<u8>) -> Record {
        Record {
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
        let mut spans: Vec<Record> = spans
            .iter()
            .map(|(start, id, parent)| span(*start, *id, *parent))
            .collect();
        order(&mut spans);
        parents(&spans)
    }

    #[test]
    fn parents_are_found_whatever_clocks_say() {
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
    fn a_server_with_the_id_of_its_client_is_below_it_and_has_the_children() {
        let of_kind = |kind: u8, span: Record| Record { kind, ..span };
        let spans = [
            span(1, 1, None),
            of_kind(3, span(2, 2, Some(1))),
            of_kind(2, span(3, 2, Some(1))),
            span(4, 3, Some(2)),
        ];
        assert_eq!(parents(&spans), [ROOT, 0, 1, 2]);
    }

    #[test]
    fn repeated_spans_count_once() {
        assert_eq!(parents_of(&[(1, 1, None), (1, 1, None), (2, 2, Some(1))]), [ROOT, 0]);
    }

    #[test]
    fn circles_are_open() {
        assert_eq!(parents_of(&[(1, 1, Some(1))]), [ROOT]);
        assert_eq!(
            parents_of(&[(1, 1, Some(2)), (2, 2, Some(1)), (3, 3, Some(2))]),
            [ROOT, 0, 1]
        );
        // Begun below the circle.
        assert_eq!(
            parents_of(&[(1, 1, Some(3)), (2, 2, Some(4)), (3, 3, Some(2)), (4, 4, Some(3))]),
            [2, ROOT, 1, 2]
        );
    }
}
