//! Tests plans that need whole traces while no usable node holds all epochs of a slot.

use super::*;
use common_cluster::{NodeId, Slot};
use common_model::ids::Epoch;
use common_model::span::SpanKind;
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::PlanHints;
use common_plan::query::graph::{CallFunction, ServiceGraphQuery};
use common_plan::query::parts::{HiddenSpans, HiddenTraces, RestrictedQuery, TraceGrouping};
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery, SummariesQuery};
use common_plan::query::{AggregateGroups, CompareOp, Predicate, SpanExpr, TraceField};
use std::ops::Range;

const HOUR: u64 = 3_600_000_000_000;

/// Returns a client span and the server span that answers it. Alone, the client span is a call to a virtual node.
pub(super) fn call(trace: u64) -> [Span; 2] {
    let client = Span {
        kind: SpanKind::CLIENT,
        attributes: vec![Attribute::new("peer.service", "gateway")],
        ..span(trace, 0)
    };
    let mut server = Span {
        kind: SpanKind::SERVER,
        parent_span_id: Some(client.span_id),
        ..span(trace, 1)
    };
    server.end = UnixNanos(server.end.0 + trace * 37 % 101);
    [client, server]
}

/// Returns a cluster of four nodes with two epochs.
fn cluster(history: impl Fn(u16, u32) -> Vec<u64>) -> FanoutFixture {
    FanoutFixture::new(FakeQueryCluster::new(4, 2, history))
}

fn cluster_with_new_owners() -> FanoutFixture {
    cluster(|_, epoch| if epoch == 1 { vec![1, 2] } else { vec![3, 4] })
}

/// Returns a cluster in which node 1 has the first epoch, and node 2 the second. The `large` nodes report dense days.
fn cluster_with_large_nodes(large: &[u64]) -> FanoutFixture {
    let fixture = cluster(|_, epoch| vec![epoch.into()]);
    for id in large {
        *fixture.cluster.nodes[&NodeId(*id)].is_large.lock() = true;
    }
    fixture
}

fn store_at_hour(fixture: &mut FanoutFixture, epoch: u32, mut span: Span, hour: u64) {
    span.start.0 += hour * HOUR;
    span.end.0 += hour * HOUR;
    fixture.cluster.store(epoch, &span);
    fixture.spans.push(span);
}

/// Stores calls. `epochs` has the epoch of the client span and that of the server span.
fn store(fixture: &mut FanoutFixture, traces: Range<u64>, epochs: [u32; 2]) {
    for trace in traces {
        for (span, epoch) in call(trace).into_iter().zip(epochs) {
            fixture.cluster.store(epoch, &span);
            fixture.spans.push(span);
        }
    }
}

/// Stores `count` calls in each epoch, and ten newer ones that cross.
fn fill(fixture: &mut FanoutFixture, count: u64) {
    store(fixture, 0..count, [1, 1]);
    store(fixture, count..2 * count, [2, 2]);
    store(fixture, 2 * count..2 * count + 5, [1, 2]);
    store(fixture, 2 * count + 5..2 * count + 10, [2, 1]);
}

pub(super) fn graph(function: CallFunction) -> QueryPlan {
    plan(QueryShape::ServiceGraph(ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![function],
    }))
}

pub(super) fn counts_by_root() -> QueryPlan {
    plan(QueryShape::SpanGroups(SpanGroupsQuery {
        stages: Vec::new(),
        by: vec![SpanGroupKey {
            expr: SpanExpr::Trace(TraceField::RootName),
            bucket: None,
        }],
        functions: vec![SpanFunction {
            kind: FunctionKind::Count,
            input: None,
        }],
        per_field: Vec::new(),
    }))
}

fn best(limit: usize, order: TraceOrder) -> QueryPlan {
    plan(QueryShape::Summaries(SummariesQuery::new(limit, order, 2, Vec::new())))
}

