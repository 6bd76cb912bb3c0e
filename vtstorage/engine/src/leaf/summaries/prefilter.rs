//! Rules out candidates block by block, before their spans are joined and evaluated.
//!
//! A trace that is in a single block is tested by [`StructuralFilter`]. For a trace that is split over several blocks,
//! each block reports which of the required spans its part contains. Each part also reports its earliest start and
//! latest end, which give the duration of the trace. Its number of rows is known without any read.

use super::load::{self, TraceRowRuns};
use super::locate::{BlockTraceParts, TracePart};
use super::parent_join::ParentJoin;
use super::structural::StructuralFilter;
use crate::leaf::fanout;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::eval::{ColumnValue, CompiledFilter, matches};
use common_plan::query::traces::{
    RelationMode, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, candidate_filter,
};
use common_plan::query::{Column, ColumnAccess, CompareOp, SpanExpr, SpanFilter, TraceField};
use parking_lot::Mutex;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{RowSet, RowSource as _};

/// Necessary conditions for a trace to match.
pub(super) struct TracePrefilter {
    /// Tests the traces that remain after `structural`, which is cheaper but cannot relate spans in different blocks.
    parent_join: Option<Arc<ParentJoin>>,
    structural: Option<StructuralFilter>,
    /// Each filter must match some span of the trace. Each has one bit in [`TraceEvidence::seen_spans`].
    required_spans: Vec<RowFilter>,
    /// Conditions that the duration of the trace must all satisfy.
    duration_conditions: Vec<CompiledFilter>,
    /// A trace with fewer rows cannot match.
    min_spans: usize,
}

/// The facts collected from one or more parts of a trace.
#[derive(Clone, Copy)]
struct TraceEvidence {
    /// A bitmask of the required spans that were seen.
    seen_spans: u32,
    start: u64,
    end: u64,
    /// True if the trace has only one part, and that part fails the structural conditions.
    is_ruled_out: bool,
    /// True if a part was not examined, so that the trace must be evaluated in full.
    is_incomplete: bool,
}

impl TraceEvidence {
    const EMPTY: Self = Self {
        seen_spans: 0,
        start: u64::MAX,
        end: 0,
        is_ruled_out: false,
        is_incomplete: false,
    };

    const INCOMPLETE: Self = Self {
        is_incomplete: true,
        ..Self::EMPTY
    };

    fn merge(&mut self, other: Self) {
        self.seen_spans |= other.seen_spans;
        self.start = self.start.min(other.start);
        self.end = self.end.max(other.end);
        self.is_ruled_out |= other.is_ruled_out;
        self.is_incomplete |= other.is_incomplete;
    }
}

impl ColumnAccess for TraceEvidence {
    fn any_value(&self, _: &Column, _: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        false
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        let duration = ColumnValue::Duration(self.end.saturating_sub(self.start));
        (field == TraceField::Duration).then(|| duration.to_value())
    }
}

impl TracePrefilter {
    /// Returns `None` if a prefilter could not rule out any trace. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let mut required = vec![filter];
        add_required_by_stages(stages, &mut required);
        let parent_join = ParentJoin::new(stages)?.map(Arc::new);
        let structural = StructuralFilter::new(filter, stages)?;

        let mut required_spans = Vec::new();
        if structural.is_some() {
            for condition in other_required_spans(filter, stages).take(u32::BITS as usize) {
                required_spans.push(RowFilter::compile(&condition)?);
            }
        }

