//! A place in the tokens of a query, with the checks that every grammar rule needs.

use std::borrow::Cow;

use super::super::ParseError;
use super::super::ast::QueryOptions;
use super::lexer::{Token, TokenKind, is_typographic_quote, tokenize};
use super::row_kind::RowKind;
use super::typo::Typo;
use super::{ParseContext, Result, signs};

/// How deep parentheses, negations and subqueries may nest.
const MAX_DEPTH: u32 = 100;
/// Steps per token before a query is refused: only texts made to be ambiguous need more than a few.
const STEPS_PER_TOKEN: usize = 10;

/// Most tokens in all copies of global filters: each subquery has one. Where global filters have subqueries with
/// global filters of their own, a short text would fill the memory.
const MAX_COPIED: usize = 1 << 18;

/// Tokens on each side of a place that are looked at to tell what a person meant.
const LOOK_AHEAD: usize = 64;

/// Symbols that end a value made of adjacent tokens.
pub(super) const VALUE_END: &[&str] = &[",", "(", ")", "[", "]", "|"];
/// Symbols that end a word or phrase.
pub(super) const PHRASE_END: &[&str] = &["*", ",", "(", ")", "[", "]", "|"];
/// Symbols that end a word or phrase that a field name may be.
pub(super) const NAME_END: &[&str] = &["*", ",", "(", ")", "[", "]", "|", ":"];
/// Symbols that end an argument of a filter function.
pub(super) const ARGUMENT_END: &[&str] = &["*", ",", "(", ")", "|"];
/// Symbols that end a filter or a pipe, besides the end of the query.
pub(super) const PART_END: &[&str] = &["|", ")"];

/// The tokens, and how far they are read.
pub(super) struct Cursor<'q> {
    tokens: Vec<Token<'q>>,
    at: usize,
    depth: u32,
    steps_left: usize,
    pub(super) context: ParseContext,
    /// The options of the queries around this place, innermost last, each with the number of tokens in its global
    /// filter.
    pub(super) options: Vec<(QueryOptions, usize)>,
    /// Tokens in the copies of global filters that were made so far.
    pub(super) copied: usize,
    /// What the rows are that a filter at this place looks at.
    pub(super) rows: RowKind,
    /// What the grammar takes and a person hardly means, each with its first token.
    typos: Vec<(usize, Typo)>,
}

/// A place to go back to.
#[derive(Clone, Copy)]
pub(super) struct Mark(usize);

impl Mark {
    /// The token before.
    pub(super) fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

static END: Token<'static> = Token {
    kind: TokenKind::End,
    raw: "",
    text: Cow::Borrowed(""),
    start: usize::MAX,
    spaced: false,
};

impl<'q> Cursor<'q> {
    pub(super) fn new(query: &'q str, context: ParseContext) -> Self {
        let tokens = tokenize(query);
        let steps_left = STEPS_PER_TOKEN * (tokens.len() + 100);
        Self {
            tokens,
            at: 0,
            depth: 0,
            steps_left,
            context,
            options: Vec::new(),
            copied: 0,
            rows: RowKind::Spans,
            typos: Vec::new(),
        }
    }

    /// Notes that the text from a token on is hardly meant as the grammar takes it.
    pub(super) fn typo(&mut self, mark: Mark, typo: impl Into<Typo>) {
        self.typos.push((mark.0, typo.into()));
    }

    /// The first typo, and its place.
    pub(super) fn first_typo(&self) -> Option<(Mark, &Typo)> {
        let (at, typo) = self.typos.iter().min_by_key(|(at, _)| *at)?;
        Some((Mark(*at), typo))
    }

    /// The first typo that has an edit. One before it may be the same mistake, as seen from the parentheses around it.
    pub(super) fn first_mendable(&self) -> Option<&Typo> {
        let mendable = self.typos.iter().filter(|(_, typo)| typo.edit.is_some());
        mendable.min_by_key(|(at, _)| *at).map(|(_, typo)| typo)
    }

    /// The tokens in front of a place.
    pub(super) fn before(&self, mark: Mark) -> &[Token<'q>] {
        self.tokens.get(..mark.0).unwrap_or_default()
    }

    /// The tokens from a place on up to the current one.
    pub(super) fn since(&self, mark: Mark) -> &[Token<'q>] {
        self.tokens.get(mark.0..self.at).unwrap_or_default()
    }

    /// The first token from a place on that means this text; the place itself if there is none.
    pub(super) fn first_of(&self, mark: Mark, text: &str) -> Mark {
        let found = self.since(mark).iter().position(|token| token.text == text);
        Mark(mark.0 + found.unwrap_or_default())
    }

    /// The tokens without a space between them that begin `ahead` tokens behind the current one; [`LOOK_AHEAD`] at most.
    pub(super) fn joined(&self, ahead: usize) -> &[Token<'q>] {
        let rest = self.tokens.get(self.at + ahead..).unwrap_or_default();
        let rest = rest.get(..LOOK_AHEAD).unwrap_or(rest);
        let is_new = |(i, token): (usize, &Token<'_>)| token.kind == TokenKind::End || i > 0 && token.spaced;
        let end = rest.iter().enumerate().position(is_new).unwrap_or(rest.len());
        rest.get(..end).unwrap_or_default()
    }

    /// The tokens without a space between them in front of a place; `None` if there are more than [`LOOK_AHEAD`].
    pub(super) fn joined_before(&self, end: Mark) -> Option<&[Token<'q>]> {
        let before = self.before(end);
        let last = before.get(before.len().saturating_sub(LOOK_AHEAD)..)?;
        match last.iter().rposition(|token| token.spaced) {
            Some(start) => last.get(start..),
            None => (last.len() == before.len()).then_some(last),
        }
    }

    pub(super) fn token(&self) -> &Token<'q> {
        self.tokens.get(self.at).unwrap_or(&END)
    }

