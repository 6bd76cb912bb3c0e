//! Service graphs by the dimensions of spans, short intervals, and the blocks that series rule out.

use super::*;
use crate::leaf::aggregate::rollup::RollupPruning;
use common_plan::query::trace_sample;

const SECOND: u64 = MINUTE / 60;
const ENVIRONMENT: &str = "deployment.environment.name";

/// Returns traces of one minute that cross two environments. In a third of them, the callee consumes a message.
fn busy_minute(consumer_name: impl Fn(u64) -> String) -> Vec<Span> {
    let spans_of = |number: u64| {
        let mut spans = trace(number);
        for (offset, span) in (0..).zip(&mut spans) {
            let duration = span.duration_nanos();
            span.start = UnixNanos(first_start() + 1 + number * MINUTE / TRACES.end + offset * 1_000_000);
            span.end = UnixNanos(span.start.0 + duration);
            span.trace_state = "".into();
            let environment = if number.is_multiple_of(4) == (offset < 2) {
                "test"
            } else {
                "prod"
            };
            let attributes = &mut Arc::make_mut(&mut span.resource).attributes;
            attributes.push(Attribute::new(ENVIRONMENT, environment));
        }
        if number.is_multiple_of(3) {
            spans[1].kind = SpanKind::PRODUCER;
            spans[2].kind = SpanKind::CONSUMER;
            spans[2].name = consumer_name(number).into();
        }
        spans.into_iter().take(if is_late(number) { 2 } else { 3 })
    };
    TRACES.flat_map(spans_of).collect()
}

async fn store_with_rollups(dir: &std::path::Path, spans: &[Span]) -> Arc<Engine> {
    let engine = open(dir, &FLAGS);
    write_spans(&engine, spans).await;
    engine.force_flush().await.unwrap();
    build_rollups(&engine, &Extent::all(SLOTS)).await;
    engine
}

fn field_equals(field: SpanField, number: i32) -> SpanFilter {
    let [min, max] = [number.into(); 2];
    SpanFilter::Test(Column::Field(field), Predicate::Int { min, max })
}

fn graph(filter: SpanFilter, by: Vec<CallKey>) -> QueryPlan {
    let functions = vec![CallFunction::Calls, CallFunction::Waits, CallFunction::ClientOnly];
    plan(filter, QueryShape::ServiceGraph(ServiceGraphQuery { by, functions }))
}

fn waits_by_operation() -> QueryPlan {
    let name = CallKey::new(CallSide::Call, Column::Field(SpanField::Name));
    graph(field_equals(SpanField::Kind, SpanKind::CONSUMER.0), vec![name])
}

#[tokio::test]
async fn graphs_can_be_filtered_and_grouped_by_dimensions() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_rollups(dir.path(), &busy_minute(|number| format!("queue {}", number % 2))).await;
    let environment = Column::resource(ENVIRONMENT);
    let filtered = |filter| QueryPlan { filter, ..graph_plan() };
    let by_environment = |side| graph(SpanFilter::All, vec![CallKey::new(side, environment.clone())]);
    let extent = Extent::all(SLOTS);
    for plan in [
        filtered(SpanFilter::text_equals(environment.clone(), "test")),
        filtered(!SpanFilter::text_equals(Column::service(), "cart")),
        filtered(field_equals(SpanField::StatusCode, 2)),
        filtered(SpanFilter::without_parent()),
        by_environment(CallSide::Call),
        by_environment(CallSide::Server),
        by_environment(CallSide::Client),
        waits_by_operation(),
    ] {
        assert!(compare(&engine, &plan, &extent).await > 0, "{plan:?}");
    }
    let all_operations = QueryPlan {
        filter: SpanFilter::All,
        ..waits_by_operation()
    };
    let client_version = CallKey::new(CallSide::Client, Column::resource("service.version"));
    for plan in [graph(SpanFilter::All, vec![client_version]), all_operations] {
        assert_eq!(compare(&engine, &plan, &extent).await, 0, "{plan:?}");
    }
}

