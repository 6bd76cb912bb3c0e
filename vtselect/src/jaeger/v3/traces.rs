//! Traces by id and by search, as OTLP/JSON. All traces of an answer are in one list.

use super::super::JaegerApi;
use super::super::envelope::{ApiError, Written, attach, close_list, indented, json_response};
use super::super::handlers::{Call, Form, Found, found};
use super::super::ids::parse_trace_id;
use super::answer::Failed;
use super::params;
use axum::extract::{Path, State};
use axum::response::Response;
use common::query::{Order, Plan, Shape};
use std::sync::Arc;

/// `GET /api/v3/traces`.
pub(super) async fn search(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, Failed> {
    let tenant = call.tenant()?;
    let search = params::search(&call.params, api.max_traces)?;
    if search.page.is_some() {
        let why = "this endpoint does not support pagination: use /api/v3/trace-summaries or /api/v3/spans";
        return Err(params::malformed("query.pagination", why).into());
    }
    let form = Form::otlp(&api, search.raw);
    let shape = Shape::Search {
        limit: search.limit,
        order: Order::Newest,
    };
    respond(
        found(&api, &call, search.plan(tenant, shape), form).await?,
        call.pretty(),
    )
    .await
}

/// `GET /api/v3/traces/{trace_id}`.
pub(super) async fn trace(
    State(api): State<Arc<JaegerApi>>,
    Path(id): Path<String>,
    call: Call,
) -> Result<Response, Failed> {
    let id = parse_trace_id(&id).map_err(|why| params::malformed("trace_id", why))?;
    let form = Form::otlp(&api, params::of_one_trace(&call.params)?);
    let plan = Plan::traces_by_id(call.tenant()?, vec![id]);
    respond(found(&api, &call, plan, form).await?, call.pretty()).await
}

/// That there is nothing is an error, as in Jaeger: clients tell it by the status.
async fn respond(found: Found, pretty: bool) -> Result<Response, Failed> {
    let Found { traces, partial } = found;
    if traces.is_empty() {
        partial.check_not_found().map_err(ApiError::from)?;
        return Err(ApiError::not_found("No traces found").into());
    }
    let partial = partial.is_set();
    let (mut body, mut out) = (Vec::new(), b"{\"result\":{\"resourceSpans\":[".to_vec());
    for (_, trace) in traces {
        attach(&mut body, &mut out, trace);
        out.push(b',');
    }
    close_list(&mut out);
    out.extend_from_slice(b"}}");
    body.push(out.into());
    if pretty {
        body = indented(body).await?;
    }
    Ok(json_response(Written { body, partial }))
}
