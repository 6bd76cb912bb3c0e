//! Handlers for trace search and lookup by id.

use super::encoding::{TraceEncodingOptions, TraceListFrame, encode_traces};
use super::request::JaegerApiCall;
use crate::jaeger::JaegerApi;
use crate::jaeger::adjust;
use crate::jaeger::envelope::{ENVELOPE_START, JaegerApiError, MissingTrace, write_envelope_end};
use crate::jaeger::params;
use crate::jaeger::search::{self, JaegerSearchTarget};
use axum::extract::{Path, State};
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use common_model::span::Trace;
use common_model::time::UnixNanos;
use common_plan::contract::QueryCaveats;
use common_plan::query::QueryPlan;
use common_plan::query::scalar::TimeRole;
use std::collections::HashSet;
use std::sync::Arc;
use vtselect_runner::http::{JSON_CONTENT_TYPE, mark_partial};
use vtselect_runner::query::{QuerySession, ResultKind};

/// `GET /api/traces`: runs a search, or returns the traces named by one or more `traceID` parameters.
pub(crate) async fn search(State(api): State<Arc<JaegerApi>>, call: JaegerApiCall) -> Result<Response, JaegerApiError> {
    let tenant = call.tenant()?;
    let request = search::parse(&call.params, tenant, UnixNanos::now(), api.max_traces)?;
    let options = TraceEncodingOptions::new(&api, request.raw);
    match request.target {
        JaegerSearchTarget::Matching(plan) => {
            let found = fetch_traces(&api, &call, *plan, options).await?;
            respond(found, Vec::new(), call.pretty()).await
        }
        JaegerSearchTarget::Ids(ids) => {
            let found = fetch_traces(&api, &call, QueryPlan::traces_by_id(tenant, ids.clone()), options).await?;
            let found_ids: HashSet<TraceId> = found.traces.iter().map(|trace| trace.trace_id).collect();
            let missing = ids.into_iter().filter(|id| !found_ids.contains(id));
            let missing = missing.map(MissingTrace).collect();
            respond(found, missing, call.pretty()).await
        }
    }
}

/// `GET /api/traces/{traceID}`. `start` and `end` are hints with an ambiguous unit (Jaeger documents microseconds,
/// Grafana sends milliseconds). They are validated but not used.
pub(crate) async fn trace(
    State(api): State<Arc<JaegerApi>>,
    Path(id): Path<String>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let id =
        TraceId::from_pasted(&id).map_err(|e| JaegerApiError::bad_request(format!("cannot parse traceID: {e}")))?;
    for name in ["start", "end"] {
        // Any number is a valid hint.
        if params::integer(&call.params, name).is_err() {
            params::time(&call.params, name, TimeRole::Start, UnixNanos::now())?;
        }
    }
    let options = TraceEncodingOptions::new(&api, params::boolean(&call.params, "raw")?);
    let found = fetch_traces(&api, &call, QueryPlan::traces_by_id(call.tenant()?, vec![id]), options).await?;
    if found.traces.is_empty() {
        found.caveats.check_not_found()?;
        return Err(match api.runner.explain_missing_trace(id).await {
            Some(reason) => JaegerApiError::not_found(format!("trace not found: {reason}")),
            None => JaegerApiError::trace_not_found_with_hint(id),
        });
    }
    respond(found, Vec::new(), call.pretty()).await
}

/// The traces of a query result, in result order.
pub(crate) struct FoundTraces {
    pub traces: Vec<Trace>,
    pub caveats: QueryCaveats,
    options: TraceEncodingOptions,
    session: QuerySession,
}

impl FoundTraces {
    pub(crate) async fn into_response(self, frame: TraceListFrame) -> Result<Response, JaegerApiError> {
        let body = encode_traces(&self.session, self.traces, self.options, frame).await?;
        self.session.mark_completed();
        Ok(mark_partial(
            body.into_response(JSON_CONTENT_TYPE),
            self.caveats.is_partial(),
        ))
    }
}

