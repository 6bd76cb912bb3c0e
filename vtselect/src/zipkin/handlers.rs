//! The calls.

use super::ZipkinApi;
use super::error::ApiError;
use super::request::Call;
use super::search;
use super::span;
use crate::http::mark_partial;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common::query::graph::{CallFunction, Connection, Edge, GraphQuery};
use common::query::states::State as Known;
use common::query::{Answer, CatalogueQuery, Filter, FoundTrace, Groups, Plan, Shape};
use common::schedule::give_way;
use common::time::UnixNanos;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// `GET /api/v2/services`: all names, sorted.
pub(super) async fn services(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let plan = Plan::catalogue(call.tenant, CatalogueQuery::Services);
    let whole = call.ask(&api, plan).await?;
    let names: BTreeSet<&str> = match &whole.answer {
        Answer::Services(names) => names
            .iter()
            .map(|name| &**name)
            .filter(|name| !name.is_empty())
            .collect(),
        _ => BTreeSet::new(),
    };
    respond(json(&names)?, whole.partial.is_set())
}

/// `GET /api/v2/spans?serviceName=`: the names of a service's spans.
pub(super) async fn span_names(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let Some(service) = call.params.get("serviceName") else {
        return Err(ApiError::bad_request("parameter serviceName is required"));
    };
    let query = CatalogueQuery::Operations {
        service: service.into(),
        kind: None,
    };
    let whole = call.ask(&api, Plan::catalogue(call.tenant, query)).await?;
    let names: BTreeSet<&str> = match &whole.answer {
        Answer::Operations(found) => found.iter().map(|operation| &*operation.name).collect(),
        _ => BTreeSet::new(),
    };
    respond(json(&names)?, whole.partial.is_set())
}

/// `GET /api/v2/traces`: a search.
pub(super) async fn traces(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let plan = search::plan(&call.params, call.tenant, UnixNanos::now(), api.max_traces)?;
    list(&api, &call, plan).await
}

/// `GET /api/v2/traceMany?traceIds=a,b`.
pub(super) async fn trace_many(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let ids = call.params.get("traceIds").unwrap_or_default().split(',');
    let ids: BTreeSet<_> = ids
        .map(|id| search::trace_id("traceIds", id))
        .collect::<Result<_, _>>()?;
    if ids.len() > api.max_traces {
        let why = format!("more than --search.maxTraces={} ids", api.max_traces);
        return Err(ApiError::malformed("traceIds", why));
    }
    list(&api, &call, Plan::traces_by_id(call.tenant, ids.into_iter().collect())).await
}

/// `GET /api/v2/trace/{trace_id}`.
pub(super) async fn trace(
    State(api): State<Arc<ZipkinApi>>,
    Path(id): Path<String>,
    call: Call,
) -> Result<Response, ApiError> {
    let id = search::trace_id("traceId", &id)?;
    let plan = Plan::traces_by_id(call.tenant, vec![id]);
    let write = move |found: &[FoundTrace], partial_cause: Option<&str>| match found.first() {
        Some(found) => json(&span::trace(&found.trace.spans, partial_cause)),
        None => Err(ApiError::not_found(format!("trace {id} not found"))),
    };
    written(&api, &call, plan, write).await
}

/// `GET /api/v2/dependencies?endTs=&lookback=`: calls between services, without databases and what records no spans.
pub(super) async fn dependencies(State(api): State<Arc<ZipkinApi>>, call: Call) -> Result<Response, ApiError> {
    let graph = GraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls, CallFunction::Failed],
    };
    let plan = Plan {
        tenant: call.tenant,
        range: search::range(&call.params, UnixNanos::now())?,
        filter: Filter::All,
        shape: Shape::ServiceGraph(graph),
    };
    let whole = call.ask(&api, plan).await?;
    let links = match &whole.answer {
        Answer::Groups { groups, .. } => links(groups),
        _ => Vec::new(),
    };
    respond(json(&links)?, whole.partial.is_set())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Link {
    parent: String,
    child: String,
    call_count: u64,
    error_count: u64,
}

fn links(groups: &Groups) -> Vec<Link> {
    let mut links: BTreeMap<(String, String), (u64, u64)> = BTreeMap::new();
    for edge in Edge::all(groups) {
        if let (Connection::Direct | Connection::Messaging, [Known::Count(calls), Known::Count(failed)]) =
            (edge.connection, groups.states_of(edge.group).as_slice())
        {
            let services = (edge.client.into_owned(), edge.server.into_owned());
            let counts = links.entry(services).or_default();
            counts.0 += calls.get();
            counts.1 += failed.get();
        }
    }
    let link = |((parent, child), (call_count, error_count))| Link {
        parent,
        child,
        call_count,
        error_count,
    };
    links.into_iter().map(link).collect()
}

async fn list(api: &ZipkinApi, call: &Call, plan: Plan) -> Result<Response, ApiError> {
    let write = |found: &[FoundTrace], partial_cause: Option<&str>| {
        let mut traces = Vec::with_capacity(found.len());
        for found in found {
            give_way()?;
            traces.push(span::trace(&found.trace.spans, partial_cause));
        }
        json(&traces)
    };
    written(api, call, plan, write).await
}

/// Asks for traces, and writes them on the threads of queries.
async fn written(
    api: &ZipkinApi,
    call: &Call,
    plan: Plan,
    write: impl FnOnce(&[FoundTrace], Option<&str>) -> Result<Vec<u8>, ApiError> + Send + 'static,
) -> Result<Response, ApiError> {
    let session = call.begin(api).await?;
    let Answer::Traces { found, .. } = session.whole(plan).await? else {
        return Err(ApiError::unexpected());
    };
    if found.is_empty() {
        session.partial().check_not_found()?;
    }
    let partial_cause = session.partial().cause();
    let body = session.work(move |_| write(&found, partial_cause.as_deref()));
    let body = body.await?;
    session.answered();
    respond(body, session.is_partial())
}

pub(super) fn json(value: &impl Serialize) -> Result<Vec<u8>, ApiError> {
    let written = serde_json::to_vec(value);
    written.map_err(|error| ApiError::internal(error.to_string()))
}

pub(super) fn respond(body: Vec<u8>, is_partial: bool) -> Result<Response, ApiError> {
    let response = ([(CONTENT_TYPE, "application/json")], body).into_response();
    Ok(mark_partial(response, is_partial))
}
