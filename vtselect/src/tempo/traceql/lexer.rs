//! Text to tokens.

use super::ast::Constant;
use super::attribute::{Attribute, Name, Scope};
use super::error::Fault;
use crate::go::duration;
use crate::go::quote::unquote_prefix;
use std::fmt;

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Token {
    /// One of [`SIGNS`]
    Sign(&'static str),
    /// A keyword, a function or an intrinsic field, also `trace:id`
    Word(String),
    /// With a scope or a dot in front of it
    Attribute(Attribute),
    /// A number, a duration or a text
    Constant(Constant),
    End,
}

/// Longer ones before those that they begin with.
const SIGNS: [&str; 40] = [
    "&->>", "&<<-", "->>", "<<-", "&>>", "&<<", "!>>", "!<<", "&&", "||", "&>", "&<", "&~", "!=", "!~", "!>", "!<",
    "=~", "==", ">=", "<=", ">>", "<<", "=", "!", "~", ">", "<", "|", "+", "-", "*", "/", "%", "^", "{", "}", "(", ")",
    ",",
];

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sign(sign) => write!(f, "`{sign}`"),
            Self::Word(word) => write!(f, "`{word}`"),
            Self::Attribute(attribute) => write!(f, "`{attribute}`"),
            Self::Constant(value) => value.fmt(f),
            Self::End => f.write_str("the end of the query"),
        }
    }
}

/// Whether the name of an attribute ends before it, unless it is in quotes.
pub(super) fn ends_name(c: char) -> bool {
    c.is_whitespace() || "{}()=~!<>&|^,".contains(c)
}

/// All tokens with their places in the text; the last is [`Token::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<(usize, Token)>, Fault> {
    let (mut lexer, mut tokens) = (Lexer { text, at: 0 }, Vec::new());
    loop {
        lexer.skip_blanks()?;
        let at = lexer.at;
        let token = lexer.token()?;
        let is_last = token == Token::End;
        tokens.push((at, token));
        if is_last {
            return Ok(tokens);
        }
    }
}

struct Lexer<'t> {
    text: &'t str,
    at: usize,
}

