//! The options that precede a query: `options(concurrency=2, ...)`.

use std::fmt;

use super::LogsqlFilter;
use super::field::write_separated;
use crate::quote::VerbatimValue;

/// The options of a query. A subquery inherits them from the enclosing query unless it sets its own.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LogsqlQueryOptions {
    /// Maximum number of workers per node, up to 1024. 0 if not set.
    pub concurrency: u32,
    /// Maximum number of parallel readers per node. 0 if not set.
    pub parallel_readers: u64,
    /// If true, the time range of the request is not added to the query.
    pub ignore_global_time_filter: Option<bool>,
    /// If true, the result may lack the data of unavailable nodes.
    pub allow_partial_response: Option<bool>,
    /// How far time filters are shifted into the past, in nanoseconds and as the original text.
    pub time_offset: Option<(i64, String)>,
    /// A filter for the query and all its subqueries.
    pub global_filter: Option<Box<LogsqlFilter>>,
}

impl LogsqlQueryOptions {
    /// True if no option is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn settings(&self) -> Vec<String> {
        let mut settings = Vec::new();
        if self.concurrency > 0 {
            settings.push(format!("concurrency={}", self.concurrency));
        }
        if self.parallel_readers > 0 {
            settings.push(format!("parallel_readers={}", self.parallel_readers));
        }
        settings.extend(
            self.ignore_global_time_filter
                .map(|on| format!("ignore_global_time_filter={on}")),
        );
        settings.extend(
            self.allow_partial_response
                .map(|on| format!("allow_partial_response={on}")),
        );
        settings.extend(
            self.time_offset
                .as_ref()
                .map(|(_, text)| format!("time_offset={}", VerbatimValue(text))),
        );
        settings.extend(
            self.global_filter
                .as_ref()
                .map(|filter| format!("global_filter=({filter})")),
        );
        settings
    }
}

impl fmt::Display for LogsqlQueryOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("options(")?;
        write_separated(f, self.settings(), ", ")?;
        f.write_str(")")
    }
}
