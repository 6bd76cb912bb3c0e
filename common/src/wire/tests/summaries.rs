//! What the second schema added: expressions, typed comparisons, conditions on whole traces, summaries.

use super::*;
use crate::golden;
use crate::query::traces::{
    Aggregate, Choice, FoundSet, FoundSpan, Keep, Relation, RootSpan, Scalar, SpanCounts, SpanFunction,
    SpanGroupsQuery, SpanKey, Stage, SummariesQuery, TraceSummary,
};

const PLANS: &str = "plans-v2.txt";
const ANSWERS: &str = "answers-v2.txt";

fn exprs() -> Vec<Expr> {
    use Arithmetic::{Add, Divide, Multiply, Power, Remainder, Subtract};
    let column = || Expr::Column(Column::span("k"));
    let sides = || Box::new((column(), Expr::Value(2i64.into())));
    let mut exprs = vec![
        Expr::Value(1.5.into()),
        column(),
        Expr::First(vec![column()]),
        Expr::Any(vec![column(), column()]),
        Expr::Holds(Box::new(Filter::All)),
        Expr::Parent(Box::new(column())),
    ];
    exprs.extend([Add, Subtract, Multiply, Divide, Remainder, Power].map(|how| Expr::Arithmetic(how, sides())));
    let fields = [
        TraceField::Duration,
        TraceField::RootName,
        TraceField::RootService,
        TraceField::Children,
        TraceField::NestedLeft,
        TraceField::NestedRight,
        TraceField::NestedParent,
    ];
    exprs.extend(fields.map(Expr::Trace));
    exprs
}

fn filters() -> Vec<Filter> {
    use Comparison::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
    let test = |predicate| Filter::Test(Column::span("k"), predicate);
    let comparisons = [Equal, NotEqual, Less, AtMost, Greater, AtLeast];
    let mut filters = comparisons
        .map(|how| test(Predicate::Compare(how, "x".into())))
        .to_vec();
    filters.push(test(Predicate::Like(TextMatch::Prefix("x".into()))));
    filters.push(test(Predicate::Unlike(TextMatch::Regex("x".into()))));
    let exprs = exprs().into_iter();
    filters.extend(exprs.clone().map(|of| Filter::Value(Box::new((of, Predicate::Exists)))));
    filters.extend(
        exprs
            .take(1)
            .map(|side| Filter::Compare(Box::new((side.clone(), Less, side)))),
    );
    let related = Expr::Related(
        Relation::Descendant,
        Box::new((Filter::All, Expr::Column(Column::span("k")))),
    );
    filters.push(Filter::Value(Box::new((related, Predicate::Exists))));
    filters
}

fn stages() -> Vec<Stage> {
    use Relation::{Ancestor, Child, Descendant, Parent, Sibling};
    let spans = || Choice::Spans(Filter::None);
    let sides = || Box::new((spans(), spans()));
    let column = || Expr::Column(Column::span("k"));
    let related = |how, keep| {
        Stage::Choose(Choice::Related {
            how,
            keep,
            sides: sides(),
        })
    };
    let number = |aggregate| Stage::Where {
        left: Scalar::Aggregate(aggregate, "n".into()),
        how: Comparison::Equal,
        right: Scalar::Arithmetic(
            Arithmetic::Add,
            Box::new((Scalar::Value(1i64.into()), Scalar::Value(2.5.into()))),
        ),
    };
    let mut stages = vec![
        Stage::Choose(spans()),
        Stage::Choose(Choice::Stages(vec![Stage::Merge])),
        Stage::Choose(Choice::Both(sides())),
        Stage::Choose(Choice::Either(sides())),
        Stage::GroupBy {
            by: column(),
            name: "by".into(),
        },
    ];
    stages.extend([Child, Parent, Descendant, Ancestor, Sibling].map(|how| related(how, Keep::Related)));
    stages.extend([Keep::Unrelated, Keep::Both].map(|keep| related(Child, keep)));
    stages.extend([
        number(Aggregate::Count),
        number(Aggregate::Sum(column())),
        number(Aggregate::Average(column())),
        number(Aggregate::Least(column())),
        number(Aggregate::Greatest(column())),
        Stage::Where {
            left: Scalar::Of(Box::new((vec![Stage::Merge], Scalar::Value(1i64.into())))),
            how: Comparison::Equal,
            right: Scalar::Value(1i64.into()),
        },
    ]);
    stages
}

