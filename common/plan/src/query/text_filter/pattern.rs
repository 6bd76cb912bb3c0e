//! Patterns with placeholders for numbers and number-based formats (`<N> <UUID> <IP4> <TIME> <DATE> <DATETIME>`), and
//! `<W>` for a word or a quoted string. Anything else in angle brackets is literal.

use crate::query::chars::is_word_char;
use serde::{Deserialize, Serialize};

/// The ends of the value at which a pattern is anchored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatternAnchor {
    None,
    Start,
    End,
    Both,
}

/// A parsed pattern.
#[derive(Debug, Clone)]
pub(super) struct PlaceholderPattern {
    anchor: PatternAnchor,
    parts: Vec<PatternToken>,
}

#[derive(Debug, Clone, PartialEq)]
enum PatternToken {
    Literal(String),
    Number,
    Uuid,
    Ip4,
    Time,
    Date,
    DateTime,
    Word,
}

impl PlaceholderPattern {
    pub(super) fn new(anchor: PatternAnchor, pattern: &str) -> Self {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut rest = pattern;
        while let Some(offset) = rest.find('<') {
            let (before, tail) = rest.split_at(offset);
            literal.push_str(before);
            let Some((placeholder, after)) = tail.split_once('>') else {
                rest = tail;
                break;
            };
            match parse_placeholder(placeholder) {
                Some(part) => {
                    push_literal(&mut parts, &mut literal);
                    parts.push(part);
                }
                None => {
                    literal.push_str(placeholder);
                    literal.push('>');
                }
            }
            rest = after;
        }
        literal.push_str(rest);
        push_literal(&mut parts, &mut literal);
        Self { anchor, parts }
    }

    pub(super) fn matches(&self, value: &str) -> bool {
        let to_end = matches!(self.anchor, PatternAnchor::End | PatternAnchor::Both);
        let accepted = |end: Option<usize>| end.is_some_and(|end| !to_end || end == value.len());
        if matches!(self.anchor, PatternAnchor::Start | PatternAnchor::Both) {
            return accepted(self.match_at(value, 0));
        }
        let mut starts = value.char_indices().map(|(offset, _)| offset).chain([value.len()]);
        match self.parts.first() {
            Some(PatternToken::Literal(literal)) => value
                .match_indices(literal.as_str())
                .any(|(offset, _)| accepted(self.match_at(value, offset))),
            // A match that starts inside a word ends where one from the start of the word does, so only word starts are
            // tried.
            Some(PatternToken::Word) => word_starts(value).any(|offset| accepted(self.match_at(value, offset))),
            _ => starts.any(|offset| accepted(self.match_at(value, offset))),
        }
    }

    /// Returns the end offset of a match that starts at `start`.
    fn match_at(&self, value: &str, start: usize) -> Option<usize> {
        self.parts
            .iter()
            .try_fold(start, |offset, part| part.match_at(value, offset))
    }
}

fn push_literal(parts: &mut Vec<PatternToken>, literal: &mut String) {
    if !literal.is_empty() {
        parts.push(PatternToken::Literal(std::mem::take(literal)));
    }
}

fn parse_placeholder(placeholder: &str) -> Option<PatternToken> {
    Some(match placeholder {
        "<N" => PatternToken::Number,
        "<UUID" => PatternToken::Uuid,
        "<IP4" => PatternToken::Ip4,
        "<TIME" => PatternToken::Time,
        "<DATE" => PatternToken::Date,
        "<DATETIME" => PatternToken::DateTime,
        "<W" => PatternToken::Word,
        _ => return None,
    })
}

impl PatternToken {
    fn match_at(&self, value: &str, offset: usize) -> Option<usize> {
        match self {
            Self::Literal(literal) => value
                .get(offset..)?
                .starts_with(literal.as_str())
                .then(|| offset + literal.len()),
            Self::Number => match_number(value, offset),
            Self::Uuid => match_separated_numbers(value, offset, 5, b'-'),
            Self::Ip4 => match_separated_numbers(value, offset, 4, b'.'),
            Self::Time => match_time(value, offset),
            Self::Date => match_date(value, offset),
            Self::DateTime => match_date_time(value, offset),
            Self::Word => match_word(value, offset),
        }
    }
}

