//! Table-driven cases for queries and filters: tokens, individual filters, time ranges, and analysis of the query's
//! syntax tree.

use serde_json::value::RawValue;
use vtselect_logsql::ast::{FieldTest, FilterValues, LogsqlFilter, LogsqlQuery};
use vtselect_logsql::parse::tokens;
use vtselect_logsql::pattern::{parse_pattern, parse_template};
use vtselect_logsql::rewrite::{StatsColumns, StatsQueryError};
use vtselect_logsql::value::parse_rfc3339;
use vtselect_logsql::{parse_filter, parse_query};

use super::tables::TableRunners;
use super::{CONTEXT, CaseFields, same_number};
use crate::conformance::CaseOutcome;

pub(super) const TABLES: TableRunners = &[
    ("TestLexer", |args| {
        CaseOutcome::equal(tokens(args.string("s")), args.list("tokensExpected"))
    }),
    ("TestParseAnyCaseFilterPhrase", |args| {
        field_filter(args, "phraseExpected")
    }),
    ("TestParseAnyCaseFilterPrefix", |args| {
        field_filter(args, "prefixExpected")
    }),
    ("TestParseFilterPhrase", |args| field_filter(args, "phraseExpected")),
    ("TestParseFilterPrefix", |args| field_filter(args, "prefixExpected")),
    ("TestParseFilterValueType", |args| {
        field_filter(args, "valueTypeExpected")
    }),
    ("TestParseFilterContainsAll", |args| field_list(args, "valuesExpected")),
    ("TestParseFilterContainsAny", |args| field_list(args, "valuesExpected")),
    ("TestParseFilterIn", |args| field_list(args, "valuesExpected")),
    ("TestParseFilterSequence", |args| field_list(args, "phrasesExpected")),
    ("TestParseFilterStringRange", string_range),
    ("TestParseFilterRegexp", regexp),
    ("TestParseFilterIPv4Range", number_range),
    ("TestParseRangeFilter", number_range),
    ("TestParseTimeDuration", time_duration),
    ("TestParseTimeRange", time_range),
    ("TestParseDayRange", day_range),
    ("TestParseWeekRange", week_range),
    ("TestParsePatternFailure", |args| {
        let parsed = parse_pattern(args.string("patternStr"));
        CaseOutcome::check(parsed.is_err(), || format!("accepted as {parsed:?}"))
    }),
    ("TestParsePatternStepsSuccess", pattern_steps),
    ("TestNewTestStreamFilterSuccess", |args| {
        let printed = stream_filter(args, "s").map(|filter| filter.to_string());
        CaseOutcome::equal(printed.as_deref(), Some(args.string("resultExpected")))
    }),
    ("TestNewTestStreamFilterFailure", |args| {
        let parsed = stream_filter(args, "s");
        CaseOutcome::check(parsed.is_none(), || format!("accepted as {parsed:?}"))
    }),
    ("TestStreamFilterMatchStreamName", |args| {
        match stream_filter(args, "filter") {
            Some(LogsqlFilter::Stream(selector)) => check_bool(selector.matches_name(args.string("streamName")), args),
            other => CaseOutcome::Failed(format!("parsed as {other:?}")),
        }
    }),
    ("TestQueryCanLiveTail", |args| {
        with_query(args, |query| check_bool(query.can_live_tail(), args))
    }),
    ("TestQueryCanReturnLastNResults", |args| {
        with_query(args, |query| check_bool(query.can_return_last_rows(), args))
    }),
    ("TestQueryHasGlobalTimeFilter", |args| {
        with_query(args, |query| check_bool(query.has_time_filter(), args))
    }),
    ("TestQueryGetFilterTimeRange", |args| {
        with_query(args, |query| {
            check_time_range(&query.filter, args, "startExpected", "endExpected")
        })
    }),
    ("TestQueryDropAllPipes", |args| {
        check_rewrite(args, |query| {
            query.drop_pipes();
            Ok(())
        })
    }),
    ("TestQuery_AddExtraFilters", |args| {
        check_rewrite(args, |query| {
            let extra = parse_filter(args.string("extraFilters"), &CONTEXT).map_err(|error| error.to_string())?;
            query.add_filter(&extra);
            Ok(())
        })
    }),
    ("TestQuery_AddTimeFilter", |args| {
        check_rewrite(args, |query| {
            let bound = |text| parse_rfc3339(text).ok_or("a bound was refused");
            query.add_time_filter(bound("2024-12-25T14:56:43Z")?, bound("2025-01-13T12:45:34Z")?);
            Ok(())
        })
    }),
    ("TestQueryGetStatsByFields_Success", |args| {
        with_query(args, |query| check_labels(query.stats_columns(), args))
    }),
    ("TestQueryGetStatsByFields_Failure", |args| {
        check_stats_rejected(args, LogsqlQuery::stats_columns)
    }),
    ("TestQueryGetStatsByFieldsAddGroupingByTime_Success", |args| {
        with_query(args, |mut query| {
            let columns = query.stats_columns_by_step(args.number("step") as i64, 0);
            match check_labels(columns, args) {
                CaseOutcome::Passed => CaseOutcome::equal(query.to_string().as_str(), args.string("qExpected")),
                other => other,
            }
        })
    }),
    ("TestQueryGetStatsByFieldsAddGroupingByTime_Failure", |args| {
        check_stats_rejected(args, |query| query.clone().stats_columns_by_step(86_400_000_000_000, 0))
    }),
];

