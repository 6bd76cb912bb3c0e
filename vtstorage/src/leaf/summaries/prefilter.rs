//! Rules candidates out block by block, before their spans are joined and judged.
//!
//! A trace that lies in one block is tested by [`Kinship`]. For a trace that is split over several, each block reports which of the
//! required spans its part has. Each part also reports its first start and last end, which give the duration of the trace.

use super::kinship::Kinship;
use super::load::{self, Runs};
use super::places::{BlockParts, TracePart};
use crate::engine::block::BlockRows;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::leaf::fanout;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::Query;
use common::contract::QueryError;
use common::query::eval::{ColumnValue, CompiledFilter, matches};
use common::query::traces::{Choice, Keep, Stage, candidates};
use common::query::{Cells, Column, Expr, Filter, TraceField};
use common::value::AttrValue;
use parking_lot::Mutex;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Necessary conditions for a trace to be found.
pub(super) struct Prefilter {
    kinship: Option<Kinship>,
    /// Each must hold for some span of the trace. There is one bit of [`Evidence::spans`] for each
    required_spans: Vec<RowFilter>,
    /// Each must hold for the duration of the trace
    durations: Vec<CompiledFilter>,
}

/// What one or more parts of a trace show.
#[derive(Clone, Copy)]
struct Evidence {
    /// Which of the required spans were seen
    spans: u32,
    start: u64,
    end: u64,
    /// The trace has one part, in which no spans are related as required
    is_ruled_out: bool,
    /// A part was not examined, so that the trace must be judged
    is_incomplete: bool,
}

impl Evidence {
    const NONE: Self = Self {
        spans: 0,
        start: u64::MAX,
        end: 0,
        is_ruled_out: false,
        is_incomplete: false,
    };

    const INCOMPLETE: Self = Self {
        is_incomplete: true,
        ..Self::NONE
    };

    fn merge(&mut self, other: Self) {
        self.spans |= other.spans;
        self.start = self.start.min(other.start);
        self.end = self.end.max(other.end);
        self.is_ruled_out |= other.is_ruled_out;
        self.is_incomplete |= other.is_incomplete;
    }
}

impl Cells for Evidence {
    fn any_cell(&self, _: &Column, _: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        false
    }

    fn of_trace(&self, field: TraceField) -> Option<AttrValue> {
        let duration = ColumnValue::Duration(self.end.saturating_sub(self.start));
        (field == TraceField::Duration).then(|| duration.to_value())
    }
}

impl Prefilter {
    /// `None` if it could rule nothing out. Fails on a bad regular expression.
    pub(super) fn new(filter: &Filter, stages: &[Stage]) -> Result<Option<Self>, QueryError> {
        let mut required = vec![filter];
        add_required_by_stages(stages, &mut required);
        let kinship = Kinship::new(filter, stages)?;

        let mut required_spans = Vec::new();
        if kinship.is_some() {
            // Each candidate is known to have such a span.
            let known = candidates(filter, stages);
            let conditions = required.iter().map(|filter| candidates(filter, &[]));
            let unknown = conditions.filter(|condition| *condition != Filter::All && *condition != known);
            for condition in unknown.take(u32::BITS as usize) {
                required_spans.push(RowFilter::compile(&condition)?);
            }
        }

        let mut durations = Vec::new();
        for filter in required {
            add_duration_conditions(filter, &mut durations)?;
        }
        let is_useful = kinship.is_some() || !durations.is_empty();
        Ok(is_useful.then_some(Self {
            kinship,
            required_spans,
            durations,
        }))
    }

