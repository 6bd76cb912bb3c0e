//! Tests trace summaries, both when one node holds a whole trace and when none does.

use super::*;
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetAggregate,
    SpanSetScalar, SpanSetStage, SummariesQuery,
};
use common_plan::query::{CompareOp, SpanExpr};

/// Returns a plan for traces with five spans, one named "span 1" and another named "span 4".
pub(super) fn five_spans(limit: usize) -> QueryPlan {
    let name = |name: &str| SpanSelector::Spans(SpanFilter::text_equals(Column::Field(SpanField::Name), name));
    let count = SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into());
    let stages = vec![
        SpanSetStage::Where {
            left: count,
            op: CompareOp::Equal,
            right: SpanSetScalar::Value(5i64.into()),
        },
        SpanSetStage::Select(SpanSelector::Related {
            relation: SpanRelation::Child,
            mode: RelationMode::Unrelated,
            sides: Box::new((name("span 1"), name("span 4"))),
        }),
    ];
    let columns = vec![SpanExpr::Column(Column::service())];
    plan(QueryShape::Summaries(SummariesQuery {
        stages,
        ..SummariesQuery::new(limit, TraceOrder::Newest, 2, columns)
    }))
}

/// Returns a plan that groups the spans of the same traces by name.
fn groups_of_five_spans() -> QueryPlan {
    let QueryShape::Summaries(SummariesQuery { stages, .. }) = five_spans(0).shape else {
        unreachable!("expected a plan for summaries")
    };
    let name = SpanExpr::Column(Column::Field(SpanField::Name));
    let functions = vec![SpanFunction {
        kind: FunctionKind::Count,
        input: None,
    }];
    plan(QueryShape::SpanGroups(SpanGroupsQuery {
        stages,
        by: vec![SpanGroupKey {
            expr: name,
            bucket: None,
        }],
        functions,
        per_field: Vec::new(),
    }))
}

fn summaries_in(result: &QueryResult) -> &[common_plan::query::traces::TraceSummary] {
    match result {
        QueryResult::Summaries { found, .. } => found,
        other => panic!("{other:?}"),
    }
}

async fn check(fixture: &FanoutFixture, limit: usize) {
    let plan = five_spans(limit);
    let (result, is_partial) = fixture.query(&plan, false).await.unwrap();
    let expected = fixture.expected(&plan);
    assert_eq!(summaries_in(&result), summaries_in(&expected));
    assert!(!is_partial && summaries_in(&result).len() == limit.min(40));
    let grouped = groups_of_five_spans();
    let (QueryResult::Groups { groups, .. }, QueryResult::Groups { groups: expected, .. }) = (
        fixture.query(&grouped, false).await.unwrap().0,
        fixture.expected(&grouped),
    ) else {
        panic!("expected groups")
    };
    assert!(!groups.is_empty() && groups == expected, "{groups:?} {expected:?}");
}

#[tokio::test(start_paused = true)]
async fn each_trace_is_evaluated_by_a_node_that_has_all_of_it() {
    // Each slot has two replicas per epoch. One node is the same in both epochs, and the other differs.
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 2, |slot, epoch| {
        let first = u64::from(slot) % 3;
        vec![first + 1, (first + u64::from(epoch)) % 3 + 1]
    }));
    fixture.fill(2);
    for limit in [3, 100] {
        check(&fixture, limit).await;
    }
}

#[tokio::test(start_paused = true)]
async fn traces_split_across_nodes_are_still_evaluated() {
    // Half of the slots have new owners, but their older spans have not been transferred yet.
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(4, 2, |slot, epoch| match (slot % 2, epoch) {
        (0, _) | (_, 1) => vec![1, 2],
        _ => vec![3, 4],
    }));
    fixture.fill(2);
    for limit in [0, 3, 100] {
        check(&fixture, limit).await;
    }
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    check(&fixture, 100).await;
}

#[tokio::test(start_paused = true)]
async fn trace_evaluation_fails_over_to_another_node() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(1, FakeNodeFault::FailsAfter(0));
    check(&fixture, 100).await;
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    check(&fixture, 7).await;
}

#[tokio::test(start_paused = true)]
async fn traces_split_across_nodes_need_not_fit_in_memory_together() {
    const TRACES: u64 = 3_000;
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 2, |_, epoch| vec![u64::from(epoch)]));
    for trace in 0..TRACES {
        // Only the oldest traces match, so a search has to read all others first.
        let spans = if trace < 10 { 5 } else { 6 };
        for index in 0..spans {
            let span = span(trace, index);
            fixture.cluster.store(index as u32 % 2 + 1, &span);
            fixture.spans.push(span);
        }
    }
    let everything = fixture.expected(&search(usize::MAX));
    let memory_limit = crate::query::memory_size::result_bytes(&everything) / 2;
    let run_query = async |plan: &QueryPlan| {
        let context = QueryContext::new(Duration::from_secs(60), memory_limit);
        collect(&fixture.source, plan.clone(), context).await.unwrap()
    };

    let summaries = five_spans(7);
    let result = run_query(&summaries).await;
    assert_eq!(summaries_in(&result).len(), 7);
    assert_eq!(summaries_in(&result), summaries_in(&fixture.expected(&summaries)));
    assert_eq!(total_count(&run_query(&groups_of_five_spans()).await), 10);
}
