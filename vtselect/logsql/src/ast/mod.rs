//! The abstract syntax tree of a query. Its `Display` prints the canonical text, which parses back to an equal tree.
//!
//! The tree represents only the query text, not how it is executed. The nodes of pipes and stats functions are defined
//! next to their parsers, one per file.

mod field;
mod filter;
mod options;
mod query;
mod range;
mod simplify;
mod stream;
mod time_filter;
mod visit;

pub use field::FieldPattern;
pub(super) use field::{CommaSeparated, write_separated};
pub(super) use filter::MESSAGE;
pub use filter::{FieldTest, LogsqlFilter, PatternAnchor};
pub use options::LogsqlQueryOptions;
pub use query::{FilterValues, LogsqlQuery, ValueSubquery};
pub use range::{AddressRange, LengthRange, NumberRange, StringRange};
pub(super) use simplify::simplify;
pub use stream::{LogStreamId, StreamIdFilter, StreamMatch, StreamSelector, StreamTest, parse_stream_name};
pub use time_filter::{DayRange, TimeFilter, WeekRange};
pub use visit::PipeChild;

pub use super::parse::pipes::{self, Pipe};
pub use super::parse::stats::{self, StatsFunc};
