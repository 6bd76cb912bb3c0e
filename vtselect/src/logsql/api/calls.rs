//! The `calls` endpoint: the service graph for any filter. The filter applies to the span recorded by the called
//! service, or to the caller's span if there is no other. Conditions on the environment apply to the caller.

use axum::extract::{Request, State};
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::graph::{ConnectionType, ServiceEdge, ServiceGraphQuery, tests_environment};
use common_plan::query::{QueryPlan, QueryShape};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams};
use super::error::{LogsqlApiError, LogsqlResponse};
use crate::logsql::run::LogsqlEngine;
use vtselect_findings::service_graph_neighborhood;
use vtselect_logsql::exec::ExecError;
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};

/// Default and maximum number of hops that are followed from a service.
const DEFAULT_DEPTH: u64 = 1;
const MAX_DEPTH: u64 = 10;

/// The service graph.
#[derive(Serialize, ToSchema)]
struct ServiceCallsResponse<'e> {
    calls: Vec<ServiceEdgeJson<'e>>,
}

/// The calls from one service to another.
#[derive(Serialize, ToSchema)]
struct ServiceEdgeJson<'e> {
    client: &'e str,
    /// The called service or address. `*` represents further addresses.
    server: &'e str,
    /// `direct`, `messaging`, `database`, `from_outside` or `to_outside`
    connection: &'static str,
    calls: u64,
    failed: u64,
    /// Failed calls that got an HTTP status from 400 to 499, and that the called service did not count as failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    client_errors: Option<u64>,
    /// Median latency in nanoseconds, as measured by the called service.
    p50: f64,
    /// 95th percentile of the latency.
    p95: f64,
    /// Median latency in nanoseconds, as measured by the caller. Only for `direct` calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    client_p50: Option<f64>,
    /// 95th percentile of the latency, as measured by the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    client_p95: Option<f64>,
    /// Median time that messages waited, in nanoseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    wait_p50: Option<f64>,
    /// 95th percentile of the time that messages waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    wait_p95: Option<f64>,
    /// Calls for which the called service recorded no span.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    unanswered: Option<UnansweredCallsJson<'e>>,
    /// True if the filter tests the environment, and the two sides of some calls differ in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    crosses_environments: Option<bool>,
}

/// Calls that only the caller recorded.
#[derive(Serialize, ToSchema)]
struct UnansweredCallsJson<'e> {
    calls: u64,
    /// The address that received most of these calls.
    address: &'e str,
}

/// Returns the service graph.
///
/// The filter applies to the span of the called service, or to the caller's span if there is no other. Conditions
/// that test only the environment apply to the caller, if it has one.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/calls",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("service" = Option<String>, Query, description = "Only calls upstream or downstream of this service."),
        ("depth" = Option<u64>, Query, maximum = 10, description = "Number of hops from `service`. Default: 1."),
    ),
    responses((status = 200, description = "The edges of the graph.", body = ServiceCallsResponse))
)]
pub(super) async fn get_service_graph(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_filter()?.extrapolated();
    let service = request.args.get("service").map(str::to_owned);
    let depth = match request.args.get_u64("depth")? {
        0 => DEFAULT_DEPTH,
        depth if depth <= MAX_DEPTH => depth,
        _ => {
            return Err(LogsqlApiError::bad_request(format!(
                "depth must be at most {MAX_DEPTH}"
            )));
        }
    };
    api.execute_json(&request, move |engine, query, out| {
        let summary = engine.plan_for_shape(query, QueryShape::ServiceGraph(ServiceGraphQuery::summary()))?;
        let details = QueryPlan {
            shape: QueryShape::ServiceGraph(if tests_environment(&summary.filter) {
                ServiceGraphQuery::details_with_environments()
            } else {
                ServiceGraphQuery::details_with_outcomes()
            }),
            ..summary.clone()
        };
        let mut edges = match query_edges(engine, details) {
            // The details are grouped by address, and there may be too many.
            Err(ExecError::Source(QueryError::OverBucketLimit(_)) | ExecError::OverBudget { .. }) => {
                let message = "the graph lacks the details of calls: they exceed --search.maxMemoryPerQuery or \
                    --bucket.maxRequestsPerQuery";
                engine.limits().caveats().add(CaveatReason::LimitReached, message);
                query_edges(engine, summary)
            }
            result => result,
        }?;
        if let Some(service) = &service {
            edges = service_graph_neighborhood(edges, service, depth);
        }
        let calls = edges.iter().map(ServiceEdgeJson::from_edge).collect();
        Ok(out.json(&ServiceCallsResponse { calls })?)
    })
    .await
}

