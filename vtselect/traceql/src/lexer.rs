//! The TraceQL lexer.

use super::ast::TraceQlLiteral;
use super::attribute::{AttributeName, AttributeScope, TraceQlAttribute};
use super::error::RawParseError;
use std::fmt;
use vtselect_go_formats::duration;
use vtselect_go_formats::quote::unquote_prefix;

#[derive(Clone, PartialEq, Debug)]
pub(super) enum TraceQlToken {
    /// An operator or punctuation: one of [`SYMBOLS`].
    Symbol(&'static str),
    /// A keyword, function name or intrinsic field, including forms such as `trace:id`.
    Word(String),
    /// An attribute with a scope or a leading dot.
    Attribute(TraceQlAttribute),
    /// A number, duration or string.
    Literal(TraceQlLiteral),
    End,
}

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 40] = [
    "&->>", "&<<-", "->>", "<<-", "&>>", "&<<", "!>>", "!<<", "&&", "||", "&>", "&<", "&~", "!=", "!~", "!>", "!<",
    "=~", "==", ">=", "<=", ">>", "<<", "=", "!", "~", ">", "<", "|", "+", "-", "*", "/", "%", "^", "{", "}", "(", ")",
    ",",
];

impl fmt::Display for TraceQlToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Symbol(symbol) => write!(f, "`{symbol}`"),
            Self::Word(word) => write!(f, "`{word}`"),
            Self::Attribute(attribute) => write!(f, "`{attribute}`"),
            Self::Literal(value) => value.fmt(f),
            Self::End => f.write_str("the end of the query"),
        }
    }
}

/// Returns true if `c` ends an unquoted attribute name.
pub(super) fn ends_name(c: char) -> bool {
    c.is_whitespace() || "{}()=~!<>&|^,".contains(c)
}

/// Returns all tokens with their byte offsets. The last one is [`TraceQlToken::End`].
pub(super) fn tokenize(text: &str) -> Result<Vec<(usize, TraceQlToken)>, RawParseError> {
    let mut lexer = TraceQlLexer { text, offset: 0 };
    let mut tokens = Vec::new();
    loop {
        lexer.skip_trivia()?;
        let offset = lexer.offset;
        let token = lexer.next_token()?;
        let is_last = token == TraceQlToken::End;
        tokens.push((offset, token));
        if is_last {
            return Ok(tokens);
        }
    }
}

struct TraceQlLexer<'t> {
    text: &'t str,
    offset: usize,
}

