//! Filters as people mistype them. The grammar has a meaning for them, mostly a search in `_msg`, which says nothing in
//! spans: the answer would be an empty one. What is found here is noted with the right spelling, and refused where a person
//! may have typed the query.

use super::super::ast::{StreamMatch, StreamTest};
use super::super::fields::{Field, Stream, attribute, is_of_http, meant, no_genai_field};
use super::super::quote::{InQuotes, Quoted};
use super::super::value::parse_quantity;
use super::cursor::{Cursor, Mark, VALUE_END};
use super::is_pipe_word;
use super::lexer::{Token, TokenKind};
use super::row_kind::RowKind;
use super::signs::{canonical, is_sign, split_sign, text};
use super::typo::{Typo, bytes_of};

/// Attributes' names begin with one of them and a colon.
const LEVELS: [&str; 6] = ["resource_attr", "scope_attr", "span_attr", "event", "link", "genai"];
const INNER_LEVELS: [&str; 2] = ["event_attr", "link_attr"];
/// Pipes of other languages and of shells, and what does the same here.
const OTHER_PIPES: [(&str, &str); 18] = [
    ("dedup", "uniq by (...)"),
    ("distinct", "uniq by (...)"),
    ("extend", "math ... as ..."),
    ("grep", "filter ...:~\"...\""),
    ("group", "stats by (...) count()"),
    ("having", "filter ..."),
    ("json", "unpack_json from ..."),
    ("label_format", "format \"...\" as ..."),
    ("line_format", "format \"...\""),
    ("logfmt", "unpack_logfmt from ..."),
    ("project", "fields ..."),
    ("regexp", "extract_regexp \"...\" from ..."),
    ("select", "fields ..."),
    ("summarize", "stats by (...) ..."),
    ("table", "fields ..."),
    ("tail", "last 10 by (_time)"),
    ("take", "limit ..."),
    ("wc", "count()"),
];

/// The field that people mean by a name in front of a comparison.
fn field(name: &str) -> String {
    let field = match Field::of(name) {
        Field::Absent => meant(name).unwrap_or_else(|| attribute(name)),
        _ => name.to_owned(),
    };
    Quoted(&field).to_string()
}

/// The name as the rows here have it: results of pipes keep theirs.
fn name_here(c: &Cursor<'_>, name: &str) -> String {
    match c.rows {
        RowKind::Spans => field(name),
        _ => Quoted(name).to_string(),
    }
}

/// Whether spans have a field that is called so, or an attribute may be. Other words may be searched for.
fn is_field(c: &Cursor<'_>, name: &str) -> bool {
    name.contains(['.', ':']) || c.rows == RowKind::Spans && Field::of(name) != Field::Absent
}

/// Looks at a phrase without a field, up to the current token: `name=x`, `name = x`, `kind in (2,3)`, `a && b`.
pub(super) fn in_phrase(c: &mut Cursor<'_>, mark: Mark) {
    if c.rows == RowKind::Any {
        return;
    }
    if let Some(typo) = comparison(c, mark)
        .or_else(|| list(c, mark))
        .or_else(|| words(c, mark).map(Typo::from))
        .or_else(|| operand(c, mark))
    {
        c.typo(mark, typo);
    }
}

