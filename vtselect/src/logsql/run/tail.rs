//! Restricts a query to the spans that a live tail has not read yet. They are recognized before the pipes run, because
//! different spans can give equal rows.

use common_model::time::TimeRange;
use common_plan::contract::ArrivalWindow;
use common_plan::query::{
    Column, ColumnRows, QueryPlan, QueryShape, ResultRowBatch, RowProjection, SpanField, SpanFilter,
};
use hashbrown::HashMap;
use std::cell::RefCell;
use std::hash::{BuildHasher as _, RandomState};
use vtselect_runner::query::{retain_rows, row_hashes};

/// The client and server spans of a call may share their id, and some senders reuse ids.
const IDENTITY: [SpanField; 4] = [SpanField::TraceId, SpanField::SpanId, SpanField::Kind, SpanField::Start];
/// This many spans are remembered for any time, so that a span that is sent again is usually recognized.
const MIN_SEEN_SPANS: usize = 200_000;
/// They take about 35 MB.
const MAX_SEEN_SPANS: usize = 1_800_000;

/// The hashes of the spans that a live tail has read, each with the end of the last time range that returned it.
#[derive(Default)]
pub struct SeenSpans {
    spans: RefCell<HashMap<u64, u64>>,
    hasher: RandomState,
}

impl SeenSpans {
    pub fn is_full(&self) -> bool {
        self.spans.borrow().len() >= MAX_SEEN_SPANS
    }

    /// Forgets the spans that were last read before `time`, unless there are few spans.
    pub fn forget_before(&mut self, time: u64) {
        let spans = self.spans.get_mut();
        if spans.len() > MIN_SEEN_SPANS {
            spans.retain(|_, last_read| *last_read >= time);
        }
    }
}

/// One read of a live tail.
pub struct TailRead<'a> {
    /// Replaces the time range of the query.
    pub starts: TimeRange,
    pub arrivals: Option<ArrivalWindow>,
    /// Applies in addition to the filter of the query.
    pub filter: SpanFilter,
    pub seen: &'a SeenSpans,
}

impl TailRead<'_> {
    pub(super) fn adapt(&self, plan: &mut QueryPlan) {
        plan.range = self.starts;
        plan.filter = plan.filter.clone().and(self.filter.clone());
        if let QueryShape::Rows(rows) = &mut plan.shape
            && let RowProjection::Columns(columns) = &mut rows.projection
        {
            columns.extend(IDENTITY.map(Column::Field));
        }
    }

    /// Removes the known spans, and the columns that [`Self::adapt`] has added.
    pub(super) fn retain_unseen(&self, part: &mut ResultRowBatch) {
        let hashes: Vec<u64> = match part {
            ResultRowBatch::Spans(spans) => (spans.iter())
                .map(|span| (span.trace_id, span.span_id, span.kind.0, span.start.0))
                .map(|identity| self.seen.hasher.hash_one(identity))
                .collect(),
            ResultRowBatch::Columns(rows) => {
                let first_added = rows.columns.len().saturating_sub(IDENTITY.len());
                row_hashes(&ResultRowBatch::Columns(ColumnRows {
                    len: rows.len,
                    columns: rows.columns.split_off(first_added),
                }))
            }
        };
        let mut seen = self.seen.spans.borrow_mut();
        let is_new = |hash| seen.insert(hash, self.starts.end.0).is_none();
        retain_rows(part, &hashes.into_iter().map(is_new).collect::<Vec<_>>());
    }
}
