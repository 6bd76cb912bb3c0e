//! Compares aggregates over heads and blocks with the reference implementation.

use crate::leaf::testing::{NOON, filter, single_column, spans};
use crate::leaf::tests::{DEFAULT_LAYOUT, distinct, layouts, plan, ranges, run_plan, some_spans, view};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::natural_order::OrderKey;
use common_plan::query::scalar::{BucketSize, BucketSpec, MINUTE};
use common_plan::query::states::{MinOrMax, PickStrategy, RELATIVE_ERROR, State};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, DifferenceCategory, DifferencesQuery, FunctionKind,
    GroupKey, GroupKeyValue, QueryPlan, QueryResult, QueryShape, SpanField, SpanFilter, TrackedFieldValues,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::sync::Arc;
use std::time::Duration;

fn bucket() -> impl Strategy<Value = BucketSpec> {
    let sizes = vec![
        BucketSize::Number(1.0),
        BucketSize::Number(0.5),
        BucketSize::Number(1_000.0),
        BucketSize::Number(1e9),
        BucketSize::Number(60e9),
        BucketSize::Week,
        BucketSize::Month,
        BucketSize::Year,
        BucketSize::Doubling,
        BucketSize::Sampling,
    ];
    (select(sizes), select(vec![0.0, 7.0, -3.0, 60e9])).prop_map(|(size, offset)| BucketSpec { size, offset })
}

/// Buckets of whole minutes that include their end but not their start.
fn intervals() -> impl Strategy<Value = BucketSpec> {
    (1..3i64).prop_map(|minutes| BucketSpec {
        size: BucketSize::Number((minutes * MINUTE) as f64),
        offset: 1.0,
    })
}

/// Favors the start time, which has its own code paths.
fn key() -> impl Strategy<Value = GroupKey> {
    let column = prop_oneof![
        3 => single_column(),
        1 => Just(Column::Field(SpanField::Start)),
        1 => Just(Column::service()),
    ];
    (column, proptest::option::of(bucket())).prop_map(|(column, bucket)| GroupKey { column, bucket })
}

fn kind() -> impl Strategy<Value = FunctionKind> {
    select(vec![
        FunctionKind::Count,
        FunctionKind::Count,
        FunctionKind::CountEmpty,
        FunctionKind::CountUniq { limit: 0 },
        FunctionKind::CountUniq { limit: 2 },
        FunctionKind::Sum,
        FunctionKind::Min,
        FunctionKind::Max,
        FunctionKind::Quantile { at: vec![0.5] },
        FunctionKind::SumLen,
        FunctionKind::PickSpan(PickStrategy::Any),
        FunctionKind::PickSpan(PickStrategy::By(MinOrMax::Least)),
        FunctionKind::PickSpan(PickStrategy::By(MinOrMax::Greatest)),
    ])
}

fn function() -> impl Strategy<Value = AggregateFunction> {
    let condition = prop_oneof![2 => Just(None), 1 => filter().prop_map(Some)];
    (kind(), vec(single_column(), 0..3), condition).prop_map(|(kind, columns, condition)| AggregateFunction {
        kind,
        columns,
        condition,
    })
}

pub(in crate::leaf) fn query() -> impl Strategy<Value = AggregateQuery> {
    (vec(key(), 0..4), vec(function(), 0..4)).prop_map(|(by, functions)| AggregateQuery { by, functions })
}

/// Returns the result of a state as a string. Strings that compare as equal, such as `0` and `0d`, are normalized,
/// because which of them is kept depends on the input order.
fn canonical_result(state: &State) -> String {
    let canonical = |text: Arc<str>| format!("{:?}", OrderKey::new(&text));
    match state {
        State::Count(count) => count.get().to_string(),
        State::Uniq(uniq) => uniq.count().to_string(),
        // Floating-point values are summed in any order, so the results are rounded.
        State::Sum(sum) => format!("{:.9e} {:.9e}", sum.sum(), sum.mean()),
        State::Extreme(extreme) => canonical(extreme.text()),
        State::Quantile(quantile) => {
            let texts = [0.0, 0.1, 0.25, 0.5, 0.75, 0.9, 1.0].map(|phi| canonical(quantile.text(phi)));
            format!("{texts:?}")
        }
        // Several spans may have the same value, so only the value is compared.
        State::PickedSpan(picked) => format!("{:?}", picked.clone().into_best().map(|(value, _)| value)),
    }
}

pub(in crate::leaf) fn groups(result: QueryResult) -> AggregateGroups {
    match result {
        QueryResult::Groups { groups, .. } => groups,
        other => panic!("{other:?}"),
    }
}

/// Returns the typed keys and the results of all groups, sorted.
pub(in crate::leaf) fn comparable(groups: AggregateGroups) -> Vec<(Vec<String>, Vec<String>)> {
    let group = |group| {
        let key = groups.key(group).map(|value| format!("{value:?}")).collect();
        (key, groups.group_states(group).iter().map(canonical_result).collect())
    };
    let mut rows: Vec<(Vec<String>, Vec<String>)> = (0..groups.len()).map(group).collect();
    rows.sort();
    rows
}

