//! Weighted spans, each of which represents several spans after downsampling.

use super::harness::{StoreHarness, TENANT};
use super::spans::{SECOND, noon, service, span};
use common_model::ids::TenantId;
use common_model::span::sampling::SamplingRules;
use common_model::span::{Span, SpanKind, SpanLink};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{Estimate, PlanOptions, QueryContext};
use common_plan::query::states::State;
use common_plan::query::{
    AggregateFunction, AggregateQuery, FunctionKind, QueryPlan, QueryResult, QueryShape, SpanFilter,
};

fn with_weight(weight: u32, mut span: Span) -> Span {
    span.set_weight(weight);
    span
}

pub async fn counts_are_weighted_and_marked_as_estimates(harness: &StoreHarness) {
    harness
        .write(&[with_weight(20, span(1, 1, noon())), span(2, 2, noon() + SECOND)])
        .await;
    harness
        .write(&[
            with_weight(5, span(3, 3, noon())),
            with_weight(1, span(4, 4, noon() + SECOND)),
        ])
        .await;
    let count = AggregateFunction {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    for (from, expected) in [(noon(), (27, true)), (noon() + SECOND, (2, false))] {
        let plan = QueryPlan {
            tenant: TENANT,
            range: TimeRange::new(UnixNanos(from), TimeRange::ALL.end),
            filter: SpanFilter::All,
            shape: QueryShape::Aggregate(AggregateQuery {
                by: Vec::new(),
                functions: vec![count.clone()],
            }),
        };
        let context = QueryContext::unlimited();
        let Ok(QueryResult::Groups { groups, .. }) = harness.try_query(plan, context.clone()).await else {
            panic!("no groups")
        };
        let [State::Count(count)] = groups.group_states(0)[..] else {
            panic!("no count")
        };
        assert_eq!(
            (count.get(), context.caveats().has_estimate(Estimate::Downsampled)),
            expected
        );
    }
}

pub async fn sampling_rates_apply_only_on_request(harness: &StoreHarness) {
    let sampled = |trace, number| Span {
        trace_state: "ot=th:c".into(),
        ..span(trace, number, noon())
    };
    harness.write(&[sampled(1, 1), span(2, 2, noon())]).await;
    harness.write(&[sampled(3, 3)]).await;
    let plan = QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Aggregate(AggregateQuery {
            by: Vec::new(),
            functions: vec![AggregateFunction {
                kind: FunctionKind::Count,
                columns: Vec::new(),
                condition: None,
            }],
        }),
    };
    for (extrapolates, expected) in [(false, 3), (true, 9)] {
        let context = QueryContext::unlimited().with_options(PlanOptions {
            sampling: extrapolates.then(SamplingRules::default),
            ..PlanOptions::default()
        });
        let Ok(QueryResult::Groups { groups, .. }) = harness.try_query(plan.clone(), context.clone()).await else {
            panic!("no groups")
        };
        let [State::Count(count)] = groups.group_states(0)[..] else {
            panic!("no count")
        };
        assert_eq!(
            (count.get(), context.caveats().has_estimate(Estimate::Sampled)),
            (expected, extrapolates)
        );
        assert!(!context.caveats().has_estimate(Estimate::Downsampled));
    }
}

pub async fn message_between_sampled_traces_uses_both_weights(harness: &StoreHarness) {
    let sent = Span {
        kind: SpanKind::PRODUCER,
        resource: service("shop"),
        ..span(1, 1, noon())
    };
    let consumer = |trace, number| Span {
        kind: SpanKind::CONSUMER,
        resource: service("mail"),
        links: vec![SpanLink {
            trace_id: sent.trace_id,
            span_id: sent.span_id,
            ..SpanLink::default()
        }],
        ..span(trace, number, noon())
    };
    let consumers = [
        with_weight(5, consumer(1, 2)),
        with_weight(20, consumer(2, 3)),
        consumer(3, 4),
    ];
    harness.write_as(TenantId::default(), &consumers).await;
    harness.write_as(TenantId::default(), &[with_weight(5, sent)]).await;
    let path = format!("/select/jaeger/api/dependencies?endTs={}000", noon() / SECOND + 60);
    assert_eq!(harness.get(&path).await["data"][0]["callCount"], 5 + 5 * 20 + 5);
}
