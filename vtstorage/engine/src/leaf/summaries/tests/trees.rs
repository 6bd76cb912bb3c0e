//! Compares the columnar evaluation with the reference on traces that are mostly well-formed trees. In other tests,
//! most parents are missing, and few conditions match.

use super::roots::{self, canonical_string, expected, grouped};
use super::slices::named;
use crate::leaf::testing::NOON;
use crate::leaf::tests::{SpanLayout, distinct, plan, run_plan, view};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryContext;
use common_plan::query::traces::{
    RelationMode, SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery,
};
use common_plan::query::{Column, CompareOp, QueryShape, SpanExpr, SpanField, SpanFilter, TraceField, TraceOrder};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const NAMES: [&str; 3] = ["a", "ab", "shop"];

/// Generates traces whose spans are consecutive. A few have a cycle, a missing parent, a second root or a shared id.
fn trees() -> impl Strategy<Value = Vec<Span>> {
    let span = (select(&NAMES[..]), 0..100u8, 0..20u64, 0..20u64);
    vec(vec(span, 1..8), 1..20).prop_map(|traces| {
        let spans = (1..).zip(traces).flat_map(|(trace, spans)| {
            (1..).zip(spans).map(move |(id, (name, choice, start, duration))| {
                let parent = match (id, choice) {
                    (_, 0..4) => choice,
                    (1, _) => 0,
                    _ => 1 + choice % (id - 1),
                };
                Span {
                    trace_id: TraceId([trace; 16]),
                    span_id: SpanId([if choice < 95 { id } else { 2 }; 8]),
                    kind: [SpanKind::CLIENT, SpanKind::SERVER][usize::from(choice % 2)],
                    parent_span_id: (parent > 0).then_some(SpanId([parent; 8])),
                    name: name.into(),
                    start: UnixNanos(NOON + start),
                    end: UnixNanos(NOON + start + duration),
                    ..Span::default()
                }
            })
        });
        distinct(spans.collect())
    })
}

fn condition() -> impl Strategy<Value = SpanFilter> {
    let above = |field, limit: i64| {
        SpanFilter::compare(
            SpanExpr::Trace(field),
            CompareOp::Greater,
            SpanExpr::Value(limit.into()),
        )
    };
    let simple = prop_oneof![
        2 => Just(SpanFilter::All),
        6 => select(&NAMES[..]).prop_map(named),
        1 => select(&NAMES[..]).prop_map(roots::root_is),
        1 => (10..35i64).prop_map(move |nanos| above(TraceField::Duration, nanos)),
        // The table has no column for this.
        1 => Just(above(TraceField::Children, 0)),
    ];
    simple.prop_recursive(1, 3, 2, |inner| {
        prop_oneof![
            vec(inner.clone(), 2).prop_map(SpanFilter::And),
            inner.prop_map(|inner| !inner)
        ]
    })
}

fn stage(selector: BoxedStrategy<SpanSelector>) -> impl Strategy<Value = SpanSetStage> {
    let operator = select(vec![CompareOp::Greater, CompareOp::Less, CompareOp::Equal]);
    let count = (operator, 0..4i64).prop_map(|(op, count)| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
        op,
        right: SpanSetScalar::Value(count.into()),
    });
    let by_name = SpanSetStage::GroupBy {
        by: Column::Field(SpanField::Name).into(),
        name: "by".into(),
    };
    prop_oneof![
        6 => selector.prop_map(SpanSetStage::Select),
        2 => count,
        1 => Just(by_name),
        1 => Just(SpanSetStage::Merge),
    ]
}

fn selector() -> BoxedStrategy<SpanSelector> {
    use SpanRelation::{Ancestor, Child, Descendant, Parent, Sibling};
    let nested = condition()
        .prop_map(SpanSelector::Spans)
        .prop_recursive(2, 8, 2, |inner| {
            let relation = select(vec![Child, Parent, Descendant, Ancestor, Sibling]);
            let mode = select(vec![RelationMode::Related, RelationMode::Unrelated, RelationMode::Both]);
            let sides = (inner.clone(), inner.clone()).prop_map(Box::new);
            let related = |(relation, mode, sides)| SpanSelector::Related { relation, mode, sides };
            prop_oneof![
                5 => (relation, mode, sides.clone()).prop_map(related),
                1 => sides.clone().prop_map(SpanSelector::Both),
                1 => sides.prop_map(SpanSelector::Either),
                1 => vec(stage(inner), 1..3).prop_map(SpanSelector::Stages),
            ]
        });
    nested.boxed()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 2_048)))]

    #[test]
    fn conditions_on_trees_match_the_reference(
        spans in trees(), heads in 0..2usize, blocks in 1..4usize, consecutive: bool,
        queries in vec((condition(), vec(stage(selector()), 0..4), vec(roots::key(), 0..2), 0..10u64), 8),
    ) {
        let view = view(&spans, SpanLayout { heads, blocks, consecutive, max_columns: 1_024 });
        for (filter, stages, by, first_start) in queries {
            let range = TimeRange::new(UnixNanos(NOON + first_start), UnixNanos(NOON + 15));
            let search = SummariesQuery::new(20, TraceOrder::Newest, 3, Vec::new());
            let search = QueryShape::Summaries(SummariesQuery { stages: stages.clone(), ..search });
            for shape in [search, grouped(stages, by)] {
                let plan = plan(shape, filter.clone(), range);
                let found = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
                prop_assert_eq!(canonical_string(found), expected(&plan, &spans), "{:?}", plan);
            }
        }
    }
}
