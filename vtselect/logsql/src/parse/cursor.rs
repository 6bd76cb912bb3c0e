//! A cursor over the tokens of a query, with the helpers and limits that all grammar rules share.

use std::borrow::Cow;

use super::lexer::{LogsqlToken, LogsqlTokenKind, is_typographic_quote, tokenize};
use super::row_kind::RowKind;
use super::typo::{TypoDiagnostic, TypoSeverity};
use super::{ParseContext, Result, operators};
use crate::LogsqlParseError;
use crate::ast::LogsqlQueryOptions;

/// Maximum nesting depth of parentheses, negations and subqueries.
const MAX_DEPTH: u32 = 100;
/// Parser steps allowed per token before a query is rejected. Only deliberately ambiguous input needs more than a few.
const STEPS_PER_TOKEN: usize = 10;

/// Maximum total number of tokens in the copies that subqueries get of global filters, and `switch` of its cases.
/// Without a limit, a short query that nests these could exhaust memory.
const MAX_COPIED_TOKENS: usize = 1 << 18;

/// Maximum number of tokens on either side of a position that typo detection inspects.
const MAX_LOOKAROUND_TOKENS: usize = 64;

/// Symbols that end a value made of adjacent tokens.
pub(super) const VALUE_END: &[&str] = &[",", "(", ")", "[", "]", "|"];
/// Symbols that end a word or phrase.
pub(super) const PHRASE_END: &[&str] = &["*", ",", "(", ")", "[", "]", "|"];
/// Symbols that end a word or phrase that could be a field name.
pub(super) const NAME_END: &[&str] = &["*", ",", "(", ")", "[", "]", "|", ":"];
/// Symbols that end an argument of a filter function.
pub(super) const ARGUMENT_END: &[&str] = &["*", ",", "(", ")", "|"];
/// Symbols that end a filter or a pipe, besides the end of the query.
pub(super) const PART_END: &[&str] = &["|", ")"];

/// The tokens of a query, the current position, and the parser's state.
pub(super) struct LogsqlCursor<'q> {
    tokens: Vec<LogsqlToken<'q>>,
    position: usize,
    depth: u32,
    steps_left: usize,
    pub(super) context: ParseContext,
    /// Options of the enclosing queries, innermost last, each with the number of tokens in its global filter.
    pub(super) options: Vec<(LogsqlQueryOptions, usize)>,
    /// Number of tokens in all copies made so far: see [`MAX_COPIED_TOKENS`].
    pub(super) copied_tokens: usize,
    /// The kind of rows that a filter at this position applies to.
    pub(super) row_kind: RowKind,
    /// Constructs that are valid but probably unintended, each with the index of its first token.
    typos: Vec<(usize, TypoDiagnostic)>,
}

/// A saved token position, for backtracking and error reporting.
#[derive(Clone, Copy)]
pub(super) struct CursorMark(usize);

impl CursorMark {
    /// Returns the position of the previous token.
    pub(super) fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

static END_TOKEN: LogsqlToken<'static> = LogsqlToken {
    kind: LogsqlTokenKind::End,
    raw: "",
    text: Cow::Borrowed(""),
    start: usize::MAX,
    space_before: false,
};

impl<'q> LogsqlCursor<'q> {
    pub(super) fn new(query: &'q str, context: ParseContext) -> Self {
        let tokens = tokenize(query);
        let steps_left = STEPS_PER_TOKEN * (tokens.len() + 100);
        Self {
            tokens,
            position: 0,
            depth: 0,
            steps_left,
            context,
            options: Vec::new(),
            copied_tokens: 0,
            row_kind: RowKind::Spans,
            typos: Vec::new(),
        }
    }

    /// Records a likely typo that starts at `mark`.
    pub(super) fn record_typo(&mut self, mark: CursorMark, typo: impl Into<TypoDiagnostic>) {
        self.typos.push((mark.0, typo.into()));
    }

    /// Returns the number of typos so far, which is the index of the next one.
    pub(super) fn typo_count(&self) -> usize {
        self.typos.len()
    }

    /// True if one of the typos from index `first` on leaves its part of the query without rows.
    pub(super) fn has_severe_typo_from(&self, first: usize) -> bool {
        let mut typos = self.typos.iter().skip(first);
        typos.any(|(_, typo)| typo.severity > TypoSeverity::CanMatch)
    }

    /// Records that the query can return rows despite the typos from index `first` on.
    pub(super) fn downgrade_typos_from(&mut self, first: usize) {
        for (_, typo) in self.typos.iter_mut().skip(first) {
            typo.severity = TypoSeverity::CanMatch;
        }
    }