fn comparison(c: &Cursor<'_>, mark: Mark) -> Option<Typo> {
    let tokens = c.since(mark);
    let at = tokens.iter().position(is_sign).filter(|at| *at > 0);
    let (name, rest) = tokens.split_at_checked(at.unwrap_or(tokens.len()))?;
    let name = match name {
        [single] => single.text.clone().into_owned(),
        name => text(name),
    };
    let (sign, value) = match rest {
        // A word may be searched for in front of another filter, `error =x`, but not with a space behind the sign.
        [] => match split_sign(c.joined(0))? {
            (sign, []) => (sign, c.joined(c.joined(0).len())),
            (sign, value) if is_field(c, &name) => (sign, value),
            _ => return None,
        },
        // `name= x`
        rest => split_sign(rest).map(|(sign, value)| (sign, if value.is_empty() { c.joined(0) } else { value }))?,
    };
    let (first, rest) = value.split_at_checked(1).unwrap_or_default();
    let start = first.first().map_or("", |first| first.raw);
    let (field, start) = as_meant(name_here(c, &name), start);
    let meant = format!("{field}:{sign}{start}");
    let reason = format!(
        "expected a field with a colon, found '{name}' before a comparison; write {meant}{}",
        text(rest)
    );
    Some(match first {
        [] => reason.into(),
        first => Typo::with_edit(reason, bytes_of(tokens).start..bytes_of(first).end, meant),
    })
}

/// A field and a value as those mean them who do not know LogsQL: `status >= 500`, `status = failed`.
fn as_meant(field: String, value: &str) -> (String, &str) {
    match value.parse() {
        Ok(number) if is_of_http(&field, number) => ("\"span_attr:http.response.status_code\"".to_owned(), value),
        _ if field == "status_code" && value == "failed" => (field, "error"),
        _ => (field, value),
    }
}

fn list(c: &Cursor<'_>, mark: Mark) -> Option<Typo> {
    let negated = c.is("not") && c.next_is("in");
    if !(negated || c.is("in") && c.next_is("(")) {
        return None;
    }
    let [name] = c.since(mark) else { return None };
    let field = is_field(c, &name.text).then(|| name_here(c, &name.text))?;
    let meant = format!("{}{field}:in", if negated { "!" } else { "" });
    let reason = format!("expected a field with a colon before 'in'; write {meant}(...)");
    let word = c.joined(usize::from(negated)).get(..1)?;
    Some(Typo::with_edit(reason, name.start..bytes_of(word).end, meant))
}

/// `name like "x%"`, `duration between 1ms and 5ms`, as databases have it.
fn words(c: &Cursor<'_>, mark: Mark) -> Option<String> {
    let [name] = c.since(mark) else { return None };
    let meant = match c.token().raw.to_lowercase().as_str() {
        "like" | "ilike" => ":~\"...\" with a regular expression",
        "between" => ":range[..., ...]",
        "contains" => ":\"...\"",
        "exists" => ":*",
        "is" => ":\"\" for no value, or :* for any",
        _ => return None,
    };
    let name = is_field(c, &name.text).then(|| name_here(c, &name.text))?;
    let found = c.token().raw;
    Some(format!(
        "expected a field with a colon, found '{found}'; write {name}{meant}"
    ))
}

/// Looks at the test of a label, whose sign is at `sign`. Streams of spans have two labels.
pub(super) fn after_label(c: &mut Cursor<'_>, start: Mark, sign: Mark, test: &StreamTest) {
    let label = test.label.as_str();
    let holds_always = matches!(&test.test, StreamMatch::Regexp(regexp) if regexp.text() == ".*");
    if holds_always || Stream::label_column(label).is_some() {
        return;
    }
    let known = meant(label).or_else(|| (Field::of(label) != Field::Absent).then(|| label.to_owned()));
    let typed = text(c.since(sign));
    let hint = match known {
        Some(field) if Stream::label_column(&field).is_some() => format!("write {field}{typed}"),
        Some(field) => format!("write {} outside of the braces", outside(&field, &typed)),
        // The label is missing in every stream.
        None if test.matches("") => return,
        None => format!(
            "write {} outside of the braces for an attribute",
            outside(&attribute(label), &typed)
        ),
    };
    let reason = format!("expected the label 'name' or 'resource_attr:service.name', found '{label}'; {hint}");
    c.typo(start, reason);
}

/// The test of a label as one of a field.
fn outside(field: &str, typed: &str) -> String {
    let field = Quoted(field);
    match typed.strip_prefix("not_") {
        Some(list) => format!("!{field}:{list}"),
        None => format!("{field}:{}", typed.replacen("=~", "~", 1)),
    }
}

