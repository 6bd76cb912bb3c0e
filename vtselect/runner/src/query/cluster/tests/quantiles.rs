//! Tests that quantiles across several nodes equal the quantiles of all values, however the values are distributed.

use super::{FanoutFixture, plan, span};
use crate::query::cluster::tests::fake::FakeQueryCluster;
use common_cluster::NodeId;
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, collect};
use common_plan::query::states::{RELATIVE_ERROR, State};
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, QueryPlan, QueryResult, QueryShape, SpanField,
};
use std::time::Duration;

fn quantile(phi: f64) -> QueryPlan {
    plan(QueryShape::Aggregate(AggregateQuery {
        by: Vec::new(),
        functions: vec![AggregateFunction {
            kind: FunctionKind::Quantile { at: vec![phi] },
            columns: vec![Column::Field(SpanField::Start)],
            condition: None,
        }],
    }))
}

/// Computes a value from the trace number and the span's index in the trace.
type ValueGenerator = fn(u64, u64) -> u64;

const MIXED: ValueGenerator = |trace, index| (trace * 7_919 + index * 104_729) % 100_003;
const ASCENDING_BY_TRACE: ValueGenerator = |trace, index| trace * 10_000 + index;

/// Three nodes and two replicas. `traces` holds the number of spans in each trace.
fn new_fixture(traces: &[u64], values: ValueGenerator) -> FanoutFixture {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 1, |slot, _| {
        let first = u64::from(slot) % 3;
        vec![first + 1, (first + 1) % 3 + 1]
    }));
    for (trace, spans) in (0..).zip(traces) {
        for index in 0..*spans {
            let mut span = span(trace, index);
            span.start = UnixNanos(1_000 + values(trace, index));
            fixture.cluster.store(1, &span);
            fixture.spans.push(span);
        }
    }
    fixture
}

fn quantile_string(result: &QueryResult, phi: f64) -> String {
    let QueryResult::Groups { groups, .. } = result else {
        panic!("{result:?}")
    };
    let states: Vec<State> = (0..groups.len()).flat_map(|group| groups.group_states(group)).collect();
    match states.as_slice() {
        [State::Quantile(quantile)] => quantile.text(phi).to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn merged_quantiles_equal_the_quantiles_of_all_values() {
    let most_on_one_node = [[8_000].as_slice(), &[1; 15]].concat();
    for (traces, values) in [
        (vec![20; 150], MIXED),
        (vec![1_500; 10], MIXED),
        (most_on_one_node, MIXED),
        (vec![500; 6], ASCENDING_BY_TRACE),
    ] {
        let fixture = new_fixture(&traces, values);
        for phi in [0.0, 0.3, 0.5, 0.95, 1.0] {
            let plan = quantile(phi);
            let (result, partial) = fixture.query(&plan, false).await.unwrap();
            assert!(!partial);
            assert_eq!(
                quantile_string(&result, phi),
                quantile_string(&fixture.expected(&plan), phi),
                "{phi} of {traces:?}"
            );
        }
    }
}

#[tokio::test]
async fn exact_values_of_nodes_become_sketches_when_they_do_not_fit() {
    let fixture = new_fixture(&[60; 150], |trace, index| 1_000_000 + MIXED(trace, index));
    let plan = quantile(0.95);
    // The node with the largest share of the 9,000 values sends at least 24,000 bytes.
    let context = QueryContext::new(Duration::from_secs(60), 16_000);
    let result = collect(&fixture.source, plan.clone(), context).await.unwrap();
    let found: f64 = quantile_string(&result, 0.95).parse().unwrap();
    let exact: f64 = quantile_string(&fixture.expected(&plan), 0.95).parse().unwrap();
    assert!((found / exact - 1.0).abs() <= RELATIVE_ERROR, "{found} for {exact}");
}

#[tokio::test]
async fn quantiles_are_correct_after_failover() {
    let fixture = new_fixture(&[20; 60], MIXED);
    fixture.cluster.set_fault(2, super::FakeNodeFault::ConnectionRefused);
    let plan = quantile(0.3);
    let (result, _) = fixture.query(&plan, false).await.unwrap();
    assert_eq!(
        quantile_string(&result, 0.3),
        quantile_string(&fixture.expected(&plan), 0.3)
    );
    assert!(fixture.cluster.query_count(NodeId(1).0) > 0);
}
