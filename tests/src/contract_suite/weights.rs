//! Spans that stand for others.

use super::bench::{Bench, TENANT};
use super::spans::{SECOND, noon, service, span};
use common::contract::QueryContext;
use common::ids::TenantId;
use common::query::states::State;
use common::query::{AggregateQuery, Answer, Filter, Function, FunctionKind, Plan, Shape};
use common::span::{Link, Span, SpanKind};
use common::time::{TimeRange, UnixNanos};

fn weighing(weight: u32, mut span: Span) -> Span {
    span.set_weight(weight);
    span
}

pub async fn spans_count_by_them_and_the_query_learns_it(bench: &Bench) {
    bench
        .write(&[weighing(20, span(1, 1, noon())), span(2, 2, noon() + SECOND)])
        .await;
    bench
        .write(&[
            weighing(5, span(3, 3, noon())),
            weighing(1, span(4, 4, noon() + SECOND)),
        ])
        .await;
    let count = Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    for (from, expected) in [(noon(), (27, true)), (noon() + SECOND, (2, false))] {
        let plan = Plan {
            tenant: TENANT,
            range: TimeRange::new(UnixNanos(from), TimeRange::ALL.end),
            filter: Filter::All,
            shape: Shape::Aggregate(AggregateQuery {
                by: Vec::new(),
                functions: vec![count.clone()],
            }),
        };
        let context = QueryContext::unlimited();
        let Ok(Answer::Groups { groups, .. }) = bench.try_ask(plan, context.clone()).await else {
            panic!("no groups")
        };
        let [State::Count(count)] = groups.states_of(0)[..] else {
            panic!("no count")
        };
        assert_eq!((count.get(), context.thinned().is_set()), expected);
    }
}

pub async fn a_message_between_two_samples_counts_by_both(bench: &Bench) {
    let sent = Span {
        kind: SpanKind::PRODUCER,
        resource: service("shop"),
        ..span(1, 1, noon())
    };
    let consumer = |trace, number| Span {
        kind: SpanKind::CONSUMER,
        resource: service("mail"),
        links: vec![Link {
            trace_id: sent.trace_id,
            span_id: sent.span_id,
            ..Link::default()
        }],
        ..span(trace, number, noon())
    };
    let taken = [
        weighing(5, consumer(1, 2)),
        weighing(20, consumer(2, 3)),
        consumer(3, 4),
    ];
    bench.write_as(TenantId::default(), &taken).await;
    bench.write_as(TenantId::default(), &[weighing(5, sent)]).await;
    let path = format!("/select/jaeger/api/dependencies?endTs={}000", noon() / SECOND + 60);
    assert_eq!(bench.get(&path).await["data"][0]["callCount"], 5 + 5 * 20 + 5);
}