/// Only the fragment of a trace can match this plan.
fn without_root(plan: QueryPlan) -> QueryPlan {
    let filter = !SpanFilter::value(SpanExpr::Trace(TraceField::RootName), Predicate::Exists);
    QueryPlan { filter, ..plan }
}

fn all_plans() -> [QueryPlan; 6] {
    [
        graph(CallFunction::Calls),
        counts_by_root(),
        best(3, TraceOrder::Newest),
        best(15, TraceOrder::Slowest),
        best(1_000, TraceOrder::Newest),
        without_root(best(2, TraceOrder::Newest)),
    ]
}

fn describe_groups(groups: &AggregateGroups) -> Vec<String> {
    let describe = |group: usize| {
        format!(
            "{:?} {:?}",
            groups.key(group).collect::<Vec<_>>(),
            groups.group_states(group)
        )
    };
    let mut lines: Vec<String> = (0..groups.len()).map(describe).collect();
    lines.sort();
    lines
}

pub(super) fn describe(result: &QueryResult) -> Vec<String> {
    match result {
        QueryResult::Groups { groups, .. } => describe_groups(groups),
        QueryResult::Summaries { found, .. } => found.iter().map(|summary| format!("{summary:?}")).collect(),
        other => panic!("{other:?}"),
    }
}

/// Asserts that the result is exact, and returns the number of trace fragments that were fetched for it.
async fn check(fixture: &FanoutFixture, plan: &QueryPlan) -> usize {
    let fetched_before = fixture.cluster.traces_returned();
    let (result, _) = fixture.query(plan, false).await.unwrap();
    assert_eq!(describe(&result), describe(&fixture.expected(plan)), "{plan:?}");
    fixture.cluster.traces_returned() - fetched_before
}