fn query_edges(engine: &LogsqlEngine, plan: QueryPlan) -> Result<Vec<ServiceEdge>, ExecError> {
    let (result, _account) = engine.execute_plan(plan)?;
    Ok(ServiceEdge::all(&result.into_groups()?))
}

impl<'e> ServiceEdgeJson<'e> {
    fn from_edge(edge: &'e ServiceEdge) -> Self {
        Self {
            client: &edge.client,
            server: &edge.server,
            connection: match edge.connection {
                ConnectionType::Direct => "direct",
                ConnectionType::Messaging | ConnectionType::Linked => "messaging",
                ConnectionType::Database => "database",
                ConnectionType::FromOutside => "from_outside",
                ConnectionType::ToOutside => "to_outside",
            },
            calls: edge.calls,
            failed: edge.failed,
            client_errors: (edge.client_errors > 0).then_some(edge.client_errors),
            p50: edge.duration_quantile(0.5),
            p95: edge.duration_quantile(0.95),
            client_p50: edge.client_duration_quantile(0.5),
            client_p95: edge.client_duration_quantile(0.95),
            wait_p50: edge.wait_quantile(0.5),
            wait_p95: edge.wait_quantile(0.95),
            unanswered: edge.address.as_deref().map(|address| UnansweredCallsJson {
                calls: edge.client_only,
                address,
            }),
            crosses_environments: edge.crosses_environments.then_some(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use axum::body::{Body, to_bytes};
    use common_macros::boxed_async;
    use common_memory_store::MemoryStore;
    use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
    use common_model::otlp::encode::protobuf;
    use common_model::span::{Span, SpanKind};
    use common_model::time::UnixNanos;
    use common_plan::contract::{BatchWrite, QueryContext, QueryResultStream, SpanSink as _, SpanSource};
    use common_plan::schedule::QueryThreadPool;
    use vtselect_runner::query::QueryRunner;

    /// Rejects the plans of all graphs but the summary, with the given error.
    struct SummaryOnlyStore(MemoryStore, fn() -> QueryError);

    #[boxed_async]
    impl SpanSource for SummaryOnlyStore {
        async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
            match &plan.shape {
                QueryShape::ServiceGraph(query) if *query != ServiceGraphQuery::summary() => Err(self.1()),
                _ => self.0.query(plan, context).await,
            }
        }
    }

    #[tokio::test]
    async fn falls_back_to_the_summary_graph_if_details_exceed_the_request_limit() {
        assert_summary_after(|| QueryError::OverBucketLimit("too many requests".to_owned())).await;
    }

    #[tokio::test]
    async fn falls_back_to_the_summary_graph_if_details_exceed_the_memory_limit() {
        assert_summary_after(|| QueryError::OverBudget {
            limit_bytes: 1,
            what: "groups".into(),
        })
        .await;
    }

    async fn assert_summary_after(error: fn() -> QueryError) {
        let request = Span {
            trace_id: TraceId([1; 16]),
            span_id: SpanId([1; 8]),
            kind: SpanKind::SERVER,
            start: UnixNanos(1_000),
            end: UnixNanos(2_000),
            ..Span::default()
        };
        let store = MemoryStore::new();
        let tenant = TenantId::default();
        let otlp = protobuf(&[request]);
        let write = BatchWrite {
            tenant,
            request_id: RequestId::from_body(tenant, &otlp),
            otlp: otlp.into(),
        };
        store.write(write).await.unwrap();
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(
            SelectConfig::default().runner_options(),
            Arc::new(SummaryOnlyStore(store, error)),
            pool,
        );
        let api = Arc::new(LogsqlApi::new(Arc::new(runner)));
        let response = get_service_graph(State(api), Request::get("/?query=*").body(Body::empty()).unwrap())
            .await
            .unwrap();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let body = String::from_utf8_lossy(&body);
        assert!(body.contains(r#""connection":"from_outside","calls":1,"#), "{body}");
    }
}
