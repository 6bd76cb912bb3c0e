//! Runs a tool call as a single query: all its plans share one concurrency slot, deadline and memory budget, and are
//! canceled when the client disconnects.

use super::arguments::ToolArguments;
use super::report::{ToolError, ToolResult};
use super::tool::McpTool;
use crate::api_error::{PlainTextFormat, QueryApiError};
use crate::tempo::metrics::{MetricsIntervals, MetricsSeriesSet, query_series};
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{Caveat, CaveatReason, QueryError};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use common_plan::schedule::while_blocked;
use common_server::running_queries::QueryCaller;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tokio::runtime::Handle;
use vtselect_findings::AnalysisReader;
use vtselect_findings::trace::TraceReader;
use vtselect_runner::http::{UrlParams, request_caveats};
use vtselect_runner::query::{QueryRequest, QueryRunner, QuerySession, ResultKind};
use vtselect_traceql::ast::TraceQlQuery;

const ESTIMATED_WARNING: &str = "ESTIMATED: the time range includes downsampled data. Counts, rates and quantiles are \
     estimated from the retained traces, and most ordinary traces have been deleted.";

const SAMPLED_WARNING: &str = "ESTIMATED: some spans were sampled before they were sent. Counts, rates and quantiles \
     are estimated from their sampling rates, so there are fewer traces to look at than requests.";

/// The caller, tenant and URL parameters of the HTTP request that carries a tool call.
pub(super) struct McpRequestContext {
    pub(super) caller: QueryCaller,
    pub(super) tenant: TenantId,
    /// URL parameters, which may allow partial results.
    pub(super) params: UrlParams,
}

/// A running tool call. Its methods block, so they must run on the query thread pool.
pub(super) struct McpToolCall {
    pub(super) tool: &'static McpTool,
    pub(super) arguments: ToolArguments,
    pub(super) now: UnixNanos,
    pub(super) tenant: TenantId,
    pub(super) session: Arc<QuerySession>,
    runtime: Handle,
}

pub(super) async fn run(
    runner: &QueryRunner,
    request_context: McpRequestContext,
    tool: &'static McpTool,
    raw_arguments: Map<String, Value>,
) -> ToolResult {
    let arguments = ToolArguments::new(tool, raw_arguments)?;
    let text = format!("mcp {} {}", tool.name, arguments.with_overrides(json!({})));
    let request = QueryRequest::new(
        &request_context.caller,
        &text,
        tool.result_kind,
        &request_context.params,
    )
    .map_err(QueryApiError::<PlainTextFormat>::from)?;
    let mut session = runner.begin(request_context.tenant, None, request).await?.truncating();
    if tool.result_kind == ResultKind::Numbers {
        session.extrapolate();
    }
    // An agent sees no response headers.
    session.caveats().include(&request_caveats());
    let session = Arc::new(session);
    // The worker thread keeps the session alive after the client disconnects, so cancel it explicitly.
    let _cancel_guard = session.cancel_guard();
    let call = McpToolCall {
        tool,
        arguments,
        now: UnixNanos::now(),
        tenant: request_context.tenant,
        session: session.clone(),
        runtime: Handle::current(),
    };
    let mut result = session.run_on_pool(move |_| (tool.run)(&call)).await;
    if result.is_ok() {
        session.mark_completed();
    }
    let has_failed = result.is_err();
    let (Ok(report) | Err(ToolError(report))) = &mut result;
    for caveat in session.caveats().list().iter().rev() {
        if !has_failed || caveat.reason == CaveatReason::Partial {
            report.prepend_warning(&format_caveat(caveat));
        }
    }
    result
}

fn format_caveat(caveat: &Caveat) -> String {
    let message = super::render::escape_hidden(&caveat.message);
    match caveat.reason {
        CaveatReason::Partial => format!("PARTIAL RESULT: {message}."),
        CaveatReason::Downsampled => ESTIMATED_WARNING.to_owned(),
        CaveatReason::Sampled => SAMPLED_WARNING.to_owned(),
        CaveatReason::TraceSample => format!("ESTIMATED: {message}."),
        CaveatReason::SamplingWeights => format!("SAMPLING: {message}."),
        _ => format!("WARNING: {message}."),
    }
}

impl McpToolCall {
    /// Blocks on a future of this call's session. Such a future completes when the query ends.
    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        while_blocked(|| self.runtime.block_on(future))
    }

    pub(super) fn run_plan(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        shape: QueryShape,
    ) -> Result<QueryResult, QueryError> {
        self.block_on(self.session.execute(QueryPlan {
            tenant: self.tenant,
            range,
            filter,
            shape,
        }))
    }

    /// Runs the analysis `analyze` over the spans that match `filter`.
    pub(super) fn run_analysis<T>(
        &self,
        filter: &SpanFilter,
        analyze: impl FnOnce(&AnalysisReader<'_>) -> Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        analyze(&AnalysisReader {
            executor: &|plan: QueryPlan| self.block_on(self.session.execute(plan)),
            context: self.session.context(),
            tenant: self.tenant,
            filter: filter.clone(),
        })
    }

    pub(super) fn trace_reader(&self) -> TraceReader<'_> {
        TraceReader {
            session: &self.session,
            tenant: self.tenant,
        }
    }

    /// Runs a TraceQL metrics query and returns at most `max_series` series.
    pub(super) fn query_metrics(
        &self,
        query: TraceQlQuery,
        intervals: MetricsIntervals,
        max_series: usize,
    ) -> Result<MetricsSeriesSet, ToolError> {
        Ok(self.block_on(query_series(
            self.session.clone(),
            self.tenant,
            query,
            intervals,
            max_series,
        ))?)
    }

    /// Adds a suggestion to `error`: the same call, with its arguments overridden by the JSON object `changes`.
    pub(super) fn suggest_correction(&self, error: ToolError, changes: Value) -> ToolError {
        error.with_suggestion(self.tool, &self.arguments.with_overrides(changes))
    }
}
