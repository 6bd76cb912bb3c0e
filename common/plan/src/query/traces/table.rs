//! The spans of a batch of traces, reduced to the data that a [`CompiledTraceQuery`](super::CompiledTraceQuery) needs.

use common_model::ids::SpanId;
use common_model::invariant::DebugUnwrap;
use common_model::span::dedup::SpanEnding;
use common_model::span::{Span, StatusCode};
use common_model::value::AttrValue;
use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

/// A span's position in its trace, and the fields that identify it.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct SpanNode {
    /// Index of the trace within the batch being evaluated.
    pub trace: u32,
    pub span_id: SpanId,
    /// All zeros if the span has no parent span id.
    pub parent: SpanId,
    /// In nanoseconds
    pub start: u64,
    /// In nanoseconds
    pub duration: u64,
    pub kind: i32,
    pub status: StatusCode,
    /// Hash of the span name: see [`SpanNode::hash_name`].
    pub name_hash: u64,
    /// A bit for each filter of the query that the span matches. The first filter is the lowest bit.
    pub filter_bits: u64,
}

impl SpanNode {
    /// Hashes a span name.
    pub fn hash_name(name: &[u8]) -> u64 {
        xxhash_rust::xxh3::xxh3_64(name)
    }

    /// Creates a node with no filter bits set.
    pub fn from_span(span: &Span, trace: u32) -> Self {
        Self {
            trace,
            span_id: span.span_id,
            parent: span.parent_span_id.unwrap_or_default(),
            start: span.start.0,
            duration: span.duration_nanos(),
            kind: span.kind.0,
            status: span.status_code,
            name_hash: Self::hash_name(span.name.as_bytes()),
            filter_bits: 0,
        }
    }

    fn ending(&self) -> SpanEnding {
        SpanEnding {
            duration: self.duration,
            status: self.status,
        }
    }

    /// Returns the sort key of the span. Duplicates have the same key.
    fn identity(&self) -> (u32, u64, SpanId, i32, u64) {
        (self.trace, self.start, self.span_id, self.kind, self.name_hash)
    }
}

/// The spans of a batch of complete traces.
#[derive(Clone, Debug, Default)]
pub struct TraceSpanTable {
    nodes: Vec<SpanNode>,
    /// For each column, its values with the row numbers of their spans, in ascending row order.
    cells: Vec<Vec<(u32, AttrValue)>>,
    /// The rows that aggregations do not count, in ascending order.
    excluded: Vec<Range<u32>>,
    /// For a piece of a trace, the parent ids that no span of the whole trace has.
    missing_parents: Option<Arc<HashSet<SpanId>>>,
}

impl TraceSpanTable {
    /// Memory usage per span, excluding column values.
    pub const SPAN_BYTES: usize = size_of::<SpanNode>();

    /// Creates an empty table with this many columns.
    pub fn new(columns: usize) -> Self {
        Self {
            nodes: Vec::new(),
            cells: vec![Vec::new(); columns],
            excluded: Vec::new(),
            missing_parents: None,
        }
    }

