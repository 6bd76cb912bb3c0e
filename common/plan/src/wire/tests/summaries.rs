//! Round-trip tests for the additions of schema V2: expressions, typed comparisons, conditions on whole traces, and
//! summaries.

use super::*;
use crate::query::traces::{
    MatchedSpan, MatchedSpanSet, RelationMode, RootSpan, SpanCounts, SpanFunction, SpanGroupKey, SpanGroupsQuery,
    SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery, TraceSummary,
};
use common_testing::golden;

const GOLDEN_PLANS_FILE: &str = "plans-v2.txt";
const GOLDEN_RESULTS_FILE: &str = "answers-v2.txt";

fn exprs() -> Vec<SpanExpr> {
    use ArithmeticOp::{Add, Divide, Multiply, Power, Remainder, Subtract};
    let column = || SpanExpr::Column(Column::span("k"));
    let sides = || Box::new((column(), SpanExpr::Value(2i64.into())));
    let mut exprs = vec![
        SpanExpr::Value(1.5.into()),
        column(),
        SpanExpr::First(vec![column()]),
        SpanExpr::Any(vec![column(), column()]),
        SpanExpr::Holds(Box::new(SpanFilter::All)),
        SpanExpr::Parent(Box::new(column())),
    ];
    exprs.extend(
        [Add, Subtract, Multiply, Divide, Remainder, Power].map(|operator| SpanExpr::Arithmetic(operator, sides())),
    );
    let fields = [
        TraceField::Duration,
        TraceField::RootName,
        TraceField::RootService,
        TraceField::Children,
        TraceField::NestedLeft,
        TraceField::NestedRight,
        TraceField::NestedParent,
    ];
    exprs.extend(fields.map(SpanExpr::Trace));
    exprs
}

fn filters() -> Vec<SpanFilter> {
    use CompareOp::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
    let test = |predicate| SpanFilter::Test(Column::span("k"), predicate);
    let comparisons = [Equal, NotEqual, Less, AtMost, Greater, AtLeast];
    let mut filters = comparisons
        .map(|operator| test(Predicate::Compare(operator, "x".into())))
        .to_vec();
    filters.push(test(Predicate::Like(TextMatch::Prefix("x".into()))));
    filters.push(test(Predicate::Unlike(TextMatch::Regex("x".into()))));
    let exprs = exprs().into_iter();
    filters.extend(
        exprs
            .clone()
            .map(|expr| SpanFilter::Value(Box::new((expr, Predicate::Exists)))),
    );
    filters.extend(
        exprs
            .take(1)
            .map(|side| SpanFilter::Compare(Box::new((side.clone(), Less, side)))),
    );
    let related = SpanExpr::Related(
        SpanRelation::Descendant,
        Box::new((SpanFilter::All, SpanExpr::Column(Column::span("k")))),
    );
    filters.push(SpanFilter::Value(Box::new((related, Predicate::Exists))));
    filters
}

fn stages() -> Vec<SpanSetStage> {
    use SpanRelation::{Ancestor, Child, Descendant, Parent, Sibling};
    let spans = || SpanSelector::Spans(SpanFilter::None);
    let sides = || Box::new((spans(), spans()));
    let column = || SpanExpr::Column(Column::span("k"));
    let related = |relation, keep| {
        SpanSetStage::Select(SpanSelector::Related {
            relation,
            mode: keep,
            sides: sides(),
        })
    };
    let number = |aggregate| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(aggregate, "n".into()),
        op: CompareOp::Equal,
        right: SpanSetScalar::Arithmetic(
            ArithmeticOp::Add,
            Box::new((SpanSetScalar::Value(1i64.into()), SpanSetScalar::Value(2.5.into()))),
        ),
    };
    let mut stages = vec![
        SpanSetStage::Select(spans()),
        SpanSetStage::Select(SpanSelector::Stages(vec![SpanSetStage::Merge])),
        SpanSetStage::Select(SpanSelector::Both(sides())),
        SpanSetStage::Select(SpanSelector::Either(sides())),
        SpanSetStage::GroupBy {
            by: column(),
            name: "by".into(),
        },
    ];
    stages.extend(
        [Child, Parent, Descendant, Ancestor, Sibling].map(|relation| related(relation, RelationMode::Related)),
    );
    stages.extend([RelationMode::Unrelated, RelationMode::Both].map(|keep| related(Child, keep)));
    stages.extend([
        number(SpanSetAggregate::Count),
        number(SpanSetAggregate::Sum(column())),
        number(SpanSetAggregate::Average(column())),
        number(SpanSetAggregate::Least(column())),
        number(SpanSetAggregate::Greatest(column())),
        SpanSetStage::Where {
            left: SpanSetScalar::Subquery(Box::new((vec![SpanSetStage::Merge], SpanSetScalar::Value(1i64.into())))),
            op: CompareOp::Equal,
            right: SpanSetScalar::Value(1i64.into()),
        },
    ]);
    stages
}

