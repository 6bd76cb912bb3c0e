//! The LogsQL parser: a hand-written recursive descent parser with limits on nesting depth and total work. Any input
//! yields either an AST or an error with a position.
//!
//! Only the language is checked here. The planner rejects what cannot be executed.
//!
//! `lexer` splits the input into tokens, `cursor` moves over them, and `fields` parses the lists that several rules
//! share. The rule modules (`query`, `filter`, `pipes`, `stats` and others) call each other, because the grammar is
//! recursive. `typos` and `unknown_fields` detect queries that are valid but probably not what the user meant.

mod cursor;
mod fields;
mod filter;
mod filters;
mod lexer;
mod operators;
pub mod pipes;
mod query;
mod row_kind;
pub mod stats;
mod stream;
mod time_filter;
mod typo;
mod typos;
mod unknown_fields;

use super::LogsqlParseError;
use super::ast::{LogsqlFilter, LogsqlQuery, Pipe, StatsFunc, simplify};
use cursor::LogsqlCursor;
pub use typo::TypoSeverity;

/// True for reserved words that name a pipe or a stats function in any position. They must be quoted to be used as
/// anything else.
pub(super) use pipes::is_reserved as is_pipe_word;
pub(super) use stats::is_reserved as is_stats_word;

/// The result type of all parsing functions.
type Result<T> = std::result::Result<T, LogsqlParseError>;

/// The time context in which a query is interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParseContext {
    /// Reference time for relative times, in Unix nanoseconds.
    pub now: i64,
    /// Offset east of UTC for times without a zone, in nanoseconds.
    pub zone_offset: i64,
}

impl ParseContext {
    /// Creates a context in UTC.
    pub fn at(now: i64) -> Self {
        Self { now, zone_offset: 0 }
    }
}

/// Parses a query and simplifies it to its canonical form.
pub fn parse_query(text: &str, context: &ParseContext) -> Result<LogsqlQuery> {
    let mut query = parse_to_end(text, context, query::query)?;
    simplify(&mut query);
    Ok(query)
}

/// Like [`parse_query`], for a query over spans that a user has typed. Constructs that are valid but can match nothing
/// in spans, such as `name = x`, are rejected with a suggested correction.
pub fn parse_user_query(text: &str, context: &ParseContext) -> Result<LogsqlQuery> {
    parse_tolerantly(text, context, TypoSeverity::CanMatch).map(|(query, _)| query)
}

/// Like [`parse_user_query`], but accepts typos that are milder than `rejected`. Also returns the message about the
/// first of these.
pub fn parse_tolerantly(
    text: &str,
    context: &ParseContext,
    rejected: TypoSeverity,
) -> Result<(LogsqlQuery, Option<String>)> {
    let checked = |c: &mut LogsqlCursor<'_>| {
        let query = query::query(c)?;
        match c.first_typo(rejected) {
            Some((mark, typo)) if c.at_end() => Err(c.error_at(mark, typo.reason.as_str())),
            _ => Ok((
                query,
                c.first_typo(TypoSeverity::CanMatch)
                    .map(|(_, typo)| typo.reason.clone()),
            )),
        }
    };
    let (mut query, warning) = parse_to_end(text, context, checked)?;
    simplify(&mut query);
    Ok((query, warning))
}

/// Corrects the typos in a query that [`parse_user_query`] rejects, and returns the corrected text and its AST. Returns
/// `None` unless every typo has exactly one correction.
pub(super) fn correct_typos(text: &str, context: &ParseContext) -> Option<(String, LogsqlQuery)> {
    // Each typo requires parsing the whole input again. Queries typed by hand stay within these limits.
    const MAX_TYPOS: usize = 16;
    const MAX_QUERY_BYTES: usize = 4 << 10;
    let mut text = (text.len() <= MAX_QUERY_BYTES).then(|| text.to_owned())?;
    for _ in 0..MAX_TYPOS {
        let mut cursor = LogsqlCursor::new(&text, *context);
        // Ignore parse errors: a typo may be what makes the rest unparsable.
        let _ = query::query(&mut cursor);
        let corrected = cursor.first_fixable_typo()?.apply_edit(&text)?;
        if let Ok(query) = parse_user_query(&corrected, context) {
            return Some((corrected, query));
        }
        text = corrected;
    }
    None
}

/// Parses a filter without pipes.
pub fn parse_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter> {
    require_no_pipes(text, parse_query(text, context)?)
}

/// Like [`parse_filter`], for a filter that a user has typed.
pub fn parse_user_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter> {
    require_no_pipes(text, parse_user_query(text, context)?)
}

fn require_no_pipes(text: &str, query: LogsqlQuery) -> Result<LogsqlFilter> {
    if query.pipes.is_empty() {
        return Ok(query.filter);
    }
    let error = LogsqlParseError::at(text.find('|').unwrap_or(0), "expected a filter without pipes");
    Err(error.with_query(text))
}

/// Parses a single pipe, without the `|`.
pub fn parse_pipe(text: &str, context: &ParseContext) -> Result<Pipe> {
    parse_to_end(text, context, pipes::pipe)
}

/// Parses a single stats function, without `if` or a result name.
pub fn parse_stats_func(text: &str, context: &ParseContext) -> Result<StatsFunc> {
    parse_to_end(text, context, stats::function)
}

/// Returns the tokens of a query: words, quoted strings (without the quotes) and symbols.
pub fn tokens(text: &str) -> Vec<String> {
    let all = lexer::tokenize(text).into_iter();
    all.filter(|token| token.kind != lexer::LogsqlTokenKind::End)
        .map(|token| token.text.into_owned())
        .collect()
}

fn parse_to_end<T>(
    text: &str,
    context: &ParseContext,
    parse: impl FnOnce(&mut LogsqlCursor<'_>) -> Result<T>,
) -> Result<T> {
    let mut cursor = LogsqlCursor::new(text, *context);
    let parsed = parse(&mut cursor).and_then(|parsed| {
        if cursor.at_end() {
            Ok(parsed)
        } else {
            Err(cursor.expected("the end of the query"))
        }
    });
    cursor
        .check_limits()
        .and(parsed)
        .map_err(|error| error.with_query(text))
}
