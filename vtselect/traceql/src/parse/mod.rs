//! The TraceQL parser. It also reports semantic errors, because it knows their positions.

mod error_hints;
mod field;
mod metrics;
mod pipeline;

use super::ast::{FieldExpr, TraceQlLiteral, TraceQlQuery};
use super::attribute::{IntrinsicField, TraceQlAttribute};
use super::error::{RawParseError, TraceQlParseError};
use super::lexer::{TraceQlToken, tokenize};

/// Maximum length of a query.
const MAX_QUERY_BYTES: usize = 128 << 10;
/// Maximum depth of the syntax tree. Code that walks the tree uses stack space for each level.
const MAX_DEPTH: usize = 100;

/// Parses a query.
///
/// # Errors
/// Fails if the query is invalid. The error has the position and what was expected there.
pub fn parse(query: &str) -> Result<TraceQlQuery, TraceQlParseError> {
    let parsed = TraceQlParser::new(query, false).and_then(|mut parser| parser.parse_query());
    parsed.map_err(|error| error.into_parse_error(query))
}

/// Parses a query that the user is still typing. A comparison without a right side matches all spans, and the last
/// brace may be missing.
///
/// # Errors
/// Fails if the text is not the beginning of a valid query.
pub fn parse_unfinished(query: &str) -> Result<TraceQlQuery, TraceQlParseError> {
    let parsed = TraceQlParser::new(query, true).and_then(|mut parser| parser.parse_query());
    parsed.map_err(|error| error.into_parse_error(query))
}

/// Parses the name of an attribute or intrinsic field, such as `.a`, `resource.service.name` or `status`.
///
/// # Errors
/// Fails for any other text.
pub fn parse_attribute(name: &str) -> Result<TraceQlAttribute, TraceQlParseError> {
    let parsed = TraceQlParser::new(name, false).and_then(|mut parser| {
        let attribute = parser.parse_attribute()?;
        parser.expect_end("the end of the name")?;
        Ok(attribute)
    });
    parsed.map_err(|error| error.into_parse_error(name))
}

struct TraceQlParser {
    tokens: Vec<(usize, TraceQlToken)>,
    next: usize,
    /// True if the query may be unfinished.
    allow_unfinished: bool,
    /// Nesting depth at the next token, from parentheses and similar constructs.
    depth: usize,
    /// Height of the most recently built subtree.
    height: usize,
}

impl TraceQlParser {
    fn new(text: &str, allow_unfinished: bool) -> Result<Self, RawParseError> {
        if text.len() > MAX_QUERY_BYTES {
            return Err(RawParseError::syntax(
                MAX_QUERY_BYTES,
                format!("a query may have at most {MAX_QUERY_BYTES} bytes"),
            ));
        }
        Ok(Self {
            tokens: tokenize(text)?,
            next: 0,
            allow_unfinished,
            depth: 0,
            height: 0,
        })
    }

    fn peek(&self) -> &TraceQlToken {
        self.tokens
            .get(self.next)
            .map_or(&TraceQlToken::End, |(_, token)| token)
    }

    /// Returns the byte offset of the next token.
    fn offset(&self) -> usize {
        let token = self.tokens.get(self.next).or(self.tokens.last());
        token.map_or(0, |(offset, _)| *offset)
    }

    fn at_symbol(&self, symbol: &str) -> bool {
        matches!(self.peek(), TraceQlToken::Symbol(next) if *next == symbol)
    }

    /// Consumes the next token if it is `symbol`, and returns whether it was.
    fn eat(&mut self, symbol: &str) -> bool {
        let is_next = self.at_symbol(symbol);
        self.next += usize::from(is_next);
        is_next
    }

    /// Consumes `name(` if it comes next, and returns whether it did.
    fn eat_call(&mut self, name: &str) -> bool {
        let is_name = matches!(self.peek(), TraceQlToken::Word(word) if word == name);
        let is_next = is_name && matches!(self.tokens.get(self.next + 1), Some((_, TraceQlToken::Symbol("("))));
        self.next += if is_next { 2 } else { 0 };
        is_next
    }

    fn expect(&mut self, symbol: &'static str, expected: &str) -> Result<(), RawParseError> {
        if self.eat(symbol) {
            Ok(())
        } else {
            Err(self.unexpected(expected))
        }
    }

