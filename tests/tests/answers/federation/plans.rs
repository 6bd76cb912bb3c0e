//! Fixed and random plans of all shapes that a union accepts.

use super::fixture::{SECOND, TENANT};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::graph::{CallFunction, CallSide, ServiceGraphQuery};
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetAggregate,
    SpanSetScalar, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, CompareOp, DifferencesQuery, FunctionKind, GroupKey, GroupKeyValue,
    Predicate, QueryPlan, QueryShape, RowOrder, RowProjection, RowsQuery, SpanExpr, SpanField, SpanFilter, TraceField,
    TraceOrder, TrackedFieldValues,
};
use tests::contract_suite::{self, Random};

/// Returns a plan for all spans.
pub fn plan(shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape,
    }
}

/// Counts spans and distinct traces.
pub fn counts(by: Option<Column>) -> QueryShape {
    let function = |kind, columns| AggregateFunction {
        kind,
        columns,
        condition: None,
    };
    QueryShape::Aggregate(AggregateQuery {
        by: Vec::from_iter(by.map(|column| GroupKey { column, bucket: None })),
        functions: vec![
            function(FunctionKind::Count, Vec::new()),
            function(
                FunctionKind::CountUniq { limit: 0 },
                vec![Column::Field(SpanField::TraceId)],
            ),
        ],
    })
}

pub fn rows(limit: Option<usize>) -> QueryShape {
    QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: limit.map_or(RowOrder::Any, |_| RowOrder::Newest),
        limit,
    })
}

pub fn graph() -> QueryShape {
    QueryShape::ServiceGraph(ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![
            CallFunction::Calls,
            CallFunction::Failed,
            CallFunction::ClientOnly,
            CallFunction::Time(CallSide::Client),
        ],
    })
}

pub fn summaries(stages: Vec<SpanSetStage>, limit: usize, order: TraceOrder) -> QueryShape {
    QueryShape::Summaries(SummariesQuery {
        stages,
        ..SummariesQuery::new(limit, order, 2, vec![Column::Field(SpanField::Kind).into()])
    })
}

pub fn counts_by_root(stages: Vec<SpanSetStage>) -> QueryShape {
    QueryShape::SpanGroups(SpanGroupsQuery {
        stages,
        by: vec![SpanGroupKey {
            expr: SpanExpr::Trace(TraceField::RootName),
            bucket: None,
        }],
        functions: vec![SpanFunction {
            kind: FunctionKind::Count,
            input: None,
        }],
        per_field: Vec::new(),
    })
}

/// Selects the spans whose parent is in their trace.
pub fn children() -> Vec<SpanSetStage> {
    let all = SpanSelector::Spans(SpanFilter::All);
    vec![SpanSetStage::Select(SpanSelector::Related {
        relation: SpanRelation::Child,
        mode: RelationMode::Related,
        sides: Box::new((all.clone(), all)),
    })]
}

/// Returns a plan of the contract suite, or one whose time range cuts through the traces of `spans`.
pub fn random_plan(random: &mut Random, spans: &[Span]) -> QueryPlan {
    let general = contract_suite::random_plan(random);
    if random.chance(35) {
        return QueryPlan {
            tenant: TENANT,
            ..general
        };
    }
    let shape = random_shape(random);
    let mut filter = span_filter(random);
    if matches!(shape, QueryShape::Summaries(_) | QueryShape::SpanGroups(_)) && random.chance(30) {
        filter = filter.and(trace_filter(random));
    }
    QueryPlan {
        tenant: TENANT,
        range: random_range(random, spans),
        filter,
        shape,
    }
}

fn random_range(random: &mut Random, spans: &[Span]) -> TimeRange {
    if random.chance(30) {
        return TimeRange::ALL;
    }
    let first = UnixNanos(random.pick(spans).start.0 + random.below(2));
    let second = random.pick(spans).start;
    TimeRange::new(first.min(second), first.max(second))
}

fn random_shape(random: &mut Random) -> QueryShape {
    let limit = *random.pick(&[1, 2, 5, 1_000]);
    let order = *random.pick(&[TraceOrder::Newest, TraceOrder::Slowest]);
    match random.below(12) {
        0 => counts(random.chance(50).then(Column::service)),
        1 => rows(random.chance(50).then_some(limit)),
        2 => differences(random),
        3 | 4 => graph(),
        5 | 6 => counts_by_root(random_stages(random)),
        _ => summaries(random_stages(random), limit, order),
    }
}

fn differences(random: &mut Random) -> QueryShape {
    let query = DifferencesQuery {
        selection: span_filter(random),
        time: Some(BucketSpec {
            size: BucketSize::Number((86_400 * SECOND) as f64),
            offset: 0.0,
        }),
    };
    if random.chance(50) {
        // No field has this many values. Otherwise each store would pick its own.
        return QueryShape::DifferencesOverTime(query, 1_000);
    }
    let field = TrackedFieldValues {
        column: Column::service(),
        values: vec![GroupKeyValue::Text("shop").to_bytes()],
    };
    QueryShape::DifferencesOf(query, vec![field])
}

fn random_stages(random: &mut Random) -> Vec<SpanSetStage> {
    (0..random.below(3)).map(|_| random_stage(random)).collect()
}

fn random_stage(random: &mut Random) -> SpanSetStage {
    let left = SpanSelector::Spans(span_filter(random));
    let right = SpanSelector::Spans(span_filter(random));
    let sides = Box::new((left, right));
    match random.below(6) {
        0 => SpanSetStage::Select(SpanSelector::Both(sides)),
        1 => SpanSetStage::Select(SpanSelector::Either(sides)),
        2 => SpanSetStage::Where {
            left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
            op: *random.pick(&[CompareOp::Less, CompareOp::Equal, CompareOp::Greater]),
            right: SpanSetScalar::Value(2i64.into()),
        },
        _ => SpanSetStage::Select(SpanSelector::Related {
            relation: *random.pick(&[
                SpanRelation::Child,
                SpanRelation::Parent,
                SpanRelation::Descendant,
                SpanRelation::Ancestor,
                SpanRelation::Sibling,
            ]),
            mode: *random.pick(&[RelationMode::Related, RelationMode::Unrelated, RelationMode::Both]),
            sides,
        }),
    }
}

fn span_filter(random: &mut Random) -> SpanFilter {
    let service = SpanFilter::text_equals(Column::service(), random.pick::<&str>(&["shop", "db", "web"]));
    match random.below(4) {
        0 => service,
        1 => !service,
        _ => SpanFilter::All,
    }
}

/// Returns a condition on which a fragment and its whole trace often disagree.
fn trace_filter(random: &mut Random) -> SpanFilter {
    let filter = if random.chance(50) {
        SpanFilter::value(SpanExpr::Trace(TraceField::RootName), Predicate::Exists)
    } else {
        let limit = SpanExpr::Value((30 * SECOND).cast_signed().into());
        SpanFilter::compare(SpanExpr::Trace(TraceField::Duration), CompareOp::Greater, limit)
    };
    if random.chance(50) { filter } else { !filter }
}