fn with_query(args: &CaseFields<'_>, check: impl FnOnce(LogsqlQuery) -> CaseOutcome) -> CaseOutcome {
    match parse_query(args.string("qStr"), &CONTEXT) {
        Ok(query) => check(query),
        Err(error) => CaseOutcome::Failed(format!("refused: {}", error.reason())),
    }
}

fn with_filter(filter: &str, check: impl FnOnce(LogsqlFilter) -> CaseOutcome) -> CaseOutcome {
    match parse_filter(filter, &CONTEXT) {
        Ok(filter) => check(filter),
        Err(error) => CaseOutcome::Failed(format!("refused: {}", error.reason())),
    }
}

fn check_bool(found: bool, args: &CaseFields<'_>) -> CaseOutcome {
    CaseOutcome::equal(Some(found), args.get("resultExpected"))
}

/// Applies `change` to a query and checks how it prints afterwards.
fn check_rewrite(args: &CaseFields<'_>, change: impl FnOnce(&mut LogsqlQuery) -> Result<(), String>) -> CaseOutcome {
    with_query(args, |mut query| match change(&mut query) {
        Ok(()) => CaseOutcome::equal(query.to_string().as_str(), args.string("resultExpected")),
        Err(error) => CaseOutcome::Failed(error),
    })
}

fn check_labels(columns: Result<StatsColumns, StatsQueryError>, args: &CaseFields<'_>) -> CaseOutcome {
    match columns {
        Ok(columns) => CaseOutcome::equal(columns.labels, args.list("fieldsExpected")),
        Err(error) => CaseOutcome::Failed(error.to_string()),
    }
}

/// Checks that a query is rejected, either by the parser or because of its structure.
fn check_stats_rejected(
    args: &CaseFields<'_>,
    columns: impl FnOnce(&LogsqlQuery) -> Result<StatsColumns, StatsQueryError>,
) -> CaseOutcome {
    match parse_query(args.string("qStr"), &CONTEXT).map(|query| columns(&query)) {
        Ok(Ok(columns)) => CaseOutcome::Failed(format!("accepted with {columns:?}")),
        _ => CaseOutcome::Passed,
    }
}

/// Checks a field filter with one string argument.
fn field_filter(args: &CaseFields<'_>, expected: &str) -> CaseOutcome {
    let expected = (args.string("fieldNameExpected"), args.string(expected));
    with_filter(args.string("s"), |filter| match &filter {
        LogsqlFilter::Any => CaseOutcome::equal(("", ""), expected),
        LogsqlFilter::Field(
            field,
            FieldTest::Phrase(value)
            | FieldTest::Prefix(value)
            | FieldTest::AnyCasePhrase(value)
            | FieldTest::AnyCasePrefix(value)
            | FieldTest::ValueType(value),
        ) => CaseOutcome::equal((field.as_str(), value.as_str()), expected),
        other => CaseOutcome::Failed(format!("parsed as {other:?}")),
    })
}

/// Checks a field filter with a list of strings. A subquery counts as an empty list, because its values are unknown.
fn field_list(args: &CaseFields<'_>, expected: &str) -> CaseOutcome {
    let expected = (args.string("fieldNameExpected").to_owned(), args.list(expected));
    with_filter(args.string("s"), |filter| match filter {
        LogsqlFilter::Field(field, FieldTest::Sequence(values)) => CaseOutcome::equal((field, values), expected),
        LogsqlFilter::Field(field, FieldTest::In(v) | FieldTest::ContainsAll(v) | FieldTest::ContainsAny(v)) => {
            let values = match v {
                FilterValues::List(values) => values,
                FilterValues::Query(_) => Vec::new(),
            };
            CaseOutcome::equal((field, values), expected)
        }
        other => CaseOutcome::Failed(format!("parsed as {other:?}")),
    })
}

