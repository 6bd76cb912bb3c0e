//! Tests for what the planner pushes down to storage and what remains.

use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::query::states::State;
use common_plan::query::{
    AggregateGroups, Column, FunctionKind, GroupKeyValue, Predicate, QueryShape, RowOrder, RowProjection, SpanField,
};

use super::*;
use crate::fields::StreamNameCache;
use crate::{ParseContext, parse_query};

fn groups_by_name(named: &[(&str, Vec<State>)]) -> AggregateGroups {
    let mut groups = AggregateGroups::new(1, &named[0].1);
    for (name, states) in named {
        groups.get_or_insert(&GroupKeyValue::Text(name).to_bytes(), states);
    }
    groups
}

fn query(text: &str) -> LogsqlQuery {
    parse_query(text, &ParseContext::at(0)).expect(text)
}

fn with_plan<R>(text: &str, check: impl FnOnce(PlannedQuery<'_>) -> R) -> R {
    let query = query(text);
    check(plan_query(&query, &query.filter, TenantId::default()).expect(text))
}

fn planned_order(text: &str) -> (RowOrder, Option<usize>) {
    with_plan(text, |planned| match planned.plan.shape {
        QueryShape::Rows(rows) => (rows.order, rows.limit),
        other => panic!("{text}: {other:?}"),
    })
}

fn needed_field_names(text: &str) -> Option<Vec<String>> {
    match needed_fields(&query(text).pipes) {
        NeededFields::All => None,
        NeededFields::Fields(names) => Some(names.into_iter().collect()),
    }
}

#[test]
fn column_filters_are_pushed_down_and_others_are_residual() {
    for (text, tests, residual) in [
        ("*", 0, None),
        ("duration:>5ms name:a", 2, None),
        (r#"{resource_attr:service.name=~"k.*",name!=""}"#, 2, None),
        (r#""event:event_attr:exception.type":x"#, 1, None),
        ("name:a name:eq_field(kind)", 1, Some("name:eq_field(kind)")),
        (
            "name:a or name:eq_field(kind)",
            0,
            Some("name:a or name:eq_field(kind)"),
        ),
        ("unknown:a", 0, None),
        ("!unknown:a", 0, None),
        ("start_time_unix_nano:>1795132803999999999", 1, None),
    ] {
        let split = split_filter(&query(text).filter);
        let count = match &split.pushed {
            common_plan::query::SpanFilter::And(filters) => filters.len(),
            common_plan::query::SpanFilter::Test(..) | common_plan::query::SpanFilter::Not(_) => 1,
            _ => 0,
        };
        assert_eq!(count, tests, "{text}: {:?}", split.pushed);
        assert_eq!(split.residual.map(|f| f.to_string()).as_deref(), residual, "{text}");
    }
}

#[test]
fn filters_on_absent_fields_fold_to_constants() {
    for (text, pushed) in [
        ("unknown:a", common_plan::query::SpanFilter::None),
        ("!unknown:a", common_plan::query::SpanFilter::All),
        (r#"unknown:"""#, common_plan::query::SpanFilter::All),
        ("_msg:=\"-\"", common_plan::query::SpanFilter::All),
        ("word", common_plan::query::SpanFilter::None),
        (r#"{other="x"}"#, common_plan::query::SpanFilter::None),
        (r#"{other!="x"}"#, common_plan::query::SpanFilter::All),
        ("{}", common_plan::query::SpanFilter::All),
    ] {
        assert_eq!(split_filter(&query(text).filter).pushed, pushed, "{text}");
    }
}

#[test]
fn large_integers_are_compared_exactly() {
    for (range, min, max) in [
        (
            "[9007199254740995, 9007199254740997)",
            9_007_199_254_740_995,
            9_007_199_254_740_996,
        ),
        ("[9007199254740995, inf]", 9_007_199_254_740_995, i128::from(i64::MAX)),
        ("(0, 9007199254740995]", 1, 9_007_199_254_740_995),
        ("[-1.5, 9007199254740995)", -1, 9_007_199_254_740_994),
    ] {
        let text = format!(r#""span_attr:order.id":range{range}"#);
        let common_plan::query::SpanFilter::Or(parts) = split_filter(&query(&text).filter).pushed else {
            panic!("{text}: alternatives")
        };
        let expected = common_plan::query::SpanFilter::Test(Column::span("order.id"), Predicate::Int { min, max });
        assert_eq!(parts.first(), Some(&expected), "{text}");
    }
}

#[test]
fn the_end_of_a_span_can_be_compared_with_a_relative_time() {
    use common_plan::query::SpanFilter;

    let now = 1_700_000_000_000_000_007;
    let text = "end_time_unix_nano:>now-1m end_time_unix_nano:<=now";
    let parsed = parse_query(text, &ParseContext::at(now)).unwrap();
    assert_eq!(parsed.to_string(), text);
    let ends_within = |min: i64, max: i64| {
        let range = Predicate::Int {
            min: min.into(),
            max: max.into(),
        };
        SpanFilter::Test(Column::Field(SpanField::End), range)
    };
    assert_eq!(
        split_filter(&parsed.filter).pushed,
        ends_within(now - 60_000_000_000 + 1, i64::MAX).and(ends_within(i64::MIN, now))
    );
    // In other fields, the word is still a string.
    let by_name = |now| parse_query("name:>now", &ParseContext::at(now)).unwrap();
    assert_eq!(by_name(now), by_name(0));
}

#[test]
fn top_level_time_filters_determine_the_range() {
    let range =
        split_filter(&query("_time:[1970-01-01T00:00:10Z, 1970-01-01T00:00:20Z] _time:>1970-01-01T00:00:15Z").filter)
            .range;
    assert_eq!(
        (range.start, range.end),
        (UnixNanos(15_000_000_001), UnixNanos(20_999_999_999))
    );
    let inside = split_filter(&query("name:a or _time:<1970-01-01T00:00:10Z").filter);
    assert_eq!(inside.range, common_model::time::TimeRange::ALL);
    assert!(inside.residual.is_none());
    assert_eq!(
        split_filter(&query("_time:<1960-01-01Z").filter).pushed,
        common_plan::query::SpanFilter::None
    );
}

#[test]
fn limits_and_numeric_sorts_are_pushed_down() {
    let duration = |descending| RowOrder::ByNumber {
        column: Column::Field(SpanField::Duration),
        descending,
    };
    for (text, expected) in [
        ("* | sort by (duration desc) limit 20", (duration(true), Some(20))),
        (
            "* | fields duration | sort by (duration) limit 5 offset 2",
            (duration(false), Some(7)),
        ),
        ("* | last 3 by (duration)", (duration(true), Some(3))),
        ("* | sort by (_time desc) limit 1", (RowOrder::Newest, Some(1))),
        ("* | limit 7", (RowOrder::Any, Some(7))),
        ("* | math duration / 2 as half | limit 7", (RowOrder::Any, Some(7))),
        (
            "* | math 1 as duration | sort by (duration) limit 7",
            (RowOrder::Any, None),
        ),
        ("* | sort by (name) limit 7", (RowOrder::Any, None)),
        ("* | sort by (duration)", (RowOrder::Any, None)),
        ("* | filter name:eq_field(kind) | limit 7", (RowOrder::Any, None)),
        ("* | fields name | filter name:a | limit 7", (RowOrder::Any, None)),
    ] {
        assert_eq!(planned_order(text), expected, "{text}");
    }
}

#[test]
fn only_needed_fields_are_read() {
    let names = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
    for (text, expected) in [
        ("*", None),
        ("* | fields name, kind", names(&["kind", "name"])),
        ("* | delete name", None),
        (
            "* | sort by (duration) limit 3 | fields name",
            names(&["duration", "name"]),
        ),
        ("* | row_any(name) x", names(&["name"])),
        (
            "* | stats by (kind) values(name) if (flags:1) x, count() c",
            names(&["flags", "kind", "name"]),
        ),
        ("* | math duration / 1000 as ms | fields ms", names(&["duration"])),
        ("* | copy name as n | fields n", names(&["name"])),
        ("* | rename name as n | fields n, kind", names(&["kind", "name"])),
        ("* | fields span_attr:*", None),
        ("* | uniq by (kind)", names(&["kind"])),
    ] {
        assert_eq!(needed_field_names(text), expected, "{text}");
    }
    with_plan("* | fields _stream, _time", |planned| {
        let QueryShape::Rows(rows) = planned.plan.shape else {
            panic!("rows")
        };
        let expected = [
            Column::service(),
            Column::Field(SpanField::Name),
            Column::Field(SpanField::Start),
        ];
        assert_eq!(rows.projection, RowProjection::Columns(expected.to_vec()));
    });
}

#[test]
fn statistics_are_aggregates_with_shared_states() {
    with_plan(
        "* | stats by (name, _time:1h) quantile(0.5, duration) a, quantile(0.99, duration) b, avg(duration) c, count() d, rate() e | filter d:>1",
        |planned| {
            let QueryShape::Aggregate(query) = &planned.plan.shape else {
                panic!("an aggregate")
            };
            let kinds: Vec<_> = query.functions.iter().map(|f| f.kind.clone()).collect();
            let quantiles = FunctionKind::Quantile { at: vec![0.5, 0.99] };
            assert_eq!(kinds, [quantiles, FunctionKind::Sum, FunctionKind::Count]);
            assert_eq!(query.by.len(), 2);
            assert_eq!(planned.pipes.len(), 1);
        },
    );
    for text in [
        "* | stats count_uniq(_stream)",
        "* | stats values(name)",
        "* | stats by (name) max(_time, name)",
        "* | stats count() if (name:eq_field(kind))",
        "name:eq_field(kind) | stats count()",
    ] {
        with_plan(text, |planned| {
            assert!(matches!(planned.plan.shape, QueryShape::Rows(_)), "{text}")
        });
    }
}

#[test]
fn a_repeated_field_is_summed_once() {
    with_plan("* | stats sum(duration, duration) s", |planned| {
        let QueryShape::Aggregate(query) = &planned.plan.shape else {
            panic!("an aggregate")
        };
        assert_eq!(query.functions[0].columns.len(), 1);
    });
}

#[test]
fn min_and_max_of_time_use_the_start_column() {
    with_plan("* | stats by (name) max(_time) last", |planned| {
        let (QueryShape::Aggregate(query), PipelineSource::Stats(grouping)) = (&planned.plan.shape, &planned.source)
        else {
            panic!("an aggregate")
        };
        assert_eq!(query.functions[0].columns, [start_time_column()]);
        let mut state = query.functions[0].kind.new_state();
        if let State::Extreme(extreme) = &mut state {
            extreme.update_text(&"1763000000000000001".into());
        }
        let groups = groups_by_name(&[("work", vec![state])]);
        let mut last = String::new();
        let mut streams = StreamNameCache::new(TenantId::default());
        let result = grouping.emit_rows(groups, 1.0, &mut streams, &mut |rows| {
            last = rows.get("last", 0).to_owned();
            Ok::<_, ExecError>(true)
        });
        result.expect("rows");
        assert_eq!(last, "2025-11-13T02:13:20.000000001Z");
    });
}

#[test]
fn a_field_with_many_values_is_for_filters_only() {
    let query = query(r#""event:event_name":x | fields "event:event_name""#);
    let error = plan_query(&query, &query.filter, TenantId::default())
        .err()
        .expect("an error");
    assert!(error.to_string().contains("\"event:event_name:0\""), "{error}");
    let filter = split_filter(&query.filter);
    assert!(matches!(
        filter.pushed,
        common_plan::query::SpanFilter::Test(Column::Event { index: None, .. }, Predicate::Field(_))
    ));
}

#[test]
fn only_the_top_groups_of_a_sort_become_rows() {
    let found = |sort: &str| {
        let text = format!("* | stats by (name) count() n, max(name) m | {sort}");
        with_plan(&text, |planned| {
            let (PipelineSource::Stats(grouping), Some(Pipe::Sort(sort))) = (&planned.source, planned.pipes.first())
            else {
                panic!("{text}: a sort over groups")
            };
            let group = |(name, times): (&'static str, u64)| {
                let mut states = grouping.query.new_states();
                if let [State::Count(count), State::Extreme(extreme)] = states.as_mut_slice() {
                    count.add(times);
                    extreme.update_text(&name.into());
                }
                (name, states)
            };
            let groups = [("b", 9), ("a", 10), ("d", 9), ("c", 9), ("e", 1)].map(group);
            let groups = groups_by_name(&groups);
            let first = grouping.top_groups(groups, sort, 1.0, &common_plan::contract::QueryContext::unlimited());
            let first = first.expect("within the limits");
            let names = (0..first.len()).flat_map(|group| first.key(group));
            names.map(|name| name.text().into_owned()).collect::<String>()
        })
    };
    assert_eq!(found("sort by (n desc) limit 2"), "ba");
    assert_eq!(found("sort by (n) desc limit 1 offset 2"), "bad");
    assert_eq!(found("sort by (n desc, name) limit 3"), "bac");
    assert_eq!(found("sort by (m) limit 1"), "a");
    assert_eq!(found("sort by (name desc) limit 2"), "de");
    assert_eq!(found("sort by (other) limit 2"), "badce");
    assert_eq!(found("sort by (n)"), "badce");
}
