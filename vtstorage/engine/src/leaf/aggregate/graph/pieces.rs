//! Divides a trace that is too large to join into *pieces* of whole sources. No call is in two pieces, and a piece
//! counts only its [certain](common_plan::query::graph::PairedCall::is_certain) calls, so the result is a lower bound.

use super::batch::BatchSource;
use crate::leaf::fragments::{TraceFragment, fitting_prefix_len};
use crate::leaf::query::LeafQuery;
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::ops::Range;

/// Sources whose spans of a trace are joined together.
pub(super) struct TracePiece {
    /// Indexes into the sources of the batch.
    pub(super) sources: Vec<usize>,
    pub(super) spans: usize,
}

/// Returns the pieces of one trace. Only a piece with a single source can have more than `max_spans`.
pub(super) fn split_trace(
    query: &LeafQuery,
    sources: &[BatchSource],
    trace: &Range<u32>,
    max_spans: usize,
) -> Vec<TracePiece> {
    let span_count = |index: &usize| -> usize {
        let fragments = TraceFragment::within(&sources[*index].fragments, trace);
        fragments.iter().map(|fragment| fragment.rows.len()).sum()
    };
    let mut indexes = Vec::from_iter((0..sources.len()).filter(|index| span_count(index) > 0));
    // The two spans of a call usually arrive at about the same time.
    indexes.sort_by_key(|index| (sources[*index].block.is_none(), sources[*index].key()));

    // A span that was sent again can have a record in each epoch. The earliest one counts.
    let starts = Vec::from_iter(
        indexes
            .iter()
            .flat_map(|index| starts_by_epoch(query, &sources[*index])),
    );
    let may_be_repeated = |(epoch, own): &(Epoch, TimeRange)| {
        let mut others = starts.iter();
        others.any(|(other_epoch, other)| other_epoch < epoch && other.overlaps(own.start, own.end))
    };
    indexes.retain(|index| !starts_by_epoch(query, &sources[*index]).iter().any(may_be_repeated));

    let mut pieces = Vec::new();
    while !indexes.is_empty() {
        let length = fitting_prefix_len(indexes.iter().map(span_count), max_spans);
        let sources = Vec::from_iter(indexes.drain(..length));
        let spans = sources.iter().map(span_count).sum();
        pieces.push(TracePiece { sources, spans });
    }
    pieces
}

/// Returns the epochs of a source, each with the range in which its spans start.
fn starts_by_epoch(query: &LeafQuery, source: &BatchSource) -> Vec<(Epoch, TimeRange)> {
    if let Some(block) = &source.block {
        return vec![(block.epoch(), block.summary.starts())];
    }
    let mut by_epoch: BTreeMap<Epoch, TimeRange> = BTreeMap::new();
    for head in query.heads() {
        let starts = TimeRange::new(UnixNanos(head.min_start), UnixNanos(head.max_start));
        let known = by_epoch.entry(head.batch.epoch).or_insert(starts);
        *known = known.hull(starts);
    }
    by_epoch.into_iter().collect()
}
