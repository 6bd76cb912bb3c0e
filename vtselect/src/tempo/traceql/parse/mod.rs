//! Tokens to a syntax tree. What has no meaning is refused here, too: here it is known where it stands.

mod field;
mod meant;
mod metrics;
mod pipeline;

use super::ast::{Constant, Field, Query};
use super::attribute::{Attribute, Intrinsic};
use super::error::{Fault, ParseError};
use super::lexer::{Token, tokens};

/// Longer queries are refused.
const MAX_BYTES: usize = 128 << 10;
/// Levels of a tree. Work on trees takes a part of the stack for each.
const MAX_DEPTH: usize = 100;

/// Reads a query.
///
/// # Errors
/// For a text that is none, with the place and what was expected there.
pub fn parse(query: &str) -> Result<Query, ParseError> {
    let parsed = Parser::new(query, false).and_then(|mut parser| parser.query());
    parsed.map_err(|fault| fault.in_query(query))
}

/// Reads a query that somebody is still writing: conditions whose right side is missing hold for all spans, and the last brace
/// may be missing.
///
/// # Errors
/// For what is no beginning of a query either.
pub fn parse_unfinished(query: &str) -> Result<Query, ParseError> {
    let parsed = Parser::new(query, true).and_then(|mut parser| parser.query());
    parsed.map_err(|fault| fault.in_query(query))
}

/// Reads the name of something that spans have: `.a`, `resource.service.name`, `status`.
///
/// # Errors
/// For any other text.
pub fn parse_attribute(name: &str) -> Result<Attribute, ParseError> {
    let parsed = Parser::new(name, false).and_then(|mut parser| {
        let attribute = parser.attribute()?;
        parser.end("the end of the name")?;
        Ok(attribute)
    });
    parsed.map_err(|fault| fault.in_query(name))
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
    /// Whether the query may be unfinished
    is_unfinished: bool,
    /// Parentheses and the like around the next token
    level: usize,
    /// Levels of the tree that was made last
    height: usize,
}

impl Parser {
    fn new(text: &str, is_unfinished: bool) -> Result<Self, Fault> {
        if text.len() > MAX_BYTES {
            return Err(Fault::syntax(
                MAX_BYTES,
                format!("a query may have at most {MAX_BYTES} bytes"),
            ));
        }
        Ok(Self {
            tokens: tokens(text)?,
            next: 0,
            is_unfinished,
            level: 0,
            height: 0,
        })
    }

    fn peek(&self) -> &Token {
        self.tokens.get(self.next).map_or(&Token::End, |(_, token)| token)
    }

    /// Where the next token stands.
    fn place(&self) -> usize {
        let token = self.tokens.get(self.next).or(self.tokens.last());
        token.map_or(0, |(at, _)| *at)
    }

    fn is_sign(&self, sign: &str) -> bool {
        matches!(self.peek(), Token::Sign(next) if *next == sign)
    }

    /// Takes the sign if it comes next.
    fn take(&mut self, sign: &str) -> bool {
        let is_next = self.is_sign(sign);
        self.next += usize::from(is_next);
        is_next
    }

    /// Takes the word if it comes next, and before a parenthesis, which is taken, too.
    fn take_call(&mut self, name: &str) -> bool {
        let is_name = matches!(self.peek(), Token::Word(word) if word == name);
        let is_next = is_name && matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign("("))));
        self.next += if is_next { 2 } else { 0 };
        is_next
    }

    fn expect(&mut self, sign: &'static str, expected: &str) -> Result<(), Fault> {
        match self.take(sign) {
            true => Ok(()),
            false => Err(self.unexpected(expected)),
        }
    }

    fn end(&self, expected: &str) -> Result<(), Fault> {
        match self.peek() {
            Token::End => Ok(()),
            _ => Err(self.unexpected(expected)),
        }
    }

    /// The next token is not what was expected.
    fn unexpected(&self, expected: &str) -> Fault {
        match self.peek() {
            Token::Sign("==") => Fault::syntax(self.place(), "use a single `=` to compare values"),
            found => {
                let before = self.tokens.get(..self.next).unwrap_or_default();
                let meant = match found {
                    Token::Word(word) => meant::meant(before, word),
                    _ => None,
                };
                let meant = meant.map_or_else(String::new, |meant| format!("; {meant}"));
                Fault::expected(self.place(), expected, format!("{found}{meant}"))
            }
        }
    }

    /// Reads what stands one level deeper.
    fn inside<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.level >= MAX_DEPTH {
            return Err(self.too_deep());
        }
        self.level += 1;
        let inner = read(self);
        self.level -= 1;
        self.grow(0)?;
        inner
    }

    /// Notes that a tree has been put on the last one and another of this height.
    fn grow(&mut self, other: usize) -> Result<(), Fault> {
        self.height = self.height.max(other) + 1;
        match self.height <= MAX_DEPTH {
            true => Ok(()),
            false => Err(self.too_deep()),
        }
    }

    fn too_deep(&self) -> Fault {
        Fault::syntax(
            self.place(),
            format!(
                "the query is nested too deeply: at most {MAX_DEPTH} levels of parentheses and operators are allowed"
            ),
        )
    }

    fn attribute(&mut self) -> Result<Attribute, Fault> {
        let attribute = match self.peek() {
            Token::Attribute(attribute) => Some(attribute.clone()),
            Token::Word(word) => Attribute::intrinsic(word),
            _ => None,
        };
        let attribute = attribute.ok_or_else(|| self.no_attribute())?;
        self.next += 1;
        Ok(attribute)
    }

    /// Why the next token names nothing that spans have.
    fn no_attribute(&self) -> Fault {
        let Token::Word(word) = self.peek() else {
            return self.unexpected("an attribute such as span.http.method, or a field such as duration");
        };
        let fields = match word.split_once(':') {
            Some((scope, _)) => Intrinsic::of_scope(scope).collect::<Vec<_>>().join(", "),
            None if word == "parent" => "parent.name, parent.duration or parent.resource.service.name".to_owned(),
            None => return self.unexpected("an attribute such as span.http.method, or a field such as duration"),
        };
        let known = match fields.as_str() {
            "" => "duration, span:id or trace:id",
            fields => fields,
        };
        Fault::meaning(
            self.place(),
            format!("unknown field `{word}`: expected one such as {known}"),
        )
    }

    /// One or more with commas in between.
    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        let mut items = vec![read(self)?];
        while self.take(",") {
            items.push(read(self)?);
        }
        Ok(items)
    }

    /// What stands between braces, the first of which is taken.
    fn filter(&mut self) -> Result<Field, Fault> {
        self.height = 0;
        let start = self.place();
        let condition = match self.is_sign("}") || self.is_unfinished && *self.peek() == Token::End {
            true => Field::Value(Constant::Bool(true)),
            false => self.inside(|parser| parser.field(0))?,
        };
        if !(self.is_unfinished && *self.peek() == Token::End) {
            self.expect("}", "an operator, or `}` at the end of the conditions")?;
        }
        condition
            .check_condition()
            .map_err(|reason| Fault::meaning(start, reason))?;
        Ok(condition)
    }
}
