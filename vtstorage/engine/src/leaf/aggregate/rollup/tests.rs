//! Compares the results of plans with and without rollups, on the same view of a real store.

mod dimensions;
mod distant_spans;
mod errors;
mod huge_trace;
mod late_spans;
mod merges;
mod rebalancing;

use super::{ReaderRole, RollupMaintenance, RollupSources};
use crate::leaf::query::LeafQuery;
use crate::leaf::{ColdPartitions, CorruptionFlag, execute};
use crate::store::Engine;
use crate::store::testing::{TODAY, noon, open, trace_id, write_spans};
use common_cluster::{Extent, Slot};
use common_macros::boxed_async;
use common_memory_store::sampling_fixture::many_sources;
use common_model::ids::{SpanId, TenantId};
use common_model::span::sampling::SamplingRules;
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{Estimate, PlanHints, PlanOptions, QueryContext, QueryError};
use common_plan::query::graph::{CallFunction, CallKey, CallSide, ServiceGraphQuery};
use common_plan::query::parts::{HiddenSpans, HiddenTraces, RestrictedQuery, TraceGrouping};
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::states::{MinOrMax, PickStrategy, State};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, Predicate, QueryPlan, QueryResult, QueryShape,
    SpanField, SpanFilter,
};
use futures::TryStreamExt;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_format::rollup::RollupKind;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const SLOTS: u16 = 16;
const MINUTE: u64 = 60_000_000_000;
const DURATION: Column = Column::Field(SpanField::Duration);
const FLAGS: [&str; 3] = [
    "--rollups.minSpans=1",
    "--rollups.delay=0",
    "--rollups.dimensions=span.route",
];
const TRACES: Range<u64> = 0..6_000;

/// The start of the 20 minutes that have spans. They cross a full hour.
fn first_start() -> u64 {
    noon().0 - 70 * MINUTE
}

/// Returns a root span, its client span and the server span that answers it.
fn trace(number: u64) -> [Span; 3] {
    let random = |seed: u64, range: u64| xxh3_64_with_seed(&number.to_le_bytes(), seed) % range;
    let start = match random(0, 50) {
        0 => first_start() + random(1, 20) * MINUTE,
        _ => first_start() + random(1, 20 * MINUTE),
    };
    let route = match random(2, 40) {
        0 => AttrValue::Empty,
        1 => AttrValue::Array(vec!["a".into()]),
        _ => "a".into(),
    };
    let span = |index: u8, service: &str, kind: SpanKind, attributes: Vec<Attribute>| {
        let duration = match random(10 + u64::from(index), 30) {
            0 => 0,
            1 => 100_000_000,
            digits => 1_000 + random(20 + u64::from(index), 10u64.pow(5 + digits as u32 % 5)),
        };
        Span {
            trace_id: trace_id(number),
            span_id: SpanId([index + 1; 8]),
            parent_span_id: (index > 0).then_some(SpanId([index; 8])),
            name: format!("{service} {index}").into(),
            kind,
            trace_state: if random(3, 5) == 0 { "ot=th:c" } else { "" }.into(),
            status_code: StatusCode(if random(4, 10) == 0 { 2 } else { 0 }),
            start: UnixNanos(start + u64::from(index)),
            end: UnixNanos(start + u64::from(index) + duration),
            attributes,
            resource: Arc::new(Resource {
                attributes: vec![Attribute::new("service.name", service)],
                ..Resource::default()
            }),
            ..Span::default()
        }
    };
    let peer = if number.is_multiple_of(2) {
        "server.address"
    } else {
        "peer.service"
    };
    [
        span(0, "web", SpanKind::SERVER, vec![Attribute::new("route", route)]),
        span(1, "web", SpanKind::CLIENT, vec![Attribute::new(peer, "cart.local")]),
        span(2, "cart", SpanKind::SERVER, Vec::new()),
    ]
}

/// True for the traces whose server span is missing at first.
fn is_late(number: u64) -> bool {
    number.is_multiple_of(11)
}

/// Opens a store with two blocks, which share some traces.
async fn filled_store(dir: &std::path::Path) -> Arc<Engine> {
    let engine = open(dir, &FLAGS);
    let mut parts = [Vec::new(), Vec::new()];
    for number in TRACES {
        let [root, client, server] = trace(number);
        let part = usize::from(number % 3 == 0);
        parts[part].extend([root, client]);
        parts[if number % 101 == 0 { 1 - part } else { part }].extend((!is_late(number)).then_some(server));
    }
    for part in parts {
        write_spans(&engine, &part).await;
        engine.force_flush().await.unwrap();
    }
    engine
}

