//! LogsQL, the query language of VictoriaLogs and VictoriaTraces.
//!
//! [`parse`] turns text into the [`ast`], whose `Display` prints the canonical text of a query. [`rewrite`] holds the
//! analyses and rewrites that need only the AST (the time range, added filters, the result columns of a stats query).
//! [`value`] parses and formats the language's numbers, durations, sizes, times and addresses. [`exec`] executes a
//! query over rows of strings. Except for typo detection, none of these know about columns, blocks, tenants or HTTP,
//! and none reads a clock: "now" is an argument.
//!
//! [`fields`] maps field names to span columns, [`plan`] decides which parts of a query are pushed down to storage,
//! [`run`] executes a plan and the rest of its query, and [`api`] is the HTTP API.

pub mod api;
pub mod ast;
mod chars;
mod error;
pub mod exec;
pub mod fields;
pub mod parse;
pub mod pattern;
pub mod plan;
mod quote;
pub mod rewrite;
pub mod run;
#[cfg(test)]
mod tests;
pub mod value;

pub use common::query::chars::is_word_char;
pub use common::query::regexp;
pub use error::LogsqlParseError;
pub use parse::{ParseContext, parse_filter, parse_query, parse_user_filter, parse_user_query};
pub use quote::quote_if_needed;
pub use rewrite::corrected_query;
