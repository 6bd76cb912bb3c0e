//! Summaries of traces that one node has whole, or none.

use super::*;
use common::query::traces::{
    Aggregate, Choice, Keep, Relation, Scalar, SpanFunction, SpanGroupsQuery, SpanKey, Stage, SummariesQuery,
};
use common::query::{Comparison, Expr};

/// Traces that have five spans, one of which is named "span 1" and another one "span 4".
fn five_spans(limit: usize) -> Plan {
    let name = |name: &str| Choice::Spans(Filter::text_equals(Column::Field(SpanField::Name), name));
    let count = Scalar::Aggregate(Aggregate::Count, "count".into());
    let stages = vec![
        Stage::Where {
            left: count,
            how: Comparison::Equal,
            right: Scalar::Value(5i64.into()),
        },
        Stage::Choose(Choice::Related {
            how: Relation::Child,
            keep: Keep::Unrelated,
            sides: Box::new((name("span 1"), name("span 4"))),
        }),
    ];
    let columns = vec![Expr::Column(Column::service())];
    plan(Shape::Summaries(SummariesQuery {
        stages,
        ..SummariesQuery::new(limit, Order::Newest, 2, columns)
    }))
}

/// The spans of these traces by their names.
fn groups_of_five_spans() -> Plan {
    let Shape::Summaries(SummariesQuery { stages, .. }) = five_spans(0).shape else {
        unreachable!("it is a plan for summaries")
    };
    let of = Expr::Column(Column::Field(SpanField::Name));
    let functions = vec![SpanFunction {
        kind: FunctionKind::Count,
        of: None,
    }];
    plan(Shape::SpanGroups(SpanGroupsQuery {
        stages,
        by: vec![SpanKey { of, bucket: None }],
        functions,
        of_each: Vec::new(),
    }))
}

fn found(answer: &Answer) -> &[common::query::traces::TraceSummary] {
    match answer {
        Answer::Summaries { found, .. } => found,
        other => panic!("{other:?}"),
    }
}

async fn check(bench: &Bench, limit: usize) {
    let plan = five_spans(limit);
    let (answer, is_partial) = bench.ask(&plan, false).await.unwrap();
    let expected = bench.expected(&plan);
    assert_eq!(found(&answer), found(&expected));
    assert!(!is_partial && found(&answer).len() == limit.min(40));
    let grouped = groups_of_five_spans();
    let (Answer::Groups { groups, .. }, Answer::Groups { groups: expected, .. }) =
        (bench.ask(&grouped, false).await.unwrap().0, bench.expected(&grouped))
    else {
        panic!("groups were asked for")
    };
    assert!(!groups.is_empty() && groups == expected, "{groups:?} {expected:?}");
}

#[tokio::test(start_paused = true)]
async fn each_trace_is_judged_by_a_node_that_has_all_of_it() {
    // Each slot is on two nodes under each epoch, and one of them is the same: copies of the rest are elsewhere.
    let mut bench = Bench::new(Cluster::new(3, 2, |slot, epoch| {
        let first = u64::from(slot) % 3;
        vec![first + 1, (first + u64::from(epoch)) % 3 + 1]
    }));
    bench.fill(2);
    for limit in [3, 100] {
        check(&bench, limit).await;
    }
}

#[tokio::test(start_paused = true)]
async fn traces_that_no_node_has_whole_are_judged_all_the_same() {
    // Half of the slots have moved to other nodes, and their older spans have not yet.
    let mut bench = Bench::new(Cluster::new(4, 2, |slot, epoch| match (slot % 2, epoch) {
        (0, _) | (_, 1) => vec![1, 2],
        _ => vec![3, 4],
    }));
    bench.fill(2);
    for limit in [0, 3, 100] {
        check(&bench, limit).await;
    }
    bench.cluster.fail(1, Fault::Refuses);
    check(&bench, 100).await;
}

#[tokio::test(start_paused = true)]
async fn another_node_judges_what_a_lost_one_was_asked_for() {
    let bench = Bench::simple();
    bench.cluster.fail(1, Fault::BreaksAfter(0));
    check(&bench, 100).await;
    bench.cluster.fail(1, Fault::Refuses);
    check(&bench, 7).await;
}

#[tokio::test(start_paused = true)]
async fn traces_that_no_node_has_whole_need_not_fit_into_memory_together() {
    const TRACES: u64 = 3_000;
    let mut bench = Bench::new(Cluster::new(2, 2, |_, epoch| vec![u64::from(epoch)]));
    for trace in 0..TRACES {
        // Only the oldest traces match, so a search has to read all others first.
        let spans = if trace < 10 { 5 } else { 6 };
        for at in 0..spans {
            let span = span(trace, at);
            bench.cluster.store(at as u32 % 2 + 1, &span);
            bench.spans.push(span);
        }
    }
    let everything = bench.expected(&search(usize::MAX));
    let memory_limit = crate::query::cluster::weight::of_answer(&everything) / 2;
    let ask = async |plan: &Plan| {
        let context = QueryContext::new(Duration::from_secs(60), memory_limit);
        collect(&bench.source, plan.clone(), context).await.unwrap()
    };

    let summaries = five_spans(7);
    let answer = ask(&summaries).await;
    assert_eq!(found(&answer).len(), 7);
    assert_eq!(found(&answer), found(&bench.expected(&summaries)));
    assert_eq!(counted(&ask(&groups_of_five_spans()).await), 10);
}