impl<'t> Lexer<'t> {
    fn rest(&self) -> &'t str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn first(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Takes the characters for which `is_part` holds.
    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'t str {
        let rest = self.rest();
        let taken = rest.split(|c| !is_part(c)).next().unwrap_or_default();
        self.at += taken.len();
        taken
    }

    /// Blanks and comments.
    fn skip_blanks(&mut self) -> Result<(), Fault> {
        loop {
            self.take_while(char::is_whitespace);
            if self.rest().starts_with("//") {
                self.take_while(|c| c != '\n');
            } else if let Some(comment) = self.rest().strip_prefix("/*") {
                let Some(end) = comment.find("*/") else {
                    return Err(Fault::syntax(self.at, "unterminated comment: expected */"));
                };
                self.at += end + 4;
            } else {
                return Ok(());
            }
        }
    }

    fn token(&mut self) -> Result<Token, Fault> {
        let Some(first) = self.first() else {
            return Ok(Token::End);
        };
        let second = self.rest().chars().nth(1);
        match first {
            '0'..='9' => self.number(),
            '.' if second.is_some_and(|c| c.is_ascii_digit()) => self.number(),
            '.' => {
                self.at += 1;
                self.name(Scope::Any)
            }
            '"' | '`' => self.quoted(),
            '“' | '”' | '„' => self.typographic(first, &['“', '”', '"']),
            '«' => self.typographic(first, &['»']),
            '\'' => Err(Fault::syntax(
                self.at,
                "strings must be in double quotes or backquotes, not in single quotes",
            )),
            ':' if second.is_some_and(is_of_word) => self.word(),
            c if is_of_word(c) => self.word(),
            c => {
                let sign = SIGNS.into_iter().find(|sign| self.rest().starts_with(sign));
                let sign = sign.ok_or_else(|| Fault::syntax(self.at, format!("unexpected character `{c}`")))?;
                self.at += sign.len();
                Ok(Token::Sign(sign))
            }
        }
    }

    fn quoted(&mut self) -> Result<Token, Fault> {
        let Some((text, length)) = unquote_prefix(self.rest()) else {
            return Err(Fault::syntax(
                self.at,
                "this string has no closing quote, or has an unknown backslash escape",
            ));
        };
        self.at += length;
        Ok(Token::Constant(Constant::Text(text.into())))
    }

    /// A text in quotes such as word processors and web pages make of others. It has no escapes.
    fn typographic(&mut self, open: char, close: &[char]) -> Result<Token, Fault> {
        let inside = self.rest().get(open.len_utf8()..).unwrap_or_default();
        let Some((text, rest)) = inside.split_once(close) else {
            return Err(Fault::syntax(self.at, "this string has no closing quote"));
        };
        self.at = self.text.len() - rest.len();
        Ok(Token::Constant(Constant::Text(text.into())))
    }

    fn number(&mut self) -> Result<Token, Fault> {
        let start = self.at;
        let mut number = self.take_while(|c| c.is_ascii_digit() || c == '.').to_owned();
        let mut is_whole = !number.contains('.');
        // An exponent; `1e` alone is a bad unit.
        let mut exponent = self.rest().chars();
        if exponent.next().is_some_and(|c| matches!(c, 'e' | 'E')) {
            let sign = exponent.next().filter(|c| matches!(c, '+' | '-'));
            let digit = if sign.is_some() {
                exponent.next()
            } else {
                self.rest().chars().nth(1)
            };
            if digit.is_some_and(|c| c.is_ascii_digit()) {
                self.at += 1 + sign.map_or(0, char::len_utf8);
                let digits = self.take_while(|c| c.is_ascii_digit());
                number = format!("{number}e{}{digits}", sign.unwrap_or('+'));
                is_whole = false;
            }
        }
        if self.first().is_some_and(char::is_alphabetic) {
            self.take_while(|c| c.is_alphanumeric() || c == '.');
            let text = self.text.get(start..self.at).unwrap_or_default();
            let nanos = nanos(text)
                .ok_or_else(|| Fault::expected(start, "a number, or a duration such as 1.5s or 200ms", text))?;
            return Ok(Token::Constant(Constant::Duration(nanos)));
        }
        let constant = match is_whole {
            true => number.parse().ok().map(Constant::Int),
            false => number.parse().ok().map(Constant::Float),
        };
        let constant =
            constant.ok_or_else(|| Fault::syntax(start, format!("{number} is not a valid 64-bit number")))?;
        Ok(Token::Constant(constant))
    }

    fn word(&mut self) -> Result<Token, Fault> {
        let start = self.at;
        let word = self.take_while(is_of_word);
        match self.first() {
            Some(':') => {
                self.at += 1;
                self.take_while(is_of_word);
                Ok(Token::Word(
                    self.text.get(start..self.at).unwrap_or_default().to_owned(),
                ))
            }
            Some('.') if word == "parent" => {
                self.at += 1;
                self.of_parent()
            }
            Some('.') => {
                let scope = Scope::named(word).ok_or_else(|| {
                    let found = self
                        .text
                        .get(start..)
                        .unwrap_or_default()
                        .split(ends_name)
                        .next()
                        .unwrap_or_default();
                    Fault::expected(
                        start,
                        format!("an attribute with its scope, such as resource.{found}, or .{found}"),
                        format!("`{found}`"),
                    )
                })?;
                self.at += 1;
                self.name(scope)
            }
            _ => Ok(Token::Word(word.to_owned())),
        }
    }

    /// What follows `parent.`: an attribute with or without a scope, or an intrinsic field.
    fn of_parent(&mut self) -> Result<Token, Fault> {
        let rest = self.rest();
        let scope = Scope::NAMED.into_iter().find(|(name, _)| {
            let rest = rest.strip_prefix(name);
            rest.is_some_and(|rest| rest.starts_with('.'))
        });
        let whole = rest.split(ends_name).next().unwrap_or_default();
        let name = match (scope, Name::intrinsic(whole)) {
            (Some((name, scope)), _) => {
                self.at += name.len() + 1;
                Name::Key(scope, self.key()?.into())
            }
            (None, Some(name)) => {
                self.at += whole.len();
                name
            }
            (None, None) => Name::Key(Scope::Any, self.key()?.into()),
        };
        Ok(Token::Attribute(Attribute { of_parent: true, name }))
    }

    fn name(&mut self, scope: Scope) -> Result<Token, Fault> {
        let key = self.key()?;
        Ok(Token::Attribute(Name::Key(scope, key.into()).into()))
    }

    /// The name of an attribute, parts of which may be in quotes.
    fn key(&mut self) -> Result<String, Fault> {
        let start = self.at;
        let mut key = String::new();
        while let Some(c) = self.first().filter(|c| !ends_name(*c)) {
            self.at += c.len_utf8();
            match c {
                '"' => self.quoted_part(&mut key)?,
                c => key.push(c),
            }
        }
        match key.is_empty() {
            true => Err(Fault::syntax(start, "expected the name of an attribute after the dot")),
            false => Ok(key),
        }
    }

    /// Up to the closing quote.
    fn quoted_part(&mut self, key: &mut String) -> Result<(), Fault> {
        let start = self.at;
        while let Some(c) = self.first() {
            self.at += c.len_utf8();
            match c {
                '"' => return Ok(()),
                '\\' => match self.first() {
                    Some(escaped @ ('"' | '\\')) => {
                        self.at += 1;
                        key.push(escaped);
                    }
                    _ => {
                        return Err(Fault::syntax(
                            self.at,
                            "in names, a backslash can only escape \" and \\",
                        ));
                    }
                },
                c => key.push(c),
            }
        }
        Err(Fault::syntax(start, "this name has no closing quote"))
    }
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

const NANOS_PER_DAY: i64 = 86_400_000_000_000;

/// Go's durations, before which years, weeks and days may stand.
fn nanos(text: &str) -> Option<i64> {
    let (mut days, mut rest) = (0i64, text);
    for (unit, length) in [('y', 365), ('w', 7), ('d', 1)] {
        if let Some((count, behind)) = rest.split_once(unit) {
            days = days.checked_add(count.parse::<i64>().ok()?.checked_mul(length)?)?;
            rest = behind;
        }
    }
    let time = match rest {
        "" => 0,
        rest => duration::parse(rest).ok()?,
    };
    days.checked_mul(NANOS_PER_DAY)?.checked_add(time)
}
