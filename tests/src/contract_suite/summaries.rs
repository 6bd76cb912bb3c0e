//! Trace-level conditions, and the summaries of matching traces.

use super::harness::{StoreHarness, TENANT};
use super::spans::{SECOND, attr, midnight, noon, service, span, span_id};
use common_model::span::{Span, StatusCode};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{
    MatchedSpan, RelationMode, RootSpan, SpanCounts, SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar,
    SpanSetStage, SummariesQuery, TraceSummary,
};
use common_plan::query::{
    ArithmeticOp, Column, CompareOp, QueryPlan, QueryResult, QueryShape, SpanExpr, SpanField, SpanFilter, TraceField,
    TraceOrder,
};

async fn summaries(
    harness: &StoreHarness,
    filter: SpanFilter,
    range: TimeRange,
    query: SummariesQuery,
) -> Vec<TraceSummary> {
    let plan = QueryPlan {
        tenant: TENANT,
        range,
        filter,
        shape: QueryShape::Summaries(query),
    };
    match harness.query(plan).await {
        QueryResult::Summaries { found, .. } => found,
        other => panic!("expected summaries, got {other:?}"),
    }
}

fn newest(stages: Vec<SpanSetStage>) -> SummariesQuery {
    SummariesQuery {
        stages,
        ..SummariesQuery::new(1_000, TraceOrder::Newest, 10, Vec::new())
    }
}

/// Returns the numbers of the matching traces, newest first.
async fn find_traces(harness: &StoreHarness, stages: Vec<SpanSetStage>) -> Vec<u128> {
    let found = summaries(harness, SpanFilter::All, TimeRange::ALL, newest(stages)).await;
    found
        .iter()
        .map(|trace| u128::from_be_bytes(trace.trace_id.0))
        .collect()
}

fn named(name: &str) -> SpanSelector {
    SpanSelector::Spans(is_named(name))
}

fn is_named(name: &str) -> SpanFilter {
    SpanFilter::text_equals(Column::Field(SpanField::Name), name)
}

fn related(left: SpanSelector, relation: SpanRelation, mode: RelationMode, right: SpanSelector) -> SpanSetStage {
    let sides = Box::new((left, right));
    SpanSetStage::Select(SpanSelector::Related { relation, mode, sides })
}

/// Creates a span with a name and a parent (0 for none).
fn call(trace: u128, number: u64, parent: u64, name: &str, start: u64) -> Span {
    Span {
        name: name.into(),
        parent_span_id: (parent > 0).then(|| span_id(parent)),
        ..span(trace, number, start)
    }
}

pub async fn summary_includes_matching_spans(harness: &StoreHarness) {
    let start = noon();
    let failed = Span {
        status_code: StatusCode::ERROR,
        resource: service("db"),
        attributes: vec![attr("rows", 3i64)],
        end: UnixNanos(start + 5 * SECOND),
        ..call(1, 3, 2, "select", start + 2 * SECOND)
    };
    let spans = [
        call(1, 1, 0, "GET /", start),
        call(1, 2, 1, "load", start + SECOND),
        failed.clone(),
        call(1, 4, 77, "lost", start + SECOND),
        call(2, 5, 0, "GET /", start + 9 * SECOND),
    ];
    for span in &spans {
        harness.write(std::slice::from_ref(span)).await;
    }
    let columns = vec![
        SpanExpr::Column(Column::span("rows")),
        SpanExpr::Column(Column::service()),
        SpanExpr::Column(Column::span("none")),
        SpanExpr::Parent(Box::new(SpanExpr::Column(Column::Field(SpanField::Name)))),
    ];
    let query = SummariesQuery::new(10, TraceOrder::Slowest, 5, columns);
    let found = summaries(harness, is_named("select"), TimeRange::ALL, query).await;
    let [trace] = found.as_slice() else {
        panic!("expected one matching trace: {found:?}")
    };
    let root = RootSpan {
        service: "shop".into(),
        name: "GET /".into(),
    };
    assert_eq!(
        (trace.trace_id, trace.rank, trace.orphans, trace.root.clone()),
        (failed.trace_id, 3 * SECOND, 1, Some(root))
    );
    assert_eq!((trace.start, trace.end), (UnixNanos(start), failed.end));
    let counts = |spans, errors| SpanCounts { spans, errors };
    let services = [("db".into(), counts(1, 1)), ("shop".into(), counts(3, 0))];
    assert_eq!(trace.services, services.into());
    let expected = MatchedSpan {
        span_id: failed.span_id,
        name: "select".into(),
        start: failed.start,
        duration: 3 * SECOND,
        values: vec![Some(3i64.into()), Some("db".into()), None, Some("load".into())],
    };
    assert_eq!((trace.sets.len(), trace.sets[0].matched), (1, 1));
    assert_eq!(trace.sets[0].spans, [expected]);
}

