//! Parses stream selectors and stream ids.

use super::Result;
use super::cursor::{ARGUMENT_END, LogsqlCursor};
use super::fields::in_parens;
use super::query::subquery;
use super::typos;
use crate::ast::{LogStreamId, StreamIdFilter, StreamMatch, StreamSelector, StreamTest};
use crate::regexp::{self, FilterRegexp};

/// Symbols that end the name of a label.
const LABEL_END: &[&str] = &["=", "!=", "=~", "!~", ",", "{", "}", "'", "\"", "`"];
/// Symbols that end the value of a label.
const VALUE_END: &[&str] = &[",", "{", "}", "(", "'", "\"", "`"];

/// Parses `{a="x",b!="y" or c=~"z"}`.
pub(super) fn selector(c: &mut LogsqlCursor<'_>) -> Result<StreamSelector> {
    if !c.is("{") {
        return Err(c.expected("a stream selector, '{...}'"));
    }
    c.advance();
    let first_typo = c.typo_count();
    let mut any_of = vec![label_matchers(c)?];
    while c.eat("or") {
        if c.is("}") {
            return Err(c.expected("a label after 'or'"));
        }
        any_of.push(label_matchers(c)?);
    }
    c.expect("}")?;
    if any_of.len() > 1 {
        c.downgrade_typos_from(first_typo);
    }
    Ok(StreamSelector { any_of })
}

/// Parses `a="x",b!="y"` up to `or` or the end of the selector.
fn label_matchers(c: &mut LogsqlCursor<'_>) -> Result<Vec<StreamTest>> {
    let mut tests = Vec::new();
    while !c.is("}") {
        tests.push(label_matcher(c)?);
        if !c.eat(",") {
            break;
        }
    }
    if c.is_any(&["or", "}"]) {
        Ok(tests)
    } else {
        Err(c.expected("',', 'or' or '}' in the stream selector"))
    }
}

fn label_matcher(c: &mut LogsqlCursor<'_>) -> Result<StreamTest> {
    let start = c.mark();
    let label = c.compound("the name of a label", LABEL_END)?;
    let operator_mark = c.mark();
    let operator = c.token().raw.to_lowercase();
    if !c.is_any(&["=", "!=", "=~", "!~", "in", "not_in"]) {
        return Err(c.expected(&format!("one of = != =~ !~ in not_in after the label '{label}'")));
    }
    c.advance();
    let mark = c.mark();
    let value = if operator.ends_with("in") {
        value_list_as_regexp(c)?
    } else {
        c.compound("the value of the label", VALUE_END)?
    };
    let regexp = |text: &str| {
        FilterRegexp::anchored(text)
            .map_err(|error| c.error_at(mark, format!("invalid regular expression '{text}': {error}")))
    };
    let test = match operator.as_str() {
        "=" => StreamMatch::Equal(value),
        "!=" => StreamMatch::NotEqual(value),
        "=~" | "in" => StreamMatch::Regexp(regexp(&value)?),
        _ => StreamMatch::NotRegexp(regexp(&value)?),
    };
    let test = StreamTest { label, test };
    typos::check_stream_label(c, start, operator_mark, &test);
    Ok(test)
}

/// Parses the values of `in (...)` into a regular expression. A list with `*` matches any value.
fn value_list_as_regexp(c: &mut LogsqlCursor<'_>) -> Result<String> {
    let mark = c.mark();
    let values = in_parens(c, |c| {
        if c.eat("*") {
            Ok(None)
        } else {
            c.compound("a value", ARGUMENT_END).map(Some)
        }
    })?;
    if values.contains(&None) {
        if values.len() > 1 {
            typos::record_star_in_list(c, mark);
        }
        return Ok(".*".to_owned());
    }
    let escaped: Vec<String> = values.iter().flatten().map(|value| regexp::escape(value)).collect();
    Ok(escaped.join("|"))
}

/// Parses the filter after `_stream_id:`, which is an id, or `in(...)` with ids or a subquery that produces them.
/// A list with `*` matches every stream.
pub(super) fn stream_id_filter(c: &mut LogsqlCursor<'_>) -> Result<super::LogsqlFilter> {
    let to_filter = |to_filter| super::LogsqlFilter::StreamId(to_filter);
    if !c.is("in") {
        return id(c).map(|id| to_filter(StreamIdFilter::List(vec![id])));
    }
    c.advance();
    let mark = c.mark();
    let list_error = match in_parens(c, |c| if c.eat("*") { Ok(None) } else { id(c).map(Some) }) {
        Ok(list) => {
            if list.len() > 1 && list.iter().any(Option::is_none) {
                typos::record_star_in_list(c, mark);
            }
            let ids: Option<Vec<LogStreamId>> = list.into_iter().collect();
            return Ok(ids.map_or(super::LogsqlFilter::Any, |ids| to_filter(StreamIdFilter::List(ids))));
        }
        Err(error) => error,
    };
    c.reset(mark);
    match c.nested(subquery) {
        Ok(None) => Ok(super::LogsqlFilter::Any),
        Ok(Some(subquery)) => Ok(to_filter(StreamIdFilter::Query(Box::new(subquery)))),
        Err(error) if error.position() >= list_error.position() => Err(error),
        Err(_) => Err(list_error),
    }
}

fn id(c: &mut LogsqlCursor<'_>) -> Result<LogStreamId> {
    let mark = c.mark();
    let text = c.value("the id of a stream")?;
    LogStreamId::parse(&text).ok_or_else(|| {
        c.error_at(
            mark,
            format!("expected the id of a stream, 48 hexadecimal digits, found '{text}'"),
        )
    })
}
