//! Calls between services.

use super::harness::{StoreHarness, TENANT};
use super::spans::{noon, service, span, span_id};
use common_model::ids::TenantId;
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::query::graph::{ConnectionType, ServiceEdge, ServiceGraphQuery};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};

/// Returns the client, the server and the number of the direct calls.
pub(super) async fn calls(harness: &StoreHarness, tenant: TenantId, range: TimeRange) -> Vec<(String, String, u64)> {
    let plan = QueryPlan {
        tenant,
        range,
        filter: SpanFilter::All,
        shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
    };
    match harness.query(plan).await {
        QueryResult::Groups { groups, .. } => ServiceEdge::all(&groups)
            .into_iter()
            .filter(|edge| edge.connection == ConnectionType::Direct)
            .map(|edge| (edge.client, edge.server, edge.calls))
            .collect(),
        other => panic!("expected a graph, got {other:?}"),
    }
}

fn service_span(trace: u128, number: u64, parent: u64, service_name: &str, start: u64) -> Span {
    let parent_span_id = (parent > 0).then(|| span_id(parent));
    Span {
        resource: service(service_name),
        parent_span_id,
        ..span(trace, number, start)
    }
}

fn edge(parent: &str, child: &str, calls: u64) -> (String, String, u64) {
    (parent.to_owned(), child.to_owned(), calls)
}

/// The time range applies to the child. Its parent may be outside the range and in another request.
pub async fn edges_over_batches_and_ranges(harness: &StoreHarness) {
    let start = noon();
    harness.write(&[service_span(1, 3, 2, "db", start + 2)]).await;
    harness
        .write(&[
            service_span(1, 2, 1, "shop", start + 1),
            service_span(2, 8, 7, "shop", start + 1),
        ])
        .await;
    harness.write(&[service_span(1, 1, 0, "web", start)]).await;
    let both = [edge("shop", "db", 1), edge("web", "shop", 1)];
    assert_eq!(calls(harness, TENANT, TimeRange::ALL).await, both);
    let range = |from, to| TimeRange::new(UnixNanos(from), UnixNanos(to));
    assert_eq!(calls(harness, TENANT, range(start + 1, start + 1)).await, both[1..]);
    assert_eq!(calls(harness, TENANT, range(start + 2, u64::MAX)).await, both[..1]);
    assert_eq!(calls(harness, TENANT, range(0, start)).await, []);
    harness.write(&[service_span(2, 7, 0, "web", start)]).await;
    assert_eq!(
        calls(harness, TENANT, range(start + 1, start + 1)).await,
        [edge("web", "shop", 2)]
    );
}

/// A client span and a server span from different requests form one call, whichever of them is in the range. A database
/// and an uninstrumented caller are named by attributes.
pub async fn service_graph_pairs_clients_and_servers(harness: &StoreHarness) {
    let start = noon();
    let with_kind = |kind, span: Span| Span {
        kind,
        end: UnixNanos(span.start.0 + 1_000),
        ..span
    };
    let client = service_span(1, 2, 1, "web", start + 1);
    let server = Span {
        status_code: StatusCode::ERROR,
        ..service_span(1, 4, 3, "shop", start + 5)
    };
    let database = Span {
        attributes: vec![Attribute::new("db.system", "redis")],
        ..service_span(1, 5, 4, "shop", start + 6)
    };
    harness.write(&[with_kind(SpanKind::SERVER, server)]).await;
    harness
        .write(&[
            with_kind(SpanKind::SERVER, service_span(1, 1, 0, "web", start)),
            with_kind(SpanKind::CLIENT, client),
            with_kind(SpanKind::INTERNAL, service_span(1, 3, 2, "web", start + 2)),
        ])
        .await;
    harness.write(&[with_kind(SpanKind::CLIENT, database)]).await;
    let graph = |from| QueryPlan {
        tenant: TENANT,
        range: TimeRange::new(UnixNanos(from), UnixNanos::MAX),
        filter: SpanFilter::All,
        shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
    };
    let edges = async |from| match harness.query(graph(from)).await {
        QueryResult::Groups { groups, .. } => ServiceEdge::all(&groups),
        other => panic!("expected a graph, got {other:?}"),
    };
    let summarize = |edges: Vec<ServiceEdge>| -> Vec<_> {
        let to_tuple = |edge: ServiceEdge| {
            assert!((edge.duration_quantile(0.5) - 1_000.0).abs() < 0.5, "{edge:?}");
            (edge.client, edge.server, edge.connection, edge.calls, edge.failed)
        };
        edges.into_iter().map(to_tuple).collect()
    };
    let edge =
        |client: &str, server: &str, connection, failed| (client.to_owned(), server.to_owned(), connection, 1, failed);
    let all = [
        edge("shop", "redis", ConnectionType::Database, 0),
        edge("user", "web", ConnectionType::FromOutside, 0),
        edge("web", "shop", ConnectionType::Direct, 1),
    ];
    assert_eq!(summarize(edges(0).await), all);
    assert_eq!(summarize(edges(start + 5).await), [all[0].clone(), all[2].clone()]);
    assert_eq!(summarize(edges(start + 7).await), []);
}
