//! Splits a trace that does not fit into memory into pieces: see [`common_plan::query::traces::PartialSummary`].
//!
//! A piece is a range of start times and span ids, and not a block. So all records of a span are in the same piece, and
//! most spans are in the piece of their parent.

use super::load::NODE_FIELDS;
use super::rows::{RowLocation, TraceRows};
use crate::leaf::query::LeafQuery;
use common_model::ids::SpanId;
use common_plan::contract::QueryContext;
use common_plan::query::SpanField;
use common_plan::query::traces::{CompiledTraceQuery, SpanNode, TraceSpanTable};
use common_plan::schedule::wait_for_room;
use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::{Bound, RangeBounds as _};
use vtstorage_disk::error::StorageError;

/// The typical size of a column value in a table.
const CELL_BYTES: usize = 64;

/// The boundaries of pieces are chosen from about this many sampled spans per piece.
const SAMPLES_PER_PIECE: usize = 64;

/// How many spans a query can evaluate at once.
#[derive(Clone, Copy)]
pub(super) struct PieceBudget {
    /// The size of a piece, and of a batch of several traces. Several threads may each hold one.
    pub(super) piece_spans: usize,
    /// A trace with more spans is evaluated in pieces.
    pub(super) whole_spans: usize,
    /// The memory for the span ids of a trace.
    id_bytes: usize,
}

impl PieceBudget {
    /// Returns `None` if the plan requires whole traces.
    pub(super) fn new(context: &QueryContext, compiled: &CompiledTraceQuery) -> Option<Self> {
        context.trace_limit()?;
        let span_bytes = TraceSpanTable::SPAN_BYTES + size_of::<u32>() + compiled.columns().len() * CELL_BYTES;
        let spans = context.memory_limit() / span_bytes;
        let piece_spans = (spans / 8).max(1);
        Some(Self {
            piece_spans,
            // Pieces that can change the result are a last resort.
            whole_spans: if compiled.crosses_pieces() {
                spans / 2
            } else {
                piece_spans
            },
            id_bytes: (context.memory_limit() / 4).max(size_of::<SpanId>()),
        })
    }
}

/// The order of spans in a trace, without the fields that rarely matter.
type SpanKey = (u64, SpanId);

/// The keys of the spans of one piece.
pub(super) type PieceRange = (Bound<SpanKey>, Bound<SpanKey>);

fn span_key(node: &SpanNode) -> SpanKey {
    (node.start, node.span_id)
}

/// The division of one trace into pieces.
pub(super) struct TracePieces<'r> {
    rows: &'r TraceRows,
    /// The first key of each piece except the first.
    boundaries: Vec<SpanKey>,
    /// The lowest and the highest key in each part of `rows`.
    part_keys: Vec<Option<(SpanKey, SpanKey)>>,
    /// The root, the span that starts first and the span that ends last.
    pub(super) anchors: TraceRows,
}

impl<'r> TracePieces<'r> {
    pub(super) fn plan(query: &LeafQuery, rows: &'r TraceRows, budget: PieceBudget) -> Result<Self, StorageError> {
        let stride = budget.piece_spans.div_ceil(SAMPLES_PER_PIECE);
        let mut samples = Vec::new();
        let mut visited: usize = 0;
        let mut part_keys: Vec<Option<(SpanKey, SpanKey)>> = vec![None; rows.parts.len()];
        let mut root = None;
        let mut first = None;
        let mut last = None;
        rows.for_each_node(query, &NODE_FIELDS, |location, node| {
            let key = span_key(&node);
            if visited.is_multiple_of(stride) {
                samples.push(key);
            }
            visited += 1;
            if let Some(keys) = part_keys.get_mut(location.part) {
                *keys = Some(keys.map_or((key, key), |(low, high)| (low.min(key), high.max(key))));
            }
            // Of two records of a span, a table keeps the longer one.
            let order = (key, node.kind, node.name_hash, Reverse(node.duration));
            if node.parent.is_zero() {
                keep_least(&mut root, order, location);
            }
            keep_least(&mut first, order, location);
            keep_least(&mut last, Reverse(node.start.saturating_add(node.duration)), location);
        })?;
        samples.sort_unstable();
        let samples_per_piece = (budget.piece_spans / stride).max(1);
        let mut boundaries: Vec<SpanKey> = samples.into_iter().step_by(samples_per_piece).skip(1).collect();
        boundaries.dedup();
        let anchors = root.into_iter().chain(first).map(|(_, location)| location);
        let anchors = anchors.chain(last.map(|(_, location)| location));
        Ok(Self {
            rows,
            boundaries,
            part_keys,
            anchors: rows.subset(anchors.collect()),
        })
    }