    /// Returns the number of spans including duplicates, which is also the next row number.
    pub fn len(&self) -> u32 {
        self.nodes.len() as u32
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub fn push(&mut self, node: SpanNode) {
        self.nodes.push(node);
    }

    /// Records that a span matches a filter of the query.
    pub fn set_filter_match(&mut self, span: u32, filter: usize) {
        if let Some(node) = self.nodes.get_mut(span as usize) {
            node.filter_bits |= 1 << (filter % 64);
        }
    }

    /// Adds a column value. Values must be added in row order.
    pub fn add_cell(&mut self, column: usize, span: u32, value: AttrValue) {
        if let Some(cells) = self.cells.get_mut(column) {
            debug_assert!(
                cells.last().is_none_or(|(last, _)| *last <= span),
                "in the order of spans"
            );
            cells.push((span, value));
        }
    }

    /// Excludes these spans from aggregations and summaries, while conditions still see them. A store that works in slices evaluates
    /// a trace once per slice, and must count each span in only one. Ranges must be given in ascending order.
    pub fn exclude_from_groups(&mut self, spans: Range<u32>) {
        self.excluded.push(spans);
    }

    /// Declares that the table holds a piece of a trace, so that only spans with these parent ids are orphans.
    pub fn set_missing_parents(&mut self, parents: Arc<HashSet<SpanId>>) {
        self.missing_parents = Some(parents);
    }

    /// Returns the approximate memory usage of the column values.
    pub fn cell_bytes(&self) -> usize {
        let cells = self.cells.iter().flatten();
        cells.map(|(_, value)| 4 + value.memory_bytes()).sum()
    }

    /// Calls `visit` with the index and the spans of each non-empty trace.
    ///
    /// # Errors
    /// Returns the first error from `visit`.
    pub fn for_each_trace<E>(&self, mut visit: impl FnMut(u32, TraceSpans<'_>) -> Result<(), E>) -> Result<(), E> {
        let identity = |row: u32| self.node(row).identity();
        let ending = |row: u32| self.node(row).ending();
        let mut order: Vec<u32> = (0..self.len()).collect();
        // The spans of a block arrive sorted, in which case the sort is a single pass. A span that was stored under two
        // epochs has both its records here, and the one that ended last wins.
        order.sort_by_key(|row| (identity(*row), Reverse(ending(*row))));
        order.dedup_by(|row, kept| identity(*row) == identity(*kept) && ending(*kept).supersedes(ending(*row)));
        for rows in order.chunk_by(|a, b| self.node(*a).trace == self.node(*b).trace) {
            let trace = rows.first().map_or(0, |first| self.node(*first).trace);
            visit(trace, TraceSpans { table: self, rows })?;
        }
        Ok(())
    }

    fn node(&self, row: u32) -> SpanNode {
        self.nodes.get(row as usize).copied().unwrap_or_default()
    }
}

/// The spans of one trace, sorted and deduplicated.
#[derive(Clone, Copy, Debug)]
pub struct TraceSpans<'t> {
    table: &'t TraceSpanTable,
    rows: &'t [u32],
}

impl TraceSpans<'_> {
    pub(super) fn len(&self) -> u32 {
        self.rows.len() as u32
    }

    /// Returns the span at index `span`.
    pub(super) fn node(&self, span: u32) -> SpanNode {
        self.table.node(self.row_number(span))
    }

    /// See [`TraceSpanTable::exclude_from_groups`].
    pub(super) fn is_excluded_from_groups(&self, span: u32) -> bool {
        let row = self.row_number(span);
        let excluded = &self.table.excluded;
        let next = excluded.partition_point(|spans| spans.end <= row);
        excluded.get(next).is_some_and(|spans| spans.contains(&row))
    }

    /// Returns the number of spans whose parent is not stored, without the excluded ones.
    pub(super) fn orphan_count(&self) -> u64 {
        let Some(missing) = &self.table.missing_parents else {
            let ids: HashSet<SpanId> = self.nodes().map(|node| node.span_id).collect();
            let is_orphan = |node: &SpanNode| !node.parent.is_zero() && !ids.contains(&node.parent);
            return self.nodes().filter(is_orphan).count() as u64;
        };
        let counted = (0..self.len()).filter(|span| !self.is_excluded_from_groups(*span));
        counted
            .filter(|span| missing.contains(&self.node(*span).parent))
            .count() as u64
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = SpanNode> + '_ {
        self.rows.iter().map(|row| self.table.node(*row))
    }

    /// Returns the values in a column of the span at index `span`.
    pub(super) fn cells(&self, column: usize, span: u32) -> impl Iterator<Item = &AttrValue> {
        let row = self.row_number(span);
        let cells = self.table.cells.get(column).map_or(&[][..], Vec::as_slice);
        let first = cells.partition_point(|(cell_row, _)| *cell_row < row);
        let cells = cells.get(first..).debug_unwrap_or_default().iter();
        cells
            .take_while(move |(cell_row, _)| *cell_row == row)
            .map(|(_, value)| value)
    }

    fn row_number(&self, span: u32) -> u32 {
        self.rows.get(span as usize).copied().unwrap_or(u32::MAX)
    }
}