    fn expect_end(&self, expected: &str) -> Result<(), RawParseError> {
        match self.peek() {
            TraceQlToken::End => Ok(()),
            _ => Err(self.unexpected(expected)),
        }
    }

    /// Returns the error for an unexpected next token.
    fn unexpected(&self, expected: &str) -> RawParseError {
        match self.peek() {
            TraceQlToken::Symbol("==") => RawParseError::syntax(self.offset(), "use a single `=` to compare values"),
            found => {
                let before = self.tokens.get(..self.next).unwrap_or_default();
                let hint = match found {
                    TraceQlToken::Word(word) => error_hints::hint_for_word(before, word),
                    _ => None,
                };
                let hint = hint.map_or_else(String::new, |hint| format!("; {hint}"));
                RawParseError::expected(self.offset(), expected, format!("{found}{hint}"))
            }
        }
    }

    /// Runs `parse_inner` one nesting level deeper.
    fn nested<T>(
        &mut self,
        parse_inner: impl FnOnce(&mut Self) -> Result<T, RawParseError>,
    ) -> Result<T, RawParseError> {
        if self.depth >= MAX_DEPTH {
            return Err(self.too_deep_error());
        }
        self.depth += 1;
        let inner = parse_inner(self);
        self.depth -= 1;
        self.add_tree_level(0)?;
        inner
    }

    /// Records a new node whose children are the last subtree and one of height `other_height`. Fails if the tree gets
    /// too deep.
    fn add_tree_level(&mut self, other_height: usize) -> Result<(), RawParseError> {
        self.height = self.height.max(other_height) + 1;
        if self.height <= MAX_DEPTH {
            Ok(())
        } else {
            Err(self.too_deep_error())
        }
    }

    fn too_deep_error(&self) -> RawParseError {
        RawParseError::syntax(
            self.offset(),
            format!(
                "the query is nested too deeply: at most {MAX_DEPTH} levels of parentheses and operators are allowed"
            ),
        )
    }

    fn parse_attribute(&mut self) -> Result<TraceQlAttribute, RawParseError> {
        let attribute = match self.peek() {
            TraceQlToken::Attribute(attribute) => Some(attribute.clone()),
            TraceQlToken::Word(word) => TraceQlAttribute::intrinsic(word),
            _ => None,
        };
        let attribute = attribute.ok_or_else(|| self.not_an_attribute_error())?;
        self.next += 1;
        Ok(attribute)
    }

    /// Returns the error for a next token that is not an attribute or intrinsic field.
    fn not_an_attribute_error(&self) -> RawParseError {
        let TraceQlToken::Word(word) = self.peek() else {
            return self.unexpected("an attribute such as span.http.method, or a field such as duration");
        };
        let fields = match word.split_once(':') {
            Some((scope, _)) => IntrinsicField::names_in_scope(scope).collect::<Vec<_>>().join(", "),
            None if word == "parent" => "parent.name, parent.duration or parent.resource.service.name".to_owned(),
            None => return self.unexpected("an attribute such as span.http.method, or a field such as duration"),
        };
        let examples = match fields.as_str() {
            "" => "duration, span:id or trace:id",
            fields => fields,
        };
        RawParseError::semantic(
            self.offset(),
            format!("unknown field `{word}`: expected one such as {examples}"),
        )
    }

    /// Parses one or more comma-separated items.
    fn parse_list<T>(
        &mut self,
        mut parse_item: impl FnMut(&mut Self) -> Result<T, RawParseError>,
    ) -> Result<Vec<T>, RawParseError> {
        let mut items = vec![parse_item(self)?];
        while self.eat(",") {
            items.push(parse_item(self)?);
        }
        Ok(items)
    }

    /// Parses the condition of a `{ ... }` filter. The opening brace has already been consumed.
    fn parse_filter(&mut self) -> Result<FieldExpr, RawParseError> {
        self.height = 0;
        let start = self.offset();
        let condition = if self.at_symbol("}") || self.allow_unfinished && *self.peek() == TraceQlToken::End {
            FieldExpr::Value(TraceQlLiteral::Bool(true))
        } else {
            self.nested(|parser| parser.parse_field(0))?
        };
        if !(self.allow_unfinished && *self.peek() == TraceQlToken::End) {
            self.expect("}", "an operator, or `}` at the end of the conditions")?;
        }
        condition
            .check_condition()
            .map_err(|reason| RawParseError::semantic(start, reason))?;
        Ok(condition)
    }
}