        let mut duration_conditions = Vec::new();
        for filter in required {
            add_duration_conditions(filter, &mut duration_conditions)?;
        }
        let min_spans = stages.iter().filter_map(min_span_count).max().unwrap_or(0);
        let is_useful = structural.is_some() || !duration_conditions.is_empty() || min_spans > 1;
        Ok(is_useful.then_some(Self {
            parent_join,
            structural,
            required_spans,
            duration_conditions,
            min_spans,
        }))
    }

    /// Returns for each trace whether it may still match. `is_in_heads` has one entry per trace, and traces with spans
    /// in a head are always kept.
    pub(super) fn survivors(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        blocks: &Arc<Vec<BlockTraceParts>>,
        is_in_heads: &[bool],
    ) -> Result<Vec<bool>, StorageError> {
        let mut row_counts = vec![0; is_in_heads.len()];
        for part in blocks.iter().flat_map(|block| &block.parts) {
            if let Some(count) = row_counts.get_mut(part.trace as usize) {
                *count += part.rows.len();
            }
        }
        let counts = row_counts.into_iter().zip(is_in_heads);
        let mut is_kept: Vec<bool> = counts
            .map(|(rows, in_heads)| *in_heads || rows >= self.min_spans)
            .collect();
        if self.structural.is_some() || !self.duration_conditions.is_empty() {
            for (is_kept, evidence) in is_kept.iter_mut().zip(self.read_evidence(query, blocks, is_in_heads)?) {
                *is_kept &= self.may_match(&evidence);
            }
        }
        if let Some(join) = &self.parent_join {
            let is_undecided = |part: &TracePart| is_kept[part.trace as usize] && !is_in_heads[part.trace as usize];
            let undecided = blocks.iter().filter_map(|BlockTraceParts { block, parts }| {
                let parts: Vec<TracePart> = parts.iter().filter(|part| is_undecided(part)).cloned().collect();
                let block = block.clone();
                (!parts.is_empty()).then_some(BlockTraceParts { block, parts })
            });
            let joined = join.survivors(query, &Arc::new(undecided.collect()), is_in_heads.len())?;
            for ((is_kept, is_joined), in_heads) in is_kept.iter_mut().zip(joined).zip(is_in_heads) {
                *is_kept &= is_joined || *in_heads;
            }
        }
        Ok(is_kept)
    }

    fn read_evidence(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        blocks: &Arc<Vec<BlockTraceParts>>,
        is_in_heads: &[bool],
    ) -> Result<Vec<TraceEvidence>, StorageError> {
        let mut part_counts: Vec<u8> = is_in_heads.iter().map(|in_heads| u8::from(*in_heads)).collect();
        for part in blocks.iter().flat_map(|block| &block.parts) {
            if let Some(count) = part_counts.get_mut(part.trace as usize) {
                *count = count.saturating_add(1);
            }
        }
        let initial = |in_heads: &bool| TraceEvidence {
            is_incomplete: *in_heads,
            ..TraceEvidence::EMPTY
        };
        let evidence = Arc::new(Mutex::new(is_in_heads.iter().map(initial).collect::<Vec<_>>()));

        let prefilter = self.clone();
        let shared_query = query.clone();
        let shared_blocks = blocks.clone();
        let shared_evidence = evidence.clone();
        fanout::for_each(&query.pool, query.pool.threads(), blocks.len(), move |index| {
            let query = &shared_query;
            let Some(BlockTraceParts { block, parts }) = shared_blocks.get(index) else {
                return Ok(ControlFlow::Break(()));
            };
            // This reads whole columns, which is not worth it for a few traces. An unreadable block yields no evidence
            // either.
            let mut found = Vec::new();
            if parts.len() >= query.index.lookups_per_block_scan() {
                found =
                    query.read_unrestricted_block(block, |rows| prefilter.examine(query, rows, parts, &part_counts))?;
            }
            found.resize(parts.len(), TraceEvidence::INCOMPLETE);
            let mut all_evidence = shared_evidence.lock();
            for (part, found) in parts.iter().zip(found) {
                if let Some(evidence) = all_evidence.get_mut(part.trace as usize) {
                    evidence.merge(found);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let evidence = std::mem::take(&mut *evidence.lock());
        Ok(evidence)
    }

    fn may_match(&self, evidence: &TraceEvidence) -> bool {
        if evidence.is_incomplete {
            return true;
        }
        !evidence.is_ruled_out
            && evidence.seen_spans.trailing_ones() as usize >= self.required_spans.len()
            && self
                .duration_conditions
                .iter()
                .all(|condition| matches(condition, evidence))
    }

    /// Returns the evidence of each part in a block. `part_counts` holds the number of parts of each trace.
    fn examine(
        &self,
        query: &LeafQuery,
        rows: &mut BlockRows<'_>,
        parts: &[TracePart],
        part_counts: &[u8],
    ) -> Result<Vec<TraceEvidence>, StorageError> {
        let mut evidence = vec![TraceEvidence::EMPTY; parts.len()];
        if !self.duration_conditions.is_empty() {
            let runs: TraceRowRuns = parts.iter().map(|part| part.rows.clone()).zip(0..).collect();
            for span in load::load_times(rows, &runs)? {
                if let Some(evidence) = evidence.get_mut(span.trace as usize) {
                    evidence.start = evidence.start.min(span.start);
                    evidence.end = evidence.end.max(span.start.saturating_add(span.duration));
                }
            }
        }
        let Some(structural) = &self.structural else {
            return Ok(evidence);
        };

        let is_whole = |part: &TracePart| part_counts.get(part.trace as usize) == Some(&1);
        let (whole, mut split): (Vec<_>, Vec<_>) =
            parts.iter().zip(&mut evidence).partition(|(part, _)| is_whole(part));
        if !whole.is_empty() {
            let traces: Vec<Range<u32>> = whole.iter().map(|(part, _)| part.rows.clone()).collect();
            let ruled_out = structural.rules_out(query, rows, &traces)?;
            for ((_, evidence), is_ruled_out) in whole.into_iter().zip(ruled_out) {
                evidence.is_ruled_out = is_ruled_out;
                // The structural filter has already checked the required spans.
                evidence.seen_spans = u32::MAX;
            }
        }
        if !split.is_empty() {
            let mut split_rows = RowSet::empty(rows.row_count());
            for (part, _) in &split {
                split_rows.insert_range(part.rows.clone());
            }
            for (bit, filter) in self.required_spans.iter().enumerate() {
                let matching = filter.filter_candidates(rows, query.tenant(), split_rows.clone())?;
                for (part, evidence) in &mut split {
                    evidence.seen_spans |= u32::from(matching.contains_any(&part.rows)) << bit;
                }
            }
        }
        Ok(evidence)
    }
}

/// Returns filters that must each match some span of a trace, except the one that every candidate is known to match.
fn other_required_spans<'q>(filter: &'q SpanFilter, stages: &'q [SpanSetStage]) -> impl Iterator<Item = SpanFilter> {
    let mut required = vec![filter];
    add_required_by_stages(stages, &mut required);
    let already_matched = candidate_filter(filter, stages);
    let conditions = required.into_iter().map(|filter| candidate_filter(filter, &[]));
    conditions.filter(move |condition| *condition != SpanFilter::All && *condition != already_matched)
}

/// Returns how many spans a set needs to pass a stage, if that compares their count with an integer.
fn min_span_count(stage: &SpanSetStage) -> Option<usize> {
    let SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, _),
        op,
        right: SpanSetScalar::Value(AttrValue::Int(count)),
    } = stage
    else {
        return None;
    };
    let count = usize::try_from(*count).ok()?;
    match op {
        CompareOp::Greater => count.checked_add(1),
        CompareOp::AtLeast | CompareOp::Equal => Some(count),
        CompareOp::Less | CompareOp::AtMost | CompareOp::NotEqual => None,
    }
}

