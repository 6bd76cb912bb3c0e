//! TraceQL search for other modules, which need the matching traces rather than a Tempo response.

use super::error::TempoApiError;
use super::links;
use super::request::parse_traceql;
use super::session::TempoSession;
use crate::api_error::{PlainTextFormat, QueryApiError};
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::PlanHints;
use common_plan::query::traces::{SpanSelector, SpanSetStage, SummariesQuery, TraceSummary};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use std::sync::Arc;
use vtselect_runner::query::QuerySession;
use vtselect_runner::query::checks::ResultContents;
use vtselect_traceql::ast::TraceQlQuery;
use vtselect_traceql::plan::TraceQlSearch;

/// Compiles a TraceQL search that a store can evaluate on its own into a span filter and stages.
pub(crate) fn compile_search(text: &str) -> Result<(SpanFilter, Vec<SpanSetStage>), QueryApiError<PlainTextFormat>> {
    let search = parse_traceql(text).and_then(|query| Ok(TraceQlSearch::new(&query)?));
    let search = search.map_err(TempoApiError::into_format::<PlainTextFormat>)?;
    Ok((search.filter, search.stages))
}

/// Compiles `text` to a span filter. Fails if it has trace-level conditions.
pub(crate) fn compile_span_filter(text: &str) -> Result<SpanFilter, QueryApiError<PlainTextFormat>> {
    match compile_search(text)? {
        (filter, stages) if stages.is_empty() => Ok(filter),
        _ => Err(QueryApiError::bad_request(
            "expected one span-level condition, such as { status = error }, and no trace-level conditions",
        )),
    }
}

/// Returns the plan of the TraceQL query `text`, and the traces that match it. `options` sets the limit and what to
/// return for each trace. Its stages are replaced by those of the query.
pub(crate) async fn find_traces(
    session: QuerySession,
    (tenant, range): (TenantId, TimeRange),
    text: &str,
    options: SummariesQuery,
) -> Result<(QueryPlan, Vec<TraceSummary>), QueryApiError<PlainTextFormat>> {
    let session = Arc::new(session);
    let tempo_session = TempoSession::new(session.clone());
    let search = async {
        let plan = plan_search(&tempo_session, (tenant, range), parse_traceql(text)?, options).await?;
        let traces = run_search(&tempo_session, plan.clone(), PlanHints::default()).await?;
        if traces.is_empty() {
            tempo_session.explain_result(&plan, ResultContents::Empty).await;
        }
        Ok::<_, TempoApiError>((plan, traces))
    };
    let found = search.await.map_err(TempoApiError::into_format)?;
    session.mark_completed();
    Ok(found)
}

/// Like `find_traces`, for a query that is already parsed. Neither explains an empty result nor completes the session,
/// so the request can run more queries. The spans that the query selects must also match `condition`.
pub(crate) async fn find_trace_summaries(
    session: Arc<QuerySession>,
    (tenant, range): (TenantId, TimeRange),
    query: TraceQlQuery,
    condition: SpanFilter,
    options: SummariesQuery,
    hints: PlanHints,
) -> Result<Vec<TraceSummary>, QueryApiError<PlainTextFormat>> {
    let tempo_session = TempoSession::new(session);
    let search = async {
        let mut plan = plan_search(&tempo_session, (tenant, range), query, options).await?;
        add_final_condition(&mut plan, condition);
        run_search(&tempo_session, plan, hints).await
    };
    search.await.map_err(TempoApiError::into_format)
}

fn add_final_condition(plan: &mut QueryPlan, condition: SpanFilter) {
    match &mut plan.shape {
        _ if condition == SpanFilter::All => {}
        QueryShape::Summaries(query) if !query.stages.is_empty() => {
            query.stages.push(SpanSetStage::Select(SpanSelector::Spans(condition)));
        }
        _ => plan.filter = plan.filter.clone().and(condition),
    }
}

async fn plan_search(
    session: &TempoSession,
    (tenant, range): (TenantId, TimeRange),
    query: TraceQlQuery,
    options: SummariesQuery,
) -> Result<QueryPlan, TempoApiError> {
    let search = TraceQlSearch::new(&links::resolve_links(session, tenant, range, query).await?)?;
    Ok(QueryPlan {
        tenant,
        range,
        filter: search.filter,
        shape: QueryShape::Summaries(SummariesQuery {
            stages: search.stages,
            ..options
        }),
    })
}

async fn run_search(
    session: &TempoSession,
    plan: QueryPlan,
    hints: PlanHints,
) -> Result<Vec<TraceSummary>, TempoApiError> {
    Ok(session.run_plan_with_hints(plan, hints).await?.into_summaries()?)
}
