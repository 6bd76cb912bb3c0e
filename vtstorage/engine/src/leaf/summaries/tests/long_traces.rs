//! Tests that spans and traces that exceed the time range or the window give the same results in every layout.

use super::roots::{self, canonical_string, grouped, root_is};
use super::slices::{
    HOUR, count, descendants, groups_block_by_block, hourly_traces, hourly_view, hours, indexed_query, longer_than,
    named, run, run_query, search, span,
};
use crate::leaf::testing::NOON;
use crate::leaf::tests::{layouts, plan, view};
use common_memory_store::{evaluate_plan, spans_within_horizon};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, PlanHints, QueryContext};
use common_plan::query::traces::{SummariesQuery, TraceHorizon};
use common_plan::query::{QueryResult, QueryShape, SpanFilter, TraceOrder};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::time::Duration;

const MAX_TRACE_DURATION: Duration = Duration::from_secs(2 * 3_600);

/// Generates spans over three days. All times are whole hours, so that they often lie on a boundary.
fn long_spans() -> impl Strategy<Value = Vec<Span>> {
    let durations = select(vec![-5i64, 0, 0, 0, 1, 2, 3, 30]);
    (roots::rooted_spans(), vec((0..48u64, durations), 60)).prop_map(|(mut spans, times)| {
        for (span, (hour, duration)) in spans.iter_mut().zip(times) {
            span.start = UnixNanos(NOON + hour * HOUR);
            span.end = UnixNanos(span.start.0.wrapping_add_signed(duration * HOUR.cast_signed()));
        }
        crate::leaf::tests::distinct(spans)
    })
}

fn ranges() -> impl Strategy<Value = TimeRange> {
    (0..48u64, 0..24u64).prop_map(|(first, length)| hours(first, first + length))
}

fn conditions() -> impl Strategy<Value = SpanFilter> {
    prop_oneof![
        Just(SpanFilter::All),
        roots::condition(),
        (0..40u64).prop_map(longer_than)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(48, 1_024)))]

    #[test]
    fn results_do_not_depend_on_the_layout(
        spans in long_spans(), layout in layouts(), filter in conditions(), range in ranges(),
        stages in vec(prop_oneof![roots::stage(), super::stage()], 0..2), by in vec(roots::key(), 0..2),
        limit in 1..20usize, matches_overlap: bool,
    ) {
        let view = view(&spans, layout);
        let visible = spans_within_horizon(&spans, TraceHorizon::new(range, MAX_TRACE_DURATION));
        let context = || QueryContext::unlimited().with_hints(PlanHints::for_search(matches_overlap));
        let list = |order| {
            let stages = stages.clone();
            QueryShape::Summaries(SummariesQuery { stages, ..SummariesQuery::new(limit, order, 3, Vec::new()) })
        };
        for shape in [list(TraceOrder::Newest), list(TraceOrder::Slowest), grouped(stages.clone(), by)] {
            let plan = plan(shape, filter.clone(), range);
            let expected = canonical_string(evaluate_plan(&plan, &visible, &context()).unwrap());
            let found = run(&plan, &spans, &view, &context(), Some(MAX_TRACE_DURATION)).unwrap();
            prop_assert_eq!(&canonical_string(found), &expected, "{:?}", plan);
            if matches!(plan.shape, QueryShape::SpanGroups(_)) {
                let found = groups_block_by_block(&plan, &view, Some(MAX_TRACE_DURATION));
                prop_assert_eq!(canonical_string(found), expected, "{:?}", plan);
            }
        }
    }
}

#[test]
fn prefilters_keep_a_trace_whose_root_is_before_the_horizon() {
    let mut spans = hourly_traces(60);
    spans.push(span(9_000, 1, "order", NOON));
    spans.push(span(9_000, 2, "refund", NOON + 58 * HOUR));
    let view = hourly_view(&spans, 0..=u64::MAX);
    for (filter, stages) in [
        (root_is("order"), Vec::new()),
        (longer_than(48), Vec::new()),
        (SpanFilter::All, descendants("order", "refund")),
    ] {
        for shape in [search(stages.clone(), TraceOrder::Newest), count(stages, Vec::new())] {
            let plan = plan(shape, filter.clone(), hours(58, 59));
            let found = run(
                &plan,
                &spans,
                &view,
                &QueryContext::unlimited(),
                Some(MAX_TRACE_DURATION),
            )
            .unwrap();
            assert_eq!(canonical_string(found), roots::expected(&plan, &spans), "{plan:?}");
        }
    }
}

#[test]
fn a_long_span_does_not_open_the_blocks_that_it_outlasts() {
    let mut spans = hourly_traces(1);
    spans.push(Span {
        end: UnixNanos(NOON + 100 * HOUR),
        ..span(9_000, 1, "build", NOON)
    });
    let view = hourly_view(&spans, 0..=0);
    let plan = plan(search(Vec::new(), TraceOrder::Newest), SpanFilter::All, hours(99, 100));
    let context = QueryContext::unlimited().with_hints(PlanHints::for_search(true));
    let result = run(&plan, &spans, &view, &context, Some(MAX_TRACE_DURATION)).unwrap();
    assert!(matches!(result, QueryResult::Summaries { found, .. } if found.len() == 1));
}

#[test]
fn the_lookup_budget_applies_only_if_the_result_may_be_partial() {
    let mut spans: Vec<Span> = (0..12)
        .map(|day| span(day, 1, "order", NOON + day * 24 * HOUR))
        .collect();
    spans.push(span(0, 2, "refund", NOON + 300 * HOUR));
    let view = hourly_view(&spans, 0..=u64::MAX);
    let plan = plan(
        search(Vec::new(), TraceOrder::Newest),
        named("refund").and(longer_than(48)),
        hours(300, 300),
    );
    for (partial_allowed, budget, traces, reasons) in [
        (true, 100, 1, vec![]),
        (true, 0, 0, vec![CaveatReason::IncompleteTrace]),
        (false, 0, 1, vec![]),
    ] {
        let context = QueryContext::unlimited().with_options(common_plan::contract::PlanOptions {
            partial_allowed,
            ..Default::default()
        });
        let mut query = indexed_query(&plan, &spans, &view, &context);
        query.max_trace_duration = Some(MAX_TRACE_DURATION);
        query.distant_search.remaining_lookups = budget.into();
        assert!(matches!(run_query(query), Ok(QueryResult::Summaries { found, .. }) if found.len() == traces));
        let caveats = context.caveats().list();
        assert_eq!(caveats.iter().map(|caveat| caveat.reason).collect::<Vec<_>>(), reasons);
    }
}
