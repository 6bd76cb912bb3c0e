//! Quantiles over several nodes are those of all values, however these lie.

use super::{Bench, plan, span};
use crate::query::cluster::tests::fake::Cluster;
use common::cluster::NodeId;
use common::contract::{QueryContext, collect};
use common::query::states::{RELATIVE_ERROR, State};
use common::query::{AggregateQuery, Answer, Column, Function, FunctionKind, Plan, Shape, SpanField};
use common::time::UnixNanos;
use std::time::Duration;

fn quantile(phi: f64) -> Plan {
    plan(Shape::Aggregate(AggregateQuery {
        by: Vec::new(),
        functions: vec![Function {
            kind: FunctionKind::Quantile { at: vec![phi] },
            columns: vec![Column::Field(SpanField::Start)],
            condition: None,
        }],
    }))
}

/// Values by the number of a trace and the place in it.
type Values = fn(u64, u64) -> u64;

const MIXED: Values = |trace, at| (trace * 7_919 + at * 104_729) % 100_003;
const TRACE_AFTER_TRACE: Values = |trace, at| trace * 10_000 + at;

/// Three nodes, two copies; the number of spans of each trace.
fn bench(traces: &[u64], values: Values) -> Bench {
    let mut bench = Bench::new(Cluster::new(3, 1, |slot, _| {
        let first = u64::from(slot) % 3;
        vec![first + 1, (first + 1) % 3 + 1]
    }));
    for (trace, spans) in (0..).zip(traces) {
        for at in 0..*spans {
            let mut span = span(trace, at);
            span.start = UnixNanos(1_000 + values(trace, at));
            bench.cluster.store(1, &span);
            bench.spans.push(span);
        }
    }
    bench
}

fn text(answer: &Answer, phi: f64) -> String {
    let Answer::Groups { groups, .. } = answer else {
        panic!("{answer:?}")
    };
    let states: Vec<State> = (0..groups.len()).flat_map(|group| groups.states_of(group)).collect();
    match states.as_slice() {
        [State::Quantile(quantile)] => quantile.text(phi).to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn nodes_together_know_the_quantiles_of_all_values() {
    let most_on_one_node = [[8_000].as_slice(), &[1; 15]].concat();
    for (traces, values) in [
        (vec![20; 150], MIXED),
        (vec![1_500; 10], MIXED),
        (most_on_one_node, MIXED),
        (vec![500; 6], TRACE_AFTER_TRACE),
    ] {
        let bench = bench(&traces, values);
        for phi in [0.0, 0.3, 0.5, 0.95, 1.0] {
            let plan = quantile(phi);
            let (answer, partial) = bench.ask(&plan, false).await.unwrap();
            assert!(!partial);
            assert_eq!(
                text(&answer, phi),
                text(&bench.expected(&plan), phi),
                "{phi} of {traces:?}"
            );
        }
    }
}

#[tokio::test]
async fn exact_values_of_nodes_become_sketches_when_they_do_not_fit() {
    let bench = bench(&[60; 150], |trace, at| 1_000_000 + MIXED(trace, at));
    let plan = quantile(0.95);
    // The node with the most of the 9,000 values sends at least 24,000 bytes.
    let context = QueryContext::new(Duration::from_secs(60), 16_000);
    let answer = collect(&bench.source, plan.clone(), context).await.unwrap();
    let found: f64 = text(&answer, 0.95).parse().unwrap();
    let exact: f64 = text(&bench.expected(&plan), 0.95).parse().unwrap();
    assert!((found / exact - 1.0).abs() <= RELATIVE_ERROR, "{found} for {exact}");
}

#[tokio::test]
async fn a_node_that_fails_is_replaced() {
    let bench = bench(&[20; 60], MIXED);
    bench.cluster.fail(2, super::Fault::Refuses);
    let plan = quantile(0.3);
    let (answer, _) = bench.ask(&plan, false).await.unwrap();
    assert_eq!(text(&answer, 0.3), text(&bench.expected(&plan), 0.3));
    assert!(bench.cluster.asked(NodeId(1).0) > 0);
}