#[test]
fn plans_round_trip() {
    let check = |name: String, filter: SpanFilter, shape: QueryShape| {
        let plan = QueryPlan {
            filter,
            shape,
            ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
        };
        let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
        golden::assert_bytes_match(GOLDEN_PLANS_FILE, &name, &bytes);
        // Retention rules store such plans.
        golden::assert_bytes_match(GOLDEN_PLANS_FILE, &name, &encode_stored_plan(&plan).unwrap());
        assert_eq!(decode_stored_plan(&bytes).unwrap(), plan);
        assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), plan);
    };
    for (index, filter) in filters().into_iter().enumerate() {
        check(format!("filter {index}"), filter, QueryShape::Columns);
    }
    for (index, stage) in stages().into_iter().enumerate() {
        let query = SummariesQuery {
            stages: vec![stage],
            ..SummariesQuery::new(5, TraceOrder::Slowest, 3, vec![SpanExpr::Column(Column::service())])
        };
        check(format!("stage {index}"), SpanFilter::All, QueryShape::Summaries(query));
    }
    for (index, time) in [
        None,
        Some(BucketSpec {
            size: BucketSize::Week,
            offset: 1.0,
        }),
    ]
    .into_iter()
    .enumerate()
    {
        let selection = SpanFilter::None;
        let query = DifferencesQuery { selection, time };
        let only = vec![TrackedFieldValues {
            column: Column::service(),
            values: vec![vec![5]],
        }];
        let selected_fields = QueryShape::DifferencesOf(query.clone(), only);
        check(
            format!("differences {index}"),
            SpanFilter::All,
            QueryShape::Differences(query),
        );
        check(
            format!("differences of fields {index}"),
            SpanFilter::All,
            selected_fields,
        );
    }
    let by = vec![SpanGroupKey {
        expr: SpanExpr::Trace(TraceField::RootName),
        bucket: Some(BucketSpec {
            size: BucketSize::Doubling,
            offset: 0.0,
        }),
    }];
    let functions = vec![SpanFunction {
        kind: FunctionKind::Sum,
        input: Some(SpanExpr::Column(Column::span("k"))),
    }];
    let query = SpanGroupsQuery {
        stages: vec![SpanSetStage::Merge],
        by,
        functions,
        per_field: vec![TrackedFieldValues {
            column: Column::service(),
            values: vec![vec![5]],
        }],
    };
    check("span groups".to_owned(), SpanFilter::All, QueryShape::SpanGroups(query));
}

#[test]
fn summaries_round_trip() {
    let span = MatchedSpan {
        span_id: SpanId([2; 8]),
        name: "GET".into(),
        start: UnixNanos(7),
        duration: 8,
        values: vec![None, Some(9i64.into())],
    };
    let set = MatchedSpanSet {
        matched: 300,
        attributes: vec![Attribute::new("by", "x")],
        spans: vec![span],
    };
    let summary = TraceSummary {
        trace_id: TraceId([1; 16]),
        rank: u64::MAX,
        root: Some(RootSpan {
            service: "shop".into(),
            name: "GET".into(),
        }),
        start: UnixNanos(5),
        end: UnixNanos(6),
        orphans: 4,
        services: [("shop".into(), SpanCounts { spans: 3, errors: 1 })].into(),
        sets: vec![set],
    };
    let result = QueryResult::Summaries {
        found: vec![summary, TraceSummary::default()],
        stats: stats(),
    };
    let bytes = encode_result(&result, WireSchema::V5).unwrap();
    golden::assert_bytes_match(GOLDEN_RESULTS_FILE, "summaries", &bytes);
    assert_eq!(decode_result(&bytes, WireSchema::V5).unwrap(), result);
}

#[test]
fn usage_queries_round_trip() {
    use crate::query::usage::{SpanUsageQuery, UsageQuery};
    let span_usage = UsageQuery::Spans(SpanUsageQuery {
        by_part: true,
        by: vec![Column::service()],
        bounds: vec![UnixNanos(5)],
    });
    for (name, query) in [("usage of spans", span_usage), ("usage of the disk", UsageQuery::Disk)] {
        let plan = QueryPlan {
            shape: QueryShape::Usage(query),
            ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
        };
        let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
        golden::assert_bytes_match("plans-v3.txt", name, &bytes);
        assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), plan);
    }
}

#[test]
fn differences_over_time_round_trip() {
    let size = BucketSize::Week;
    let selection = SpanFilter::None;
    let time = Some(BucketSpec { size, offset: 1.0 });
    let plan = QueryPlan {
        shape: QueryShape::DifferencesOverTime(DifferencesQuery { selection, time }, 10),
        ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
    golden::assert_bytes_match("plans-v3.txt", "differences over time", &bytes);
    assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), plan);
}