struct LocalSources(Vec<(ReaderRole, Extent)>);

#[boxed_async]
impl RollupSources for LocalSources {
    fn extent(&self, role: ReaderRole, _: RollupKind) -> Option<Extent> {
        let found = self.0.iter().find(|(known, _)| *known == role);
        found.map(|(_, extent)| extent.clone())
    }

    fn cold_spans(&self) -> BTreeMap<TenantId, u64> {
        BTreeMap::new()
    }

    async fn cold_partitions(
        &self,
        _: &QueryPlan,
        _: &Extent,
        _: &QueryContext,
    ) -> Result<Option<ColdPartitions>, QueryError> {
        Ok(None)
    }
}

async fn build_rollups(engine: &Arc<Engine>, extent: &Extent) {
    let mut maintenance = RollupMaintenance::new(engine.clone()).unwrap().unwrap();
    let sources = LocalSources(vec![(ReaderRole::Current, extent.clone())]);
    maintenance.run_round(&sources).await.unwrap();
}

/// Returns the groups by key, and the number of rows that came from rollups.
async fn run(
    engine: &Engine,
    plan: &QueryPlan,
    extent: &Extent,
    context: QueryContext,
    uses_rollups: bool,
) -> (BTreeMap<String, Vec<State>>, u64) {
    let context = context.with_hints(PlanHints {
        picks_exemplars: true,
        ..PlanHints::default()
    });
    let index = Arc::new(engine.block_finder());
    let pool = engine.query_pool().clone();
    let query = LeafQuery::new(plan.clone(), context.clone(), engine.view(), index, pool).unwrap();
    let mut query = query.restrict(extent.clone(), CorruptionFlag::default());
    query.max_trace_duration = engine.block_finder().max_trace_duration();
    query.arrivals = Some(engine.arrival_index());
    query.is_for_client = true;
    query.adjacency = engine.block_finder().adjacency();
    query.rollups = uses_rollups.then(|| engine.rollups().clone());
    let parts: Vec<_> = execute::start_local(query).unwrap().try_collect().await.unwrap();
    let [result] = parts.as_slice() else {
        panic!("{parts:?}");
    };
    (groups_by_key(result), context.rollup_rows().read())
}

fn groups_by_key(result: &QueryResult) -> BTreeMap<String, Vec<State>> {
    let QueryResult::Groups { groups, .. } = result else {
        panic!("{result:?}");
    };
    let entry = |group| {
        let key: Vec<_> = groups.key(group).collect();
        (format!("{key:?}"), groups.group_states(group))
    };
    (0..groups.len()).map(entry).collect()
}

/// Asserts that rollups do not change the result, and returns the number of rows that came from them.
async fn compare(engine: &Engine, plan: &QueryPlan, extent: &Extent) -> u64 {
    compare_within(engine, plan, extent, 0.0).await
}

/// Like [`compare`], with a relative tolerance for the quantiles 0 and 1.
async fn compare_within(engine: &Engine, plan: &QueryPlan, extent: &Extent, extremes_tolerance: f64) -> u64 {
    let mut rollup_rows = 0;
    for extrapolates in [false, true] {
        let options = PlanOptions {
            sampling: extrapolates.then(SamplingRules::default),
            ..PlanOptions::default()
        };
        let contexts = [(); 2].map(|()| QueryContext::unlimited().with_options(options.clone()));
        let (expected, _) = run(engine, plan, extent, contexts[0].clone(), false).await;
        let actual;
        (actual, rollup_rows) = run(engine, plan, extent, contexts[1].clone(), true).await;
        assert!(!expected.is_empty(), "{plan:?}");
        assert!(actual.keys().eq(expected.keys()), "{plan:?}");
        assert_eq!(
            contexts[0].caveats().has_estimate(Estimate::Sampled),
            contexts[1].caveats().has_estimate(Estimate::Sampled)
        );
        let [scanned, rolled_up] = contexts.map(|context| context.caveats().sampling_signs().warning());
        assert_eq!(scanned, rolled_up, "{plan:?}");
        for ((key, expected), actual) in expected.into_iter().zip(actual.into_values()) {
            for (expected, actual) in expected.into_iter().zip(actual) {
                assert!(
                    is_equivalent(&expected, &actual, extremes_tolerance),
                    "{key} of {plan:?}"
                );
            }
        }
    }
    rollup_rows
}