    /// Returns the earliest typo of at least this severity, and its position.
    pub(super) fn first_typo(&self, severity: TypoSeverity) -> Option<(CursorMark, &TypoDiagnostic)> {
        let typos = self.typos.iter().filter(|(_, typo)| typo.severity >= severity);
        let (position, typo) = typos.min_by_key(|(position, _)| *position)?;
        Some((CursorMark(*position), typo))
    }

    /// Returns the earliest typo that has an edit. An earlier typo without one may be the same mistake, reported for
    /// the enclosing parentheses.
    pub(super) fn first_fixable_typo(&self) -> Option<&TypoDiagnostic> {
        let fixable = self.typos.iter().filter(|(_, typo)| typo.edit.is_some());
        fixable.min_by_key(|(position, _)| *position).map(|(_, typo)| typo)
    }

    /// Returns the tokens before `mark`.
    pub(super) fn before(&self, mark: CursorMark) -> &[LogsqlToken<'q>] {
        self.tokens.get(..mark.0).unwrap_or_default()
    }

    /// Returns the tokens from `mark` up to, but excluding, the current one.
    pub(super) fn since(&self, mark: CursorMark) -> &[LogsqlToken<'q>] {
        self.tokens.get(mark.0..self.position).unwrap_or_default()
    }

    /// Finds the first token since `mark` whose value is `text`. Returns `mark` if there is none.
    pub(super) fn find_since(&self, mark: CursorMark, text: &str) -> CursorMark {
        let found = self.since(mark).iter().position(|token| token.text == text);
        CursorMark(mark.0 + found.unwrap_or_default())
    }

    /// Returns the run of tokens not separated by whitespace that starts `ahead` tokens after the current one, up to
    /// [`MAX_LOOKAROUND_TOKENS`].
    pub(super) fn adjacent_tokens(&self, ahead: usize) -> &[LogsqlToken<'q>] {
        let rest = self.tokens.get(self.position + ahead..).unwrap_or_default();
        let rest = rest.get(..MAX_LOOKAROUND_TOKENS).unwrap_or(rest);
        let ends_run =
            |(i, token): (usize, &LogsqlToken<'_>)| token.kind == LogsqlTokenKind::End || i > 0 && token.space_before;
        let end = rest.iter().enumerate().position(ends_run).unwrap_or(rest.len());
        rest.get(..end).unwrap_or_default()
    }

    /// Returns the run of tokens not separated by whitespace that precedes `end`, or `None` if it is longer than
    /// [`MAX_LOOKAROUND_TOKENS`].
    pub(super) fn adjacent_tokens_before(&self, end: CursorMark) -> Option<&[LogsqlToken<'q>]> {
        let before = self.before(end);
        let last = before.get(before.len().saturating_sub(MAX_LOOKAROUND_TOKENS)..)?;
        match last.iter().rposition(|token| token.space_before) {
            Some(start) => last.get(start..),
            None => (last.len() == before.len()).then_some(last),
        }
    }

    pub(super) fn token(&self) -> &LogsqlToken<'q> {
        self.tokens.get(self.position).unwrap_or(&END_TOKEN)
    }