/// Collects filters that must each match some span for any span set to remain after the stages.
fn add_required_by_stages<'q>(stages: &'q [SpanSetStage], required: &mut Vec<&'q SpanFilter>) {
    for stage in stages {
        if let SpanSetStage::Select(selector) = stage {
            add_required_by_selector(selector, required);
        }
    }
}

fn add_required_by_selector<'q>(selector: &'q SpanSelector, required: &mut Vec<&'q SpanFilter>) {
    match selector {
        SpanSelector::Spans(filter) => required.push(filter),
        SpanSelector::Stages(stages) => add_required_by_stages(stages, required),
        SpanSelector::Either(_) => {}
        SpanSelector::Related {
            mode: RelationMode::Unrelated,
            sides,
            ..
        } => add_required_by_selector(&sides.1, required),
        SpanSelector::Both(sides) | SpanSelector::Related { sides, .. } => {
            add_required_by_selector(&sides.0, required);
            add_required_by_selector(&sides.1, required);
        }
    }
}

/// Adds the conjuncts of `filter` that test the duration of the trace.
fn add_duration_conditions(filter: &SpanFilter, conditions: &mut Vec<CompiledFilter>) -> Result<(), QueryError> {
    match filter {
        SpanFilter::And(parts) => {
            for part in parts {
                add_duration_conditions(part, conditions)?;
            }
        }
        SpanFilter::Value(test) if matches!(test.0, SpanExpr::Trace(TraceField::Duration)) => {
            conditions.push(filter.compile()?)
        }
        _ => {}
    }
    Ok(())
}