fn is_equivalent(expected: &State, actual: &State, extremes_tolerance: f64) -> bool {
    match (expected, actual) {
        (State::Quantile(expected), State::Quantile(actual)) => {
            let is_close = |phi: f64| {
                let [expected, actual] = [expected, actual].map(|state| state.text(phi).parse().unwrap_or(0.0f64));
                let tolerance = if phi.fract() == 0.0 { extremes_tolerance } else { 0.01 };
                (expected - actual).abs() <= expected * tolerance
            };
            expected.count() == actual.count() && [0.0, 0.3, 0.5, 0.95, 0.99, 1.0].into_iter().all(is_close)
        }
        // Of several spans with the longest duration, any may be picked.
        (State::PickedSpan(expected), State::PickedSpan(actual)) => {
            let [expected, actual] = [expected, actual].map(|state| state.clone().into_best().unwrap().1);
            let number = u128::from_be_bytes(actual.trace_id.0) as u64 - 1;
            let exists = (trace(number).iter()).any(|span| (span.start, span.end) == (actual.start, actual.end));
            exists && expected.duration_nanos() == actual.duration_nanos()
        }
        _ => expected == actual,
    }
}

fn key(column: Column, size: Option<BucketSize>, offset: f64) -> GroupKey {
    let bucket = size.map(|size| BucketSpec { size, offset });
    GroupKey { column, bucket }
}

fn time_key(nanos: u64, offset: u64) -> GroupKey {
    let size = BucketSize::Number(nanos as f64);
    key(Column::Field(SpanField::Start), Some(size), offset as f64)
}

fn function(kind: FunctionKind, condition: Option<SpanFilter>) -> AggregateFunction {
    let columns = (kind != FunctionKind::Count).then_some(DURATION);
    AggregateFunction {
        kind,
        columns: columns.into_iter().collect(),
        condition,
    }
}

fn durations(min: i128, max: i128) -> SpanFilter {
    SpanFilter::Test(DURATION, Predicate::Int { min, max })
}

fn plan(filter: SpanFilter, shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TenantId(0),
        range: TODAY.time_range(),
        filter,
        shape,
    }
}

fn aggregation(filter: SpanFilter, by: Vec<GroupKey>, functions: Vec<AggregateFunction>) -> QueryPlan {
    plan(filter, QueryShape::Aggregate(AggregateQuery { by, functions }))
}

fn count_plan() -> QueryPlan {
    aggregation(SpanFilter::All, Vec::new(), vec![function(FunctionKind::Count, None)])
}

fn graph_plan() -> QueryPlan {
    plan(SpanFilter::All, QueryShape::ServiceGraph(ServiceGraphQuery::details()))
}

/// Returns plans that rollups can answer, each with `time` as its last group keys.
fn supported_plans(time: &[GroupKey]) -> Vec<QueryPlan> {
    let by = |columns: &[Column]| {
        let keys = columns.iter().map(|column| key(column.clone(), None, 0.0));
        keys.chain(time.iter().cloned()).collect::<Vec<_>>()
    };
    let count = |condition| function(FunctionKind::Count, condition);
    let failed = SpanFilter::Test(Column::Field(SpanField::StatusCode), Predicate::Int { min: 2, max: 2 });
    let below = |max| {
        SpanFilter::Test(
            DURATION,
            Predicate::Field(TextFilter::Number {
                min: f64::NEG_INFINITY,
                max,
            }),
        )
    };
    let statistics = vec![
        count(None),
        count(Some(failed.clone())),
        count(Some(durations(0, 100_000_000))),
        // A row bound of the web UI's heatmap.
        count(Some(below(10f64.powf(115.0 / 18.0).ceil().next_down()))),
        function(FunctionKind::Sum, None),
        function(FunctionKind::Min, Some(durations(1, i128::MAX))),
        function(FunctionKind::Max, Some(failed)),
        function(FunctionKind::Quantile { at: vec![0.5] }, None),
        function(FunctionKind::PickSpan(PickStrategy::By(MinOrMax::Greatest)), None),
    ];
    let has_route = SpanFilter::Test(Column::span("route"), Predicate::Exists);
    let mut by_power_of_two = by(&[Column::Field(SpanField::Kind)]);
    by_power_of_two.insert(0, key(DURATION, Some(BucketSize::Doubling), 0.0));
    let side = CallSide::Call;
    let graph = ServiceGraphQuery {
        by: time.iter().cloned().map(|key| CallKey { side, key }).collect(),
        functions: vec![
            CallFunction::Calls,
            CallFunction::Failed,
            CallFunction::Time(CallSide::Client),
            CallFunction::Times(CallSide::Server),
            CallFunction::Within {
                side: CallSide::Client,
                nanos: 100_000_000,
            },
        ],
    };
    vec![
        aggregation(SpanFilter::All, by(&[]), vec![count(None)]),
        // An attribute without a scope stands for both of these columns.
        aggregation(
            SpanFilter::All,
            by(&[Column::span("service.name"), Column::service()]),
            vec![count(None)],
        ),
        aggregation(
            SpanFilter::All,
            by(&[Column::service(), Column::Field(SpanField::Name)]),
            statistics.clone(),
        ),
        aggregation(
            has_route.and(SpanFilter::without_parent()),
            by(&[Column::span("route")]),
            statistics,
        ),
        aggregation(
            durations(500_000_001, i128::MAX),
            by(&[Column::service()]),
            vec![count(None)],
        ),
        aggregation(durations(0, 2_000_000), by_power_of_two, vec![count(None)]),
        plan(SpanFilter::All, QueryShape::ServiceGraph(graph)),
        graph_plan(),
    ]
}

