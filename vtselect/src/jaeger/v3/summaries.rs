//! Trace summaries for the UI's search result list. Storage nodes evaluate and count the traces, so no spans are
//! transferred.

use super::page::PageCursor;
use super::params;
use super::response::{JaegerV3Error, success};
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::handlers::JaegerApiCall;
use crate::jaeger::service::display_name;
use axum::extract::State;
use axum::response::Response;
use common_plan::query::traces::{
    SpanCounts, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery, TraceSummary,
};
use common_plan::query::{Column, CompareOp, QueryPlan, QueryShape, SpanExpr, SpanField, SpanFilter, TraceOrder};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TraceSummariesResponse<'s> {
    summaries: Vec<TraceSummaryJson<'s>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// Follows protobuf's JSON mapping: zeros and empty strings are omitted.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TraceSummaryJson<'s> {
    trace_id: String,
    #[serde(skip_serializing_if = "is_default")]
    root_service_name: Cow<'s, str>,
    #[serde(skip_serializing_if = "is_default")]
    root_operation_name: &'s str,
    min_start_time_unix_nano: String,
    max_end_time_unix_nano: String,
    #[serde(flatten)]
    counts: SpanCountsJson,
    #[serde(skip_serializing_if = "is_default")]
    orphan_span_count: u64,
    services: Vec<ServiceSummaryJson<'s>>,
}

#[derive(Serialize)]
struct ServiceSummaryJson<'s> {
    name: Cow<'s, str>,
    #[serde(flatten)]
    counts: SpanCountsJson,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SpanCountsJson {
    span_count: u64,
    #[serde(skip_serializing_if = "is_default")]
    error_span_count: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// `GET /api/v3/trace-summaries`: summarizes the traces that `GET /api/v3/traces` finds.
pub(super) async fn summaries(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerV3Error> {
    let tenant = call.tenant()?;
    let search = params::search(&call.params, api.max_traces)?;
    let limit = search.limit;
    let page = search.page;
    // Request one extra trace to detect whether there is a next page.
    let query = SummariesQuery::new(limit + usize::from(page.is_some()), TraceOrder::Newest, 0, Vec::new());
    let mut plan = search.into_plan(tenant, QueryShape::Summaries(query));
    if let Some(after) = page.and_then(|page| page.after) {
        resume_after(&mut plan, after);
    }
    let output = call.run_query(&api, plan).await?;
    let found = output.result.into_summaries().map_err(JaegerApiError::from)?;
    if found.is_empty() {
        output.caveats.check_not_found().map_err(JaegerApiError::from)?;
    }
    let last = found.get(limit.saturating_sub(1)).filter(|_| found.len() > limit);
    let response = TraceSummariesResponse {
        summaries: found.iter().take(limit).map(TraceSummaryJson::from_summary).collect(),
        next_page_token: last.map(|last| PageCursor::for_trace(last.rank, last.trace_id).to_string()),
    };
    success(&api, &call, &response, output.caveats.is_partial())
}

/// Excludes the traces of earlier pages. Lowering the end of the time range is not enough, because their older spans
/// would match again.
fn resume_after(plan: &mut QueryPlan, after: PageCursor) {
    let starts = |min: i128, max: i128| SpanFilter::between(SpanField::Start, min, max);
    let start = i128::from(after.start());
    let id = SpanExpr::Value(after.trace.to_string().into());
    let higher_id = SpanFilter::compare(Column::Field(SpanField::TraceId), CompareOp::Greater, id);
    let after_cursor = SpanFilter::any(vec![starts(0, start - 1), starts(start, start).and(higher_id)]);
    let count = || SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into());
    if let QueryShape::Summaries(query) = &mut plan.shape {
        query.stages.push(SpanSetStage::Where {
            left: SpanSetScalar::Subquery(Box::new((
                vec![SpanSetStage::Select(SpanSelector::Spans(after_cursor))],
                count(),
            ))),
            op: CompareOp::Equal,
            right: count(),
        });
    }
    // Spans after the original time range did not affect the rank of any trace, so exclude them.
    plan.filter = plan.filter.clone().and(starts(0, plan.range.end.0.into()));
    plan.range.end.0 = plan.range.end.0.min(after.start());
}

impl<'s> TraceSummaryJson<'s> {
    fn from_summary(summary: &'s TraceSummary) -> Self {
        // Merge by display name: a missing service name and `unknown_service` are displayed the same.
        let mut services: BTreeMap<Cow<'s, str>, SpanCounts> = BTreeMap::new();
        for (name, counts) in &summary.services {
            let totals = services.entry(display_name(&**name)).or_default();
            totals.spans += counts.spans;
            totals.errors += counts.errors;
        }
        let services = services.into_iter().map(|(name, counts)| ServiceSummaryJson {
            name,
            counts: counts.into(),
        });
        let root = summary.root.as_ref();
        Self {
            trace_id: summary.trace_id.to_string(),
            root_service_name: root.map(|root| display_name(&*root.service)).unwrap_or_default(),
            root_operation_name: root.map(|root| &*root.name).unwrap_or_default(),
            min_start_time_unix_nano: summary.start.0.to_string(),
            max_end_time_unix_nano: summary.end.0.to_string(),
            counts: summary.counts().into(),
            orphan_span_count: summary.orphans,
            services: services.collect(),
        }
    }
}

impl From<SpanCounts> for SpanCountsJson {
    fn from(counts: SpanCounts) -> Self {
        Self {
            span_count: counts.spans,
            error_span_count: counts.errors,
        }
    }
}
