//! Replaces the subqueries of a filter with their results, so that the filter is self-contained and can be evaluated
//! here or on a storage node.

use crate::ast::{FieldTest, FilterValues, LogStreamId, LogsqlFilter, StreamIdFilter, ValueSubquery};
use crate::exec::ExecError;

/// Returns the filter with each subquery replaced by its values. `run` executes a subquery and returns the distinct
/// values of its field.
pub fn resolve_subqueries(
    filter: &LogsqlFilter,
    run: &mut dyn FnMut(&ValueSubquery) -> Result<Vec<String>, ExecError>,
) -> Result<LogsqlFilter, ExecError> {
    Ok(match filter {
        LogsqlFilter::And(filters) => LogsqlFilter::And(resolve_all(filters, run)?),
        LogsqlFilter::Or(filters) => LogsqlFilter::Or(resolve_all(filters, run)?),
        LogsqlFilter::Not(filter) => LogsqlFilter::Not(Box::new(resolve_subqueries(filter, run)?)),
        LogsqlFilter::Field(field, test) => LogsqlFilter::Field(field.clone(), resolve_field_test(test, run)?),
        LogsqlFilter::StreamId(StreamIdFilter::Query(subquery)) => {
            // Values that are not valid ids cannot match any stream.
            let ids = run(subquery)?.iter().filter_map(|id| LogStreamId::parse(id)).collect();
            LogsqlFilter::StreamId(StreamIdFilter::List(ids))
        }
        other => other.clone(),
    })
}

fn resolve_all(
    filters: &[LogsqlFilter],
    run: &mut dyn FnMut(&ValueSubquery) -> Result<Vec<String>, ExecError>,
) -> Result<Vec<LogsqlFilter>, ExecError> {
    filters.iter().map(|filter| resolve_subqueries(filter, run)).collect()
}

fn resolve_field_test(
    test: &FieldTest,
    run: &mut dyn FnMut(&ValueSubquery) -> Result<Vec<String>, ExecError>,
) -> Result<FieldTest, ExecError> {
    let mut list = |subquery: &ValueSubquery| run(subquery).map(FilterValues::List);
    Ok(match test {
        FieldTest::In(FilterValues::Query(subquery)) => FieldTest::In(list(subquery)?),
        FieldTest::ContainsAll(FilterValues::Query(subquery)) => FieldTest::ContainsAll(list(subquery)?),
        FieldTest::ContainsAny(FilterValues::Query(subquery)) => FieldTest::ContainsAny(list(subquery)?),
        other => other.clone(),
    })
}