fn check(plan: &QueryPlan, spans: &[Span], spread: crate::leaf::tests::SpanLayout) -> Result<(), TestCaseError> {
    let context = QueryContext::unlimited();
    let expected = groups(common_memory_store::evaluate_plan(plan, spans, &context).unwrap());
    let found = groups(run_plan(plan, &view(spans, spread), context).unwrap());
    prop_assert_eq!(comparable(found), comparable(expected), "{:?}", plan);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(32, 192)))]

    #[test]
    fn aggregates_match_the_reference(
        spans in spans(60).prop_map(distinct),
        queries in vec((query(), prop_oneof![Just(SpanFilter::All), filter()], ranges()), 1..6),
        spread in layouts(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let spread = crate::leaf::tests::SpanLayout { max_columns, ..spread };
        for (query, filter, range) in queries {
            check(&plan(QueryShape::Aggregate(query), filter, range), &spans, spread)?;
        }
    }

    #[test]
    fn difference_counts_match_the_reference(
        spans in spans(60).prop_map(distinct),
        queries in vec((filter(), proptest::option::of(bucket()), filter(), ranges()), 1..4),
        spread in layouts(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let spread = crate::leaf::tests::SpanLayout { max_columns, ..spread };
        let mut shop = Vec::new();
        GroupKeyValue::Text("shop").write(&mut shop);
        for (selection, time, filter, range) in queries {
            let query = DifferencesQuery { selection, time };
            let columns = [Column::service(), Column::span("k"), Column::event("k"), Column::link("code")];
            let shop = columns.map(|column| TrackedFieldValues { column, values: vec![shop.clone()] }).into();
            let over_time = time.map(|_| QueryShape::DifferencesOverTime(query.clone(), 2));
            for shape in [QueryShape::DifferencesOf(query.clone(), shop), QueryShape::Differences(query)].into_iter().chain(over_time) {
                check(&plan(shape, filter.clone(), range), &spans, spread)?;
            }
        }
    }

    #[test]
    fn header_counts_match_row_counts(
        spans in spans(60).prop_map(distinct),
        minutes in vec((0..4u64, any::<bool>()), 60),
        bucket in proptest::option::of(prop_oneof![bucket(), intervals()]),
        (from, to) in (0..300u64, 0..300u64),
        spread in layouts(),
    ) {
        let mut spans = spans;
        for (span, (minute, is_at_its_start)) in spans.iter_mut().zip(minutes) {
            let start = if is_at_its_start { NOON } else { span.start.0 };
            span.start = UnixNanos(start + minute * MINUTE.cast_unsigned());
        }
        let spans = distinct(spans);
        let after_noon = |seconds: u64| UnixNanos(NOON + seconds * 1_000_000_000);
        let by = bucket.map(|bucket| GroupKey { column: Column::Field(SpanField::Start), bucket: Some(bucket) });
        let count = AggregateFunction { kind: FunctionKind::Count, columns: Vec::new(), condition: None };
        let query = AggregateQuery { by: by.into_iter().collect(), functions: vec![count] };
        let minute = after_noon(from / 60 * 60);
        let ranges = [
            TimeRange::ALL,
            TimeRange::new(after_noon(from), after_noon(to)),
            TimeRange::new(minute, after_noon(300)),
            TimeRange::new(UnixNanos(minute.0 + 1), after_noon(240)),
        ];
        for range in ranges {
            check(&plan(QueryShape::Aggregate(query.clone()), SpanFilter::All, range), &spans, spread)?;
        }
    }
}

fn quantile_by_span_id() -> QueryPlan {
    let key = GroupKey {
        column: Column::Field(SpanField::SpanId),
        bucket: None,
    };
    let quantile = AggregateFunction {
        kind: FunctionKind::Quantile { at: vec![0.5] },
        columns: vec![Column::Field(SpanField::Duration)],
        condition: None,
    };
    let query = AggregateQuery {
        by: vec![key],
        functions: vec![quantile],
    };
    plan(QueryShape::Aggregate(query), SpanFilter::All, TimeRange::ALL)
}

#[test]
fn grouping_respects_the_memory_limit_and_releases_memory() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let small = QueryContext::new(Duration::from_secs(60), 1_000);
    let outcome = run_plan(&quantile_by_span_id(), &view, small);
    assert!(
        matches!(&outcome, Err(QueryError::OverBudget { what, .. }) if *what == "grouping spans"),
        "{outcome:?}"
    );
    let enough = QueryContext::new(Duration::from_secs(60), 1 << 20);
    assert_eq!(
        groups(run_plan(&quantile_by_span_id(), &view, enough.clone()).unwrap()).len(),
        49
    );
    enough.reserve(1 << 20, "testing").unwrap();
}