fn string_range(args: &CaseFields<'_>) -> CaseOutcome {
    let expected = (
        args.string("fieldNameExpected"),
        args.string("minValueExpected"),
        Some(args.string("maxValueExpected")),
    );
    with_filter(args.string("s"), |filter| match &filter {
        LogsqlFilter::Field(field, FieldTest::StringRange(range)) => {
            CaseOutcome::equal((field.as_str(), range.min.as_str(), range.max.as_deref()), expected)
        }
        other => CaseOutcome::Failed(format!("parsed as {other:?}")),
    })
}

fn regexp(args: &CaseFields<'_>) -> CaseOutcome {
    with_filter(&format!("re({})", args.string("s")), |filter| match &filter {
        LogsqlFilter::Field(_, FieldTest::Regexp(regexp)) => {
            CaseOutcome::equal(regexp.text(), args.string("reExpected"))
        }
        other => CaseOutcome::Failed(format!("parsed as {other:?}")),
    })
}

fn number_range(args: &CaseFields<'_>) -> CaseOutcome {
    with_filter(args.string("s"), |filter| {
        let (field, min, max) = match &filter {
            LogsqlFilter::Field(field, FieldTest::Range(range)) => (field, range.min, range.max),
            LogsqlFilter::Field(field, FieldTest::Ipv4Range(range)) => (field, range.min.into(), range.max.into()),
            other => return CaseOutcome::Failed(format!("parsed as {other:?}")),
        };
        let expected = (
            args.string("fieldNameExpected"),
            args.number("minValueExpected"),
            args.number("maxValueExpected"),
        );
        CaseOutcome::equal((field.as_str(), min, max), expected)
    })
}

fn time_duration(args: &CaseFields<'_>) -> CaseOutcome {
    with_filter(&format!("_time:{}", args.string("s")), |filter| {
        let range = filter.time_range();
        same_number(range.end.abs_diff(range.start) as f64, args.number("durationExpected"))
    })
}

fn time_range(args: &CaseFields<'_>) -> CaseOutcome {
    let filter = args.string("s");
    if filter.starts_with('<') && filter.contains("offset") && args.number("minTimestampExpected") > 0.0 {
        return CaseOutcome::Skipped(
            "the expected start is an overflow of the reference; here it stays unbounded".to_owned(),
        );
    }
    with_filter(&format!("_time:{filter}"), |filter| {
        check_time_range(&filter, args, "minTimestampExpected", "maxTimestampExpected")
    })
}

fn check_time_range(filter: &LogsqlFilter, args: &CaseFields<'_>, start: &str, end: &str) -> CaseOutcome {
    let range = filter.time_range();
    CaseOutcome::equal(
        (range.start as f64, range.end as f64),
        (args.number(start), args.number(end)),
    )
}

fn day_range(args: &CaseFields<'_>) -> CaseOutcome {
    with_filter(
        &format!("_time:day_range{}", args.string("s")),
        |filter| match &filter {
            LogsqlFilter::DayRange(range) => {
                let expected = ["startExpected", "endExpected", "offsetExpected"].map(|key| args.number(key));
                CaseOutcome::equal([range.start, range.end, range.offset].map(|ns| ns as f64), expected)
            }
            other => CaseOutcome::Failed(format!("parsed as {other:?}")),
        },
    )
}

fn week_range(args: &CaseFields<'_>) -> CaseOutcome {
    let day = |key| {
        [
            "Sunday",
            "Monday",
            "Tuesday",
            "Wednesday",
            "Thursday",
            "Friday",
            "Saturday",
        ]
        .iter()
        .position(|d| *d == args.string(key))
    };
    with_filter(
        &format!("_time:week_range{}", args.string("s")),
        |filter| match &filter {
            LogsqlFilter::WeekRange(range) => {
                let found = (
                    usize::try_from(range.start).ok(),
                    usize::try_from(range.end).ok(),
                    range.offset as f64,
                );
                CaseOutcome::equal(
                    found,
                    (
                        day("startDayExpected"),
                        day("endDayExpected"),
                        args.number("offsetExpected"),
                    ),
                )
            }
            other => CaseOutcome::Failed(format!("parsed as {other:?}")),
        },
    )
}

/// The data only has empty lists of steps, so the format of a non-empty list is unknown.
fn pattern_steps(args: &CaseFields<'_>) -> CaseOutcome {
    let expected = args.get("stepsExpected").map(|steps: Vec<&RawValue>| steps.len());
    match (parse_template(args.string("s")), expected) {
        (Ok(steps), Some(expected)) => CaseOutcome::equal(steps.len(), expected),
        (Err(error), _) => CaseOutcome::Failed(error.to_string()),
        (Ok(_), None) => CaseOutcome::Skipped("steps in a form that is not known".to_owned()),
    }
}

fn stream_filter(args: &CaseFields<'_>, key: &str) -> Option<LogsqlFilter> {
    parse_filter(args.string(key), &CONTEXT)
        .ok()
        .filter(|filter| matches!(filter, LogsqlFilter::Stream(_)))
}
