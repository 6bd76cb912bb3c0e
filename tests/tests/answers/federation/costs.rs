//! Counts sequential round trips. The clock is paused, so only the latency of the members advances it.

use super::comparison::assert_same_result;
use super::fixture::{EndpointFault, MemberStore, TestEndpoint, client_span, federate, run, server_span, union_of};
use super::plans::{children, counts, counts_by_root, graph, plan, rows, summaries};
use common_plan::query::{CatalogQuery, QueryShape, TraceOrder};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtselect_runner::query::federation::Member;

const LATENCY: Duration = Duration::from_millis(100);

fn distant_endpoint(store: &MemberStore) -> TestEndpoint {
    TestEndpoint {
        latency: LATENCY,
        ..store.endpoint()
    }
}

fn round_trips_since(start: Instant) -> u128 {
    start.elapsed().as_millis() / LATENCY.as_millis()
}

/// Runs each shape on so many traces, which all cross, and checks its maximum number of round trips.
async fn assert_round_trips(traces: u64, limits: Vec<(QueryShape, u128)>) {
    let clients = Vec::from_iter((0..traces).map(client_span));
    let servers = Vec::from_iter((0..traces).map(server_span));
    let federation = federate(vec![
        distant_endpoint(&MemberStore::with_spans(&clients).await).into_member("eu"),
        distant_endpoint(&MemberStore::with_spans(&servers).await).into_member("us"),
    ]);
    let reference = MemberStore::with_spans(&[clients, servers].concat()).await;
    for (shape, limit) in limits {
        let plan = plan(shape);
        let start = Instant::now();
        let result = run(&union_of(&federation, &[]), &plan).await;
        let round_trips = round_trips_since(start);
        assert!(
            (1..=limit).contains(&round_trips),
            "{round_trips} round trips: {plan:?}"
        );
        assert_same_result(&result, &run(&*reference.source, &plan).await, &plan);
    }
}

#[tokio::test(start_paused = true)]
async fn each_shape_takes_few_round_trips() {
    let order = TraceOrder::Newest;
    let limits = vec![
        (QueryShape::TracesById(vec![client_span(0).trace_id]), 1),
        (QueryShape::Catalog(CatalogQuery::Services), 1),
        (counts(None), 1),
        (rows(Some(20)), 1),
        (QueryShape::Search { limit: 20, order }, 2),
        (summaries(Vec::new(), 20, order), 3),
        (summaries(children(), 20, order), 3),
        (counts_by_root(children()), 4),
        (graph(), 4),
    ];
    assert_round_trips(100, limits).await;
}

#[tokio::test(start_paused = true)]
async fn a_search_stops_fetching_once_it_has_enough_matches() {
    assert_round_trips(2_000, vec![(summaries(children(), 20, TraceOrder::Newest), 4)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_mirror_delays_only_the_first_plan_of_a_request() {
    let store = MemberStore::with_spans(&[client_span(0)]).await;
    let failing = distant_endpoint(&store);
    *failing.fault.lock() = Some((EndpointFault::Rejection, 0));
    let member = Member::new("eu", vec![Arc::new(failing), Arc::new(distant_endpoint(&store))]);
    let source = union_of(&federate(vec![member]), &[]);
    for expected in [2, 1] {
        let start = Instant::now();
        run(&source, &plan(counts(None))).await;
        assert_eq!(round_trips_since(start), expected);
    }
}