#[tokio::test]
async fn results_are_the_same_for_any_range_and_step() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let within =
        |first: u64, last: u64| TimeRange::new(UnixNanos(first_start() + first), UnixNanos(first_start() + last));
    let all_rows = compare(&engine, &count_plan(), &extent).await;
    assert_eq!(
        all_rows,
        TRACES.map(|number| 3 - u64::from(is_late(number))).sum::<u64>()
    );
    for (range, time) in [
        (TODAY.time_range(), Vec::new()),
        (within(MINUTE / 3, 17 * MINUTE + 12_345), vec![time_key(5 * MINUTE, 0)]),
        // The intervals of some APIs include their end.
        (within(2 * MINUTE + 1, 18 * MINUTE), vec![time_key(2 * MINUTE, 1)]),
        (
            TODAY.time_range(),
            vec![time_key(4 * MINUTE, 0), time_key(4 * MINUTE, MINUTE / 4)],
        ),
    ] {
        for plan in supported_plans(&time) {
            let plan = QueryPlan { range, ..plan };
            assert!(compare(&engine, &plan, &extent).await > all_rows / 4, "{plan:?}");
        }
    }
}

#[tokio::test]
async fn rollups_report_and_apply_confirmed_weights_like_a_scan() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let mut spans: Vec<Span> = (0..600).flat_map(trace).collect();
    for span in spans.iter_mut().filter(|span| span.trace_state.is_empty()) {
        if span.parent_span_id.is_some() {
            span.trace_state = "ot=th:f".into();
        }
    }
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let calls = QueryShape::ServiceGraph(ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls],
    });
    let all_weights = SamplingRules::default();
    let context = |rules: &SamplingRules| {
        QueryContext::unlimited().with_options(PlanOptions {
            sampling: Some(rules.clone()),
            ..PlanOptions::default()
        })
    };
    for uses_rollups in [false, true] {
        let probe = context(&all_weights);
        run(&engine, &count_plan(), &extent, probe.clone(), uses_rollups).await;
        let weights = probe.caveats().trace_state_weights();
        assert_eq!(Vec::from_iter(weights.roots), [4]);
        assert_eq!(Vec::from_iter(weights.inherited), [4, 16]);
    }
    let confirmed = all_weights.with_confirmed_weights([4].into());
    for plan in [count_plan(), plan(SpanFilter::All, calls)] {
        // This also fills the cache of calls.
        let (inflated, _) = run(&engine, &plan, &extent, context(&all_weights), false).await;
        let contexts = [(); 2].map(|()| context(&confirmed));
        let (expected, _) = run(&engine, &plan, &extent, contexts[0].clone(), false).await;
        let (actual, rollup_rows) = run(&engine, &plan, &extent, contexts[1].clone(), true).await;
        assert_ne!(expected, inflated);
        assert_eq!((actual, rollup_rows > 0), (expected, true));
        for context in contexts {
            let warning = context.caveats().sampling_signs().warning().unwrap();
            assert!(warning.contains("no root span"), "{warning}");
        }
    }
}