#[tokio::test]
async fn a_sample_may_limit_only_the_calls_that_are_scanned() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_rollups(dir.path(), &busy_minute(|_| "queue".to_owned())).await;
    let extent = Extent::all(SLOTS);
    let messages = async |sample: SpanFilter, uses_rollups: bool| {
        let mut plan = waits_by_operation();
        plan.filter = plan.filter.and(sample);
        let (groups, _) = run(&engine, &plan, &extent, QueryContext::unlimited(), uses_rollups).await;
        Vec::from_iter(groups.into_values().map(|states| states[0].clone()))
    };
    let sample = || trace_sample::filter(8);
    let all = messages(SpanFilter::All, false).await;
    let sampled = messages(sample(), true).await;
    assert_ne!(sampled, all);
    assert_eq!(messages(trace_sample::or_rolled_up(sample()), true).await, all);
    assert_eq!(messages(trace_sample::or_rolled_up(sample()), false).await, sampled);
}

#[tokio::test]
async fn ids_in_the_names_of_consumers_do_not_take_the_details_of_the_graph() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_rollups(dir.path(), &busy_minute(|number| format!("queue {number}"))).await;
    let extent = Extent::all(SLOTS);
    assert_eq!(compare(&engine, &waits_by_operation(), &extent).await, 0);
    assert!(compare(&engine, &graph_plan(), &extent).await > 0);
}

#[tokio::test]
async fn busy_minutes_are_divided_into_quarters() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_rollups(dir.path(), &busy_minute(|_| "queue".to_owned())).await;
    let extent = Extent::all(SLOTS);
    let count = || vec![function(FunctionKind::Count, None)];
    let all_rows = compare(&engine, &count_plan(), &extent).await;
    let chart = |step: u64| aggregation(SpanFilter::All, vec![time_key(step * SECOND, 0)], count());
    assert_eq!(compare(&engine, &chart(15), &extent).await, all_rows);
    assert!(compare(&engine, &chart(5), &extent).await < 10);

    let all_calls = compare(&engine, &graph_plan(), &extent).await;
    let from_second_quarter = QueryPlan {
        range: TimeRange::new(UnixNanos(first_start() + 10 * SECOND), TODAY.end()),
        ..graph_plan()
    };
    let calls = compare(&engine, &from_second_quarter, &extent).await;
    assert!(all_calls * 7 / 10 < calls && calls < all_calls * 8 / 10, "{calls}");
}

#[tokio::test]
async fn a_block_is_ruled_out_if_no_series_matches() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_rollups(dir.path(), &busy_minute(|number| format!("queue {number}"))).await;
    let may_match = |filter: SpanFilter| {
        let pruning = RollupPruning::new(engine.rollups().clone(), &filter).unwrap();
        let query = LeafQuery::new(
            count_plan(),
            QueryContext::unlimited(),
            engine.view(),
            Arc::new(engine.block_finder()),
            engine.query_pool().clone(),
        );
        let query = query.unwrap();
        query.view.blocks().any(|block| pruning.may_match(&query, block))
    };
    let service = |name: &str| SpanFilter::text_equals(Column::service(), name);
    let name = |name: &str| SpanFilter::text_equals(Column::Field(SpanField::Name), name);
    let has_peer = SpanFilter::Test(Column::span("peer.service"), Predicate::Exists);
    assert!(may_match(service("web").and(SpanFilter::without_parent())));
    assert!(!may_match(service("cart").and(SpanFilter::without_parent())));
    assert!(may_match(service("web").and(name("web 1")).and(has_peer.clone())));
    assert!(!may_match(service("web").and(name("cart 2")).and(has_peer)));
    // The service with ids in its names is folded, so its names are unknown.
    assert!(may_match(service("cart").and(name("queue 3"))));
}

#[tokio::test]
async fn each_block_counts_toward_the_minimum_size_of_a_partition() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &["--rollups.minSpans=2000", "--rollups.delay=0"]);
    let extent = Extent::all(SLOTS);
    for (number, has_rollups) in [(0, false), (1, true)] {
        write_spans(&engine, &trace(number)).await;
        engine.force_flush().await.unwrap();
        build_rollups(&engine, &extent).await;
        assert_eq!(compare(&engine, &count_plan(), &extent).await > 0, has_rollups);
    }
}
