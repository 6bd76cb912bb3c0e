//! `GET /api/dependencies`: calls between services. Databases, and what records no spans, are no services here.

use super::super::JaegerApi;
use super::super::envelope::{ApiError, Envelope, close_list, json_response};
use super::super::params;
use super::super::service::shown;
use super::request::Call;
use crate::http::{json, mark_partial};
use axum::extract::State;
use axum::response::Response;
use common::query::graph::{CallFunction, Connection, Edge, GraphQuery};
use common::query::states::State as Known;
use common::query::{Answer, Filter, Groups, Plan, Shape};
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A day in milliseconds.
const DEFAULT_LOOKBACK_MILLIS: u64 = 86_400_000;

/// `endTs` and `lookback` in milliseconds, `service` keeps the edges to and from it.
pub(crate) async fn dependencies(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, ApiError> {
    let end = params::time(&call.params, "endTs", "milliseconds")?.map_or_else(UnixNanos::now, UnixNanos::from_millis);
    let lookback = params::unsigned(&call.params, "lookback")?.unwrap_or(DEFAULT_LOOKBACK_MILLIS);
    let start = UnixNanos(end.0.saturating_sub(UnixNanos::from_millis(lookback).0));
    let (edges, partial) = find_dependencies(&api, &call, TimeRange::new(start, end)).await?;
    let service = call.params.get("service");
    let mut envelope = Envelope::with_capacity(4 << 10);
    let out = &mut envelope.out;
    out.push(b'[');
    for ((parent, child), calls) in &edges {
        if service.is_some_and(|service| parent != service && child != service) {
            continue;
        }
        out.extend_from_slice(b"{\"parent\":");
        json::string(out, parent);
        out.extend_from_slice(b",\"child\":");
        json::string(out, child);
        out.extend_from_slice(b",\"callCount\":");
        json::unsigned(out, *calls);
        out.extend_from_slice(b"},");
    }
    close_list(out);
    // Grafana takes anything in `errors` for a failure and shows no graph: that it is incomplete is said by the header only.
    let response = json_response(envelope.close(0, &[], call.pretty()));
    Ok(mark_partial(response, partial))
}

/// Numbers of calls by the names of both services.
pub(crate) type Dependencies = BTreeMap<(String, String), u64>;

/// The calls between services, and whether some could not be reached: those of the service graph that PromQL tells of, without
/// databases and what records no spans.
pub(crate) async fn find_dependencies(
    api: &JaegerApi,
    call: &Call,
    range: TimeRange,
) -> Result<(Dependencies, bool), ApiError> {
    let graph = GraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls],
    };
    let plan = Plan {
        tenant: call.tenant()?,
        range,
        filter: Filter::All,
        shape: Shape::ServiceGraph(graph),
    };
    let whole = call.ask(api, plan).await?;
    let edges = match &whole.answer {
        Answer::Groups { groups, .. } => between_services(groups),
        _ => Dependencies::new(),
    };
    Ok((edges, whole.partial.is_set()))
}

fn between_services(groups: &Groups) -> Dependencies {
    let mut edges = Dependencies::new();
    for edge in Edge::all(groups) {
        if let (Connection::Direct | Connection::Messaging, [Known::Count(calls)]) =
            (edge.connection, groups.states_of(edge.group).as_slice())
        {
            let services = (shown(edge.client).into_owned(), shown(edge.server).into_owned());
            *edges.entry(services).or_default() += calls.get();
        }
    }
    edges
}