/// Runs `plan` and returns its traces. Empty traces are dropped, which Grafana relies on.
pub(crate) async fn fetch_traces(
    api: &JaegerApi,
    call: &JaegerApiCall,
    plan: QueryPlan,
    options: TraceEncodingOptions,
) -> Result<FoundTraces, JaegerApiError> {
    let session = api
        .runner
        .begin(call.tenant()?, None, call.query_request(ResultKind::for_plan(&plan))?)
        .await?;
    // Clients request raw traces to copy them, and do not look for warnings.
    let session = if options.raw { session } else { session.truncating() };
    session.open_traces_of(&plan);
    let found = session.execute_and_explain(plan).await?.into_traces()?;
    let traces = found.into_iter().map(|found| found.trace);
    let mut traces: Vec<Trace> = traces.filter(|trace| !trace.spans.is_empty()).collect();
    let caveats = session.caveats().clone();
    adjust::add_caveat_warnings(&mut traces, &caveats);
    // The caller may then respond with "not found", which is no failure of the query.
    if traces.is_empty() {
        session.mark_completed();
    }
    Ok(FoundTraces {
        traces,
        caveats,
        options,
        session,
    })
}

async fn respond(found: FoundTraces, missing: Vec<MissingTrace>, pretty: bool) -> Result<Response, JaegerApiError> {
    if found.traces.is_empty() {
        found.caveats.check_empty_result()?;
    }
    let warning = found.caveats.partial_warning();
    let mut end = Vec::new();
    write_envelope_end(&mut end, 0, &missing, warning.as_deref());
    let frame = TraceListFrame {
        start: ENVELOPE_START,
        end,
        trace_warning: warning,
        pretty,
    };
    found.into_response(frame).await
}

#[cfg(test)]
mod tests {
    use crate::SelectConfig;
    use crate::jaeger::JaegerApi;
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use common_macros::boxed_async;
    use common_model::ids::{SpanId, TraceId};
    use common_model::span::{Span, Trace};
    use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
    use common_plan::query::{QueryPlan, QueryResult, RankedTrace, ScanStats};
    use common_plan::schedule::QueryThreadPool;
    use futures::{StreamExt as _, stream};
    use serde_json::Value;
    use std::sync::Arc;
    use tower::ServiceExt as _;
    use vtselect_runner::query::QueryRunner;

    /// A source with one trace that returns each span in a separate result part.
    struct SplitTraceSource;

    #[boxed_async]
    impl SpanSource for SplitTraceSource {
        async fn query(&self, _: QueryPlan, _: QueryContext) -> Result<QueryResultStream, QueryError> {
            let part = |id: u8| {
                let trace_id = TraceId([7; 16]);
                let span = Span {
                    trace_id,
                    span_id: SpanId([id; 8]),
                    ..Span::default()
                };
                let trace = Trace::new(trace_id, vec![span]);
                let found = vec![RankedTrace { rank: 1, trace }];
                let stats = ScanStats::default();
                Ok(QueryResult::Traces { found, stats })
            };
            Ok(stream::iter([1, 2]).map(part).boxed())
        }
    }

    #[tokio::test]
    async fn trace_split_across_result_parts_is_merged() {
        let config = SelectConfig::default();
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = Arc::new(QueryRunner::new(
            config.runner_options(),
            Arc::new(SplitTraceSource),
            pool,
        ));
        let router = JaegerApi::new(&config, runner).router();
        let id = "07".repeat(16);
        for path in [
            "/api/traces?limit=5".to_owned(),
            format!("/api/traces/{id}"),
            format!("/api/traces/{id}?prettyPrint=true"),
        ] {
            let request = Request::get(&path).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status().as_u16(), 200, "{path}");
            let length = response.headers()["content-length"].to_str().unwrap().parse::<usize>();
            let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
            assert_eq!(length.unwrap(), body.len());
            let json: Value = serde_json::from_slice(&body).unwrap();
            let traces = json["data"].as_array().unwrap();
            let spans: Vec<_> = traces
                .iter()
                .map(|trace| trace["spans"].as_array().unwrap().len())
                .collect();
            assert_eq!(spans, [2], "{path}");
        }
    }
}