    fn token_after(&self) -> &Token<'q> {
        self.tokens.get(self.at + 1).unwrap_or(&END)
    }

    /// The token before the current one.
    pub(super) fn previous(&self) -> Option<&Token<'q>> {
        self.tokens.get(self.at.checked_sub(1)?)
    }

    /// Goes to the next token; stays at the end. When the work is used up, goes to the end.
    pub(super) fn advance(&mut self) {
        let last = self.tokens.len().saturating_sub(1);
        self.steps_left = self.steps_left.saturating_sub(1);
        self.at = if self.steps_left == 0 {
            last
        } else {
            last.min(self.at + 1)
        };
    }

    pub(super) fn mark(&self) -> Mark {
        Mark(self.at)
    }

    /// Goes back, unless the work is used up.
    pub(super) fn reset(&mut self, mark: Mark) {
        if self.steps_left > 0 {
            self.at = mark.0;
            while self.typos.last().is_some_and(|(at, _)| *at >= mark.0) {
                self.typos.pop();
            }
        }
    }

    /// An error if the query needed too much work or memory; then any other error is a consequence of it.
    pub(super) fn check_work(&self) -> Result<()> {
        if self.copied > MAX_COPIED {
            return Err(
                self.error("expected a shorter 'global_filter' or fewer subqueries, each of which has a copy of it")
            );
        }
        if self.steps_left > 0 {
            Ok(())
        } else {
            Err(self.error("the query is too ambiguous to be parsed"))
        }
    }

    pub(super) fn at_end(&self) -> bool {
        self.token().kind == TokenKind::End
    }

    /// True at the end of a filter or a pipe: `|`, `)` or the end of the query.
    pub(super) fn at_part_end(&self) -> bool {
        self.at_end() || self.is_any(PART_END)
    }

    /// True when the current token is this word (in any case) or symbol, without quotes.
    pub(super) fn is(&self, word: &str) -> bool {
        is_unquoted(self.token(), word)
    }

    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    /// As [`Cursor::is`], for the next token.
    pub(super) fn next_is(&self, word: &str) -> bool {
        is_unquoted(self.token_after(), word)
    }

    /// True when nothing is between the current token and the next.
    pub(super) fn next_is_adjacent(&self) -> bool {
        !self.token_after().spaced
    }

    /// Skips the word or symbol if it is the current token.
    pub(super) fn eat(&mut self, word: &str) -> bool {
        let found = self.is(word);
        if found {
            self.advance();
        }
        found
    }

    /// Skips the word or symbol, or says that it is missing.
    pub(super) fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{symbol}'")))
        }
    }

    /// An error at the current token.
    pub(super) fn error(&self, reason: impl Into<String>) -> ParseError {
        ParseError::at(self.token().start, reason)
    }

    /// An error at a place before.
    pub(super) fn error_at(&self, mark: Mark, reason: impl Into<String>) -> ParseError {
        let start = self.tokens.get(mark.0).map_or(usize::MAX, |token| token.start);
        ParseError::at(start, reason)
    }

    /// An error that says what should have been here, and what is.
    pub(super) fn expected(&self, what: &str) -> ParseError {
        let token = self.token();
        if token.kind == TokenKind::End {
            return self.error(format!("expected {what}, found the end of the query"));
        }
        let shown: String = token.raw.chars().take(40).collect();
        if self.is_broken_quote() {
            return self.error(format!(
                "expected {what}, found an unterminated string or an invalid escape after {shown}; use backquotes if the string \
                 contains backslashes"
            ));
        }
        self.error(format!("expected {what}, found '{shown}'"))
    }

    /// Runs a rule one level deeper.
    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH {
            return Err(self.error(format!("the query nests deeper than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        let result = rule(self);
        self.depth -= 1;
        result
    }

    /// The text of the current token, which is skipped; an error at the end of the query.
    pub(super) fn take(&mut self, what: &str) -> Result<String> {
        if self.at_end() || self.is_broken_quote() {
            return Err(self.expected(what));
        }
        let text = self.token().text.clone().into_owned();
        self.advance();
        Ok(text)
    }

    /// A value made of adjacent tokens up to one of the symbols in `end`: `foo-bar`, `2024-05-31T10:20:30Z`. A single
    /// quoted token is the string in it; several tokens are their text as it stands, quotes included.
    pub(super) fn compound(&mut self, what: &str, end: &[&str]) -> Result<String> {
        if self.at_end() || self.is_broken_quote() || self.is_any(end) {
            return Err(self.expected(what));
        }
        let first = self.at;
        self.advance();
        while !self.at_end() && !self.token().spaced && !self.is_any(end) {
            self.advance();
        }
        let parts = self.tokens.get(first..self.at).unwrap_or_default();
        let text = match parts {
            [single] => single.text.clone().into_owned(),
            parts => parts.iter().map(|token| token.raw).collect(),
        };
        if parts.len() > 1
            && let Some(reason) = signs::in_value(parts)
        {
            self.typo(Mark(first), reason);
        }
        Ok(text)
    }

    /// A value such as a name or a number.
    pub(super) fn value(&mut self, what: &str) -> Result<String> {
        self.compound(what, VALUE_END)
    }

    fn is_broken_quote(&self) -> bool {
        let token = self.token();
        token.kind == TokenKind::Symbol && (matches!(token.raw, "\"" | "'" | "`") || is_typographic_quote(token.raw))
    }
}

fn is_unquoted(token: &Token<'_>, word: &str) -> bool {
    matches!(token.kind, TokenKind::Word | TokenKind::Symbol) && token.raw.eq_ignore_ascii_case(word)
}
