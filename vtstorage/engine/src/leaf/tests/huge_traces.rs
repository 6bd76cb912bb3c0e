//! Runs plans beside a trace that is several times larger than their memory limit.

use super::{SpanLayout, comparable, plan, run_plan, view, view_with_epochs};
use crate::leaf::aggregate::tests::{self as aggregates, groups};
use crate::leaf::testing::NOON;
use crate::store::StoreView;
use common_model::ids::{Epoch, SpanId, TraceId};
use common_model::span::{Resource, SERVICE_NAME, Span, SpanKind, StatusCode, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{PlanOptions, QueryContext, QueryError, TraceSizeLimit};
use common_plan::query::graph::{ServiceEdge, ServiceGraphQuery};
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    Column, CompareOp, FunctionKind, QueryPlan, QueryResult, QueryShape, SpanExpr, SpanField, SpanFilter, TraceField,
    TraceOrder, span_bytes,
};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

const HUGE: TraceId = TraceId([9; 16]);
const SMALL: TraceId = TraceId([8; 16]);
const HUGE_SPANS: u64 = 20_000;
const MEMORY_LIMIT: usize = 512 << 10;
const FAILED_SPAN: u64 = 19_001;
const SLOW_SPAN: u64 = 18_500;

const LAYOUTS: [SpanLayout; 2] = [
    SpanLayout {
        heads: 1,
        blocks: 9,
        consecutive: true,
        max_columns: 1_024,
    },
    SpanLayout {
        heads: 1,
        blocks: 9,
        consecutive: false,
        max_columns: 1_024,
    },
];

fn span_id(number: u64) -> SpanId {
    SpanId(number.to_be_bytes())
}

/// Returns a tree in which each span has up to four children. Clients and servers alternate by level.
fn tree(trace_id: TraceId, prefix: &str, span_count: u64) -> Vec<Span> {
    let resources = ["client", "server"].map(|side| {
        Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, format!("{prefix}-{side}"))],
            ..Resource::default()
        })
    });
    let parent = |number: &u64| Some((number + 2) / 4).filter(|_| *number > 1);
    let span = |number: u64| {
        let is_server = std::iter::successors(Some(number), parent).count().is_multiple_of(2);
        let duration = if number == SLOW_SPAN {
            1_000_000
        } else {
            10 + number % 7
        };
        Span {
            trace_id,
            span_id: span_id(number),
            parent_span_id: parent(&number).map(span_id),
            name: format!("step {}", number % 3).into(),
            kind: if is_server { SpanKind::SERVER } else { SpanKind::CLIENT },
            start: UnixNanos(NOON + number),
            end: UnixNanos(NOON + number + duration),
            status_code: if number == FAILED_SPAN {
                StatusCode::ERROR
            } else {
                StatusCode::default()
            },
            resource: resources[usize::from(is_server)].clone(),
            ..Span::default()
        }
    };
    (1..=span_count).map(span).collect()
}

fn spans() -> Vec<Span> {
    [tree(HUGE, "batch", HUGE_SPANS), tree(SMALL, "shop", 5)].concat()
}

fn context(memory_limit: usize, max_spans: usize) -> QueryContext {
    QueryContext::new(Duration::from_secs(3_600), memory_limit).with_options(PlanOptions {
        trace_limit: Some(TraceSizeLimit {
            spans: max_spans,
            bytes: usize::MAX,
        }),
        ..PlanOptions::default()
    })
}

fn everything(shape: QueryShape) -> QueryPlan {
    plan(shape, SpanFilter::All, TimeRange::ALL)
}

/// Checks that the plan fails without a trace limit. Returns its result with one, and the truncated traces.
fn run_limited(plan: &QueryPlan, view: &StoreView) -> (QueryResult, Vec<(TraceId, u64)>) {
    let strict = run_plan(plan, view, QueryContext::new(Duration::from_secs(3_600), MEMORY_LIMIT));
    assert!(matches!(strict, Err(QueryError::OverBudget { .. })), "{plan:?}");
    let context = context(MEMORY_LIMIT, usize::MAX);
    let result = run_plan(plan, view, context.clone()).unwrap();
    assert!(!context.is_partial());
    (result, Vec::from_iter(context.caveats().truncated_traces()))
}

fn reference(plan: &QueryPlan, spans: &[Span]) -> QueryResult {
    common_memory_store::evaluate_plan(plan, spans, &QueryContext::unlimited()).unwrap()
}

fn trace(result: &QueryResult, id: TraceId) -> &Trace {
    let QueryResult::Traces { found, .. } = result else {
        panic!("{result:?}");
    };
    &found.iter().find(|found| found.trace.trace_id == id).unwrap().trace
}

