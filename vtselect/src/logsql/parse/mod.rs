//! Text to tree. A hand-written recursive descent over tokens, with a bound on the depth and on the work; any text
//! gives a tree or an error with a position.
//!
//! Only the language is checked. What cannot be executed is for the planner to refuse.
//!
//! The `lexer` cuts a text into tokens, over which the `cursor` moves; `fields` reads the lists that rules share. The rules call
//! each other, as the language nests: `query`, `filter`, `pipes`, `stats` and their like. `typos` and `unknown` look for what a
//! person hardly means.

mod cursor;
mod fields;
mod filter;
mod filters;
mod lexer;
pub mod pipes;
mod query;
mod row_kind;
mod signs;
pub mod stats;
mod stream;
mod time_filter;
mod typo;
mod typos;
mod unknown;

use super::ParseError;
use super::ast::{Filter, Pipe, Query, StatsFunc, simplify};
use cursor::Cursor;

/// Words that are names of pipes or statistics functions wherever they stand; elsewhere they must be quoted.
pub(super) use pipes::is_reserved as is_pipe_word;
pub(super) use stats::is_reserved as is_stats_word;

/// The result of every parsing function.
type Result<T> = std::result::Result<T, ParseError>;

/// What the meaning of a text depends on besides the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParseContext {
    /// The moment that relative times start from, unix nanoseconds.
    pub now: i64,
    /// Nanoseconds that times without a zone are east of UTC.
    pub zone_offset: i64,
}

impl ParseContext {
    /// A context in UTC.
    pub fn at(now: i64) -> Self {
        Self { now, zone_offset: 0 }
    }
}

/// Parses a query and brings it to its canonical form.
pub fn parse_query(text: &str, context: &ParseContext) -> Result<Query> {
    let mut query = whole(text, context, query::query)?;
    simplify(&mut query);
    Ok(query)
}

/// As [`parse_query`], for a query over spans that a person has typed. What the language has a meaning for that finds
/// nothing in spans, such as `name = x`, is refused with the right spelling.
pub fn parse_typed_query(text: &str, context: &ParseContext) -> Result<Query> {
    let checked = |c: &mut Cursor<'_>| {
        let query = query::query(c)?;
        match c.first_typo() {
            Some((mark, typo)) if c.at_end() => Err(c.error_at(mark, typo.reason.as_str())),
            _ => Ok(query),
        }
    };
    let mut query = whole(text, context, checked)?;
    simplify(&mut query);
    Ok(query)
}

/// A text that [`parse_typed_query`] refuses with its typos mended, and its query; `None` unless each has one right spelling.
pub(super) fn without_typos(text: &str, context: &ParseContext) -> Option<(String, Query)> {
    // Each typo costs another reading of the whole text; nobody types more by hand.
    const MAX_TYPOS: usize = 16;
    const MAX_BYTES: usize = 4 << 10;
    let mut text = (text.len() <= MAX_BYTES).then(|| text.to_owned())?;
    for _ in 0..MAX_TYPOS {
        let mut cursor = Cursor::new(&text, *context);
        // A typo may be the reason why what follows it cannot be read.
        let _ = query::query(&mut cursor);
        let mended = cursor.first_mendable()?.mended(&text)?;
        if let Ok(query) = parse_typed_query(&mended, context) {
            return Some((mended, query));
        }
        text = mended;
    }
    None
}

/// Parses a filter without pipes.
pub fn parse_filter(text: &str, context: &ParseContext) -> Result<Filter> {
    without_pipes(text, parse_query(text, context)?)
}

/// As [`parse_filter`], for what a person has typed.
pub fn parse_typed_filter(text: &str, context: &ParseContext) -> Result<Filter> {
    without_pipes(text, parse_typed_query(text, context)?)
}

fn without_pipes(text: &str, query: Query) -> Result<Filter> {
    if query.pipes.is_empty() {
        return Ok(query.filter);
    }
    let error = ParseError::at(text.find('|').unwrap_or(0), "expected a filter without pipes");
    Err(error.in_query(text))
}

/// Parses a single pipe, without the `|`.
pub fn parse_pipe(text: &str, context: &ParseContext) -> Result<Pipe> {
    whole(text, context, pipes::pipe)
}

/// Parses a single statistics function, without `if` and name.
pub fn parse_stats_func(text: &str, context: &ParseContext) -> Result<StatsFunc> {
    whole(text, context, stats::function)
}

/// The tokens of a query: words, quoted strings (without the quotes) and symbols.
pub fn tokens(text: &str) -> Vec<String> {
    let all = lexer::tokenize(text).into_iter();
    all.filter(|token| token.kind != lexer::TokenKind::End)
        .map(|token| token.text.into_owned())
        .collect()
}

fn whole<T>(text: &str, context: &ParseContext, parse: impl FnOnce(&mut Cursor<'_>) -> Result<T>) -> Result<T> {
    let mut cursor = Cursor::new(text, *context);
    let parsed = parse(&mut cursor).and_then(|parsed| {
        if cursor.at_end() {
            Ok(parsed)
        } else {
            Err(cursor.expected("the end of the query"))
        }
    });
    cursor.check_work().and(parsed).map_err(|error| error.in_query(text))
}