    /// For each trace whether it may still be found. `is_in_heads` has an entry for each trace: those with spans in a head are kept.
    pub(super) fn survivors(
        self: &Arc<Self>,
        query: &Arc<Query>,
        blocks: &Arc<Vec<BlockParts>>,
        is_in_heads: &[bool],
    ) -> Result<Vec<bool>, StorageError> {
        let mut part_counts: Vec<u8> = is_in_heads.iter().map(|in_heads| u8::from(*in_heads)).collect();
        for part in blocks.iter().flat_map(|block| &block.parts) {
            if let Some(count) = part_counts.get_mut(part.trace as usize) {
                *count = count.saturating_add(1);
            }
        }
        let initial = |in_heads: &bool| Evidence {
            is_incomplete: *in_heads,
            ..Evidence::NONE
        };
        let evidence = Arc::new(Mutex::new(is_in_heads.iter().map(initial).collect::<Vec<_>>()));

        let prefilter = self.clone();
        let shared_query = query.clone();
        let shared_blocks = blocks.clone();
        let shared_evidence = evidence.clone();
        fanout::for_each(&query.pool, query.pool.threads(), blocks.len(), move |index| {
            let query = &shared_query;
            let Some(BlockParts { block, parts }) = shared_blocks.get(index) else {
                return Ok(ControlFlow::Break(()));
            };
            // Whole columns are read, which does not pay for a few traces. A block that cannot be read gives no evidence either.
            let mut found = Vec::new();
            if parts.len() >= query.index.traces_per_block() {
                found = query.read_whole_block(block, |rows| prefilter.examine(query, rows, parts, &part_counts))?;
            }
            found.resize(parts.len(), Evidence::INCOMPLETE);
            let mut all = shared_evidence.lock();
            for (part, found) in parts.iter().zip(found) {
                if let Some(evidence) = all.get_mut(part.trace as usize) {
                    evidence.merge(found);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let evidence = std::mem::take(&mut *evidence.lock());
        Ok(evidence.iter().map(|evidence| self.may_match(evidence)).collect())
    }

    fn may_match(&self, evidence: &Evidence) -> bool {
        if evidence.is_incomplete {
            return true;
        }
        !evidence.is_ruled_out
            && evidence.spans.trailing_ones() as usize >= self.required_spans.len()
            && self.durations.iter().all(|condition| matches(condition, evidence))
    }

    /// The evidence of each part in a block. `part_counts` says for each trace how many parts it has.
    fn examine(
        &self,
        query: &Query,
        rows: &mut BlockRows<'_>,
        parts: &[TracePart],
        part_counts: &[u8],
    ) -> Result<Vec<Evidence>, StorageError> {
        let mut evidence = vec![Evidence::NONE; parts.len()];
        if !self.durations.is_empty() {
            let runs: Runs = parts.iter().map(|part| part.rows.clone()).zip(0..).collect();
            for span in load::times(rows, &runs)? {
                if let Some(evidence) = evidence.get_mut(span.trace as usize) {
                    evidence.start = evidence.start.min(span.start);
                    evidence.end = evidence.end.max(span.start.saturating_add(span.duration));
                }
            }
        }
        let Some(kinship) = &self.kinship else {
            return Ok(evidence);
        };

        let is_whole = |part: &TracePart| part_counts.get(part.trace as usize) == Some(&1);
        let (whole, mut split): (Vec<_>, Vec<_>) =
            parts.iter().zip(&mut evidence).partition(|(part, _)| is_whole(part));
        if !whole.is_empty() {
            let traces: Vec<Range<u32>> = whole.iter().map(|(part, _)| part.rows.clone()).collect();
            let ruled_out = kinship.rules_out(query, rows, &traces)?;
            for ((_, evidence), is_ruled_out) in whole.into_iter().zip(ruled_out) {
                evidence.is_ruled_out = is_ruled_out;
                // Kinship has tested for these, too.
                evidence.spans = u32::MAX;
            }
        }
        if !split.is_empty() {
            let mut split_rows = RowSet::empty(rows.rows());
            for (part, _) in &split {
                split_rows.insert_range(part.rows.clone());
            }
            for (bit, filter) in self.required_spans.iter().enumerate() {
                let matching = filter.narrow(rows, query.tenant(), split_rows.clone())?;
                for (part, evidence) in &mut split {
                    evidence.spans |= u32::from(matching.has_any(&part.rows)) << bit;
                }
            }
        }
        Ok(evidence)
    }
}

/// Adds filters each of which must hold for some span, or no set is left after the stages.
fn add_required_by_stages<'q>(stages: &'q [Stage], required: &mut Vec<&'q Filter>) {
    for stage in stages {
        if let Stage::Choose(choice) = stage {
            add_required_by_choice(choice, required);
        }
    }
}

fn add_required_by_choice<'q>(choice: &'q Choice, required: &mut Vec<&'q Filter>) {
    match choice {
        Choice::Spans(filter) => required.push(filter),
        Choice::Stages(stages) => add_required_by_stages(stages, required),
        Choice::Either(_) => {}
        Choice::Related {
            keep: Keep::Unrelated,
            sides,
            ..
        } => add_required_by_choice(&sides.1, required),
        Choice::Both(sides) | Choice::Related { sides, .. } => {
            add_required_by_choice(&sides.0, required);
            add_required_by_choice(&sides.1, required);
        }
    }
}

/// Adds the conjuncts of `filter` that test the duration of the trace.
fn add_duration_conditions(filter: &Filter, conditions: &mut Vec<CompiledFilter>) -> Result<(), QueryError> {
    match filter {
        Filter::And(parts) => {
            for part in parts {
                add_duration_conditions(part, conditions)?;
            }
        }
        Filter::Value(test) if matches!(test.0, Expr::Trace(TraceField::Duration)) => {
            conditions.push(filter.compile()?)
        }
        _ => {}
    }
    Ok(())
}