fn operand(c: &Cursor<'_>, mark: Mark) -> Option<Typo> {
    match c.since(mark) {
        all @ [first, ..] if first.raw == "&" && first.kind == TokenKind::Symbol => {
            let reason = "expected a filter, found '&'; write 'and', or nothing between two filters".to_owned();
            Some(match all.iter().all(|token| token.raw == "&") {
                true => Typo::with_edit(reason, bytes_of(all), "and"),
                false => reason.into(),
            })
        }
        // `name:=process order`
        [word] if word.kind == TokenKind::Word && c.rows == RowKind::Spans && !c.is(":") => {
            let [.., sign, value] = c.before(mark) else { return None };
            let is_value = value.kind == TokenKind::Word && ["=", "!="].contains(&sign.raw);
            is_value.then(|| unquoted(value, c.since(mark)))
        }
        // `name:=POST /orders`
        [slash, rest @ ..] if slash.raw == "/" && slash.spaced && !rest.is_empty() => {
            let [.., sign, value] = c.before(mark) else { return None };
            let is_value = value.kind == TokenKind::Word && (is_sign(sign) || sign.raw == ":");
            is_value.then(|| unquoted(value, c.since(mark)))
        }
        _ => None,
    }
}

/// A value that goes on behind a space.
fn unquoted(value: &Token<'_>, rest: &[Token<'_>]) -> Typo {
    let reason = format!(
        "expected quotes around a value with a space; write \"{} {}\"",
        value.raw,
        text(rest)
    );
    let whole: String = [value.raw, " "]
        .into_iter()
        .chain(rest.iter().map(|token| token.raw))
        .collect();
    Typo::with_edit(reason, value.start..bytes_of(rest).end, InQuotes(&whole).to_string())
}

/// Looks at a phrase of a field: `name:=~"x"`.
pub(super) fn in_phrase_of(c: &mut Cursor<'_>, mark: Mark, field: &str) {
    let (sign, value) = match c.since(mark) {
        [sign, value @ ..] if sign.kind == TokenKind::Symbol && sign.raw == "=~" => (sign.start, text(value)),
        _ => return,
    };
    let field = name_here(c, field);
    let reason = format!("expected '~' before a regular expression, found '=~'; write {field}:~{value}");
    c.typo(mark, Typo::with_edit(reason, sign..sign + "=~".len(), "~"));
}

/// Looks at a field whose colon is the current token: spans may have another name for it, and the name of an attribute
/// needs its level, and quotes.
pub(super) fn after_field(c: &Cursor<'_>, name: &str) -> Option<Typo> {
    if c.rows != RowKind::Spans {
        return None;
    }
    if LEVELS.contains(&name) {
        return after_level(c, name);
    }
    if let Some(reason) = no_genai_field(name) {
        return Some(reason.into());
    }
    let field = Quoted(&meant(name)?).to_string();
    let reason = format!(
        "expected a span field, found '{name}'; write {field}{}",
        text(c.joined(0))
    );
    let before = c.previous()?;
    // A name without quotes may be several tokens, which stand as they are.
    let length = match before.kind {
        TokenKind::Quoted => before.raw.len(),
        _ => name.len(),
    };
    let end = before.start + before.raw.len();
    Some(Typo::with_edit(reason, end.checked_sub(length)?..end, field))
}

