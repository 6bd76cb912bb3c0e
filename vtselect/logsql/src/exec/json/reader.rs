//! Parses a JSON document into a tree that borrows from the input.

use std::fmt::{self, Write};

use crate::chars::find_unescaped;

/// Maximum nesting depth of arrays and objects.
const MAX_DEPTH: u32 = 300;

/// A JSON value. Strings, numbers, `true` and `false` keep their source form.
#[derive(Debug)]
pub(super) enum JsonNode<'t> {
    Null,
    Literal(&'t str),
    String(EscapedText<'t>),
    Array(Vec<JsonNode<'t>>),
    Object(Vec<(EscapedText<'t>, JsonNode<'t>)>),
}

impl JsonNode<'_> {
    /// Returns the content of a string, or compact JSON for any other value.
    pub(super) fn text(&self) -> String {
        match self {
            Self::String(text) => text.decode(),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for JsonNode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Literal(text) => f.write_str(text),
            Self::String(text) => write!(f, "\"{}\"", text.0),
            Self::Array(items) => {
                f.write_char('[')?;
                for (i, item) in items.iter().enumerate() {
                    f.write_str(if i == 0 { "" } else { "," })?;
                    item.fmt(f)?;
                }
                f.write_char(']')
            }
            Self::Object(members) => {
                f.write_char('{')?;
                for (i, (name, value)) in members.iter().enumerate() {
                    f.write_str(if i == 0 { "" } else { "," })?;
                    write!(f, "\"{}\":", name.0)?;
                    value.fmt(f)?;
                }
                f.write_char('}')
            }
        }
    }
}

/// The source text between the quotes of a JSON string.
#[derive(Debug, Clone, Copy)]
pub(super) struct EscapedText<'t>(&'t str);

impl EscapedText<'_> {
    /// Returns the content of the string.
    pub(super) fn decode(self) -> String {
        let mut text = String::with_capacity(self.0.len());
        let mut rest = self.0;
        while let Some((plain, tail)) = rest.split_once('\\') {
            text.push_str(plain);
            rest = unescape(tail, &mut text).unwrap_or_default();
        }
        text + rest
    }
}

/// A recursive descent JSON parser that holds the unread input.
pub(super) struct LenientJsonParser<'t> {
    rest: &'t str,
}

impl<'t> LenientJsonParser<'t> {
    /// Parses the whole input as a single value.
    pub(super) fn parse(text: &'t str) -> Option<JsonNode<'t>> {
        let mut reader = Self { rest: text };
        let value = reader.value(0)?;
        reader.skip_spaces();
        reader.rest.is_empty().then_some(value)
    }

    fn value(&mut self, depth: u32) -> Option<JsonNode<'t>> {
        self.skip_spaces();
        match self.rest.bytes().next()? {
            b'"' => self.string().map(JsonNode::String),
            b'[' if depth < MAX_DEPTH => self.array(depth + 1),
            b'{' if depth < MAX_DEPTH => self.object(depth + 1),
            b'[' | b'{' => None,
            _ => self.literal(),
        }
    }

    fn array(&mut self, depth: u32) -> Option<JsonNode<'t>> {
        let mut items = Vec::new();
        self.eat('[');
        if self.eat(']') {
            return Some(JsonNode::Array(items));
        }
        loop {
            items.push(self.value(depth)?);
            if self.eat(']') {
                return Some(JsonNode::Array(items));
            }
            self.expect(',')?;
        }
    }

    fn object(&mut self, depth: u32) -> Option<JsonNode<'t>> {
        let mut members = Vec::new();
        self.eat('{');
        if self.eat('}') {
            return Some(JsonNode::Object(members));
        }
        loop {
            self.skip_spaces();
            let name = self.string()?;
            self.expect(':')?;
            members.push((name, self.value(depth)?));
            if self.eat('}') {
                return Some(JsonNode::Object(members));
            }
            self.expect(',')?;
        }
    }

    fn literal(&mut self) -> Option<JsonNode<'t>> {
        let is_delimiter =
            |b: u8| matches!(b, b',' | b']' | b'}' | b':' | b'"' | b'[' | b'{') || b.is_ascii_whitespace();
        let end = self.rest.bytes().position(is_delimiter).unwrap_or(self.rest.len());
        let (text, rest) = self.rest.split_at_checked(end)?;
        self.rest = rest;
        match text {
            "null" => Some(JsonNode::Null),
            "true" | "false" => Some(JsonNode::Literal(text)),
            _ => is_number(text).then_some(JsonNode::Literal(text)),
        }
    }

    fn string(&mut self) -> Option<EscapedText<'t>> {
        let body = self.rest.strip_prefix('"')?;
        let end = find_unescaped(body, b'"')?;
        self.rest = body.get(end + 1..)?;
        body.get(..end).map(EscapedText)
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    fn eat(&mut self, c: char) -> bool {
        self.skip_spaces();
        let rest = self.rest.strip_prefix(c);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, c: char) -> Option<()> {
        self.eat(c).then_some(())
    }
}

fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let special_values = ["nan", "inf"];
    let number_byte = |b: u8| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'-' | b'+');
    special_values.iter().any(|name| digits.eq_ignore_ascii_case(name))
        || !digits.is_empty() && digits.bytes().all(number_byte)
}

/// Decodes the escape sequence after a backslash, appends it to `text` and returns the remaining input. An unknown
/// escape is kept verbatim.
fn unescape<'t>(tail: &'t str, text: &mut String) -> Option<&'t str> {
    let c = tail.chars().next()?;
    let rest = tail.get(c.len_utf8()..)?;
    match c {
        '"' | '\\' | '/' => text.push(c),
        'b' => text.push('\u{8}'),
        'f' => text.push('\u{c}'),
        'n' => text.push('\n'),
        'r' => text.push('\r'),
        't' => text.push('\t'),
        'u' => return Some(unescape_unicode(rest, text)),
        c => text.extend(['\\', c]),
    }
    Some(rest)
}

/// Decodes the digits of a `\u` escape such as `00e9`, or a surrogate pair for a character beyond 16 bits.
fn unescape_unicode<'t>(tail: &'t str, text: &mut String) -> &'t str {
    let Some((high, rest)) = parse_hex4(tail) else {
        text.push_str("\\u");
        return tail;
    };
    if let Some(c) = char::from_u32(high) {
        text.push(c);
        return rest;
    }
    let low = rest.strip_prefix("\\u").and_then(parse_hex4);
    match low.filter(|(low, _)| (0xd800..0xdc00).contains(&high) && (0xdc00..0xe000).contains(low)) {
        Some((low, rest)) => {
            let code = 0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00);
            text.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
            rest
        }
        None => {
            text.push_str("\\u");
            tail
        }
    }
}

fn parse_hex4(tail: &str) -> Option<(u32, &str)> {
    let (digits, rest) = tail.split_at_checked(4)?;
    // `from_str_radix` would also accept a sign.
    let are_digits = digits.bytes().all(|b| b.is_ascii_hexdigit());
    let code = u32::from_str_radix(digits, 16).ok().filter(|_| are_digits)?;
    Some((code, rest))
}
