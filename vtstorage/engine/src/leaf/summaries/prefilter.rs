//! Rules out candidates before they are loaded and evaluated one at a time.

use super::columns::NeededColumns;
use super::selector::ColumnarSelector;
use super::table::{TraceTable, TraceTableSpec};
use crate::leaf::query::LeafQuery;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::traces::{SpanSetAggregate, SpanSetScalar, SpanSetStage};
use common_plan::query::{CompareOp, SpanFilter};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Necessary conditions for a trace to match.
pub(super) struct TracePrefilter {
    /// A trace with fewer rows cannot match. That is known without any read.
    min_spans: usize,
    selector: Arc<ColumnarSelector>,
}

impl TracePrefilter {
    /// Returns `None` if a prefilter could not rule out any trace. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let prefilter = Self {
            min_spans: stages.iter().filter_map(min_span_count).max().unwrap_or(0),
            selector: ColumnarSelector::new(filter, stages)?,
        };
        Ok((prefilter.min_spans > 1 || prefilter.uses_selector()).then_some(prefilter))
    }

    /// False if the selector would keep every candidate.
    fn uses_selector(&self) -> bool {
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
            let row_counts = (0..).zip(table.row_counts());
            let large = row_counts.filter(|(_, rows)| *rows as usize >= self.min_spans);
            table = table.restricted_to(&table.set_of(large.map(|(trace, _)| trace)));
        }
        if self.uses_selector() {
            table = table.restricted_to(&self.selector.matching_traces(query, &table)?);
        }
        Ok(table)
    }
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