/// Matches a decimal number, or a hexadecimal number with an even number of at least four digits (shorter ones count as
/// words). The only letters allowed next to it are units and other common affixes.
fn match_number(value: &str, offset: usize) -> Option<usize> {
    let is_boundary =
        |c: Option<char>, allowed_letters: &str| c.is_none_or(|c| !is_word_char(c) || allowed_letters.contains(c));
    // Check this first. Otherwise a long number would be scanned again from each of its digits.
    if !is_boundary(value.get(..offset)?.chars().next_back(), "_TXxvshm") {
        return None;
    }
    let digits = value.get(offset..)?;
    let length = digits.bytes().take_while(u8::is_ascii_hexdigit).count();
    let digits = digits.get(..length)?;
    let decimal = digits.bytes().all(|b| b.is_ascii_digit());
    if length == 0 || !decimal && (length < 4 || length % 2 == 1) {
        return None;
    }
    is_boundary(value.get(offset + length..)?.chars().next(), "_TZsmhun").then_some(offset + length)
}

fn match_separated_numbers(value: &str, offset: usize, count: usize, separator: u8) -> Option<usize> {
    (1..count).try_fold(match_number(value, offset)?, |end, _| {
        match_number(value, match_byte(value, end, &[separator])?)
    })
}

/// Matches one of these bytes and returns the offset after it.
fn match_byte(value: &str, offset: usize, bytes: &[u8]) -> Option<usize> {
    let byte = value.as_bytes().get(offset)?;
    bytes.contains(byte).then_some(offset + 1)
}

/// `hh:mm:ss` with an optional fraction.
fn match_time(value: &str, offset: usize) -> Option<usize> {
    let end = match_separated_numbers(value, offset, 3, b':')?;
    let fraction = match_byte(value, end, b".,").and_then(|offset| match_number(value, offset));
    Some(fraction.unwrap_or(end))
}

fn match_date(value: &str, offset: usize) -> Option<usize> {
    match_separated_numbers(value, offset, 3, b'-').or_else(|| match_separated_numbers(value, offset, 3, b'/'))
}

/// A date and a time, with an optional zone.
fn match_date_time(value: &str, offset: usize) -> Option<usize> {
    let end = match_time(value, match_byte(value, match_date(value, offset)?, b"T ")?)?;
    let zone = match_byte(value, end, b"Z")
        .or_else(|| match_separated_numbers(value, match_byte(value, end, b"+-")?, 2, b':'));
    Some(zone.unwrap_or(end))
}

/// Returns the offsets of all word starts and all non-word characters.
fn word_starts(value: &str) -> impl Iterator<Item = usize> {
    let mut is_in_word = false;
    value.char_indices().filter_map(move |(offset, c)| {
        let was_in_word = std::mem::replace(&mut is_in_word, is_word_char(c));
        (!(was_in_word && is_in_word)).then_some(offset)
    })
}

/// A quoted string or a run of word characters.
fn match_word(value: &str, offset: usize) -> Option<usize> {
    let rest = value.get(offset..)?;
    let first = rest.chars().next()?;
    if matches!(first, '"' | '\'' | '`') {
        return Some(offset + quoted_length(rest, first)?);
    }
    let length = rest.find(|c| !is_word_char(c)).unwrap_or(rest.len());
    (length > 0).then_some(offset + length)
}

/// Returns the length of the quoted string at the start of `text`. A backslash escapes, except within backticks.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut escaped = true;
    for (offset, c) in text.char_indices() {
        if escaped {
            escaped = false;
        } else if c == quote {
            return Some(offset + 1);
        } else {
            escaped = c == '\\' && quote != '`';
        }
    }
    None
}