#[test]
fn quantiles_switch_to_sketches_when_exact_values_do_not_fit() {
    const SPANS: u64 = 40_000;
    let spans: Vec<Span> = (0..SPANS)
        .map(|number| Span {
            trace_id: common_model::ids::TraceId(u128::from(number + 1).to_be_bytes()),
            name: format!("operation {}", number % 5).into(),
            start: UnixNanos(NOON),
            end: UnixNanos(NOON + 1_000_000 + number * 7_919 % 1_000_000),
            ..Span::default()
        })
        .collect();
    let spread = crate::leaf::tests::SpanLayout {
        heads: 0,
        blocks: 50,
        consecutive: true,
        ..DEFAULT_LAYOUT
    };
    let view = view(&spans, spread);
    let mut plan = quantile_by_span_id();
    if let QueryShape::Aggregate(query) = &mut plan.shape {
        query.by[0].column = Column::Field(SpanField::Name);
    }
    let medians = |context: QueryContext| {
        let found = groups(run_plan(&plan, &view, context).unwrap());
        let median = |group| match found.group_states(group).as_slice() {
            [State::Quantile(quantile)] => {
                assert_eq!(quantile.count(), SPANS / 5);
                let name = found.key(group).next().unwrap().text().into_owned();
                (name, quantile.text(0.5).parse().unwrap())
            }
            other => panic!("{other:?}"),
        };
        (0..found.len())
            .map(median)
            .collect::<std::collections::BTreeMap<String, f64>>()
    };

    // Less than the 8 bytes that each exact value takes.
    let limited = QueryContext::new(Duration::from_secs(60), SPANS as usize * 7);
    let exact = medians(QueryContext::unlimited());
    let estimated = medians(limited.clone());
    assert_eq!(estimated.len(), 5);
    assert_ne!(estimated, exact);
    for (name, median) in exact {
        assert!((estimated[&name] / median - 1.0).abs() <= RELATIVE_ERROR, "{name}");
    }
    assert_eq!(limited.memory_used(), 0);
}

#[test]
fn fields_with_too_many_values_are_reported() {
    let spans: Vec<Span> = (0..40_000u32)
        .map(|number| Span {
            trace_id: common_model::ids::TraceId(u128::from(number + 1).to_be_bytes()),
            start: UnixNanos(NOON),
            name: "GET".into(),
            attributes: std::iter::once(Attribute::new("request", i64::from(number)))
                // Long values reach the limit sooner.
                .chain((number < 2_000).then(|| Attribute::new("stack", format!("{number:10000}").as_str())))
                .collect(),
            ..Span::default()
        })
        .collect();
    let plan = plan(
        QueryShape::Differences(DifferencesQuery::new(SpanFilter::None)),
        SpanFilter::All,
        TimeRange::ALL,
    );
    let found = groups(run_plan(&plan, &view(&spans, DEFAULT_LAYOUT), QueryContext::unlimited()).unwrap());
    let found: Vec<_> = DifferencesQuery::decode_counts(&found)
        .map(|counted| (counted.category, counted.spans))
        .collect();
    let name = DifferenceCategory::Value(Column::Field(SpanField::Name), GroupKeyValue::Text("GET"));
    let expected = [
        (DifferenceCategory::All, 40_000),
        (name, 40_000),
        (DifferenceCategory::TooMany(Column::span("request")), 0),
        (DifferenceCategory::TooMany(Column::span("stack")), 0),
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(expected.iter().all(|counted| found.contains(counted)), "{found:?}");
}

#[test]
fn grouping_by_an_event_column_is_rejected() {
    let key = GroupKey {
        column: Column::event("k"),
        bucket: None,
    };
    let query = AggregateQuery {
        by: vec![key],
        functions: Vec::new(),
    };
    let plan = plan(QueryShape::Aggregate(query), SpanFilter::All, TimeRange::ALL);
    let outcome = run_plan(&plan, &view(&some_spans(), DEFAULT_LAYOUT), QueryContext::unlimited());
    assert!(matches!(outcome, Err(QueryError::Invalid(_))));
}

#[test]
fn picked_spans_have_the_value_that_they_were_picked_by() {
    let spans = some_spans();
    let pick = |direction| AggregateFunction {
        kind: FunctionKind::PickSpan(PickStrategy::By(direction)),
        columns: vec![Column::Field(SpanField::Duration)],
        condition: None,
    };
    let query = AggregateQuery {
        by: Vec::new(),
        functions: vec![pick(MinOrMax::Least), pick(MinOrMax::Greatest)],
    };
    let plan = plan(QueryShape::Aggregate(query), SpanFilter::All, TimeRange::ALL);
    let found = groups(run_plan(&plan, &view(&spans, DEFAULT_LAYOUT), QueryContext::unlimited()).unwrap());
    let durations = || spans.iter().map(Span::duration_nanos);
    let picked = found.group_states(0).into_iter().map(|state| match state {
        State::PickedSpan(picked) => picked.into_best().unwrap().1,
        other => panic!("{other:?}"),
    });
    let picked: Vec<Span> = picked.collect();
    assert!(picked.iter().all(|span| spans.contains(span)));
    let picked: Vec<u64> = picked.iter().map(Span::duration_nanos).collect();
    assert_eq!(picked, [durations().min().unwrap(), durations().max().unwrap()]);
}