#[test]
fn plans_survive() {
    let check = |name: String, filter: Filter, shape: Shape| {
        let plan = Plan {
            filter,
            shape,
            ..Plan::traces_by_id(TenantId::new(3, 4), Vec::new())
        };
        let bytes = encode_plan(&plan, Schema::V2).unwrap();
        golden::same(PLANS, &name, &bytes);
        assert_eq!(decode_plan(&bytes, Schema::V2).unwrap(), plan);
        assert_eq!(Schema::for_plan(&plan, &[1]), None, "{name}");
    };
    for (place, filter) in filters().into_iter().enumerate() {
        check(format!("filter {place}"), filter, Shape::Columns);
    }
    for (place, stage) in stages().into_iter().enumerate() {
        let query = SummariesQuery {
            stages: vec![stage],
            ..SummariesQuery::new(5, Order::Slowest, 3, vec![Expr::Column(Column::service())])
        };
        check(format!("stage {place}"), Filter::All, Shape::Summaries(query));
    }
    for (place, time) in [
        None,
        Some(Bucket {
            size: BucketSize::Week,
            offset: 1.0,
        }),
    ]
    .into_iter()
    .enumerate()
    {
        let selection = Filter::None;
        let query = DifferencesQuery { selection, time };
        let only = vec![FieldValues {
            column: Column::service(),
            values: vec![vec![5]],
        }];
        let of_some = Shape::DifferencesOf(query.clone(), only);
        check(format!("differences {place}"), Filter::All, Shape::Differences(query));
        check(format!("differences of fields {place}"), Filter::All, of_some);
    }
    let by = vec![SpanKey {
        of: Expr::Trace(TraceField::RootName),
        bucket: Some(Bucket {
            size: BucketSize::Doubling,
            offset: 0.0,
        }),
    }];
    let functions = vec![SpanFunction {
        kind: FunctionKind::Sum,
        of: Some(Expr::Column(Column::span("k"))),
    }];
    let query = SpanGroupsQuery {
        stages: vec![Stage::Merge],
        by,
        functions,
        of_each: vec![FieldValues {
            column: Column::service(),
            values: vec![vec![5]],
        }],
    };
    check("span groups".to_owned(), Filter::All, Shape::SpanGroups(query));
}

#[test]
fn summaries_survive() {
    let span = FoundSpan {
        span_id: SpanId([2; 8]),
        name: "GET".into(),
        start: UnixNanos(7),
        duration: 8,
        values: vec![None, Some(9i64.into())],
    };
    let set = FoundSet {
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
    let answer = Answer::Summaries {
        found: vec![summary, TraceSummary::default()],
        stats: stats(),
    };
    let bytes = encode_answer(&answer, Schema::V2).unwrap();
    golden::same(ANSWERS, "summaries", &bytes);
    assert_eq!(decode_answer(&bytes, Schema::V2).unwrap(), answer);
}

#[test]
fn usage_is_asked_only_of_nodes_that_know_it() {
    use crate::query::usage::{SpanUsage, UsageQuery};
    let of_spans = UsageQuery::Spans(SpanUsage {
        by_part: true,
        by: vec![Column::service()],
        bounds: vec![UnixNanos(5)],
    });
    for (name, query) in [("usage of spans", of_spans), ("usage of the disk", UsageQuery::Disk)] {
        let plan = Plan {
            shape: Shape::Usage(query),
            ..Plan::traces_by_id(TenantId::new(3, 4), Vec::new())
        };
        let bytes = encode_plan(&plan, Schema::V3).unwrap();
        golden::same("plans-v3.txt", name, &bytes);
        assert_eq!(decode_plan(&bytes, Schema::V3).unwrap(), plan);
        assert_eq!(Schema::for_plan(&plan, &[1, 2]), None);
    }
}

#[test]
fn differences_over_time_are_asked_only_of_nodes_that_know_them() {
    let size = BucketSize::Week;
    let (selection, time) = (Filter::None, Some(Bucket { size, offset: 1.0 }));
    let plan = Plan {
        shape: Shape::DifferencesOverTime(DifferencesQuery { selection, time }, 10),
        ..Plan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let bytes = encode_plan(&plan, Schema::V3).unwrap();
    golden::same("plans-v3.txt", "differences over time", &bytes);
    assert_eq!(decode_plan(&bytes, Schema::V3).unwrap(), plan);
    assert_eq!(Schema::for_plan(&plan, &[1, 2]), None);
}