fn after_level(c: &Cursor<'_>, field: &str) -> Option<Typo> {
    let rest = c.joined(1);
    let inner = match rest {
        [level, colon, ..] if colon.raw == ":" && INNER_LEVELS.contains(&level.raw) => 2,
        _ => 0,
    };
    let is_event = |token: &Token<'_>| token.raw.starts_with("event_") || token.raw.starts_with("link_");
    if matches!(field, "event" | "link") && !rest.first().is_some_and(is_event) {
        return None;
    }
    let is_name = |token: &Token<'_>| token.kind != TokenKind::Symbol || matches!(token.raw, "-" | "/");
    let length = inner + rest.iter().skip(inner).take_while(|token| is_name(token)).count();
    let (name, test) = rest.split_at_checked(length)?;
    let bytes = c.previous()?.start..bytes_of(name).end;
    let name: String = name.iter().map(|token| &*token.text).collect();
    if name.is_empty() {
        return None;
    }
    let missing = match test {
        [] => ":*",
        [colon, ..] if colon.raw == ":" => "",
        _ => ":",
    };
    let meant = format!("{}{missing}", InQuotes(&format!("{field}:{name}")));
    let reason = format!(
        "expected quotes around the name of an attribute; write {meant}{}",
        text(test)
    );
    Some(Typo::with_edit(reason, bytes, meant))
}