pub async fn spans_are_related_over_batches_and_days(harness: &StoreHarness) {
    use SpanRelation::{Ancestor, Child, Descendant, Parent, Sibling};
    let start = midnight();
    let day = NANOS_PER_DAY;
    // In trace 1, "a" calls "b" and "d", and "b" calls "c" a day later. In trace 2, "b" calls "a".
    harness
        .write(&[call(1, 3, 2, "c", start + day), call(2, 5, 0, "b", start + 1)])
        .await;
    harness
        .write(&[call(1, 1, 0, "a", start), call(2, 6, 5, "a", start + 2)])
        .await;
    harness
        .write(&[call(1, 2, 1, "b", start + 1), call(1, 4, 1, "d", start + 2)])
        .await;
    let find_related = |left: &str, relation, mode, right: &str| {
        find_traces(harness, vec![related(named(left), relation, mode, named(right))])
    };
    assert_eq!(find_related("a", Child, RelationMode::Related, "b").await, [1]);
    assert_eq!(
        find_related("a", Child, RelationMode::Related, "c").await,
        Vec::<u128>::new()
    );
    assert_eq!(find_related("a", Descendant, RelationMode::Related, "c").await, [1]);
    assert_eq!(find_related("c", Ancestor, RelationMode::Related, "a").await, [1]);
    assert_eq!(find_related("a", Parent, RelationMode::Related, "b").await, [2]);
    assert_eq!(find_related("b", Sibling, RelationMode::Related, "d").await, [1]);
    assert_eq!(find_related("a", Child, RelationMode::Unrelated, "b").await, [2]);
    let both = vec![related(named("a"), Descendant, RelationMode::Both, named("c"))];
    let found = summaries(harness, SpanFilter::All, TimeRange::ALL, newest(both)).await;
    assert_eq!((found.len(), found[0].sets[0].matched), (1, 2));
    // A trace is found by its spans within the range, but evaluated with all of its spans.
    let later = TimeRange::new(UnixNanos(start + day), UnixNanos::MAX);
    let descendant_of_a = |right: &str| {
        newest(vec![related(
            named("a"),
            Descendant,
            RelationMode::Related,
            named(right),
        )])
    };
    assert_eq!(
        summaries(harness, SpanFilter::All, later, descendant_of_a("c"))
            .await
            .len(),
        1
    );
    assert_eq!(
        summaries(harness, SpanFilter::All, later, descendant_of_a("b"))
            .await
            .len(),
        0
    );
}

pub async fn span_sets_are_grouped_and_filtered_by_aggregates(harness: &StoreHarness) {
    let start = noon();
    let span_with_duration = |trace, number, name: &str, seconds: u64| Span {
        end: UnixNanos(start + seconds * SECOND),
        ..call(trace, number, 0, name, start)
    };
    harness
        .write(&[
            span_with_duration(1, 1, "a", 1),
            span_with_duration(1, 2, "a", 3),
            span_with_duration(1, 3, "b", 9),
        ])
        .await;
    harness
        .write(&[span_with_duration(2, 4, "a", 5), span_with_duration(2, 5, "b", 1)])
        .await;
    let duration = || SpanExpr::Column(Column::Field(SpanField::Duration));
    let by_name = SpanSetStage::GroupBy {
        by: SpanExpr::Column(Column::Field(SpanField::Name)),
        name: "name".into(),
    };
    let average = |op, seconds: u64| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Average(duration()), "avg".into()),
        op,
        right: SpanSetScalar::Value(((seconds * SECOND) as i64).into()),
    };
    let slow = summaries(
        harness,
        SpanFilter::All,
        TimeRange::ALL,
        newest(vec![by_name, average(CompareOp::Greater, 4)]),
    )
    .await;
    let attributes: Vec<_> = slow
        .iter()
        .flat_map(|trace| &trace.sets)
        .map(|set| set.attributes.clone())
        .collect();
    let group_attributes = |name: &str, seconds: u64| vec![attr("name", name), attr("avg", (seconds * SECOND) as f64)];
    assert_eq!(attributes, [group_attributes("b", 9), group_attributes("a", 5)]);
    let more_than_twice = SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Greatest(duration()), "max".into()),
        op: CompareOp::Greater,
        right: SpanSetScalar::Arithmetic(
            ArithmeticOp::Multiply,
            Box::new((
                SpanSetScalar::Aggregate(SpanSetAggregate::Least(duration()), "min".into()),
                SpanSetScalar::Value(6i64.into()),
            )),
        ),
    };
    assert_eq!(find_traces(harness, vec![more_than_twice]).await, [1]);
    let count_equals = |count: i64| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
        op: CompareOp::Equal,
        right: SpanSetScalar::Value(count.into()),
    };
    assert_eq!(
        find_traces(harness, vec![SpanSetStage::Select(named("a")), count_equals(1)]).await,
        [2]
    );
}