#[tokio::test(start_paused = true)]
async fn only_crossing_traces_are_fetched() {
    let mut fixture = cluster_with_new_owners();
    store(&mut fixture, 200..250, [1, 1]);
    store(&mut fixture, 250..300, [2, 2]);
    for plan in all_plans() {
        assert_eq!(check(&fixture, &plan).await, 0, "{plan:?}");
    }
    fill(&mut fixture, 40);
    for plan in [
        graph(CallFunction::Calls),
        counts_by_root(),
        best(1_000, TraceOrder::Newest),
    ] {
        assert_eq!(check(&fixture, &plan).await, 20, "{plan:?}");
    }
    // The crossing traces are too old for this search.
    assert_eq!(check(&fixture, &best(3, TraceOrder::Newest)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn results_are_exact_with_any_placement() {
    let mut fixture = cluster(|slot, epoch| vec![u64::from(u32::from(slot % 3) * epoch % 4 + 1)]);
    fill(&mut fixture, 40);
    for plan in all_plans() {
        check(&fixture, &plan).await;
    }
}

/// Moves the first epoch of all slots from node 1 to `target`.
fn complete_transfer(cluster: &FakeQueryCluster, target: NodeId) {
    let mut state = cluster.state.lock();
    state.version += 1;
    for history in &mut state.placement.slots {
        history[0].replicas = vec![target];
    }
    let mut moved = cluster.nodes[&NodeId(1)].spans.lock();
    cluster.nodes[&target].spans.lock().append(&mut moved);
}

/// The fake nodes respond from what they have left.
#[tokio::test(start_paused = true)]
async fn results_are_exact_if_spans_move_between_any_two_steps() {
    const STEP: Duration = Duration::from_millis(10);
    for plan in [
        graph(CallFunction::Calls),
        counts_by_root(),
        best(1_000, TraceOrder::Newest),
    ] {
        for target in [NodeId(2), NodeId(3)] {
            for steps_before in 0..10 {
                let mut fixture = cluster(|_, epoch| vec![epoch.into()]);
                fill(&mut fixture, 3);
                for id in 1..=3 {
                    fixture.cluster.set_fault(id, FakeNodeFault::ScansFor(STEP));
                }
                let transfer = async {
                    tokio::time::sleep(STEP * steps_before + STEP / 2).await;
                    complete_transfer(&fixture.cluster, target);
                };
                tokio::join!(check(&fixture, &plan), transfer);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slots_are_split_when_their_only_complete_replica_fails() {
    for fault in [
        FakeNodeFault::ConnectionRefused,
        FakeNodeFault::DiskError,
        FakeNodeFault::NotInSync,
    ] {
        // Half of the slots are split from the start.
        let mut fixture = cluster(|slot, epoch| match (slot % 2, epoch) {
            (_, 1) => vec![1, 2],
            (0, _) => vec![1, 3],
            _ => vec![3, 4],
        });
        fill(&mut fixture, 20);
        fixture.cluster.set_fault(1, fault);
        for plan in all_plans() {
            check(&fixture, &plan).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_service_graph_stays_with_a_reader_that_lacks_the_new_epoch() {
    let mut fixture = cluster(|_, epoch| if epoch == 1 { vec![1, 2] } else { vec![2, 3] });
    fixture.cluster.state.lock().readers.current = vec![NodeId(1); usize::from(fake::SLOTS)];
    fill(&mut fixture, 10);
    assert_eq!(check(&fixture, &counts_by_root()).await, 0);
    // Traces cross only if node 1 evaluates the first epoch.
    assert_eq!(check(&fixture, &graph(CallFunction::Calls)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn a_missing_part_is_reported() {
    let mut fixture = cluster(|_, epoch| vec![epoch.into()]);
    fill(&mut fixture, 10);
    fixture.cluster.set_fault(2, FakeNodeFault::ConnectionRefused);
    for plan in all_plans() {
        assert!(matches!(
            fixture.query(&plan, false).await,
            Err(QueryError::Unavailable(_))
        ));
        assert!(fixture.query(&plan, true).await.unwrap().1);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_cross_between_days_with_many_spans() {
    let mut fixture = cluster(|_, epoch| vec![epoch.into()]);
    fill(&mut fixture, 8_200);
    assert_eq!(check(&fixture, &graph(CallFunction::Calls)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn trace_ids_need_not_fit_in_memory_together() {
    let mut fixture = cluster(|_, epoch| vec![epoch.into()]);
    fill(&mut fixture, 2_100);
    let context = QueryContext::new(Duration::from_secs(60), 64 << 10);
    let result = collect(&fixture.source, counts_by_root(), context).await.unwrap();
    assert_eq!(describe(&result), describe(&fixture.expected(&counts_by_root())));
    assert_eq!(fixture.cluster.traces_returned(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_fragment_that_arrives_during_a_query_is_not_evaluated_alone() {
    const TRACES: u64 = 200;
    // Each plan counts the late span only if it is evaluated without the other one.
    for (plan, late) in [
        (graph(CallFunction::ClientOnly), 0),
        (without_root(counts_by_root()), 1),
    ] {
        let fixture = cluster_with_new_owners();
        for trace in 0..TRACES {
            fixture.cluster.store(1, &call(trace)[1 - late]);
        }
        let write = async {
            for trace in 0..TRACES {
                fixture.cluster.store(2, &call(trace)[late]);
                tokio::task::yield_now().await;
            }
        };
        let (result, ()) = tokio::join!(fixture.query(&plan, false), write);
        assert_eq!(total_count(&result.unwrap().0), 0, "{plan:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_that_is_stored_under_both_placements_counts_once() {
    for large in [&[1, 2][..], &[1], &[2], &[]] {
        let mut fixture = cluster_with_large_nodes(large);
        store(&mut fixture, 0..20, [1, 1]);
        store(&mut fixture, 20..40, [2, 2]);
        // The retry has one whole trace, and only the root of another.
        for span in call(10).into_iter().chain(call(15)).take(3) {
            fixture.cluster.store(2, &span);
        }
        for plan in [graph(CallFunction::Calls), counts_by_root()] {
            assert_eq!(check(&fixture, &plan).await, 4, "{large:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn duplicates_are_found_in_an_overlap_whose_ids_do_not_fit_in_memory() {
    let mut fixture = cluster_with_large_nodes(&[1, 2]);
    store(&mut fixture, 0..400, [1, 1]);
    store(&mut fixture, 400..800, [2, 2]);
    fixture.cluster.store(2, &call(0)[0]);
    fixture.cluster.store(1, &call(799)[0]);
    let plan = graph(CallFunction::Calls);
    let context = QueryContext::new(Duration::from_secs(60), 64 << 10);
    let result = collect(&fixture.source, plan.clone(), context).await.unwrap();
    assert_eq!(describe(&result), describe(&fixture.expected(&plan)));
    assert_eq!(fixture.cluster.traces_returned(), 4);
}

#[tokio::test(start_paused = true)]
async fn calls_cross_despite_clock_skew_or_long_delays() {
    for large in [&[1, 2][..], &[1], &[2], &[]] {
        for (client_hour, server_hour) in [(3, 1), (30, 10), (1, 100)] {
            for [client_epoch, server_epoch] in [[1, 2], [2, 1]] {
                let mut fixture = cluster_with_large_nodes(large);
                let [client, server] = call(0);
                store_at_hour(&mut fixture, client_epoch, client, client_hour);
                store_at_hour(&mut fixture, server_epoch, server, server_hour);
                let mut plan = graph(CallFunction::Calls);
                assert_eq!(check(&fixture, &plan).await, 2);
                plan.range = TimeRange::new(UnixNanos(server_hour * HOUR), UnixNanos((server_hour + 1) * HOUR));
                assert_eq!(check(&fixture, &plan).await, 2);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_span_is_answered_by_a_child_long_after_the_time_range() {
    for server_hour in [3, 100] {
        let mut fixture = cluster_with_large_nodes(&[1, 2]);
        let [client, server] = call(0);
        store_at_hour(&mut fixture, 1, client, 1);
        store_at_hour(&mut fixture, 2, server, server_hour);
        let mut plan = graph(CallFunction::ClientOnly);
        plan.range = TimeRange::new(UnixNanos(HOUR), UnixNanos(2 * HOUR));
        assert_eq!(check(&fixture, &plan).await, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_span_that_arrives_between_its_root_and_its_server_span_is_answered() {
    let mut fixture = cluster_with_large_nodes(&[1, 2]);
    store(&mut fixture, 0..10, [1, 1]);
    store(&mut fixture, 10..20, [2, 2]);
    let root = span(20, 2);
    let [mut client, server] = call(20);
    client.parent_span_id = Some(root.span_id);
    store_at_hour(&mut fixture, 1, root, 0);
    store_at_hour(&mut fixture, 1, server, 0);
    fixture.spans.push(client.clone());
    fixture.cluster.nodes[&NodeId(2)]
        .arriving
        .lock()
        .push((Epoch(2), client));
    check(&fixture, &graph(CallFunction::Calls)).await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_arrives_during_a_query_does_not_repeat_it() {
    let mut fixture = cluster_with_large_nodes(&[1, 2]);
    store(&mut fixture, 0..10, [2, 2]);
    let [client, server] = call(10);
    store_at_hour(&mut fixture, 1, client, 0);
    fixture.cluster.nodes[&NodeId(2)]
        .arriving
        .lock()
        .push((Epoch(2), server));
    assert_eq!(check(&fixture, &graph(CallFunction::Calls)).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_arrives_during_a_query_counts_once() {
    // If the newer part has thousands of traces in the overlap, the older one makes the list.
    for retried in [20, 4_200] {
        let mut fixture = cluster_with_large_nodes(&[1, 2]);
        store(&mut fixture, 0..10, [1, 1]);
        store(&mut fixture, 10..retried, [2, 2]);
        store(&mut fixture, retried..retried + 10, [1, 1]);
        store(&mut fixture, retried + 10..retried + 20, [2, 2]);
        let arriving = &fixture.cluster.nodes[&NodeId(2)].arriving;
        arriving.lock().extend(call(retried).map(|span| (Epoch(2), span)));
        assert_eq!(check(&fixture, &graph(CallFunction::Calls)).await, 2);
        assert!(arriving.lock().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn conditions_see_a_trace_whose_parts_are_days_apart() {
    let mut fixture = cluster_with_large_nodes(&[1, 2]);
    let [mut client, server] = call(0);
    client.end.0 += 3 * HOUR;
    store_at_hour(&mut fixture, 1, client, 1);
    store_at_hour(&mut fixture, 2, server, 100);
    let limit = SpanExpr::Value((48 * HOUR).cast_signed().into());
    let is_long = SpanFilter::compare(SpanExpr::Trace(TraceField::Duration), CompareOp::Greater, limit);
    let at_hour = |hour: u64, plan: QueryPlan| QueryPlan {
        range: TimeRange::new(UnixNanos(hour * HOUR), UnixNanos((hour + 1) * HOUR)),
        filter: is_long.clone(),
        ..plan
    };
    for hour in [1, 100] {
        for plan in [best(3, TraceOrder::Newest), counts_by_root()] {
            assert_eq!(check(&fixture, &at_hour(hour, plan)).await, 2);
        }
    }
    let context = QueryContext::unlimited().with_hints(PlanHints::for_search(true));
    let while_running = collect(&fixture.source, at_hour(3, best(3, TraceOrder::Newest)), context).await;
    assert_eq!(describe(&while_running.unwrap()).len(), 1);
}

/// Hides traces from a grouping, as a federating node does.
fn without_traces(plan: &QueryPlan, traces: impl Iterator<Item = u64>) -> QueryPlan {
    let grouping = match plan.shape.clone() {
        QueryShape::SpanGroups(query) => TraceGrouping::Spans(query),
        QueryShape::ServiceGraph(query) => TraceGrouping::Calls(query),
        other => panic!("{other:?}"),
    };
    let hidden = vec![HiddenSpans {
        starts: plan.range.into(),
        traces: HiddenTraces::Listed(traces.map(|trace| span(trace, 0).trace_id).collect()),
    }];
    QueryPlan {
        shape: QueryShape::Restricted(RestrictedQuery { grouping, hidden }),
        ..plan.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn traces_that_the_caller_hides_stay_hidden_in_split_slots() {
    let partly_split = cluster(|slot, epoch| vec![if slot % 2 == 0 { 1 } else { u64::from(epoch) }]);
    for mut fixture in [
        partly_split,
        cluster_with_new_owners(),
        cluster_with_large_nodes(&[1, 2]),
    ] {
        fill(&mut fixture, 20);
        for plan in [graph(CallFunction::Calls), counts_by_root()] {
            // Some of these are in one epoch, and some cross.
            let restricted = without_traces(&plan, (0..50).step_by(3));
            assert!(total_count(&fixture.expected(&restricted)) < total_count(&fixture.expected(&plan)));
            check(&fixture, &restricted).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_whose_ids_exceed_their_share_of_the_memory_is_fetched() {
    const TRACES: usize = 4_200;
    let mut fixture = cluster(|_, epoch| vec![epoch.into()]);
    let in_first_slot = |trace: &u64| Slot::for_trace(span(*trace, 0).trace_id, fake::SLOTS) == Slot(0);
    let traces: Vec<u64> = (0..).filter(in_first_slot).take(TRACES).collect();
    for (index, trace) in traces.iter().enumerate() {
        let [client, server] = call(*trace);
        store_at_hour(&mut fixture, 1, client, 0);
        if index.is_multiple_of(100) {
            store_at_hour(&mut fixture, 2, server, 0);
        }
    }
    let plan = without_traces(&counts_by_root(), traces.into_iter().take(5));
    let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
    let result = collect(&fixture.source, plan.clone(), context).await.unwrap();
    assert_eq!(describe(&result), describe(&fixture.expected(&plan)));
    assert!(fixture.cluster.traces_returned() > TRACES / 2);
}
