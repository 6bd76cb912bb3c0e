//! TraceQL, the query language of Grafana Tempo: text to a syntax tree, and back. It knows no plans and no HTTP.

pub mod ast;
pub mod attribute;
mod corrected;
mod error;
mod lexer;
mod parse;
mod show;
#[cfg(test)]
mod tests;
mod types;

pub use corrected::{corrected, corrected_metrics, corrected_name};
pub use error::{FaultKind, ParseError};
pub use parse::{parse, parse_attribute, parse_unfinished};
pub use show::{arithmetic_sign, kind_name, status_name};
pub use types::Type;
