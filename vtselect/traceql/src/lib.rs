//! TraceQL, the query language of Grafana Tempo: parses queries to a syntax tree and formats them back. [`plan`]
//! translates the tree to query plans. This crate does not depend on HTTP.

pub mod ast;
pub mod attribute;
mod display;
mod error;
mod id_literals;
mod lexer;
pub mod parse;
pub mod plan;
mod suggest;
#[cfg(test)]
mod tests;
mod types;

pub use display::{arithmetic_symbol, kind_name, status_name};
pub use error::{TraceQlErrorKind, TraceQlParseError};
pub use parse::{parse, parse_attribute, parse_unfinished};
pub use suggest::{suggest_attribute_name, suggest_metrics_query, suggest_query};
pub use types::TraceQlType;
