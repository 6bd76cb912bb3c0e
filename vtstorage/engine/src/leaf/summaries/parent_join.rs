//! Rules out the traces in which no span of one kind has a parent of another kind. It joins parent ids with span ids, so
//! it also works for traces that are split over several blocks, and for spans that have the same id.

use super::locate::{TracePart, visible_rows};
use super::table::TraceTable;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::query::traces::{RelationMode, SpanRelation, SpanSelector, SpanSetStage, candidate_filter};
use common_plan::query::{Column, Predicate, SpanField, SpanFilter};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The size of the filter of parent ids. Collisions only keep traces that the full evaluation then rejects.
const BITS_PER_TRACE: usize = 256;

pub(super) struct ParentJoin {
    by_parent_id: JoinSides,
    /// A server span may be the child of the client span [with its own id](common_model::span::parents).
    by_shared_id: JoinSides,
}

struct JoinSides {
    parents: RowFilter,
    children: RowFilter,
    /// The field of a child that has the id of its parent.
    reference: SpanField,
}

/// A set of numbers that several threads add to. Numbers beyond its size wrap around.
struct SharedBits(Vec<AtomicU64>);

impl SharedBits {
    fn new(size: usize) -> Self {
        Self((0..=size / 64).map(|_| AtomicU64::new(0)).collect())
    }

    fn word(&self, number: u64) -> &AtomicU64 {
        &self.0[(number / 64) as usize % self.0.len()]
    }

    fn insert(&self, number: u64) {
        self.word(number).fetch_or(1 << (number % 64), Ordering::Relaxed);
    }

    fn contains(&self, number: u64) -> bool {
        self.word(number).load(Ordering::Relaxed) >> (number % 64) & 1 != 0
    }
}

struct JoinState {
    parent_hashes: SharedBits,
    traces_with_parents: SharedBits,
    joined_traces: SharedBits,
}

/// One of the two passes over the parts of the traces in a source.
type JoinPass = fn(&ParentJoin, &JoinState, &LeafQuery, &mut dyn RowSource, &[TracePart]) -> Result<(), StorageError>;

impl ParentJoin {
    /// Returns `None` unless the only selector relates parents and children, each given by a filter.
    pub(super) fn new(stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let mut selectors = stages.iter().filter(|stage| matches!(stage, SpanSetStage::Select(_)));
        let (Some(SpanSetStage::Select(SpanSelector::Related { relation, mode, sides })), None) =
            (selectors.next(), selectors.next())
        else {
            return Ok(None);
        };
        let (parents, children) = match (relation, &**sides) {
            _ if *mode == RelationMode::Unrelated => return Ok(None),
            (SpanRelation::Child, (SpanSelector::Spans(left), SpanSelector::Spans(right))) => (left, right),
            (SpanRelation::Parent, (SpanSelector::Spans(left), SpanSelector::Spans(right))) => (right, left),
            _ => return Ok(None),
        };
        let [parents, children] = [parents, children].map(|filter| candidate_filter(filter, &[]));
        let has_kind = |kind: SpanKind| {
            let kind = kind.0.into();
            SpanFilter::Test(Column::Field(SpanField::Kind), Predicate::Int { min: kind, max: kind })
        };
        Ok(Some(Self {
            by_parent_id: JoinSides {
                parents: RowFilter::compile(&parents)?,
                children: RowFilter::compile(&children)?,
                reference: SpanField::ParentSpanId,
            },
            by_shared_id: JoinSides {
                parents: RowFilter::compile(&parents.and(has_kind(SpanKind::CLIENT)))?,
                children: RowFilter::compile(&children.and(has_kind(SpanKind::SERVER)))?,
                reference: SpanField::SpanId,
            },
        }))
    }

    /// Returns the traces of the table that may have such a pair of spans.
    pub(super) fn survivors(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        table: &TraceTable,
    ) -> Result<RowSet, StorageError> {
        let trace_count = table.traces.ids.len();
        let filter_bits = table.remaining.count() as usize * BITS_PER_TRACE;
        let memory = query.context.scoped();
        memory.reserve(filter_bits / 8, "joining spans with their parents")?;
        let state = Arc::new(JoinState {
            parent_hashes: SharedBits::new(filter_bits),
            traces_with_parents: SharedBits::new(trace_count),
            joined_traces: SharedBits::new(trace_count),
        });
        let passes: [JoinPass; 2] = [Self::add_parents, Self::find_children];
        for pass in passes {
            let (join, state) = (self.clone(), state.clone());
            table.map_sources(query, move |query, found, _| {
                found.read(query, |source| pass(&join, &state, query, source, &found.parts))
            })?;
        }
        let remaining = table.remaining.iter();
        Ok(table.set_of(remaining.filter(|trace| state.joined_traces.contains((*trace).into()))))
    }

    fn add_parents(
        &self,
        state: &JoinState,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        parts: &[TracePart],
    ) -> Result<(), StorageError> {
        for (salt, sides) in self.joins() {
            for (trace, hash) in id_hashes(query, source, parts, &sides.parents, SpanField::SpanId)? {
                state.parent_hashes.insert(hash ^ salt);
                state.traces_with_parents.insert(trace);
            }
        }
        Ok(())
    }

    fn find_children(
        &self,
        state: &JoinState,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        parts: &[TracePart],
    ) -> Result<(), StorageError> {
        let mut parts = parts.to_vec();
        parts.retain(|part| state.traces_with_parents.contains(part.trace.into()));
        for (salt, sides) in self.joins() {
            for (trace, hash) in id_hashes(query, source, &parts, &sides.children, sides.reference)? {
                if state.parent_hashes.contains(hash ^ salt) {
                    state.joined_traces.insert(trace);
                }
            }
        }
        Ok(())
    }

    /// Returns each join with a number that keeps its hashes apart. A span would otherwise match its own id.
    fn joins(&self) -> [(u64, &JoinSides); 2] {
        [(0, &self.by_parent_id), (1, &self.by_shared_id)]
    }
}

/// For each row of `parts` that matches and has the id `field`, returns its trace and a hash of the trace and the id.
fn id_hashes(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    parts: &[TracePart],
    filter: &RowFilter,
    field: SpanField,
) -> Result<Vec<(u64, u64)>, StorageError> {
    let candidates = visible_rows(source, parts);
    let matching = filter.filter_candidates(source, query.tenant(), candidates)?;
    let Some(LoadedColumn {
        rows,
        values: LoadedValues::SpanIds(ids),
    }) = source.load(&Column::Field(field), &matching)?
    else {
        return Ok(Vec::new());
    };
    let mut parts = parts.iter().peekable();
    let mut hashes = Vec::new();
    for (row, id) in rows
        .row_numbers(ids.len())
        .zip(&ids)
        .filter(|(row, _)| matching.contains(*row))
    {
        while parts.next_if(|part| part.rows.end <= row).is_some() {}
        let trace = parts.peek().map(|part| u64::from(part.trace));
        hashes.extend(trace.map(|trace| (trace, xxh3_64_with_seed(&id.0, trace))));
    }
    Ok(hashes)
}
