//! The search of a rule, in TraceQL or LogsQL, as conditions that stores judge by themselves.
//!
//! It is stricter than a query: there, a part that can find nothing costs a second try, and here it costs traces.

use crate::logsql::ast::{Filter as RowFilter, Query};
use crate::logsql::fields::{Field, attribute, meant};
use crate::logsql::plan::split;
use crate::logsql::{ParseContext, parse_typed_query, quote_if_needed};
use crate::tempo;
use common::query::Filter;
use common::query::traces::Stage;
use common::time::UnixNanos;

/// Which spans a trace begins with, and what has to hold for them together.
pub(super) type Search = (Filter, Vec<Stage>);

pub(super) fn traceql(text: &str) -> Result<Search, String> {
    tempo::conditions(text).map_err(|error| match parsed(text) {
        Ok(query) if condition(&query).is_ok() => "this is LogsQL: use logsql instead of traceql".to_owned(),
        _ => format!("traceql: {error}"),
    })
}

pub(super) fn logsql(text: &str) -> Result<Search, String> {
    match parsed(text).and_then(|query| condition(&query)) {
        Ok(filter) => Ok((filter, Vec::new())),
        Err(_) if tempo::conditions(text).is_ok() => Err("this is TraceQL: use traceql instead of logsql".to_owned()),
        Err(why) => Err(format!("logsql: {why}")),
    }
}

/// Pipes `filter` right behind the filter become a part of it.
fn parsed(text: &str) -> Result<Query, String> {
    let context = ParseContext::at(UnixNanos::now().0.cast_signed());
    let mut query = parse_typed_query(text, &context).map_err(|error| error.to_string())?;
    query.adapt_to_spans().map_err(|error| error.to_string())?;
    Ok(query)
}

fn condition(query: &Query) -> Result<Filter, String> {
    if !query.options.is_empty() {
        return Err("options are not supported in a rule: put all conditions in its filter".to_owned());
    }
    if let Some(pipe) = query.pipes.first() {
        return Err(format!(
            "a rule selects the spans whose traces are kept, and supports only the filter pipe: remove `| {}`. For conditions on whole \
             traces, such as their span count, use traceql",
            pipe.name()
        ));
    }
    check(&query.filter)?;
    let parts = split(&query.filter);
    match parts.residual {
        None => Ok(parts.pushed),
        Some(rest) => Err(format!(
            "`{rest}` cannot be used in a rule: a rule must compare fields of one span with values, without subqueries. In traceql, {{ \
             … }} && {{ … }} finds traces that have two kinds of spans"
        )),
    }
}

fn check(filter: &RowFilter) -> Result<(), String> {
    match filter {
        RowFilter::And(all) | RowFilter::Or(all) => all.iter().try_for_each(check),
        RowFilter::Not(filter) => check(filter),
        RowFilter::Time(_) | RowFilter::DayRange(_) | RowFilter::WeekRange(_) => {
            Err("a rule applies to the whole of every downsampled partition: remove _time".to_owned())
        }
        RowFilter::Field(name, _) if Field::of(name) == Field::Absent => {
            let field = meant(name).unwrap_or_else(|| attribute(name));
            Err(format!(
                "no span has a field {name:?}; did you mean {}",
                quote_if_needed(&field)
            ))
        }
        RowFilter::Any | RowFilter::Stream(_) | RowFilter::StreamId(_) | RowFilter::Field(..) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_that_filters_is_a_part_of_the_filter() {
        let plain = logsql("status_code:=2 name:=pay duration:>1s").unwrap();
        assert_eq!(
            logsql("status_code:=2 | filter name:=pay | where duration:>1s").unwrap(),
            plain
        );
    }

    #[test]
    fn what_would_be_passed_over_is_refused() {
        for (text, said) in [
            ("_time:1h name:=x", "remove _time"),
            ("name:=x | filter _time:day_range[08:00, 18:00)", "remove _time"),
            ("name:=x | limit 5", "remove `| limit`"),
            ("* | stats by (trace_id) count() n | filter n:>5", "use traceql"),
            ("trace_id:in(* | fields trace_id)", "without subqueries"),
            ("options(global_filter=(name:=x)) *", "options are not supported"),
            ("status_code:=2 OR tier:=gold", "span_attr:tier"),
            ("{ status = error }", "use traceql instead of logsql"),
        ] {
            let why = logsql(text).unwrap_err();
            assert!(why.contains(said), "{text}: {why}");
        }
        assert!(
            traceql("status_code:=2")
                .unwrap_err()
                .contains("use logsql instead of traceql")
        );
    }
}
