//! The `time_offset` option, which runs a query at an earlier time, for example to compare with yesterday.

use super::needed_fields;
use crate::ast::pipes::TimeAddPipe;
use crate::ast::{LogsqlFilter, LogsqlQuery, Pipe};
use crate::fields::TIME;

/// Rewrites a query with `time_offset` so that it reads earlier rows and shifts their times into the requested range.
/// Returns `None` if the option is not set.
pub fn apply_time_offset(query: &LogsqlQuery) -> Option<LogsqlQuery> {
    let (offset, text) = query.options.time_offset.clone()?;
    let mut shifted = query.clone();
    shifted.options.time_offset = None;
    shift_time_filters(&mut shifted.filter, offset);
    // Omit the pipe where possible, so that the first pipe can still be pushed down.
    if needed_fields(&query.pipes).contains(TIME) {
        shifted
            .pipes
            .insert(0, Pipe::TimeAdd(TimeAddPipe::new(offset, text, TIME)));
    }
    Some(shifted)
}

fn shift_time_filters(filter: &mut LogsqlFilter, offset: i64) {
    match filter {
        LogsqlFilter::And(filters) | LogsqlFilter::Or(filters) => {
            filters.iter_mut().for_each(|filter| shift_time_filters(filter, offset));
        }
        LogsqlFilter::Not(filter) => shift_time_filters(filter, offset),
        LogsqlFilter::Time(time) => {
            // Unbounded ends stay unbounded.
            let earlier = time.range.shifted_back(offset);
            if time.range.start != i64::MIN {
                time.range.start = earlier.start;
            }
            if time.range.end != i64::MAX {
                time.range.end = earlier.end;
            }
        }
        LogsqlFilter::DayRange(range) => range.offset = range.offset.saturating_add(offset),
        LogsqlFilter::WeekRange(range) => range.advance_clock(offset),
        LogsqlFilter::Any | LogsqlFilter::Stream(_) | LogsqlFilter::StreamId(_) | LogsqlFilter::Field(..) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParseContext, parse_query};

    const HOUR: i64 = 3_600_000_000_000;

    fn shifted(text: &str) -> Option<LogsqlQuery> {
        apply_time_offset(&parse_query(text, &ParseContext::at(30 * HOUR)).expect(text))
    }

    #[test]
    fn earlier_rows_are_shifted_into_the_requested_range() {
        let query = shifted("options(time_offset=1d) _time:2h name:a | stats by (_time:1h) count() n").expect("moved");
        let range = query.filter.time_range();
        assert_eq!((range.start, range.end), (4 * HOUR, 6 * HOUR));
        assert_eq!(query.pipes.first().map(Pipe::to_string).as_deref(), Some("time_add 1d"));
        let open = shifted("options(time_offset=1d) _time:>=1970-01-02Z").expect("moved");
        assert_eq!(
            (open.filter.time_range().start, open.filter.time_range().end),
            (0, i64::MAX)
        );
    }

    /// Evaluates a day range or week range filter at `time`.
    fn matches(filter: &LogsqlFilter, time: i64) -> bool {
        match filter {
            LogsqlFilter::DayRange(range) => range.contains(time),
            LogsqlFilter::WeekRange(range) => range.contains(time),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn day_and_week_ranges_apply_to_the_shifted_times() {
        for filter in [
            "day_range[08:00, 18:00)",
            "day_range[22:00, 06:00) offset 2h",
            "week_range[Mon, Fri]",
            "week_range(Fri, Mon] offset -8h",
            "week_range[Sat, Sun) offset 2d",
            "week_range(Mon, Tue)",
            "week_range(Sat, Sun)",
        ] {
            let original = parse_query(&format!("_time:{filter}"), &ParseContext::at(0)).expect(filter);
            for offset in [1, 5, 24, 31, 24 * 7, 24 * 10 + 3] {
                let moved = shifted(&format!("options(time_offset={offset}h) _time:{filter}")).expect("moved");
                for time in (0..14 * 24).map(|hour| hour * HOUR) {
                    let expected = matches(&original.filter, time + offset * HOUR);
                    assert_eq!(matches(&moved.filter, time), expected, "{filter} {offset}h {time}");
                }
            }
        }
    }

    #[test]
    fn no_pipe_is_added_if_the_time_is_not_needed() {
        let query = shifted("options(time_offset=1d) _time:2h | stats by (name) count() n").expect("moved");
        assert_eq!(query.pipes.len(), 1);
        assert_eq!(shifted("_time:2h | stats count() n"), None);
    }
}
