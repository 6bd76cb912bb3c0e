//! `GET /api/dependencies`: calls between services. Databases and uninstrumented peers do not count as services here.

use super::request::JaegerApiCall;
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::params;
use crate::jaeger::service::display_name;
use crate::lookback::parse_lookback;
use axum::extract::State;
use axum::response::Response;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::graph::{CallFunction, CallGroup, ConnectionType, ServiceGraphQuery};
use common_plan::query::scalar::TimeRole;
use common_plan::query::states::State as AggregateState;
use common_plan::query::{AggregateGroups, QueryPlan, QueryShape, SpanFilter};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::http::{json, mark_partial};
use vtselect_runner::query::ResultKind;

/// One day.
const DEFAULT_LOOKBACK_MILLIS: u64 = 86_400_000;

/// If `service` is given, only the edges to and from it are returned.
pub(crate) async fn dependencies(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let lookback = parse_lookback(&call.params).map_err(|error| params::parse_error("lookback", error))?;
    // Only a long lookback reaches the present from the far future.
    let role = lookback.map_or(TimeRole::Exact, |_| TimeRole::End);
    let now = UnixNanos::now();
    let end = params::time(&call.params, "endTs", role, now)?.unwrap_or(now);
    let lookback = lookback.unwrap_or(DEFAULT_LOOKBACK_MILLIS);
    let start = UnixNanos(end.0.saturating_sub(UnixNanos::from_millis(lookback).0));
    let (edges, partial) = find_dependencies(&api, &call, TimeRange::new(start, end)).await?;
    let service = call.params.get("service");
    let selected = edges
        .iter()
        .filter(|((parent, child), _)| service.is_none_or(|service| parent == service || child == service));
    // Grafana treats any entry in `errors` as a failure and shows no graph, so a partial result, which was explicitly
    // allowed, is flagged only in the header.
    let response = call.respond_with_envelope(&api, 0, false, |out| {
        out.array(selected, |out, ((parent, child), calls)| {
            let out = out.buffer();
            out.extend_from_slice(b"{\"parent\":");
            json::string(out, parent);
            out.extend_from_slice(b",\"child\":");
            json::string(out, child);
            out.extend_from_slice(b",\"callCount\":");
            json::unsigned(out, *calls);
            out.push(b'}');
            Ok(())
        })
    })?;
    Ok(mark_partial(response, partial))
}

/// Call counts, keyed by parent and child service name.
pub(crate) type DependencyCallCounts = BTreeMap<(String, String), u64>;

/// Returns the calls between services, and whether the result is partial. These are the edges of the service graph that
/// the PromQL API exposes, without databases and uninstrumented peers.
pub(crate) async fn find_dependencies(
    api: &JaegerApi,
    call: &JaegerApiCall,
    range: TimeRange,
) -> Result<(DependencyCallCounts, bool), JaegerApiError> {
    let graph = ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls],
    };
    let plan = QueryPlan {
        tenant: call.tenant()?,
        range,
        filter: SpanFilter::All,
        shape: QueryShape::ServiceGraph(graph),
    };
    let output = api
        .runner
        .run_extrapolated(plan, call.query_request(ResultKind::PlainNumbers)?)
        .await?;
    let edges = service_edges(&output.result.into_groups()?);
    Ok((edges, output.caveats.is_partial()))
}

fn service_edges(groups: &AggregateGroups) -> DependencyCallCounts {
    let mut edges = DependencyCallCounts::new();
    for edge in CallGroup::all(groups) {
        if let (ConnectionType::Direct | ConnectionType::Messaging, [AggregateState::Count(calls)]) =
            (edge.connection, groups.group_states(edge.group).as_slice())
        {
            let services = (
                display_name(edge.client).into_owned(),
                display_name(edge.server).into_owned(),
            );
            *edges.entry(services).or_default() += calls.get();
        }
    }
    edges
}
