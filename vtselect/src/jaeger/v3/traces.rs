//! Trace search and lookup by id, returned as OTLP/JSON. All traces of a response are in one array.

use super::params;
use super::response::JaegerV3Error;
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::handlers::{FoundTraces, JaegerApiCall, TraceEncodingOptions, TraceListFrame, fetch_traces};
use axum::extract::{Path, State};
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use common_plan::query::{QueryPlan, QueryShape, TraceOrder};
use std::sync::Arc;

/// `GET /api/v3/traces`.
pub(super) async fn search(State(api): State<Arc<JaegerApi>>, call: JaegerApiCall) -> Result<Response, JaegerV3Error> {
    let tenant = call.tenant()?;
    let search = params::search(&call.params, api.max_traces)?;
    if search.page.is_some() {
        let reason = "this endpoint does not support pagination: use /api/v3/trace-summaries or /api/v3/spans";
        return Err(params::malformed("query.pagination", reason).into());
    }
    let options = TraceEncodingOptions::otlp(&api, search.raw);
    let shape = QueryShape::Search {
        limit: search.limit,
        order: TraceOrder::Newest,
    };
    respond(
        fetch_traces(&api, &call, search.into_plan(tenant, shape), options).await?,
        call.pretty(),
    )
    .await
}

/// `GET /api/v3/traces/{trace_id}`.
pub(super) async fn trace(
    State(api): State<Arc<JaegerApi>>,
    Path(id): Path<String>,
    call: JaegerApiCall,
) -> Result<Response, JaegerV3Error> {
    let id = TraceId::from_pasted(&id).map_err(|reason| params::malformed("trace_id", reason))?;
    let options = TraceEncodingOptions::otlp(&api, params::trace_lookup_is_raw(&call.params)?);
    let plan = QueryPlan::traces_by_id(call.tenant()?, vec![id]);
    respond(fetch_traces(&api, &call, plan, options).await?, call.pretty()).await
}

/// Builds the response. As in Jaeger, an empty result is an error, because clients detect it by the status code.
async fn respond(found: FoundTraces, pretty: bool) -> Result<Response, JaegerV3Error> {
    if found.traces.is_empty() {
        found.caveats.check_not_found().map_err(JaegerApiError::from)?;
        return Err(JaegerApiError::not_found("No traces found").into());
    }
    let frame = TraceListFrame {
        start: br#"{"result":{"resourceSpans":"#,
        end: b"}}".to_vec(),
        trace_warning: None,
        pretty,
    };
    Ok(found.into_response(frame).await?)
}