#[test]
fn an_excerpt_is_connected_and_has_the_error_the_slowest_span_and_the_upper_levels() {
    let spans = spans();
    let search = QueryShape::Search {
        limit: 10,
        order: TraceOrder::Newest,
    };
    for layout in LAYOUTS {
        let view = view(&spans, layout);
        for shape in [QueryShape::TracesById(vec![HUGE, SMALL]), search.clone()] {
            let (result, truncated) = run_limited(&everything(shape), &view);
            assert_eq!(truncated, [(HUGE, HUGE_SPANS)]);
            assert_eq!(trace(&result, SMALL).spans, tree(SMALL, "shop", 5));
            let excerpt = &trace(&result, HUGE).spans;
            assert!(excerpt.iter().map(span_bytes).sum::<usize>() <= MEMORY_LIMIT / 8);
            let ids: HashSet<SpanId> = excerpt.iter().map(|span| span.span_id).collect();
            for number in (1..=21).chain([FAILED_SPAN, SLOW_SPAN]) {
                assert!(ids.contains(&span_id(number)), "{number}");
            }
            let mut parents = excerpt.iter().filter_map(|span| span.parent_span_id);
            assert!(parents.all(|parent| ids.contains(&parent)));
        }
    }
}

#[test]
fn a_large_trace_is_whole_up_to_the_span_limit_and_always_for_an_erasure() {
    let view = view(&spans(), LAYOUTS[0]);
    let fetch = |context: QueryContext| {
        let result = run_plan(&everything(QueryShape::TracesById(vec![HUGE])), &view, context.clone()).unwrap();
        let is_truncated = context.caveats().truncation_warning(HUGE).is_some();
        (trace(&result, HUGE).spans.len(), is_truncated)
    };
    // The same memory per span as 100,000 spans in 44 MiB.
    assert_eq!(fetch(context(9 << 20, 20_000)), (20_000, false));
    assert_eq!(fetch(context(usize::MAX, 19_999)), (10_000, true));
    let limited = context(usize::MAX, 1);
    let erasure = limited.with_options(PlanOptions {
        for_erasure: true,
        ..limited.options()
    });
    assert_eq!(fetch(erasure), (20_000, false));
    assert_eq!(fetch(context(usize::MAX, 1)), (1, true));
}

#[test]
fn a_trace_of_few_large_spans_is_truncated() {
    let mut spans = tree(HUGE, "batch", 300);
    for (number, span) in spans.iter_mut().enumerate() {
        span.attributes = vec![Attribute::new("prompt", format!("{number:04}").repeat(1_000))];
    }
    let view = view(&spans, LAYOUTS[0]);
    let (result, truncated) = run_limited(&everything(QueryShape::TracesById(vec![HUGE])), &view);
    assert_eq!(truncated, [(HUGE, 300)]);
    assert_eq!(trace(&result, HUGE).spans[0], spans[0]);
}

#[test]
fn summaries_and_groups_without_relations_are_exact() {
    let mut spans = spans();
    // Orphans, and second records of the root and of other spans.
    spans.retain(|span| span.span_id != span_id(700));
    spans.extend(spans.clone().into_iter().step_by(1_001));
    let name = Column::Field(SpanField::Name);
    let root_name = SpanExpr::Trace(TraceField::RootName);
    let is_long = SpanFilter::compare(
        SpanExpr::Trace(TraceField::Duration),
        CompareOp::Greater,
        SpanExpr::Value(1_000_000i64.into()),
    );
    let filter = SpanFilter::text_equals(name.clone(), "step 2").and(is_long);
    let early = TimeRange::new(UnixNanos(NOON), UnixNanos(NOON + 100));
    for layout in LAYOUTS {
        let view = view(&spans, layout);
        for (order, filter, range) in [
            (TraceOrder::Newest, SpanFilter::All, TimeRange::ALL),
            (TraceOrder::Slowest, filter.clone(), early),
        ] {
            let query = SummariesQuery::new(10, order, 3, vec![root_name.clone()]);
            let plan = plan(QueryShape::Summaries(query), filter, range);
            let (result, truncated) = run_limited(&plan, &view);
            assert_eq!(comparable(result), comparable(reference(&plan, &spans)));
            assert_eq!(truncated, []);
        }
        let query = SpanGroupsQuery {
            stages: Vec::new(),
            by: vec![SpanGroupKey {
                expr: name.clone().into(),
                bucket: None,
            }],
            functions: vec![SpanFunction {
                kind: FunctionKind::Count,
                input: None,
            }],
            per_field: Vec::new(),
        };
        let plan = plan(QueryShape::SpanGroups(query), filter.clone(), TimeRange::ALL);
        let (result, truncated) = run_limited(&plan, &view);
        let counts = |result| aggregates::comparable(groups(result));
        assert_eq!(counts(result), counts(reference(&plan, &spans)));
        assert_eq!(truncated, []);
    }
}

