//! Compares the fast paths for conditions on trace roots with the reference implementation, which evaluates every trace
//! in full.

use super::{count_function, span_function};
use crate::leaf::aggregate::tests::{self as aggregates, groups};
use crate::leaf::testing::{NOON, filter, single_column, spans};
use crate::leaf::tests::{SpanLayout, comparable, distinct, layouts, plan, ranges, run_plan, view};
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{
    RelationMode, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    Column, CompareOp, FunctionKind, Predicate, QueryPlan, QueryResult, QueryShape, SpanExpr, SpanField, SpanFilter,
    TextMatch, TraceField, TraceOrder,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::time::Duration;

/// Generates traces with no root, with one root, and with several spans that have no parent.
pub(super) fn rooted_spans() -> impl Strategy<Value = Vec<Span>> {
    (spans(60), vec((1..20u8, 0..4u8), 60)).prop_map(|(mut spans, changes)| {
        for (span, (trace, parent)) in spans.iter_mut().zip(changes) {
            span.trace_id = TraceId([trace; 16]);
            span.parent_span_id = span.parent_span_id.filter(|_| parent > 0);
        }
        distinct(spans)
    })
}

fn root_field() -> impl Strategy<Value = SpanExpr> {
    select(vec![TraceField::RootName, TraceField::RootService]).prop_map(SpanExpr::Trace)
}

pub(super) fn condition() -> BoxedStrategy<SpanFilter> {
    let operator = select(vec![
        CompareOp::Equal,
        CompareOp::Equal,
        CompareOp::NotEqual,
        CompareOp::Less,
    ]);
    let predicate = prop_oneof![
        4 => (operator, select(vec!["", "a", "shop", "none"])).prop_map(|(operator, text)| Predicate::Compare(operator, text.into())),
        1 => Just(Predicate::Compare(CompareOp::AtLeast, 0i64.into())),
        1 => Just(Predicate::Exists),
        1 => Just(Predicate::Like(TextMatch::Regex("^a.*$".into()))),
        1 => Just(Predicate::Unlike(TextMatch::In(vec!["a".into(), "ab".into()]))),
    ];
    let test = (root_field(), predicate).prop_map(|(expr, predicate)| SpanFilter::value(expr, predicate));
    let simple =
        prop_oneof![6 => test, 2 => filter(), 1 => Just(SpanFilter::All), 1 => Just(SpanFilter::without_parent())];
    let combined = simple.prop_recursive(2, 6, 2, |inner| {
        prop_oneof![
            vec(inner.clone(), 2).prop_map(SpanFilter::And),
            vec(inner.clone(), 2).prop_map(SpanFilter::Or),
            inner.prop_map(|inner| !inner),
        ]
    });
    combined.boxed()
}

pub(super) fn stage() -> impl Strategy<Value = SpanSetStage> {
    let sides =
        || (condition(), condition()).prop_map(|(a, b)| Box::new((SpanSelector::Spans(a), SpanSelector::Spans(b))));
    let mode = select(vec![RelationMode::Related, RelationMode::Unrelated, RelationMode::Both]);
    let relation = SpanRelation::Descendant;
    let selector = prop_oneof![
        3 => condition().prop_map(SpanSelector::Spans),
        1 => sides().prop_map(SpanSelector::Both),
        1 => sides().prop_map(SpanSelector::Either),
        1 => (mode, sides()).prop_map(move |(mode, sides)| SpanSelector::Related { relation, mode, sides }),
    ];
    selector.prop_map(SpanSetStage::Select)
}

pub(super) fn key() -> impl Strategy<Value = SpanGroupKey> {
    let condition_expr = condition().prop_map(|condition| SpanExpr::Holds(condition.into()));
    let expr = prop_oneof![2 => root_field(), 1 => single_column().prop_map(SpanExpr::Column), 1 => condition_expr];
    expr.prop_map(|expr| SpanGroupKey { expr, bucket: None })
}

pub(super) fn grouped(stages: Vec<SpanSetStage>, by: Vec<SpanGroupKey>) -> QueryShape {
    let duration = || Some(Column::Field(SpanField::Duration));
    let functions = vec![
        count_function(),
        span_function(FunctionKind::Sum, duration()),
        span_function(FunctionKind::Min, duration()),
        span_function(FunctionKind::Quantile { at: vec![0.5] }, duration()),
    ];
    QueryShape::SpanGroups(SpanGroupsQuery {
        stages,
        by,
        functions,
        per_field: Vec::new(),
    })
}

pub(super) fn canonical_string(result: QueryResult) -> String {
    match result {
        QueryResult::Groups { .. } => format!("{:?}", aggregates::comparable(groups(result))),
        result => comparable(result),
    }
}

pub(super) fn expected(plan: &QueryPlan, spans: &[Span]) -> String {
    canonical_string(common_memory_store::evaluate_plan(plan, spans, &QueryContext::unlimited()).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn search_by_root_matches_the_reference_for_any_span_layout(
        spans in rooted_spans(), spread in layouts(), order in select(vec![TraceOrder::Newest, TraceOrder::Slowest]),
        queries in vec((condition(), vec(stage(), 0..2), 1..4usize, ranges()), 4),
    ) {
        let view = view(&spans, spread);
        for (filter, stages, limit, range) in queries {
            let query = SummariesQuery { stages, ..SummariesQuery::new(limit, order, 3, Vec::new()) };
            let plan = plan(QueryShape::Summaries(query), filter, range);
            let found = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
            prop_assert_eq!(canonical_string(found), expected(&plan, &spans), "{:?}", plan);
        }
    }

    #[test]
    fn grouping_by_root_matches_the_reference_for_any_span_layout(
        spans in rooted_spans(), spread in layouts(),
        queries in vec((condition(), vec(stage(), 0..2), vec(key(), 0..3), ranges()), 4),
    ) {
        let view = view(&spans, spread);
        for (filter, stages, by, range) in queries {
            let plan = plan(grouped(stages, by), filter, range);
            let context = QueryContext::unlimited();
            let found = run_plan(&plan, &view, context.clone()).unwrap();
            prop_assert_eq!(canonical_string(found), expected(&plan, &spans), "{:?}", plan);
            prop_assert_eq!(context.memory_used(), 0);
        }
    }
}

/// Returns one trace per nanosecond, each with a root that starts long before its other span. Older traces have rarer
/// root names.
fn many_traces() -> Vec<Span> {
    let trace = |number: u64| {
        let name = match number {
            0..3 => "rare",
            3..100 => "old",
            _ => "usual",
        };
        let span = |id: u8, name: &str, start: u64| Span {
            trace_id: TraceId(u128::from(number + 1).to_be_bytes()),
            span_id: SpanId([id; 8]),
            name: name.into(),
            start: UnixNanos(start + number),
            end: UnixNanos(start + 2 * number),
            ..Span::default()
        };
        let other = Span {
            // Some traces have a second span without a parent, which is not their root.
            parent_span_id: (!number.is_multiple_of(7)).then_some(SpanId([1; 8])),
            ..span(2, if number.is_multiple_of(2) { "rare" } else { "old" }, NOON)
        };
        [span(1, name, NOON - 1_000_000), other]
    };
    (0..600).flat_map(trace).collect()
}

pub(super) fn root_is(name: &str) -> SpanFilter {
    SpanFilter::compare(
        SpanExpr::Trace(TraceField::RootName),
        CompareOp::Equal,
        SpanExpr::Value(name.into()),
    )
}

/// Spreads the spans of each trace over different sources.
const SCATTERED: SpanLayout = SpanLayout {
    heads: 1,
    blocks: 4,
    consecutive: false,
    max_columns: 1_024,
};

#[test]
fn traces_with_rare_roots_are_found_behind_many_others() {
    let spans = many_traces();
    let view = view(&spans, SCATTERED);
    let is_old = || SpanFilter::text_equals(Column::Field(SpanField::Name), "old");
    let without_roots = TimeRange::new(UnixNanos(NOON), UnixNanos(2 * NOON));
    for (filter, count) in [
        (root_is("usual"), 5),
        (root_is("old"), 5),
        (root_is("rare"), 3),
        (root_is("none"), 0),
        (root_is("old").and(is_old()), 5),
        (SpanFilter::Or(vec![root_is("rare"), root_is("none").and(is_old())]), 3),
    ] {
        for (order, range) in [
            (TraceOrder::Newest, without_roots),
            (TraceOrder::Slowest, TimeRange::ALL),
        ] {
            let query = SummariesQuery::new(5, order, 3, Vec::new());
            let plan = plan(QueryShape::Summaries(query), filter.clone(), range);
            let context = QueryContext::unlimited();
            let found = run_plan(&plan, &view, context.clone()).unwrap();
            assert!(
                matches!(&found, QueryResult::Summaries { found, .. } if found.len() == count),
                "{plan:?}"
            );
            assert_eq!(canonical_string(found), expected(&plan, &spans), "{plan:?}");
            assert_eq!(context.memory_used(), 0);
        }
    }
}

#[test]
fn root_lookup_respects_the_memory_limit() {
    let spans = many_traces();
    let by = vec![SpanGroupKey {
        expr: SpanExpr::Trace(TraceField::RootName),
        bucket: None,
    }];
    let plan = plan(grouped(Vec::new(), by), SpanFilter::All, TimeRange::ALL);
    let run_with_limit = |bytes| {
        run_plan(
            &plan,
            &view(&spans, SCATTERED),
            QueryContext::new(Duration::from_secs(60), bytes),
        )
    };
    assert_eq!(
        canonical_string(run_with_limit(1 << 20).unwrap()),
        expected(&plan, &spans)
    );
    // The smallest slice, a head and a block, has 480 traces.
    let result = run_with_limit(30_000);
    assert!(
        matches!(&result, Err(QueryError::OverBudget { what, .. }) if what.contains("whole traces")),
        "{result:?}"
    );
}
