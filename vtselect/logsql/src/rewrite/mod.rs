//! Analyses and rewrites that need only the AST and field names: the time range, filters added by a request, the
//! interpretation of values, and the result columns of a stats query.
//!
//! All of them are pure and independent of query execution.

mod add_filters;
mod bucket_offsets;
mod missing;
mod sort_fields;
mod stats_query;
mod status_presence;
mod time_range;
mod typed_values;

pub use stats_query::{StatsColumns, StatsQueryError};
pub use status_presence::StatusPresenceTest;
pub use typed_values::InvalidComparison;

use super::ast::pipes::AddedRows;
use super::ast::{LogsqlQuery, Pipe};
use super::parse::{ParseContext, correct_typos};
use crate::fields::TIME;

/// Returns the correction of a mistyped span query, if it is unambiguous and valid.
pub fn corrected_query(text: &str, context: &ParseContext) -> Option<String> {
    let (correction, mut query) = correct_typos(text, context)?;
    query.adapt_to_spans().is_ok().then_some(correction)
}

impl LogsqlQuery {
    /// True if the query reads current rows and can emit each row as soon as it arrives.
    pub fn can_live_tail(&self) -> bool {
        self.options.time_offset.is_none() && self.pipes.iter().all(|pipe| pipe.can_live_tail())
    }

    /// True if the newest rows of the result are derived from the newest rows that match the filter.
    pub fn can_return_last_rows(&self) -> bool {
        self.pipes.iter().all(|pipe| pipe.can_return_last_rows())
    }

    /// Adapts a query over spans to what users expect, where plain LogsQL differs: missing values, time zones and the
    /// spelling of values. Fails if a comparison makes no sense. The query is completely adapted even then.
    pub fn adapt_to_spans(&mut self) -> Result<(), InvalidComparison> {
        self.skip_missing_values();
        self.treat_offsets_as_time_zones();
        self.name_sort_fields();
        self.exclude_relative_range_starts();
        self.normalize_field_values()
    }

    /// Drops the first pipe whose output rows no longer correspond to matching rows with their times, and all later
    /// pipes. Examples are `stats`, and `sort`, `limit` and `fields` without `_time`, which only affect what is shown. The
    /// remaining rows can be counted by time.
    pub fn retain_row_preserving_pipes(&mut self) {
        let first_dropped = self.pipes.iter_mut().position(|pipe| !make_row_preserving(pipe));
        self.pipes.truncate(first_dropped.unwrap_or(self.pipes.len()));
    }

    /// Drops all pipes.
    pub fn drop_pipes(&mut self) {
        self.pipes.clear();
    }
}

/// True if the pipe preserves rows and their times. The subquery of a `union` is cut so that it does.
fn make_row_preserving(pipe: &mut Pipe) -> bool {
    match pipe {
        Pipe::Union(union) => {
            if let AddedRows::Query(query) = &mut union.rows {
                query.retain_row_preserving_pipes();
            }
            true
        }
        Pipe::Join(_) => true,
        pipe => pipe.can_return_last_rows(),
    }
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn row_preserving_pipes_are_kept() {
        for (given, kept) in [
            (
                "a | math b / 2 as c | filter c:>2 | stats count()",
                "a | math (b / 2) as c | filter c:>2",
            ),
            ("a | filter c | limit 5 | filter d", "a c"),
            ("a | sort by (b) | filter c", "a"),
            ("a | sort by (b) limit 3 | len(c) d", "a"),
            ("a | fields b | filter b:c", "a"),
            ("a | fields b, _time | delete b", "a | fields b, _time | delete b"),
            ("a | delete _time | len(c) d", "a"),
            (
                "a | union (b | stats count()) | len(c) d",
                "a | union (b) | len(c) as d",
            ),
            (
                "a | join by (x) (b | stats by (x) count() n)",
                "a | join by (x) (b | stats by (x) count(*) as n)",
            ),
            ("a | set_stream_fields b", "a | set_stream_fields b"),
            ("a | time_add 1h", "a | time_add 1h"),
        ] {
            let mut query = parse_query(given, &ParseContext::at(0)).expect(given);
            query.retain_row_preserving_pipes();
            assert_eq!(query.to_string(), kept, "{given}");
        }
    }
}
