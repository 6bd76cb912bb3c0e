//! Sorts and deduplicates the stored spans of a trace.

use common_model::ids::SpanId;
use common_model::span::dedup::SpanEnding;
use common_model::span::parents::SpanLineage;
use common_model::span::{SpanKind, StatusCode};
use common_plan::query::derived::Outcome;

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
    pub(super) outcome: Outcome,
    pub(super) service: u32,
    pub(super) attribute: Option<u32>,
}

impl OutlineRecord {
    pub(super) fn lineage(&self) -> SpanLineage {
        SpanLineage {
            id: self.id,
            parent: self.parent,
            kind: SpanKind(self.kind.into()),
            start: self.start,
        }
    }
}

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
            outcome: Outcome::Ok,
            service: 0,
            attribute: None,
        }
    }

    #[test]
    fn spans_are_sorted_and_duplicates_count_once() {
        let mut spans = vec![span(2, 2, Some(1)), span(1, 1, None), span(1, 1, None)];
        sort_and_dedup(&mut spans);
        assert_eq!(spans, [span(1, 1, None), span(2, 2, Some(1))]);
    }
}
