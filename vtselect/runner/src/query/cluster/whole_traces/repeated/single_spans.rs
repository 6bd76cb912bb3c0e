//! Evaluates a plan that [reads single spans](QueryShape::reads_single_spans) while some traces are repeated. A filter
//! for trace ids rules out rollups, so the nodes get it only for the times at which these traces have records.

use super::search::{RepeatedTraces, query_traces, trace_filter, without_plan_options};
use crate::query::cluster::extent_reader::{ExtentReader, FanoutContext};
use crate::query::cluster::whole_traces::fetched::in_slot_order;
use crate::query::split_traces::{TRACES_PER_BATCH, run_blocking};
use common_cluster::Extent;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use common_model::time::TimeRange;
use common_plan::contract::{PlanHints, QueryContext, QueryError};
use common_plan::query::parts::TimeRanges;
use common_plan::query::{
    QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, eval, span_results,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of time ranges with the filter. Each adds two plans.
const MAX_FILTERED_RANGES: usize = 4;

const ALL_RECORDS: QueryShape = QueryShape::Rows(RowsQuery {
    projection: RowProjection::Spans,
    order: RowOrder::Any,
    limit: None,
});

pub(super) async fn evaluate(
    mut fanout: FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
    repeated: &RepeatedTraces,
) -> Result<(), QueryError> {
    // A trace can have spans in several time ranges.
    fanout.output.context = fanout.output.context.with_hints(PlanHints {
        has_exclusive_traces: false,
        ..fanout.output.context.options().hints
    });
    let fetching = without_plan_options(&fanout);
    let traces = in_slot_order(&repeated.traces);
    let mut starts = TimeRanges::default();
    for batch in traces.chunks(TRACES_PER_BATCH) {
        let (rows, _memory) = query_traces(&fetching, plan.tenant, extent, batch, repeated.starts, ALL_RECORDS).await?;
        let records = into_records(rows)?;
        starts = with_starts_of(&starts, &records);
        let (plan, context) = (plan.clone(), fanout.output.context.clone());
        let result = run_blocking(move || evaluate_spans(&plan, &deduplicate(records), &context)).await??;
        fanout.output.send(Ok(result), None).await?;
    }

    let requested = TimeRanges::from(plan.range);
    let filtered = starts.intersection(&repeated.starts.into()).intersection(&requested);
    let other_traces = plan.filter.clone().and(!trace_filter(&traces));
    for (times, filter) in [
        (requested.without(&filtered), plan.filter.clone()),
        (filtered, other_traces),
    ] {
        let ranges: Vec<TimeRange> = times.iter().collect();
        for range in ranges {
            let node_plan = QueryPlan {
                range,
                filter: filter.clone(),
                ..plan.clone()
            };
            ExtentReader::run(fanout.clone(), Arc::new(node_plan), extent.clone()).await?;
        }
    }
    Ok(())
}

fn into_records(rows: QueryResult) -> Result<Vec<Span>, QueryError> {
    let mut records = Vec::new();
    for batch in rows.into_rows()? {
        let ResultRowBatch::Spans(spans) = batch else {
            return Err(QueryError::unexpected());
        };
        records.extend(spans);
    }
    Ok(records)
}

/// Returns a few ranges that contain `known` and the starts of `records`.
fn with_starts_of(known: &TimeRanges, records: &[Span]) -> TimeRanges {
    let added = records.iter().map(|record| TimeRange::new(record.start, record.start));
    let mut starts: TimeRanges = known.iter().chain(added).collect();
    let mut margin = Duration::from_secs(1);
    while starts.iter().count() > MAX_FILTERED_RANGES {
        starts = starts.widened(margin, margin);
        margin = margin.saturating_mul(2);
    }
    starts
}

fn evaluate_spans(plan: &QueryPlan, spans: &[Span], context: &QueryContext) -> Result<QueryResult, QueryError> {
    let filter = plan.filter.compile()?;
    let mut by_weight: BTreeMap<u32, Vec<&Span>> = BTreeMap::new();
    for span in spans {
        if plan.range.contains(span.start) && eval::matches(&filter, span) {
            let weight = span_results::weight(&plan.shape, span, context);
            by_weight.entry(weight).or_default().push(span);
        }
    }
    let mut result = QueryResult::empty_for(plan);
    for (weight, matching) in by_weight {
        let mut part = span_results::evaluate(&plan.shape, &matching, context)?;
        match &mut part {
            QueryResult::Groups { groups, .. } => groups.scale(weight),
            QueryResult::Columns { spans, .. } => spans.values_mut().for_each(|count| *count *= u64::from(weight)),
            _ => {}
        }
        result.merge(part);
    }
    Ok(result)
}
