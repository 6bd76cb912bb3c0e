//! Queries on whole traces work in slices and within a window: memory does not grow with the range, nor cost with the retention.

use super::super::SpanGroups;
use super::super::slices::Slice;
use super::super::window::SMALL_STORE_BLOCKS;
use super::roots::{self, expected, grouped, root_is, text};
use crate::engine::block::{MemoryChunks, StoredBlock};
use crate::engine::store::{Catalogue, View};
use crate::leaf::execute;
use crate::leaf::testing::{NOON, TENANT, batch, blocks, filter};
use crate::leaf::tests::{POOL, plan, query, ranges, spreads, view};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::query::traces::{Choice, Keep, Relation, SpanGroupsQuery, SpanKey, Stage, SummariesQuery};
use common::query::{Answer, Column, Comparison, Expr, Filter, Order, Plan, ScanStats, Shape, SpanField, TraceField};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use futures::StreamExt as _;
use futures::executor::block_on;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, mpsc};
use std::time::Duration;

const HOUR: u64 = 3_600_000_000_000;

/// Longer than any trace of [`hourly_traces`].
const MAX_TRACE_DURATION: Duration = Duration::from_secs(8 * 3_600);

/// The groups of a plan if each block is a slice of its own.
fn groups_block_by_block(plan: &Plan, view: &View) -> Answer {
    let Shape::SpanGroups(shape) = &plan.shape else {
        panic!("{plan:?}")
    };
    let prepared = SpanGroups::new(plan, shape).unwrap();
    let context = QueryContext::unlimited();
    let query = Arc::new(query(plan, view, context.clone()).unwrap());
    let (sender, receiver) = mpsc::channel();
    POOL.run(TENANT, &context, move || {
        let slices = Slice::cut(&query, 0).unwrap();
        sender.send(prepared.group_slices(&query, &slices)).unwrap();
    });
    let (groups, _) = receiver.recv().unwrap().unwrap();
    let mut answer = Answer::empty_for(plan);
    let stats = ScanStats::default();
    answer.merge(Answer::Groups { groups, stats });
    answer.finish(plan);
    answer
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(32, 512)))]

    #[test]
    fn each_span_counts_in_exactly_one_slice(
        spans in roots::rooted_spans(), spread in spreads(), filter in prop_oneof![roots::condition(), filter()],
        stages in vec(prop_oneof![roots::stage(), super::stage()], 0..2), by in vec(roots::key(), 0..3),
        range in ranges(),
    ) {
        let plan = plan(grouped(stages, by), filter, range);
        let found = groups_block_by_block(&plan, &view(&spans, spread));
        prop_assert_eq!(text(found), expected(&plan, &spans), "{:?}", plan);
    }
}

fn span(trace: u64, id: u8, name: &str, start: u64) -> Span {
    Span {
        trace_id: TraceId(u128::from(trace + 1).to_be_bytes()),
        span_id: SpanId([id; 8]),
        parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
        name: name.into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 1_000),
        ..Span::default()
    }
}

/// Traces that begin in each of 60 hours, each a chain of three spans in three different hours. The first trace of each hour lasts
/// seven hours and ends in a span named `slow`; the others last two.
fn hourly_traces(per_hour: u64) -> Vec<Span> {
    let trace = |number: u64| {
        let start = NOON + number / per_hour * HOUR + number % per_hour;
        let root = if number.is_multiple_of(3) { "checkout" } else { "browse" };
        let last = if number.is_multiple_of(per_hour) {
            span(number, 3, "slow", start + 7 * HOUR)
        } else {
            span(number, 3, "fast", start + 2 * HOUR)
        };
        [
            span(number, 1, root, start),
            span(number, 2, "call", start + HOUR),
            last,
        ]
    };
    (0..60 * per_hour).flat_map(trace).collect()
}

/// A block for each hour. Those outside of `readable` fail the query that opens them.
fn hourly_view(spans: &[Span], readable: RangeInclusive<u64>) -> View {
    let mut hours: BTreeMap<u64, Vec<Span>> = BTreeMap::new();
    for span in spans {
        hours
            .entry((span.start.0 - NOON) / HOUR)
            .or_default()
            .push(span.clone());
    }
    let mut stored = Vec::new();
    for (hour, spans) in hours {
        let (encoded, _) = blocks(&[Arc::new(batch(&spans, 1_024))], 1_024, stored.len() as u64);
        for block in encoded {
            if readable.contains(&hour) {
                stored.push(block);
            } else {
                let nothing = Arc::new(MemoryChunks::new(Vec::new()));
                let summary = block.summary.clone();
                stored.push(Arc::new(StoredBlock::summarized(block.id, block.day, summary, nothing)));
            }
        }
    }
    assert!(stored.len() > SMALL_STORE_BLOCKS);
    View::of_parts(Vec::new(), stored, Catalogue::new(1_000).into())
}

fn run(
    plan: &Plan,
    view: &View,
    context: &QueryContext,
    max_trace_duration: Option<Duration>,
) -> Result<Answer, QueryError> {
    let mut query = query(plan, view, context.clone())?;
    query.max_trace_duration = max_trace_duration;
    let mut whole = Answer::empty_for(plan);
    for part in block_on(execute::answers(query)?.collect::<Vec<_>>()) {
        whole.merge(part?);
    }
    whole.finish(plan);
    Ok(whole)
}

fn hours(first: u64, last: u64) -> TimeRange {
    TimeRange::new(UnixNanos(NOON + first * HOUR), UnixNanos(NOON + last * HOUR + HOUR / 2))
}

