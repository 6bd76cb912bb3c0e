//! Finds the *open* traces of a search: those whose fragments suggest that another one is missing.

use super::{FragmentSearch, MEMORY_PURPOSE, TraceFragment};
use crate::leaf::fanout::map_in_parallel;
use common_model::ids::SpanId;
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::query::graph::DATABASE_SYSTEM_KEYS;
use common_plan::query::{Column, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RankedRows, RowSet, RowSource};

/// A trace with more spans counts as open, because looking it up is cheaper than reading their ids.
const MAX_CHECKED_SPANS: usize = 64;

#[derive(Clone, Copy, Default)]
struct SpanRelations {
    trace: u32,
    id: SpanId,
    /// All zeros for a root span.
    parent: SpanId,
    /// True for a client or producer span that calls no database.
    expects_child: bool,
}

impl FragmentSearch {
    /// Returns those of the traces with these `numbers` in which a span lacks its parent, or a client its child.
    pub(super) fn open_traces(&self, mut numbers: Vec<u32>) -> Result<Vec<u32>, StorageError> {
        let mut span_counts = vec![0; self.traces.ids.len()];
        let in_blocks = self.blocks.values().flat_map(|found| &found.fragments);
        for fragment in in_blocks.chain(&self.in_heads) {
            span_counts[fragment.trace as usize] += fragment.rows.len();
        }
        let mut is_checked = vec![false; span_counts.len()];
        let mut checked_spans = 0;
        for trace in numbers.iter().map(|trace| *trace as usize) {
            if span_counts[trace] <= MAX_CHECKED_SPANS {
                is_checked[trace] = true;
                checked_spans += span_counts[trace];
            }
        }
        let memory = self.query.context.scoped();
        match memory.reserve(2 * checked_spans * size_of::<SpanRelations>(), MEMORY_PURPOSE) {
            Err(QueryError::OverBudget { .. }) => return Ok(numbers),
            reserved => reserved?,
        }

        let mut spans = self.load_relations(&is_checked)?;
        spans.sort_by_key(|span| span.trace);
        let mut is_open = vec![true; span_counts.len()];
        for trace in spans.chunk_by(|a, b| a.trace == b.trace) {
            is_open[trace[0].trace as usize] = trace.iter().any(|span| span.lacks_relative(trace));
        }
        numbers.retain(|trace| is_open[*trace as usize]);
        Ok(numbers)
    }

    /// Reads the spans of the traces for whose numbers `is_checked` is true.
    fn load_relations(&self, is_checked: &[bool]) -> Result<Vec<SpanRelations>, StorageError> {
        let mut blocks = Vec::new();
        for found in self.blocks.values() {
            let mut fragments = found.fragments.clone();
            fragments.retain(|fragment| is_checked[fragment.trace as usize]);
            if !fragments.is_empty() {
                blocks.push((found.block.clone(), fragments));
            }
        }
        let query = self.query.clone();
        let in_blocks = map_in_parallel(&self.query, blocks, move |(block, fragments)| {
            query.read_unrestricted_block(&block, |rows| SpanRelations::load(rows, &fragments))
        })?;
        let mut spans = in_blocks.concat();
        for head in self.query.heads() {
            let mut fragments = Vec::new();
            for (index, row) in (0..).zip(&head.batch.rows) {
                if let Some(trace) = self.traces.number(&row.trace_id, row.hash)
                    && is_checked[trace as usize]
                    && self.query.is_in_extent(head.batch.epoch, row.hash)
                {
                    TraceFragment::append_row(&mut fragments, trace, index);
                }
            }
            if !fragments.is_empty() {
                let mut rows = self.query.unrestricted_head_rows(head)?;
                spans.extend(SpanRelations::load(&mut rows, &fragments)?);
            }
        }
        Ok(spans)
    }
}

impl SpanRelations {
    fn lacks_relative(&self, trace: &[Self]) -> bool {
        let lacks_parent = !self.parent.is_zero() && trace.iter().all(|other| other.id != self.parent);
        lacks_parent || (self.expects_child && trace.iter().all(|other| other.parent != self.id))
    }

    fn load(source: &mut dyn RowSource, fragments: &[TraceFragment]) -> Result<Vec<Self>, StorageError> {
        let mut selected = RowSet::empty(source.row_count());
        for fragment in fragments {
            selected.insert_range(fragment.rows.clone());
        }
        let mut spans = vec![Self::default(); selected.count() as usize];
        let selected = RankedRows::new(selected);
        for fragment in fragments {
            for position in fragment.rows.clone().filter_map(|row| selected.rank(row)) {
                spans[position].trace = fragment.trace;
            }
        }
        let mut read = |column: Column, set: fn(&mut Self, &LoadedValues, usize)| {
            if let Some(LoadedColumn { rows, values }) = source.load(&column, selected.rows())? {
                for (index, row) in rows.row_numbers(values.len()).enumerate() {
                    if let Some(position) = selected.rank(row) {
                        set(&mut spans[position], &values, index);
                    }
                }
            }
            Ok::<(), StorageError>(())
        };
        read(Column::Field(SpanField::SpanId), |span, ids, index| {
            span.id = span_id(ids, index);
        })?;
        read(Column::Field(SpanField::ParentSpanId), |span, ids, index| {
            span.parent = span_id(ids, index);
        })?;
        read(Column::Field(SpanField::Kind), |span, kinds, index| {
            let kind = kinds.int(index).map(|kind| SpanKind(kind as i32));
            span.expects_child = matches!(kind, Some(SpanKind::CLIENT | SpanKind::PRODUCER));
        })?;
        for key in DATABASE_SYSTEM_KEYS {
            read(Column::span(key), |span, systems, index| {
                span.expects_child &= systems.string(index).is_none_or(<[u8]>::is_empty);
            })?;
        }
        Ok(spans)
    }
}

fn span_id(values: &LoadedValues, index: usize) -> SpanId {
    match values {
        LoadedValues::SpanIds(ids) => ids.get(index).copied().unwrap_or_default(),
        _ => SpanId::default(),
    }
}