impl<'t> TraceQlLexer<'t> {
    fn rest(&self) -> &'t str {
        self.text.get(self.offset..).unwrap_or_default()
    }

    fn peek_char(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Consumes characters while `predicate` holds, and returns them.
    fn take_while(&mut self, predicate: impl Fn(char) -> bool) -> &'t str {
        let rest = self.rest();
        let taken = rest.split(|c| !predicate(c)).next().unwrap_or_default();
        self.offset += taken.len();
        taken
    }

    /// Skips whitespace and comments.
    fn skip_trivia(&mut self) -> Result<(), RawParseError> {
        loop {
            self.take_while(char::is_whitespace);
            if self.rest().starts_with("//") {
                self.take_while(|c| c != '\n');
            } else if let Some(comment) = self.rest().strip_prefix("/*") {
                let Some(end) = comment.find("*/") else {
                    return Err(RawParseError::syntax(self.offset, "unterminated comment: expected */"));
                };
                self.offset += end + 4;
            } else {
                return Ok(());
            }
        }
    }

    fn next_token(&mut self) -> Result<TraceQlToken, RawParseError> {
        let Some(first) = self.peek_char() else {
            return Ok(TraceQlToken::End);
        };
        let second = self.rest().chars().nth(1);
        match first {
            '0'..='9' => self.lex_number(),
            '.' if second.is_some_and(|c| c.is_ascii_digit()) => self.lex_number(),
            '.' => {
                self.offset += 1;
                self.lex_attribute(AttributeScope::Any)
            }
            '"' | '`' => self.lex_string(),
            '“' | '”' | '„' => self.lex_typographic_string(first, &['“', '”', '"']),
            '«' => self.lex_typographic_string(first, &['»']),
            '\'' => Err(RawParseError::syntax(
                self.offset,
                "strings must be in double quotes or backquotes, not in single quotes",
            )),
            ':' if second.is_some_and(is_word_char) => self.lex_word(),
            c if is_word_char(c) => self.lex_word(),
            c => {
                let symbol = SYMBOLS.into_iter().find(|symbol| self.rest().starts_with(symbol));
                let symbol =
                    symbol.ok_or_else(|| RawParseError::syntax(self.offset, format!("unexpected character `{c}`")))?;
                self.offset += symbol.len();
                Ok(TraceQlToken::Symbol(symbol))
            }
        }
    }

    fn lex_string(&mut self) -> Result<TraceQlToken, RawParseError> {
        let Some((text, length)) = unquote_prefix(self.rest()) else {
            return Err(RawParseError::syntax(
                self.offset,
                "this string has no closing quote, or has an unknown backslash escape",
            ));
        };
        self.offset += length;
        Ok(TraceQlToken::Literal(TraceQlLiteral::Str(text.into())))
    }

    /// Lexes a string in typographic quotes, as produced by word processors and web pages. It has no escapes.
    fn lex_typographic_string(&mut self, open: char, close: &[char]) -> Result<TraceQlToken, RawParseError> {
        let inside = self.rest().get(open.len_utf8()..).unwrap_or_default();
        let Some((text, rest)) = inside.split_once(close) else {
            return Err(RawParseError::syntax(self.offset, "this string has no closing quote"));
        };
        self.offset = self.text.len() - rest.len();
        Ok(TraceQlToken::Literal(TraceQlLiteral::Str(text.into())))
    }

    fn lex_number(&mut self) -> Result<TraceQlToken, RawParseError> {
        let start = self.offset;
        let mut number = self.take_while(|c| c.is_ascii_digit() || c == '.').to_owned();
        let mut is_integer = !number.contains('.');
        // Check for an exponent. In `1e` without digits, the `e` is an invalid unit.
        let mut exponent = self.rest().chars();
        if exponent.next().is_some_and(|c| matches!(c, 'e' | 'E')) {
            let sign = exponent.next().filter(|c| matches!(c, '+' | '-'));
            let digit = if sign.is_some() {
                exponent.next()
            } else {
                self.rest().chars().nth(1)
            };
            if digit.is_some_and(|c| c.is_ascii_digit()) {
                self.offset += 1 + sign.map_or(0, char::len_utf8);
                let digits = self.take_while(|c| c.is_ascii_digit());
                number = format!("{number}e{}{digits}", sign.unwrap_or('+'));
                is_integer = false;
            }
        }
        if self.peek_char().is_some_and(char::is_alphabetic) {
            self.take_while(|c| c.is_alphanumeric() || c == '.');
            let text = self.text.get(start..self.offset).unwrap_or_default();
            let nanos = parse_duration_literal(text)
                .ok_or_else(|| RawParseError::expected(start, "a number, or a duration such as 1.5s or 200ms", text))?;
            return Ok(TraceQlToken::Literal(TraceQlLiteral::Duration(nanos)));
        }
        let literal = if is_integer {
            number.parse().ok().map(TraceQlLiteral::Int)
        } else {
            number.parse().ok().map(TraceQlLiteral::Float)
        };
        let literal =
            literal.ok_or_else(|| RawParseError::syntax(start, format!("{number} is not a valid 64-bit number")))?;
        Ok(TraceQlToken::Literal(literal))
    }

    fn lex_word(&mut self) -> Result<TraceQlToken, RawParseError> {
        let start = self.offset;
        let word = self.take_while(is_word_char);
        match self.peek_char() {
            Some(':') => {
                self.offset += 1;
                self.take_while(is_word_char);
                Ok(TraceQlToken::Word(
                    self.text.get(start..self.offset).unwrap_or_default().to_owned(),
                ))
            }
            Some('.') if word == "parent" => {
                self.offset += 1;
                self.lex_parent_attribute()
            }
            Some('.') => {
                let scope = AttributeScope::from_name(word).ok_or_else(|| {
                    let found = self
                        .text
                        .get(start..)
                        .unwrap_or_default()
                        .split(ends_name)
                        .next()
                        .unwrap_or_default();
                    RawParseError::expected(
                        start,
                        format!("an attribute with its scope, such as resource.{found}, or .{found}"),
                        format!("`{found}`"),
                    )
                })?;
                self.offset += 1;
                self.lex_attribute(scope)
            }
            _ => Ok(TraceQlToken::Word(word.to_owned())),
        }
    }

    /// Lexes the part after `parent.`: a scoped or unscoped attribute, or an intrinsic field.
    fn lex_parent_attribute(&mut self) -> Result<TraceQlToken, RawParseError> {
        let rest = self.rest();
        let scope = AttributeScope::NAMED.into_iter().find(|(name, _)| {
            let rest = rest.strip_prefix(name);
            rest.is_some_and(|rest| rest.starts_with('.'))
        });
        let full_name = rest.split(ends_name).next().unwrap_or_default();
        let name = match (scope, AttributeName::intrinsic(full_name)) {
            (Some((name, scope)), _) => {
                self.offset += name.len() + 1;
                AttributeName::Key(scope, self.lex_key()?.into())
            }
            (None, Some(name)) => {
                self.offset += full_name.len();
                name
            }
            (None, None) => AttributeName::Key(AttributeScope::Any, self.lex_key()?.into()),
        };
        Ok(TraceQlToken::Attribute(TraceQlAttribute { on_parent: true, name }))
    }

    fn lex_attribute(&mut self, scope: AttributeScope) -> Result<TraceQlToken, RawParseError> {
        let key = self.lex_key()?;
        Ok(TraceQlToken::Attribute(AttributeName::Key(scope, key.into()).into()))
    }

    /// Lexes an attribute key, parts of which may be quoted.
    fn lex_key(&mut self) -> Result<String, RawParseError> {
        let start = self.offset;
        let mut key = String::new();
        while let Some(c) = self.peek_char().filter(|c| !ends_name(*c)) {
            self.offset += c.len_utf8();
            match c {
                '"' => self.lex_quoted_key_part(&mut key)?,
                c => key.push(c),
            }
        }
        if key.is_empty() {
            Err(RawParseError::syntax(
                start,
                "expected the name of an attribute after the dot",
            ))
        } else {
            Ok(key)
        }
    }

    /// Appends the characters up to the closing quote to `key`.
    fn lex_quoted_key_part(&mut self, key: &mut String) -> Result<(), RawParseError> {
        let start = self.offset;
        while let Some(c) = self.peek_char() {
            self.offset += c.len_utf8();
            match c {
                '"' => return Ok(()),
                '\\' => match self.peek_char() {
                    Some(escaped @ ('"' | '\\')) => {
                        self.offset += 1;
                        key.push(escaped);
                    }
                    _ => {
                        return Err(RawParseError::syntax(
                            self.offset,
                            "in names, a backslash can only escape \" and \\",
                        ));
                    }
                },
                c => key.push(c),
            }
        }
        Err(RawParseError::syntax(start, "this name has no closing quote"))
    }
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

const NANOS_PER_DAY: i64 = 86_400_000_000_000;

/// Parses a Go duration, optionally preceded by years, weeks and days, into nanoseconds.
fn parse_duration_literal(text: &str) -> Option<i64> {
    let mut days = 0i64;
    let mut rest = text;
    for (unit, days_per_unit) in [('y', 365), ('w', 7), ('d', 1)] {
        if let Some((count, remainder)) = rest.split_once(unit) {
            days = days.checked_add(count.parse::<i64>().ok()?.checked_mul(days_per_unit)?)?;
            rest = remainder;
        }
    }
    let time = match rest {
        "" => 0,
        rest => duration::parse(rest).ok()?,
    };
    days.checked_mul(NANOS_PER_DAY)?.checked_add(time)
}
