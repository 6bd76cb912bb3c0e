//! Decisions about a query that need only its tree and the names of fields: the time range, filters added by a request, how
//! values are meant, and what a statistics query returns.
//!
//! All are pure; none knows how a query is executed.

mod add_filters;
mod missing;
mod stats_query;
mod time_range;
mod time_zones;
mod typed_values;

pub use stats_query::{StatsColumns, StatsQueryError};
pub use typed_values::WrongValue;

use super::ast::{FieldPattern, Pipe, Query};
use super::parse::{ParseContext, without_typos};

const TIME: &str = "_time";

/// What a person meant by a mistyped query over spans, if that is clear and would be accepted.
pub fn corrected_query(text: &str, context: &ParseContext) -> Option<String> {
    let (meant, mut query) = without_typos(text, context)?;
    query.adapt_to_spans().is_ok().then_some(meant)
}

impl Query {
    /// True when it asks for rows of now, and every row can be passed on as soon as it arrives.
    pub fn can_live_tail(&self) -> bool {
        self.options.time_offset.is_none() && self.pipes.iter().all(|pipe| pipe.can_live_tail())
    }

    /// True when the last rows by time of the result come from the last rows by time that match the filter.
    pub fn can_return_last_rows(&self) -> bool {
        self.pipes.iter().all(|pipe| pipe.can_return_last_rows())
    }

    /// Gives a query that was typed for spans the meaning that people expect, where the language on its own differs: rows
    /// without a value, time zones, and how values are spelled. An error for a comparison that makes no sense.
    pub fn adapt_to_spans(&mut self) -> Result<(), WrongValue> {
        self.pass_over_missing();
        self.read_time_zones();
        self.open_ranges_from_now();
        self.read_typed_values()
    }

    /// Drops the pipes from the first on behind which a row is no longer one that matches, at its time: such as `stats`,
    /// and `limit`, which is about what is shown. What is left can be counted by time.
    pub fn keep_pipes_of_rows(&mut self) {
        self.pipes
            .retain(|pipe| !matches!(pipe, Pipe::Sort(sort) if sort.only_orders()));
        let first_dropped = self.pipes.iter_mut().position(|pipe| !keeps_rows(pipe));
        self.pipes.truncate(first_dropped.unwrap_or(self.pipes.len()));
    }

    /// Drops all pipes.
    pub fn drop_pipes(&mut self) {
        self.pipes.clear();
    }
}

/// Whether rows stay rows with a time; a list of fields to keep is made to.
fn keeps_rows(pipe: &mut Pipe) -> bool {
    match pipe {
        Pipe::Fields(fields) if !fields.matches(TIME) => {
            fields.fields.push(FieldPattern::new(TIME));
            true
        }
        Pipe::Union(union) => {
            union.query.keep_pipes_of_rows();
            true
        }
        Pipe::Join(_) => true,
        // It is not executed.
        Pipe::SetStreamFields(_) => false,
        pipe => pipe.can_return_last_rows(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ParseContext, parse_query};

    #[test]
    fn pipes_that_are_about_rows_are_kept() {
        for (given, kept) in [
            (
                "a | math b / 2 as c | filter c:>2 | stats count()",
                "a | math (b / 2) as c | filter c:>2",
            ),
            ("a | sort by (b) | filter c | limit 5 | filter d", "a | filter c"),
            ("a | sort by (b) limit 3 | len(c) d", "a"),
            ("a | fields b | filter b:c", "a | fields b, _time | filter b:c"),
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
            ("a | set_stream_fields b", "a"),
        ] {
            let mut query = parse_query(given, &ParseContext::at(0)).expect(given);
            query.keep_pipes_of_rows();
            assert_eq!(query.to_string(), kept, "{given}");
        }
    }
}
