//! LogsQL, the query language of VictoriaLogs and VictoriaTraces.
//!
//! [`parse`] turns text into the [`ast`], whose `Display` prints the canonical text of a query. [`rewrite`] holds the
//! analyses and rewrites that need only the AST (the time range, added filters, the result columns of a stats query).
//! [`value`] parses and formats the language's numbers, durations, sizes, times and addresses. [`exec`] executes a
//! query over rows of strings. Except for typo detection, none of these know about columns, blocks, tenants or HTTP,
//! and none reads a clock: "now" is an argument.
//!
//! [`fields`] maps field names to span columns, and [`plan`] decides which parts of a query are pushed down to storage.
//! The HTTP API is in the `vtselect` crate.

pub mod ast;
mod chars;
mod error;
pub mod exec;
pub mod fields;
pub mod parse;
pub mod pattern;
pub mod plan;
pub mod quote;
pub mod rewrite;
#[cfg(test)]
mod tests;
pub mod value;

pub use common_plan::query::chars::is_word_char;
pub use common_plan::query::regexp;
pub use error::LogsqlParseError;
pub use parse::{
    ParseContext, TypoSeverity, parse_filter, parse_query, parse_tolerantly, parse_user_filter, parse_user_query,
};
pub use quote::quote_if_needed;
pub use rewrite::corrected_query;