pub async fn conditions_can_refer_to_parent_and_trace_fields(harness: &StoreHarness) {
    let start = noon();
    let with_service = |service_name: &str, span: Span| Span {
        resource: service(service_name),
        ..span
    };
    harness
        .write(&[
            with_service("web", call(1, 1, 0, "root", start)),
            with_service("shop", call(1, 2, 1, "x", start + 1)),
        ])
        .await;
    harness
        .write(&[
            with_service("web", call(2, 3, 0, "other", start)),
            with_service("web", call(2, 4, 3, "x", start + 1)),
        ])
        .await;
    let service_column = || SpanExpr::Column(Column::service());
    let calls_another = SpanFilter::compare(
        SpanExpr::Parent(Box::new(service_column())),
        CompareOp::NotEqual,
        service_column(),
    );
    assert_eq!(
        find_traces(harness, vec![SpanSetStage::Select(SpanSelector::Spans(calls_another))]).await,
        [1]
    );
    let trace_field_equals = |field, value: AttrValue| {
        let filter = SpanFilter::compare(SpanExpr::Trace(field), CompareOp::Equal, SpanExpr::Value(value));
        vec![SpanSetStage::Select(SpanSelector::Spans(filter))]
    };
    assert_eq!(
        find_traces(harness, trace_field_equals(TraceField::RootName, "other".into())).await,
        [2]
    );
    assert_eq!(
        find_traces(harness, trace_field_equals(TraceField::RootService, "shop".into())).await,
        Vec::<u128>::new()
    );
    assert_eq!(
        find_traces(harness, trace_field_equals(TraceField::Children, 1i64.into())).await,
        [1, 2]
    );
    let span_level_plan = QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::compare(
            SpanExpr::Trace(TraceField::Children),
            CompareOp::Equal,
            SpanExpr::Value(1i64.into()),
        ),
        shape: QueryShape::Columns,
    };
    let error = harness
        .try_query(span_level_plan, QueryContext::unlimited())
        .await
        .unwrap_err();
    assert!(matches!(error, QueryError::Invalid(_)), "{error}");
}

/// There are more traces than are evaluated in one batch, and few of them match.
pub async fn top_traces_are_found_among_many(harness: &StoreHarness) {
    let start = noon();
    let spans = |trace: u64| {
        let parent = if trace.is_multiple_of(97) { 2 * trace + 1 } else { 0 };
        [
            call(trace.into(), 2 * trace + 1, 0, "a", start + trace),
            call(trace.into(), 2 * trace + 2, parent, "b", start + trace * 7 % 3_000),
        ]
    };
    let all: Vec<Span> = (1..3_000).flat_map(spans).collect();
    for chunk in all.chunks(2_000) {
        harness.write(chunk).await;
    }
    let children = || {
        vec![related(
            named("a"),
            SpanRelation::Child,
            RelationMode::Related,
            named("b"),
        )]
    };
    let mut expected: Vec<u64> = (1..3_000).filter(|trace| trace % 97 == 0).collect();
    expected.sort_by_key(|trace| std::cmp::Reverse(trace * 7 % 3_000));
    let expected: Vec<u128> = expected.into_iter().map(u128::from).collect();
    assert_eq!(find_traces(harness, children()).await, expected);
    let query = SummariesQuery {
        limit: 5,
        ..newest(children())
    };
    let best = summaries(harness, SpanFilter::All, TimeRange::ALL, query).await;
    let best: Vec<u128> = best.iter().map(|trace| u128::from_be_bytes(trace.trace_id.0)).collect();
    assert_eq!(best, expected[..5]);
}