/// The field, the sign and the value of a comparison that ends at a place: `duration:>5ms`.
fn comparison_before<'t, 'q>(c: &'t Cursor<'q>, end: Mark) -> Option<(&'t str, String, &'t [Token<'q>])> {
    let [field, colon, test @ ..] = c.joined_before(end)? else {
        return None;
    };
    let length = test.iter().take_while(|token| is_sign(token)).count();
    let (sign, value) = test.split_at_checked(length)?;
    (colon.raw == ":" && !value.is_empty()).then(|| (&*field.text, text(sign), value))
}

/// Looks at a comparison without a field, whose sign is the current token: `duration:>100ms <800ms`.
pub(super) fn without_field(c: &mut Cursor<'_>) {
    if c.rows == RowKind::Any {
        return;
    }
    let mark = c.mark();
    let end = if c
        .previous()
        .is_some_and(|token| ["and", "or"].contains(&token.raw.to_lowercase().as_str()))
    {
        mark.previous()
    } else {
        mark
    };
    if let Some((field, ..)) = comparison_before(c, end) {
        let (field, test, at) = (name_here(c, field) + ":", text(c.joined(0)), c.token().start);
        let reason = format!("expected a field before '{test}'; write {field}{test}");
        c.typo(mark, Typo::with_edit(reason, at..at, field));
    }
}

/// Looks at a bar, the current token, that stands in a value: `name:~GET|POST`.
pub(super) fn at_bar(c: &mut Cursor<'_>) {
    let mark = c.mark();
    let is_word = match c.joined(1) {
        [word] => !is_pipe_word(&word.raw.to_lowercase()),
        [word, next, ..] => next.raw == "|" && !is_pipe_word(&word.raw.to_lowercase()),
        [] => false,
    };
    if c.rows == RowKind::Any || c.token().spaced || !c.next_is_adjacent() || !is_word {
        return;
    }
    let Some((field, sign, value)) = comparison_before(c, mark) else {
        return;
    };
    let (field, values) = (name_here(c, field), text(value) + &text(c.joined(0)));
    let list = values.replace('|', ", ");
    let meant = match sign.as_str() {
        "~" | "!~" => format!("{field}:{sign}\"{values}\""),
        "" | "=" => format!("{field}:in({list})"),
        "!=" => format!("!{field}:in({list})"),
        _ => return,
    };
    c.typo(
        mark,
        format!("expected spaces around '|' before a pipe; to match several values, write {meant}"),
    );
}

/// Looks at the first word of a filter behind a bar, the current token: `| json`, `| tail 5`.
pub(super) fn as_pipe(c: &mut Cursor<'_>) {
    let other = OTHER_PIPES.iter().find(|(word, _)| c.is(word));
    if let Some((word, meant)) = other.filter(|_| c.rows != RowKind::Any && !c.next_is(":")) {
        c.typo(c.mark(), format!("expected a pipe, found '{word}'; write {meant}"));
    }
}

/// Looks at what follows the sign of a comparison: `name:==x`, `duration:=>5ms`.
pub(super) fn after_sign(c: &mut Cursor<'_>, mark: Mark, field: Option<&str>) {
    if !is_sign(c.token()) || c.token().spaced || matches!(c.since(mark), [first] if matches!(first.raw, "~" | "!~")) {
        return;
    }
    let rest = c.joined(0);
    let length = rest.iter().take_while(|token| is_sign(token)).count();
    let (signs, value) = rest.split_at_checked(length).unwrap_or_default();
    let (sign, value) = (text(c.since(mark)) + &text(signs), text(value));
    if [">=", "<="].contains(&sign.as_str()) {
        return;
    }
    let meant = match sign.as_str() {
        "=>" => Some(">="),
        "=<" => Some("<="),
        other => canonical(other),
    };
    let field = field.unwrap_or_default();
    let hint = meant.map_or_else(
        || "put a value that begins with it in quotes".to_owned(),
        |meant| format!("write {}:{meant}{value}", Quoted(field)),
    );
    let typo = Typo {
        reason: format!("expected one comparison, found '{sign}'; {hint}"),
        edit: meant.map(|meant| (bytes_of(c.since(mark)).start..bytes_of(signs).end, meant.to_owned())),
    };
    c.typo(mark, typo);
}

/// Looks at what follows a value: a unit that is apart from its number.
pub(super) fn after_number(c: &mut Cursor<'_>, mark: Mark) {
    let ([number], [unit, ..]) = (c.since(mark), c.joined(0)) else {
        return;
    };
    let is_number = number.raw.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    if !is_number || !unit.spaced || unit.kind != TokenKind::Word || c.next_is(":") {
        return;
    }
    let joined = format!("{}{}", number.raw, unit.raw);
    let is_letter = unit.raw.len() == 1 && !["s", "m", "h", "d"].contains(&unit.raw);
    if !is_letter && parse_quantity(&joined).is_some() {
        let reason = format!("expected no space between a number and its unit; write {joined}");
        let space = number.start + number.raw.len()..unit.start;
        c.typo(mark, Typo::with_edit(reason, space, ""));
    }
}

/// Looks at what is right behind a star, the token before, in a value of a field that begins at `mark`: `name:GET*cart`,
/// `name:*cart`.
pub(super) fn after_star(c: &mut Cursor<'_>, mark: Mark, field: Option<&str>) {
    let is_star = |token: &Token<'_>| token.kind == TokenKind::Symbol && token.raw == "*";
    let Some(field) = field.filter(|_| c.rows != RowKind::Any && c.previous().is_some_and(is_star)) else {
        return;
    };
    let is_value = |token: &&Token<'_>| token.kind != TokenKind::Symbol || !VALUE_END.contains(&token.raw);
    let rest: Vec<&Token<'_>> = c.joined(0).iter().take_while(is_value).collect();
    if c.token().spaced || rest.is_empty() {
        return;
    }
    let part = |token: &Token<'_>| {
        if is_star(token) {
            ".*".to_owned()
        } else {
            regex::escape(&token.text)
        }
    };
    let whole: String = c.since(mark).iter().chain(rest).map(part).collect();
    let (begin, regexp) = whole.strip_prefix(".*").map_or(("^", &*whole), |rest| ("", rest));
    let (regexp, end) = regexp.strip_suffix(".*").map_or((regexp, "$"), |rest| (rest, ""));
    let regexp = format!("{begin}{regexp}{end}");
    let is_negated = c.before(mark).last().is_some_and(|sign| sign.raw.starts_with('!'));
    let sign = if is_negated { "!~" } else { "~" };
    let reason = format!(
        "expected the value to end at '*', found more characters; write {}:{sign}{}",
        name_here(c, field),
        InQuotes(&regexp)
    );
    c.typo(mark, reason);
}

mod messages;
#[cfg(test)]
mod tests;

pub(super) use messages::in_message;
