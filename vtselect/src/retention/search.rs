//! Compiles the TraceQL or LogsQL search of a rule to conditions that stores can evaluate on their own.
//!
//! This is stricter than for a query. A condition that can never match only costs a retry in a query, but loses traces
//! in a rule.

use super::RetentionApiError;
use crate::tempo;
use common_model::time::UnixNanos;
use common_plan::query::SpanFilter;
use common_plan::query::traces::SpanSetStage;
use vtselect_logsql::ast::{FieldTest, LogsqlFilter, LogsqlQuery};
use vtselect_logsql::fields::{LogsqlField, guess_attribute_field, is_span_field_prefix, suggest_field};
use vtselect_logsql::plan::split_filter;
use vtselect_logsql::rewrite::{InvalidComparison, StatusPresenceTest};
use vtselect_logsql::{LogsqlParseError, ParseContext, parse_user_query, quote_if_needed};

/// The filter that selects the initial spans of a trace, and the stages that they must pass as a set.
pub(super) type RuleSearch = (SpanFilter, Vec<SpanSetStage>);

/// The reason why a query cannot be the search of a rule.
#[derive(Debug, thiserror::Error)]
pub(super) enum RuleSearchError {
    #[error("this is LogsQL: use logsql instead of traceql")]
    LogsqlAsTraceQl,
    #[error("this is TraceQL: use traceql instead of logsql")]
    TraceQlAsLogsql,
    #[error("traceql: {0}")]
    TraceQl(RetentionApiError),
    #[error("logsql: {0}")]
    Logsql(#[from] LogsqlParseError),
    #[error("logsql: {0}")]
    Comparison(#[from] InvalidComparison),
    #[error("logsql: {0}")]
    StatusPresence(#[from] StatusPresenceTest),
    #[error("logsql: options are not supported in a rule: put all conditions in its filter")]
    Options,
    #[error(
        "logsql: a rule selects the spans whose traces are kept, and supports only the filter pipe: remove `| {0}`. For conditions on whole \
             traces, such as their span count, use traceql"
    )]
    Pipe(String),
    #[error(
        "logsql: `{0}` cannot be used in a rule: a rule must compare fields of one span with values, without subqueries. In traceql, {{ \
             … }} && {{ … }} finds traces that have two kinds of spans"
    )]
    UnsupportedFilter(String),
    #[error("logsql: a rule applies to the whole of every downsampled partition: remove _time")]
    TimeFilter,
    #[error("logsql: no span has a field {name:?}; did you mean {suggestion}")]
    UnknownField { name: String, suggestion: String },
}

pub(super) fn compile_traceql(text: &str) -> Result<RuleSearch, RuleSearchError> {
    tempo::compile_search(text).map_err(|error| match parse_logsql(text) {
        Ok(query) if to_span_filter(&query).is_ok() => RuleSearchError::LogsqlAsTraceQl,
        _ => RuleSearchError::TraceQl(error),
    })
}

pub(super) fn compile_logsql(text: &str) -> Result<RuleSearch, RuleSearchError> {
    match parse_logsql(text).and_then(|query| to_span_filter(&query)) {
        Ok(filter) => Ok((filter, Vec::new())),
        Err(_) if tempo::compile_search(text).is_ok() => Err(RuleSearchError::TraceQlAsLogsql),
        Err(error) => Err(error),
    }
}

/// Parses a LogsQL query. `filter` pipes that directly follow the filter are merged into it.
fn parse_logsql(text: &str) -> Result<LogsqlQuery, RuleSearchError> {
    let context = ParseContext::at(UnixNanos::now().0.cast_signed());
    let mut query = parse_user_query(text, &context)?;
    query.adapt_to_spans()?;
    query.reject_status_presence_tests()?;
    Ok(query)
}

fn to_span_filter(query: &LogsqlQuery) -> Result<SpanFilter, RuleSearchError> {
    if !query.options.is_empty() {
        return Err(RuleSearchError::Options);
    }
    if let Some(pipe) = query.pipes.first() {
        return Err(RuleSearchError::Pipe(pipe.name().to_owned()));
    }
    validate_filter(&query.filter)?;
    let parts = split_filter(&query.filter);
    match parts.residual {
        None => Ok(parts.pushed),
        Some(rest) => Err(RuleSearchError::UnsupportedFilter(rest.to_string())),
    }
}

fn validate_filter(filter: &LogsqlFilter) -> Result<(), RuleSearchError> {
    match filter {
        LogsqlFilter::And(all) | LogsqlFilter::Or(all) => all.iter().try_for_each(validate_filter),
        LogsqlFilter::Not(filter) => validate_filter(filter),
        LogsqlFilter::Time(_) | LogsqlFilter::DayRange(_) | LogsqlFilter::WeekRange(_) => {
            Err(RuleSearchError::TimeFilter)
        }
        LogsqlFilter::Field(_, FieldTest::Range(range)) if range.is_relative_time() => Err(RuleSearchError::TimeFilter),
        LogsqlFilter::Field(name, _) if name.strip_suffix('*').is_some_and(is_span_field_prefix) => Ok(()),
        LogsqlFilter::Field(name, _) if LogsqlField::resolve(name) == LogsqlField::Absent => {
            let field = suggest_field(name).unwrap_or_else(|| guess_attribute_field(name));
            Err(RuleSearchError::UnknownField {
                name: name.to_string(),
                suggestion: quote_if_needed(&field).to_string(),
            })
        }
        LogsqlFilter::Any | LogsqlFilter::Stream(_) | LogsqlFilter::StreamId(_) | LogsqlFilter::Field(..) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_pipes_are_merged_into_the_filter() {
        let plain = compile_logsql("status_code:=2 name:=pay duration:>1s").unwrap();
        assert_eq!(
            compile_logsql("status_code:=2 | filter name:=pay | where duration:>1s").unwrap(),
            plain
        );
    }

    #[test]
    fn a_rule_may_search_several_fields() {
        for text in ["*:gold", r#""span_attr:tier*":gold"#] {
            assert!(compile_logsql(text).unwrap().0.searches_fields(), "{text}");
        }
        assert!(compile_logsql("tier*:gold").is_err());
    }

    #[test]
    fn constructs_that_would_be_ignored_are_rejected() {
        for (text, expected) in [
            ("_time:1h name:=x", "remove _time"),
            ("name:=x | filter _time:day_range[08:00, 18:00)", "remove _time"),
            ("end_time_unix_nano:>now-1h", "remove _time"),
            ("name:=x | limit 5", "remove `| limit`"),
            ("* | stats by (trace_id) count() n | filter n:>5", "use traceql"),
            ("trace_id:in(* | fields trace_id)", "without subqueries"),
            ("options(global_filter=(name:=x)) *", "options are not supported"),
            ("status_code:=2 OR tier:=gold", "span_attr:tier"),
            (r#"status_code:"" name:=x"#, "status_code:=unset"),
            ("!name:in(x, *)", "matches everything"),
            ("{ status = error }", "use traceql instead of logsql"),
        ] {
            let reason = compile_logsql(text).unwrap_err().to_string();
            assert!(reason.contains(expected), "{text}: {reason}");
        }
        assert!(
            compile_traceql("status_code:=2")
                .unwrap_err()
                .to_string()
                .contains("use logsql instead of traceql")
        );
    }
}