#[tokio::test]
async fn rollups_follow_the_sampling_rules_of_queries_and_keep_their_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let mut spans: Vec<Span> = (0..600).flat_map(trace).collect();
    for span in &mut spans {
        span.trace_state = "es=s:0.5".into();
        if span.parent_span_id.is_none() {
            span.attributes.push(Attribute::new("sampleRate", 10i64));
        }
    }
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    let options = PlanOptions {
        sampling: Some(SamplingRules::new(many_sources())),
        ..PlanOptions::default()
    };
    // The first rollups are built before any query, with the default rules.
    for is_rebuilt in [false, true] {
        build_rollups(&engine, &extent).await;
        for plan in [
            count_plan(),
            plan(
                SpanFilter::All,
                QueryShape::ServiceGraph(ServiceGraphQuery {
                    by: Vec::new(),
                    functions: vec![CallFunction::Calls],
                }),
            ),
        ] {
            let contexts = [(); 2].map(|()| QueryContext::unlimited().with_options(options.clone()));
            let (actual, rollup_rows) = run(&engine, &plan, &extent, contexts[0].clone(), true).await;
            let (expected, _) = run(&engine, &plan, &extent, contexts[1].clone(), false).await;
            assert_eq!((actual, rollup_rows > 0), (expected, is_rebuilt));
            for context in contexts {
                let warning = context.caveats().sampling_signs().warning().unwrap();
                assert!(warning.contains("tracestate-elastic"), "{warning}");
                assert!(warning.contains("only root spans"), "{warning}");
            }
        }
    }
}

#[tokio::test]
async fn only_the_intervals_with_hidden_calls_are_scanned() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let restricted = RestrictedQuery {
        grouping: TraceGrouping::Calls(ServiceGraphQuery::details()),
        hidden: vec![HiddenSpans {
            starts: TimeRange::ALL.into(),
            traces: HiddenTraces::Listed(vec![trace_id(7)]),
        }],
    };
    let all_rows = compare(&engine, &graph_plan(), &extent).await;
    let rows = compare(
        &engine,
        &plan(SpanFilter::All, QueryShape::Restricted(restricted)),
        &extent,
    )
    .await;
    assert!(all_rows / 2 < rows && rows < all_rows, "{rows} of {all_rows}");
}

#[tokio::test]
async fn plans_that_need_more_than_a_series_has_are_scanned() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let count = || vec![function(FunctionKind::Count, None)];
    let parent = Predicate::Field(TextFilter::Prefix("02".to_owned()));
    for plan in [
        aggregation(durations(0, 123_456_789), Vec::new(), count()),
        aggregation(
            durations(0, 2_000_000),
            Vec::new(),
            vec![function(FunctionKind::Sum, None)],
        ),
        aggregation(
            SpanFilter::Test(Column::Field(SpanField::ParentSpanId), parent),
            Vec::new(),
            count(),
        ),
        aggregation(
            SpanFilter::All,
            vec![key(Column::span("peer.service"), None, 0.0)],
            count(),
        ),
        aggregation(SpanFilter::All, vec![time_key(MINUTE / 6, 0)], count()),
        QueryPlan {
            filter: SpanFilter::Test(Column::span("route"), Predicate::Exists),
            ..graph_plan()
        },
    ] {
        assert_eq!(compare(&engine, &plan, &extent).await, 0, "{plan:?}");
    }
}

#[tokio::test]
async fn a_rollup_serves_only_the_slots_that_it_counted() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    let first_slots = |count: u16| Extent::for_slots(SLOTS, (0..count).map(Slot).collect());
    build_rollups(&engine, &first_slots(10)).await;
    for plan in [count_plan(), graph_plan()] {
        let counted_rows = compare(&engine, &plan, &first_slots(10)).await;
        assert!(counted_rows > 0);
        for (slots, rollup_rows) in [(9, 0), (11, counted_rows), (SLOTS, counted_rows)] {
            assert_eq!(compare(&engine, &plan, &first_slots(slots)).await, rollup_rows);
        }
    }
}

#[tokio::test]
async fn a_build_that_began_before_an_erasure_is_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    build_rollups(&engine, &Extent::all(SLOTS)).await;
    let store = engine.rollups();
    let scope = store.index().all().next().unwrap().scope.clone();
    let (header, file) = super::CallRollupBuilder::new(1).finish(scope, usize::MAX).unwrap();
    let ticket = store.build_ticket();
    store.purge_local(&BTreeMap::new()).unwrap();
    store.publish(ticket, header, &file).unwrap();
    let files = std::fs::read_dir(dir.path().join("data/rollups")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.filter(|name| name.parse::<u64>().is_ok()).count(), 0);
}