    fn peek_next(&self) -> &LogsqlToken<'q> {
        self.tokens.get(self.position + 1).unwrap_or(&END_TOKEN)
    }

    /// Returns the token before the current one.
    pub(super) fn previous(&self) -> Option<&LogsqlToken<'q>> {
        self.tokens.get(self.position.checked_sub(1)?)
    }

    /// Moves to the next token, stopping at the end. Jumps to the end once the step budget is exhausted.
    pub(super) fn advance(&mut self) {
        let last = self.tokens.len().saturating_sub(1);
        self.steps_left = self.steps_left.saturating_sub(1);
        self.position = if self.steps_left == 0 {
            last
        } else {
            last.min(self.position + 1)
        };
    }

    pub(super) fn mark(&self) -> CursorMark {
        CursorMark(self.position)
    }

    /// Backtracks to `mark` and discards the typos recorded from there on, unless the step budget is exhausted.
    pub(super) fn reset(&mut self, mark: CursorMark) {
        if self.steps_left > 0 {
            self.position = mark.0;
            while self.typos.last().is_some_and(|(position, _)| *position >= mark.0) {
                self.typos.pop();
            }
        }
    }

    /// Fails if parsing exceeded its step or memory limit. Any other error is then only a consequence of that.
    pub(super) fn check_limits(&self) -> Result<()> {
        if self.copied_tokens > MAX_COPIED_TOKENS {
            return Err(self.error(
                "expected a shorter 'global_filter' or 'switch', or fewer subqueries, which have copies of them",
            ));
        }
        if self.steps_left > 0 {
            Ok(())
        } else {
            Err(self.error("the query is too ambiguous to be parsed"))
        }
    }

    pub(super) fn at_end(&self) -> bool {
        self.token().kind == LogsqlTokenKind::End
    }

    /// True at the end of a filter or a pipe: `|`, `)` or the end of the query.
    pub(super) fn at_part_end(&self) -> bool {
        self.at_end() || self.is_any(PART_END)
    }

    /// True if the current token is this unquoted word (case-insensitive) or symbol.
    pub(super) fn is(&self, word: &str) -> bool {
        is_unquoted(self.token(), word)
    }

    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    /// Like [`LogsqlCursor::is`], for the next token.
    pub(super) fn next_is(&self, word: &str) -> bool {
        is_unquoted(self.peek_next(), word)
    }

    /// True if there is no whitespace between the current token and the next.
    pub(super) fn next_is_adjacent(&self) -> bool {
        !self.peek_next().space_before
    }

    /// Consumes the word or symbol if it is the current token.
    pub(super) fn eat(&mut self, word: &str) -> bool {
        let found = self.is(word);
        if found {
            self.advance();
        }
        found
    }

    /// Consumes the word or symbol, or fails if it is missing.
    pub(super) fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{symbol}'")))
        }
    }

    /// Creates an error at the current token.
    pub(super) fn error(&self, reason: impl Into<String>) -> LogsqlParseError {
        LogsqlParseError::at(self.token().start, reason)
    }

    /// Creates an error at an earlier position.
    pub(super) fn error_at(&self, mark: CursorMark, reason: impl Into<String>) -> LogsqlParseError {
        let start = self.tokens.get(mark.0).map_or(usize::MAX, |token| token.start);
        LogsqlParseError::at(start, reason)
    }

    /// Creates an "expected …, found …" error at the current token.
    pub(super) fn expected(&self, what: &str) -> LogsqlParseError {
        let token = self.token();
        if token.kind == LogsqlTokenKind::End {
            return self.error(format!("expected {what}, found the end of the query"));
        }
        let excerpt: String = token.raw.chars().take(40).collect();
        if self.is_broken_quote() {
            return self.error(format!(
                "expected {what}, found an unterminated string or an invalid escape after {excerpt}; use backquotes if the string \
                 contains backslashes"
            ));
        }
        self.error(format!("expected {what}, found '{excerpt}'"))
    }

    /// Runs a rule one nesting level deeper, enforcing the depth limit.
    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH {
            return Err(self.error(format!("the query nests deeper than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        let result = rule(self);
        self.depth -= 1;
        result
    }

    /// Consumes the current token and returns its value. Fails at the end of the query.
    pub(super) fn consume_token(&mut self, what: &str) -> Result<String> {
        if self.at_end() || self.is_broken_quote() {
            return Err(self.expected(what));
        }
        let text = self.token().text.clone().into_owned();
        self.advance();
        Ok(text)
    }

    /// Consumes a value made of adjacent tokens, such as `foo-bar` or `2024-05-31T10:20:30Z`, up to one of the symbols
    /// in `end`. A single quoted token yields its content. Several tokens yield their source text, including any
    /// quotes.
    pub(super) fn compound(&mut self, what: &str, end: &[&str]) -> Result<String> {
        if self.at_end() || self.is_broken_quote() || self.is_any(end) {
            return Err(self.expected(what));
        }
        let first = self.position;
        self.advance();
        while !self.at_end() && !self.token().space_before && !self.is_any(end) {
            self.advance();
        }
        let parts = self.tokens.get(first..self.position).unwrap_or_default();
        let text = match parts {
            [single] => single.text.clone().into_owned(),
            parts => parts.iter().map(|token| token.raw).collect(),
        };
        if parts.len() > 1
            && let Some(reason) = operators::check_compound_value(parts)
        {
            self.record_typo(CursorMark(first), reason);
        }
        Ok(text)
    }

    /// Consumes a value such as a name or a number.
    pub(super) fn value(&mut self, what: &str) -> Result<String> {
        self.compound(what, VALUE_END)
    }

    fn is_broken_quote(&self) -> bool {
        let token = self.token();
        token.kind == LogsqlTokenKind::Symbol
            && (matches!(token.raw, "\"" | "'" | "`") || is_typographic_quote(token.raw))
    }
}

fn is_unquoted(token: &LogsqlToken<'_>, word: &str) -> bool {
    matches!(token.kind, LogsqlTokenKind::Word | LogsqlTokenKind::Symbol) && token.raw.eq_ignore_ascii_case(word)
}
