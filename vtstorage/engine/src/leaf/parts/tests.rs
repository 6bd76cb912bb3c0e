//! Tests the queries on a node that stores two epochs, but is asked only for the later one.

use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::testing::NOON;
use crate::leaf::tests::{SpanLayout, plan, query, run_plan, view, view_with_epochs};
use crate::leaf::{CorruptionFlag, execute};
use common_cluster::{Extent, ExtentRange, SlotSet};
use common_model::ids::{Epoch, SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryContext;
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::parts::{HiddenSpans, HiddenTraces, PartQuery, RestrictedQuery, TraceGrouping};
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery};
use common_plan::query::{Column, FunctionKind, QueryResult, QueryShape, SpanExpr, SpanField, SpanFilter, TraceField};
use futures::StreamExt as _;
use futures::executor::block_on;
use std::ops::Range;

fn ids(numbers: Range<u8>) -> Vec<TraceId> {
    numbers.map(|number| TraceId([number; 16])).collect()
}

/// Three sources with ten spans each. The first has the roots of traces 1 to 10, and the second those of 11 to 20. The
/// third has a child for each of traces 6 to 15.
fn spans() -> Vec<Span> {
    let root = |number: u8| Span {
        trace_id: TraceId([number; 16]),
        span_id: SpanId([1; 8]),
        name: format!("trace {number}").into(),
        kind: SpanKind::CLIENT,
        start: UnixNanos(NOON + u64::from(number)),
        end: UnixNanos(NOON + 100),
        ..Span::default()
    };
    let child = |number: u8| Span {
        span_id: SpanId([2; 8]),
        parent_span_id: Some(SpanId([1; 8])),
        kind: SpanKind::SERVER,
        ..root(number)
    };
    (1..21).map(root).chain((6..16).map(child)).collect()
}

fn layouts() -> [SpanLayout; 2] {
    [(3, 0), (0, 3)].map(|(heads, blocks)| SpanLayout {
        heads,
        blocks,
        consecutive: true,
        max_columns: 1_024,
    })
}

/// Runs a query on the second and third source. `earlier` adds a range for the epoch of the first one.
fn run(spans: &[Span], layout: SpanLayout, part_query: PartQuery, earlier: Option<SlotSet>) -> QueryResult {
    let view = view_with_epochs(spans, layout, |source| Epoch(u32::from(source > 0)));
    let range = |epoch, slots| ExtentRange {
        epochs: (Epoch(epoch), Epoch(epoch)),
        slots,
    };
    let mut ranges = vec![range(1, SlotSet::all(16))];
    ranges.extend(earlier.map(|slots| range(0, slots)));
    let plan = plan(QueryShape::Part(part_query), SpanFilter::All, TimeRange::ALL);
    let query = query(&plan, &view, QueryContext::unlimited()).unwrap();
    let query = query.restrict(Extent { slots: 16, ranges }, CorruptionFlag::default());
    block_on(execute::start_local(query).unwrap().next()).unwrap().unwrap()
}

#[test]
fn inventory_covers_the_epochs_of_the_extent() {
    for layout in layouts() {
        let QueryResult::Inventory(inventory) = run(&spans(), layout, PartQuery::Inventory { all_days: false }, None)
        else {
            panic!("expected an inventory");
        };
        let day = inventory.days[&UnixNanos(NOON).day()];
        assert_eq!((inventory.days.len(), day.spans), (1, 20));
        assert!(day.starts.contains(UnixNanos(NOON + 6)) && day.starts.contains(UnixNanos(NOON + 20)));
    }
}

#[test]
fn lists_ignore_stored_spans_outside_the_extent() {
    for layout in layouts() {
        let list = |part_query| {
            let QueryResult::TraceIds(mut traces) = run(&spans(), layout, part_query, Some(SlotSet::new())) else {
                panic!("expected trace ids");
            };
            traces.sort_unstable();
            traces
        };
        assert_eq!(list(PartQuery::Matching { limit: 100 }), ids(6..21));
        assert_eq!(list(PartQuery::Matching { limit: 3 }).len(), 4);
        assert_eq!(list(PartQuery::Stored(ids(1..9))), ids(6..9));
        let starts = TimeRange::ALL.into();
        assert_eq!(list(PartQuery::Rootless { starts, limit: 100 }), ids(6..11));
    }
}

#[test]
fn a_single_open_trace_is_not_listed_if_its_root_is_nearby() {
    let mut spans = spans();
    spans.retain(|span| [TraceId([1; 16]), TraceId([11; 16])].contains(&span.trace_id));
    for layout in layouts() {
        let starts = TimeRange::ALL.into();
        let listed = run(&spans, layout, PartQuery::Rootless { starts, limit: 100 }, None);
        assert_eq!(listed, QueryResult::TraceIds(Vec::new()));
    }
}

#[test]
fn restricted_groupings_match_the_reference() {
    let count_by = |expr| {
        TraceGrouping::Spans(SpanGroupsQuery {
            stages: Vec::new(),
            by: vec![SpanGroupKey { expr, bucket: None }],
            functions: vec![SpanFunction {
                kind: FunctionKind::Count,
                input: None,
            }],
            per_field: Vec::new(),
        })
    };
    let groupings = [
        TraceGrouping::Calls(ServiceGraphQuery::summary()),
        count_by(SpanExpr::Trace(TraceField::RootName)),
        count_by(SpanExpr::Column(Column::Field(SpanField::Name))),
    ];
    let hidden_traces = [
        HiddenTraces::Listed(Vec::new()),
        HiddenTraces::Listed(ids(4..10)),
        HiddenTraces::Listed(ids(10..15)),
        HiddenTraces::Unlisted {
            slots: vec![true, true, false, true],
            listed: ids(9..11),
        },
    ];
    let spans = spans();
    for layout in layouts() {
        // The queries share the view, and with it the cached calls.
        let view = view(&spans, layout);
        for grouping in &groupings {
            for traces in &hidden_traces {
                let hidden = vec![HiddenSpans {
                    starts: TimeRange::new(UnixNanos(NOON + 7), UnixNanos(NOON + 13)).into(),
                    traces: traces.clone(),
                }];
                let grouping = grouping.clone();
                let shape = QueryShape::Restricted(RestrictedQuery { grouping, hidden });
                let plan = plan(shape, SpanFilter::All, TimeRange::ALL);
                let expected = common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap();
                let found = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
                assert_eq!(comparable(groups(found)), comparable(groups(expected)), "{plan:?}");
            }
        }
    }
}