#[test]
fn a_structural_search_has_exact_counts_and_reports_the_huge_trace() {
    let spans = spans();
    let service = |name: &str| SpanSelector::Spans(SpanFilter::text_equals(Column::service(), name));
    let either = |side: &str| {
        let sides = (service(&format!("batch-{side}")), service(&format!("shop-{side}")));
        SpanSelector::Either(Box::new(sides))
    };
    let plan = everything(QueryShape::Summaries(SummariesQuery {
        stages: vec![SpanSetStage::Select(SpanSelector::Related {
            relation: SpanRelation::Child,
            mode: RelationMode::Related,
            sides: Box::new((either("client"), either("server"))),
        })],
        ..SummariesQuery::new(10, TraceOrder::Newest, 3, Vec::new())
    }));
    let (result, truncated) = run_limited(&plan, &view(&spans, LAYOUTS[0]));
    assert_eq!(truncated, [(HUGE, HUGE_SPANS)]);
    let (QueryResult::Summaries { found, .. }, QueryResult::Summaries { found: expected, .. }) =
        (result, reference(&plan, &spans))
    else {
        panic!("no summaries");
    };
    assert_eq!((found[0].trace_id, &found[0].services), (HUGE, &expected[0].services));
    assert_eq!(found[1], expected[1]);
}

#[test]
fn a_summary_that_omits_requested_spans_is_reported() {
    let query = SummariesQuery::new(10, TraceOrder::Newest, usize::MAX, Vec::new());
    let plan = everything(QueryShape::Summaries(query));
    let (_, truncated) = run_limited(&plan, &view(&spans(), LAYOUTS[0]));
    assert_eq!(truncated, [(HUGE, HUGE_SPANS)]);
}

#[test]
fn the_service_graph_is_exact_for_other_traces_and_inexact_calls_are_not_cached() {
    let spans = spans();
    let view = view(&spans, LAYOUTS[0]);
    let plan = everything(QueryShape::ServiceGraph(ServiceGraphQuery::summary()));
    let calls = |result: QueryResult| {
        let edges = ServiceEdge::all(&groups(result));
        ["shop-server", "batch-server"].map(|server| {
            let edges = edges.iter().filter(|edge| &*edge.server == server);
            edges.map(|edge| edge.calls).sum::<u64>()
        })
    };
    let expected = calls(reference(&plan, &spans));
    let (result, truncated) = run_limited(&plan, &view);
    assert_eq!(truncated, [(HUGE, HUGE_SPANS)]);
    let [shop, batch] = calls(result);
    assert_eq!(shop, expected[0]);
    assert!(0 < batch && batch < expected[1], "{batch}");
    let exact = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
    assert_eq!(calls(exact), expected);
}

/// Returns the number of calls to `server` that a service graph finds within the memory limit.
fn calls_to(server: &str, view: &StoreView, memory_limit: usize) -> u64 {
    let plan = everything(QueryShape::ServiceGraph(ServiceGraphQuery::summary()));
    let result = run_plan(&plan, view, context(memory_limit, usize::MAX)).unwrap();
    let edges = ServiceEdge::all(&groups(result));
    let edges = edges.iter().filter(|edge| edge.server == server);
    edges.map(|edge| edge.calls).sum()
}

#[test]
fn a_callee_in_another_piece_causes_no_call_to_a_virtual_node() {
    // These spans fill the tree up to a level of servers, so each client span has a callee.
    let mut spans = tree(HUGE, "batch", 21_845);
    for span in spans.iter_mut().filter(|span| span.kind == SpanKind::CLIENT) {
        span.attributes = vec![Attribute::new("peer.service", "partner")];
    }
    for layout in LAYOUTS {
        let view = view(&spans, layout);
        assert_eq!(calls_to("partner", &view, 1 << 20), 0);
        assert!(calls_to("batch-server", &view, 1 << 20) > 0);
    }
}

#[test]
fn a_piece_has_as_many_blocks_as_fit_into_memory() {
    let view = view(&spans(), LAYOUTS[1]);
    let calls = [1 << 20, 3 << 20, usize::MAX].map(|limit| calls_to("batch-server", &view, limit));
    assert!(calls[0] < calls[1] && calls[1] < calls[2], "{calls:?}");
}

#[test]
fn a_call_that_is_repeated_in_another_piece_counts_once() {
    let spans = tree(HUGE, "batch", HUGE_SPANS);
    let half = SpanLayout {
        blocks: 4,
        ..LAYOUTS[0]
    };
    let once = calls_to("batch-server", &view(&spans, half), 2 << 20);
    let repeated = [spans.clone(), spans].concat();
    let view = view_with_epochs(&repeated, LAYOUTS[0], |part| Epoch(u32::from(part >= 5)));
    assert!(once > 0);
    assert_eq!(calls_to("batch-server", &view, 2 << 20), once);
}