    /// Returns the pieces in the order of the trace.
    pub(super) fn ranges(&self) -> impl Iterator<Item = PieceRange> + '_ {
        let boundaries = || self.boundaries.iter().copied();
        let starts = std::iter::once(Bound::Unbounded).chain(boundaries().map(Bound::Included));
        starts.zip(boundaries().map(Bound::Excluded).chain([Bound::Unbounded]))
    }

    /// Returns the rows of one piece.
    pub(super) fn rows_in(&self, query: &LeafQuery, piece: PieceRange) -> Result<TraceRows, StorageError> {
        let (start, end) = piece;
        let overlaps = |(low, high): (SpanKey, SpanKey)| {
            (start, Bound::Unbounded).contains(&high) && (Bound::Unbounded, end).contains(&low)
        };
        let mut locations = Vec::new();
        for (part, keys) in self.part_keys.iter().enumerate() {
            if keys.is_some_and(overlaps) {
                let nodes = self.rows.nodes(query, part, &[SpanField::Start, SpanField::SpanId])?;
                let in_piece = nodes.filter(|(_, node)| piece.contains(&span_key(node)));
                locations.extend(in_piece.map(|(location, _)| location));
            }
        }
        Ok(self.rows.subset(locations))
    }
}

fn keep_least<K: Ord>(least: &mut Option<(K, RowLocation)>, key: K, location: RowLocation) {
    if least.as_ref().is_none_or(|(known, _)| key < *known) {
        *least = Some((key, location));
    }
}

/// Returns the parent ids that no span of a trace has, and true unless there are too many to return them all. If the
/// span ids do not fit into memory, each pass over the trace examines a share of them.
pub(super) fn find_missing_parents(
    query: &LeafQuery,
    rows: &TraceRows,
    budget: PieceBudget,
) -> Result<(HashSet<SpanId>, bool), StorageError> {
    let bytes = rows.span_count() * size_of::<SpanId>();
    let passes = bytes.div_ceil(budget.id_bytes).max(1);
    let memory = query.context.scoped();
    wait_for_room(bytes / passes)?;
    memory.reserve(bytes / passes, "summarising traces")?;
    // A hash set needs up to twice the size of its entries.
    let max_missing = budget.id_bytes / (2 * size_of::<SpanId>());
    let mut missing = HashSet::new();
    let mut is_complete = true;
    for pass in 0..passes as u64 {
        let is_in_pass = |id: SpanId| passes == 1 || xxhash_rust::xxh3::xxh3_64(&id.0) % passes as u64 == pass;
        let number = |id: SpanId| u64::from_be_bytes(id.0);
        let mut ids = Vec::with_capacity(rows.span_count() / passes);
        rows.for_each_node(query, &[SpanField::SpanId], |_, node| {
            if is_in_pass(node.span_id) {
                ids.push(number(node.span_id));
            }
        })?;
        ids.sort_unstable();
        rows.for_each_node(query, &[SpanField::ParentSpanId], |_, SpanNode { parent, .. }| {
            if parent.is_zero() || !is_in_pass(parent) || ids.binary_search(&number(parent)).is_ok() {
                return;
            }
            if missing.len() < max_missing {
                missing.insert(parent);
            } else {
                is_complete &= missing.contains(&parent);
            }
        })?;
    }
    Ok((missing, is_complete))
}
