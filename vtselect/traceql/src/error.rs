//! Parse errors and their positions.

use std::fmt;

/// An invalid query, with the position of the error.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid TraceQL query: line {line}, column {column}: {reason}")]
pub struct TraceQlParseError {
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: usize,
    pub reason: String,
    pub kind: TraceQlErrorKind,
}

/// The category of a parse error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TraceQlErrorKind {
    /// The text is not syntactically valid TraceQL.
    Syntax,
    /// The syntax is valid, but the query makes no sense, such as `{ 1 = "a" }`.
    Semantic,
}

/// An error at a byte offset. It is converted to a line and column only when it is reported.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct RawParseError {
    offset: usize,
    reason: String,
    kind: TraceQlErrorKind,
}

impl RawParseError {
    pub(super) fn syntax(offset: usize, reason: impl fmt::Display) -> Self {
        Self {
            offset,
            reason: reason.to_string(),
            kind: TraceQlErrorKind::Syntax,
        }
    }

    /// Returns a syntax error of the form "expected X, got Y".
    pub(super) fn expected(offset: usize, expected: impl fmt::Display, found: impl fmt::Display) -> Self {
        Self::syntax(offset, format!("expected {expected}, got {found}"))
    }

    pub(super) fn semantic(offset: usize, reason: impl fmt::Display) -> Self {
        Self {
            kind: TraceQlErrorKind::Semantic,
            ..Self::syntax(offset, reason)
        }
    }

    pub(super) fn into_parse_error(self, query: &str) -> TraceQlParseError {
        let before = query.get(..query.floor_char_boundary(self.offset)).unwrap_or_default();
        let line = before.rsplit('\n').next().unwrap_or_default();
        TraceQlParseError {
            line: before.matches('\n').count() + 1,
            column: line.chars().count() + 1,
            reason: self.reason,
            kind: self.kind,
        }
    }
}

/// The reason why an operator or a stage of a pipeline does not accept its operands.
#[derive(Debug, thiserror::Error)]
pub(super) enum OperandError {
    #[error("expected {expected}, got {found}")]
    Unexpected { expected: &'static str, found: String },
    #[error("expected a comparison such as `{0} > 1`, got only a number")]
    BareScalar(String),
    #[error("`{symbol}` {reason}")]
    InvalidOperator { symbol: String, reason: &'static str },
    #[error("the aggregate of a query in parentheses can only be combined with another such aggregate")]
    MixedAggregateArithmetic,
    #[error("the aggregate of a parenthesized query must be compared with another one, or with a constant after it")]
    MixedAggregateComparison,
    #[error("`{0}` is the same for all traces: expected an aggregate such as count()")]
    ConstantComparison(String),
    #[error("the result of compare() cannot be used in further calculations")]
    CompareAsOperand,
}

impl OperandError {
    pub(super) fn invalid_operator(symbol: &str, reason: &'static str) -> Self {
        Self::InvalidOperator {
            symbol: symbol.to_owned(),
            reason,
        }
    }
}
