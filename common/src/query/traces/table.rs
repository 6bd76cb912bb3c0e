//! The spans of some traces, as far as a [`TraceProgram`](super::TraceProgram) asks for them.

use crate::ids::SpanId;
use crate::span::Span;
use crate::value::AttrValue;
use std::cmp::Reverse;
use std::ops::Range;

/// A span's place in its trace, and what tells it apart from others.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct SpanNode {
    /// The trace's number among those that are judged together
    pub trace: u32,
    pub span_id: SpanId,
    /// Zeros where it names none
    pub parent: SpanId,
    /// In nanoseconds
    pub start: u64,
    /// In nanoseconds
    pub duration: u64,
    pub kind: i32,
    /// [`SpanNode::name_of`]
    pub name: u64,
    /// For which of the program's filters, the first being the lowest bit, the span holds
    pub marks: u64,
}

impl SpanNode {
    /// What stands for a name.
    pub fn name_of(name: &[u8]) -> u64 {
        xxhash_rust::xxh3::xxh3_64(name)
    }

    /// Without marks.
    pub fn of(span: &Span, trace: u32) -> Self {
        Self {
            trace,
            span_id: span.span_id,
            parent: span.parent_span_id.unwrap_or_default(),
            start: span.start.0,
            duration: span.duration_nanos(),
            kind: span.kind.0,
            name: Self::name_of(span.name.as_bytes()),
            marks: 0,
        }
    }

    /// The order of spans, and what repeated ones have in common.
    fn identity(&self) -> (u32, u64, SpanId, i32, u64) {
        (self.trace, self.start, self.span_id, self.kind, self.name)
    }
}

/// Spans of some traces, each of which is there whole.
#[derive(Clone, Debug, Default)]
pub struct SpanTable {
    nodes: Vec<SpanNode>,
    /// For each column the values with the numbers of their spans, ascending
    cells: Vec<Vec<(u32, AttrValue)>>,
    /// The numbers of the spans that groups do not count, ascending
    excluded: Vec<Range<u32>>,
}

impl SpanTable {
    /// What each span takes without the values of columns.
    pub const SPAN_BYTES: usize = size_of::<SpanNode>();

    /// With so many columns.
    pub fn new(columns: usize) -> Self {
        Self {
            nodes: Vec::new(),
            cells: vec![Vec::new(); columns],
            excluded: Vec::new(),
        }
    }

    /// The number of spans, repeated ones included; the number of the next one.
    pub fn len(&self) -> u32 {
        self.nodes.len() as u32
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub fn push(&mut self, node: SpanNode) {
        self.nodes.push(node);
    }

    /// Notes that a filter of the program holds for a span.
    pub fn mark(&mut self, span: u32, filter: usize) {
        if let Some(node) = self.nodes.get_mut(span as usize) {
            node.marks |= 1 << (filter % 64);
        }
    }

    /// Adds a value of a column: for one span after the other.
    pub fn add_cell(&mut self, column: usize, span: u32, value: AttrValue) {
        if let Some(cells) = self.cells.get_mut(column) {
            debug_assert!(
                cells.last().is_none_or(|(last, _)| *last <= span),
                "in the order of spans"
            );
            cells.push((span, value));
        }
    }

    /// Conditions still see these spans, but groups do not count them. A store that works in slices judges a trace once for each
    /// slice, and must count each span in only one. Ranges are given in ascending order.
    pub fn exclude_from_groups(&mut self, spans: Range<u32>) {
        self.excluded.push(spans);
    }

    /// About how much memory the values of columns take.
    pub fn cell_bytes(&self) -> usize {
        let cells = self.cells.iter().flatten();
        cells.map(|(_, value)| 4 + value.memory_bytes()).sum()
    }

    /// Calls `judge` with the number and the spans of each trace that has any.
    ///
    /// # Errors
    /// The first of `judge`.
    pub fn each_trace<E>(&self, mut judge: impl FnMut(u32, TraceSpans<'_>) -> Result<(), E>) -> Result<(), E> {
        let identity = |number: u32| self.node(number).identity();
        let mut order: Vec<u32> = (0..self.len()).collect();
        // Spans of a block come in order: then this only looks. Records of one span that were stored under two epochs are both here,
        // and the one that ended last counts.
        order.sort_by_key(|number| (identity(*number), Reverse(self.node(*number).duration)));
        order.dedup_by_key(|number| identity(*number));
        for numbers in order.chunk_by(|a, b| self.node(*a).trace == self.node(*b).trace) {
            let trace = numbers.first().map_or(0, |first| self.node(*first).trace);
            judge(trace, TraceSpans { table: self, numbers })?;
        }
        Ok(())
    }

    fn node(&self, number: u32) -> SpanNode {
        self.nodes.get(number as usize).copied().unwrap_or_default()
    }
}

/// The spans of one trace in order, without repeated ones.
#[derive(Clone, Copy, Debug)]
pub struct TraceSpans<'t> {
    table: &'t SpanTable,
    numbers: &'t [u32],
}

impl TraceSpans<'_> {
    pub(super) fn len(&self) -> u32 {
        self.numbers.len() as u32
    }

    /// The span in place `span`.
    pub(super) fn node(&self, span: u32) -> SpanNode {
        self.table.node(self.number(span))
    }

    /// See [`SpanTable::exclude_from_groups`].
    pub(super) fn is_excluded_from_groups(&self, span: u32) -> bool {
        let number = self.number(span);
        let excluded = &self.table.excluded;
        let next = excluded.partition_point(|spans| spans.end <= number);
        excluded.get(next).is_some_and(|spans| spans.contains(&number))
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = SpanNode> + '_ {
        self.numbers.iter().map(|number| self.table.node(*number))
    }

    /// What the span in place `span` has in a column.
    pub(super) fn cells(&self, column: usize, span: u32) -> impl Iterator<Item = &AttrValue> {
        let number = self.number(span);
        let cells = self.table.cells.get(column).map_or(&[][..], Vec::as_slice);
        let first = cells.partition_point(|(of, _)| *of < number);
        let cells = cells.get(first..).unwrap_or_default().iter();
        cells.take_while(move |(of, _)| *of == number).map(|(_, value)| value)
    }

    fn number(&self, span: u32) -> u32 {
        self.numbers.get(span as usize).copied().unwrap_or(u32::MAX)
    }
}
