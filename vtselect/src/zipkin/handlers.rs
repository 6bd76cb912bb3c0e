//! HTTP handlers for services, span names, traces and dependencies.

use super::ZipkinApi;
use super::error::ZipkinApiError;
use super::request::ZipkinApiCall;
use super::search;
use super::span;
use axum::extract::{Path, State};
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::span::parents::reparent_early_children;
use common_model::time::UnixNanos;
use common_plan::query::graph::{CallFunction, CallGroup, ConnectionType, ServiceGraphQuery, UNKNOWN_CALLER};
use common_plan::query::states::State as AggregateState;
use common_plan::query::{AggregateGroups, CatalogQuery, QueryPlan, QueryResult, QueryShape, RankedTrace, SpanFilter};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, mark_partial};
use vtselect_runner::query::ResultKind;
use vtselect_runner::span_size::spans_bytes;

/// `GET /api/v2/services`: returns all service names, sorted.
pub(super) async fn services(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let plan = QueryPlan::catalog(call.tenant, CatalogQuery::Services);
    let output = call.run_query(&api, plan).await?;
    let names: BTreeSet<&str> = match &output.result {
        QueryResult::Services(names) => names
            .iter()
            .map(|name| &**name)
            .filter(|name| !name.is_empty())
            .collect(),
        _ => BTreeSet::new(),
    };
    respond_with_list(&api, &call, &names, output.caveats.is_partial())
}

/// `GET /api/v2/spans?serviceName=`: returns the span names of a service.
pub(super) async fn span_names(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let Some(service) = call.params.get("serviceName") else {
        return Err(ZipkinApiError::bad_request("parameter serviceName is required"));
    };
    let query = CatalogQuery::Operations {
        service: service.into(),
        kind: None,
    };
    let output = call.run_query(&api, QueryPlan::catalog(call.tenant, query)).await?;
    let names: BTreeSet<&str> = match &output.result {
        QueryResult::Operations(found) => found.iter().map(|operation| &*operation.name).collect(),
        _ => BTreeSet::new(),
    };
    respond_with_list(&api, &call, &names, output.caveats.is_partial())
}

/// `GET /api/v2/traces`: searches for traces.
pub(super) async fn traces(State(api): State<Arc<ZipkinApi>>, call: ZipkinApiCall) -> Result<Response, ZipkinApiError> {
    let plan = search::plan(&call.params, call.tenant, UnixNanos::now(), api.max_traces)?;
    respond_with_trace_list(&api, &call, plan).await
}

/// `GET /api/v2/traceMany?traceIds=a,b`.
pub(super) async fn trace_many(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let ids = call.params.get("traceIds").unwrap_or_default().split(',');
    let ids: BTreeSet<_> = ids
        .map(|id| search::parse_trace_id("traceIds", id))
        .collect::<Result<_, _>>()?;
    if ids.len() > api.max_traces {
        let reason = format!("more than --search.maxTraces={} ids", api.max_traces);
        return Err(ZipkinApiError::malformed("traceIds", reason));
    }
    respond_with_trace_list(
        &api,
        &call,
        QueryPlan::traces_by_id(call.tenant, ids.into_iter().collect()),
    )
    .await
}

/// `GET /api/v2/trace/{trace_id}`.
pub(super) async fn trace(
    State(api): State<Arc<ZipkinApi>>,
    Path(id): Path<String>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let id = search::parse_trace_id("traceId", &id)?;
    let plan = QueryPlan::traces_by_id(call.tenant, vec![id]);
    respond_with_traces(&api, &call, plan, Some(id)).await
}

