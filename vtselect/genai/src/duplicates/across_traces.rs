//! Detects model calls that two services report in different traces, as a gateway and its client do if the trace context
//! is not passed on. Excluding them would need a join of all calls across nodes. But such a setup repeats every call, so
//! the newest calls are enough for a warning.

use super::lookup::{call_id_column, without_computed_columns};
use super::matching::MAX_COMPARISONS;
use crate::role::{self, MODEL_ROLES};
use crate::{UsageKeys, genai_span_filter, tokens};
use common_plan::query::{
    Column, ColumnRows, QueryPlan, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField,
};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const MAX_COMPARED_CALLS: usize = 2_000;

/// Returns a plan for the newest model calls that `plan` may count, or `None` if it returns traces.
/// [`repeated_call_warning`] evaluates its result.
pub fn recent_calls_plan(plan: &QueryPlan, keys: &UsageKeys) -> Option<QueryPlan> {
    let may_count = matches!(
        plan.shape,
        QueryShape::Aggregate(_) | QueryShape::SpanGroups(_) | QueryShape::Rows(_)
    );
    may_count.then(|| QueryPlan {
        tenant: plan.tenant,
        range: plan.range,
        filter: without_computed_columns(&plan.filter)
            .and(genai_span_filter(keys))
            .and(role::is_one_of(MODEL_ROLES)),
        shape: QueryShape::Rows(RowsQuery {
            projection: RowProjection::Columns(ReportedCall::columns()),
            order: RowOrder::Newest,
            limit: Some(MAX_COMPARED_CALLS),
        }),
    })
}

/// Returns a warning that names two services which report the same call.
pub fn repeated_call_warning(parts: &[ResultRowBatch]) -> Option<String> {
    let mut calls = Vec::new();
    for part in parts {
        if let ResultRowBatch::Columns(rows) = part {
            calls.extend((0..rows.len).map(|row| ReportedCall::from_row(rows, row)));
        }
    }
    // Each node returns its own newest calls.
    calls.sort_by_key(|call| Reverse(call.start));
    calls.truncate(MAX_COMPARED_CALLS);
    let by_id = find_pair(&calls, |call| call.response_id.as_ref());
    let [inner, outer] = by_id.or_else(|| find_pair(&calls, |call| call.input.zip(call.output)))?;
    Some(format!(
        "services {:?} and {:?} appear to report the same LLM calls in different traces, so these count twice: pass \
         traceparent between them, or select one of them",
        outer.service, inner.service
    ))
}

fn find_pair<'c, K: Ord>(
    calls: &'c [ReportedCall],
    key: impl Fn(&'c ReportedCall) -> Option<K>,
) -> Option<[&'c ReportedCall; 2]> {
    let mut later_by_key = BTreeMap::<K, Vec<&ReportedCall>>::new();
    for call in calls {
        let Some(key) = key(call) else { continue };
        let later = later_by_key.entry(key).or_default();
        let mut nearest = later.iter().copied().rev().take(MAX_COMPARISONS);
        if let Some(twin) = nearest.find(|other| call.may_be_repeated_by(other)) {
            return Some([twin, call]);
        }
        later.push(call);
    }
    None
}

struct ReportedCall {
    trace: String,
    service: String,
    response_id: Option<String>,
    start: u64,
    duration: u64,
    input: Option<u64>,
    output: Option<u64>,
}

impl ReportedCall {
    /// In the order of the fields.
    fn columns() -> Vec<Column> {
        vec![
            Column::Field(SpanField::TraceId),
            Column::service(),
            call_id_column(),
            Column::Field(SpanField::Start),
            Column::Field(SpanField::Duration),
            tokens::reported_input(),
            tokens::reported_output(),
        ]
    }

    fn from_row(rows: &ColumnRows, row: usize) -> Self {
        let mut columns = rows.columns.iter();
        let mut next = || Some(columns.next()?.get(row)?.to_text()).filter(|text| !text.is_empty());
        // Some senders report 0 tokens when they did not see the usage.
        let positive = |text: Option<String>| text?.parse::<u64>().ok().filter(|number| *number > 0);
        Self {
            trace: next().unwrap_or_default(),
            service: next().unwrap_or_default(),
            response_id: next(),
            start: positive(next()).unwrap_or_default(),
            duration: positive(next()).unwrap_or_default(),
            input: positive(next()),
            output: positive(next()),
        }
    }

    fn may_be_repeated_by(&self, later: &Self) -> bool {
        let ids = self.response_id.as_ref().zip(later.response_id.as_ref());
        self.trace != later.trace
            && self.service != later.service
            && later.start <= self.start.saturating_add(self.duration)
            && ids.is_none_or(|(own, other)| own == other)
    }
}
