//! Determines the time range of a query.

use crate::ast::{LogsqlFilter, LogsqlQuery, TimeFilter};
use crate::value::{LogsqlTimeRange, parse_duration};

impl LogsqlFilter {
    /// Returns the range outside which no row can match, based on the top-level `_time` filters. It may be empty.
    pub fn time_range(&self) -> LogsqlTimeRange {
        match self {
            Self::Time(time) => time.range,
            Self::And(filters) => {
                let times = filters.iter().filter_map(|filter| match filter {
                    Self::Time(time) => Some(time.range),
                    _ => None,
                });
                times.fold(LogsqlTimeRange::ALL, LogsqlTimeRange::intersect)
            }
            _ => LogsqlTimeRange::ALL,
        }
    }
}

impl LogsqlQuery {
    /// Returns the range outside which no row can match.
    pub fn time_range(&self) -> LogsqlTimeRange {
        self.filter.time_range()
    }

    /// True if the query's own filter bounds its time range on both sides.
    pub fn has_time_filter(&self) -> bool {
        self.time_range().is_bounded()
    }

    /// Excludes the start of relative ranges such as `_time:5m`, so that an alerting rule whose lookback equals its
    /// evaluation interval sees each row exactly once.
    pub(super) fn exclude_relative_range_starts(&mut self) {
        self.for_each_query(&mut |query| exclude_relative_start(&mut query.filter));
    }
}

fn exclude_relative_start(filter: &mut LogsqlFilter) {
    match filter {
        LogsqlFilter::And(filters) | LogsqlFilter::Or(filters) => filters.iter_mut().for_each(exclude_relative_start),
        LogsqlFilter::Not(filter) => exclude_relative_start(filter),
        LogsqlFilter::Time(time) if is_relative(time) => time.range.start = time.range.start.saturating_add(1),
        _ => {}
    }
}

/// True for `5m` and `5m offset 1h`.
fn is_relative(time: &TimeFilter) -> bool {
    let range = time.text.split(' ').next();
    range.is_some_and(|range| parse_duration(range).is_some())
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn consecutive_evaluations_neither_overlap_nor_leave_gaps() {
        let range = |filter: &str, eval_time: i64| {
            let mut query = parse_query(filter, &ParseContext::at(eval_time - 1)).expect(filter);
            query.exclude_relative_range_starts();
            query.time_range()
        };
        for filter in ["_time:5s", "a _time:5s offset 1h"] {
            let [earlier, later] = [50, 55].map(|second| range(filter, second * 1_000_000_000));
            assert_eq!((earlier.end + 1, later.length()), (later.start, Some(5_000_000_000)));
        }
        let absolute = "_time:[1970-01-01T00:00:01Z, 1970-01-01T00:00:02Z)";
        assert_eq!(range(absolute, 9).start, 1_000_000_000);
    }
}
