//! Tests which spans count, and how often, with tenant maps, windows, mirrors and overlapping members.

use super::comparison::{assert_same_result, row_spans};
use super::fixture::{MemberStore, TENANT, TestEndpoint, client_span, federate, request, run, server_span, union_of};
use super::plans::{counts, plan, rows, summaries};
use crate::open_engine;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::{CaveatReason, PlanHints, PlanOptions, QueryContext, QueryError, collect};
use common_plan::query::{QueryPlan, TraceOrder};
use common_server::tenancy::MemberSelection;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tests::process::TEST_TIMEOUT;
use tokio::time::Instant;
use vtselect_runner::query::federation::{Member, UnionSource};

/// Asserts that `source` has exactly one span of each of these traces.
async fn assert_traces(source: &UnionSource, traces: &[u64]) {
    let result = run(source, &plan(rows(None))).await;
    let mut found = Vec::from_iter(row_spans(&result).iter().map(|span| span.trace_id));
    found.sort();
    assert_eq!(
        found,
        Vec::from_iter(traces.iter().map(|trace| client_span(*trace).trace_id))
    );
}

async fn assert_same_with_hints(members: Vec<Member>, reference: &MemberStore, plan: &QueryPlan, hints: PlanHints) {
    let context = || QueryContext::unlimited().with_hints(hints);
    let got = collect(&union_of(&federate(members), &[]), plan.clone(), context()).await;
    let expected = collect(&*reference.source, plan.clone(), context()).await;
    assert_same_result(&got.unwrap(), &expected.unwrap(), plan);
}

fn identified_member(store: &MemberStore, name: &str) -> Member {
    let endpoint = TestEndpoint {
        deployment_id: Some("the deployment".to_owned()),
        ..store.endpoint()
    };
    endpoint.into_member(name)
}

#[tokio::test]
async fn a_crossing_trace_counts_as_one_distinct_trace() {
    // Only an engine uses the hint.
    let directory = tempfile::tempdir().unwrap();
    let eu = MemberStore::new(open_engine(directory.path(), &[]));
    eu.write(TENANT, &[client_span(0)]).await;
    let us = MemberStore::with_spans(&[server_span(0)]).await;
    let reference = MemberStore::with_spans(&[client_span(0), server_span(0)]).await;
    let hints = PlanHints {
        has_exclusive_traces: true,
        ..PlanHints::default()
    };
    assert_same_with_hints(
        vec![eu.member("eu"), us.member("us")],
        &reference,
        &plan(counts(None)),
        hints,
    )
    .await;
}

#[tokio::test]
async fn the_same_deployment_cannot_be_two_members() {
    let store = MemberStore::with_spans(&[client_span(0)]).await;
    let federation = federate(vec![identified_member(&store, "eu"), identified_member(&store, "us")]);
    let outcome = collect(
        &union_of(&federation, &[]),
        plan(counts(None)),
        QueryContext::unlimited(),
    )
    .await;
    let message = outcome.unwrap_err().to_string();
    for expected in ["same deployment", "member eu", "member us"] {
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn undeclared_overlap_is_reported() {
    let eu = MemberStore::with_spans(&[client_span(0), client_span(1)]).await;
    let us = MemberStore::with_spans(&[client_span(1), client_span(2)]).await;
    let federation = federate(vec![eu.member("eu"), us.member("us")]);
    let deadline = Instant::now() + TEST_TIMEOUT;
    let context = QueryContext::unlimited();
    while context.caveats().list().is_empty() {
        assert!(Instant::now() < deadline, "the overlap was not detected");
        collect(&union_of(&federation, &[]), plan(counts(None)), context.clone())
            .await
            .unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let caveat = context.caveats().list().remove(0);
    assert_eq!(caveat.reason, CaveatReason::DoubleCounting);
    assert!(caveat.message.contains("eu and us"), "{caveat:?}");

    let mut request = request(&[]);
    request.caller.scope.members = MemberSelection::Named(vec!["us".to_owned()]);
    assert_traces(&UnionSource::new(federation, TENANT, &request), &[1, 2]).await;
}

#[tokio::test]
async fn a_member_is_read_only_through_its_tenant_map() {
    let store = MemberStore::in_memory();
    for number in 1..=8 {
        store.write(TenantId(number), &[client_span(number)]).await;
    }
    // Two members may be different tenants of one deployment.
    let mut eu = identified_member(&store, "eu");
    eu.tenants = Some(BTreeMap::from([(TENANT, TenantId(7)), (TenantId(2), TenantId(7))]));
    let mut us = identified_member(&store, "us");
    us.tenants = Some(BTreeMap::from([(TenantId(3), TenantId(8))]));
    let federation = federate(vec![eu, us]);
    assert_traces(&union_of(&federation, &[]), &[7]).await;
    assert_traces(&union_of(&federation, &[TenantId(2)]), &[7]).await;
    assert_traces(&union_of(&federation, &[TenantId(3)]), &[7, 8]).await;
    assert_traces(&union_of(&federation, &[TenantId(8)]), &[7]).await;
}

#[tokio::test]
async fn plans_of_other_tenants_and_of_erasures_are_rejected() {
    let source = union_of(&federate(vec![MemberStore::in_memory().member("eu")]), &[]);
    for (tenant, for_erasure) in [(TenantId(2), false), (TENANT, true)] {
        let context = QueryContext::unlimited().with_options(PlanOptions {
            for_erasure,
            ..PlanOptions::default()
        });
        let plan = QueryPlan {
            tenant,
            ..plan(rows(None))
        };
        let outcome = collect(&source, plan, context).await;
        assert!(matches!(outcome, Err(QueryError::Invalid(_))), "{outcome:?}");
    }
}

#[tokio::test]
async fn only_a_lookup_reads_all_mirrors() {
    let lagging = MemberStore::with_spans(&[client_span(0)]).await;
    let complete = MemberStore::with_spans(&[client_span(0), server_span(0)]).await;
    let member = Member::new("eu", vec![Arc::new(lagging.endpoint()), Arc::new(complete.endpoint())]);
    let source = union_of(&federate(vec![member]), &[]);
    let ids = vec![client_span(0).trace_id];
    source.open_traces(&ids);
    let lookup = QueryPlan::traces_by_id(TENANT, ids);
    assert_same_result(
        &run(&source, &lookup).await,
        &run(&*complete.source, &lookup).await,
        &lookup,
    );
    assert_traces(&source, &[0]).await;
}

#[tokio::test]
async fn a_search_finds_a_span_that_lasts_beyond_the_window_of_its_member() {
    let span = client_span(0);
    let cutover = UnixNanos(span.start.0 + 1);
    let store = MemberStore::with_spans(&[span]).await;
    let mut old = store.member("old");
    old.window.end = UnixNanos(cutover.0 - 1);
    let mut new = MemberStore::in_memory().member("new");
    new.window.start = cutover;
    let mut search = plan(summaries(Vec::new(), 20, TraceOrder::Newest));
    search.range.start = cutover;
    assert_same_with_hints(vec![old, new], &store, &search, PlanHints::for_search(true)).await;
}
