//! Tests that nodes send the number of their traces instead of the ids, unless other nodes have parts of these traces.

use super::{FakeNodeFault, FakeQueryCluster, FanoutFixture, plan};
use common_plan::contract::{PlanHints, QueryContext, collect};
use common_plan::query::states::{MergeableState as _, State, Uniq};
use common_plan::query::{AggregateFunction, AggregateQuery, Column, FunctionKind, QueryResult, QueryShape, SpanField};

async fn count_distinct(fixture: &FanoutFixture, column: Column, limit: u64) -> Uniq {
    let plan = plan(QueryShape::Aggregate(AggregateQuery {
        by: Vec::new(),
        functions: vec![AggregateFunction {
            kind: FunctionKind::CountUniq { limit },
            columns: vec![column],
            condition: None,
        }],
    }));
    let context = QueryContext::unlimited().with_hints(PlanHints {
        has_exclusive_traces: true,
        ..PlanHints::default()
    });
    let Ok(QueryResult::Groups { groups, .. }) = collect(&fixture.source, plan, context).await else {
        panic!("no groups");
    };
    match groups.group_states(0).pop() {
        Some(State::Uniq(state)) => state,
        other => panic!("{other:?}"),
    }
}

const TRACE_ID: Column = Column::Field(SpanField::TraceId);

#[tokio::test(start_paused = true)]
async fn whole_traces_are_counted_without_their_ids() {
    let fixture = FanoutFixture::simple();
    let traces = count_distinct(&fixture, TRACE_ID, 0).await;
    assert_eq!((traces.count(), traces.memory_bytes()), (40, 0));
    assert_eq!(count_distinct(&fixture, TRACE_ID, 25).await.count(), 25);
    fixture.cluster.set_fault(2, FakeNodeFault::FailsAfter(1));
    assert_eq!(count_distinct(&fixture, TRACE_ID, 0).await.count(), 40);
}

#[tokio::test(start_paused = true)]
async fn other_values_are_compared_across_nodes() {
    let fixture = FanoutFixture::simple();
    let services = std::collections::BTreeSet::from_iter(fixture.spans.iter().map(|span| span.service_name()));
    let counted = count_distinct(&fixture, Column::service(), 0).await;
    assert_eq!(counted.count(), services.len() as u64);
}

#[tokio::test(start_paused = true)]
async fn a_trace_on_two_nodes_counts_once() {
    let history = |slot: u16, epoch: u32| vec![if slot < 8 { 3 } else { u64::from(epoch) }];
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 2, history));
    fixture.fill(2);
    assert_eq!(count_distinct(&fixture, TRACE_ID, 0).await.count(), 40);
}
