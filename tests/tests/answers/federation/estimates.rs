//! Groupings with more crossing traces than the budget allows.

use super::fixture::{MemberStore, TENANT, client_span, request, run, server_span, service, union_of};
use super::plans::{children, counts_by_root, graph, plan};
use common_model::ids::SpanId;
use common_model::span::{Span, StatusCode};
use common_model::value::Attribute;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, collect};
use common_plan::query::graph::CallGroup;
use common_plan::query::states::State;
use common_plan::query::{AggregateGroups, QueryResult, QueryShape};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::query::federation::{CrossingBudget, Federation, UnionSource};

const CROSSING_CALLS: u64 = 4_000;
const FAILED_CALLS: u64 = 7;

/// Lists the crossing traces, but cannot fetch them all.
const FEW_FETCHED: CrossingBudget = CrossingBudget {
    listed_traces: 1 << 17,
    fetched_traces: 1_000,
};
/// Cannot even list them.
const FEW_LISTED: CrossingBudget = CrossingBudget {
    listed_traces: 1_000,
    fetched_traces: 200,
};

/// `web` in the EU calls `shop` in the US, and one call goes to `ledger` in the EU.
async fn federation(budget: CrossingBudget) -> Arc<Federation> {
    let local_call = Span {
        resource: service("ledger"),
        ..server_span(CROSSING_CALLS)
    };
    let mut eu = vec![client_span(CROSSING_CALLS), local_call];
    let mut us = Vec::new();
    for trace in 0..CROSSING_CALLS {
        // Alone, this span is a call to a service that records no spans.
        let mut client = client_span(trace);
        client.attributes.push(Attribute::new("peer.service", "shop.example"));
        eu.push(client);
        let mut server = server_span(trace);
        if trace < FAILED_CALLS {
            server.status_code = StatusCode::ERROR;
        }
        us.push(server);
    }
    let members = vec![
        MemberStore::with_spans(&eu).await.member("eu"),
        MemberStore::with_spans(&us).await.member("us"),
    ];
    Arc::new(Federation::new(members, budget))
}

async fn estimate(federation: &Arc<Federation>, shape: QueryShape) -> AggregateGroups {
    let context = QueryContext::unlimited();
    let result = collect(&union_of(federation, &[]), plan(shape), context.clone()).await;
    let reasons = Vec::from_iter(context.caveats().list().iter().map(|caveat| caveat.reason));
    assert_eq!(reasons, [CaveatReason::TraceSample]);
    let Ok(QueryResult::Groups { groups, .. }) = result else {
        panic!("expected groups: {result:?}");
    };
    groups
}

fn count(groups: &AggregateGroups, group: usize, function: usize) -> u64 {
    match &groups.group_states(group)[function] {
        State::Count(count) => count.get(),
        other => panic!("expected a count: {other:?}"),
    }
}

fn assert_near(got: u64, expected: u64) {
    assert!(got.abs_diff(expected) <= expected / 5, "{got} instead of {expected}");
}

#[tokio::test]
async fn a_graph_keeps_its_edges_and_its_rare_calls_and_failures() {
    for budget in [FEW_FETCHED, FEW_LISTED] {
        let groups = estimate(&federation(budget).await, graph()).await;
        let mut edges = BTreeMap::new();
        for edge in CallGroup::all(&groups) {
            let calls_and_failures = (count(&groups, edge.group, 0), count(&groups, edge.group, 1));
            edges.insert(edge.server.into_owned(), calls_and_failures);
        }
        assert_eq!(Vec::from_iter(edges.keys()), ["ledger", "shop"], "{budget:?}");
        assert_eq!(edges["ledger"], (1, 0));
        assert_near(edges["shop"].0, CROSSING_CALLS);
        assert_eq!(edges["shop"].1, FAILED_CALLS);
    }
}

#[tokio::test]
async fn a_structural_count_is_estimated() {
    for budget in [FEW_FETCHED, FEW_LISTED] {
        let groups = estimate(&federation(budget).await, counts_by_root(children())).await;
        assert_eq!(groups.len(), 1);
        assert_near(count(&groups, 0, 0), CROSSING_CALLS);
    }
}

#[tokio::test]
async fn a_request_for_an_exact_result_fetches_all_listed_traces_or_fails() {
    let mut request = request(&[]);
    request.allow_partial = Some(false);
    let source = UnionSource::new(federation(FEW_FETCHED).await, TENANT, &request);
    let groups = run(&source, &plan(counts_by_root(children()))).await;
    assert_eq!(count(&groups.into_groups().unwrap(), 0, 0), CROSSING_CALLS + 1);
    let source = UnionSource::new(federation(FEW_LISTED).await, TENANT, &request);
    let outcome = collect(&source, plan(graph()), QueryContext::unlimited()).await;
    assert!(matches!(outcome, Err(QueryError::Unavailable(_))), "{outcome:?}");
}

/// Returns `traces` traces that start in the EU. The first `crossing` of them have a child and another root in the US.
async fn with_two_roots(traces: u64, crossing: u64, budget: CrossingBudget) -> Arc<Federation> {
    let eu = Vec::from_iter((0..traces).map(client_span));
    let second_root = |trace| Span {
        span_id: SpanId([3; 8]),
        ..client_span(trace)
    };
    let us = Vec::from_iter((0..crossing).flat_map(|trace| [second_root(trace), server_span(trace)]));
    let members = vec![
        MemberStore::with_spans(&eu).await.member("eu"),
        MemberStore::with_spans(&us).await.member("us"),
    ];
    Arc::new(Federation::new(members, budget))
}

#[tokio::test]
async fn a_trace_with_a_root_in_each_member_is_joined_among_more_candidates_than_can_be_fetched() {
    let budget = CrossingBudget {
        fetched_traces: 10,
        ..CrossingBudget::default()
    };
    let source = union_of(&with_two_roots(100, 3, budget).await, &[]);
    let groups = run(&source, &plan(counts_by_root(children()))).await;
    assert_eq!(count(&groups.into_groups().unwrap(), 0, 0), 3);
}

#[tokio::test]
async fn many_traces_with_a_root_in_each_member_are_estimated_if_they_cannot_be_listed() {
    let federation = with_two_roots(1_200, 1_200, FEW_LISTED).await;
    let groups = estimate(&federation, counts_by_root(children())).await;
    assert!(count(&groups, 0, 0).abs_diff(1_200) < 600);
}
