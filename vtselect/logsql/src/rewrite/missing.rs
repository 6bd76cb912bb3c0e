//! Makes the stats functions that select a single value ignore rows without a value.

use crate::ast::pipes::StatsCall;
use crate::ast::{FieldPattern, FieldTest, FilterValues, LogsqlFilter, LogsqlQuery, Pipe, StatsFunc};

/// Fields that every span has.
const ALWAYS_PRESENT_FIELDS: [&str; 9] = [
    "_msg",
    "_stream",
    "_stream_id",
    "_time",
    "duration",
    "end_time_unix_nano",
    "span_id",
    "start_time_unix_nano",
    "trace_id",
];

/// How a missing value and an empty string appear in a row.
const NO_VALUE: [&str; 2] = ["", "-"];

impl LogsqlQuery {
    /// Makes `min`, `max`, `median` and `quantile` of one field skip rows that have no value for it. By default they
    /// treat a missing value as the smallest, so a single row without the attribute would hide the result.
    pub(super) fn skip_missing_values(&mut self) {
        self.for_each_query(&mut |query| {
            for pipe in &mut query.pipes {
                if let Pipe::Stats(stats) = pipe {
                    stats.calls.iter_mut().for_each(add_has_value_condition);
                }
            }
        });
    }
}

fn add_has_value_condition(call: &mut StatsCall) {
    let fields = match &call.func {
        StatsFunc::Min(f) | StatsFunc::Max(f) | StatsFunc::Median(f) => &f.fields,
        StatsFunc::Quantile(f) => &f.fields,
        _ => return,
    };
    let [field] = fields.as_slice() else { return };
    if field.prefix().is_some() || ALWAYS_PRESENT_FIELDS.contains(&field.as_str()) {
        return;
    }
    let has_value = has_value_filter(field);
    call.condition = Some(match call.condition.take() {
        Some(condition) => LogsqlFilter::and(vec![condition, has_value]),
        None => has_value,
    });
}

fn has_value_filter(field: &FieldPattern) -> LogsqlFilter {
    let none = FilterValues::List(NO_VALUE.map(str::to_owned).into());
    LogsqlFilter::Field(field.as_str().to_owned(), FieldTest::In(none)).negate()
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn only_functions_of_one_field_get_a_condition() {
        let query = "* | stats min(a) x, median(b) if (c) y, max(duration), quantile(0.9, a, b), min(a*), sum(a)";
        let mut query = parse_query(query, &ParseContext::at(0)).expect("valid");
        query.skip_missing_values();
        assert_eq!(
            query.to_string(),
            "* | stats min(a) if (!a:in(\"\",\"-\")) as x, median(b) if (c !b:in(\"\",\"-\")) as y, \
             max(duration) as \"max(duration)\", quantile(0.9, a, b) as \"quantile(0.9, a, b)\", \
             min(a*) as \"min(a*)\", sum(a) as \"sum(a)\""
        );
    }
}
