//! The plans whose results are compared.

use super::deployment::TENANT;
use super::traffic::{ENVIRONMENT_KEY, SECOND};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::derived::failed_filter;
use common_plan::query::graph::{CallFunction, CallKey, CallSide, ServiceGraphQuery};
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetAggregate,
    SpanSetScalar, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, CompareOp, FunctionKind, GroupKey, Predicate, QueryPlan, QueryShape,
    SpanExpr, SpanField, SpanFilter, TraceField, TraceOrder,
};
use tests::contract_suite::Random;

const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DURATION: Column = Column::Field(SpanField::Duration);

fn plan(filter: SpanFilter, shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter,
        shape,
    }
}

pub fn graph(query: ServiceGraphQuery) -> QueryPlan {
    plan(SpanFilter::All, QueryShape::ServiceGraph(query))
}

pub fn spans_by_service() -> QueryPlan {
    span_metrics(SpanFilter::All, vec![Column::service().into()], &[])
}

/// Searches for the spans below a failed one.
pub fn below_failures() -> QueryPlan {
    let sides = [failed_filter(), SpanFilter::All].map(SpanSelector::Spans);
    let selector = SpanSelector::Related {
        relation: SpanRelation::Descendant,
        mode: RelationMode::Related,
        sides: Box::new(sides.into()),
    };
    let query = SummariesQuery {
        stages: vec![SpanSetStage::Select(selector)],
        ..SummariesQuery::new(10_000, TraceOrder::Newest, 3, Vec::new())
    };
    plan(SpanFilter::All, QueryShape::Summaries(query))
}

/// Returns plans of every kind, with random ranges around the `spans`.
pub fn all(random: &mut Random, spans: &[Span]) -> Vec<QueryPlan> {
    let time = GroupKey {
        column: Column::Field(SpanField::Start),
        bucket: Some(BucketSpec {
            size: BucketSize::Number(*random.pick(&[MINUTE, 5 * MINUTE, HOUR, 24 * HOUR]) as f64),
            offset: 0.0,
        }),
    };
    let limit = *random.pick(&[3, 10_000]);
    let mut plans = [graphs(&time), metrics(&time), trace_conditions(limit)].concat();
    for plan in &mut plans {
        if !spans.is_empty() && random.chance(60) {
            plan.range = random_range(random, spans);
        }
    }
    plans
}

/// The range begins and ends at spans, or at the boundaries of the intervals of rollups.
fn random_range(random: &mut Random, spans: &[Span]) -> TimeRange {
    let [one, other] = [(); 2].map(|()| random.pick(spans).start.0);
    let unit = *random.pick(&[1, MINUTE, HOUR, 24 * HOUR]);
    let first = one.min(other) / unit * unit;
    let last = (one.max(other) / unit + 1) * unit - 1;
    TimeRange::new(UnixNanos(first), UnixNanos(last))
}

fn graphs(time: &GroupKey) -> Vec<QueryPlan> {
    let environment = || Column::resource(ENVIRONMENT_KEY);
    let grouped = |by: Vec<CallKey>| {
        let functions = vec![
            CallFunction::Calls,
            CallFunction::Failed,
            CallFunction::Time(CallSide::Client),
            CallFunction::Time(CallSide::Server),
        ];
        graph(ServiceGraphQuery { by, functions })
    };
    let by_time = CallKey {
        side: CallSide::Call,
        key: time.clone(),
    };
    vec![
        graph(ServiceGraphQuery::details()),
        grouped(vec![CallKey::new(CallSide::Call, environment()), by_time]),
        grouped(vec![CallKey::new(CallSide::Client, environment())]),
        QueryPlan {
            filter: SpanFilter::text_equals(environment(), "production"),
            ..graph(ServiceGraphQuery::summary())
        },
    ]
}

/// Counts the spans, and applies the `statistics` to their durations.
fn span_metrics(filter: SpanFilter, by: Vec<GroupKey>, statistics: &[FunctionKind]) -> QueryPlan {
    let function = |kind, columns| AggregateFunction {
        kind,
        columns,
        condition: None,
    };
    let mut functions = vec![function(FunctionKind::Count, Vec::new())];
    functions.extend(statistics.iter().map(|kind| function(kind.clone(), vec![DURATION])));
    plan(filter, QueryShape::Aggregate(AggregateQuery { by, functions }))
}

fn metrics(time: &GroupKey) -> Vec<QueryPlan> {
    let service = || GroupKey::from(Column::service());
    let field = |field| GroupKey::from(Column::Field(field));
    let quantile = FunctionKind::Quantile { at: vec![0.5] };
    let statistics = [FunctionKind::Sum, FunctionKind::Max, quantile];
    let by_status = vec![service(), field(SpanField::StatusCode), time.clone()];
    vec![
        span_metrics(SpanFilter::All, by_status, &statistics),
        span_metrics(SpanFilter::All, vec![service(), field(SpanField::Name)], &statistics),
        span_metrics(failed_filter(), vec![service(), field(SpanField::Name)], &[]),
    ]
}

fn trace_conditions(limit: usize) -> Vec<QueryPlan> {
    let of_kind = |kind: SpanKind| {
        let is_kind = Predicate::Is(i64::from(kind.0).into());
        SpanSelector::Spans(SpanFilter::Test(Column::Field(SpanField::Kind), is_kind))
    };
    let any = || SpanSelector::Spans(SpanFilter::All);
    let related = |left, relation, mode, right| {
        let sides = Box::new((left, right));
        SpanSetStage::Select(SpanSelector::Related { relation, mode, sides })
    };
    let search = |stage| {
        let query = SummariesQuery {
            stages: vec![stage],
            ..SummariesQuery::new(limit, TraceOrder::Newest, 3, Vec::new())
        };
        plan(SpanFilter::All, QueryShape::Summaries(query))
    };
    let has_many_spans = SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count()".into()),
        op: CompareOp::Greater,
        right: SpanSetScalar::Value(2i64.into()),
    };
    let leaves_by_root = SpanGroupsQuery {
        stages: vec![related(any(), SpanRelation::Parent, RelationMode::Unrelated, any())],
        by: Vec::from(
            [SpanExpr::Trace(TraceField::RootName), Column::service().into()]
                .map(|expr| SpanGroupKey { expr, bucket: None }),
        ),
        functions: vec![SpanFunction {
            kind: FunctionKind::Count,
            input: None,
        }],
        per_field: Vec::new(),
    };
    let [producers, clients] = [SpanKind::PRODUCER, SpanKind::CLIENT].map(of_kind);
    vec![
        search(related(
            producers,
            SpanRelation::Descendant,
            RelationMode::Related,
            clients,
        )),
        search(has_many_spans),
        plan(SpanFilter::All, QueryShape::SpanGroups(leaves_by_root)),
    ]
}
