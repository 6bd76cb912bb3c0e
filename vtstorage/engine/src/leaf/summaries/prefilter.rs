//! Rules out candidates source by source, before their spans are joined and evaluated.
//!
//! Most traces are tested by the [`ColumnarSelector`]. If it cannot evaluate a trace, each source reports which of the
//! required spans its part contains. The number of rows of a trace is known without any read.

use super::columns::NeededColumns;
use super::condition::SpanCondition;
use super::locate::{traces_with, visible_rows};
use super::parent_join::ParentJoin;
use super::selector::ColumnarSelector;
use super::table::{TraceTable, TraceTableSpec};
use crate::leaf::query::LeafQuery;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::traces::{
    RelationMode, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, candidate_filter,
};
use common_plan::query::{CompareOp, SpanFilter};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// Necessary conditions for a trace to match.
pub(super) struct TracePrefilter {
    /// A trace with fewer rows cannot match.
    min_spans: usize,
    selector: Arc<ColumnarSelector>,
    /// Some span of the trace must satisfy each of these.
    required_spans: Vec<Arc<SpanCondition>>,
    parent_join: Option<Arc<ParentJoin>>,
}

impl TracePrefilter {
    /// Returns `None` if a prefilter could not rule out any trace. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let mut required = vec![filter];
        add_required_by_stages(stages, &mut required);
        let matched_by_candidates = candidate_filter(filter, stages);
        required.retain(|filter| **filter != SpanFilter::All && **filter != matched_by_candidates);
        let required_spans = required
            .into_iter()
            .map(|filter| SpanCondition::relaxed(filter).map(Arc::new));
        let prefilter = Self {
            min_spans: stages.iter().filter_map(min_span_count).max().unwrap_or(0),
            selector: ColumnarSelector::new(filter, stages)?.into(),
            required_spans: required_spans.collect::<Result<_, _>>()?,
            parent_join: ParentJoin::new(stages)?.map(Arc::new),
        };
        Ok((prefilter.min_spans > 1 || prefilter.reads_spans()).then_some(prefilter))
    }

    /// False if the selector would keep every candidate.
    fn reads_spans(&self) -> bool {
        self.selector.relates_spans() || self.selector.columns() != NeededColumns::NONE
    }

    /// Returns what the prefilter needs, and the evaluation of the conditions after it.
    pub(super) fn table_spec(&self) -> TraceTableSpec {
        TraceTableSpec {
            columns: self.selector.columns(),
            needs_later_spans: !self.selector.needs_only_roots(),
        }
    }

    /// Returns the table without the traces that cannot match.
    pub(super) fn apply(&self, query: &Arc<LeafQuery>, mut table: TraceTable) -> Result<TraceTable, StorageError> {
        if self.min_spans > 1 {
            table = table.restricted_to(&table.traces_with_rows(self.min_spans));
        }
        if !self.reads_spans() {
            return Ok(table);
        }
        let mut kept = table.ambiguous_traces();
        let examined = table.without(&kept);
        let (evaluated, selected) = self.select(query, &examined)?;
        kept.union(&selected);
        let mut undecided = examined.without(&evaluated);
        for condition in &self.required_spans {
            undecided = undecided.restricted_to(&traces_with_span(query, &undecided, condition.clone())?);
        }
        match &self.parent_join {
            Some(join) => kept.union(&join.survivors(query, &undecided)?),
            None => kept.union(&undecided.remaining),
        }
        Ok(table.restricted_to(&kept))
    }

    /// Returns the traces that the selector has evaluated, and those of them in which it has selected a span.
    fn select(&self, query: &Arc<LeafQuery>, table: &TraceTable) -> Result<(RowSet, RowSet), StorageError> {
        let selector = self.selector.clone();
        let unsplit = table.unsplit_traces();
        let by_source = table.map_sources(query, move |query, found, traces| {
            let Some(selected) = selector.select(query, found, traces, &unsplit)? else {
                return Ok(Default::default());
            };
            let evaluated: Vec<u32> = selected.parts.iter().map(|part| part.trace).collect();
            Ok((evaluated, traces_with(&selected.parts, &selected.rows)))
        })?;
        let (evaluated, selected): (Vec<_>, Vec<_>) = by_source.into_iter().unzip();
        Ok((table.set_of(evaluated.concat()), table.set_of(selected.concat())))
    }
}

/// Returns the traces in which some span satisfies `condition`.
fn traces_with_span(
    query: &Arc<LeafQuery>,
    table: &TraceTable,
    condition: Arc<SpanCondition>,
) -> Result<RowSet, StorageError> {
    let by_source = table.map_sources(query, move |query, found, traces| {
        found.read(query, |source| {
            let rows = visible_rows(source, traces.parts);
            Ok(traces_with(traces.parts, &condition.narrow(source, traces, rows)?))
        })
    })?;
    Ok(table.set_of(by_source.concat()))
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