fn named(name: &str) -> Filter {
    Filter::text_equals(Column::Field(SpanField::Name), name)
}

fn descendants(ancestor: &str, descendant: &str) -> Vec<Stage> {
    vec![Stage::Choose(Choice::Related {
        how: Relation::Descendant,
        keep: Keep::Related,
        sides: Box::new((Choice::Spans(named(ancestor)), Choice::Spans(named(descendant)))),
    })]
}

fn longer_than(hours: u64) -> Filter {
    let limit = Expr::Value((hours * HOUR).cast_signed().into());
    Filter::compare(Expr::Trace(TraceField::Duration), Comparison::Greater, limit)
}

fn search(stages: Vec<Stage>, order: Order) -> Shape {
    Shape::Summaries(SummariesQuery {
        stages,
        ..SummariesQuery::new(20, order, 3, Vec::new())
    })
}

fn count(stages: Vec<Stage>, by: Vec<SpanKey>) -> Shape {
    Shape::SpanGroups(SpanGroupsQuery {
        stages,
        by,
        functions: vec![super::counted_spans()],
        of_each: Vec::new(),
    })
}

/// Searches that find some traces or none, and groups by roots and by structure.
fn plans(range: TimeRange) -> Vec<Plan> {
    let by_root = || {
        vec![SpanKey {
            of: Expr::Trace(TraceField::RootName),
            bucket: None,
        }]
    };
    vec![
        plan(search(Vec::new(), Order::Newest), longer_than(6), range),
        plan(search(Vec::new(), Order::Slowest), longer_than(6), range),
        plan(search(Vec::new(), Order::Newest), root_is("checkout"), range),
        plan(
            search(descendants("checkout", "slow"), Order::Newest),
            Filter::All,
            range,
        ),
        plan(search(descendants("fast", "call"), Order::Newest), Filter::All, range),
        plan(count(Vec::new(), by_root()), Filter::All, range),
        plan(count(descendants("checkout", "fast"), by_root()), Filter::All, range),
    ]
}

#[test]
fn memory_does_not_grow_with_the_range() {
    // A list of the 18,000 trace parts alone would exceed the limit.
    let spans = hourly_traces(100);
    let view = hourly_view(&spans, 0..=u64::MAX);
    for plan in plans(TimeRange::ALL) {
        let context = QueryContext::new(Duration::from_secs(600), 640 << 10);
        let found = run(&plan, &view, &context, Some(MAX_TRACE_DURATION)).unwrap();
        assert_eq!(text(found), expected(&plan, &spans), "{plan:?}");
        assert_eq!(context.memory_used(), 0, "{plan:?}");
    }
}

#[test]
fn blocks_outside_the_window_are_not_opened() {
    // With one trace per hour the index is used, and with ten the blocks are scanned.
    for per_hour in [1, 10] {
        let spans = hourly_traces(per_hour);
        let view = hourly_view(&spans, 26..=46);
        // Hour 36 begins at midnight.
        for plan in plans(hours(35, 37)) {
            let found = run(&plan, &view, &QueryContext::unlimited(), Some(MAX_TRACE_DURATION)).unwrap();
            assert_eq!(text(found), expected(&plan, &spans), "{plan:?}");
        }
        let plan = plan(search(Vec::new(), Order::Newest), longer_than(6), hours(35, 37));
        assert!(run(&plan, &view, &QueryContext::unlimited(), None).is_err());
    }
}

#[test]
fn a_found_trace_is_summarized_with_a_parent_outside_the_window() {
    let mut spans = hourly_traces(1);
    spans.push(span(1_000, 1, "order", NOON));
    spans.push(span(1_000, 2, "refund", NOON + 50 * HOUR));
    let plan = plan(search(Vec::new(), Order::Newest), named("refund"), hours(50, 50));
    let view = hourly_view(&spans, 0..=u64::MAX);
    let found = run(&plan, &view, &QueryContext::unlimited(), Some(MAX_TRACE_DURATION)).unwrap();
    assert!(
        matches!(&found, Answer::Summaries { found, .. } if found.len() == 1 && found[0].root.is_some()),
        "{found:?}"
    );
    assert_eq!(text(found), expected(&plan, &spans));
}

#[test]
fn split_traces_are_ruled_out_without_being_loaded() {
    let spans = hourly_traces(10);
    let view = hourly_view(&spans, 0..=u64::MAX);
    let range = hours(35, 37);
    for plan in [
        plan(search(Vec::new(), Order::Newest), longer_than(8), range),
        plan(search(descendants("absent", "call"), Order::Newest), Filter::All, range),
    ] {
        let answer = run(&plan, &view, &QueryContext::unlimited(), Some(MAX_TRACE_DURATION)).unwrap();
        let Answer::Summaries { found, stats } = answer else {
            panic!("{answer:?}")
        };
        assert!(found.is_empty());
        // The three blocks of the range are searched for candidates. Loading traces would count more.
        assert_eq!(stats.blocks_scanned, 3, "{plan:?}");
    }
}

#[test]
fn a_query_that_exceeds_its_memory_releases_what_it_reserved() {
    let spans = hourly_traces(10);
    let view = hourly_view(&spans, 0..=u64::MAX);
    let plan = plan(
        count(descendants("checkout", "fast"), Vec::new()),
        Filter::All,
        TimeRange::ALL,
    );
    let context = QueryContext::new(Duration::from_secs(600), 1_000);
    let refused = run(&plan, &view, &context, Some(MAX_TRACE_DURATION));
    assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
    assert_eq!(context.memory_used(), 0);
}