/// `GET /api/v2/dependencies?endTs=&lookback=`: returns the calls between services, including the remote
/// services that spans name, such as databases and brokers.
pub(super) async fn dependencies(
    State(api): State<Arc<ZipkinApi>>,
    call: ZipkinApiCall,
) -> Result<Response, ZipkinApiError> {
    let graph = ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls, CallFunction::Failed],
    };
    let plan = QueryPlan {
        tenant: call.tenant,
        range: search::time_range(&call.params, UnixNanos::now())?,
        filter: SpanFilter::All,
        shape: QueryShape::ServiceGraph(graph),
    };
    let output = api
        .runner
        .run_extrapolated(plan, call.query_request(ResultKind::PlainNumbers)?)
        .await?;
    let links = dependency_links(&output.result.into_groups()?);
    respond_with_list(&api, &call, &links, output.caveats.is_partial())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ZipkinDependencyLink {
    parent: String,
    child: String,
    call_count: u64,
    error_count: u64,
}

fn dependency_links(groups: &AggregateGroups) -> Vec<ZipkinDependencyLink> {
    let mut links: BTreeMap<(String, String), (u64, u64)> = BTreeMap::new();
    for edge in CallGroup::all(groups) {
        // Zipkin has no node for callers without a name.
        if edge.connection == ConnectionType::FromOutside && edge.client == UNKNOWN_CALLER {
            continue;
        }
        if let [AggregateState::Count(calls), AggregateState::Count(failed)] =
            groups.group_states(edge.group).as_slice()
        {
            let services = (edge.client.into_owned(), edge.server.into_owned());
            let counts = links.entry(services).or_default();
            counts.0 += calls.get();
            counts.1 += failed.get();
        }
    }
    let link = |((parent, child), (call_count, error_count))| ZipkinDependencyLink {
        parent,
        child,
        call_count,
        error_count,
    };
    links.into_iter().map(link).collect()
}

async fn respond_with_trace_list(
    api: &ZipkinApi,
    call: &ZipkinApiCall,
    plan: QueryPlan,
) -> Result<Response, ZipkinApiError> {
    respond_with_traces(api, call, plan, None).await
}

/// Runs `plan` and responds with the list of its traces, or only with the trace `single_id`, which must exist.
async fn respond_with_traces(
    api: &ZipkinApi,
    call: &ZipkinApiCall,
    plan: QueryPlan,
    single_id: Option<TraceId>,
) -> Result<Response, ZipkinApiError> {
    let request = call.query_request(ResultKind::for_plan(&plan))?;
    let session = api.runner.begin(call.tenant, None, request).await?.truncating();
    session.open_traces_of(&plan);
    let mut found = session.execute_and_explain(plan).await?.into_traces()?;
    if found.is_empty() {
        session.caveats().check_not_found()?;
        if let Some(id) = single_id {
            return Err(ZipkinApiError::not_found(format!("trace {id} not found")));
        }
    }
    let missing_data_cause = session.caveats().missing_data_cause();
    span::add_truncation_warnings(&mut found, session.caveats());
    session.caveats().mark_partial_if_truncated();
    let write = move |out: &mut ResponseWriter| {
        for found in &mut found {
            reparent_early_children(&mut found.trace.spans);
        }
        out.hold(spans_bytes(found.iter().flat_map(|found| &found.trace.spans)))?;
        let write_trace = |out: &mut ResponseWriter, found: &RankedTrace| {
            span::write_trace(out, &found.trace.spans, missing_data_cause.as_deref())
        };
        match found.first() {
            Some(only) if single_id.is_some() => write_trace(out, only),
            _ => out.array(&found, write_trace),
        }
    };
    let body = session.renderer().render(write).await?;
    session.mark_completed();
    Ok(mark_partial(
        body.into_response(JSON_CONTENT_TYPE),
        session.is_partial(),
    ))
}

pub(super) fn respond_with_list(
    api: &ZipkinApi,
    call: &ZipkinApiCall,
    list: &impl Serialize,
    is_partial: bool,
) -> Result<Response, ZipkinApiError> {
    let body = api.runner.renderer(call.tenant).render_buffered(|out| out.json(list))?;
    Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), is_partial))
}
