//! Extends a query with the parts that a request adds: a time range, extra filters, and the pipe that counts hits.

use crate::ast::pipes::{StatsCall, StatsGroupBy, StatsPipe};
use crate::ast::{LogsqlFilter, LogsqlQuery, Pipe, StatsFunc, TimeFilter, stats};
use crate::value::{LogsqlTimeRange, format_duration, format_rfc3339, parse_rfc3339, parse_time};

impl TimeFilter {
    /// Creates `_time:[start, end]` from Unix nanoseconds. The end covers the whole unit of its text, so a whole second
    /// extends to its last nanosecond.
    pub fn between(start: i64, end: i64) -> Self {
        let start_text = format_rfc3339(start);
        let end_text = format_rfc3339(end);
        // If the text would not parse in a query, as for a year before 1677, the exact timestamp is used.
        let covered = parse_rfc3339(&end_text).and_then(|_| parse_time(&end_text, 0, 0));
        let end = covered.map_or(end, |time| time.last_ns);
        Self {
            range: LogsqlTimeRange { start, end },
            text: format!("[{start_text},{end_text}]"),
        }
    }

    /// Creates exactly `_time:[start, end)` from Unix nanoseconds. An `end` of `i64::MAX` means unbounded.
    pub fn half_open(start: i64, end: i64) -> Self {
        let last = match end {
            i64::MAX => i64::MAX,
            end => end.saturating_sub(1),
        };
        Self {
            range: LogsqlTimeRange { start, end: last },
            text: format!("[{},{})", format_rfc3339(start), format_rfc3339(end)),
        }
    }
}

impl LogsqlQuery {
    /// Adds a time filter to this query and all its subqueries, except those with `ignore_global_time_filter`. The end
    /// covers its whole unit.
    pub fn add_time_filter(&mut self, start: i64, end: i64) {
        self.add_time(TimeFilter::between(start, end));
    }

    /// Like [`Self::add_time_filter`], but `end` is exclusive.
    pub fn add_half_open_time_filter(&mut self, start: i64, end: i64) {
        self.add_time(TimeFilter::half_open(start, end));
    }

    fn add_time(&mut self, filter: TimeFilter) {
        let filter = LogsqlFilter::Time(filter);
        self.for_each_query(&mut |query| {
            if query.options.ignore_global_time_filter != Some(true) {
                query.prepend(filter.clone());
            }
        });
    }

    /// Adds a filter to this query and all its subqueries.
    pub fn add_filter(&mut self, filter: &LogsqlFilter) {
        self.for_each_query(&mut |query| query.prepend(filter.clone()));
    }

    fn prepend(&mut self, filter: LogsqlFilter) {
        let original = std::mem::replace(&mut self.filter, LogsqlFilter::Any);
        self.filter = LogsqlFilter::and(vec![filter, original]);
    }

    /// Appends a pipe that counts rows per time step and per value of `fields`, and returns the name of the count:
    /// `stats by (_time:step offset o, fields) count() as hits`. `step` and `offset` are in nanoseconds.
    pub fn add_hits_pipe(&mut self, step: i64, offset: i64, fields: &[String]) -> String {
        let offset = (offset != 0).then(|| format_duration(offset));
        let time = StatsGroupBy::bucketed("_time", &format_duration(step), offset.as_deref())
            .unwrap_or_else(|| StatsGroupBy::field("_time"));
        let by: Vec<_> = [time]
            .into_iter()
            .chain(fields.iter().map(StatsGroupBy::field))
            .collect();
        let mut count_field = "hits".to_owned();
        while fields.contains(&count_field) {
            count_field.push('s');
        }
        let count = StatsFunc::Count(stats::FieldListArgs::all());
        let calls = vec![StatsCall {
            func: count,
            condition: None,
            result: count_field.clone(),
        }];
        self.pipes.push(Pipe::Stats(StatsPipe { by, calls }));
        count_field
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParseContext, parse_filter, parse_query};

    const SECOND: i64 = 1_000_000_000;

    fn query(s: &str) -> LogsqlQuery {
        parse_query(s, &ParseContext::at(0)).expect(s)
    }

    #[test]
    fn the_end_covers_the_unit_of_its_text() {
        let end = |ns| TimeFilter::between(0, ns).range.end;
        assert_eq!(end(5 * SECOND), 6 * SECOND - 1);
        assert_eq!(end(5 * SECOND + 123_000_000), 5 * SECOND + 123_999_999);
        assert_eq!(end(5 * SECOND + 120_000_000), 5 * SECOND + 120_000_000);
        assert_eq!(end(i64::MAX), i64::MAX);
        assert_eq!(
            TimeFilter::between(i64::MIN, i64::MIN).range,
            LogsqlTimeRange {
                start: i64::MIN,
                end: i64::MIN
            }
        );
    }

    #[test]
    fn half_open_filter_excludes_its_end() {
        let end = |ns| TimeFilter::half_open(0, ns).range.end;
        assert_eq!((end(5 * SECOND), end(1), end(i64::MAX)), (5 * SECOND - 1, 0, i64::MAX));
        let mut query = query("a");
        query.add_half_open_time_filter(0, SECOND);
        assert_eq!(query.to_string(), "_time:[1970-01-01T00:00:00Z,1970-01-01T00:00:01Z) a");
        let again = parse_query(&query.to_string(), &ParseContext::at(0)).expect("canonical");
        assert_eq!(again, query);
    }

    #[test]
    fn time_filters_are_added_to_subqueries_unless_ignored() {
        let mut query = query("a:in(b | keep a) | union (options(ignore_global_time_filter=1) c)");
        query.add_time_filter(0, 1);
        let time = "_time:[1970-01-01T00:00:00Z,1970-01-01T00:00:00.000000001Z]";
        let expected = format!("{time} a:in({time} b | fields a) | union (options(ignore_global_time_filter=true) c)");
        assert_eq!(query.to_string(), expected);
        assert!(query.has_time_filter());
    }

    #[test]
    fn a_filter_with_a_subquery_is_added_once_per_query() {
        let mut query = query("a | join by (x) (b)");
        let extra = parse_filter("t:in(c | keep t)", &ParseContext::at(0)).expect("a filter");
        query.add_filter(&extra);
        assert_eq!(
            query.to_string(),
            "t:in(c | fields t) a | join by (x) (t:in(c | fields t) b)"
        );
    }

    #[test]
    fn hits_are_counted_by_time_and_fields() {
        let mut query = query("a | stats count()");
        query.drop_pipes();
        let count_field = query.add_hits_pipe(3_600 * SECOND, -SECOND, &["x:y".to_owned()]);
        assert_eq!(count_field, "hits");
        assert_eq!(
            query.to_string(),
            "a | stats by (_time:1h offset -1s, \"x:y\") count(*) as hits"
        );
        let again = parse_query(&query.to_string(), &ParseContext::at(0)).expect("canonical");
        assert_eq!(again, query);
    }
}
